//! Tests of the cache and the read-ahead, by the number of requests to NATS.

use super::*;
use hstream_store::{Lsn, ReadLimits};

const BATCH: usize = 512 << 10;
const FRAMES: u8 = 80;
/// The limits of a subscription's reads.
const LIMITS: ReadLimits = ReadLimits { max_batches: 100, max_bytes: BATCH };

/// Appends one frame per batch to a new shard 1, and returns the LSNs.
async fn fill(node: &JetStreamLog, frames: u8) -> Vec<Lsn> {
    node.create_shards(&[spec(1)]).await.unwrap();
    let mut lsns = Vec::new();
    for number in 0..frames {
        lsns.push(node.append(1, batch(vec![number; BATCH])).await.unwrap().lsn);
    }
    lsns
}

/// Reads shard 1 to its tail, and returns the first byte of each batch.
async fn scan(node: &JetStreamLog, mut from: Lsn) -> Vec<u8> {
    let mut numbers = Vec::new();
    while from <= node.tail(1).unwrap() {
        let chunk = node.read(1, from, LIMITS).await.unwrap();
        numbers.extend(chunk.batches.iter().map(|batch| batch.bytes[0]));
        from = chunk.next;
    }
    numbers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_fetches_each_frame_once_and_recent_frames_need_no_request() {
    let nats = alone();
    let world = World::on(&nats).await;
    let writer = world.node().await;
    fill(&writer, FRAMES).await;
    let reader = world.node().await;
    let all: Vec<u8> = (0..FRAMES).collect();

    let before = traffic(&reader);
    assert_eq!(scan(&reader, FIRST_LSN).await, all);
    let after = traffic(&reader);
    let (requests, bytes) = (after.0 - before.0, after.1 - before.1);
    assert!((1..=u64::from(FRAMES) / 5).contains(&requests), "{requests} requests");
    assert!(bytes < (u64::from(FRAMES) + 1) * BATCH as u64, "{bytes} bytes");

    for node in [&writer, &reader] {
        let before = traffic(node).0;
        assert_eq!(scan(node, FIRST_LSN).await, all);
        assert_eq!(traffic(node).0, before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_frames_do_not_outlive_a_trim_or_their_shard() {
    let nats = alone();
    let world = World::on(&nats).await;
    let writer = world.node().await;
    let lsns = fill(&writer, 6).await;
    let reader = world.node().await;
    let first = reader.read(1, FIRST_LSN, LIMITS).await.unwrap();
    assert!(reader.engine.read_ahead.wait(reader.shard(1).unwrap().cache_key, first.next).await);

    writer.trim(1, lsns[3]).await.unwrap();
    reader.catch_up(&[1]).await.unwrap();
    assert_eq!(scan(&reader, first.next).await, [4, 5]);

    writer.delete_shards(&[1]).await.unwrap();
    writer.create_shards(&[spec(1)]).await.unwrap();
    writer.append(1, batch(vec![9; BATCH])).await.unwrap();
    assert_eq!(scan(&writer, FIRST_LSN).await, [9]);
}
