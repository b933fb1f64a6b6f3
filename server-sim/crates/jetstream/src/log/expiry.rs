//! Decides when the frames of a shard expire. It performs no I/O.
//!
//! NATS fixes the TTL of a frame when it stores the frame. After the retention is extended, earlier frames therefore
//! still expire by the shorter one.

use serde::{Deserialize, Serialize};

/// Frames from this long before an extension may come from a node with a slow clock that already used the longer TTL.
const CLOCK_SKEW_MS: u64 = 10_000;
/// Frames from this long after an extension may come from a node that still used the shorter TTL.
const PROPAGATION_MS: u64 = 60_000;

/// The retention of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// In seconds; 0 is unlimited.
    pub secs: u32,
    /// `None` if the retention was never changed.
    pub change: Option<RetentionChange>,
}

/// The last change of a retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionChange {
    pub revision: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<EarlierFrames>,
}

/// The frames from before the last extension. After several extensions their retentions differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct EarlierFrames {
    until_ms: u64,
    min_secs: u32,
    max_secs: u32,
}

fn before(now_ms: u64, secs: u32) -> Option<u64> {
    now_ms.checked_sub(u64::from(secs) * 1000).filter(|_| secs > 0)
}

impl Retention {
    /// Returns the retention after a change at `now_ms`. A change with a stale revision has no effect.
    pub fn changed(self, secs: u32, revision: u64, now_ms: u64) -> Retention {
        if self.change.is_some_and(|change| change.revision > revision) {
            return self;
        }
        let earlier = if self.secs > 0 && (secs == 0 || secs > self.secs) {
            let is_unexpired =
                |earlier: &EarlierFrames| before(now_ms, self.secs) < Some(earlier.until_ms + PROPAGATION_MS);
            let min_secs = self.earlier().filter(is_unexpired).map_or(self.secs, |earlier| earlier.min_secs);
            Some(EarlierFrames { until_ms: now_ms, min_secs, max_secs: self.secs })
        } else {
            let limit = if secs == 0 { u32::MAX } else { secs };
            let shorter = self.earlier().filter(|earlier| earlier.min_secs < limit);
            shorter.map(|earlier| EarlierFrames { max_secs: earlier.max_secs.min(limit), ..earlier })
        };
        Retention { secs, change: Some(RetentionChange { revision, earlier }) }
    }

    fn earlier(self) -> Option<EarlierFrames> {
        self.change?.earlier
    }

    /// Returns the latest append time that has certainly expired. Frames up to it may be removed.
    pub fn cutoff_ms(self, now_ms: u64) -> Option<u64> {
        let earlier = self.earlier().and_then(|earlier| {
            before(now_ms, earlier.max_secs).min(earlier.until_ms.checked_sub(CLOCK_SKEW_MS))
        });
        before(now_ms, self.secs).max(earlier)
    }

    /// Whether expiry can explain that a frame appended at `time_ms` is missing.
    pub fn may_have_expired(self, time_ms: u64, now_ms: u64) -> bool {
        let earlier = self.earlier().and_then(|earlier| {
            before(now_ms, earlier.min_secs).min(Some(earlier.until_ms.saturating_add(PROPAGATION_MS)))
        });
        Some(time_ms) <= before(now_ms, self.secs).max(earlier)
    }

    /// Whether no frame of the shard can have expired.
    pub fn is_unlimited(self) -> bool {
        self.secs == 0 && self.earlier().is_none()
    }

    /// Returns the shorter retention of the frames from before an extension, until they have all expired.
    pub fn earlier_secs(self, now_ms: u64) -> Option<u32> {
        let remain = |earlier: &EarlierFrames| before(now_ms, earlier.max_secs) < Some(earlier.until_ms);
        let shorter = |earlier: EarlierFrames| {
            if earlier.max_secs == self.secs { earlier.min_secs } else { earlier.max_secs }
        };
        self.earlier().filter(remain).map(shorter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u32 = 3600;
    const HOUR_MS: u64 = 3_600_000;
    const NOW: u64 = 1000 * HOUR_MS;

    fn created(secs: u32) -> Retention {
        Retention { secs, change: None }
    }

    #[test]
    fn a_shorter_retention_applies_to_all_frames() {
        for old in [0, 24 * HOUR] {
            let retention = created(old).changed(HOUR, 1, NOW);
            assert_eq!(retention.cutoff_ms(NOW), Some(NOW - HOUR_MS));
            assert_eq!(retention.earlier_secs(NOW), None);
            assert!(!retention.may_have_expired(NOW - HOUR_MS + 1, NOW));
        }
    }

    #[test]
    fn a_longer_retention_applies_to_new_frames() {
        let retention = created(HOUR).changed(0, 1, NOW);
        assert_eq!((retention.earlier_secs(NOW), retention.earlier_secs(NOW + HOUR_MS)), (Some(HOUR), None));
        assert_eq!(retention.cutoff_ms(NOW), Some(NOW - HOUR_MS));
        let later = NOW + 100 * HOUR_MS;
        assert_eq!(retention.cutoff_ms(later), Some(NOW - CLOCK_SKEW_MS));
        assert!(retention.may_have_expired(NOW + PROPAGATION_MS, later));
        assert!(!retention.may_have_expired(NOW + PROPAGATION_MS + 1, later));
        assert!(!retention.is_unlimited() && created(0).is_unlimited());
    }

    #[test]
    fn after_two_extensions_the_longer_retention_removes_and_the_shorter_one_explains_gaps() {
        let (first, second) = (NOW - HOUR_MS / 2, NOW);
        let retention = created(HOUR).changed(10 * HOUR, 1, first).changed(20 * HOUR, 2, second);
        assert_eq!(retention.cutoff_ms(NOW + HOUR_MS), Some(NOW - 9 * HOUR_MS));
        assert!(retention.may_have_expired(first, NOW + HOUR_MS));
        assert_eq!(retention.changed(5 * HOUR, 3, NOW).earlier_secs(NOW), Some(HOUR));
        assert_eq!(retention.changed(HOUR, 3, NOW).earlier(), None);
    }

    #[test]
    fn repeated_and_stale_changes_have_no_effect() {
        for secs in [0, 2 * HOUR] {
            let retention = created(HOUR).changed(secs, 5, NOW);
            assert_eq!(retention.changed(secs, 5, NOW + 9), retention);
            assert_eq!(retention.changed(1, 4, NOW + 9), retention);
        }
    }
}
