//! Converts between instants and stored times.

use crate::stream::MAX_SCHEDULE_MS;
use hstream_store::now_ms;
use hstreamdb_proto::directives::MAX_DELAY_MS;
use std::time::Duration;
use tokio::time::Instant;

/// Converts between instants and milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct WallClock {
    pub(super) instant: Instant,
    pub(super) ms: u64,
}

impl WallClock {
    /// Reads the system's clock. The result is never ahead of it.
    pub(super) fn now() -> Self {
        let ms = now_ms();
        WallClock { instant: Instant::now(), ms }
    }

    /// Returns the instant at which a millisecond ends, or a past one.
    pub(super) fn end_of(self, ms: u64) -> Instant {
        self.instant
            + Duration::from_millis(ms.saturating_add(1).saturating_sub(self.ms).min(MAX_SCHEDULE_MS))
    }

    pub(super) fn ms_at(self, at: Instant) -> u64 {
        let elapsed = at.saturating_duration_since(self.instant).as_millis();
        self.ms.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    /// Returns `None` for a past time. The limit guards against a previous owner whose clock was far ahead.
    pub(super) fn instant_at(self, ms: u64) -> Option<Instant> {
        (ms > self.ms).then(|| self.instant + Duration::from_millis((ms - self.ms).min(MAX_DELAY_MS)))
    }
}
