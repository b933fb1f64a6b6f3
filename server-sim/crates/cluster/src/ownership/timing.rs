//! The renewal interval of leases and the allowance for clock drift.

use std::time::Duration;

/// Maximum interval between renewals. Frequent renewals show that a node is alive long before its lease expires.
pub(super) const MAX_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// The assumed clock drift is the lease duration divided by this, and at least `MIN_DRIFT`.
const DRIFT_DIVISOR: u32 = 10;
const MIN_DRIFT: Duration = Duration::from_millis(100);

/// Returns how long a lease must be seen unchanged before it has expired on every clock.
pub(super) fn with_drift(lease: Duration) -> Duration {
    lease + (lease / DRIFT_DIVISOR).max(MIN_DRIFT)
}
