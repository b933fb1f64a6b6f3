//! Tests of server processes with little memory.

mod full_tables;
mod many_readers;
mod moves;
mod rebuilds;
mod state_size;

use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use hstream_testkit::{Port, ServerProcess, Store, eventually};
use hstreamdb::admin::TaskState;
use hstreamdb::{Client, ErrorKind, Parameters, Record, RecordBatch};
use serde_json::{Value, json};
use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Twice the usual deadline, because one wait covers the work on hundreds of MiB.
const TIMEOUT: Duration = crate::sql::TIMEOUT.saturating_mul(2);
/// A value of 4 kB for each record. The records stay small, so that a debug build fills its memory quickly.
const WIDE: &str = "CONCAT(u, REPEAT('x', 4000))";
const WIDE_PER_MIB: u64 = 262;
const SHORTAGE: &str = "needs more memory than the node has left";

/// A memory limit in MiB.
#[derive(Debug, Clone, Copy)]
enum Cap {
    None,
    Data(u64),
    AddressSpace(u64),
    Flag(u64),
}

struct Server {
    process: ServerProcess,
    client: Client,
    http: Port,
}

impl Server {
    async fn start(folder: &TempDir, cap: Cap, flags: &[&str]) -> Server {
        Server::start_on(&Store::default(), folder, cap, flags).await
    }

    async fn start_on(store: &Store, folder: &TempDir, cap: Cap, flags: &[&str]) -> Server {
        let prelude = match cap {
            Cap::None => "true".to_owned(),
            Cap::Data(mib) => format!("ulimit -d {}", mib << 10),
            Cap::AddressSpace(mib) => format!("ulimit -v {}", mib << 10),
            Cap::Flag(mib) => format!("export HSTREAM_MEMORY_LIMIT={mib}MiB"),
        };
        let mut command = Command::new("sh");
        command.args([
            "-c",
            &format!(r#"{prelude} && exec "$0" "$@""#),
            env!("CARGO_BIN_EXE_hstream-server"),
        ]);
        match store.url(folder.path()).unwrap() {
            Some(url) => command.arg("--store").arg(url),
            None => command.arg("--data-dir").arg(folder.path()),
        };

        let http = Port::keep();
        command.args(["--port", "0", "--http-port", &http.number().to_string()]).args(flags);
        let process = ServerProcess::start_command(command).unwrap_or_else(|error| panic!("{error:#}"));
        let client =
            Client::builder().url(process.url()).statement_timeout(hstream_testkit::HANG_TIMEOUT).unwrap();
        let client = client.connect().await.unwrap();
        Server { process, client, http }
    }

    /// Starts a server with the stream `big`, and with a small view of another stream.
    async fn create(folder: &TempDir, cap: Cap) -> Server {
        let server = Server::start(folder, cap, &[]).await;
        for sql in [
            "CREATE STREAM big",
            "CREATE STREAM other",
            "CREATE VIEW small AS SELECT k, COUNT(*) AS n FROM other GROUP BY k",
        ] {
            server.run(sql).await;
        }
        server
    }

    async fn run(&self, sql: &str) {
        self.client.execute(sql, ()).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    }

    /// Appends records with a distinct `u`, and a text `t` of this length.
    async fn append(&self, numbers: Range<u64>, width: usize) {
        let (producer, text) = (self.client.producer("big").build().await.unwrap(), "t".repeat(width));
        for first in numbers.clone().step_by(5000) {
            let mut batch = RecordBatch::with_capacity(5000, 0);
            for number in first..numbers.end.min(first + 5000) {
                batch.push_record(&Record::raw(format!(r#"{{"u":{number},"t":"{text}"}}"#)));
            }
            producer.append_many(batch).await.unwrap().await.into_result().unwrap();
        }
    }

    /// Appends over HTTP, and returns the response.
    async fn post(&self, kind: &str, body: &str) -> String {
        let head = format!(
            "POST /v1/streams/big/records HTTP/1.0\r\ncontent-type: {kind}\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        self.http(&(head + body)).await
    }

    async fn http(&self, request: &str) -> String {
        let mut socket = TcpStream::connect(("127.0.0.1", self.http.number())).await.unwrap();
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).await.unwrap();
        response
    }

    async fn select(&self, sql: &str) -> Result<Value, hstreamdb::Error> {
        let (mut rows, mut all) = (self.client.select(sql, &Parameters::default()).await?, Vec::new());
        while let Some(row) = rows.next().await? {
            all.push(row);
        }
        Ok(json!(all))
    }

    async fn assert_refused(&self, sql: &str) {
        let error = self.select(sql).await.expect_err(sql);
        assert!(
            error.kind() == ErrorKind::InvalidArgument && error.to_string().contains("memory"),
            "{sql}: {error}"
        );
        let code = if error.to_string().contains(SHORTAGE) { 450 } else { 451 };
        assert_eq!(error.code(), Some(code), "{sql}: {error}");
    }

    /// Checks that an append reaches the small view.
    async fn assert_serves(&self) {
        static KEYS: AtomicU32 = AtomicU32::new(0);
        let key = KEYS.fetch_add(1, Ordering::Relaxed);
        self.run(&format!("INSERT INTO other (k) VALUES ({key})")).await;
        let rows = self.select(&format!("SELECT n FROM small WHERE k = {key}")).await;
        assert_eq!(rows.unwrap(), json!([{"n": 1}]));
    }

    /// Returns the id and the state of the query that maintains a view.
    async fn query_of(&self, view: &str) -> (String, TaskState) {
        let queries = self.client.list_queries().await.unwrap();
        queries.into_iter().find(|query| query.result == view).map(|query| (query.id, query.state)).unwrap()
    }

    async fn wait_for_state(&self, view: &str, state: TaskState) {
        let has_state = async || (self.query_of(view).await.1 == state).then_some(());
        eventually("the view's query has its state", TIMEOUT, has_state).await;
    }

    async fn wait_for_groups(&self, groups: u64) {
        let count = async || self.select("SELECT COUNT(*) AS n FROM v").await.ok();
        assert_eq!(eventually("the view can be read", TIMEOUT, count).await, json!([{"n": groups}]));
    }

    fn mebibytes(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        line.trim_end_matches("kB").trim().parse::<u64>().unwrap() >> 10
    }

    async fn wait_for_release(&self, max_mib: u64) {
        let is_released = async || (self.mebibytes("RssAnon:") <= max_mib).then_some(());
        eventually("the memory returns to the system", TIMEOUT, is_released).await;
    }

    async fn has_pressure(&self) -> bool {
        self.client.admin_command("server check").await.unwrap().contains("memory is short")
    }
}

fn wide_view() -> String {
    format!("CREATE VIEW v AS SELECT {WIDE} AS w, COUNT(*) AS n FROM big GROUP BY {WIDE}")
}

async fn large_statements_fail(cap: Cap, mib: u64) {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, cap).await;
    server.append(0..mib * WIDE_PER_MIB, 0).await;
    let wide = format!("(SELECT u, {WIDE} AS w FROM big)");
    for sql in [
        format!("SELECT {WIDE} AS w, COUNT(*) AS n FROM big GROUP BY {WIDE} ORDER BY n DESC LIMIT 3"),
        format!("SELECT {WIDE} AS w FROM big ORDER BY u DESC"),
        format!("SELECT a.w, b.w AS x FROM {wide} AS a JOIN {wide} AS b ON a.u = b.u WHERE a.w <> b.w"),
    ] {
        server.assert_refused(&sql).await;
        server.assert_serves().await;
    }
    // The memory of the failed statements is available again.
    let fitting =
        format!("SELECT COUNT(*) AS n FROM (SELECT DISTINCT {WIDE} AS w FROM big WHERE u < 5000) AS d");
    assert_eq!(server.select(&fitting).await.unwrap(), json!([{"n": 5000}]));
    assert!(server.mebibytes("VmHWM:") - server.mebibytes("RssFile:") < mib);
    server.wait_for_release(48).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_statements_fail_alone_under_256_mib() {
    large_statements_fail(Cap::Data(256), 256).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pressure_is_reported_before_a_view_fails_and_ends_when_it_is_dropped() {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, Cap::Data(256)).await;
    server.run(&wide_view()).await;
    let mut groups = 0;
    while !server.has_pressure().await {
        server.append(groups..groups + 2 * WIDE_PER_MIB, 0).await;
        groups += 2 * WIDE_PER_MIB;
        server.wait_for_groups(groups).await;
    }
    assert!(groups > 32 * WIDE_PER_MIB, "{groups} groups");
    server.assert_serves().await;
    server.run("DROP VIEW v").await;
    server.wait_for_release(40).await;
    assert!(!server.has_pressure().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_query_that_outgrows_the_limit_ends_with_the_reason() {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, Cap::Data(256)).await;
    let sql = format!("SELECT COUNT(*) AS n FROM big GROUP BY {WIDE} HAVING COUNT(*) > 1 EMIT CHANGES");
    let mut rows = server.client.query(&sql).await.unwrap();
    server.append(0..256 * WIDE_PER_MIB, 0).await;
    let error = tokio::time::timeout(TIMEOUT, rows.next()).await.unwrap().unwrap_err();
    assert!(error.to_string().contains(SHORTAGE) && !error.to_string().contains("resume the"), "{error}");
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sort_does_not_rely_on_the_gaps_that_a_failed_statement_leaves_in_the_heap() {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, Cap::Data(768)).await;
    server.append(0..400 * WIDE_PER_MIB, 0).await;
    server
        .assert_refused(&format!("SELECT COUNT(*) FROM (SELECT COUNT(*) AS n FROM big GROUP BY {WIDE}) AS g"))
        .await;
    server.assert_refused(&format!("SELECT {WIDE} AS w FROM big ORDER BY w")).await;
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_distinct_states_are_restored_or_refused() {
    let (folder, values) = (TempDir::new().unwrap(), 125 * WIDE_PER_MIB);
    let server = Server::create(&folder, Cap::None).await;
    server.run(&format!("CREATE VIEW v AS SELECT t, COUNT(DISTINCT {WIDE}) AS n FROM big GROUP BY t")).await;
    server.append(0..values, 0).await;
    server.wait_for_groups(1).await;
    server.process.kill().unwrap();

    let server = Server::start(&folder, Cap::Data(256), &[]).await;
    server.wait_for_state("v", TaskState::Aborted).await;
    let error = server.select("SELECT n FROM v").await.unwrap_err().to_string();
    assert!(error.contains(SHORTAGE), "{error}");
    let error =
        server.select("SELECT REPEAT(CONCAT(u, 'x'), 100000) FROM big").await.unwrap_err().to_string();
    assert!(error.contains("32 MiB, an eighth of the node's memory limit"), "{error}");
    let metrics = server.http("GET /metrics HTTP/1.0\r\n\r\n").await;
    assert!(metrics.contains("hstream_query_held_bytes{query=\"v\"} 0\n"), "{metrics}");
    server.assert_serves().await;
    server.process.kill().unwrap();

    let server = Server::start(&folder, Cap::Data(512), &[]).await;
    let read = async || server.select("SELECT n FROM v").await.ok();
    assert_eq!(eventually("the view can be read", TIMEOUT, read).await, json!([{"n": values}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flag_pauses_the_existing_queries_until_they_are_resumed() {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, Cap::None).await;
    server.assert_serves().await;
    server.process.kill().unwrap();

    let server = Server::start(&folder, Cap::None, &["--pause-queries"]).await;
    server.wait_for_state("small", TaskState::Paused).await;
    server.run("INSERT INTO other (k) VALUES ('later')").await;
    server.run("CREATE VIEW v AS SELECT u, COUNT(*) AS n FROM big GROUP BY u").await;
    server.append(0..3, 0).await;
    server.wait_for_groups(3).await;
    let count = async || server.select("SELECT COUNT(*) AS n FROM small").await.unwrap();
    assert_eq!(count().await, json!([{"n": 1}]));
    server.client.resume_query(&server.query_of("small").await.0).await.unwrap();
    assert_eq!(count().await, json!([{"n": 2}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_http_appends_wait_for_memory() {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, Cap::Data(128)).await;
    let records = vec![format!(r#"{{"data":"{}"}}"#, "t".repeat(100_000)); 30];
    let bodies = [
        ("application/x-ndjson", records.join("\n")),
        ("application/json", format!("[{}]", records.join(","))),
    ];
    let posts = bodies.iter().cycle().take(40).map(|(kind, body)| server.post(kind, body));
    for response in join_all(posts).await {
        // On a busy machine, a request can exceed its wait.
        assert!(response.contains(r#""stored":30"#) || response.contains(" 429 "), "{response}");
    }
    server.assert_serves().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_http_reads_wait_for_memory() {
    let folder = TempDir::new().unwrap();
    let server = Server::create(&folder, Cap::Data(192)).await;
    server.append(0..400, 50_000).await;
    let open = async |limit: u64| {
        let mut socket = TcpStream::connect(("127.0.0.1", server.http.number())).await.unwrap();
        let head = format!(
            "GET /v1/streams/big/records?limit={limit} HTTP/1.0\r\naccept: application/x-ndjson\r\n\r\n"
        );
        socket.write_all(head.as_bytes()).await.unwrap();
        socket
    };
    let mut stalled = Vec::new();
    for _ in 0..100 {
        stalled.push(open(400).await);
    }
    // An eighth of the limit admits eight reads. Each has received a message when its first record arrives.
    let started = stalled.iter_mut().map(async |socket| socket.read_exact(&mut [0; 1000]).await.unwrap());
    assert_eq!(started.collect::<FuturesUnordered<_>>().take(8).count().await, 8);
    server.assert_serves().await;
    drop(stalled);
    let mut response = String::new();
    open(50).await.read_to_string(&mut response).await.unwrap();
    assert_eq!(response.split_once("\r\n\r\n").unwrap().1.lines().count(), 50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_limit_does_not_shorten_the_series_that_a_select_can_aggregate() {
    let folder = TempDir::new().unwrap();
    let server = Server::start(&folder, Cap::Flag(256), &[]).await;
    // Wide rows take as many steps as a long series, in less time.
    let sql = "SELECT COUNT(t) = 8000 AS is_whole FROM (VALUES (REPEAT('x', 16000))) w(t), GENERATE_SERIES(1, LENGTH(t) / 2)";
    let rows = server.select(sql).await;
    assert_eq!(rows.unwrap(), json!([{"is_whole": true}]));
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "the full size of the test under 256 MiB"]
    async fn large_statements_fail_alone_under_768_mib() {
        large_statements_fail(Cap::Data(768), 768).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "repeats the test under 256 MiB with other kinds of limits"]
    async fn large_statements_fail_alone_under_a_setting_or_a_limit_on_the_address_space() {
        large_statements_fail(Cap::Flag(256), 256).await;
        large_statements_fail(Cap::AddressSpace(512), 512).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "restores 200 MiB three times"]
    async fn a_view_that_does_not_fit_can_be_resumed_with_more_memory_and_dropped_with_less() {
        let (folder, groups) = (TempDir::new().unwrap(), 200 * WIDE_PER_MIB);
        let server = Server::create(&folder, Cap::Data(256)).await;
        server.run(&wide_view()).await;
        server.append(0..groups, 0).await;
        server.wait_for_state("v", TaskState::Aborted).await;
        server.assert_serves().await;
        server.process.kill().unwrap();

        let server = Server::start(&folder, Cap::Data(768), &[]).await;
        server.client.resume_query(&server.query_of("v").await.0).await.unwrap();
        server.wait_for_groups(groups).await;
        server.process.kill().unwrap();

        // The state that ran under a limit is restored under it.
        let server = Server::start(&folder, Cap::Data(768), &[]).await;
        server.wait_for_groups(groups).await;
        server.process.kill().unwrap();

        let server = Server::start(&folder, Cap::Data(256), &[]).await;
        server.wait_for_state("v", TaskState::Aborted).await;
        let queries = server.http("GET /v1/queries HTTP/1.0\r\n\r\n").await;
        assert!(queries.contains("the query resumes when a node has room"), "{queries}");
        let error = server.select("SELECT COUNT(*) AS n FROM v").await.unwrap_err().to_string();
        assert!(error.contains(SHORTAGE) && error.contains("256 MiB (from RLIMIT_DATA)"), "{error}");
        server.assert_serves().await;
        server.run("DROP VIEW v").await;
        server.assert_serves().await;
    }

    mod alone {
        use super::*;

        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        #[ignore = "takes minutes"]
        async fn two_million_groups_never_end_the_server() {
            const GROUPS: u64 = 2_000_000;
            const GROUPING: &str = "SELECT u, t, COUNT(*) AS n FROM big GROUP BY u, t";
            let (folder, top) = (TempDir::new().unwrap(), format!("{GROUPING} ORDER BY n DESC LIMIT 3"));
            let server = Server::create(&folder, Cap::None).await;
            server.run(&format!("CREATE VIEW v AS {GROUPING}")).await;
            server.append(0..GROUPS, 100).await;
            server.wait_for_groups(GROUPS).await;
            let before = server.mebibytes("RssAnon:");
            assert_eq!(server.select(&top).await.unwrap().as_array().unwrap().len(), 3);
            server.wait_for_release(before + 256).await;
            server.process.kill().unwrap();

            for mib in [768, 256] {
                let server = Server::start(&folder, Cap::Data(mib), &[]).await;
                // The view may or may not fit in the larger limit.
                let is_settled = async || {
                    let is_read = server.select("SELECT n FROM v WHERE u = 0").await.is_ok();
                    (is_read || server.query_of("v").await.1 == TaskState::Aborted).then_some(())
                };
                eventually("the view is restored or has failed", 3 * TIMEOUT, is_settled).await;
                if let Err(error) = server.select(&top).await {
                    assert!(error.to_string().contains(SHORTAGE), "{error}");
                }
                server.assert_serves().await;
                if mib == 256 {
                    server.run("DROP VIEW v").await;
                    server.assert_refused(&top).await;
                    server.wait_for_release(64).await;
                }
            }
        }
    }
}
