//! The times after which failed records return.

use super::Deliveries;
use crate::consumer::settings::Settings;
use crate::record::{ReceivedBatch, RecordId};
use hstreamdb_proto::id_runs::Run;
use std::{ops::Range, time::Duration};

/// The longest delay of the consumer's own back-off.
const MAX_NACK_BACKOFF: Duration = Duration::from_secs(60);

/// A delay that doubles with each delivery.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Backoff {
    pub base: Duration,
    pub max: Duration,
}

impl Backoff {
    fn after(self, delivery_count: Option<u32>) -> Option<Duration> {
        let factor = 2u32.saturating_pow(delivery_count.unwrap_or(1).saturating_sub(1));
        (!self.base.is_zero()).then(|| self.base.saturating_mul(factor).min(self.max))
    }
}

/// What follows if a delivery fails. A time is `None` if the consumer does not know it.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::consumer) struct RetryTimes {
    pub is_last_attempt: bool,
    /// After a nack without a delay.
    pub after_nack: Option<Duration>,
    /// Without an outcome, if only the ack timeout decides.
    pub after_skip: Option<Duration>,
    /// Whether later records with the same key wait for the next delivery.
    pub holds_key: bool,
}

impl Settings {
    fn backoff(&self) -> Backoff {
        Backoff { base: self.nack_backoff, max: MAX_NACK_BACKOFF }
    }

    pub(in crate::consumer) fn nack_delay(&self, delivery_count: u32) -> Option<Duration> {
        self.backoff().after(Some(delivery_count))
    }
}

impl Deliveries {
    /// Returns the consumer's own back-off, unless the subscription has one.
    fn own_backoff(&self) -> Option<Backoff> {
        self.terms.filter(|terms| !terms.has_backoff).map(|_| self.settings.backoff())
    }

    /// Returns the delay for a nack of started records that names none. `None` leaves it to the server.
    pub(super) fn nack_delay_ms(&mut self, run: Run) -> Option<u64> {
        let backoff = self.own_backoff().filter(|backoff| !backoff.base.is_zero())?;
        let first = RecordId { shard_id: run.shard_id, batch_id: run.batch_id, batch_index: run.first };
        let jobs =
            self.started.of_batch(run.shard_id, run.batch_id).filter(|(_, job)| job.open.contains(&first));
        let delay = backoff.after(jobs.filter_map(|(_, job)| job.delivery_count).max())?;
        Some(delay.as_millis() as u64)
    }

    pub(super) fn is_last_attempt(&self, delivery_count: Option<u32>) -> bool {
        let attempts = 1..=u64::from(delivery_count.unwrap_or(0));
        self.max_deliveries.is_some_and(|limit| attempts.contains(&limit))
    }

    /// Returns what follows the failure of these records.
    pub fn retry_times(&self, batch: &ReceivedBatch, positions: Range<usize>) -> RetryTimes {
        let terms = self.terms.unwrap_or_default();
        let delivery_count = batch.delivery_count();
        RetryTimes {
            holds_key: terms.orders_keys() && batch.has_keys(positions),
            is_last_attempt: self.is_last_attempt(delivery_count),
            after_nack: match self.own_backoff() {
                _ if !terms.kind.reports_failures() => self.ack_timeout,
                Some(own) => {
                    own.after(delivery_count).or(terms.kind.announces_rules().then_some(Duration::ZERO))
                }
                None => self.backoff.after(delivery_count),
            },
            after_skip: self.ack_timeout.filter(|_| !terms.has_backoff && !terms.has_dead_letter_stream),
        }
    }
}
