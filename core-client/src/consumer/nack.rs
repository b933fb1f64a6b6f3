//! Negative acknowledgements: `nack` asks for a redelivery, and `reject` for a dead letter.

use super::Consumer;
use super::released::DeliveryId;
use super::reports::{ReportsFull, Support};
use super::shared::{ConsumerShared, closed_for};
use crate::error::{ErrorKind, Result};
use crate::record::RecordId;
use hstreamdb_proto::directives::{Directive, MAX_DELAY_MS};
use std::time::Duration;

impl Consumer {
    /// Reports that records have failed, so that the server redelivers them after `delay` instead of after the
    /// ack timeout. Never blocks.
    ///
    /// With `None`, the subscription's back-off applies; without a back-off, the server redelivers them
    /// immediately. The attempt counts towards `max_deliveries`.
    ///
    /// The first outcome of a delivery stands. Records that are already acknowledged, nacked or rejected are
    /// skipped, and neither a later [`ack`](Self::ack) nor the return of a handler acknowledges nacked records.
    ///
    /// A server without the capability `work-queues` redelivers the records after the ack timeout.
    ///
    /// ```no_run
    /// # async fn example(consumer: hstreamdb::Consumer) -> hstreamdb::Result<()> {
    /// use std::time::Duration;
    ///
    /// while let Some(batch) = consumer.next_batch().await? {
    ///     for record in batch.decoded()? {
    ///         match &record.payload[..] {
    ///             b"" => consumer.reject(&[record.id], "the order is empty")?,
    ///             b"not yet" => consumer.nack(&[record.id], Some(Duration::from_secs(10)))?,
    ///             _ => consumer.ack(&[record.id])?,
    ///         }
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `InvalidArgument` if `delay` exceeds 24 hours. `Closed` if the consumer has stopped. `Overloaded` if
    /// 20,000 reports are waiting for a connection.
    pub fn nack(&self, ids: &[RecordId], delay: Option<Duration>) -> Result<()> {
        self.0.shared.nack(ids, None, delay, "")
    }

    /// Moves records to the subscription's dead-letter stream without further attempts. Never blocks.
    ///
    /// The dead letters have the first 1,024 bytes of `reason` in the attribute `dead-letter-reason`. If the
    /// session is lost before the server has read the rejection, the server redelivers the records.
    /// As with [`nack`](Self::nack), the first outcome of a delivery stands.
    ///
    /// # Errors
    /// `FailedPrecondition` if the subscription has no dead-letter stream, or the server lacks the capability
    /// `work-queues`. `Closed` and `Overloaded` as for [`nack`](Self::nack).
    pub fn reject(&self, ids: &[RecordId], reason: &str) -> Result<()> {
        self.0.shared.reject(ids, None, reason)
    }
}

impl ConsumerShared {
    /// See [`Consumer::nack`]. If this was the last attempt, the dead letters have `reason`.
    pub(super) fn nack(
        &self,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
        delay: Option<Duration>,
        reason: &str,
    ) -> Result<()> {
        let delay_ms = delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        if delay_ms.is_some_and(|delay_ms| delay_ms > MAX_DELAY_MS) {
            return Err(self
                .error(ErrorKind::InvalidArgument, "nack")
                .with_message("the delay exceeds 24 hours"));
        }
        self.release("nack", Directive::Nack(delay_ms), ids, delivery, reason)
    }

    /// See [`Consumer::reject`].
    pub(super) fn reject(&self, ids: &[RecordId], delivery: Option<DeliveryId>, reason: &str) -> Result<()> {
        self.check_reject()?;
        self.release("reject", Directive::Reject, ids, delivery, reason)
    }

    /// Fails if the last session has shown that records cannot be rejected.
    pub(super) fn check_reject(&self) -> Result<()> {
        let problem = match self.reports.support() {
            None | Some(Support::WorkQueues { has_dead_letter_stream: true }) => return Ok(()),
            Some(Support::WorkQueues { .. }) => {
                "the subscription has no dead-letter stream; create it with one, or use nack or ack"
            }
            Some(Support::None | Support::Attempts) => {
                "the server lacks the capability work-queues; upgrade it, or use nack or ack"
            }
        };
        Err(self.error(ErrorKind::FailedPrecondition, "reject").with_message(problem))
    }

    fn release(
        &self,
        operation: &'static str,
        directive: Directive,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
        reason: &str,
    ) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        // Hold the lock until the report is queued, so that a closing session sends it.
        let mut ack_state = self.ack_state();
        if ack_state.closed {
            return Err(closed_for(operation, &self.subscription));
        }
        let applies = |id: &&RecordId| {
            ack_state.is_current(id)
                && ack_state.released.may_release(id, delivery)
                && !ack_state.pending_acks.has_run(id.shard_id, id.batch_id, id.batch_index, id.batch_index)
        };
        let ids: Vec<RecordId> = ids.iter().filter(applies).copied().collect();
        let queued = self.reports.release(directive, &ids, reason);
        ack_state.released.release(&ids, delivery, queued.is_ok());
        drop(ack_state);
        self.suspects.release(&ids);
        queued.map_err(|ReportsFull| {
            self.error(ErrorKind::Overloaded, operation)
                .with_message("too many reports wait for a connection; try again later")
        })
    }
}
