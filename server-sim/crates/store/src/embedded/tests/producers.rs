//! Tests of exactly-once appends across pending writes, rejections and restarts.

use super::*;
use crate::StampError;

#[tokio::test]
async fn a_repeat_gets_the_first_ids_also_after_a_power_loss() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    let first = log.append(1, stamped("a", 9, 0)).await.unwrap();
    log.append(1, stamped("b", 9, 1)).await.unwrap();
    let again = Appended { repeat: true, ..first };
    assert_eq!(log.append(1, NewBatch { records: 77, ..stamped("a", 9, 0) }).await.unwrap(), again);
    let disk = disk.crash();
    let log = open(&disk).await.log();
    assert_eq!(log.append(1, stamped("a", 9, 0)).await.unwrap(), again);
    assert_eq!(
        log.append(1, stamped("d", 9, 3)).await,
        Err(StoreError::Stamp(StampError::Gap { expected: 2, got: 3 }))
    );
    assert_eq!(log.append(1, stamped("c", 9, 2)).await.unwrap().lsn, lsn(2));
    assert_eq!(texts(&read_all(&log, 1).await.1), ["a", "b", "c"]);
}

#[tokio::test]
async fn duplicate_of_a_batch_in_flight_waits_until_it_is_durable() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    disk.hold_syncs();
    let mut first = log.append(1, stamped("a", 9, 0));
    assert!(futures::poll!(&mut first).is_pending());
    // Cancelling the append does not withdraw the batch.
    drop(first);
    let mut repeat = log.append(1, stamped("a", 9, 0));
    assert!(futures::poll!(&mut repeat).is_pending());
    eventually("the sync is under way", HANG_TIMEOUT, async || disk.waiting_syncs() == 1).await;
    assert!(futures::poll!(&mut repeat).is_pending());
    disk.release_syncs();
    let repeat = repeat.await.unwrap();
    assert_eq!((repeat.lsn, repeat.records, repeat.repeat), (lsn(0), 2, true));
    assert_eq!(read_all(&log, 1).await.1.len(), 1);
}

#[tokio::test]
async fn a_batch_the_full_disk_refused_may_be_sent_again() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, stamped("a", 9, 0)).await.unwrap();
    disk.set_capacity(Some(disk.used()));
    let (b, c) = futures::join!(log.append(1, stamped("b", 9, 1)), log.append(1, stamped("c", 9, 2)));
    assert!(matches!(b, Err(StoreError::DiskFull(_))), "{b:?}");
    // The batch fails either together with its predecessor, or with a sequence gap after it.
    assert!(matches!(c, Err(StoreError::DiskFull(_) | StoreError::Stamp(StampError::Gap { .. }))), "{c:?}");
    disk.set_capacity(None);
    assert_eq!(log.append(1, stamped("b", 9, 1)).await.unwrap().lsn, lsn(1));
    assert_eq!(log.append(1, stamped("c", 9, 2)).await.unwrap().lsn, lsn(2));
    let log = open(&disk.crash()).await.log();
    assert_eq!(texts(&read_all(&log, 1).await.1), ["a", "b", "c"]);
}

#[tokio::test]
async fn producer_state_is_separate_for_each_shard() {
    let disk = FaultDisk::new();
    let store = open(&disk).await;
    let log = store.log();
    log.create_shards(&[spec(1), spec(2)]).await.unwrap();
    assert!(!log.append(1, stamped("a", 9, 0)).await.unwrap().repeat);
    assert!(!log.append(2, stamped("a", 9, 0)).await.unwrap().repeat);
}

#[tokio::test]
async fn a_full_table_of_live_producers_refuses_another_one() {
    let mut options = options();
    options.producers.producers = 2;
    let disk = FaultDisk::new();
    let store = open_with(&disk, options).await.unwrap();
    let log = store.log();
    log.create_shards(&[spec(1)]).await.unwrap();
    log.append(1, stamped("a", 1, 0)).await.unwrap();
    log.append(1, stamped("b", 2, 0)).await.unwrap();
    assert_eq!(log.append(1, stamped("c", 3, 0)).await, Err(StoreError::Stamp(StampError::TableFull)));
    assert!(log.append(1, stamped("a", 1, 0)).await.unwrap().repeat);
}
