//! Tests of queries on the server program's HTTP port: REST calls, metrics and the console.

use crate::support::request::{Answer, Blocks, ask};
use crate::support::*;
use axum::http::Method;
use hstream_testkit::{ServerOptions, ServerProcess};
use serde_json::{Value, json};
use std::net::SocketAddr;

const LATE: &str = "CREATE STREAM late AS SELECT line, delay FROM rides WHERE delay > 300;";
/// The same with its default start.
const STORED: &str =
    "CREATE STREAM late AS SELECT line, delay FROM rides WHERE delay > 300 WITH (START = EARLIEST);";

struct Server {
    process: ServerProcess,
    http: SocketAddr,
    _dir: tempfile::TempDir,
}

impl Server {
    /// Starts a server with a stream `rides`.
    async fn start() -> Server {
        let binary = env!("CARGO_BIN_EXE_hstream-server").into();
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("log");
        let options = ServerOptions {
            binary,
            flags: vec!["--http-port".to_owned(), "0".to_owned()],
            log: Some(log.clone()),
            ..ServerOptions::new(dir.path().join("data"))
        };
        let process = ServerProcess::start(&options).unwrap();
        let mut http = None;
        poll("the log names the HTTP port", async || {
            let log = std::fs::read_to_string(&log).unwrap();
            let address =
                log.split("REST calls are at http://").nth(1).and_then(|rest| rest.split('/').next());
            http = address.map(|address| address.parse().unwrap());
            http.is_some()
        })
        .await;
        let server = Server { process, http: http.unwrap(), _dir: dir };
        server.sql("CREATE STREAM rides;").await;
        server
    }

    async fn ask(&self, method: Method, path: &str, body: &str) -> (u16, Value) {
        let Answer { status, body, .. } = ask(self.http, method, path, &[], body).await;
        let read = serde_json::from_str(&body).unwrap_or_else(|error| panic!("{path}: {body}: {error}"));
        (status.as_u16(), read)
    }

    async fn done(&self, method: Method, path: &str, body: &str) -> Value {
        let (status, answer) = self.ask(method, path, body).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    async fn get(&self, path: &str) -> Value {
        self.done(Method::GET, path, "").await
    }

    async fn sql(&self, text: &str) -> Value {
        self.done(Method::POST, "/v1/sql", text).await
    }

    /// Appends rides with these delays, and returns the ids of their records.
    async fn ride(&self, delays: &[i64]) -> Value {
        let rides = delays.iter().map(|delay| json!({"data": {"line": "U2", "delay": delay}}));
        let rides = Value::from_iter(rides).to_string();
        self.done(Method::POST, "/v1/streams/rides/records", &rides).await["ids"].clone()
    }

    async fn wait_for(&self, path: &str, expected: Value) {
        poll(&format!("{path} shows {expected}"), async || {
            let shown = self.get(path).await;
            expected.as_object().unwrap().iter().all(|(name, value)| shown[name] == *value)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_gives_plain_rows() {
    let server = Server::start().await;
    server.sql("CREATE VIEW worst AS SELECT line, MAX(delay) AS top FROM rides GROUP BY line;").await;
    server.ride(&[100, 410]).await;
    assert_eq!(server.sql("SELECT * FROM worst;").await, json!([{"line": "U2", "top": 410}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_is_made_paused_resumed_terminated_and_deleted() {
    let server = Server::start().await;
    let (post, delete) = (Method::POST, Method::DELETE);
    let made = server.done(post.clone(), "/v1/queries", &json!({"sql": LATE}).to_string()).await;
    let expected = json!({"name": "late", "sql": STORED, "sources": ["rides"], "result": "late", "status": "RUNNING",
        "trouble": null, "rows_read": 0, "rows_dropped": []});
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(made[name], *value, "{name}");
    }
    server.ride(&[100, 400, 500]).await;
    let text = server.done(post.clone(), "/v1/streams/rides/records", r#"{"data":"no ride"}"#).await;
    let (query, results) = ("/v1/queries/late", "/v1/streams/late/records");
    server.wait_for(query, json!({"rows_read": 4, "rows_written": 2, "rows_behind": 0})).await;
    let dropped = &server.get(query).await["rows_dropped"];
    assert_eq!((&dropped[0]["rows"], &dropped[0]["last"]), (&json!(1), &text["ids"][0]), "{dropped}");
    assert!(dropped[0]["reason"].is_string() && dropped[0]["why"].is_string(), "{dropped}");
    assert_eq!(server.get("/v1/queries").await[0]["name"], "late");

    server.done(post.clone(), "/v1/queries/late/pause", "").await;
    server.ride(&[600]).await;
    server.wait_for(query, json!({"status": "PAUSED", "rows_written": 2, "rows_behind": 1})).await;
    let refused = server.ask(delete.clone(), "/v1/streams/rides", "").await;
    assert_eq!(refused.0, 409, "{}", refused.1);
    server.done(post.clone(), "/v1/queries/late/resume", "").await;
    server.wait_for(query, json!({"status": "RUNNING", "rows_written": 3, "rows_behind": 0})).await;
    let delays: Vec<Value> = server.get(results).await["records"]
        .as_array()
        .unwrap()
        .iter()
        .map(|record| record["data"]["delay"]["$numberLong"].clone())
        .collect();
    assert_eq!(delays, ["400", "500", "600"]);

    assert_eq!(server.ask(delete.clone(), query, "").await.0, 409, "it runs");
    server.done(post, "/v1/queries/late/terminate", "").await;
    server.wait_for(query, json!({"status": "TERMINATED"})).await;
    server.done(delete, query, "").await;
    assert_eq!(server.ask(Method::GET, query, "").await.0, 404);
    assert_eq!(server.get("/v1/queries").await, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_are_accepted_in_any_content_type_and_errors_are_specific() {
    let server = Server::start().await;
    let statement = "INSERT INTO rides (line, delay) VALUES ('U2', 410);";
    let form = ("content-type", "application/x-www-form-urlencoded");
    let json = json!({"sql": statement}).to_string();
    for (kind, body) in [
        (form, statement),
        (form, &json),
        (("content-type", "application/json"), &json),
        (("content-type", "text/plain; charset=utf-8"), statement),
        (("content-type", "application/sql"), statement),
    ] {
        let answer = ask(server.http, Method::POST, "/v1/sql", &[kind], body).await;
        assert_eq!(answer.headers["content-type"], "application/json");
        assert!(answer.body.starts_with(r#"[{"record_id":""#), "{kind:?}: {}", answer.body);
    }
    let named = json!({"name": "slow", "sql": "INSERT INTO rides2 SELECT line FROM rides;"}).to_string();
    for (path, body, status, code, said) in [
        ("/v1/sql", "SELECT line FRM rides EMIT CHANGES;", 400, 402, "<line 1, column "),
        ("/v1/sql", "SELECT line FROM none EMIT CHANGES;", 404, 200, "none"),
        ("/v1/sql", "SELECT line FROM none;", 404, 400, "no stream or view named none"),
        ("/v1/sql", "DROP STREAM none;", 404, 200, "none"),
        ("/v1/queries", r#"{"sql": "DROP STREAM rides;"}"#, 400, 400, "CREATE STREAM … AS SELECT"),
        ("/v1/queries", r#"{"sql": "CREATE STREAM"}"#, 400, 402, "<line 1, column "),
        ("/v1/queries", &named, 404, 200, "rides2"),
    ] {
        let (found, problem) = server.ask(Method::POST, path, body).await;
        let message = problem["message"].as_str().unwrap();
        assert_eq!((found, &problem["code"]), (status, &json!(code)), "{body}: {message}");
        assert!(message.contains(said), "{body}: {message}");
    }
    assert_eq!(server.sql("SELECT COUNT(*) AS n FROM rides;").await, json!([{"n": 5}]));
    let streams = server.sql("SHOW STREAMS;").await;
    assert_eq!(
        (&streams[0]["streams"][0]["streamName"], &streams[0]["streams"][1]),
        (&json!("rides"), &json!(null))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_stream_as_lines_until_disconnect_or_shutdown() {
    let server = Server::start().await;
    let reads = async || {
        let metrics = ask(server.http, Method::GET, "/metrics", &[], "").await.body;
        value(&metrics, r#"hstream_limit_used{limit="long_calls"}"#)
    };
    let sql = "SELECT line, delay, delay / 100.0 AS part FROM rides WHERE delay > 300 EMIT CHANGES;";
    let mut gone = Blocks::of(server.http, Method::POST, "/v1/sql", sql).await;
    let mut stays = Blocks::of(server.http, Method::POST, "/v1/sql", sql).await;
    for delay in [400_i64, 9_007_199_254_740_993] {
        server.ride(&[100]).await;
        server.sql(&format!("INSERT INTO rides (line, delay) VALUES ('U2', {delay});")).await;
        for reader in [&mut gone, &mut stays] {
            let line = reader.next().await.unwrap();
            let begin = format!(r#"{{"line":"U2","delay":{delay},"part":"#);
            assert!(line.starts_with(&begin) && line.ends_with("}\n"), "{line}");
        }
    }
    assert_eq!(reads().await, 2.0, "they are counted among the reads of the node");
    assert_eq!(server.get("/v1/queries").await, json!([]), "nothing is kept for them");
    drop(gone);
    poll("the read ends with its client", async || reads().await == 1.0).await;
    let earliest = "SELECT delay FROM rides WHERE delay = 400 EMIT CHANGES WITH (START = EARLIEST);";
    let mut earlier = Blocks::of(server.http, Method::POST, "/v1/sql", earliest).await;
    assert_eq!(earlier.next().await.unwrap(), "{\"delay\":400}\n");

    let stopping = tokio::task::spawn_blocking(move || server.process.stop().unwrap());
    let last: Value = serde_json::from_str(&stays.next().await.unwrap()).unwrap();
    assert_eq!(last["error"]["code"], 503, "{last}");
    assert_eq!(stays.next().await, None);
    stopping.await.unwrap();
}

/// The value of a sample in a page of metrics.
fn value(metrics: &str, sample: &str) -> f64 {
    let found = metrics.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' '));
    found.unwrap_or_else(|| panic!("{sample} is in\n{metrics}")).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_and_console_report_query_progress_and_dropped_records() {
    let server = Server::start().await;
    server.sql(LATE).await;
    server.ride(&[100, 400]).await;
    server.done(Method::POST, "/v1/streams/rides/records", r#"{"data":"no ride"}"#).await;
    server.wait_for("/console/queries/late", json!({"read": 3, "written": 1, "records_behind": 0})).await;
    let metrics = async || ask(server.http, Method::GET, "/metrics", &[], "").await.body;
    let reported = metrics().await;
    for (sample, expected) in [
        ("hstream_queries", 1.0),
        (r#"hstream_query_state{query="late",state="running"}"#, 1.0),
        (r#"hstream_query_state{query="late",state="aborted"}"#, 0.0),
        (r#"hstream_query_read_records_total{query="late"}"#, 3.0),
        (r#"hstream_query_written_records_total{query="late"}"#, 1.0),
        (r#"hstream_query_lag_records{query="late"}"#, 0.0),
        (r#"hstream_query_lag_seconds{query="late"}"#, 0.0),
        (r#"hstream_exporter_query_total_input_records{query_id="late",server_host="127.0.0.1"}"#, 3.0),
        (r#"hstream_exporter_query_total_execute_errors{query_id="late",server_host="127.0.0.1"}"#, 1.0),
    ] {
        assert_eq!(value(&reported, sample), expected, "{sample}");
    }
    assert!(reported.contains(r#"hstream_query_dropped_records_total{query="late",reason=""#), "{reported}");

    let list = server.get("/console/queries?filter=RIDES&sort=oldest_ms").await;
    assert_eq!((&list["total"], &list["rows"][0]["name"]), (&json!(1), &json!("late")), "{list}");
    let shown = server.get("/console/queries/late").await;
    assert_eq!((&shown["sql"], &shown["sources"]), (&json!(STORED), &json!(["rides"])));
    assert_eq!((&shown["dropped"], &shown["reasons"][0]["records"]), (&json!(1), &json!(1)));
    let last = format!("/console/records/{}", shown["reasons"][0]["last"].as_str().unwrap());
    assert_eq!(server.get(&last).await["text"], "no ride");

    // Deleting a query's output stream aborts the query.
    server.done(Method::DELETE, "/v1/streams/late?force=true", "").await;
    server.ride(&[500]).await;
    server.wait_for("/v1/queries/late", json!({"status": "ABORTED"})).await;
    let overview = server.get("/console/overview").await;
    let listed = server.get("/v1/findings").await;
    let aborted =
        listed["findings"].as_array().unwrap().iter().find(|one| one["code"] == "query_aborted").unwrap();
    assert_eq!((&overview["queries"], &aborted["subject"]), (&json!(1), &json!("late")));
    assert!(aborted["text"].as_str().unwrap().contains("result stream"), "{aborted}");
    assert_eq!(value(&metrics().await, r#"hstream_query_state{query="late",state="aborted"}"#), 1.0);
}
