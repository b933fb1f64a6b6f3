//! Tests of lag on a node that started after the appends.

use super::super::frame_header::{Batch, Frame, FrameHeader};
use super::super::lag_count::MAX_COUNTED_FRAMES;
use super::super::lane::Lane;
use super::super::lsn;
use super::*;
use bytes::Bytes;
use hstream_store::{Appended, Lag, Lsn, Measured, NewBatch};

/// Waits until the lookup of a position has finished, and returns its result.
async fn settled(log: &JetStreamLog, after: Lsn) -> Measured {
    let shard = log.engine.directory.find(1).unwrap();
    eventually("the lookup", HANG_TIMEOUT, || async {
        let measured = log.measure(1, after).await.unwrap();
        let state = shard.state();
        let (now, is_indexed) = state.lag_index.behind(after, &state.known, |_| true);
        (is_indexed && now == measured).then_some(measured)
    })
    .await
}

fn exact(records: u64, batches: usize, first: &Appended) -> Measured {
    Measured::new(Lag { records, oldest_ms: Some(first.time_ms) }, batches as u64, false)
}

/// Stores frames of one byte without totals, as earlier releases do. Returns their LSNs.
async fn store_without_totals(log: &JetStreamLog, records: impl Iterator<Item = u32>) -> Vec<Lsn> {
    log.catch_up(&[1]).await.unwrap();
    let shard = log.engine.directory.find(1).unwrap();
    let mut lsns = Vec::new();
    for records in records {
        let batches = vec![Batch { len: 1, crc: crc32c::crc32c(b"x"), records, stamp: None }];
        let frame = Frame { batches, ..shard.state().frame(1, hstream_store::now_ms()) };
        let frame_header = FrameHeader::Frame(frame);
        let headers = Lane::headers(&frame_header, 1, shard.known().unwrap().last);
        let stored = shard.lane.jetstream.publish(&shard.subject(), headers, Bytes::from_static(b"x")).await;
        let seq = stored.unwrap();
        shard.apply(seq, Some(&frame_header));
        lsns.push(lsn::lsn(seq, 0));
    }
    lsns
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_measures_every_position_of_uneven_batches_exactly() {
    let world = World::on(Nats::shared().unwrap()).await;
    let first = world.node().await;
    first.create_shards(&[spec(1)]).await.unwrap();
    let sizes: Vec<u32> =
        (0..120).map(|number| if number % 7 == 0 { 1_000 } else { 1 + number % 3 }).collect();
    let mut appended = Vec::new();
    // Concurrent batches share frames.
    for together in sizes.chunks(4) {
        let appends = together.iter().map(|&records| first.append(1, NewBatch { records, ..batch("x") }));
        appended.extend(futures::future::try_join_all(appends).await.unwrap());
    }
    let from =
        |at: usize| exact(sizes[at..].iter().copied().map(u64::from).sum(), sizes.len() - at, &appended[at]);
    let second = world.node().await;
    assert_eq!(second.lag(1, 0).unwrap().records, from(0).lag.records, "before any lookup");
    for log in [&first, &second] {
        assert_eq!(settled(log, 0).await, from(0));
        for at in 1..sizes.len() {
            assert_eq!(settled(log, appended[at - 1].lsn).await, from(at), "from batch {at}");
        }
    }
    second.trim(1, appended[49].lsn).await.unwrap();
    assert_eq!(settled(&*world.node().await, 0).await, from(50));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_position_that_the_node_has_not_observed_has_no_record_offset() {
    let world = World::on(Nats::shared().unwrap()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1)]).await.unwrap();
    let last = log.append(1, batch("x")).await.unwrap().lsn;
    assert_eq!(log.record_offset(1, last).await.unwrap(), Some(1));
    assert_eq!(log.record_offset(1, lsn::lsn(lsn::seq(last) + 1, 0)).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_of_earlier_releases_are_counted_up_to_a_limit_and_then_estimated() {
    let world = World::on(Nats::shared().unwrap()).await;
    let old = world.node().await;
    old.create_shards(&[spec(1)]).await.unwrap();
    let many = MAX_COUNTED_FRAMES as usize + 500;
    let sizes = std::iter::repeat_n(3, many).chain(std::iter::repeat_n(100, 100)).chain([1]);
    let lsns = store_without_totals(&old, sizes).await;
    let upgraded = world.node().await;
    upgraded.append(1, NewBatch { records: 7, ..batch("x") }).await.unwrap();
    let restarted = world.node().await;
    let near = settled(&restarted, lsns[many - 1]).await;
    assert_eq!((near.lag.records, near.bytes, near.is_estimate), (10_008, 102, false));
    // The uncounted frames without totals are taken to be like the counted ones.
    let far = settled(&restarted, 0).await;
    assert_eq!((far.lag.records, far.is_estimate), (3 * (many as u64 + 100) + 8, true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_position_that_cannot_be_looked_up_is_an_estimate() {
    let world = World::on(Nats::shared().unwrap()).await;
    let first = world.node().await;
    first.create_shards(&[spec(1)]).await.unwrap();
    let oldest = first.append(1, NewBatch { records: 10_000, ..batch("x") }).await.unwrap();
    first.append(1, batch("x")).await.unwrap();
    let second = world.node().await;
    let permits = super::super::lag_lookup::MAX_CONCURRENT_LOOKUPS as u32;
    let busy = second.engine.lookup_permits.acquire_many(permits).await.unwrap();
    let measured = second.measure(1, 0).await.unwrap();
    assert_eq!((measured.lag.records, measured.is_estimate), (10_001, true));
    drop(busy);
    assert_eq!(settled(&second, 0).await, exact(10_001, 2, &oldest));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_node_measures_the_lag_of_earlier_appends() {
    let nats = alone();
    let world = World::on(&nats).await;
    let first = world.node().await;
    first.create_shards(&[spec(1), spec(2)]).await.unwrap();
    let mut appended = Vec::new();
    for _ in 0..20 {
        appended.push(first.append(1, batch("x")).await.unwrap());
        first.append(2, batch("of others")).await.unwrap();
    }
    let second = world.node().await;
    let all = Lag { records: 20, oldest_ms: Some(appended[0].time_ms) };
    let found = async |after, lag| {
        eventually("the lag", HANG_TIMEOUT, || async { (second.lag(1, after) == Ok(lag)).then_some(()) })
            .await;
    };
    found(0, all).await;
    let (fifth, sixth) = (appended[4], appended[5]);
    let lag = second.lag(1, fifth.lsn).unwrap();
    assert!((14..=16).contains(&lag.records), "{lag:?}");
    assert!(lag.oldest_ms.unwrap().abs_diff(sixth.time_ms) <= appended[19].time_ms - appended[0].time_ms);
    first.append(1, batch("one more")).await.unwrap();
    found(0, Lag { records: 21, ..all }).await;
    assert_eq!(second.lag(1, u64::MAX), Ok(Lag::default()));
}
