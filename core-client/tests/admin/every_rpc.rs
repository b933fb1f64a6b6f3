//! Checks that the client has a method for every rpc in the service definition.

use super::published::Published;
use crate::node_under_test::{TestNode, soon};
use hstream_testkit::HANG_TIMEOUT;
use hstreamdb::{
    DeleteStreamOptions, NodeAddress, Offset, Record, StartFrom, StreamOptions, SubscriptionOptions,
    admin::{ConnectorKind, ResourceKind, Schema, Stat, StreamRate},
};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use std::{collections::BTreeSet, time::Duration};

/// The first two cannot resume after the last record read, so the client reads every stream shard by shard. A `SELECT`
/// names a view with its namespace.
const NOT_USED: [&str; 3] = ["ReadStream", "ReadSingleShardStream", "ExecuteViewQueryWithNamespace"];

/// Returns the names of all RPCs in the protobuf definition.
fn described() -> BTreeSet<String> {
    let files = FileDescriptorSet::decode(hstreamdb_proto::DESCRIPTORS).unwrap();
    let services = files.file.iter().flat_map(|file| &file.service);
    let service = services.filter(|service| service.name() == "HStreamApi");
    service.flat_map(|service| &service.method).map(|method| method.name().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_rpc_of_the_service_is_called_by_the_client() {
    let mut node = TestNode::start().await;
    let published = Published::start_before(node.address().port()).await;
    let client = published.client().await;
    let here = NodeAddress::new("127.0.0.1", published.ports[0]);

    // Streams, records and readers.
    client.create_stream("s", StreamOptions::new()).await.unwrap();
    client.get_stream("s").await.unwrap();
    client.list_streams().await.unwrap();
    client.list_streams_with_prefix("s").await.unwrap();
    let shard = client.shard_for_key("s", "k").await.unwrap().id;
    client.lookup_shard(shard).await.unwrap();
    let producer = client.producer("s").build().await.unwrap();
    let id = soon(producer.append(Record::raw("r"))).await.unwrap().await.unwrap();
    client.tail_record_id("s", shard).await.unwrap();
    for reader in [client.shard_reader("s", shard), client.stream_reader("s"), client.key_reader("s", "")] {
        let reader = reader.open().await.unwrap();
        assert_eq!(soon(reader.next_batch()).await.unwrap().unwrap().ids(), [id]);
        reader.close();
    }
    let reader = client.polled_reader("s", shard).reader_id("r").open().await.unwrap();
    assert_eq!(soon(reader.read(1)).await.unwrap()[0].ids(), [id]);
    client.lookup_shard_reader("r").await.unwrap();
    assert_eq!(client.list_shard_readers().await.unwrap(), ["r"]);
    client.delete_shard_reader("r").await.unwrap();
    let _ = reader.close().await;

    // Subscriptions.
    let from = SubscriptionOptions::new().offset(StartFrom::Earliest);
    client.create_subscription("sub", "s", from).await.unwrap();
    client.get_subscription("sub").await.unwrap();
    client.list_subscriptions().await.unwrap();
    client.list_subscriptions_with_prefix("s").await.unwrap();
    client.subscription_exists("sub").await.unwrap();
    let consumer = client.consumer("sub").start().await.unwrap();
    soon(consumer.next_batch()).await.unwrap().unwrap();
    client.list_consumers("sub").await.unwrap();
    consumer.stop(HANG_TIMEOUT).await.unwrap();
    client.lookup_subscription("sub").await.unwrap();
    client.delete_subscription("sub", true).await.unwrap();

    // Trimming and deletion.
    client.trim_shard("s", shard, Offset::Earliest).await.unwrap();
    client.trim_shards("s", &[id]).await.unwrap();
    client.trim_stream("s", Offset::Earliest).await.unwrap();

    // The cluster, its statistics and its command line.
    client.echo("e").await.unwrap();
    client.describe_cluster().await.unwrap();
    client.lookup_key("k").await.unwrap();
    client.lookup_resource(ResourceKind::Stream, "s").await.unwrap();
    client.get_stats(&here, Stat::ALL).await.unwrap();
    let second = [Duration::from_secs(1)];
    client.stream_time_series(&here, StreamRate::AppendInBytes, "s", &second).await.unwrap();
    client.stream_time_series_all(&here, StreamRate::AppendInBytes, &second).await.unwrap();
    client.admin_command("server status").await.unwrap();
    client.delete_stream("s", DeleteStreamOptions::new()).await.unwrap();

    // Queries, views, schemas, connectors.
    client.create_query("q", "CREATE VIEW v AS SELECT * FROM s").await.unwrap();
    client.create_query_with_namespace("p", "CREATE VIEW v AS SELECT * FROM s", "n_").await.unwrap();
    client.list_queries().await.unwrap();
    client.get_query("q").await.unwrap();
    client.resume_query("q").await.unwrap();
    let _ = client.pause_query("q").await;
    client.list_views().await.unwrap();
    client.get_view("v").await.unwrap();
    client.execute("EXPLAIN x", ()).await.unwrap();
    client.execute("SELECT * FROM v", ()).await.unwrap();
    let _ = client.delete_query("q").await;
    client.terminate_query("q").await.unwrap();
    client.delete_view("v", false).await.unwrap();
    client.register_schema(&Schema { owner: "s".into(), columns: Vec::new() }).await.unwrap();
    client.get_schema("s").await.unwrap();
    client.unregister_schema("s").await.unwrap();
    client.create_connector("c", ConnectorKind::Sink, "mysql", r#"{"host":""}"#).await.unwrap();
    client.list_connectors().await.unwrap();
    client.get_connector("c").await.unwrap();
    client.connector_spec(ConnectorKind::Sink, "mysql").await.unwrap();
    client.connector_logs("c", 1, 1).await.unwrap();
    client.alter_connector_config("c", "{}").await.unwrap();
    client.pause_connector("c").await.unwrap();
    client.resume_connector("c").await.unwrap();
    client.delete_connector("c").await.unwrap();

    let called: BTreeSet<String> = published.state().calls.iter().map(|(_, call)| call.clone()).collect();
    let forgotten: Vec<_> =
        described().difference(&called).filter(|name| !NOT_USED.contains(&name.as_str())).cloned().collect();
    assert!(NOT_USED.iter().all(|name| !called.contains(*name)), "{NOT_USED:?} is out of date");
    assert!(forgotten.is_empty(), "no method of the client calls {forgotten:?}");
    node.stop().await;
}
