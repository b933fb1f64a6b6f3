//! The waiting times of one consumer of a shared subscription.

use hstreamdb_proto::directives::MAX_DELAY_MS;
use std::time::Duration;
use tokio::time::Instant;

/// The least time that a move must save.
pub(super) const MIN_GAIN: Duration = Duration::from_millis(200);
/// A shorter wait counts after this time plus the lead time. Until then, the consumer's next records may be on their
/// way to it.
pub(super) const SETTLING_TIME: Duration = Duration::from_millis(100);
/// That time is longer if records were sent, because they may queue on a shared link.
const SUPPLIED_FACTOR: u32 = 3;

/// The waiting times that a consumer has reported.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outlook {
    /// How long a further record would wait for a handler.
    pub(super) handler_wait: Duration,
    /// The time from sending a record until an idle handler starts it.
    pub(super) lead_time: Duration,
    /// How long its oldest unstarted record has waited.
    pub(super) waited: Duration,
    /// A longer `handler_wait` that it had reported before, and when that ended.
    pub(super) settling: Option<(Duration, Instant)>,
    /// Whether it was sent records since then.
    pub(super) is_supplied: bool,
    /// Until when it gets no records, because they could be those that it returns despite an idle handler.
    pub(super) returns_until: Option<Instant>,
}

impl Outlook {
    /// Returns the outlook of a new consumer. Its idleness counts once its first records could have arrived.
    pub(super) fn unknown() -> Self {
        Outlook { handler_wait: Duration::from_millis(MAX_DELAY_MS), ..Outlook::default() }
    }

    pub(super) fn set_handler_wait(&mut self, wait: Duration, now: Instant) {
        let earlier = std::mem::replace(&mut self.handler_wait, wait);
        // The wait is repeated with each other time, such as the growing lead time of a slow transfer.
        if wait != earlier {
            self.is_supplied &= self.settling_at(now).is_some();
            self.settling = (wait < earlier).then(|| self.settling_at(now).unwrap_or((earlier, now)));
        }
    }

    pub(super) fn settling_at(self, now: Instant) -> Option<(Duration, Instant)> {
        let factor = if self.is_supplied { SUPPLIED_FACTOR } else { 1 };
        self.settling.filter(|(_, since)| now < *since + factor * (SETTLING_TIME + self.lead_time))
    }

    /// Returns the time in which the consumer would start a record that is sent now.
    pub(super) fn start_delay(self, now: Instant) -> Duration {
        self.lead_time + self.settling_at(now).map_or(self.handler_wait, |(wait, _)| wait)
    }

    /// Returns whether a record should rather go to a consumer with the start delay `elsewhere` than `wait` in this
    /// one.
    pub(super) fn is_too_long(self, wait: Duration, elsewhere: Option<Duration>) -> bool {
        elsewhere.is_some_and(|delay| wait > MIN_GAIN + self.lead_time + 2 * delay)
    }
}
