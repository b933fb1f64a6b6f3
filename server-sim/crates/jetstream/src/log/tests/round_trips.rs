//! Tests that the number of consecutive requests to NATS does not grow with the number of frames or shards.

use super::*;
use futures::FutureExt as _;
use futures::future::{join_all, select_all, try_join_all};
use hstream_store::{Appended, ReadLimits};

const ONE_BATCH: ReadLimits = ReadLimits { max_batches: 1, max_bytes: 0 };
const SHARDS: u64 = 20;

/// Appends one frame per batch of producer 9 to shard 1, and returns the result of the last.
async fn append_stamped(node: &JetStreamLog, frames: u64) -> Appended {
    for sequence in 0..frames - 1 {
        node.append(1, stamped("x", 9, 0, sequence)).await.unwrap();
    }
    node.append(1, stamped("x", 9, 0, frames - 1)).await.unwrap()
}

/// Opens a node whose reads pass through a link.
async fn node_with_read_link(world: &World, nats: &Nats) -> (JetStreamLog, Link) {
    let link = Link::start(nats.port(0), 7).await.unwrap();
    let reads = vec![format!("nats://127.0.0.1:{}", link.port())];
    (world.open_with(world.urls.clone(), reads).await.unwrap(), link)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stamps_without_a_snapshot_are_read_in_bulk() {
    let world = World::on(Nats::shared().unwrap()).await;
    let killed = world.node().await;
    killed.create_shards(&[spec(1)]).await.unwrap();
    let other = killed.append(1, stamped("first", 8, 0, 0)).await.unwrap();
    let last = append_stamped(&killed, 250).await;
    drop(killed);

    let next = world.node().await;
    assert_eq!(next.append(1, stamped("x", 9, 0, 249)).await, Ok(Appended { repeat: true, ..last }));
    assert_eq!(next.append(1, stamped("first", 8, 0, 0)).await, Ok(Appended { repeat: true, ..other }));
    assert_eq!(traffic(&next).0, 3, "the snapshots, the last frame and the others");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_read_of_stamps_skips_most_unstamped_data() {
    const UNSTAMPED_BYTES: usize = 24 << 20;
    let nats = alone();
    let world = World::on(&nats).await;
    let killed = world.node().await;
    killed.create_shards(&[spec(1)]).await.unwrap();
    for _ in 0..UNSTAMPED_BYTES >> 18 {
        killed.append(1, batch(vec![b'x'; 1 << 18])).await.unwrap();
    }
    // This node has not seen the unstamped data, so it writes no snapshot.
    let killed = world.node().await;
    let other = killed.append(1, stamped("first", 8, 0, 0)).await.unwrap();
    append_stamped(&killed, 100).await;
    drop(killed);

    let next = world.node().await;
    assert_eq!(next.append(1, stamped("first", 8, 0, 0)).await, Ok(Appended { repeat: true, ..other }));
    let (requests, bytes) = traffic(&next);
    assert!(requests < 25 && bytes < UNSTAMPED_BYTES as u64 / 4, "{requests} requests, {bytes} bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stamp_load_outlives_the_append_that_started_it() {
    let world = World::on(Nats::shared().unwrap()).await;
    let killed = world.node().await;
    killed.create_shards(&[spec(1)]).await.unwrap();
    append_stamped(&killed, 5).await;
    drop(killed);

    let next = world.node().await;
    assert_eq!(next.append(1, stamped("x", 9, 0, 5)).now_or_never(), None);
    let shard = next.shard(1).unwrap();
    eventually("the stamps are loaded", HANG_TIMEOUT, || async { shard.state().writer().is_loaded() }).await;
    assert!(!next.append(1, stamped("x", 9, 0, 5)).await.unwrap().repeat);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_shards_request_their_snapshots_at_once() {
    let nats = alone();
    let mut world = World { ping: HANG_TIMEOUT, ..World::on(&nats).await };
    world.settings.timeout = 2 * HANG_TIMEOUT;
    let (node, link) = node_with_read_link(&world, &nats).await;
    link.record();
    link.set(Way::ToClient, Flow { latency: 2 * HANG_TIMEOUT, ..Flow::default() });
    let is_requested = |shard: u64| {
        let subjects = node.engine.snapshots.all(shard);
        link.recorded().iter().any(|sent| String::from_utf8_lossy(sent).contains(&subjects))
    };
    tokio::select! {
        found = join_all((1..=SHARDS).map(|shard| node.engine.snapshots_of(shard))) => panic!("{found:?}"),
        () = eventually("all are requested", HANG_TIMEOUT, || async { (1..=SHARDS).all(is_requested) }) => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_of_single_small_batches_share_their_requests() {
    let world = World::on(Nats::shared().unwrap()).await;
    let writer = world.node().await;
    writer.create_shards(&[spec(1)]).await.unwrap();
    let mut lsns = Vec::new();
    for number in 0..200 {
        lsns.push(writer.append(1, batch(number.to_string())).await.unwrap().lsn);
    }
    let reader = world.node().await;
    for (number, lsn) in lsns.into_iter().enumerate() {
        assert_eq!(texts(&reader.read(1, lsn, ONE_BATCH).await.unwrap().batches), [number.to_string()]);
    }
    assert_eq!(traffic(&reader).0, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn announced_reads_are_fetched_together_and_only_once() {
    let world = World::on(Nats::shared().unwrap()).await;
    let writer = world.node().await;
    writer.create_shards(&Vec::from_iter((1..=SHARDS).map(spec))).await.unwrap();
    for shard in 1..=SHARDS {
        writer.append(shard, batch(shard.to_string())).await.unwrap();
    }
    let reader = world.node().await;
    for shard in 1..=SHARDS {
        reader.prefetch(&mut (shard..=SHARDS).map(|shard| (shard, FIRST_LSN)), ONE_BATCH);
        assert_eq!(
            texts(&reader.read(shard, FIRST_LSN, ONE_BATCH).await.unwrap().batches),
            [shard.to_string()]
        );
        let is_cached = |shard| reader.engine.cache.next(reader.shard(shard).unwrap().cache_key, 0).is_some();
        eventually("all shards are cached", HANG_TIMEOUT, || async { (1..=SHARDS).all(is_cached) }).await;
    }
    assert_eq!(traffic(&reader).0, SHARDS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_producer_resends_a_frame_without_the_stream_api() {
    let nats = alone();
    let mut world = World::on(&nats).await;
    world.settings.copies_interval = Duration::from_secs(3600);
    let link = Link::start(nats.port(0), 7).await.unwrap();
    let node = world.node_at(vec![format!("nats://127.0.0.1:{}", link.port())]).await;
    node.create_shards(&[spec(1)]).await.unwrap();
    node.fence(1, 9, 1).await.unwrap();
    node.append(1, stamped("a", 9, 1, 0)).await.unwrap();

    link.record();
    let sent = |text: &str| link.recorded().iter().any(|sent| String::from_utf8_lossy(sent).contains(text));
    let before = link.stats().accepted;
    link.set(Way::ToServer, Flow { swallow: true, ..Flow::default() });
    let restore = async {
        // The unanswered pings end the connections, which takes longer than one attempt.
        eventually("the node reconnects", HANG_TIMEOUT, || async { link.stats().accepted > before }).await;
        link.resume();
    };
    let append = eventually("it is stored", HANG_TIMEOUT, || async {
        node.append(1, stamped("b", 9, 1, 1)).await.ok()
    });
    tokio::join!(restore, append);
    assert!(sent("Nats-Batch-Commit") && !sent("STREAM.INFO"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fenced_frames_of_many_shards_share_their_batches() {
    const MANY: u64 = 200;
    let nats = alone();
    let mut world = World { ping: HANG_TIMEOUT, ..World::on(&nats).await };
    (world.settings.lanes, world.settings.copies_interval) = (1, Duration::from_secs(3600));
    let link = Link::start(nats.port(0), 7).await.unwrap();
    let node = world.node_at(vec![format!("nats://127.0.0.1:{}", link.port())]).await;
    node.create_shards(&Vec::from_iter((1..=MANY).map(spec))).await.unwrap();
    let other = world.node().await;
    try_join_all((1..=MANY).map(|shard| node.fence(shard, 9, 1))).await.unwrap();

    link.record();
    link.set(Way::ToClient, Flow { latency: Duration::from_millis(200), ..Flow::default() });
    let append = |sequence| {
        let node = &node;
        join_all((1..=MANY).map(move |shard| node.append(shard, stamped(shard.to_string(), 9, 1, sequence))))
    };
    assert!(append(0).await.iter().all(Result::is_ok));
    let count = |text: &str| -> usize {
        link.recorded().iter().map(|sent| String::from_utf8_lossy(sent).matches(text).count()).sum()
    };
    assert_eq!(count("STREAM.UPDATE"), 1);
    assert!(count("Nats-Batch-Commit") < 50, "{} batches", count("Nats-Batch-Commit"));

    // The node has not seen this fence when it sends the frames. It fails only the frame of its own shard.
    other.fence(MANY / 2, 9, 2).await.unwrap();
    for (shard, appended) in (1..=MANY).zip(append(1).await) {
        let is_fenced = shard == MANY / 2;
        assert_eq!(appended.is_err(), is_fenced, "{shard}: {appended:?}");
        let expected = vec![shard.to_string(); if is_fenced { 1 } else { 2 }];
        assert_eq!(texts(&read_all(&*node, shard).await.1), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_shards_scan_their_stamps_at_once() {
    let nats = alone();
    let world = World { ping: HANG_TIMEOUT, ..World::on(&nats).await };
    let killed = world.node().await;
    killed.create_shards(&Vec::from_iter((1..=SHARDS).map(spec))).await.unwrap();
    for sequence in 0..3 {
        try_join_all((1..=SHARDS).map(|shard| killed.append(shard, stamped("x", 9, 0, sequence))))
            .await
            .unwrap();
    }
    drop(killed);

    let (node, link) = node_with_read_link(&world, &nats).await;
    link.set(Way::ToClient, Flow { latency: Duration::from_secs(1), ..Flow::default() });
    let (first, ..) = select_all((1..=SHARDS).map(|shard| node.named_positions(shard))).await;
    first.unwrap();
    assert!(traffic(&node).0 >= 3 * SHARDS, "{} requests before the first shard is loaded", traffic(&node).0);
}
