//! Remembers a mistake that a PostgreSQL client may not notice, for the log and for a finding.

use crate::limits::LogThrottle;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A case is reported for this long, so that one of a nightly job is seen.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);

/// The last case of one kind on this node.
#[derive(Debug, Default)]
pub(crate) struct RecentCase {
    last: Mutex<Option<(Instant, String)>>,
    pub log: LogThrottle,
}

impl RecentCase {
    pub(crate) fn note(&self, description: String) {
        *self.last.lock() = Some((Instant::now(), description));
    }

    /// Returns the age and the description of the last case, unless it is old.
    pub(crate) fn recent(&self) -> Option<(Duration, String)> {
        let (at, text) = self.last.lock().clone()?;
        Some((at.elapsed(), text)).filter(|(age, _)| *age < REPORTED_FOR)
    }
}
