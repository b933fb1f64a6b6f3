//! The renewal interval of leases and the allowance for clock drift.

use std::time::Duration;

/// Longest time between two renewals. Others see by them that a node lives, long before its lease is over.
pub(super) const MAX_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// Two clocks run apart by at most this part of a lease, and what is shorter than the second figure counts as that.
const DRIFT_DIVISOR: u32 = 10;
const MIN_DRIFT: Duration = Duration::from_millis(100);

/// How long a lease must be seen unchanged before it is over everywhere.
pub(super) fn with_drift(lease: Duration) -> Duration {
    lease + (lease / DRIFT_DIVISOR).max(MIN_DRIFT)
}
