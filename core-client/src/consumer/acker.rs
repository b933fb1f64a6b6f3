//! [`Acker`]: a lightweight handle for acknowledging records from any task.

use super::deliveries::DeliveryId;
use super::shared::{ConsumerShared, closed_for};
use crate::error::Result;
use crate::record::{ReceivedBatch, RecordId};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A handle that acknowledges, nacks and rejects the records of one consumer.
///
/// Cloning copies two reference counts, so each task that handles a batch can have its own. An `Acker` does
/// not keep the consumer alive: once the consumer is gone, acknowledging fails with `Closed`.
///
/// To acknowledge a record later, keep an `Acker` and the record's [`id`](crate::ReceivedRecord::id).
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// # client.create_subscription("billing", "orders", Default::default()).await?;
/// # client.append("orders", hstreamdb::Record::raw("order 1")).await?;
/// use std::time::Duration;
///
/// let consumer = client.consumer("billing").start().await?;
/// if let Some(batch) = consumer.next_batch().await? {
///     let acker = consumer.acker();
///     let task = tokio::spawn(async move {
///         println!("handling {} records", batch.len());
///         acker.ack_batch(&batch)
///     });
///     task.await.expect("the task panicked")?;
/// }
/// consumer.stop(Duration::from_secs(30)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Acker {
    shared: Weak<ConsumerShared>,
    subscription: Arc<str>,
    /// The delivery that calls refer to. `None` means the latest delivery of each record.
    delivery: Option<DeliveryId>,
}

impl fmt::Debug for Acker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acker").field("subscription", &self.subscription).finish_non_exhaustive()
    }
}

impl Acker {
    pub(super) fn new(shared: &Arc<ConsumerShared>) -> Self {
        Acker {
            shared: Arc::downgrade(shared),
            subscription: Arc::clone(&shared.subscription),
            delivery: None,
        }
    }

    /// Returns an acker without a consumer.
    pub(super) fn detached(subscription: &str) -> Self {
        Acker { shared: Weak::new(), subscription: subscription.into(), delivery: None }
    }

    /// Returns an acker whose calls for the records of `batch` refer to this delivery of them.
    ///
    /// Other calls with ids refer to the latest delivery. With this acker, a late `ack` of a nacked record does
    /// not acknowledge its redelivery.
    #[must_use]
    pub fn for_batch(&self, batch: &ReceivedBatch) -> Acker {
        self.clone().for_delivery(batch.delivery_number(), batch.ids())
    }

    /// Like [`for_batch`](Self::for_batch), for the delivery `number` of the batch that holds `ids`.
    pub(crate) fn for_delivery(self, number: u64, ids: &[RecordId]) -> Acker {
        Acker { delivery: DeliveryId::new(number, ids), ..self }
    }

    /// Acknowledges records, like [`Consumer::ack`](super::Consumer::ack).
    ///
    /// # Errors
    /// As for [`Consumer::ack`](super::Consumer::ack).
    pub fn ack(&self, ids: &[RecordId]) -> Result<()> {
        self.call("ack", ids, |shared| shared.ack(ids, self.delivery))
    }

    /// Asks for a redelivery, like [`Consumer::nack`](super::Consumer::nack).
    ///
    /// # Errors
    /// As for [`Consumer::nack`](super::Consumer::nack).
    pub fn nack(&self, ids: &[RecordId], delay: Option<Duration>) -> Result<()> {
        self.nack_with_reason(ids, delay, "")
    }

    pub(crate) fn nack_with_reason(
        &self,
        ids: &[RecordId],
        delay: Option<Duration>,
        reason: &str,
    ) -> Result<()> {
        self.call("nack", ids, |shared| shared.nack(ids, self.delivery, delay, reason))
    }

    /// Moves records to the dead-letter stream, like [`Consumer::reject`](super::Consumer::reject).
    ///
    /// # Errors
    /// As for [`Consumer::reject`](super::Consumer::reject).
    pub fn reject(&self, ids: &[RecordId], reason: &str) -> Result<()> {
        self.call("reject", ids, |shared| shared.reject(ids, self.delivery, reason))
    }

    /// Has records redelivered later without using an attempt, like [`Consumer::postpone`](super::Consumer::postpone).
    ///
    /// # Errors
    /// As for [`Consumer::postpone`](super::Consumer::postpone).
    pub fn postpone(&self, ids: &[RecordId], delay: Duration) -> Result<()> {
        self.call("postpone", ids, |shared| shared.postpone(ids, self.delivery, delay))
    }

    /// Starts the ack timeout of records again, like [`Consumer::extend`](super::Consumer::extend).
    ///
    /// # Errors
    /// As for [`Consumer::extend`](super::Consumer::extend).
    pub fn extend(&self, ids: &[RecordId]) -> Result<()> {
        self.call("extend", ids, |shared| shared.extend(ids, self.delivery))
    }

    fn call(
        &self,
        operation: &'static str,
        ids: &[RecordId],
        call: impl FnOnce(&ConsumerShared) -> Result<()>,
    ) -> Result<()> {
        match self.shared.upgrade() {
            Some(shared) => call(&shared),
            None if ids.is_empty() => Ok(()),
            None => Err(closed_for(operation, &self.subscription)),
        }
    }

    /// Acknowledges a batch, like [`Consumer::ack_batch`](super::Consumer::ack_batch).
    ///
    /// # Errors
    /// As for [`Consumer::ack`](super::Consumer::ack).
    pub fn ack_batch(&self, batch: &ReceivedBatch) -> Result<()> {
        self.call("ack", batch.ids(), |shared| shared.ack(batch.ids(), DeliveryId::of(batch)))
    }
}
