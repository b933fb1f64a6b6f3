//! Tests of restoring backups of an embedded store.

use super::*;
use hstream_store::contract::{ALL, read_from};
use hstream_store::disk::{Disk, FaultDisk, LocalDisk};
use hstream_store::embedded::transfer::Item;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_store::{FIRST_LSN, GapKind, LogStore, ReadLimits, ShardId, now_ms};
use hstream_testkit::HANG_TIMEOUT;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Shards 1, 9 and 17 share a lane.
const SHARDS: [ShardId; 5] = [1, 2, 3, 9, 17];

/// Returns a store with a trimmed shard (1), an expiring one (2), an unused one (3), an emptied one (9) and a whole one
/// (17).
async fn filled(began_ms: u64) -> EmbeddedStore {
    let time = AtomicU64::new(began_ms);
    let clock = Arc::new(move || time.fetch_add(10, Ordering::Relaxed));
    let options = EmbeddedOptions { reserve_bytes: 0, clock, ..EmbeddedOptions::default() };
    let store = EmbeddedStore::open(Arc::new(FaultDisk::new()) as Arc<dyn Disk>, options).await.unwrap();
    let (log, meta) = (store.log(), store.meta());
    let specs = SHARDS.map(|id| ShardSpec { retention_secs: if id == 2 { 86_400 } else { 0 }, ..spec(id) });
    log.create_shards(&specs).await.unwrap();
    for number in 0..12 {
        for shard in [1, 9, 17] {
            log.append(shard, stamped(format!("{shard}/{number}"), 7, 0, number)).await.unwrap();
        }
        log.append(2, batch(number.to_string())).await.unwrap();
        meta.put(&format!("key {}", number % 5), Bytes::from(number.to_string()), Expect::Any).await.unwrap();
    }
    log.trim(1, FIRST_LSN + 3).await.unwrap();
    log.trim(9, u64::MAX).await.unwrap();
    store
}

async fn back_up(store: &EmbeddedStore, folder: &Path, is_intact: impl Fn(&Item) -> bool) {
    let mut backup = EmbeddedBackup::create(folder).unwrap();
    let export = store.export().await.unwrap();
    export.for_each(|item| if is_intact(&item) { backup.add(&item) } else { Ok(()) }).unwrap();
    backup.finish().unwrap();
}

/// Checks that both logs give the same answers at every position.
async fn assert_same(original: &dyn LogStore, copy: &dyn LogStore) {
    assert_eq!(copy.shards(), original.shards());
    for shard in SHARDS {
        assert_eq!(
            (copy.tail(shard), copy.trim_point(shard)),
            (original.tail(shard), original.trim_point(shard))
        );
        assert_eq!(Ok(copy.watch_tail(shard).unwrap().latest()), original.tail(shard));
        for from in (FIRST_LSN - 1..FIRST_LSN + 14).chain([0, u64::MAX]) {
            for limits in [ALL, ReadLimits { max_batches: 1, max_bytes: 0 }] {
                assert_eq!(
                    copy.read(shard, from, limits).await,
                    original.read(shard, from, limits).await,
                    "{shard} {from}"
                );
            }
            let expected = original.measure(shard, from).await.unwrap();
            let is_exact = async || (copy.measure(shard, from).await.ok()? == expected).then_some(());
            hstream_testkit::eventually("the lag is exact", HANG_TIMEOUT, is_exact).await;
        }
        for time_ms in
            read_all(original, shard).await.1.iter().flat_map(|batch| [batch.time_ms, batch.time_ms + 1])
        {
            assert_eq!(copy.find_time(shard, time_ms).await, original.find_time(shard, time_ms).await);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_keep_their_ids_times_and_stamps_in_nats_and_in_its_backups() {
    let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
    let store = filled(now_ms() - 3_600_000).await;
    let (original, first, second) = (store.log(), folder.path().join("first"), folder.path().join("second"));
    back_up(&store, &first, |_| true).await;
    let (imported, again) = (options(nats, "imported"), options(nats, "imported_again"));
    Restore::check(&first).unwrap().put_into(&imported).await.unwrap();
    let restored = JetStreamStore::open(imported.clone()).await.unwrap();
    assert_same(&*original, &*restored.log()).await;
    assert_eq!(restored.meta().list("key").await, store.meta().list("").await);
    // Earlier releases read this value as a number, and do not start.
    let lanes = restored.meta().get("log/lanes").await.unwrap().unwrap().value;
    assert!(std::str::from_utf8(&lanes).unwrap().parse::<u32>().is_err());

    backed_up(&imported, &second).await.unwrap();
    let restore = Restore::check(&second).unwrap();
    let refused = restore.put_into_directory(&folder.path().join("data")).unwrap_err().to_string();
    assert!(refused.contains("--store") && !folder.path().join("data").exists(), "{refused}");
    restore.put_into(&again).await.unwrap();
    let restored_again = JetStreamStore::open(again).await.unwrap();
    assert_same(&*original, &*restored_again.log()).await;

    for log in [restored.log(), restored_again.log()] {
        let tail = FIRST_LSN + 11;
        for shard in [1, 9, 17] {
            let repeat = log.append(shard, stamped("again", 7, 0, 11)).await.unwrap();
            assert_eq!((repeat.lsn, repeat.repeat), (tail, true));
            let mut watch = log.watch_tail(shard).unwrap();
            let next = log.append(shard, stamped("next", 7, 0, 12)).await.unwrap().lsn;
            tokio::time::timeout(HANG_TIMEOUT, watch.moved()).await.unwrap().unwrap();
            assert_eq!((watch.latest(), log.tail(shard)), (next, Ok(next)));
            for from in [tail + 1, tail + 5000, next] {
                let (gaps, batches) = read_from(&*log, shard, from, ALL).await;
                assert_eq!((gaps, texts(&batches), batches[0].lsn), (vec![], vec!["next".to_owned()], next));
            }
        }
        log.trim(17, tail - 1).await.unwrap();
        assert_eq!(log.trim_point(17), Ok(tail));
        let (gaps, batches) = read_all(&*log, 17).await;
        assert_eq!(Vec::from_iter(gaps.iter().map(|gap| (gap.kind, gap.to))), [(GapKind::Trimmed, tail - 1)]);
        assert_eq!(texts(&batches), ["17/11", "next"]);
        log.trim(17, tail + 7).await.unwrap();
        assert_eq!(texts(&read_all(&*log, 17).await.1), ["next"]);
        log.append(3, batch("first")).await.unwrap();
        assert_eq!(texts(&read_all(&*log, 3).await.1), ["first"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_the_store_had_lost_stay_gaps() {
    let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
    // The last batch of a shard, the first one of a shard with a retention, and one in the middle.
    let lost: [(ShardId, u64); 3] = [(1, FIRST_LSN + 11), (2, FIRST_LSN), (17, FIRST_LSN + 5)];
    let store = filled(now_ms() - 60_000).await;
    let is_lost =
        |item: &Item| matches!(item, Item::Batch(shard, batch) if lost.contains(&(*shard, batch.lsn)));
    back_up(&store, folder.path(), |item| !is_lost(item)).await;
    let (restore, target) = (Restore::check(folder.path()).unwrap(), options(nats, "gap"));
    assert_eq!(restore.lost_batches(), 3);
    restore.put_into(&target).await.unwrap();
    let restored = JetStreamStore::open(target).await.unwrap();
    let (original, log) = (store.log(), restored.log());
    let checks = lost.map(async |(shard, lsn): (ShardId, u64)| {
        assert_eq!(log.tail(shard), original.tail(shard));
        let next = log.append(shard, batch("next")).await.unwrap().lsn;
        let (gaps, batches) = read_all(&*log, shard).await;
        let losses = gaps.iter().filter(|gap| gap.kind == GapKind::DataLoss);
        assert_eq!(Vec::from_iter(losses.map(|gap| (gap.from, gap.to))), [(lsn, lsn)], "{shard}");
        let kept = read_all(&*original, shard).await.1.into_iter().map(|batch| batch.lsn);
        let expected = Vec::from_iter(kept.filter(|kept| *kept != lsn).chain([next]));
        assert_eq!(Vec::from_iter(batches.iter().map(|batch| batch.lsn)), expected, "{shard}");
    });
    futures::future::join_all(checks).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_changes_after_its_check_fails_the_restore() {
    let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
    let [backup, other, data] = ["backup", "other", "data"].map(|name| folder.path().join(name));
    // The batches of the two stores differ only in their times.
    back_up(&filled(now_ms() - 60_000).await, &backup, |_| true).await;
    back_up(&filled(now_ms()).await, &other, |_| true).await;
    let restore = Restore::check(&backup).unwrap();
    std::fs::copy(other.join("records-1.zst"), backup.join("records-1.zst")).unwrap();
    let into_nats = restore.put_into(&options(nats, "changed")).await.unwrap_err();
    for refused in [into_nats, restore.put_into_directory(&data).unwrap_err()] {
        assert!(refused.to_string().contains("records-1.zst is damaged: its checksum"), "{refused}");
    }
    let disk = Arc::new(LocalDisk::open(&data).unwrap());
    let refused = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.unwrap_err().to_string();
    assert!(refused.contains("a restore into it did not finish"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_file_or_an_oversized_batch_is_refused_before_anything_is_written() {
    let (nats, folder) = (Nats::shared().unwrap(), tempfile::tempdir().unwrap());
    let store = filled(now_ms()).await;
    store.log().append(3, batch(vec![0; 8 << 20])).await.unwrap();
    back_up(&store, folder.path(), |_| true).await;
    let target = options(nats, "oversized");
    let refused = Restore::check(folder.path()).unwrap().put_into(&target).await.unwrap_err().to_string();
    assert!(refused.contains("max_payload"), "{refused}");
    for name in ["state.zst", "records-1.zst"] {
        let path = folder.path().join(name);
        let bytes = std::fs::read(&path).unwrap();
        let mut damaged = bytes.clone();
        damaged[bytes.len() / 2] ^= 1;
        std::fs::write(&path, damaged).unwrap();
        let refused = Restore::check(folder.path()).unwrap_err().to_string();
        assert!(refused.contains(&format!("{name} is damaged")), "{refused}");
        std::fs::write(&path, bytes).unwrap();
    }
}
