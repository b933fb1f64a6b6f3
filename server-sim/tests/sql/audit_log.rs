//! Tests of the log lines that destructive and configuring calls leave.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::run;
use crate::sql::with_tokens::{ADMIN, Server, logged};
use hstream_testkit::{ServerOptions, ServerProcess, eventually};
use hstreamdb::{Client, DeleteStreamOptions, Offset, Record, StreamOptions, SubscriptionOptions};
use hstreamdb_proto::api::{AdminCommandRequest, CommandQuery};
use hstreamdb_proto::internal::PUBLIC_DESCRIPTORS;
use serde_json::json;
use tonic::transport::Channel;
use tonic::{Request, Status};

const AUDIT: &str = "]audit ";
const CLIENT: &str = r#" client="127.0.0.1:"#;

/// The operation that each RPC is logged as. Those that begin with one of [`READS`] leave no line.
const CHANGES: [(&str, &str); 37] = [
    ("CreateQueue", "create_queue"),
    ("DeleteQueue", "delete_queue"),
    ("CreateLimitedStream", "create_stream"),
    ("DeleteProducerName", "delete_producer_name"),
    ("CreateStream", "create_stream"),
    ("DeleteStream", "delete_stream"),
    ("TrimStream", "trim_stream"),
    ("TrimShard", "trim_stream"),
    ("TrimShards", "trim_stream"),
    ("OpenProducer", "open_producer"),
    ("CreateShardReader", "create_reader"),
    ("DeleteShardReader", "delete_reader"),
    ("CreateSubscription", "create_subscription"),
    ("DeleteSubscription", "delete_subscription"),
    ("SeekSubscription", "seek_subscription"),
    ("RedriveSubscription", "redrive_subscription"),
    ("CancelJob", "cancel_job"),
    ("RetryJob", "retry_job"),
    ("AlterSubscription", "alter_subscription"),
    ("AlterStream", "alter_stream"),
    ("RaiseReplicas", "raise_replicas"),
    ("LowerReplicas", "lower_replicas"),
    ("StartScrub", "start_scrub"),
    ("CreateQuery", "create_query"),
    ("CreateQueryWithNamespace", "create_query"),
    ("PauseQuery", "pause_query"),
    ("ResumeQuery", "resume_query"),
    ("TerminateQuery", "terminate_query"),
    ("DeleteQuery", "delete_query"),
    ("DeleteView", "delete_view"),
    ("CreateConnector", "create_connector"),
    ("AlterConnectorConfig", "alter_connector"),
    ("PauseConnector", "pause_connector"),
    ("ResumeConnector", "resume_connector"),
    ("DeleteConnector", "delete_connector"),
    ("RunConnector", "run_connector"),
    ("ResetConnectorStream", "reset_connector_stream"),
];
/// The beginnings of the RPCs that leave no line for an empty request.
const READS: &str = "Get List Lookup Read Append StreamingFetch Check Describe Echo PerStream Parse Execute \
    SendAdminCommand RegisterSchema UnregisterSchema PushQuery Select TestConnector";

async fn call(address: &str, path: &str, message: impl prost::Message + 'static) -> Result<(), Status> {
    let channel = Channel::from_shared(address.to_owned()).unwrap().connect().await.unwrap();
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Basic {ADMIN}").parse().unwrap());
    let codec = tonic_prost::ProstCodec::<_, ()>::default();
    let response = grpc.server_streaming(request, path.parse().unwrap(), codec).await?;
    assert!(response.metadata().get("x-hstream-audit-logged").is_none());
    Ok(())
}

fn path(rpc: &str) -> String {
    format!("/hstream.server.HStreamApi/{rpc}")
}

/// Logs a last change and returns the earlier audit lines, without their prefix and the client's address.
async fn lines_so_far(address: &str, logged: impl Fn() -> Vec<String>) -> Vec<String> {
    let last = AdminCommandRequest { command: "server reset-stats".into() };
    call(address, &path("SendAdminCommand"), last).await.unwrap();
    let complete = async || {
        logged().split_last().filter(|(last, _)| last.contains("=reset_stats")).map(|(_, rest)| rest.to_vec())
    };
    let lines = eventually("the log is written", TIMEOUT, complete).await;
    lines
        .iter()
        .map(|line| line.split_once(AUDIT).unwrap().1.rsplit_once(CLIENT).expect(line).0.to_owned())
        .collect()
}

fn address(server: &Server) -> String {
    server.url().replace("hstream://", "http://")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_modifying_rpc_writes_one_audit_line_and_reads_write_no_line() {
    let server = Server::start("");
    let pool = prost_reflect::DescriptorPool::decode(PUBLIC_DESCRIPTORS).unwrap();
    let mut expected = Vec::new();
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let rpc = method.name();
        let path = format!("/{}/{rpc}", method.parent_service().full_name());
        match CHANGES.iter().find(|(name, _)| *name == rpc) {
            Some((_, operation)) => expected.push(format!(r#"token="admin" operation={operation}"#)),
            None => assert!(READS.split(' ').any(|start| rpc.starts_with(start)), "{rpc} is not classified"),
        }
        let _ = tokio::time::timeout(TIMEOUT, call(&address(&server), &path, ())).await.expect(rpc);
    }
    assert_eq!(expected.len(), CHANGES.len());
    let lines = lines_so_far(&address(&server), || server.logged(AUDIT)).await;
    assert_eq!(Vec::from_iter(lines.iter().map(|line| line.split_once(" resource=").unwrap().0)), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_entrance_logs_the_token_the_parameters_and_the_outcome() {
    let server = Server::start("ops-secret name=ops read write manage\nreader-secret name=reader read\n");
    let (ops, reader) = (server.client("ops-secret").await, server.client("reader-secret").await);
    ops.create_stream("s", StreamOptions::new().shard_count(2).backlog_duration_secs(600)).await.unwrap();
    ops.append("s", Record::hrecord_json("{}").unwrap()).await.unwrap();
    reader.admin_command("server sub create jobs --stream s").await.unwrap();
    reader.seek_subscription("jobs", Offset::Earliest, false).await.unwrap();
    reader.subscription_policy("jobs").await.unwrap();
    run(
        &ops,
        &["SHOW STREAMS;", "INSERT INTO s (a) VALUES (1);", "ALTER STREAM s\nSET (RETENTION_BYTES = '1MB');"],
    )
    .await;
    server.post_json("ops-secret", "/v1/streams/s/trim", &json!({"before": "latest"})).await;
    reader.delete_stream("s", DeleteStreamOptions::new()).await.unwrap_err();
    let deleter = server.http("ops-secret", "DELETE /v1/subscriptions/jobs", "").await.client_address();
    server.post_json("ops-secret", "/v1/sql", &json!({"sql": "DROP STREAM s;"})).await;
    ops.admin_command("server stream delete 'x\n[INFO]audit token=\"admin\"'").await.unwrap_err();
    let expected = [
        r#"token="ops" operation=create_stream resource="s" outcome=Ok parameters={shards=2 replication_factor=1 backlog_duration=600}"#,
        r#"token="reader" operation=create_subscription resource="jobs" outcome=Ok parameters={stream=s ack_timeout=60 max_unacked_records=10000 offset=latest}"#,
        r#"token="reader" operation=seek_subscription resource="jobs" outcome=Ok parameters={to=earliest force=false}"#,
        r#"token="ops" operation=alter_stream resource="s" outcome=Ok parameters={sql="ALTER STREAM s\nSET (RETENTION_BYTES = '1MB');"}"#,
        r#"token="ops" operation=trim_stream resource="s" outcome=Ok parameters={through=latest}"#,
        r#"token="reader" operation=delete_stream resource="s" outcome=PermissionDenied parameters={force=false}"#,
        r#"token="ops" operation=delete_subscription resource="jobs" outcome=Ok parameters={force=true}"#,
        r#"token="ops" operation=delete_stream resource="s" outcome=Ok parameters={sql="DROP STREAM s;"}"#,
        r#"token="ops" operation=delete_stream resource="x\n[INFO]audit token=\"admin\"" outcome=InvalidArgument parameters={force=false}"#,
    ];
    assert_eq!(lines_so_far(&address(&server), || server.logged(AUDIT)).await, expected);
    assert!(server.logged("=delete_subscription")[0].ends_with(&format!(r#"client="{deleter}""#)));
    assert_eq!(server.logged("-secret"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_rows_are_logged_without_their_values() {
    let server = Server::start("w name=app read write\nr name=reader read\no name=other read:x\n");
    let (app, reader, other) = (server.client("w").await, server.client("r").await, server.client("o").await);
    let setup = [
        "CREATE STREAM plain;",
        "CREATE STREAM events;",
        "CREATE TABLE follower (id BIGINT PRIMARY KEY) FROM events;",
        "CREATE TABLE t (id BIGINT PRIMARY KEY, v TEXT);",
    ];
    run(&server.client(ADMIN).await, &setup).await;
    let (insert, delete) =
        ("INSERT INTO t VALUES (1, 'a');", "/* two */ delete from t WHERE id IN (1, 2) WITH (WAIT = FALSE);");
    run(&app, &[insert, "TRUNCATE t", delete]).await;
    server
        .post_json("w", "/v1/sql", &json!({"sql": "UPDATE t SET v = 'b' WHERE id = $1", "params": [1]}))
        .await;
    for (client, sql) in [(&reader, delete), (&other, delete), (&reader, insert)] {
        client.execute(sql, ()).await.unwrap_err();
    }
    let truncate = || Record::hrecord_json(r#"{"_hstream_change":"truncate"}"#).unwrap();
    for stream in ["plain", "t"] {
        app.append(stream, truncate()).await.unwrap();
        reader.append(stream, truncate()).await.unwrap_err();
    }
    let records = json!([{"data": {"_hstream_change": "truncate"}}]);
    server.post_json("w", "/v1/streams/events/records", &records).await;
    assert!(server.try_http("r", "POST /v1/streams/events/records", &records.to_string()).await.is_err());
    let expected = [
        r#"token="app" operation=insert_rows resource="t" outcome=Ok parameters={rows=1}"#,
        r#"token="app" operation=truncate_table resource="t" outcome=Ok parameters={rows=1}"#,
        r#"token="app" operation=delete_rows resource="t" outcome=Ok parameters={keys=2}"#,
        r#"token="app" operation=update_rows resource="t" outcome=Ok parameters={rows=0}"#,
        r#"token="reader" operation=delete_rows resource="t" outcome=PermissionDenied parameters={keys=2}"#,
        r#"token="other" operation=delete_rows resource="t" outcome=PermissionDenied parameters={}"#,
        r#"token="reader" operation=insert_rows resource="t" outcome=PermissionDenied parameters={}"#,
        r#"token="app" operation=truncate_table resource="t" outcome=Ok parameters={}"#,
        r#"token="reader" operation=append resource="t" outcome=PermissionDenied parameters={}"#,
        r#"token="app" operation=truncate_table resource="events" outcome=Ok parameters={}"#,
        r#"token="reader" operation=append resource="events" outcome=PermissionDenied parameters={}"#,
    ];
    assert_eq!(lines_so_far(&address(&server), || server.logged(AUDIT)).await[setup.len()..], expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn audit_lines_omit_connector_configuration() {
    let server = Server::start("");
    let admin = server.client(ADMIN).await;
    let create = server.create_sink("export", "s");
    run(&admin, &["CREATE STREAM s;", &create, &create]).await;
    admin.create_query("misplaced", &create).await.unwrap_err();
    let config = json!({"stream": "s", "config": {"file": server.sink_file("other")}}).to_string();
    admin.alter_connector_config("export", &config).await.unwrap();
    let expected = [
        r#"token="admin" operation=create_connector resource="export" outcome=Ok parameters={type=SINK target=fixture}"#,
        r#"token="admin" operation=create_connector resource="export" outcome=Ok parameters={type=SINK target=fixture}"#,
        r#"token="admin" operation=create_query resource="misplaced" outcome=FailedPrecondition parameters={}"#,
        r#"token="admin" operation=alter_connector resource="export" outcome=Ok parameters={}"#,
    ];
    assert_eq!(lines_so_far(&address(&server), || server.logged(AUDIT)).await[1..], expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_that_a_trim_removes_unread_leave_a_warning() {
    let server = Server::start("");
    let admin = server.client(ADMIN).await;
    run(&admin, &["CREATE STREAM s;"]).await;
    admin.create_subscription("jobs", "s", SubscriptionOptions::new()).await.unwrap();
    let is_counted = async || {
        let metrics = server.http(ADMIN, "GET /metrics", "").await.rest().await;
        metrics.contains("hstream_subscription_removed_unread_records_total{").then_some(())
    };
    eventually("the node counts for the subscription", TIMEOUT, is_counted).await;
    run(&admin, &["INSERT INTO s (a) VALUES (1), (2), (3);"]).await;
    server.post_json(ADMIN, "/v1/streams/s/trim", &json!({"before": "latest"})).await;
    let line =
        eventually("the warning", TIMEOUT, async || server.logged("before the subscription").pop()).await;
    assert!(
        line.starts_with("[WARNING]") && line.ends_with(r#"subscription="jobs" stream="s" records=3"#),
        "{line}"
    );
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_forwarded_call_is_logged_once_by_the_node_that_runs_it() {
        let folder = tempfile::tempdir().unwrap();
        let (binary, log) = (env!("CARGO_BIN_EXE_hstream-server").into(), folder.path().join("log"));
        let flags = vec!["--http-port=none".into(), format!("--token={ADMIN} name=admin all")];
        let options = ServerOptions::new(folder.path().join("data"));
        let server = ServerProcess::start(&ServerOptions {
            binary,
            flags,
            nodes: 2,
            log: Some(log.clone()),
            ..options
        })
        .unwrap();
        let client = Client::builder().url(server.url()).auth_token(ADMIN).unwrap().connect().await.unwrap();
        run(&client, &["CREATE STREAM s;"]).await;
        let create = async || client.execute("CREATE STREAM copy AS SELECT * FROM s;", ()).await.ok();
        eventually("the cluster accepts queries", TIMEOUT, create).await;
        let addresses = Vec::from_iter(server.ports().iter().map(|port| format!("http://127.0.0.1:{port}")));
        for address in &addresses {
            for (sql, succeeds) in [("PAUSE QUERY copy;", true), ("DROP QUERY missing;", false)] {
                let outcome =
                    call(address, &path("ExecuteQuery"), CommandQuery { stmt_text: sql.into() }).await;
                assert_eq!(outcome.is_ok(), succeeds, "{sql} {outcome:?}");
            }
        }
        lines_so_far(&addresses[0], || logged(&log, AUDIT)).await;
        for operation in [
            r#"pause_query resource="copy" outcome=Ok"#,
            r#"delete_query resource="missing" outcome=NotFound"#,
        ] {
            let lines = logged(&log, &format!(r#"{AUDIT}token="admin" operation={operation}"#));
            assert_eq!(lines.len(), 2, "{lines:?}");
        }
        let paused = logged(&log, "operation=pause_query");
        let nodes = Vec::from_iter(
            paused.iter().map(|line| line.split_once("[node#").unwrap().1.split_once(CLIENT).unwrap().0),
        );
        assert_eq!(nodes[0], nodes[1]);
    }
}
