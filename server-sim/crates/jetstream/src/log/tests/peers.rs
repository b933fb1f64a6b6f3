//! Tests with three servers and three replicas.

use super::super::lsn;
use super::super::reads::ReadRequest;
use super::*;
use crate::log::read_timeout::RESPONSE_TIMEOUT;
use hstream_store::ShardId;
use hstream_testkit::sample;
use serde_json::json;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

fn three() -> Nats {
    Nats::start(NatsOptions { peers: 3, ..NatsOptions::default() }).expect("three servers")
}

fn copied(shard: ShardId) -> ShardSpec {
    ShardSpec { replicas: 3, ..spec(shard) }
}

/// Appends stamped batches in order, rotating through the nodes, until stopped.
fn write(
    nodes: Vec<Arc<JetStreamLog>>,
    stop: &CancellationToken,
) -> tokio::task::JoinHandle<Vec<(u64, String)>> {
    let stop = stop.clone();
    tokio::spawn(async move {
        let mut acknowledged = Vec::new();
        for sequence in 0u64.. {
            let mut tries = 0;
            let stored = loop {
                if stop.is_cancelled() {
                    return acknowledged;
                }
                // A retry goes to another node, as that of a client does.
                let node = &nodes[(sequence / 10 + tries) as usize % nodes.len()];
                tries += 1;
                match node.append(1, stamped(sequence.to_string(), 3, 0, sequence)).await {
                    Ok(stored) => break stored,
                    Err(StoreError::Unreachable(_)) => {}
                    Err(error) => panic!("append {sequence}: {error}"),
                }
            };
            acknowledged.push((stored.lsn, sequence.to_string()));
        }
        acknowledged
    })
}

async fn everything(log: &JetStreamLog) -> Vec<(u64, String)> {
    // Freshly restarted servers may need longer than one request timeout.
    eventually("the log answers again", HANG_TIMEOUT, || async { log.catch_up(&[1]).await.ok() }).await;
    let (gaps, batches) = read_all(log, 1).await;
    assert_eq!(gaps, []);
    batches.iter().map(|batch| (batch.lsn, String::from_utf8_lossy(&batch.bytes).into_owned())).collect()
}

/// Waits until shard 1 has a new leader, which takes NATS up to nine seconds, and has stored new appends.
async fn goes_on(nats: &Nats, log: &JetStreamLog) {
    nats.ready().await.unwrap();
    let mut tail = log.watch_tail(1).unwrap();
    tail.latest();
    timeout(HANG_TIMEOUT, tail.moved()).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killed_and_paused_leaders_lose_no_acknowledged_batch() {
    let nats = three();
    let world = World::on(&nats).await;
    let nodes = vec![world.node().await, world.node().await];
    nodes[0].create_shards(&[copied(1)]).await.unwrap();
    let stream = nodes[0].engine.directory.find(1).unwrap().lane.stream.clone();
    let stop = CancellationToken::new();
    let writing = write(nodes.clone(), &stop);
    for round in sample::every(4, 0..4) {
        goes_on(&nats, &nodes[0]).await;
        let leader = nats.leader_of(&stream).unwrap();
        if round % 2 == 0 {
            nats.kill(leader).unwrap();
            goes_on(&nats, &nodes[0]).await;
            nats.restart(leader).unwrap();
        } else {
            // The paused leader processes its queued messages after another server has taken over.
            nats.pause(leader).unwrap();
            goes_on(&nats, &nodes[0]).await;
            nats.resume(leader).unwrap();
        }
        nats.ready().await.unwrap();
    }
    // Wait for progress instead of time, because the machine may be busy.
    let mut tail = nodes[0].watch_tail(1).unwrap();
    for _ in 0..=100 {
        tail.latest();
        timeout(HANG_TIMEOUT, tail.moved()).await.unwrap().unwrap();
    }
    stop.cancel();
    let acknowledged = timeout(HANG_TIMEOUT, writing).await.unwrap().unwrap();
    eprintln!("{} appends while leaders were killed or stood still", acknowledged.len());
    assert!(acknowledged.len() > 100);
    for log in [world.node().await, nodes[0].clone(), nodes[1].clone()] {
        let found = everything(&log).await;
        // The last batch may have been stored without an acknowledgement.
        assert_eq!(found[..acknowledged.len()], acknowledged);
        assert!(found.len() <= acknowledged.len() + 1, "{:?}", &found[acknowledged.len()..]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_append_streaks_store_each_replicated_batch_once() {
    super::nodes::interrupted_rows(&three(), copied).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_replica_causes_no_gap() {
    let nats = three();
    let world = World::on(&nats).await;
    let log = world.node().await;
    log.create_shards(&[copied(1)]).await.unwrap();
    log.append(1, batch("first")).await.unwrap();
    let stream = log.engine.directory.find(1).unwrap().lane.stream.clone();
    let mut count = 1;
    for round in 0..5 {
        let leader = nats.leader_of(&stream).unwrap();
        let behind = (leader + 1 + round % 2) % 3;
        // One reader has a cold cache and uses the lagging server; the other does not.
        let others: Vec<usize> = (0..3).filter(|peer| *peer != behind).collect();
        let writer = world.node_at(others.iter().map(|peer| nats.urls()[*peer].clone()).collect()).await;
        let reader = world.node_at(vec![nats.urls()[behind].clone()]).await;
        nats.pause(behind).unwrap();
        for _ in 0..40 {
            writer.append(1, batch(vec![b'x'; 20_000])).await.unwrap();
            count += 1;
        }
        let tail = writer.tail(1).unwrap();
        nats.resume(behind).unwrap();
        // The reader learns of the batches from the first server that reports them, and requests them immediately.
        timeout(HANG_TIMEOUT, reader.catch_up(&[1])).await.unwrap().unwrap();
        assert_eq!(reader.tail(1), Ok(tail));
        let (gaps, batches) = read_all(&*reader, 1).await;
        assert_eq!((gaps, batches.len()), (vec![], count), "round {round}");
    }
}

/// Some requests go to the frozen replica. With the usual timeout, each of those reads would take longer than that
/// timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_replica_delays_reads_only_briefly() {
    let nats = three();
    let world = World::on(&nats).await;
    let log = world.node().await;
    log.create_shards(&[copied(1)]).await.unwrap();
    log.append(1, batch("a")).await.unwrap();
    nats.ready().await.unwrap();
    let shard = log.engine.directory.find(1).unwrap();
    let (stream, subject) = (&shard.lane.stream, shard.subject());
    let leader = nats.leader_of(stream).unwrap();
    let reader = world.node_at(vec![nats.urls()[leader].clone()]).await;
    let wanted = ReadRequest { from: 1, max_messages: 1, bytes: 1, known: None };
    // Returns the duration of a read whose first request was lost.
    let retried_read = async || {
        let (before, asked) = (traffic(&reader).0, tokio::time::Instant::now());
        reader.engine.jetstream.reads.batch(stream, &subject, wanted).await.unwrap();
        (traffic(&reader).0 > before + 1).then(|| asked.elapsed())
    };
    // A follower begins to serve direct reads some seconds after it has caught up.
    let follower = (leader + 1) % 3;
    eventually("a request to the frozen replica", HANG_TIMEOUT, async || {
        nats.pause(follower).unwrap();
        let is_lost = retried_read().await.is_some();
        if !is_lost {
            nats.resume(follower).unwrap();
        }
        is_lost
    })
    .await;
    let is_retried_early = async || retried_read().await.is_some_and(|took| took < RESPONSE_TIMEOUT);
    eventually("an early retry of a lost request", HANG_TIMEOUT, is_retried_early).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_fail_without_a_quorum_and_resume_with_it() {
    let nats = three();
    let mut world = World::on(&nats).await;
    world.settings.timeout = Duration::from_secs(3);
    let log = world.node().await;
    log.create_shards(&[copied(1)]).await.unwrap();
    let first = log.append(1, batch("a")).await.unwrap();
    // It does not matter whether a paused server is the leader.
    let paused = [1, 2];
    for peer in paused {
        nats.pause(peer).unwrap();
    }
    let (lost, caught_up) = tokio::join!(log.append(1, batch("b")), log.catch_up(&[1]));
    assert!(matches!(lost, Err(StoreError::Unreachable(_))), "{lost:?}");
    assert!(caught_up.is_err());
    for peer in paused {
        nats.resume(peer).unwrap();
    }
    nats.ready().await.unwrap();
    let last =
        eventually("appends again", HANG_TIMEOUT, || async { log.append(1, batch("c")).await.ok() }).await;
    let found = everything(&log).await;
    assert_eq!(found.first(), Some(&(first.lsn, "a".to_owned())));
    assert_eq!(found.last(), Some(&(last.lsn, "c".to_owned())));
}

/// Otherwise one server failure would take down all lanes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_replica_lanes_are_spread_over_the_servers() {
    let nats = three();
    let world = World::on(&nats).await;
    let nodes = [world.node().await, world.node().await];
    // Two nodes create each lane at the same time.
    let created = (1..=16).map(|shard| {
        let node = &nodes[usize::from(shard > 8)];
        async move { node.create_shards(&[spec(shard)]).await }
    });
    futures::future::try_join_all(created).await.unwrap();
    let mut lanes = [0; 3];
    for shard in 1..=8 {
        nodes[0].append(shard, batch("a")).await.unwrap();
        let lane = nodes[0].engine.directory.find(shard).unwrap().lane.clone();
        lanes[nats.only_peer_of(&lane.stream).await.unwrap()] += 1;
    }
    assert_eq!(lanes, [3, 3, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_placement_that_a_stopped_node_left_unfinished_is_completed() {
    let nats = three();
    let mut world = World::on(&nats).await;
    world.settings.copies_interval = Duration::from_millis(200);
    let node = world.node().await;
    node.create_shards(&[spec(1)]).await.unwrap();
    let lane = node.engine.directory.find(1).unwrap().lane.clone();
    nats.only_peer_of(&lane.stream).await.unwrap();
    let kept = node.append(1, batch("kept")).await.unwrap();
    let mut unfinished = lane.config(3);
    unfinished["description"] = super::super::replica_status::BEING_PLACED.into();
    lane.jetstream.api(&format!("STREAM.UPDATE.{}", lane.stream), &unfinished).await.unwrap();
    eventually("the lane has one replica again", HANG_TIMEOUT, || async {
        lane.replica_status().await.ok().filter(|status| status.configured == 1 && !status.is_being_placed)
    })
    .await;
    assert_eq!(everything(&node).await, [(kept.lsn, "kept".to_owned())]);
}

/// The steps of `docs/reference/server/jetstream.md` for a lane that an earlier release has created.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lane_that_is_moved_by_hand_loses_nothing() {
    let nats = three();
    let world = World::on(&nats).await;
    let nodes = vec![world.node().await, world.node().await];
    nodes[0].create_shards(&[spec(1)]).await.unwrap();
    let lane = nodes[0].engine.directory.find(1).unwrap().lane.clone();
    let stop = CancellationToken::new();
    let writing = write(nodes.clone(), &stop);
    let update = async |copies: u32| {
        lane.jetstream.api(&format!("STREAM.UPDATE.{}", lane.stream), &lane.config(copies)).await.unwrap();
        // Wait for the names of the followers, once the replica set is stable.
        eventually("the copies are there", HANG_TIMEOUT, || async {
            let info =
                lane.jetstream.api_once(&format!("STREAM.INFO.{}", lane.stream), &json!({})).await.ok()?;
            let cluster = info.get("cluster")?;
            let others = cluster["replicas"].as_array().cloned().unwrap_or_default();
            let settled = others.len() + 1 == copies as usize
                && others.iter().all(|other| other["current"] == true)
                && cluster["leader"].is_string()
                && cluster["desired"].is_null();
            settled.then(|| {
                others.iter().filter_map(|other| other["name"].as_str().map(str::to_owned)).collect()
            })
        })
        .await
    };
    let before = nats.only_peer_of(&lane.stream).await.unwrap();
    let others: Vec<String> = update(3).await;
    eventually("another one leads", HANG_TIMEOUT, || async { lane.lead(&others[0]).await.then_some(()) })
        .await;
    assert!(update(1).await.is_empty());
    assert_ne!(nats.only_peer_of(&lane.stream).await.unwrap(), before);
    goes_on(&nats, &nodes[0]).await;
    stop.cancel();
    let acknowledged = timeout(HANG_TIMEOUT, writing).await.unwrap().unwrap();
    for log in [world.node().await, nodes[0].clone(), nodes[1].clone()] {
        let found = everything(&log).await;
        assert_eq!(found[..acknowledged.len()], acknowledged);
        assert!(found.len() <= acknowledged.len() + 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_without_the_only_server_that_has_some_shards() {
    let nats = three();
    let mut world = World::on(&nats).await;
    world.settings.timeout = Duration::from_secs(3);
    let before = world.node().await;
    // Two lanes.
    before.create_shards(&[spec(1), copied(2)]).await.unwrap();
    let kept = before.append(1, batch("kept")).await.unwrap();
    let lane = before.engine.directory.find(1).unwrap().lane.clone();
    let only = nats.only_peer_of(&lane.stream).await.unwrap();
    // NATS does not count the vote of a replica that has not received anything yet.
    nats.ready().await.unwrap();
    nats.kill(only).unwrap();
    let others = (0..3).filter(|peer| *peer != only).map(|peer| nats.urls()[peer].clone()).collect();
    let node = eventually("the copied shards have a leader", HANG_TIMEOUT, || async {
        world.open(Vec::clone(&others)).await.ok()
    })
    .await;
    // Every stream elects a leader of its own.
    eventually("the copied shard is served", HANG_TIMEOUT, || async {
        node.append(2, batch("copied")).await.ok()
    })
    .await;
    // The offline shard must not appear empty.
    let mut tail = node.watch_tail(1).unwrap();
    for refused in
        [node.tail(1), node.trim_point(1), node.append(1, batch("x")).await.map(|stored| stored.lsn)]
    {
        assert!(matches!(refused, Err(StoreError::Unreachable(_))), "{refused:?}");
    }
    let remembered = lsn::lsn(lsn::seq(kept.lsn) + 500, 0);
    node.outgrow(&[(1, remembered)]).await.unwrap();
    nats.restart(only).unwrap();
    let next =
        eventually("it is back", HANG_TIMEOUT, || async { node.append(1, batch("next")).await.ok() }).await;
    assert!(next.lsn > remembered, "{next:?}");
    timeout(HANG_TIMEOUT, tail.moved()).await.unwrap().unwrap();
    assert_eq!(texts(&read_all(&node, 1).await.1), ["kept", "next"]);
}
