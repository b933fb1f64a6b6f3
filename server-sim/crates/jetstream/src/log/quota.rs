//! Tracks the remaining storage of the NATS account.
//!
//! An account at its limit rejects all writes, including lease renewals and trims, and only a NATS operator could fix
//! that. Appends are therefore rejected early, which keeps a reserve for those writes. An append's [`Priority`] gives
//! it a share of that reserve.

use crate::account::{AccountLimits, reserve};
use hstream_store::condition::Priority;
use parking_lot::Mutex;
use serde_json::{Map, Value};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Time that the servers need to propagate their usage to each other.
const USAGE_REPORT_DELAY: Duration = Duration::from_millis(300);
/// How long the servers count as full after they have rejected a frame, although smaller frames may still fit.
const FULL_AFTER_REFUSAL: Duration = Duration::from_secs(10);
/// Maximum number of replicas that NATS supports.
const MAX_REPLICAS: usize = 5;
/// The last normal frame may extend into this fraction of the reserve, so that a refusal leaves no room to report.
const OVERSHOOT_DIVISOR: u64 = 16;

/// The remaining storage for appends. Between usage reports it counts the observed frames.
#[derive(Debug)]
pub struct Quota {
    /// Free bytes without the reserve, per replica count. An account may have a limit for each count.
    left: [AtomicI64; MAX_REPLICAS],
    /// The reserve, per replica count.
    reserves: [AtomicU64; MAX_REPLICAS],
    /// Bytes of this node's frames that are admitted and not yet answered.
    in_flight: AtomicI64,
    /// Bytes observed since the last usage report.
    observed: AtomicI64,
    /// Bytes subtracted from `left` because the last report may not have included them.
    uncounted: AtomicI64,
    /// The account's usage in the last report.
    used: AtomicI64,
    /// Notified on each usage report.
    learned: Notify,
    refusal: Mutex<Option<Refusal>>,
}

/// Counts a frame as in flight until it is dropped.
#[derive(Debug)]
pub struct Admitted<'a> {
    in_flight: &'a AtomicI64,
    bytes: i64,
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The last frame that the servers rejected for lack of storage.
#[derive(Debug, Clone, Copy)]
struct Refusal {
    at: Instant,
    has_stored_since: bool,
}

/// Whether there is storage for an append.
#[derive(Debug, PartialEq, Eq)]
enum QuotaStatus {
    Left,
    /// The account is full only if the last report omitted the most recent writes, or if frames in flight are stored.
    Unclear,
    Full,
}

impl Default for Quota {
    fn default() -> Self {
        Quota {
            left: [const { AtomicI64::new(i64::MAX) }; MAX_REPLICAS],
            reserves: Default::default(),
            in_flight: AtomicI64::new(0),
            observed: AtomicI64::new(0),
            uncounted: AtomicI64::new(0),
            used: AtomicI64::new(0),
            learned: Notify::new(),
            refusal: Mutex::default(),
        }
    }
}

impl Quota {
    /// Counts a frame stored by any node.
    pub fn observe(&self, copies: u32, bytes: usize) {
        self.observed.fetch_add(with_replicas(copies, bytes), Ordering::Relaxed);
    }

    /// Applies a usage report. Returns true if the account has a limit.
    pub fn learn(&self, account: &Map<String, Value>) -> bool {
        // Usage propagates with a delay, so the report may omit recent writes.
        let lately = self.observed.swap(0, Ordering::Relaxed);
        let used = account.get("storage").and_then(Value::as_i64).unwrap_or(0);
        self.used.store(used, Ordering::Relaxed);
        let mut is_limited = false;
        for ((copies, left), reserved) in (1..).zip(&self.left).zip(&self.reserves) {
            let limits = AccountLimits::of(account, copies);
            reserved
                .store(limits.as_ref().and_then(|limits| limits.limit).map_or(0, reserve), Ordering::Relaxed);
            let now = limits.as_ref().and_then(room).map_or(i64::MAX, |room| room.saturating_sub(lately));
            is_limited |= now != i64::MAX;
            left.store(now, Ordering::Relaxed);
        }
        self.uncounted.store(lately, Ordering::Relaxed);
        self.learned.notify_waiters();
        is_limited
    }

    /// Returns the account's usage in bytes, including replicas.
    pub fn used(&self) -> u64 {
        let used = self.used.load(Ordering::Relaxed);
        let observed = self.observed.load(Ordering::Relaxed);
        u64::try_from(used.saturating_add(observed)).unwrap_or(0)
    }

    /// Returns the free bytes for streams with this replica count, or `None` without a limit.
    pub fn free(&self, copies: u32) -> Option<u64> {
        Some(u64::try_from(self.left(copies, Priority::Normal)?).unwrap_or(0))
    }

    /// Returns the bytes of batches that fit at a priority if the last report was complete, or `None` without a limit.
    pub fn room_for(&self, copies: u32, priority: Priority) -> Option<u64> {
        let left = self.left(copies, priority)?.saturating_add(self.uncounted.load(Ordering::Relaxed));
        Some(u64::try_from(left).unwrap_or(0) / u64::from(copies.max(1)))
    }

    /// Records that the servers rejected a frame for lack of storage.
    pub fn refused(&self) {
        *self.refusal.lock() = Some(Refusal { at: Instant::now(), has_stored_since: false });
    }

    /// Records that a frame of this node was stored.
    pub fn stored(&self) {
        if let Some(refusal) = &mut *self.refusal.lock() {
            refusal.has_stored_since = true;
        }
    }

    /// Like [`Quota::free`], but 0 if a server is full, which only a rejected frame shows.
    pub fn free_for_appends(&self, copies: u32) -> Option<u64> {
        let refusal = *self.refusal.lock();
        match refusal {
            Some(refusal) if refusal.at.elapsed() < FULL_AFTER_REFUSAL => Some(0),
            Some(Refusal { has_stored_since: false, .. }) => self.free(copies).or(Some(0)),
            _ => self.free(copies),
        }
    }

    fn reserve(&self, copies: u32) -> u64 {
        self.reserves.get(position(copies)).map_or(0, |reserve| reserve.load(Ordering::Relaxed))
    }

    /// Returns the bytes that are certainly left for a priority, or `None` without a limit.
    fn left(&self, copies: u32, priority: Priority) -> Option<i64> {
        let left = self.left.get(position(copies))?.load(Ordering::Relaxed);
        (left != i64::MAX).then(|| {
            left.saturating_add_unsigned(priority.share_of(self.reserve(copies)))
                .saturating_sub(self.observed.load(Ordering::Relaxed))
        })
    }

    /// Returns a short delay until the next usage report if an append may be waiting for one.
    pub fn refresh(&self) -> Option<Duration> {
        let is_unclear = |copies| {
            Priority::ALL
                .into_iter()
                .any(|priority| self.status(copies, priority, 0, 0) == QuotaStatus::Unclear)
        };
        (1..).take(MAX_REPLICAS).any(is_unclear).then_some(USAGE_REPORT_DELAY)
    }

    /// Admits a frame to a stream with this replica count. If the usage is uncertain, waits for a report until
    /// `deadline`.
    ///
    /// # Errors
    /// A message that explains the rejection and its remedy.
    pub async fn admit(
        &self,
        copies: u32,
        priority: Priority,
        bytes: usize,
        deadline: Instant,
    ) -> Result<Admitted<'_>, String> {
        let bytes = with_replicas(copies, bytes);
        loop {
            // Register before checking, so that a report in between is not missed.
            let learned = self.learned.notified();
            let others = self.in_flight.fetch_add(bytes, Ordering::Relaxed);
            let admitted = Admitted { in_flight: &self.in_flight, bytes };
            match self.status(copies, priority, bytes, others) {
                QuotaStatus::Left => return Ok(admitted),
                QuotaStatus::Unclear => drop(admitted),
                QuotaStatus::Full => return Err(full()),
            }
            timeout_at(deadline, learned).await.map_err(|_| full())?;
        }
    }

    fn status(&self, copies: u32, priority: Priority, bytes: i64, in_flight: i64) -> QuotaStatus {
        let Some(left) = self.left(copies, priority) else { return QuotaStatus::Left };
        let overshoot =
            if priority == Priority::Normal { self.reserve(copies) / OVERSHOOT_DIVISOR } else { 0 };
        let needed = bytes.saturating_sub_unsigned(overshoot).max(0);
        if left.saturating_sub(in_flight) > needed {
            return QuotaStatus::Left;
        }
        let is_unclear = left.saturating_add(self.uncounted.load(Ordering::Relaxed)) > needed;
        if is_unclear { QuotaStatus::Unclear } else { QuotaStatus::Full }
    }
}

fn position(copies: u32) -> usize {
    usize::try_from(copies).unwrap_or(1).clamp(1, MAX_REPLICAS) - 1
}

fn with_replicas(copies: u32, bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX).saturating_mul(i64::from(copies.max(1)))
}

fn full() -> String {
    "the NATS account has almost reached its limit, and the rest is reserved for leases, trims and deletions: trim or \
     delete streams, or raise the limit of the account"
        .to_owned()
}

/// Returns the free bytes without the reserve, or `None` without a limit.
fn room(allowance: &AccountLimits) -> Option<i64> {
    let limit = allowance.limit?;
    i64::try_from(limit - reserve(limit)).ok()?.checked_sub_unsigned(allowance.used)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const RESERVE: i64 = 64 << 20;

    impl Quota {
        fn room(&self, copies: u32) -> QuotaStatus {
            self.status(copies, Priority::Normal, 0, 0)
        }
    }

    fn learn(quota: &Quota, account: Value) -> bool {
        quota.learn(account.as_object().unwrap())
    }

    fn account(storage: i64, max_storage: i64) -> Value {
        json!({ "storage": storage, "limits": { "max_storage": max_storage } })
    }

    #[test]
    fn quota_is_full_before_the_limit_and_recovers_with_free_space() {
        let quota = Quota::default();
        assert_eq!(quota.room(3), QuotaStatus::Left, "nothing is known yet");
        assert!(!learn(&quota, account(1 << 40, -1)));
        assert_eq!((quota.room(3), quota.free(3)), (QuotaStatus::Left, None));
        let limit = 1 << 30;
        assert!(learn(&quota, account(limit - RESERVE - 300, limit)));
        assert_eq!((quota.room(1), quota.free(1)), (QuotaStatus::Left, Some(300)));
        quota.observe(3, 100);
        assert_eq!((quota.room(1), quota.free(1)), (QuotaStatus::Full, Some(0)));
        assert_eq!(quota.used() as i64, limit - RESERVE);
        // The report may not include the observed bytes yet.
        learn(&quota, account(limit - RESERVE - 300, limit));
        assert_eq!((quota.room(1), quota.refresh()), (QuotaStatus::Unclear, Some(USAGE_REPORT_DELAY)));
        learn(&quota, account(limit - RESERVE - 300, limit));
        assert_eq!((quota.room(1), quota.refresh()), (QuotaStatus::Left, None));
        // The reserve does not take up all of a small limit.
        learn(&quota, account(0, 24 << 20));
        assert_eq!(quota.room(1), QuotaStatus::Left);
        learn(&quota, account(21 << 20, 24 << 20));
        assert_eq!(quota.room(1), QuotaStatus::Full);
    }

    #[tokio::test(start_paused = true)]
    async fn append_waits_while_the_reported_usage_is_uncertain() {
        let quota = Quota::default();
        learn(&quota, account(0, 24_000_000));
        // Half of the limit is written within a second. The report includes it, but the node cannot be sure of that.
        quota.observe(1, 11_500_000);
        learn(&quota, account(11_500_000, 24_000_000));
        let soon = || Instant::now() + Duration::from_secs(1);
        let (admitted, ()) = tokio::join!(quota.admit(1, Priority::Normal, 0, soon()), async {
            tokio::time::sleep(USAGE_REPORT_DELAY).await;
            learn(&quota, account(11_500_000, 24_000_000));
        });
        assert_eq!(admitted.map(drop), Ok(()));
        quota.observe(1, 10_000_000);
        learn(&quota, account(11_500_000, 24_000_000));
        assert!(
            quota.admit(1, Priority::Normal, 0, soon()).await.unwrap_err().contains("trim or delete"),
            "the servers did not answer in time"
        );
        learn(&quota, account(21_500_000, 24_000_000));
        let before = Instant::now();
        assert!(quota.admit(1, Priority::Normal, 0, soon()).await.unwrap_err().contains("trim or delete"));
        assert_eq!(Instant::now(), before, "a full account is told at once");
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_stored_frame_does_not_hide_a_full_server() {
        let quota = Quota::default();
        quota.refused();
        quota.stored();
        assert_eq!(quota.free_for_appends(1), Some(0));
        tokio::time::sleep(FULL_AFTER_REFUSAL).await;
        assert_eq!(quota.free_for_appends(1), None);
        quota.refused();
        tokio::time::sleep(FULL_AFTER_REFUSAL).await;
        assert_eq!(quota.free_for_appends(1), Some(0), "nothing was stored since");
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_frames_stay_within_the_share_of_their_priority() {
        let quota = Quota::default();
        learn(&quota, account((1 << 30) - RESERVE, 1 << 30));
        assert_eq!(
            Priority::ALL.map(|priority| quota.room_for(2, priority)),
            [0, 4, 8, 12, 16].map(|mib| Some(mib << 20))
        );
        let admit = |priority| quota.admit(3, priority, 1 << 20, Instant::now());
        let mut in_flight = Vec::new();
        for (priority, frames) in Priority::ALL.into_iter().zip([0, 2, 5, 7, 10]) {
            while let Ok(admitted) = admit(priority).await {
                in_flight.push(admitted);
            }
            assert_eq!(in_flight.len(), frames, "{priority:?}");
        }
        in_flight.clear();
        assert!(admit(Priority::Progress).await.is_ok(), "none of the frames was stored");
    }

    #[test]
    fn each_replica_tier_has_its_own_limit() {
        let quota = Quota::default();
        learn(
            &quota,
            json!({ "storage": 5, "tiers": { "R1": account(1000, 1000), "R3": account(0, 1000) } }),
        );
        let rooms = [1, 3, 5].map(|copies| quota.room(copies));
        assert_eq!(rooms, [QuotaStatus::Full, QuotaStatus::Left, QuotaStatus::Left]);
    }
}
