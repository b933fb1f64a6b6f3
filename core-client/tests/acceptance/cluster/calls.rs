//! Point 7: every call ends by its deadline, and an abandoned call is cancelled on the wire.

use crate::node_under_test::{TestNode, WAIT_TIMEOUT, client_builder, soon};
use crate::wire_peer::{Reply, WirePeer};
use futures::future::{BoxFuture, FutureExt as _, join_all};
use hstream_testkit::{Ending, Flow, Link, Way, eventually, simulated_test};
use hstreamdb::{
    Client, ClientBuilder, DeleteStreamOptions, Error, ErrorKind, NodeAddress, Offset, RecordId,
    StreamOptions, SubscriptionOptions,
    admin::{AlterSubscriptionOptions, ConnectorKind, ResourceKind, Schema, Stat, StreamRate},
};
use hstreamdb_proto::api::{LookupShardReaderResponse, ServerNode};
use prost::Message as _;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::Instant;

type Call = fn(Client) -> BoxFuture<'static, Result<(), Error>>;

macro_rules! calls {
    ($($name:literal => |$client:ident| $call:expr;)*) => {
        [$(($name, (|$client: Client| async move { $call.await.map(|_| ()) }.boxed()) as Call),)*]
    };
}

/// Every unary call of the client, by the name of its method.
fn every_call() -> Vec<(&'static str, Call)> {
    calls! {
        "refresh_nodes" => |client| client.refresh_nodes();
        "reconnect" => |client| client.reconnect();
        "describe_cluster" => |client| client.describe_cluster();
        "echo" => |client| client.echo("x");
        "admin_command" => |client| client.admin_command("server status");
        "admin_command_at" => |client| async {
            client.admin_command_at(&some_node(&client), "server status").await
        };
        "admin_command_on" => |client| async { client.admin_command_on(&client.nodes()[0], "server status").await };
        "replica_notices" => |client| client.replica_notices();
        "create_stream" => |client| client.create_stream("s", StreamOptions::new().if_not_exists(false));
        "delete_stream" => |client| client.delete_stream("s", DeleteStreamOptions::new());
        "get_stream" => |client| client.get_stream("s");
        "alter_stream" => |client| client.alter_stream("s", hstreamdb::admin::AlterStreamOptions::new().retention_bytes(1));
        "stream_storage" => |client| client.stream_storage("s");
        "list_producer_names" => |client| client.list_producer_names("s");
        "delete_producer_name" => |client| client.delete_producer_name("s", "job");
        "raise_replicas" => |client| client.raise_replicas(None, None);
        "lower_replicas" => |client| client.lower_replicas(None, None);
        "stream_exists" => |client| client.stream_exists("s");
        "list_streams" => |client| client.list_streams();
        "list_streams_with_prefix" => |client| client.list_streams_with_prefix("s");
        "list_shards" => |client| client.list_shards("s");
        "shard_for_key" => |client| client.shard_for_key("s", "k");
        "tail_record_id" => |client| client.tail_record_id("s", 1);
        "trim_stream" => |client| client.trim_stream("s", Offset::Latest);
        "trim_shard" => |client| client.trim_shard("s", 1, Offset::Latest);
        "trim_shards" => |client| client.trim_shards("s", &[RecordId::default()]);
        "trim_stream_with" => |client| client.trim_stream_with("s", Offset::Latest, Default::default());
        "trim_shard_with" => |client| client.trim_shard_with("s", 1, Offset::Latest, Default::default());
        "trim_shards_with" => |client| client.trim_shards_with("s", &[RecordId::default()], Default::default());
        "create_queue" => |client| client.create_queue("q", Default::default());
        "delete_queue" => |client| client.delete_queue("q", false);
        "check_retention" => |client| client.check_retention();
        "list_findings" => |client| client.list_findings();
        "storage_usage" => |client| client.storage_usage(None);
        "start_scrub" => |client| client.start_scrub();
        "scrub_status" => |client| client.scrub_status();
        "list_shard_readers" => |client| client.list_shard_readers();
        "delete_shard_reader" => |client| client.delete_shard_reader("r");
        "read_shard_reader" => |client| client.read_shard_reader("r", 1, Duration::from_millis(50));
        "get_stats" => |client| async { client.get_stats(&some_node(&client), &Stat::ALL[..1]).await };
        "get_stats_all_nodes" => |client| client.get_stats_all_nodes(&Stat::ALL[..1]);
        "stream_time_series" => |client| async {
            let (node, rate) = (some_node(&client), StreamRate::AppendInBytes);
            client.stream_time_series(&node, rate, "s", &[MINUTE]).await
        };
        "stream_time_series_all" => |client| async {
            client.stream_time_series_all(&some_node(&client), StreamRate::AppendInBytes, &[MINUTE]).await
        };
        "stream_time_series_all_nodes" => |client| {
            client.stream_time_series_all_nodes(StreamRate::AppendInBytes, &[MINUTE])
        };
        "create_query" => |client| client.create_query("q", "sql");
        "create_query_with_namespace" => |client| client.create_query_with_namespace("q", "sql", "n");
        "list_queries" => |client| client.list_queries();
        "get_query" => |client| client.get_query("q");
        "terminate_query" => |client| client.terminate_query("q");
        "pause_query" => |client| client.pause_query("q");
        "resume_query" => |client| client.resume_query("q");
        "delete_query" => |client| client.delete_query("q");
        "parse_sql" => |client| client.parse_sql("sql");
        "list_views" => |client| client.list_views();
        "get_view" => |client| client.get_view("v");
        "delete_view" => |client| client.delete_view("v", true);
        "register_schema" => |client| async {
            client.register_schema(&Schema { owner: "s".into(), columns: Vec::new() }).await
        };
        "get_schema" => |client| client.get_schema("s");
        "unregister_schema" => |client| client.unregister_schema("s");
        "create_connector" => |client| client.create_connector("c", ConnectorKind::Sink, "mysql", "{}");
        "list_connectors" => |client| client.list_connectors();
        "get_connector" => |client| client.get_connector("c");
        "connector_health" => |client| client.connector_health("c");
        "check_connectors" => |client| client.check_connectors();
        "connector_spec" => |client| client.connector_spec(ConnectorKind::Sink, "mysql");
        "connector_logs" => |client| client.connector_logs("c", 1, 1);
        "alter_connector_config" => |client| client.alter_connector_config("c", "{}");
        "pause_connector" => |client| client.pause_connector("c");
        "resume_connector" => |client| client.resume_connector("c");
        "test_connector" => |client| client.test_connector("c");
        "test_connector_config" => |client| client.test_connector_config(ConnectorKind::Sink, "mysql", "{}");
        "discover_source_streams" => |client| client.discover_source_streams("mysql", "{}");
        "list_connector_streams" => |client| client.list_connector_streams("c");
        "run_connector" => |client| client.run_connector("c");
        "reset_connector_stream" => |client| client.reset_connector_stream("c", "s");
        "delete_connector" => |client| client.delete_connector("c");
        "create_subscription" => |client| client.create_subscription("c", "s", SubscriptionOptions::new().if_not_exists(false));
        "delete_subscription" => |client| client.delete_subscription("c", true);
        "get_subscription" => |client| client.get_subscription("c");
        "describe_subscription" => |client| client.describe_subscription("c");
        "delete_subscription_with" => |client| client.delete_subscription_with("c", Default::default());
        "seek_subscription_with" => |client| client.seek_subscription_with("c", Offset::Latest, Default::default());
        "subscription_exists" => |client| client.subscription_exists("c");
        "list_subscriptions" => |client| client.list_subscriptions();
        "list_subscriptions_with_prefix" => |client| client.list_subscriptions_with_prefix("c");
        "subscription_offsets" => |client| client.subscription_offsets("c");
        "subscription_lag" => |client| client.subscription_lag("c");
        "subscription_status" => |client| client.subscription_status("c");
        "alter_subscription" => |client| client.alter_subscription("c", AlterSubscriptionOptions::new().ack_timeout_secs(1));
        "seek_subscription" => |client| client.seek_subscription("c", Offset::Latest, false);
        "list_jobs" => |client| client.list_jobs("c", Default::default());
        "get_job" => |client| client.get_job("c", "1-2-3".parse().unwrap());
        "cancel_job" => |client| client.cancel_job("c", "1-2-3".parse().unwrap());
        "cancel_job_with" => |client| client.cancel_job_with("c", "1-2-3".parse().unwrap(), Default::default());
        "retry_job" => |client| client.retry_job("c", "1-2-3".parse().unwrap());
        "redrive_subscription" => |client| client.redrive_subscription("c");
        "subscription_policy" => |client| client.subscription_policy("c");
        "list_consumers" => |client| client.list_consumers("c");
        "lookup_shard" => |client| client.lookup_shard(1);
        "lookup_shard_reader" => |client| client.lookup_shard_reader("r");
        "lookup_subscription" => |client| client.lookup_subscription("c");
        "lookup_key" => |client| client.lookup_key("k");
        "lookup_resource" => |client| client.lookup_resource(ResourceKind::Stream, "s");
    }
    .into()
}

const MINUTE: Duration = Duration::from_secs(60);

fn some_node(client: &Client) -> NodeAddress {
    client.nodes().into_iter().next().unwrap().address
}

/// A sample of non-idempotent calls, whose errors must report an unknown outcome.
const ONCE: [&str; 4] = ["admin_command", "admin_command_at", "create_stream", "create_subscription"];
/// A sample of read-only calls.
const READS: [&str; 6] =
    ["describe_cluster", "echo", "list_streams", "lookup_shard", "subscription_exists", "get_stats"];

/// Checks that an error's kind and predicates are consistent.
fn check(name: &str, error: &Error, reported: &str) {
    let (retryable, applied) = (error.is_retryable(), error.may_have_been_applied());
    match error.kind() {
        ErrorKind::OutcomeUnknown => assert!(applied && !retryable, "{name}: {error:?}"),
        ErrorKind::Timeout => assert!(retryable, "{name}: {error:?}"),
        ErrorKind::Unavailable => assert!(retryable, "{name}: {error:?}"),
        _ => panic!("{name}: {error}"),
    }
    if ONCE.contains(&name) {
        assert_eq!(error.kind(), ErrorKind::OutcomeUnknown, "{name}: {error}");
    }
    if READS.contains(&name) {
        assert!(error.kind() != ErrorKind::OutcomeUnknown && !applied, "{name}: {error:?}");
    }
    assert!(error.to_string().contains(reported), "{name}: {error}");
    assert!(error.node().is_some(), "{name}: {error:?}");
}

fn in_a_hurry(link: &Link) -> ClientBuilder {
    client_builder()
        .url(link.url())
        // The client also knows the node by its advertised address.
        .host_mapping("127.0.0.1", link.address().to_string())
        .request_timeout(Duration::from_millis(300))
        .unwrap()
        .connect_timeout(Duration::from_secs(5))
        .unwrap()
        .total_timeout(Duration::from_secs(6))
        .unwrap()
        .retry_max_attempts(2)
        .unwrap()
}

async fn run_all(client: &Client) -> Vec<(&'static str, Error)> {
    let calls = every_call().into_iter().map(|(name, call)| {
        let client = client.clone();
        async move {
            let ended = tokio::time::timeout(WAIT_TIMEOUT, call(client)).await;
            (name, ended.unwrap_or_else(|_| panic!("{name} goes on and on")).expect_err(name))
        }
    });
    join_all(calls).await
}

#[test]
fn p07_every_call_lists_all_client_methods() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut there: BTreeSet<String> = BTreeSet::new();
    let mut files = vec![sources.join("client/mod.rs"), sources.join("admin")];
    while let Some(file) = files.pop() {
        if file.is_dir() {
            files.extend(std::fs::read_dir(file).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = std::fs::read_to_string(&file).unwrap();
        let mut in_client = false;
        for line in text.lines() {
            if line.starts_with("impl ") {
                in_client = line == "impl Client {";
            }
            let name = line.strip_prefix("    pub async fn ").and_then(|rest| rest.split(['(', '<']).next());
            if let Some(name) = name.filter(|_| in_client) {
                there.insert(name.to_owned());
            }
        }
    }
    // These methods create and close the client.
    for other in ["connect", "close"] {
        there.remove(other);
    }
    let here: BTreeSet<String> = every_call().into_iter().map(|(name, _)| name.to_owned()).collect();
    assert_eq!(here, there, "a call of the client is missing in `every_call`, or gone from the client");
}

#[simulated_test]
async fn p07_every_unary_call_ends_by_its_deadline_when_the_peer_is_silent() {
    for requests_arrive in [false, true] {
        let node = TestNode::start().await;
        let link = Link::to(node.address());
        let client = soon(in_a_hurry(&link).connect()).await.unwrap();
        if requests_arrive {
            link.set(Way::ToClient, Flow { swallow: true, ..Flow::default() });
        } else {
            link.freeze();
        }
        for (name, error) in run_all(&client).await {
            // These calls may be slow on the server, so only the total timeout limits them.
            let patient = name.ends_with("_connector") && name != "get_connector"
                || [
                    "connector_spec",
                    "alter_connector_config",
                    "test_connector_config",
                    "discover_source_streams",
                    "list_connector_streams",
                    "reset_connector_stream",
                    "raise_replicas",
                    "lower_replicas",
                    "list_producer_names",
                    "delete_producer_name",
                    "list_findings",
                ]
                .contains(&name);
            check(name, &error, if patient { " within " } else { " within 300ms" });
        }
        // The owner lookup failed, so the call itself was never sent.
        let error = soon(client.delete_subscription("c", true)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(!error.may_have_been_applied(), "{error:?}");
    }
}

#[simulated_test]
async fn p07_every_unary_call_ends_with_a_typed_error_when_the_peer_resets() {
    let node = TestNode::start().await;
    let link = Link::to(node.address());
    let client = soon(in_a_hurry(&link).connect()).await.unwrap();
    // Each connection ends as soon as the client sends data.
    link.set(Way::ToServer, Flow { ends_after: Some((0, Ending::Close)), ..Flow::default() });
    for (name, error) in run_all(&client).await {
        check(name, &error, ": ");
    }
}

#[simulated_test]
async fn p07_all_tries_together_have_a_deadline() {
    let node = TestNode::start().await;
    let link = Link::to(node.address());
    let client = in_a_hurry(&link)
        .retry_max_attempts(1000)
        .unwrap()
        .retry_backoff(Duration::from_millis(5), Duration::from_millis(20))
        .unwrap()
        .total_timeout(Duration::from_secs(2))
        .unwrap();
    let client = soon(client.connect()).await.unwrap();
    link.freeze();
    let error = soon(client.list_streams()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
    // The total timeout allows six full attempts of 300 ms and part of a seventh.
    assert!((2..=7).contains(&error.tries()), "{error}");
    link.go_down().await;
    let error = soon(client.list_streams()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.tries() > 3 && error.tries() < 1000, "{error}");
}

#[simulated_test]
async fn p07_caller_timeout_covers_all_steps_of_a_call() {
    let address = Arc::new(OnceLock::<SocketAddr>::new());
    let own = address.clone();
    let peer = WirePeer::start(move |method| match (method, own.get()) {
        ("LookupShardReader", Some(own)) => {
            let (host, port) = (own.ip().to_string(), own.port().into());
            let server_node = Some(ServerNode { id: 1, host, port, version: None });
            Reply::Message(LookupShardReaderResponse { server_node, ..Default::default() }.encode_to_vec())
        }
        ("SendAdminCommand", _) => Reply::Message(Vec::new()),
        _ => Reply::Silence,
    })
    .await;
    address.set(peer.address()).unwrap();
    let builder = client_builder().url(format!("hstream://{}", peer.address()));
    let client = soon(builder.silence_timeout(Duration::ZERO).unwrap().connect()).await.unwrap();
    let (limit, started) = (Duration::from_secs(1), Instant::now());
    let reader = [("reader_id".to_owned(), "r".into())];
    let error = soon(client.call_within(limit, "delete_shard_reader", reader)).await.unwrap_err();
    assert!(error.may_have_been_applied(), "{error}");
    // The limit applies to the whole call, not to each of its three attempts.
    assert!(started.elapsed() < limit * 5 / 2, "{:?}", started.elapsed());
    assert_eq!(
        client.metrics().get("node_suspects"),
        Some(0),
        "a caller in a hurry says nothing about a node"
    );

    let command = [("command".to_owned(), "server status".into())];
    soon(client.call_within(Duration::MAX, "admin_command", command.clone())).await.unwrap();
    let error = soon(client.call_within(Duration::ZERO, "admin_command", command)).await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_been_applied()), (ErrorKind::Timeout, false), "{error}");
    assert_eq!(peer.seen("SendAdminCommand").len(), 1);
}

#[simulated_test]
async fn p07_node_refresh_honours_the_caller_timeout() {
    let node = TestNode::start().await;
    let link = Link::to(node.address());
    let client = in_a_hurry(&link).request_timeout(Duration::from_secs(20)).unwrap();
    let client = soon(client.silence_timeout(Duration::ZERO).unwrap().connect()).await.unwrap();
    link.freeze();
    let started = Instant::now();
    let error = soon(client.call_within(Duration::from_millis(100), "refresh_nodes", [])).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
}

#[simulated_test]
async fn p07_a_call_that_is_dropped_is_reset_on_the_wire() {
    let peer = WirePeer::start(|_| Reply::Silence).await;
    // Neither side's deadline may end the call.
    let long = Duration::from_secs(600);
    let client = client_builder().url(format!("hstream://{}", peer.address())).request_timeout(long).unwrap();
    let client = soon(client.total_timeout(long).unwrap().connect()).await.unwrap();
    let call = tokio::spawn({
        let client = client.clone();
        async move { client.echo("x").await }
    });
    eventually("the call to arrive", WAIT_TIMEOUT, || async { peer.seen("Echo").pop() }).await;
    call.abort();
    let reset =
        eventually("the end of the call", WAIT_TIMEOUT, || async { peer.seen("Echo").pop()?.reset }).await;
    assert_eq!(reset, h2::Reason::CANCEL);
    assert_eq!(peer.seen("Echo").len(), 1, "no caller waits for it, so it is not repeated");
}

#[simulated_test]
async fn p07_response_headers_without_a_body_time_out() {
    let peer = WirePeer::start(|_| Reply::Headers).await;
    let client = client_builder()
        .url(format!("hstream://{}", peer.address()))
        .request_timeout(Duration::from_millis(200))
        .unwrap()
        .retry_max_attempts(2)
        .unwrap();
    let client = soon(client.connect()).await.unwrap();
    let error = soon(client.echo("x")).await.unwrap_err();
    assert_eq!((error.kind(), error.tries()), (ErrorKind::Timeout, 2));
    let resets = eventually("both ends", WAIT_TIMEOUT, || async {
        let resets: Option<Vec<_>> = peer.seen("Echo").into_iter().map(|seen| seen.reset).collect();
        resets
    });
    assert_eq!(resets.await, [h2::Reason::CANCEL; 2]);
}

#[simulated_test]
async fn p07_each_try_sends_its_deadline_to_the_server() {
    let peer = WirePeer::start(|_| Reply::Message(Vec::new())).await;
    let client = client_builder()
        .url(format!("hstream://{}", peer.address()))
        .request_timeout(Duration::from_secs(7))
        .unwrap();
    let client = soon(client.connect()).await.unwrap();
    soon(client.echo("x")).await.unwrap();
    // The header is 250 ms longer than the client's timeout, so the client times out first.
    assert_eq!(peer.seen("Echo")[0].headers["grpc-timeout"], "7250m");
}

/// The server enforces the timeout of a connector's program and reports why it failed. A client that timed out first
/// would miss the reason.
#[simulated_test]
async fn p07_connector_calls_get_a_long_deadline() {
    let address = Arc::new(OnceLock::<SocketAddr>::new());
    let own = address.clone();
    let peer = WirePeer::start(move |method| match (method, own.get()) {
        ("LookupResource", Some(own)) => {
            let (host, port) = (own.ip().to_string(), own.port().into());
            Reply::Message(ServerNode { id: 1, host, port, version: None }.encode_to_vec())
        }
        _ => Reply::Message(Vec::new()),
    })
    .await;
    address.set(peer.address()).unwrap();
    let client = client_builder().url(format!("hstream://{}", peer.address()));
    let client = soon(client.connect()).await.unwrap();
    let source = hstreamdb::admin::ConnectorKind::Source;
    soon(client.connector_spec(source.clone(), "x")).await.unwrap();
    soon(client.create_connector("c", source, "x", "{}")).await.unwrap();
    soon(client.alter_connector_config("c", "{}")).await.unwrap();
    soon(client.pause_connector("c")).await.unwrap();
    soon(client.resume_connector("c")).await.unwrap();
    soon(client.delete_connector("c")).await.unwrap();
    for method in [
        "GetConnectorSpec",
        "CreateConnector",
        "AlterConnectorConfig",
        "PauseConnector",
        "ResumeConnector",
        "DeleteConnector",
    ] {
        let seen = peer.seen(method);
        let reported = seen[0].headers["grpc-timeout"].to_str().unwrap();
        let ms: u64 = reported.strip_suffix('m').unwrap().parse().unwrap();
        assert!(ms > 20 * 60 * 1000, "{method}: {reported}");
    }
}
