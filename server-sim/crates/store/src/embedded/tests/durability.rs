//! Tests of durability: acknowledged data survives, and nothing is acknowledged before its sync.

use super::*;
use crate::disk::LocalDisk;
use futures::future::join_all;

#[tokio::test]
async fn batches_read_back_as_they_were_stored_also_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("store");
    for round in 0..3 {
        let disk = Arc::new(LocalDisk::open(&path).unwrap());
        let store = EmbeddedStore::open(disk, options()).await.unwrap();
        let log = store.log();
        if round == 0 {
            log.create_shards(&[spec(1), spec(2)]).await.unwrap();
        }
        let appended = log.append(1, batch(format!("a{round}"))).await.unwrap();
        assert_eq!((appended.lsn, appended.repeat), (lsn(round), false));
        let (gaps, batches) = read_all(&log, 1).await;
        assert_eq!((gaps, texts(&batches).len()), (vec![], round as usize + 1));
        assert_eq!(log.tail(2).unwrap(), FIRST_LSN - 1);
        store.close().await;
        assert_eq!(log.append(1, batch("late")).await, Err(StoreError::Closed));
        assert_eq!(log.read(1, FIRST_LSN, ALL).await, Err(StoreError::Closed));
    }
}

#[tokio::test]
async fn no_append_resolves_and_no_tail_moves_before_the_sync_returned() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    let mut tail = log.watch_tail(1).unwrap();
    disk.hold_syncs();
    let append = tokio::spawn({
        let log = store.log();
        async move { log.append(1, batch("a")).await }
    });
    eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
    // The bytes are in the file, but must not be visible yet.
    assert!(!append.is_finished());
    assert_eq!((log.tail(1).unwrap(), tail.latest()), (FIRST_LSN - 1, FIRST_LSN - 1));
    assert_eq!(read_all(&log, 1).await, (vec![], vec![]));
    disk.release_syncs();
    assert_eq!(append.await.unwrap().unwrap().lsn, FIRST_LSN);
    assert_eq!((log.tail(1).unwrap(), tail.latest()), (FIRST_LSN, FIRST_LSN));
}

#[tokio::test]
async fn a_power_loss_keeps_all_that_was_acknowledged() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    for n in 0..10 {
        log.append(1 + n % 2, batch(format!("{n}"))).await.unwrap();
    }
    log.trim(2, lsn(1)).await.unwrap();
    let log = open(&disk.crash()).await.log();
    assert_eq!(texts(&read_all(&log, 1).await.1), ["0", "2", "4", "6", "8"]);
    assert_eq!(texts(&read_all(&log, 2).await.1), ["5", "7", "9"]);
    assert_eq!(log.append(1, batch("next")).await.unwrap().lsn, lsn(5));
}

#[tokio::test]
async fn power_loss_leaves_a_prefix_of_the_unacknowledged_batches() {
    for kept in sample::every(7 * 5, 0..1000) {
        let disk = FaultDisk::new();
        let store = open(&disk).await;
        let log = store.log();
        log.create_shards(&[spec(1)]).await.unwrap();
        log.append(1, batch("acked")).await.unwrap();
        // One append blocks on the sync, and five queue behind it.
        disk.hold_syncs();
        let mut appends = Vec::new();
        for n in 0..6 {
            let mut append = log.append(1, batch(format!("unacked {n}")));
            assert!(futures::poll!(&mut append).is_pending());
            appends.push(append);
        }
        eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
        let after = disk.crash_keeping(|_, _| Some(kept));
        for append in appends {
            assert!(matches!(append.await, Err(StoreError::Poisoned(_))));
        }
        let log = open(&after).await.log();
        let (gaps, batches) = read_all(&log, 1).await;
        let expected: Vec<String> =
            std::iter::once("acked".to_owned()).chain((0..6).map(|n| format!("unacked {n}"))).collect();
        assert!(gaps.is_empty() && !batches.is_empty(), "{gaps:?}");
        assert_eq!(texts(&batches), expected[..batches.len()]);
    }
}

#[tokio::test]
async fn batches_of_one_shard_are_stored_in_the_order_of_their_first_poll() {
    let disk = FaultDisk::new();
    // The queue holds only a few batches, so most appends wait for capacity.
    let store = open_with(&disk, EmbeddedOptions { queue_bytes: 1024, ..options() }).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    let appends = (0..200).map(|n| log.append(1, batch(vec![n as u8; 1 + (n * 37) % 500])));
    for (n, appended) in join_all(appends).await.into_iter().enumerate() {
        assert_eq!(appended.unwrap().lsn, lsn(n as u64));
    }
    let (_, batches) = read_all(&log, 1).await;
    assert!(batches.iter().enumerate().all(|(n, batch)| batch.bytes.first() == Some(&(n as u8))));
}

#[tokio::test(flavor = "multi_thread")]
async fn appends_to_many_shards_at_once_mix_up_nothing() {
    let disk = FaultDisk::new();
    let store = open_with(&disk, EmbeddedOptions { segment_bytes: 4096, ..options() }).await.unwrap();
    let specs: Vec<ShardSpec> = (1..=50).map(spec).collect();
    store.log().create_shards(&specs).await.unwrap();
    let tasks = (1..=50).map(|shard| {
        let log = store.log();
        tokio::spawn(async move {
            let appends = (0..20).map(|n| log.append(shard, batch(format!("{shard}/{n}"))));
            join_all(appends).await.into_iter().collect::<Result<Vec<_>>>().unwrap()
        })
    });
    for appended in join_all(tasks).await {
        assert!(appended.unwrap().windows(2).all(|pair| pair[0].lsn + 1 == pair[1].lsn));
    }
    let after = disk.copy();
    for log in [store.log(), open(&after).await.log()] {
        for shard in 1..=50 {
            let expected: Vec<String> = (0..20).map(|n| format!("{shard}/{n}")).collect();
            assert_eq!(texts(&read_all(&log, shard).await.1), expected);
        }
    }
}

#[tokio::test]
async fn appends_queued_during_a_sync_share_the_next_sync() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    let specs: Vec<ShardSpec> = (1..=50).map(spec).collect();
    log.create_shards(&specs).await.unwrap();
    let before = disk.syncs();
    disk.hold_syncs();
    let mut appends = Vec::new();
    for n in 0..500 {
        let mut append = log.append(1 + n % 50, batch("a"));
        // Yield to reset the cooperative budget, so that one poll enqueues the append.
        tokio::task::yield_now().await;
        assert!(futures::poll!(&mut append).is_pending());
        appends.push(append);
    }
    disk.release_syncs();
    for appended in join_all(appends).await {
        appended.unwrap();
    }
    // One sync for the write already in flight, and one for the rest.
    assert!(disk.syncs() - before <= 2, "{} syncs", disk.syncs() - before);
}

#[tokio::test]
async fn failed_sync_refuses_writes_and_keeps_durable_batches_readable() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, batch("good")).await.unwrap();
    disk.fail_sync(0);
    assert!(matches!(log.append(1, batch("bad")).await, Err(StoreError::Poisoned(_))));
    assert!(matches!(log.append(1, batch("late")).await, Err(StoreError::Poisoned(_))));
    assert!(matches!(log.trim(1, lsn(0)).await, Err(StoreError::Poisoned(_))));
    assert!(matches!(log.create_shards(&[spec(2)]).await, Err(StoreError::Poisoned(_))));
    assert_eq!(texts(&read_all(&log, 1).await.1), ["good"]);
    assert_eq!(log.tail(1).unwrap(), lsn(0));
    store.close().await;
}

#[tokio::test]
async fn after_a_torn_write_the_log_is_whole_again_at_the_next_start() {
    for bytes in sample::every(3, 0..120) {
        let disk = FaultDisk::new();
        let store = open(&disk).await;
        let log = store.log();
        log.create_shards(&[spec(1)]).await.unwrap();
        log.append(1, batch("good")).await.unwrap();
        disk.fail_write(0, bytes);
        assert!(matches!(log.append(1, batch("torn")).await, Err(StoreError::Poisoned(_))));
        store.close().await;
        let log = open(&disk.copy()).await.log();
        let (gaps, batches) = read_all(&log, 1).await;
        assert!(gaps.is_empty());
        let texts = texts(&batches);
        assert!(texts == ["good"] || texts == ["good", "torn"] && bytes >= 92, "{bytes}: {texts:?}");
        assert_eq!(log.append(1, batch("next")).await.unwrap().lsn, lsn(texts.len() as u64));
    }
}

#[tokio::test]
async fn full_disk_refuses_batches_cleanly_and_still_trims() {
    let disk = FaultDisk::new();
    let small = EmbeddedOptions { segment_bytes: 16 << 10, reserve_bytes: 4096, ..options() };
    let store = open_with(&disk, small).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    disk.set_capacity(Some(disk.used() + 100_000));
    let mut stored = 0;
    let refused = loop {
        match log.append(1, batch(vec![7; 1000])).await {
            Ok(appended) => {
                assert_eq!(appended.lsn, lsn(stored));
                stored += 1;
            }
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, StoreError::DiskFull(_)) && stored > 50, "{refused} after {stored}");
    assert!(matches!(log.append(2, batch(vec![7; 1000])).await, Err(StoreError::DiskFull(_))));
    assert_eq!(log.tail(1).unwrap(), lsn(stored - 1));
    store.meta().put("key", Bytes::from_static(b"value"), crate::Expect::Any).await.unwrap();
    log.trim(1, lsn(stored - 1)).await.unwrap();
    // The trimmed space is free again, and LSNs continue without a gap.
    assert_eq!(log.append(1, batch(vec![8; 1000])).await.unwrap().lsn, lsn(stored));
    let log = open(&disk.crash()).await.log();
    assert_eq!((log.trim_point(1).unwrap(), log.tail(1).unwrap()), (lsn(stored), lsn(stored)));
}

#[tokio::test]
async fn partial_write_on_a_full_disk_is_rolled_back() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, batch("good")).await.unwrap();
    // The disk fills up between the free-space check and the write.
    disk.fail_write_as_full(0, 30);
    assert!(matches!(log.append(1, batch("refused")).await, Err(StoreError::DiskFull(_))));
    assert_eq!(log.append(1, batch("next")).await.unwrap().lsn, lsn(1));
    let log = open(&disk.crash()).await.log();
    assert_eq!(texts(&read_all(&log, 1).await.1), ["good", "next"]);
}

#[tokio::test]
async fn appends_stay_in_the_current_segment_when_descriptors_run_out() {
    let disk = FaultDisk::new();
    let store = open_with(&disk, EmbeddedOptions { segment_bytes: 4096, ..options() }).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    let segment = newest_segment(&disk);
    disk.set_out_of_files(true);
    for n in 0..20 {
        assert_eq!(log.append(1, batch(vec![7; 1000])).await.unwrap().lsn, lsn(n));
    }
    assert_eq!(newest_segment(&disk), segment);
    disk.set_out_of_files(false);
    log.append(1, batch(vec![7; 1000])).await.unwrap();
    assert_ne!(newest_segment(&disk), segment);
    assert_eq!(read_all(&open(&disk.crash()).await.log(), 1).await.1.len(), 21);
}

#[tokio::test]
async fn shards_are_created_all_or_none_and_deleted_for_good() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    assert_eq!(log.create_shards(&[spec(3), spec(2)]).await, Err(StoreError::ShardExists(2)));
    assert_eq!(log.create_shards(&[spec(3), spec(3)]).await, Err(StoreError::ShardExists(3)));
    log.append(1, batch("a")).await.unwrap();
    let mut tail = log.watch_tail(1).unwrap();
    log.delete_shards(&[1, 9]).await.unwrap();
    while tail.moved().await.is_ok() {}
    assert_eq!(log.append(1, batch("b")).await, Err(StoreError::ShardNotFound(1)));
    assert_eq!(log.read(1, FIRST_LSN, ALL).await, Err(StoreError::ShardNotFound(1)));
    assert_eq!(log.tail(1), Err(StoreError::ShardNotFound(1)));
    for disk in [disk.copy(), disk.crash()] {
        assert_eq!(open(&disk).await.log().shards(), [spec(2)]);
    }
}

#[tokio::test]
async fn a_deletion_ends_appends_that_wait_for_the_disk() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    disk.hold_syncs();
    let first = tokio::spawn({
        let log = store.log();
        async move { log.append(1, batch("before")).await }
    });
    eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
    let mut deletion = Box::pin(log.delete_shards(&[1]));
    assert!(futures::poll!(&mut deletion).is_pending());
    assert_eq!(log.append(1, batch("after")).await, Err(StoreError::ShardNotFound(1)));
    disk.release_syncs();
    deletion.await.unwrap();
    first.await.unwrap().unwrap();
    assert!(open(&disk.crash()).await.log().shards().is_empty());
}

#[tokio::test]
async fn trims_and_deletions_do_not_wait_for_slow_file_removal() {
    let small = || EmbeddedOptions { segment_bytes: 4096, ..options() };
    let disk = FaultDisk::new();
    let store = open_with(&disk, small()).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    for n in 0..50 {
        log.append(1, batch(vec![n; 500])).await.unwrap();
        log.append(2, batch(vec![n; 500])).await.unwrap();
    }
    let segments =
        |disk: &FaultDisk| disk.list().unwrap().iter().filter(|name| name.ends_with(".log")).count();
    let before = segments(&disk);
    assert!(before > 10);
    disk.hold_removals();
    log.trim(2, lsn(49)).await.unwrap();
    log.delete_shards(&[1]).await.unwrap();
    assert_eq!(log.shards(), [spec(2)]);
    assert!(segments(&disk) >= before);
    // The space is also reclaimed after a restart.
    let crashed = disk.crash();
    let reopened = open_with(&crashed, small()).await.unwrap();
    assert_eq!(reopened.log().trim_point(2).unwrap(), lsn(50));
    eventually("the files are gone", HANG_TIMEOUT, async || segments(&crashed) <= 3).await;
}

#[tokio::test]
async fn fully_trimmed_segments_are_deleted() {
    let disk = FaultDisk::new();
    let store = open_with(&disk, EmbeddedOptions { segment_bytes: 4096, ..options() }).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    log.append(2, stamped("old and wanted", 5, 0)).await.unwrap();
    for n in 0..100 {
        log.append(1, batch(vec![n; 500])).await.unwrap();
    }
    let segments =
        |disk: &FaultDisk| disk.list().unwrap().iter().filter(|name| name.ends_with(".log")).count();
    assert!(segments(&disk) > 10);
    log.trim(1, lsn(98)).await.unwrap();
    assert!(segments(&disk) <= 3, "{:?}", disk.list());
    let reopened = open(&disk.copy()).await.log();
    for log in [&log, &reopened] {
        let (gaps, batches) = read_all(log, 1).await;
        assert_eq!((gaps[0].kind, gaps[0].to, batches.len()), (crate::GapKind::Trimmed, lsn(98), 1));
        assert_eq!(texts(&read_all(log, 2).await.1), ["old and wanted"]);
    }
    // The producer table survives a complete trim.
    log.trim(2, lsn(0)).await.unwrap();
    log.trim(1, lsn(99)).await.unwrap();
    let log = open(&disk.crash()).await.log();
    assert_eq!((log.tail(1).unwrap(), log.tail(2).unwrap()), (lsn(99), lsn(0)));
    assert!(log.append(2, stamped("again", 5, 0)).await.unwrap().repeat);
}

#[tokio::test]
async fn append_times_never_step_back_and_determine_retention() {
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    let now = Arc::new(AtomicU64::new(5_000));
    let clock = Arc::clone(&now);
    let timed = EmbeddedOptions {
        clock: Arc::new(move || clock.load(SeqCst)),
        retention_interval: Duration::from_millis(2),
        ..options()
    };
    let disk = FaultDisk::new();
    let store = open_with(&disk, timed.clone()).await.unwrap();
    let log = store.log();
    log.create_shards(&[ShardSpec { shard: 1, retention_secs: 10, replicas: 1 }]).await.unwrap();
    assert_eq!(log.append(1, batch("a")).await.unwrap().time_ms, 5_000);
    now.store(3_000, SeqCst);
    assert_eq!(log.append(1, batch("b")).await.unwrap().time_ms, 5_000);
    store.close().await;
    let store = open_with(&disk.crash(), timed).await.unwrap();
    let log = store.log();
    assert_eq!(log.append(1, batch("c")).await.unwrap().time_ms, 5_000);
    now.store(9_000, SeqCst);
    log.append(1, batch("d")).await.unwrap();
    assert_eq!(log.find_time(1, 5_001).await.unwrap(), lsn(3));
    now.store(15_001, SeqCst);
    eventually("what is older than ten seconds is gone", HANG_TIMEOUT, async || {
        log.trim_point(1) == Ok(lsn(3))
    })
    .await;
    assert_eq!(texts(&read_all(&log, 1).await.1), ["d"]);
}

#[tokio::test]
async fn a_clock_that_is_ahead_for_a_moment_removes_nothing() {
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    let (now, asked) = (Arc::new(AtomicU64::new(5_000)), Arc::new(AtomicU64::new(0)));
    let (clock, asks) = (Arc::clone(&now), Arc::clone(&asked));
    let timed = EmbeddedOptions {
        clock: Arc::new(move || {
            asks.fetch_add(1, SeqCst);
            clock.load(SeqCst)
        }),
        retention_interval: Duration::from_millis(2),
        ..options()
    };
    let log = open_with(&FaultDisk::new(), timed).await.unwrap().log();
    log.create_shards(&[ShardSpec { shard: 1, retention_secs: 3600, replicas: 1 }]).await.unwrap();
    log.append(1, batch("kept")).await.unwrap();
    now.store(1_000_000_000, SeqCst);
    let before = asked.load(SeqCst);
    eventually("old batches were looked for twice", HANG_TIMEOUT, async || asked.load(SeqCst) > before + 2)
        .await;
    now.store(5_100, SeqCst);
    assert_eq!(texts(&read_all(&log, 1).await.1), ["kept"]);
}

#[tokio::test]
async fn close_completes_accepted_appends() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    disk.hold_syncs();
    let append = tokio::spawn({
        let log = store.log();
        async move { log.append(1, batch("accepted")).await }
    });
    eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
    disk.release_syncs();
    store.close().await;
    store.close().await;
    append.await.unwrap().unwrap();
    assert_eq!(texts(&read_all(&open(&disk.crash()).await.log(), 1).await.1), ["accepted"]);
}
