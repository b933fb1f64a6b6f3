//! Tests of retention and time lookups after the clock was wrong.

use super::super::log::SegmentLog;
use super::*;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

const NOW: u64 = 1_800_000_000_000;
const YEARS: u64 = 3650 * 86_400_000;

/// Returns a clock at [`NOW`], and options with that clock and small segments.
fn clocked() -> (Arc<AtomicU64>, EmbeddedOptions) {
    let now = Arc::new(AtomicU64::new(NOW));
    let clock = Arc::clone(&now);
    let options =
        EmbeddedOptions { clock: Arc::new(move || clock.load(SeqCst)), segment_bytes: 1024, ..options() };
    (now, options)
}

async fn opened(disk: &FaultDisk, options: &EmbeddedOptions) -> Arc<SegmentLog> {
    open_log_alone(disk, options.clone()).await.unwrap().0
}

/// One shard that keeps its batches for a minute.
async fn with_shard(disk: &FaultDisk, options: &EmbeddedOptions) -> Arc<SegmentLog> {
    let log = opened(disk, options).await;
    log.create_shards(&[ShardSpec { retention_secs: 60, ..spec(1) }]).await.unwrap();
    log
}

/// Enforces retention at `ms` after [`NOW`] and returns the first remaining LSN.
async fn left(log: &SegmentLog, ms: u64) -> Lsn {
    log.enforce_retention(NOW + ms).await.unwrap();
    log.trim_point(1).unwrap()
}

#[tokio::test]
async fn retention_continues_past_a_future_dated_batch() {
    let (now, timed) = clocked();
    let disk = FaultDisk::new();
    let log = with_shard(&disk, &timed).await;
    for (ms, text) in [(0, "a"), (YEARS, "ahead"), (2_000, "b"), (5_000, "c")] {
        now.store(NOW + ms, SeqCst);
        assert_eq!(log.append(1, batch(text)).await.unwrap().time_ms, NOW + ms, "{text}");
    }
    let log = opened(&disk.crash(), &timed).await;
    for (ms, first) in [(60_000, 0), (60_001, 1), (62_000, 1), (62_001, 3), (65_001, 4)] {
        assert_eq!(left(&log, ms).await, lsn(first), "after {ms} ms");
    }
}

/// Up to release 0.6 Connectors, all later batches inherited the future time.
#[tokio::test]
async fn fully_future_dated_directory_continues_with_correct_times() {
    let (now, timed) = clocked();
    let old = FaultDisk::new();
    now.store(NOW + YEARS, SeqCst);
    let log = with_shard(&old, &timed).await;
    for n in 0..20 {
        log.append(1, stamped(&format!("{n} {}", "x".repeat(200)), 7, n)).await.unwrap();
    }
    for verify_log in [false, true] {
        now.store(NOW, SeqCst);
        let log = opened(&old.crash(), &EmbeddedOptions { verify_log, ..timed.clone() }).await;
        assert_eq!(log.find_time(1, NOW - 60_000).await, Ok(lsn(0)), "they may be younger than that");
        assert_eq!(log.find_time(1, NOW + 1).await, Ok(lsn(20)), "they cannot be as young as that");
        assert!(log.lag(1, 0).unwrap().oldest_ms.is_some_and(|ms| (NOW - 60_000..=NOW).contains(&ms)));
        assert!(log.append(1, stamped("again", 7, 19)).await.unwrap().repeat);
        now.store(NOW + 1_000, SeqCst);
        let next = log.append(1, stamped("next", 7, 20)).await.unwrap();
        assert_eq!((next.lsn, next.time_ms), (lsn(20), NOW + 1_000));
        now.store(NOW + 5_000, SeqCst);
        log.append(1, batch("last")).await.unwrap();
        assert_eq!(log.find_time(1, NOW + 1_001).await, Ok(lsn(21)));
        for (ms, first) in [(61_000, 0), (61_001, 21), (65_001, 22)] {
            assert_eq!(left(&log, ms).await, lsn(first), "after {ms} ms");
        }
    }
}

#[tokio::test]
async fn backdated_batch_does_not_expire_younger_batches() {
    let (now, timed) = clocked();
    let log = with_shard(&FaultDisk::new(), &timed).await;
    for (ms, text) in [(100_000, "a"), (0, "behind"), (101_000, "b")] {
        now.store(NOW + ms, SeqCst);
        assert_eq!(log.append(1, batch(text)).await.unwrap().time_ms, NOW + ms, "{text}");
    }
    for (ms, first) in [(0, 0), (160_000, 0), (160_001, 2)] {
        assert_eq!(left(&log, ms).await, lsn(first), "after {ms} ms");
    }
}

/// A machine with a dead clock battery boots with its firmware date.
#[tokio::test]
async fn trim_by_time_keeps_correctly_dated_batches_despite_a_slow_clock() {
    const DAY: u64 = 86_400_000;
    let (now, timed) = clocked();
    let log = with_shard(&FaultDisk::new(), &timed).await;
    for (ms, text) in [(0, "a"), (3 * DAY, "b"), (9 * DAY, "c")] {
        now.store(NOW + ms, SeqCst);
        log.append(1, batch(text)).await.unwrap();
    }
    for appended in [0, 1] {
        now.store(NOW - 300 * DAY, SeqCst);
        assert_eq!(log.find_kept(1, NOW + 2 * DAY).await, Ok(lsn(1)));
        assert_eq!(log.find_kept(1, u64::MAX).await, Ok(lsn(3 + appended)), "no batch is as young as that");
        now.store(NOW + 9 * DAY, SeqCst);
        assert_eq!(log.find_kept(1, NOW + 4 * DAY).await, Ok(lsn(2)));
        now.store(NOW - 300 * DAY, SeqCst);
        log.append(1, batch("behind")).await.unwrap();
    }
}

#[tokio::test]
async fn a_longer_retention_applies_to_stored_batches_and_survives_a_crash() {
    for verify_log in [false, true] {
        let options = EmbeddedOptions { verify_log, ..clocked().1 };
        let disk = FaultDisk::new();
        let log = with_shard(&disk, &options).await;
        log.append(1, stamped("a", 7, 0)).await.unwrap();
        let (changed, appended) =
            tokio::join!(log.set_retention(&[1], 600, 1), log.append(1, stamped("b", 7, 1)));
        assert_eq!((changed, appended.unwrap().lsn), (Ok(None), lsn(1)));
        assert_eq!(left(&log, 600_000).await, lsn(0));

        let log = opened(&disk.crash(), &options).await;
        assert!(log.append(1, stamped("b", 7, 1)).await.unwrap().repeat);
        assert_eq!(left(&log, 600_000).await, lsn(0));
        assert_eq!(log.measure(1, 0).await.unwrap().bytes, 2);
        assert_eq!(left(&log, 600_001).await, lsn(2));
    }
}
