//! Tests of snapshotting and loading producer stamps.

use super::super::lsn;
use super::*;
use futures::future::join_all;
use hstream_store::producer_table::ProducerTable;
use hstream_store::{Appended, ProducerStamp};

/// Returns a producer table whose snapshot takes two messages.
fn table(first: u128) -> ProducerTable {
    let mut table = ProducerTable::default();
    for id in first..first + 9000 {
        table.record(&ProducerStamp { id, epoch: 0, sequence: 0 }, FIRST_LSN, 1, 1_700_000_000_000);
    }
    table
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_that_two_nodes_write_of_the_same_frames_do_not_mix() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    let engine = &log.engine;
    // One node has forgotten producers that the other one still knows.
    let (one, other) = (table(1), table(1000));
    let of = |table| engine.snapshots.messages(1, FIRST_LSN, table);
    let (whole, half) = (of(&one), of(&other));
    assert_eq!((whole.len(), half.len()), (2, 2));
    for (subject, payload) in whole.into_iter().chain(half.iter().take(1).cloned()) {
        engine.store_part(&subject, payload).await.unwrap();
    }
    // The second node crashed after the first of its two messages.
    let found = engine.snapshots_of(1).await.unwrap();
    assert!(found.get(&FIRST_LSN) == Some(&one), "{} snapshots, none of them as it was written", found.len());
    for (subject, payload) in half.into_iter().skip(1) {
        engine.store_part(&subject, payload).await.unwrap();
    }
    let found = engine.snapshots_of(1).await.unwrap();
    assert!([&one, &other].contains(&&found[&FIRST_LSN]), "either is right, a mixture is not");
    assert!(engine.snapshots_at_leader(1).await.unwrap() == found, "one server has one answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stamp_reload_waits_for_a_snapshot_that_is_not_readable_yet() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let stored = log.append(1, stamped("a", 9, 0, 0)).await.unwrap();
    // After the trim, the stamp exists only in a snapshot.
    log.trim(1, stored.lsn).await.unwrap();
    let engine = &log.engine;
    let found = engine.snapshots_of(1).await.unwrap();
    engine.purge_snapshots(1).await.unwrap();
    let late = world.node().await;
    let repeat = tokio::spawn(async move { late.append(1, stamped("a", 9, 0, 0)).await });
    // Longer than the first few retries.
    tokio::time::sleep(Duration::from_millis(500)).await;
    for (covers, table) in &found {
        for (subject, payload) in engine.snapshots.messages(1, *covers, table) {
            engine.store_part(&subject, payload).await.unwrap();
        }
    }
    assert_eq!(repeat.await.unwrap(), Ok(Appended { repeat: true, ..stored }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_stamp_reload_stops_buffering_the_stamps_of_other_nodes() {
    let nats = alone();
    let mut world = World::on(&nats).await;
    let near = world.node().await;
    near.create_shards(&[spec(1)]).await.unwrap();
    near.append(1, stamped("0", 9, 0, 0)).await.unwrap();
    world.settings.timeout = Duration::from_secs(1);
    let link = Link::start(nats.port(0), 7).await.unwrap();
    let far = world.node_at(vec![format!("nats://127.0.0.1:{}", link.port())]).await;
    link.freeze();
    let lost = far.append(1, stamped("x", 8, 0, 0)).await;
    assert!(matches!(lost, Err(StoreError::Unreachable(_))), "{lost:?}");
    link.resume();
    for sequence in 1..10 {
        near.append(1, stamped("x", 9, 0, sequence)).await.unwrap();
    }
    eventually("it hears of all", HANG_TIMEOUT, || async { far.catch_up(&[1]).await.ok() }).await;
    assert_eq!(far.tail(1), near.tail(1));
    let shard = far.engine.directory.find(1).unwrap();
    eventually("the load ends", HANG_TIMEOUT, || async { shard.state().writer().gathered().is_none() }).await;
}

/// The node that appended the last stamp was killed before its snapshot, and other nodes have since appended without
/// stamps.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stamp_reload_skips_later_unstamped_frames() {
    let nats = alone();
    let world = World::on(&nats).await;
    let killed = world.node().await;
    killed.create_shards(&[spec(1)]).await.unwrap();
    let stored = killed.append(1, stamped("a", 9, 0, 0)).await.unwrap();
    drop(killed);
    let plain = world.node().await;
    for _ in 0..10 {
        let half_a_megabyte = batch(vec![b'x'; 1 << 19]);
        let all = join_all((0..8).map(|_| plain.append(1, half_a_megabyte.clone()))).await;
        assert!(all.iter().all(Result::is_ok), "{:?}", all[0]);
    }
    let next = world.node().await;
    let read = || next.engine.jetstream.reads.client().statistics().in_bytes.load(Ordering::Relaxed);
    let before = read();
    assert_eq!(next.append(1, stamped("a", 9, 0, 0)).await, Ok(Appended { repeat: true, ..stored }));
    let bytes = read() - before;
    assert!(bytes < 1 << 20, "{bytes} bytes were read");
}

/// Nodes must snapshot the stamps that they loaded from a killed node's frames. Otherwise the producer is forgotten
/// when those frames expire.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reloaded_stamps_are_snapshotted() {
    let world = World::on(Nats::shared().unwrap()).await;
    let killed = world.node().await;
    killed.create_shards(&[ShardSpec { retention_secs: 60, ..spec(1) }]).await.unwrap();
    let stored = killed.append(1, stamped("a", 9, 0, 0)).await.unwrap();
    drop(killed);
    let next = world.node().await;
    assert_eq!(next.append(1, stamped("a", 9, 0, 0)).await, Ok(Appended { repeat: true, ..stored }));
    next.append(1, batch("x")).await.unwrap();
    next.engine.snapshot_idle_shards(Duration::ZERO).await;
    next.close().await;
    // Simulate expiry by TTL.
    let last = world.node().await;
    let shard = last.engine.directory.find(1).unwrap();
    let stream = last.engine.jetstream.context().get_stream(&shard.lane.stream).await.unwrap();
    stream.delete_message(lsn::seq(stored.lsn)).await.unwrap();
    let goes_on = last.append(1, stamped("b", 9, 0, 1)).await;
    assert!(goes_on.is_ok(), "{goes_on:?}");
}

/// As when the log has lost its end but the producer snapshots have not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stamps_that_outlived_their_frames_do_not_hide_later_ones() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let first = log.append(1, stamped("a", 9, 0, 0)).await.unwrap();
    let lost = lsn::lsn(lsn::seq(first.lsn) + 300, 0);
    let mut table = ProducerTable::default();
    table.record(&ProducerStamp { id: 9, epoch: 0, sequence: 1 }, lost, 1, u64::MAX);
    for (subject, payload) in log.engine.snapshots.messages(1, lost, &table) {
        log.engine.store_part(&subject, payload).await.unwrap();
    }
    let (next, other) = (world.node().await, world.node().await);
    let stored = next.append(1, stamped("c", 9, 0, 2)).await.unwrap();
    assert!(stored.lsn > lost, "{stored:?}");
    assert_eq!(other.append(1, stamped("c", 9, 0, 2)).await, Ok(Appended { repeat: true, ..stored }));
}
