//! Tests of `SELECT` over stored records.

use crate::sql::TIMEOUT;
use crate::sql::large_views::{start_cluster, through_another_node};
use crate::sql::results::all;
use crate::sql::unary_calls::{UnaryCalls, plain};
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_server::limits::Limits;
use hstream_testkit::eventually;
use hstreamdb::{
    Client, DeleteStreamOptions, Error, ErrorKind, Offset, Parameters, Record, RecordBatch, Rows,
};
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use hstreamdb_proto::api::{
    AppendRequest, BatchHStreamRecords, BatchedRecord, HStreamRecord, HStreamRecordHeader,
};
use prost::Message as _;
use serde_json::{Value, json};
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tempfile::TempDir;
use tonic::Code;

/// With [`WIDE`] bytes each, this many records exceed the buffers of the server and the client, and a unary response.
const MANY: u64 = 12_000;
const WIDE: usize = 4096;

async fn run(client: &Client, sql: &str) {
    client.execute(sql, ()).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
}

async fn select(client: &Client, sql: &str) -> Rows {
    client.select(sql, &Parameters::default()).await.unwrap_or_else(|error| panic!("{sql}: {error}"))
}

/// Returns the rows of a statement, and the number of records that it has read.
async fn scan(client: &Client, sql: &str) -> (Value, u64) {
    let mut rows = select(client, sql).await;
    (all(&mut rows).await, rows.progress().unwrap().records)
}

/// Reads to the end, and returns the number of rows.
async fn count(rows: &mut Rows) -> Result<u64, Error> {
    let mut count = 0;
    while let Some(batch) = rows.next_records().await? {
        count += batch.len() as u64;
    }
    Ok(count)
}

/// Returns the error of a statement, whether it comes before or after the first page.
async fn failure(client: &Client, sql: &str) -> Error {
    let read = async { count(&mut client.select(sql, &Parameters::default()).await?).await };
    read.await.expect_err(sql)
}

/// Appends one record for each number `n`, with the key `k{n % 8}` and a text of `width` bytes.
async fn fill(client: &Client, stream: &str, numbers: Range<u64>, width: usize) {
    let producer = client.producer(stream).build().await.unwrap();
    for first in numbers.clone().step_by(200) {
        let mut batch = RecordBatch::with_capacity(200, 0);
        for n in first..numbers.end.min(first + 200) {
            let text = format!("{n}{}", "x".repeat(width));
            batch.push_record(
                &Record::raw(format!(r#"{{"n":{n},"text":"{text}"}}"#)).with_key(format!("k{}", n % 8)),
            );
        }
        producer.append_many(batch).await.unwrap().await.into_result().unwrap();
    }
}

async fn scan_memory(server: &Server) -> u64 {
    let metrics = server.http(ADMIN, "GET /metrics", "").await.rest().await;
    let used =
        metrics.lines().find_map(|line| line.strip_prefix(r#"hstream_limit_used{limit="scan_memory"} "#));
    used.unwrap().parse().unwrap()
}

/// Returns a time after all earlier appends and before all later ones.
async fn next_millisecond() -> u128 {
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    let between = now() + 1;
    eventually("the clock advances", TIMEOUT, async || (now() > between).then_some(between)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_reads_stored_rows_in_order_of_append_time() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, "CREATE STREAM s WITH (SHARDS = 4)").await;
    assert_eq!(scan(&client, "SELECT COUNT(*) AS c FROM s").await, (json!([{"c": 0}]), 0));
    for n in 0..8 {
        fill(&client, "s", n..n + 1, 0).await;
        next_millisecond().await;
    }
    client.append("s", Record::raw("not JSON")).await.unwrap();
    run(&client, "INSERT INTO s (extra) VALUES (TRUE)").await;

    let (sql, expected) =
        ("SELECT n FROM s WHERE n % 2 = 1", json!([{"n": 1}, {"n": 3}, {"n": 5}, {"n": 7}]));
    let mut rows = select(&client, sql).await;
    assert_eq!((all(&mut rows).await, rows.is_push()), (expected.clone(), false));
    let (warnings, progress) = (rows.warnings(), rows.progress().unwrap());
    assert_eq!((warnings.len(), warnings[0].rows, progress.records, progress.total_records), (1, 1, 10, 10));
    let unary = UnaryCalls::connect(&server.url()).await;
    let wrapped = plain(unary.execute_query(sql).await.unwrap());
    assert_eq!(
        Value::from_iter(wrapped.as_array().unwrap().iter().map(|row| row["SELECTVIEW"].clone())),
        expected
    );
    let mut response = server.http(ADMIN, "POST /v1/sql", sql).await;
    assert!(response.header("hstream-warnings").unwrap().contains(&warnings[0].reason));
    assert_eq!(serde_json::from_str::<Value>(&response.rest().await).unwrap(), expected);
    let body = json!({"sql": "SELECT n FROM s WHERE n > 99", "warnings": true});
    let listed: Value =
        serde_json::from_str(&server.post_json(ADMIN, "/v1/sql", &body).await.rest().await).unwrap();
    assert_eq!(listed, json!([{"warnings": warnings}]));
    assert_eq!(unary.execute_view_query(sql).await.unwrap_err().code(), Code::NotFound);

    let mut rows = select(&client, "SELECT * FROM s").await;
    assert_eq!(
        (count(&mut rows).await.unwrap(), rows.columns()),
        (9, ["n", "text", "extra"].map(String::from).into())
    );
    assert_eq!(failure(&client, "SELECT * FROM nowhere").await.kind(), ErrorKind::NotFound);
    assert_eq!(scan(&client, "SELECT n FROM s LIMIT 0").await.0, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn query_on_streams_is_a_push_query_in_every_statement_form() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    for sql in
        ["CREATE STREAM s", "CREATE STREAM t", "CREATE VIEW v AS SELECT n, COUNT(*) AS c FROM t GROUP BY n"]
    {
        run(&client, sql).await;
    }
    fill(&client, "t", 0..10, 0).await;
    for (n, sql) in (1..).zip([
        "WITH big AS (SELECT n FROM s WHERE n > 0) SELECT n FROM big",
        "(SELECT n FROM s) UNION ALL (SELECT n FROM t WHERE n < 0)",
        "SELECT n FROM (SELECT n FROM s)",
        "SELECT s.n AS n FROM s JOIN v ON s.n = v.n",
        "SELECT a.n AS n FROM s AS a JOIN s AS b ON a.n = b.n WITHIN (INTERVAL 1 HOUR)",
    ]) {
        let mut rows = client.query(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
        assert!(rows.is_push(), "{sql}");
        fill(&client, "s", n..n + 1, 0).await;
        let first = tokio::time::timeout(TIMEOUT, rows.next()).await.expect(sql).unwrap().unwrap();
        assert_eq!(first["n"], n, "{sql}");
        rows.close().await.unwrap();
    }
    for (sql, advice) in [
        ("SELECT n FROM s LIMIT 3", "client.select"),
        ("SELECT n FROM s ORDER BY n", "client.select"),
        ("SELECT s.n FROM s JOIN t ON s.n = t.n", "WITHIN"),
    ] {
        let error = client.query(sql).await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidArgument && error.to_string().contains(advice), "{error}");
    }
    let mut views =
        client.query("SELECT COUNT(*) AS c FROM v AS a JOIN v AS b ON a.n = b.n + 1").await.unwrap();
    assert_eq!((all(&mut views).await, views.is_push()), (json!([{"c": 9}]), false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_and_key_conditions_prune_the_scan_without_losing_matches() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, "CREATE STREAM s WITH (SHARDS = 4)").await;
    fill(&client, "s", 0..80, 0).await;
    let from = next_millisecond().await;
    fill(&client, "s", 80..96, 0).await;
    let until = next_millisecond().await;
    fill(&client, "s", 96..160, 0).await;
    let time = |ms: u128| format!("TIMESTAMP '1970-01-01 00:00:00' + INTERVAL '{ms} milliseconds'");
    let sql = format!(
        "SELECT MIN(n) AS a, MAX(n) AS b FROM s WHERE @time >= {} AND @time < {}",
        time(from),
        time(until)
    );
    assert_eq!(scan(&client, &sql).await, (json!([{"a": 80, "b": 95}]), 16));

    let (sql, own) =
        ("SELECT COUNT(*) AS c FROM s WHERE @key = 'k1'", client.shard_for_key("s", "k1").await.unwrap().id);
    let mut in_shard = 0;
    for key in 0..8 {
        in_shard += 20 * u64::from(client.shard_for_key("s", &format!("k{key}")).await.unwrap().id == own);
    }
    // The first scan checks that the other shards have only their own keys.
    assert_eq!(scan(&client, sql).await, (json!([{"c": 20}]), 160));
    assert_eq!(scan(&client, sql).await, (json!([{"c": 20}]), in_shard));

    let other = client.list_shards("s").await.unwrap().into_iter().find(|shard| shard.id != own).unwrap().id;
    let header = HStreamRecordHeader { flag: 1, key: "k1".into(), ..Default::default() };
    let records = vec![HStreamRecord { header: Some(header), payload: r#"{"n":160}"#.into() }];
    let payload = BatchHStreamRecords { records }.encode_to_vec().into();
    let records = Some(BatchedRecord { batch_size: 1, payload, ..Default::default() });
    let mut request =
        tonic::Request::new(AppendRequest { stream_name: "s".into(), shard_id: other, records });
    request.metadata_mut().insert("authorization", format!("Basic {ADMIN}").parse().unwrap());
    let channel = tonic::transport::Endpoint::new(server.url().replace("hstream://", "http://")).unwrap();
    HStreamApiClient::new(channel.connect().await.unwrap()).append(request).await.unwrap();
    for _ in 0..2 {
        assert_eq!(scan(&client, sql).await, (json!([{"c": 21}]), in_shard + 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_scan_streams_ends_at_its_tail_and_stops_with_its_caller() {
    let server = Server::start("board read:s\n");
    let client = server.client(ADMIN).await;
    run(&client, "CREATE STREAM s").await;
    run(&client, "CREATE STREAM t").await;
    fill(&client, "s", 0..MANY * 2 / 3, WIDE).await;
    let last_third = Offset::Timestamp(next_millisecond().await.try_into().unwrap());
    fill(&client, "s", MANY * 2 / 3..MANY, WIDE).await;
    let is_released = async || (scan_memory(&server).await == 0).then_some(());

    let (first, read) = scan(&client, "SELECT n FROM s LIMIT 2").await;
    assert!(first == json!([{"n": 0}, {"n": 1}]) && read <= 400, "{first} after {read} records");
    let error = UnaryCalls::connect(&server.url()).await.execute_query("SELECT * FROM s").await.unwrap_err();
    assert!(error.message().contains("exceeds 30 MiB"), "{error}");
    let text =
        server.http(ADMIN, "POST /v1/sql", "SELECT n, LEFT(text, 99) AS text FROM s").await.rest().await;
    assert_eq!(serde_json::from_str::<Vec<Value>>(&text).unwrap().len() as u64, MANY);
    eventually("the finished scans are released", TIMEOUT, is_released).await;

    // An unread scan waits, delays no append, and does not see the new records.
    let mut unread = select(&client, "SELECT * FROM s").await;
    fill(&client, "s", MANY..MANY + 5, 0).await;
    let progress = unread.progress().unwrap();
    assert!(
        progress.records < MANY && progress.total_records == MANY && scan_memory(&server).await > 0,
        "{progress:?}"
    );
    assert_eq!(count(&mut unread).await.unwrap(), MANY);

    drop(select(&client, "SELECT * FROM s").await);
    eventually("the dropped scan is released", TIMEOUT, is_released).await;
    // This join finds no row for minutes.
    let endless = "SELECT a.n FROM (SELECT n FROM s) AS a, (SELECT n FROM s) AS b, (SELECT n FROM s) AS c WHERE a.n + b.n + c.n < 0";
    let silent = select(&client, endless).await;
    eventually("progress arrives without rows", TIMEOUT, async || {
        (silent.progress()?.records > 0).then_some(())
    })
    .await;
    assert!(scan_memory(&server).await > 0);
    silent.close().await.unwrap();
    eventually("the closed scan is released", TIMEOUT, is_released).await;
    let is_running = async || (scan_memory(&server).await > 0).then_some(());
    tokio::select! {
        _ = server.http(ADMIN, "POST /v1/sql", endless) => panic!("the join has ended"),
        () = eventually("the REST scan runs", TIMEOUT, is_running) => {}
    }
    eventually("the scan of a closed connection is released", TIMEOUT, is_released).await;

    let board = server.client("board").await;
    for sql in
        ["SELECT * FROM t", "SELECT * FROM s WHERE n < 0 UNION ALL SELECT * FROM t", "SELECT * FROM nowhere"]
    {
        assert_eq!(failure(&board, sql).await.kind(), ErrorKind::PermissionDenied, "{sql}");
    }
    let mut forbidden = select(&board, "SELECT * FROM s").await;
    server.set_tokens("board read:elsewhere\n");
    eventually("the forbidden scan is released", TIMEOUT, is_released).await;
    assert_eq!(count(&mut forbidden).await.unwrap_err().kind(), ErrorKind::PermissionDenied);

    // Larger rows fill the buffers sooner, so both scans wait before the records that are removed.
    let mut trimmed = select(&client, "SELECT text, text AS again FROM s").await;
    let mut deleted = select(&client, "SELECT REPEAT(text, 16) FROM s").await;
    client.trim_stream("s", last_third).await.unwrap();
    assert!(count(&mut trimmed).await.unwrap() < MANY);
    assert_eq!(trimmed.warnings().iter().map(|warning| &warning.reason[..]).collect::<Vec<_>>(), ["gone"]);
    client.delete_stream("s", DeleteStreamOptions::default()).await.unwrap();
    let error = count(&mut deleted).await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::NotFound && error.to_string().contains("stream s was deleted"),
        "{error}"
    );
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_scan_has_a_memory_limit_and_reads_views_of_other_nodes() {
        let folder = TempDir::new().unwrap();
        let limits = Limits { response_memory: 2 << 20, stall: Duration::from_secs(2), ..Limits::default() };
        let cluster = start_cluster(&folder, limits).await;
        let client = Client::connect(&cluster.url()).await.unwrap();
        for sql in [
            "CREATE STREAM s WITH (SHARDS = 3)",
            "CREATE STREAM t",
            "CREATE VIEW v AS SELECT n % 2 AS odd, COUNT(*) AS c FROM t GROUP BY n % 2",
        ] {
            run(&client, sql).await;
        }
        fill(&client, "s", 0..MANY / 2, WIDE).await;
        let error = failure(&client, "SELECT text FROM s ORDER BY text").await;
        assert!(
            error.kind() == ErrorKind::InvalidArgument && error.to_string().contains("16 MiB"),
            "{error}"
        );
        assert_eq!(scan(&client, "SELECT n FROM s ORDER BY text DESC LIMIT 1").await.0, json!([{"n": 9}]));

        let (owner, forwarded) = through_another_node(&cluster, &client).await;
        let sql = "SELECT s.n AS n, v.c AS c FROM s JOIN v ON s.n = v.odd ORDER BY n";
        for appended in [5, 10] {
            fill(&client, "t", appended - 5..appended, 0).await;
            let expected = json!([{"n": 0, "c": appended.div_ceil(2)}, {"n": 1, "c": appended / 2}]);
            assert_eq!(scan(&forwarded, sql).await.0, expected);
        }
        let expected = json!([{"n": 0, "c": 5}, {"n": 1, "c": 5}]);
        run(&client, "PAUSE QUERY v").await;
        let is_paused = async || {
            let mut rows = select(&forwarded, sql).await;
            assert_eq!(all(&mut rows).await, expected);
            rows.warnings().iter().any(|warning| warning.reason == "paused").then_some(())
        };
        eventually("the scan warns of the paused view", TIMEOUT, is_paused).await;
        cluster.kill(owner).await.unwrap();
        assert_eq!(scan(&forwarded, sql).await.0, expected);
        cluster.shutdown().await;
    }
}
