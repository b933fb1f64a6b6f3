//! Tests of replicas that are missing because a server is down.

use super::super::api::ATTEMPT_TIMEOUT;
use super::super::lsn;
use super::*;
use futures::StreamExt as _;
use hstream_store::{MissingReplicas, ShardId};
use serde_json::{Value, json};

async fn three(further: String) -> (Nats, World) {
    let nats =
        Nats::start(NatsOptions { peers: 3, further, ..NatsOptions::default() }).expect("three servers");
    let mut world = World::on(&nats).await;
    world.settings.copies_interval = Duration::from_millis(200);
    (nats, world)
}

fn copied(shard: ShardId) -> ShardSpec {
    ShardSpec { replicas: 3, ..spec(shard) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_replicas_and_unreachable_lanes_are_reported() {
    let (nats, world) = three(String::new()).await;
    let log = world.node().await;
    log.create_shards(&[spec(1), copied(2)]).await.unwrap();
    let lane = log.engine.directory.find(1).unwrap().lane.clone();
    let only = nats.only_peer_of(&lane.stream).await.unwrap();
    eventually("the servers are known", HANG_TIMEOUT, || async { lane.has_been_seen().then_some(()) }).await;
    assert_eq!(log.missing_copies(), []);
    // NATS does not count the vote of a replica that has not received anything yet.
    nats.ready().await.unwrap();
    nats.kill(only).unwrap();
    let servers = vec![format!("peer-{only}")];
    let missing = |shard, wanted, is_reachable| MissingReplicas {
        shards: vec![shard],
        wanted,
        is_reachable,
        servers: servers.clone(),
    };
    let expected = [missing(1, 1, false), missing(2, 3, true)];
    eventually("both are told", HANG_TIMEOUT, || async { (log.missing_copies() == expected).then_some(()) })
        .await;
    // Shard 9 maps to the same lane. No lane responds while the servers elect their own leader.
    eventually("only the lane of 9 is away", HANG_TIMEOUT, || async {
        (log.away(&[spec(9), spec(10), copied(9)]).await == [9]).then_some(())
    })
    .await;
    nats.restart(only).unwrap();
    eventually("nothing is missing", HANG_TIMEOUT, || async {
        log.missing_copies().is_empty().then_some(())
    })
    .await;
    assert_eq!(log.away(&[spec(9)]).await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_lane_is_usable_again_once_the_servers_answer() {
    let (nats, world) = three(String::new()).await;
    let log = world.node().await;
    (0..3).for_each(|peer| nats.pause(peer).unwrap());
    assert_eq!(log.away(&[copied(1)]).await, [1]);
    (0..3).for_each(|peer| nats.resume(peer).unwrap());
    eventually("it is no longer away", HANG_TIMEOUT, || async {
        log.away(&[copied(1)]).await.is_empty().then_some(())
    })
    .await;
}

/// Removes a server from the cluster without replacing it, as an operator would.
async fn take_out(nats: &Nats, peer: usize) {
    nats.kill(peer).unwrap();
    let options = async_nats::ConnectOptions::with_user_and_password("admin".into(), "b".into());
    let admin = options.connect(nats.urls()[0].clone()).await.unwrap();
    let request = json!({ "peer": format!("peer-{peer}") }).to_string();
    eventually("the server is taken out", HANG_TIMEOUT, || async {
        let answer = admin.request("$JS.API.SERVER.REMOVE", request.clone().into()).await.ok()?;
        // An earlier request may already have removed the server.
        let answer = String::from_utf8_lossy(&answer.payload).into_owned();
        (answer.contains("\"success\":true") || answer.contains("not a member")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_get_fewer_replicas_if_there_are_too_few_servers() {
    let further = "accounts { $SYS { users: [{ user: admin, password: b }] } }".to_owned();
    let (nats, world) = three(further).await;
    let log = world.node().await;
    take_out(&nats, 2).await;
    log.create_shards(&[copied(1)]).await.unwrap();
    log.append(1, batch("a")).await.unwrap();
    let missing = MissingReplicas { shards: vec![1], wanted: 3, is_reachable: true, servers: Vec::new() };
    eventually("it is told", HANG_TIMEOUT, || async {
        (log.missing_copies() == [missing.clone()]).then_some(())
    })
    .await;
}

/// A lane with two replicas has no quorum after the loss of either server.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_does_not_reduce_the_replicas_of_a_new_lane() {
    let (nats, mut world) = three(String::new()).await;
    // The connection must outlast the pause.
    world.ping = HANG_TIMEOUT;
    let log = world.node().await;
    let client = log.engine.jetstream.client();
    let mut requests = client.subscribe("$JS.API.STREAM.CREATE.*").await.unwrap();
    (0..3).for_each(|peer| nats.pause(peer).unwrap());
    let resume = async {
        tokio::time::sleep(ATTEMPT_TIMEOUT + Duration::from_secs(1)).await;
        (0..3).for_each(|peer| nats.resume(peer).unwrap());
    };
    let shards = [copied(1)];
    let (created, ()) = tokio::join!(log.create_shards(&shards), resume);
    created.unwrap();
    // NATS handles the queued requests concurrently, so any of them may create the stream.
    requests.unsubscribe().await.unwrap();
    let replicas = requests.map(|request| {
        serde_json::from_slice::<Value>(&request.payload).unwrap()["num_replicas"].as_u64().unwrap()
    });
    let replicas: Vec<u64> = replicas.collect().await;
    assert!(replicas.len() > 1 && replicas.iter().all(|count| *count == 3), "{replicas:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_replicated_lane_regains_its_replicas() {
    let (_nats, world) = three(String::new()).await;
    let log = world.node().await;
    log.create_shards(&[copied(1)]).await.unwrap();
    let lane = log.engine.directory.find(1).unwrap().lane.clone();
    lane.jetstream.api(&format!("STREAM.UPDATE.{}", lane.stream), &lane.config(2)).await.unwrap();
    eventually("three copies", HANG_TIMEOUT, || async {
        lane.replica_status()
            .await
            .is_ok_and(|place| place.configured == 3 && place.copies == 3)
            .then_some(())
    })
    .await;
}

/// The steps of `docs/reference/server/jetstream.md` for a server that does not come back.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_recover_after_a_dead_server_is_replaced() {
    let (nats, world) = three(String::new()).await;
    let log = world.node().await;
    log.create_shards(&[copied(1)]).await.unwrap();
    let first = log.append(1, batch("a")).await.unwrap();
    nats.kill(2).unwrap();
    std::fs::remove_dir_all(nats.data(2)).unwrap();
    eventually("a copy is missing", HANG_TIMEOUT, || async {
        (!log.missing_copies().is_empty()).then_some(())
    })
    .await;
    nats.restart(2).unwrap();
    let lane = log.engine.directory.find(1).unwrap().lane.clone();
    eventually("three copies", HANG_TIMEOUT, || async {
        lane.replica_status()
            .await
            .is_ok_and(|place| place.copies == 3 && place.missing.is_empty())
            .then_some(())
    })
    .await;
    // NATS reports the replica as current before it has fetched the messages. It fetches them from the leader and
    // retries every five seconds, so repeated step-down requests can keep it from ever finding one.
    nats.ready().await.unwrap();
    eventually("the new copy leads", HANG_TIMEOUT, || async { lane.lead("peer-2").await.then_some(()) })
        .await;
    let last = json!({ "last_by_subj": lane.subject(1) });
    let stored = lane.jetstream.api(&format!("STREAM.MSG.GET.{}", lane.stream), &last).await.unwrap();
    assert_eq!(stored["message"]["seq"], lsn::seq(first.lsn));
}
