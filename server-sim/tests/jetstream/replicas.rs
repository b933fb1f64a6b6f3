//! Tests of the replica count of streams, and of reports about missing replicas.

use crate::support::management::{manage, set_retention};
use crate::support::*;
use hstream_server::node::NodeConfig;
use hstream_server::store::jetstream::JetStreamOptions;
use hstream_testkit::eventually;
use hstream_testkit::nats::{Nats, NatsOptions};
use hstreamdb_proto::api::*;
use hstreamdb_proto::management::{
    ChangedReplicas, CheckStreamsRequest, LowerReplicasRequest, RaiseReplicasRequest,
};
use hstreamdb_proto::metadata::REPLICATION_CHOSEN;
use std::net::SocketAddr;
use std::time::Duration;
use tonic::Request;

/// Returns the texts of the notices about replicas.
async fn notices(node: SocketAddr) -> String {
    manage(node, CheckStreamsRequest {})
        .await
        .unwrap()
        .notices
        .into_iter()
        .map(|notice| notice.text)
        .collect()
}

/// Returns the name and the replication factor of each changed stream.
pub fn factors(changed: &ChangedReplicas) -> Vec<(&str, u32)> {
    changed.streams.iter().map(|stream| (&*stream.stream_name, stream.replication_factor)).collect()
}

/// Builds a request for a stream with an explicit replication factor of 1.
pub fn one_copy(name: &str, shard_count: u32) -> Request<Stream> {
    let mut request = Request::new(stream(name, shard_count));
    request.metadata_mut().insert(REPLICATION_CHOSEN, "1".parse().unwrap());
    request
}

async fn copies(client: &mut Client, request: impl tonic::IntoRequest<Stream>) -> u32 {
    let created = client.create_stream(request).await.unwrap().into_inner();
    let name = created.stream_name;
    let found = client.get_stream(GetStreamRequest { name }).await.unwrap().into_inner().stream.unwrap();
    assert_eq!(found.replication_factor, created.replication_factor);
    found.replication_factor
}

async fn start(nats: &Nats, name: &str, min_stream_replicas: usize) -> TestNode {
    let mut store = JetStreamOptions::new(nats.store_url(name).parse().unwrap());
    store.min_stream_replicas = min_stream_replicas;
    store.copies_interval = Duration::from_millis(200);
    TestNode::start_with(NodeConfig { port: 0, store: Some(store), ..NodeConfig::default() }).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_default_to_three_replicas_and_check_names_degraded_streams() {
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    let mut node = start(&nats, "b", 3).await;
    assert_eq!(copies(&mut node.client, one_copy("few", 1)).await, 3, "requests for fewer are not refused");
    node.stop().await;

    let mut node = start(&nats, "a", 1).await;
    let client = &mut node.client;
    assert_eq!(copies(client, stream("usual", 1)).await, 3, "a released client sends 1 by default");
    assert_eq!(copies(client, Stream { replication_factor: 9, ..stream("many", 1) }).await, 3);
    // A shard in each lane.
    assert_eq!(copies(client, one_copy("single", 8)).await, 1);
    for lane in 0..8 {
        nats.only_peer_of(&format!("a_log_r1_{lane}")).await.unwrap();
    }
    let peer = nats.leader_of("a_log_r1_0").unwrap();
    nats.kill(peer).unwrap();
    // Wait until other peers take over the killed peer's leadership.
    nats.ready().await.unwrap();

    // The first call may meet an election. None would succeed if a shard needed the killed peer.
    eventually("a new stream avoids the killed peer", DEADLINE, || {
        let mut client = client.clone();
        async move { client.create_stream(one_copy("new", 8)).await.map(drop).map_err(|error| error.to_string()) }
    })
    .await;
    for shard in shards(client, "new").await {
        append(client, shard, "x").await;
    }
    let server = format!("NATS server peer-{peer}");
    let expected = [
        // The node can name the server only if it has checked since the lane was created.
        "Records of single cannot be reached: their only copy is on".to_owned(),
        format!("Records of many and usual lack copies: {server} does not answer"),
    ];
    eventually("the streams are named", DEADLINE, async || {
        let reported = notices(node.node.address()).await;
        expected.iter().all(|notice| reported.contains(notice)).then_some(())
    })
    .await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_single_replica_streams_until_replicas_are_raised() {
    let nats = Nats::start(NatsOptions { peers: 3, ..NatsOptions::for_nodes() }).unwrap();
    let mut node = start(&nats, "a", 1).await;
    let address = node.node.address();
    let client = &mut node.client;
    client.create_stream(one_copy("single", 1)).await.unwrap();
    let shard = shards(client, "single").await[0];
    append(client, shard, "before").await;
    let lane = format!("a_log_r1_{}", shard % 8);
    let peer = nats.only_peer_of(&lane).await.unwrap();
    let warned = notices(address).await;
    assert!(
        warned.contains("Records of single have fewer replicas than this cluster's default of 3"),
        "{warned}"
    );

    let raise = async |name: Option<&str>| {
        let request = RaiseReplicasRequest { stream_name: name.map(str::to_owned), replication_factor: None };
        manage(address, request).await.unwrap()
    };
    assert_eq!(factors(&raise(None).await), [("single", 3)]);
    assert_eq!(worker::table(client, "server stream describe single").await, [["single", "3"]]);
    let warned = notices(address).await;
    assert!(!warned.contains("fewer replicas"), "{warned}");
    assert!(raise(Some("single")).await.streams.is_empty());

    let lower = LowerReplicasRequest { stream_name: Some("single".into()), replication_factor: Some(2) };
    assert_eq!(factors(&manage(address, lower).await.unwrap()), [("single", 2)]);
    assert_eq!(worker::table(client, "server stream describe single").await, [["single", "2"]]);
    assert_eq!(factors(&raise(Some("single")).await), [("single", 3)]);

    set_retention(address, "single", 600).await;
    let longer = set_retention(address, "single", 6000).await;
    assert!(longer.new_records_only && longer.notice().contains("after 600 seconds"), "{longer:?}");

    nats.kill(peer).unwrap();
    nats.ready().await.unwrap();
    eventually("the stream accepts appends without its first server", DEADLINE, || {
        let mut client = client.clone();
        async move { client.append(stamped(shard, 0, 0, "after")).await.ok() }
    })
    .await;
    assert_eq!(payloads(&read_all(client, shard).await), ["before", "after"]);
    node.stop().await;
}
