//! Tests of many concurrent readers on a slow link.

use super::*;
use futures::future::join_all;
use hstream_store::ReadLimits;
use std::sync::atomic::Ordering;

const SHARDS: u64 = 32;
const BATCH: usize = 64 << 10;
/// Number of batches per shard.
const BATCHES: usize = 12;

/// Starts a server with a `max_pending` of 4 MB and 24 MiB of records, and a node that reads 60 MB a second.
async fn backlog() -> (Nats, Link, JetStreamLog) {
    let further = "max_payload: 512KB\nmax_pending: 4MB".to_owned();
    let nats = Nats::start(NatsOptions { further, ..NatsOptions::default() }).unwrap();
    let mut world = World::on(&nats).await;
    world.settings = LogSettings {
        max_batch_bytes: BATCH,
        frame_bytes: BATCH,
        read_bytes: 3 << 20,
        ..world.settings.clone()
    };
    let near = world.node().await;
    near.create_shards(&(1..=SHARDS).map(spec).collect::<Vec<_>>()).await.unwrap();
    let full = batch(vec![b'x'; BATCH]);
    let all = (1..=SHARDS).flat_map(|shard| std::iter::repeat_n(shard, BATCHES));
    let stored = join_all(all.map(|shard| near.append(shard, full.clone()))).await;
    assert!(stored.iter().all(Result::is_ok), "{:?}", stored[0]);
    let link = Link::start(nats.port(0), 1).await.unwrap();
    link.set(Way::ToClient, Flow { bytes_per_second: Some(60 << 20), ..Flow::default() });
    let far = world.open_with(nats.urls(), vec![format!("nats://{}", link.address())]).await.unwrap();
    (nats, link, far)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_catch_up_are_not_cut_off_by_the_servers() {
    let (nats, _link, far) = backlog().await;
    let read = (1..=SHARDS).map(async |shard| {
        let (mut from, mut count) = (FIRST_LSN, 0);
        while count < BATCHES {
            let limits = ReadLimits { max_batches: 100, max_bytes: 1 << 20 };
            let chunk = far.read(shard, from, limits).await.unwrap();
            (from, count) = (chunk.next, count + chunk.batches.len());
        }
        count
    });
    assert_eq!(join_all(read).await, vec![BATCHES; SHARDS as usize]);
    let connects = far.engine.jetstream.reads.client().statistics().connects.load(Ordering::Relaxed);
    assert_eq!(connects, 1, "{}", nats.log_tail(0).unwrap());
}

/// The data of a cancelled read still arrives.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_reads_hold_their_budget_until_the_data_arrives() {
    let (nats, _link, far) = backlog().await;
    let limits = ReadLimits { max_batches: 100, max_bytes: 1 << 20 };
    for round in 0..10 {
        let reads = (1..=SHARDS).map(|shard| far.read(shard, FIRST_LSN, limits));
        let _ = tokio::time::timeout(Duration::from_millis(5 + round), join_all(reads)).await;
    }
    assert_eq!(far.read(1, FIRST_LSN, limits).await.unwrap().batches.len(), BATCHES);
    let connects = far.engine.jetstream.reads.client().statistics().connects.load(Ordering::Relaxed);
    assert_eq!(connects, 1, "{}", nats.log_tail(0).unwrap());
}
