//! Reports the PostgreSQL clients outside UTC whose local times were read as UTC.

use crate::limits::LogThrottle;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A case is reported for this long, so that one of a nightly job is seen.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The last case on this node.
#[derive(Debug, Default)]
pub(crate) struct IgnoredZones {
    last: Mutex<Option<(Instant, String)>>,
    log: LogThrottle,
}

impl IgnoredZones {
    pub(crate) const REMEDY: &str =
        "start the server with --postgres-client-time-zone, or run SET TIME ZONE in the session";

    /// Records a case, and returns the warning for its client.
    pub(crate) fn note(&self, zone: &str) -> String {
        // The name is the client's text.
        let zone = String::from_iter(zone.escape_debug().take(64));
        let text = format!(
            "a time without an offset was read as UTC, although its PostgreSQL client is in the zone {zone}"
        );
        let warning = format!("{text}: {}", Self::REMEDY);
        if let Some(times) = self.log.due() {
            tracing::warn!("{warning}{times}");
        }
        *self.last.lock() = Some((Instant::now(), text));
        warning
    }

    /// Returns the age and the description of the last case, unless it is old.
    pub(crate) fn recent(&self) -> Option<(Duration, String)> {
        let (at, text) = self.last.lock().clone()?;
        Some((at.elapsed(), text)).filter(|(age, _)| *age < REPORTED_FOR)
    }
}
