//! Tests of our client's push queries: visibility, cleanup, and their rows when servers fail.

use crate::sql::TIMEOUT;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::NodeConfig;
use hstream_testkit::nats::Nats;
use hstream_testkit::{Port, ServerOptions, ServerProcess, Store, sample};
use hstreamdb::{Client, DeleteStreamOptions, ErrorKind, Record, RecordBatch, Rows, StreamOptions};
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

async fn append(client: &Client, stream: &str, numbers: Range<u64>) {
    let mut batch = RecordBatch::with_capacity(100, 4096);
    for n in numbers {
        batch.push_record(&Record::hrecord_json(&json!({"n": n}).to_string()).unwrap());
    }
    let producer = client.producer(stream).build().await.unwrap();
    producer.append_many(batch).await.unwrap().await.into_result().unwrap();
}

/// Asserts that the next rows are exactly these numbers.
async fn expect(rows: &mut Rows, numbers: Range<u64>) {
    for n in numbers {
        let row = timeout(TIMEOUT, rows.next()).await.unwrap_or_else(|_| panic!("row {n} does not come"));
        assert_eq!(row.unwrap().unwrap()["n"], n);
    }
}

pub async fn push_queries(server: &Server) -> u32 {
    let metrics = server.http(ADMIN, "GET /metrics", "").await.rest().await;
    metrics.lines().find_map(|line| line.strip_prefix("hstream_push_queries ")).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_runs_a_push_query_that_no_other_token_sees() {
    let server = Server::start("board read:orders\n");
    let (admin, reader) = (server.client(ADMIN).await, server.client("board").await);
    admin.execute("CREATE STREAM orders;", ()).await.unwrap();
    let mut rows = reader.query("SELECT n FROM orders WHERE n < 100 EMIT CHANGES;").await.unwrap();
    append(&admin, "orders", 0..3).await;
    expect(&mut rows, 0..3).await;

    assert_eq!(push_queries(&server).await, 1);
    assert_eq!(admin.list_streams().await.unwrap().len(), 1);
    assert!(
        admin.list_queries().await.unwrap().is_empty()
            && admin.list_subscriptions().await.unwrap().is_empty()
    );
    let refused = admin.delete_stream("orders", DeleteStreamOptions::new()).await.unwrap_err();
    assert!(refused.to_string().contains("an open push query reads it"), "{refused}");

    rows.close().await.unwrap();
    assert_eq!(push_queries(&server).await, 0);
    admin.delete_stream("orders", DeleteStreamOptions::new()).await.unwrap();

    let wrong = reader.query("SELECT n FORM orders").await.unwrap_err();
    assert!(
        wrong.kind() == ErrorKind::InvalidArgument && wrong.to_string().contains("<line 1, column 1"),
        "{wrong}"
    );
    assert_eq!(reader.query("SELECT n FROM orders").await.unwrap_err().kind(), ErrorKind::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_the_client_removes_dropped_and_cancelled_queries() {
    let server = Server::start("");
    let (admin, client) = (server.client(ADMIN).await, server.client(ADMIN).await);
    admin.execute("CREATE STREAM orders;", ()).await.unwrap();
    let open = client.query("SELECT n FROM orders").await.unwrap();
    for round in 0..40 {
        drop(timeout(Duration::from_micros(round * 500), client.query("SELECT n FROM orders")).await);
    }
    drop(client.query("SELECT n FROM orders").await.unwrap());
    client.close(TIMEOUT).await.unwrap();
    assert_eq!(push_queries(&server).await, 0);
    admin.delete_stream("orders", DeleteStreamOptions::new()).await.unwrap();
    drop(open);
}

/// The server trims received rows every two seconds. In every second round, the trim precedes the kill. The restarted
/// query must not treat the trimmed results as unwritten.
async fn rows_continue_through_kills(store: Store) {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let options = ServerOptions {
        binary: env!("CARGO_BIN_EXE_hstream-server").into(),
        port: port.number(),
        store,
        flags: vec!["--http-port".into(), "none".into()],
        ..ServerOptions::new(folder.path())
    };
    let mut server = ServerProcess::start(&options).unwrap();
    let client = Client::connect(&server.url()).await.unwrap();
    client.create_stream("orders", StreamOptions::new().shard_count(1)).await.unwrap();
    let mut rows = client.query("SELECT n FROM orders").await.unwrap();
    let mut counts = client.query("SELECT k, COUNT(*) AS n FROM orders GROUP BY k").await.unwrap();
    let rounds = sample::some_or_all(3, 20);
    for round in 0..rounds {
        let first = round * 100;
        append(&client, "orders", first..first + 50).await;
        expect(&mut rows, first..first + 50).await;
        if round % 2 == 0 {
            // Wait for the trim. No row may arrive meanwhile.
            assert!(timeout(Duration::from_millis(2500), rows.next()).await.is_err());
        } else {
            append(&client, "orders", first + 50..first + 75).await;
        }
        server.kill().unwrap();
        server = ServerProcess::start(&options).unwrap();
        append(&client, "orders", first + if round % 2 == 0 { 50 } else { 75 }..first + 100).await;
        expect(&mut rows, first + 50..first + 100).await;
    }
    let mut last = 0;
    while last < rounds * 100 {
        let count = timeout(TIMEOUT, counts.next()).await.unwrap().unwrap().unwrap()["n"].as_u64().unwrap();
        assert!(count > last && count <= rounds * 100, "{count} after {last}");
        last = count;
    }
    client.close(TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_continue_without_gaps_or_duplicates_when_the_server_is_killed() {
    rows_continue_through_kills(Store::Embedded).await;
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn rows_continue_without_gaps_or_duplicates_when_a_node_over_nats_is_killed() {
        let url = Nats::shared().unwrap().store_url(&format!("push_{}", std::process::id()));
        rows_continue_through_kills(Store::At(url)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn rows_continue_and_the_query_is_removed_after_any_node_fails() {
        let folder = TempDir::new().unwrap();
        let data_dir = folder.path().to_owned();
        let config = NodeConfig { port: 0, internal_port: 0, data_dir, ..NodeConfig::default() };
        let cluster = TestCluster::builder().config(config).auto_init(true).nodes(3).start().await.unwrap();
        let client = Client::connect(&cluster.url()).await.unwrap();
        client.create_stream("orders", StreamOptions::new().shard_count(1)).await.unwrap();
        let mut rows = client.query("SELECT n FROM orders").await.unwrap();
        for node in 1..=3 {
            let first = u64::from(node - 1) * 20;
            append(&client, "orders", first..first + 10).await;
            cluster.kill(node).await.unwrap();
            append(&client, "orders", first + 10..first + 20).await;
            expect(&mut rows, first..first + 20).await;
            cluster.restart(node).await.unwrap();
            cluster.await_ready(TIMEOUT).await.unwrap();
        }
        rows.close().await.unwrap();
        client.delete_stream("orders", DeleteStreamOptions::new()).await.unwrap();
        client.close(TIMEOUT).await.unwrap();
        cluster.shutdown().await;
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "takes five minutes"]
    async fn idle_and_unread_queries_outlast_their_expiry_time_and_a_restart() {
        let (folder, port) = (TempDir::new().unwrap(), Port::keep());
        let server = crate::sql::start(folder.path(), port.number());
        let client = Client::connect(&server.url()).await.unwrap();
        for stream in ["quiet", "busy"] {
            client.create_stream(stream, StreamOptions::new().shard_count(1)).await.unwrap();
        }
        let reader = client.stream_reader("quiet").open().await.unwrap();
        let mut idle = client.query("SELECT n FROM quiet").await.unwrap();
        let mut unread = client.query("SELECT n FROM busy").await.unwrap();
        // Append more batches than the client prefetches, so that it stops reading its connection.
        let mut witness = client.query("SELECT n FROM busy").await.unwrap();
        for n in 0..150 {
            append(&client, "busy", n..n + 1).await;
            expect(&mut witness, n..n + 1).await;
        }
        // Wait longer than the client's reconnect timeout: idle time must not count as an outage.
        assert!(timeout(Duration::from_secs(65), idle.next()).await.is_err());
        server.kill().unwrap();
        let _server = crate::sql::start(folder.path(), port.number());
        assert!(timeout(Duration::from_secs(250), idle.next()).await.is_err());

        append(&client, "quiet", 0..1).await;
        append(&client, "busy", 150..151).await;
        expect(&mut idle, 0..1).await;
        expect(&mut unread, 0..151).await;
        let read = timeout(TIMEOUT, reader.next_batch()).await.unwrap().unwrap().unwrap();
        assert_eq!(read.records().unwrap()[0].deserialize::<Value>().unwrap(), json!({"n": 0}));
    }
}
