//! A table that reaches the memory limit.

use super::{Cap, SHORTAGE, Server, TIMEOUT, WIDE_PER_MIB, wide_view};
use crate::sql::unary_calls::UnaryCalls;
use hstream_testkit::eventually;
use hstreamdb::ErrorKind;
use hstreamdb::admin::TaskState;
use serde_json::json;
use tempfile::TempDir;

const CAP: Cap = Cap::Flag(128);
/// With a default of 100 kB in each, they need more than the limit.
const ROWS: u64 = 1500;

impl Server {
    /// Creates the table `big`, and stores more rows than it can apply. Returns the number that it has applied.
    async fn overfill(&self) -> u64 {
        self.run("CREATE TABLE big (u BIGINT PRIMARY KEY, w TEXT DEFAULT REPEAT('x', 100000))").await;
        self.run("INSERT INTO big (u) VALUES (0)").await;
        self.run("CREATE VIEW counted AS SELECT COUNT(*) AS n FROM big").await;
        self.run("PAUSE QUERY big").await;
        for first in (0..ROWS).step_by(30) {
            self.append(first..first + 30, 0).await;
        }
        self.run("RESUME QUERY big").await;
        let applied = self.count("big").await;
        assert!((100..ROWS).contains(&applied), "{applied} rows");
        applied
    }

    async fn count(&self, rows: &str) -> u64 {
        let count = async || self.select(&format!("SELECT COUNT(*) AS n FROM {rows}")).await.ok();
        eventually("the rows can be read", TIMEOUT, count).await[0]["n"].as_u64().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_table_refuses_growth_takes_deletions_and_loses_no_stored_row() {
    let folder = TempDir::new().unwrap();
    let server = Server::start(&folder, CAP, &[]).await;
    let applied = server.overfill().await;
    let refusal =
        async || server.client.execute("INSERT INTO big (u) VALUES (9) WITH (WAIT = FALSE)", ()).await.err();
    let error = eventually("growth is refused", TIMEOUT, refusal).await;
    assert!(error.kind() == ErrorKind::Overloaded && !error.may_have_been_applied(), "{error}");
    let error = server.client.execute("INSERT INTO big (u) VALUES (-1)", ()).await.unwrap_err();
    assert_eq!(error.code(), Some(450), "{error}");
    let unary = UnaryCalls::connect(&server.process.url()).await;
    for select in ["SELECT COUNT(*) FROM big", "SELECT n FROM counted"] {
        let error = unary.execute_query(select).await.unwrap_err();
        assert!(error.message().contains("without those changes, use client.select"), "{error}");
    }
    server.run("DROP VIEW counted").await;
    server.run("DELETE FROM big WHERE u = 1").await;
    server.run("DELETE FROM big WHERE u = 2 AND w <> '' WITH (WAIT = FALSE)").await;
    server.run("DELETE FROM big WHERE u BETWEEN 3 AND 4").await;
    // This row is not applied yet, so its deletion must be stored after it.
    server.run(&format!("DELETE FROM big WHERE u = {} WITH (WAIT = FALSE)", ROWS - 1)).await;
    assert_eq!(server.count(&format!("big WHERE u < {applied}")).await, applied - 4);
    server.process.kill().unwrap();

    let server = Server::start(&folder, CAP, &[]).await;
    assert_eq!(server.count(&format!("big WHERE u < {applied}")).await, applied - 4);
    server.run("ALTER TABLE big DROP COLUMN w").await;
    let is_whole = async || (server.count("big").await == ROWS - 5).then_some(());
    eventually("the waiting rows are applied", TIMEOUT, is_whole).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedules_leave_a_full_table_the_memory_to_restart() {
    let post = async |server: &Server, path: &str, body: &str| {
        let head = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        server.http(&format!("POST /v1/{path} HTTP/1.0\r\n{head}\r\n\r\n{body}")).await
    };
    let fill_schedule = async |server: &Server| {
        let is_full = async || {
            post(server, "subscriptions/jobs/fetch", r#"{"wait_ms": 200}"#).await;
            let metrics = server.http("GET /metrics HTTP/1.0\r\n\r\n").await;
            metrics.contains(r#"memory_full{subscription="jobs",stream="jobs"} 1"#).then_some(())
        };
        eventually("the schedule stops growing", TIMEOUT, is_full).await;
    };
    let folder = TempDir::new().unwrap();
    let server = Server::start(&folder, CAP, &[]).await;
    let applied = server.overfill().await;
    post(&server, "queues", r#"{"name": "jobs"}"#).await;
    // Without the table, one subscription has room for 157,000.
    let jobs = json!(vec![json!({"data": "", "delay_ms": 86_400_000}); 5000]).to_string();
    for _ in 0..30 {
        assert!(post(&server, "streams/jobs/records", &jobs).await.contains(r#""stored":5000"#));
    }
    fill_schedule(&server).await;
    server.process.kill().unwrap();

    let server = Server::start(&folder, CAP, &[]).await;
    fill_schedule(&server).await;
    server.run("DELETE FROM big WHERE u = 1").await;
    assert_eq!(server.count(&format!("big WHERE u < {applied}")).await, applied - 1);
}

mod extended {
    use super::*;

    const GROUPS: u64 = 15 * WIDE_PER_MIB;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "waits for the retry of a step"]
    async fn one_batch_that_expands_beyond_the_limit_leaves_a_full_table() {
        let folder = TempDir::new().unwrap();
        let server = Server::start(&folder, Cap::Data(256), &[]).await;
        server.run("CREATE TABLE big (u BIGINT PRIMARY KEY, w TEXT DEFAULT REPEAT('x', 100000))").await;
        server.append(0..2 * ROWS, 0).await;
        assert!((100..2 * ROWS).contains(&server.count("big").await));
        server.run("TRUNCATE big").await;
        assert_eq!(server.count("big").await, 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "waits for an eviction and for the delay before a view resumes"]
    async fn a_view_gives_way_to_a_table_and_resumes_after_a_truncation() {
        for is_record in [false, true] {
            let folder = TempDir::new().unwrap();
            let server = Server::start(&folder, CAP, &[]).await;
            server.run("CREATE STREAM s").await;
            server.run(&wide_view().replace("FROM big", "FROM s")).await;
            let values = Vec::from_iter((0..GROUPS).map(|u| format!("({u})"))).join(", ");
            server.run(&format!("INSERT INTO s (u) VALUES {values}")).await;
            server.wait_for_groups(GROUPS).await;
            server.overfill().await;
            server.wait_for_state("v", TaskState::Aborted).await;
            let error = server.select("SELECT n FROM v").await.unwrap_err().to_string();
            assert!(error.contains(SHORTAGE), "{error}");
            match is_record {
                true => drop(
                    server.post("application/x-ndjson", r#"{"data":{"_hstream_change":"truncate"}}"#).await,
                ),
                false => server.run("TRUNCATE big").await,
            }
            server.wait_for_state("v", TaskState::Running).await;
            server.wait_for_groups(GROUPS).await;
            server.run("INSERT INTO big (u) VALUES (7)").await;
            assert_eq!(server.select("SELECT u FROM big").await.unwrap(), json!([{"u": 7}]));
        }
    }
}
