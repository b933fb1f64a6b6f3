//! Tests of nodes with skewed clocks on one store.

use super::super::frame_header::{Batch, Frame, FrameHeader};
use super::super::lane::Lane;
use super::super::lsn;
use super::super::shard::Shard;
use super::*;
use bytes::Bytes;

const DAY: u64 = 86_400_000;

/// Stores a frame as release 0.6 Connectors did, in which later frames inherited the time of a fast clock.
async fn store_as_before(shard: &Shard, text: &'static str, ahead_ms: u64) -> u64 {
    let known = shard.known().unwrap();
    let batch =
        Batch { len: text.len() as u32, crc: crc32c::crc32c(text.as_bytes()), records: 1, stamp: None };
    let frame_header = FrameHeader::Frame(Frame {
        time_ms: ahead_ms,
        prev_ms: if known.marked { 0 } else { ahead_ms },
        batches: vec![batch],
        ..shard.state().frame(7, 0)
    });
    let mut headers = Lane::headers(&frame_header, shard.spec.shard, known.last);
    if known.marked {
        headers.insert("Nats-Rollup", "sub");
    }
    let body = Bytes::from_static(text.as_bytes());
    shard.lane.jetstream.publish(&shard.subject(), headers, body).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn future_dated_frames_get_server_times_and_later_appends_are_correct() {
    let world = World::on(Nats::shared().unwrap()).await;
    let clock = Arc::clone(&world.settings.clock);
    let old = world.node().await;
    let retained = ShardSpec { retention_secs: 3600, ..spec(1) };
    old.create_shards(&[retained]).await.unwrap();
    let shard = old.engine.directory.find(1).unwrap();
    let began = clock();
    let mut stored = Vec::new();
    for text in ["a", "b", "c"] {
        // Each frame refers to the previous message. The first refers to the shard's creation message.
        old.catch_up(&[1]).await.unwrap();
        stored.push(store_as_before(&shard, text, began + 3650 * DAY).await);
        let now = clock();
        while clock() == now {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    let node = world.node().await;
    let next = node.append(1, batch("d")).await.unwrap();
    let (_, batches) = read_all(&*node, 1).await;
    assert_eq!(texts(&batches), ["a", "b", "c", "d"]);
    assert_eq!(batches[3].time_ms, next.time_ms);
    assert!((began..=clock()).contains(&next.time_ms) && batches.is_sorted_by_key(|batch| batch.time_ms));
    for batch in &batches {
        assert_eq!(node.find_time(1, batch.time_ms).await, Ok(batch.lsn), "{batch:?}");
    }
    assert_eq!(node.find_time(1, next.time_ms + 1).await, Ok(next.lsn + 1));

    // Simulate expiry. It must not count as data loss, although the time of the removed frames is unknown.
    node.engine.jetstream.purge(&shard.lane.stream, &shard.subject(), Some(stored[1])).await.unwrap();
    let late = world.node().await;
    let (gaps, batches) = read_all(&*late, 1).await;
    assert_eq!(texts(&batches), ["b", "c", "d"]);
    assert_eq!(
        gaps.iter().map(|gap| (gap.kind, gap.to)).collect::<Vec<_>>(),
        [(GapKind::Trimmed, lsn::lsn(stored[0], 0))]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fast_node_clock_does_not_produce_future_record_times() {
    let mut world = World::on(Nats::shared().unwrap()).await;
    let right = world.node().await;
    right.create_shards(&[spec(1)]).await.unwrap();
    let clock = Arc::clone(&world.settings.clock);
    let ahead = Arc::clone(&clock);
    world.settings.clock = Arc::new(move || ahead() + DAY);
    let wrong = world.node().await;
    let began = clock();
    for _ in 0..5 {
        wrong.append(1, batch("wrong")).await.unwrap();
        let time_ms = right.append(1, batch("right")).await.unwrap().time_ms;
        assert!((began..=clock()).contains(&time_ms), "{time_ms} after {began}");
    }
    let reader = world.node().await;
    let (_, batches) = read_all(&*reader, 1).await;
    assert!(batches.len() == 10 && batches.is_sorted_by_key(|batch| batch.time_ms));
    assert!(batches.iter().all(|batch| (began..=clock()).contains(&batch.time_ms)), "{batches:?}");
}

/// Otherwise records of other nodes would look older, and be removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_node_clock_continues_from_the_last_append_time() {
    let mut world = World::on(Nats::shared().unwrap()).await;
    let right = world.node().await;
    right.create_shards(&[spec(1)]).await.unwrap();
    let clock = Arc::clone(&world.settings.clock);
    world.settings.clock = Arc::new(move || clock() - 8 * DAY);
    let behind = world.node().await;
    for _ in 0..3 {
        let before = right.append(1, batch("right")).await.unwrap().time_ms;
        behind.catch_up(&[1]).await.unwrap();
        assert_eq!(behind.append(1, batch("behind")).await.unwrap().time_ms, before);
    }
}
