//! Tests of the reserve, and of the return of space on a full disk.

use super::*;
use crate::condition::Priority;

/// The size of a segment and of the reserve, which are equal by default too.
const RESERVE: u64 = 256 << 10;

async fn with_room(bytes: u64) -> (FaultDisk, EmbeddedStore) {
    let disk = FaultDisk::new();
    let options = EmbeddedOptions { segment_bytes: RESERVE as u32, reserve_bytes: RESERVE, ..options() };
    let store = open_with(&disk, options).await.unwrap();
    store.log().create_shards(&[spec(1), spec(2)]).await.unwrap();
    disk.set_capacity(Some(disk.used() + RESERVE + bytes));
    (disk, store)
}

/// Appends until the store refuses. Shard 2 gets a quarter of the batches.
async fn fill(log: &Arc<dyn LogStore>, priority: Priority) {
    for shard in [1, 1, 1, 2].into_iter().cycle() {
        if let Err(error) = log.append_if(shard, batch(vec![7; 2000]), priority.into()).await {
            assert!(matches!(error, StoreError::DiskFull(_)), "{error}");
            return;
        }
    }
}

#[tokio::test]
async fn each_priority_stops_at_its_share_of_the_reserve() {
    let (disk, store) = with_room(10_000).await;
    let log = store.log();
    for (priority, kept) in
        Priority::ALL.into_iter().zip([8, 7, 6, 5, 4].map(|eighths| RESERVE / 8 * eighths))
    {
        assert!(log.room(1, priority) > Some(9000));
        fill(&log, priority).await;
        assert!(log.room(1, priority) < Some(2200));
        assert!(disk.free_space().unwrap().abs_diff(kept) < 4000, "{priority:?}");
    }
}

#[tokio::test]
async fn refused_batches_do_not_fail_a_freeing_batch_of_another_shard() {
    let (_disk, store) = with_room(0).await;
    let log = store.log();
    for n in 0..20 {
        let large = log.append(1, batch(vec![7; RESERVE as usize]));
        let (refused, stored) = tokio::join!(large, log.append_if(2, batch("a"), Priority::Freeing.into()));
        assert!(matches!(refused, Err(StoreError::DiskFull(_))));
        assert_eq!(stored.unwrap().lsn, lsn(n));
    }
}

#[tokio::test]
async fn a_trim_frees_space_in_mostly_live_segments_of_a_full_disk() {
    // The first log has only its active segment. The second has used up the appends' share of the reserve.
    for (room, priority) in [(RESERVE / 5, Priority::Normal), (4 * RESERVE, Priority::Freeing)] {
        let (_disk, store) = with_room(room).await;
        let log = store.log();
        fill(&log, priority).await;
        let kept = read_all(&log, 1).await;
        log.trim(2, log.tail(2).unwrap()).await.unwrap();
        let append = async || log.append(2, batch(vec![7; 8000])).await.is_ok();
        eventually("there is room again", HANG_TIMEOUT, append).await;
        assert_eq!(read_all(&log, 1).await, kept);
    }
}
