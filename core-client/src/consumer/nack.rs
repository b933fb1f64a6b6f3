//! The outcomes other than an acknowledgement: `nack`, `postpone` and `reject`. `extend` gives more time for one.

use super::Consumer;
use super::deliveries::{DeliveryId, Release};
use super::shared::ConsumerShared;
use crate::error::{ErrorKind, Result};
use crate::record::RecordId;
use crate::spelling::advice;
use hstreamdb_proto::directives::MAX_DELAY_MS;
use std::time::Duration;
use tokio::time::Instant;

impl Consumer {
    /// Reports that records have failed, so that the server redelivers them after `delay` instead of after the
    /// ack timeout. Never blocks.
    ///
    /// With `None`, the subscription's back-off applies; without one, the consumer's
    /// [`nack_backoff`](super::ConsumerBuilder::nack_backoff). The attempt counts towards `max_deliveries`.
    ///
    /// The first outcome of a delivery stands. Records that are already acknowledged, nacked or rejected are
    /// skipped, and neither a later [`ack`](Self::ack) nor the return of a handler acknowledges nacked records.
    ///
    /// An upstream server redelivers the records after the ack timeout.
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
    /// The dead letters have the first 1,024 bytes of `reason` in the attribute `dead-letter-reason`.
    /// As with [`nack`](Self::nack), the first outcome of a delivery stands.
    ///
    /// # Errors
    /// `FailedPrecondition` if the subscription has no dead-letter stream, or on an upstream server. `Closed` and
    /// `Overloaded` as for [`nack`](Self::nack).
    pub fn reject(&self, ids: &[RecordId], reason: &str) -> Result<()> {
        self.0.shared.reject(ids, None, reason)
    }

    /// Has the server redeliver records after `delay`, like [`nack`](Self::nack), but their attempt does not count. Use
    /// it if the records are fine and cannot be processed yet, for example because of a rate limit. Never blocks.
    ///
    /// # Errors
    /// `FailedPrecondition` if the session has no [lease](super::ConsumerBuilder::lease). Otherwise as for
    /// [`nack`](Self::nack).
    pub fn postpone(&self, ids: &[RecordId], delay: Duration) -> Result<()> {
        self.0.shared.postpone(ids, None, delay)
    }

    /// Starts the ack timeout of records again, because the application is still processing them. Never blocks.
    ///
    /// Handlers do not need this. [`auto_extend`](super::ConsumerBuilder::auto_extend) does it for all pulled records.
    ///
    /// # Errors
    /// `FailedPrecondition` on an upstream server. `Closed` and `Overloaded` as for [`nack`](Self::nack).
    pub fn extend(&self, ids: &[RecordId]) -> Result<()> {
        self.0.shared.extend(ids, None)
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
        let delay_ms = delay.map(|delay| self.delay_ms("nack", delay)).transpose()?;
        self.release("nack", Release::Nack { delay_ms, reason }, ids, delivery)
    }

    /// See [`Consumer::postpone`].
    pub(super) fn postpone(
        &self,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
        delay: Duration,
    ) -> Result<()> {
        let delay_ms = self.delay_ms("postpone", delay)?;
        if self.with(|deliveries| deliveries.terms()).is_some_and(|terms| !terms.kind.can_postpone()) {
            let problem = advice("the server is an upstream one, or {lease_ms} is 0; use nack instead");
            return Err(self.error(ErrorKind::FailedPrecondition, "postpone").with_message(problem));
        }
        self.release("postpone", Release::Postpone { delay_ms }, ids, delivery)
    }

    /// See [`Consumer::extend`].
    pub(super) fn extend(&self, ids: &[RecordId], delivery: Option<DeliveryId>) -> Result<()> {
        if self.with(|deliveries| deliveries.terms()).is_some_and(|terms| !terms.kind.extends_deadlines()) {
            let problem = "an upstream server cannot extend deadlines; use a longer ack timeout";
            return Err(self.error(ErrorKind::FailedPrecondition, "extend").with_message(problem));
        }
        let extended = self.with(|deliveries| deliveries.extend(ids, delivery, Instant::now()));
        extended.map_err(|refusal| self.refused("extend", refusal))
    }

    pub(super) fn delay_ms(&self, operation: &'static str, delay: Duration) -> Result<u64> {
        // Round up, so that a short delay does not become none.
        u64::try_from(delay.as_nanos().div_ceil(1_000_000))
            .ok()
            .filter(|delay_ms| *delay_ms <= MAX_DELAY_MS)
            .ok_or_else(|| {
                self.error(ErrorKind::InvalidArgument, operation).with_message("the delay exceeds 24 hours")
            })
    }

    /// See [`Consumer::reject`].
    pub(super) fn reject(&self, ids: &[RecordId], delivery: Option<DeliveryId>, reason: &str) -> Result<()> {
        self.check_reject()?;
        self.release("reject", Release::Reject { reason }, ids, delivery)?;
        if !ids.is_empty() {
            self.settings.tracing.rejected(reason);
        }
        Ok(())
    }

    /// Fails if the last session has shown that records cannot be rejected.
    pub(super) fn check_reject(&self) -> Result<()> {
        let problem = match self.with(|deliveries| deliveries.terms()) {
            None => return Ok(()),
            Some(terms) if terms.has_dead_letter_stream => return Ok(()),
            Some(terms) if terms.kind.reports_failures() => {
                "the subscription has no dead-letter stream; create it with one, or use nack or ack"
            }
            Some(_) => "an upstream server has no dead-letter streams; use nack or ack",
        };
        Err(self.error(ErrorKind::FailedPrecondition, "reject").with_message(problem))
    }

    fn release(
        &self,
        operation: &'static str,
        release: Release<'_>,
        ids: &[RecordId],
        delivery: Option<DeliveryId>,
    ) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        self.with(|deliveries| deliveries.release(release, ids, delivery))
            .map_err(|refusal| self.refused(operation, refusal))
    }
}
