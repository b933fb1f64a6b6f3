//! Tests of shards whose messages are all lost, and of raising replicas to prevent that.

use super::*;

async fn gaps(log: &JetStreamLog, shard: u64) -> Vec<GapKind> {
    let from = log.trim_point(shard).unwrap();
    let (gaps, _) = hstream_store::contract::read_from(log, shard, from, hstream_store::contract::ALL).await;
    gaps.iter().map(|gap| gap.kind).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_replacement_loses_only_unreplicated_shards_and_reports_it() {
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::default() }).unwrap();
    let mut world = World::on(&nats).await;
    world.settings.copies_interval = Duration::from_millis(200);
    let log = world.node().await;
    // Shards 1 and 9 share a lane. The lane of shard 4 is placed on the same server.
    let limited = ShardSpec { retention_secs: 86_400, ..spec(9) };
    log.create_shards(&[spec(1), spec(4), limited]).await.unwrap();
    let mut read = 0;
    for shard in [4, 9, 1, 1, 1, 1, 1, 1, 1] {
        read = log.append(shard, batch("a")).await.unwrap().lsn;
    }
    let lane = |shard| log.engine.directory.find(shard).unwrap().lane.clone();
    let (single, raised) = (lane(1), lane(4));
    let peer = nats.only_peer_of(&single.stream).await.unwrap();
    nats.only_peer_of(&raised.stream).await.unwrap();
    log.raise_replicas(&[4], 3).await.unwrap();
    assert_eq!([1, 4].map(|shard| log.replicas(shard)), [Some(1), Some(3)]);
    eventually("the replicas and the origin are stored", HANG_TIMEOUT, || async {
        let status = raised.replica_status().await.ok()?;
        let is_copied = status.copies == 3 && status.missing.is_empty();
        (is_copied && single.has_origin.load(Ordering::Relaxed)).then_some(())
    })
    .await;
    nats.ready().await.unwrap();
    log.close().await;

    nats.kill(peer).unwrap();
    std::fs::remove_dir_all(nats.data(peer)).unwrap();
    nats.restart(peer).unwrap();
    nats.ready().await.unwrap();
    let log = world.node().await;
    eventually("the lanes are back", HANG_TIMEOUT, || async { log.catch_up(&[1, 4]).await.ok() }).await;
    log.outgrow(&[(1, read)]).await.unwrap();
    let chunk = log.read(1, read + 1, hstream_store::contract::ALL).await.unwrap();
    assert_eq!(chunk.gap.map(|gap| gap.kind), Some(GapKind::DataLoss), "for a reader with a position");
    log.append(1, batch("b")).await.unwrap();
    log.append(1, batch("c")).await.unwrap();

    let other = world.node().await;
    for node in [&log, &other] {
        for shard in [1, 9] {
            assert_eq!(gaps(node, shard).await, [GapKind::DataLoss], "shard {shard}");
        }
        assert_eq!([1, 9, 4].map(|shard| node.stamps_lost_ms(shard).is_some()), [true, true, false]);
        assert_eq!(texts(&read_all(&**node, 1).await.1), ["b", "c"]);
        assert_eq!((gaps(node, 4).await, node.replicas(4)), (vec![], Some(3)));
        assert_eq!(texts(&read_all(&**node, 4).await.1), ["a"]);
    }
    other.trim(9, u64::MAX).await.unwrap();
    assert_eq!(gaps(&other, 9).await, []);
}
