//! The renewal interval of leases and the allowance for clock drift.

use std::time::Duration;

/// Longest time between two renewals. Others see by them that a node lives, long before its lease is over.
pub(super) const RENEWED_EVERY: Duration = Duration::from_secs(1);
/// Two clocks run apart by at most this part of a lease, and what is shorter than the second figure counts as that.
const DRIFT: u32 = 10;
const LEAST_DRIFT: Duration = Duration::from_millis(100);

/// How long a lease must be seen unchanged before it is over everywhere.
pub(super) fn wait_for(lease: Duration) -> Duration {
    lease + (lease / DRIFT).max(LEAST_DRIFT)
}
