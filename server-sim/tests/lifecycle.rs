//! Tests of which data survives a restart, and which is removed with a deleted stream.

use crate::support::*;
use hstream_server::auth::Tokens;
use hstream_server::node::{NodeConfig, StartError};
use hstreamdb_proto::api::*;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

fn subscription(id: &str, stream: &str) -> Subscription {
    Subscription {
        subscription_id: id.into(),
        stream_name: stream.into(),
        ack_timeout_seconds: 60,
        max_unacked_records: 1000,
        ..Default::default()
    }
}

#[tokio::test]
async fn streams_and_records_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let before = create(&mut node.client, "s", 2).await;
    for shard in &before {
        append(&mut node.client, *shard, &format!("in {shard}")).await;
    }
    let listed = node.client.list_streams(ListStreamsRequest {}).await.unwrap().into_inner();
    node.stop().await;

    let mut node = TestNode::start(dir.path()).await;
    let again = node.client.list_streams(ListStreamsRequest {}).await.unwrap().into_inner();
    assert_eq!(again, listed);
    assert_eq!(shards(&mut node.client, "s").await, before);
    for shard in &before {
        assert_eq!(payloads(&read_all(&mut node.client, *shard).await), [format!("in {shard}")]);
    }
    // New shards do not reuse ids.
    let more = create(&mut node.client, "t", 2).await;
    assert!(more.iter().all(|shard| !before.contains(shard)));
    node.stop().await;
}

#[tokio::test]
async fn force_deleted_stream_stays_readable_for_its_subscriptions() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    let shard = create(client, "s", 1).await[0];
    append(client, shard, "kept").await;
    client.create_subscription(subscription("sub", "s")).await.unwrap();
    let delete = DeleteStreamRequest { stream_name: "s".into(), ..Default::default() };
    let (code, text) = refusal(client.delete_stream(delete.clone()).await);
    let text = text.unwrap();
    assert_eq!((code, text.0, text.2), (Code::FailedPrecondition, 202, serde_json::Value::Null));
    client.delete_stream(DeleteStreamRequest { force: true, ..delete }).await.unwrap();

    // The name can be reused and the old shard rejects appends. Its data remains while the subscription exists.
    let new = create(client, "s", 1).await[0];
    assert_ne!(new, shard);
    let stale = append_request(shard, batch(vec![record("", "stale")]));
    assert_eq!(refusal(client.append(stale).await).0, Code::Unavailable);
    node.stop().await;
    let mut node = TestNode::start(dir.path()).await;
    let client = &mut node.client;
    let listed = client.list_streams(ListStreamsRequest {}).await.unwrap().into_inner().streams;
    assert_eq!(listed.len(), 1);
    let listed = client.list_subscriptions(ListSubscriptionsRequest {}).await.unwrap().into_inner();
    assert_eq!(listed.subscription[0].stream_name, "__deleted_stream__");
    assert_eq!(payloads(&read_all(client, shard).await), ["kept"]);
    let delete = DeleteSubscriptionRequest { subscription_id: "sub".into(), force: false };
    client.delete_subscription(delete).await.unwrap();
    let tail = GetTailRecordIdRequest { stream_name: String::new(), shard_id: shard };
    assert_eq!(refusal(client.get_tail_record_id(tail).await).0, Code::NotFound);
    node.stop().await;
}

#[tokio::test]
async fn calls_without_a_token_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let config = NodeConfig {
        port: 0,
        data_dir: dir.path().to_owned(),
        tokens: Tokens::new(["c2VjcmV0".to_owned()]),
        ..NodeConfig::default()
    };
    let mut node = TestNode::start_with(config).await;
    assert_eq!(refusal(node.client.describe_cluster(()).await).0, Code::Unauthenticated);
    let mut request = Request::new(());
    request.metadata_mut().insert("authorization", "Basic c2VjcmV0".parse().unwrap());
    node.client.describe_cluster(request).await.unwrap();
    node.stop().await;
}

#[tokio::test]
async fn port_in_use_is_reported_before_the_data_directory_is_created() {
    let dir = tempfile::tempdir().unwrap();
    let node = TestNode::start(dir.path()).await;
    let data_dir = dir.path().join("never");
    let config =
        NodeConfig { port: node.node.address().port(), data_dir: data_dir.clone(), ..NodeConfig::default() };
    let error = start_node(config).await.unwrap_err();
    assert!(matches!(error, StartError::Listen { .. }), "{error}");
    assert!(error.to_string().contains("choose another --port"), "{error}");
    assert!(!data_dir.exists());
    node.stop().await;
}

#[tokio::test]
async fn health_checks_need_no_token_and_report_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let config = NodeConfig {
        port: 0,
        data_dir: dir.path().to_owned(),
        tokens: Tokens::new(["c2VjcmV0".to_owned()]),
        ..NodeConfig::default()
    };
    let node = TestNode::start_with(config).await;
    let address = format!("http://{}", node.node.address());
    let mut probe = HealthClient::new(Channel::from_shared(address).unwrap().connect().await.unwrap());
    let of = |service: &str| HealthCheckRequest { service: service.into() };
    let said = |answer: HealthCheckResponse| answer.status();
    poll("it serves", async || {
        said(probe.check(of("")).await.unwrap().into_inner()) == ServingStatus::Serving
    })
    .await;
    let answer = probe.check(of("hstream.server.HStreamApi")).await.unwrap().into_inner();
    assert_eq!(said(answer), ServingStatus::Serving);
    assert_eq!(refusal(probe.check(of("none")).await).0, Code::NotFound);
    let mut watch = probe.watch(of("")).await.unwrap().into_inner();
    assert_eq!(watch.message().await.unwrap().map(said), Some(ServingStatus::Serving));
    // A health watch is notified of the shutdown and does not delay it.
    let statuses = tokio::spawn(async move {
        let mut statuses = Vec::new();
        while let Ok(Some(answer)) = watch.message().await {
            statuses.push(said(answer));
        }
        statuses
    });
    tokio::time::timeout(DEADLINE, node.node.shutdown(10 * DEADLINE)).await.expect("the node stops");
    assert_eq!(statuses.await.unwrap(), [ServingStatus::NotServing]);
}

#[tokio::test]
async fn node_reports_its_version_and_commit() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::start(dir.path()).await;
    let cluster = node.client.describe_cluster(()).await.unwrap().into_inner();
    let version = cluster.server_nodes[0].version.clone().unwrap();
    assert_eq!(version.version, env!("CARGO_PKG_VERSION"));
    assert_eq!(version.commit, hstream_server::COMMIT);
    assert!(
        hstream_server::RELEASE.contains(&version.version)
            && hstream_server::RELEASE.contains(&version.commit)
    );
    node.stop().await;
}
