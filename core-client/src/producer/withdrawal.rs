//! Withdraws appends that have not reached a connection.
//!
//! A withdrawal marks and resolves the receipt or the call. The pipeline omits the marked records when it sends their
//! batch.

use super::{
    ManyReceipt, Posted, Producer, Receipt, background, outcome::Call, receipt::withdrawn,
    shared::ProducerShared,
};
use std::sync::{Arc, Weak};

impl Producer {
    /// Withdraws the record of one of this producer's receipts, unless its batch has reached a connection.
    ///
    /// Returns `true` if the record is not stored and never will be. An unresolved receipt then fails with `Cancelled`,
    /// which no flush reports, and a [named producer](super::ProducerBuilder::name) stops. After `false`, the receipt
    /// resolves as usual.
    ///
    /// ```no_run
    /// # async fn example(producer: hstreamdb::Producer, order: hstreamdb::Record) -> hstreamdb::Result<()> {
    /// use std::time::Duration;
    ///
    /// let mut receipt = producer.append(order).await?;
    /// match tokio::time::timeout(Duration::from_millis(300), &mut receipt).await {
    ///     Ok(id) => println!("stored as {}", id?),
    ///     Err(_) if producer.withdraw(&receipt) => println!("not stored"),
    ///     Err(_) => println!("possibly stored"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn withdraw(&self, receipt: &Receipt) -> bool {
        self.shared().withdraw(receipt)
    }

    /// Like [`withdraw`](Self::withdraw), for all records of an [`append_many`](Self::append_many) call.
    ///
    /// Withdraws nothing and returns `false` if any of them has reached a connection, or if all are resolved.
    pub fn withdraw_many(&self, receipt: &ManyReceipt) -> bool {
        self.shared().withdraw_call(&receipt.call)
    }
}

impl Posted {
    /// Like [`Producer::withdraw_many`]. In any case, it [cancels](Self::cancel) the records that still wait for
    /// capacity.
    pub fn withdraw(&self) -> bool {
        let was_refused = matches!(self.accepted(), Some(Err(error)) if !error.may_have_been_applied());
        let is_withdrawn =
            was_refused || self.producer.upgrade().is_some_and(|producer| producer.withdraw_call(&self.call));
        self.cancel();
        is_withdrawn
    }
}

/// Withdraws the receipts of a producer, without keeping that producer open.
#[derive(Debug, Clone)]
pub struct Withdrawer(Weak<ProducerShared>);

impl Withdrawer {
    /// Creates a handle for the receipts of `producer`.
    pub fn of(producer: &Producer) -> Self {
        Withdrawer(Arc::downgrade(producer.shared()))
    }

    /// Like [`Producer::withdraw`].
    pub fn withdraw(&self, receipt: &Receipt) -> bool {
        self.0.upgrade().is_some_and(|producer| producer.withdraw(receipt))
    }
}

impl ProducerShared {
    fn withdraw(&self, receipt: &Receipt) -> bool {
        if let Some(result) = receipt.result() {
            return result.is_err_and(|error| !error.may_have_been_applied());
        }
        let is_withdrawn = receipt.withdraw(|| self.named(withdrawn()));
        if is_withdrawn {
            self.note_withdrawal();
        }
        is_withdrawn
    }

    fn withdraw_call(&self, call: &Weak<Call>) -> bool {
        let Some(call) = call.upgrade() else { return false };
        let telling = self.intake().telling();
        let Some((completion, records)) = call.withdraw() else { return call.is_withdrawn() };
        self.note_withdrawal();
        let error = self.named(withdrawn());
        // Completions run on the runtime, never inside a call of the application.
        background::run(&self.runtime, async move {
            completion.fail(0..records, error);
            drop(telling);
        });
        true
    }

    fn note_withdrawal(&self) {
        self.stop_if_named(&withdrawn());
        self.withdrawals.notify_waiters();
    }
}
