//! Tests of exports from a running store, and of imports.

use super::super::transfer::{Export, Import, Item, RemoteExport, StoreState};
use super::*;
use crate::disk::LocalDisk;
use crate::{Expect, GapKind};

fn small_segments() -> EmbeddedOptions {
    EmbeddedOptions { segment_bytes: 4096, ..options() }
}

fn items(export: Export) -> Vec<Item> {
    let mut items = Vec::new();
    let collected = export.for_each(|item| {
        items.push(item);
        Ok::<(), StoreError>(())
    });
    collected.unwrap();
    items
}

fn state_of(items: &[Item]) -> StoreState {
    let mut state = StoreState::default();
    for item in items.iter().cloned() {
        match item {
            Item::Summary { last_version, .. } => state.last_version = last_version,
            Item::Value(key, value) => state.values.push((key, value)),
            Item::Shard(shard) => state.shards.push(shard),
            Item::Batch(..) => {}
        }
    }
    state
}

fn import(disk: &FaultDisk, items: &[Item]) -> Result<()> {
    let mut import = Import::begin(disk, &state_of(items), 4096)?;
    for item in items {
        if let Item::Batch(shard, batch) = item {
            import.add(*shard, batch)?;
        }
    }
    import.finish()
}

fn segment_count(disk: &FaultDisk) -> usize {
    disk.list().unwrap().iter().filter(|name| name.ends_with(".log")).count()
}

#[tokio::test]
async fn an_export_keeps_its_content_through_trims_and_deletions_and_imports_whole() {
    let disk = FaultDisk::new();
    let store = open_with(&disk, small_segments()).await.unwrap();
    let (log, meta) = (store.log(), store.meta());
    log.create_shards(&[spec(1), ShardSpec { retention_secs: 3600, ..spec(2) }, spec(3)]).await.unwrap();
    for n in 0..40 {
        log.append(1, stamped(&n.to_string(), 9, n)).await.unwrap();
        log.append(2, batch(vec![n as u8; 1000])).await.unwrap();
    }
    log.trim(1, lsn(4)).await.unwrap();
    meta.put("kept", Bytes::from("1"), Expect::Any).await.unwrap();
    let deleted = meta.put("deleted", Bytes::from("2"), Expect::Any).await.unwrap();
    meta.delete("deleted", Expect::Any).await.unwrap();
    let before = (log.shards(), read_all(&log, 1).await, read_all(&log, 2).await, meta.list("").await);

    let export = store.export().await.unwrap();
    log.append(1, stamped("later", 9, 40)).await.unwrap();
    meta.put("kept", Bytes::from("later"), Expect::Any).await.unwrap();
    // The first change makes the segments worth compacting, and the second leaves them without live batches.
    log.delete_shards(&[2]).await.unwrap();
    log.trim(1, lsn(39)).await.unwrap();
    assert!(segment_count(&disk) > 8);
    let items = items(export);
    eventually("the space is freed", HANG_TIMEOUT, async || segment_count(&disk) <= 2).await;

    let target = FaultDisk::new();
    import(&target, &items).unwrap();
    for verify_log in [false, true] {
        let strict = EmbeddedOptions { serve_damaged: false, verify_log, ..small_segments() };
        let copy = open_with(&target.crash(), strict).await.unwrap();
        let (log, meta) = (copy.log(), copy.meta());
        let mut values = meta.list("").await.unwrap();
        assert!(values.pop().unwrap().0.starts_with(crate::id_jumps::PREFIX));
        assert_eq!((log.shards(), read_all(&log, 1).await, read_all(&log, 2).await, Ok(values)), before);
        let first = log.first_lsn_since_restore(1).unwrap();
        assert!(first > lsn(40));
        let repeat = log.append(1, stamped("again", 9, 39)).await.unwrap();
        assert_eq!((repeat.lsn, repeat.repeat), (lsn(39), true));
        assert_eq!(log.append(1, stamped("next", 9, 40)).await.unwrap().lsn, first);
        assert_eq!(log.append(3, batch("first")).await.unwrap().lsn, first);
        assert!(meta.put("deleted", Bytes::new(), Expect::Absent).await.unwrap() > deleted);
    }
}

#[tokio::test]
async fn positions_from_before_a_restore_select_the_batches_after_it() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    store.log().create_shards(&[spec(1)]).await.unwrap();
    store.log().append(1, batch("old")).await.unwrap();
    store.restore_in_place().await.unwrap();
    let store = open(&disk.crash()).await;
    let (log, lost) = (store.log(), lsn(20));
    let mut watch = log.watch_tail(1).unwrap();
    assert_eq!((log.tail(1), watch.latest()), (Ok(lsn(0)), lsn(0)));
    assert_eq!(log.find_time(1, u64::MAX).await, Ok(lsn(1)));
    log.outgrow(&[(1, lost)]).await.unwrap();

    let new = log.append(1, batch("new")).await.unwrap().lsn;
    assert_eq!((log.tail(1), watch.latest(), log.first_lsn_since_restore(1)), (Ok(new), new, Some(new)));
    for from in [lsn(1), lost, new] {
        let (gaps, batches) = crate::contract::read_from(&*log, 1, from, crate::contract::ALL).await;
        assert_eq!((gaps, batches.len(), batches[0].lsn), (vec![], 1, new));
        assert_eq!(log.lag(1, from - 1).unwrap().records, 1);
    }
    assert_eq!(log.measure(1, new).await.unwrap().lag.records, 0);
    log.trim(1, lost).await.unwrap();
    assert_eq!((log.trim_point(1), log.find_time(1, 0).await), (Ok(lsn(1)), Ok(new)));
    let (gaps, batches) = read_all(&log, 1).await;
    assert_eq!(gaps, [Gap { kind: GapKind::Trimmed, from: lsn(0), to: lsn(0) }]);
    assert_eq!(texts(&batches), ["new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_is_one_instant_of_a_store_that_appends_trims_and_compacts() {
    let store = open_with(&FaultDisk::new(), small_segments()).await.unwrap();
    let (log, meta) = (store.log(), store.meta());
    log.create_shards(&[spec(1), spec(2), spec(3)]).await.unwrap();
    let writing = tokio::spawn(async move {
        for n in 0u64.. {
            log.append(1, batch(n.to_string())).await.unwrap();
            meta.put("count", Bytes::from((n + 1).to_string()), Expect::Any).await.unwrap();
            log.append(2, batch(n.to_string())).await.unwrap();
            log.append(3, batch(vec![0; 1000])).await.unwrap();
            log.trim(3, lsn(n) - 1).await.unwrap();
        }
    });
    let mut first = 0;
    while first < 150 {
        assert!(!writing.is_finished());
        let export = store.export().await.unwrap();
        tokio::time::sleep(Duration::from_millis(2)).await;
        let items = items(export);
        let state = state_of(&items);
        let count =
            |shard| items.iter().filter(|item| matches!(item, Item::Batch(of, _) if *of == shard)).count();
        for shard in &state.shards {
            assert_eq!(count(shard.spec.shard) as u64, shard.tail - shard.trimmed);
        }
        let counted = state
            .values
            .first()
            .map_or(0, |(_, count)| str::from_utf8(&count.value).unwrap().parse().unwrap());
        first = count(1);
        assert!(
            first >= counted && counted >= count(2) && count(2) + 1 >= first,
            "{first} {counted} {}",
            count(2)
        );
        // Compaction runs between two exports.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    writing.abort();
}

#[tokio::test]
async fn an_unfinished_import_does_not_open_and_is_replaced_by_the_next() {
    let store = open(&FaultDisk::new()).await;
    store.log().create_shards(&[spec(1)]).await.unwrap();
    for text in ["a", "b", "c"] {
        store.log().append(1, batch(text)).await.unwrap();
    }
    let mut items = items(store.export().await.unwrap());
    let target = FaultDisk::new();
    drop(Import::begin(&target, &state_of(&items), 4096).unwrap());
    let refused = open_with(&target.crash(), options()).await.unwrap_err().to_string();
    assert!(refused.contains("a restore into it did not finish"), "{refused}");

    // A batch that was lost before the export stays a gap.
    items.remove(items.len() - 2);
    let target = target.crash();
    import(&target, &items).unwrap();
    assert!(import(&target, &items).unwrap_err().to_string().contains("it has data"));
    let (gaps, batches) = read_all(&open(&target).await.log(), 1).await;
    assert_eq!(gaps, [Gap { kind: GapKind::DataLoss, from: lsn(1), to: lsn(1) }]);
    assert_eq!(texts(&batches), ["a", "c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_process_gets_the_export_through_the_socket() {
    let folder = tempfile::tempdir().unwrap();
    let directory =
        folder.path().join(if cfg!(target_os = "linux") { "long".repeat(40) } else { "d".into() });
    let disk = Arc::new(LocalDisk::open_unsynced(&directory).unwrap());
    let store = EmbeddedStore::open(disk, options()).await.unwrap();
    assert!(RemoteExport::connect(&directory).unwrap().is_none());
    store.serve_exports(&directory).unwrap();
    store.log().create_shards(&[spec(1)]).await.unwrap();
    for byte in 0..4 {
        store.log().append(1, batch(vec![byte; 1 << 20])).await.unwrap();
    }
    let (mut received, remote) = (Vec::new(), RemoteExport::connect(&directory).unwrap().unwrap());
    let collected = remote.for_each(|item| {
        received.push(item);
        Ok::<(), StoreError>(())
    });
    collected.unwrap();
    assert!(received.len() == 6 && received[1..] == items(store.export().await.unwrap())[1..]);

    // A client that goes away releases its snapshot.
    let remote = RemoteExport::connect(&directory).unwrap().unwrap();
    assert_eq!(remote.for_each(|_| Err(StoreError::Closed)), Err(StoreError::Closed));
    eventually("the segments are released", HANG_TIMEOUT, async || !store.log.shared.is_pinned()).await;
    store.close().await;
    assert!(!directory.join("backup.sock").exists());
}
