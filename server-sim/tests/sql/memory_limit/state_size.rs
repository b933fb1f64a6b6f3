//! Tables and queries that reach `--max-state-size`.

use super::{Cap, Server, TIMEOUT};
use hstream_testkit::eventually;
use hstreamdb::TaskState;
use serde_json::json;
use tempfile::TempDir;

const ROWS: u64 = 400;
const WIDE: &str = "CONCAT(u, REPEAT('x', 50000))";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_and_views_stop_at_the_state_size_and_continue_with_a_higher_one() {
    let folder = TempDir::new().unwrap();
    let server = Server::start(&folder, Cap::None, &["--max-state-size", "16MiB"]).await;
    server.run("CREATE STREAM big").await;
    server.run("CREATE TABLE t (u BIGINT PRIMARY KEY, w TEXT DEFAULT REPEAT('x', 50000))").await;
    server.run(&format!("CREATE VIEW grouped AS SELECT u, MAX({WIDE}) AS w FROM big GROUP BY u")).await;
    server.run(&format!("CREATE VIEW piped AS SELECT u, {WIDE} AS w FROM t")).await;
    server.append(0..ROWS, 0).await;
    let keys = Vec::from_iter((0..ROWS).map(|key| format!("({key})"))).join(", ");
    server.run(&format!("INSERT INTO t (u) VALUES {keys} WITH (WAIT = TRUE)")).await;

    let refusal = async || server.client.execute_query("INSERT INTO t (u) VALUES (0)").await.err();
    let error = eventually("the table is full", TIMEOUT, refusal).await.to_string();
    assert!(error.contains("16 MiB") && error.contains("--max-state-size"), "{error}");
    for view in ["grouped", "piped"] {
        server.wait_for_state(view, TaskState::Aborted).await;
    }
    server.process.kill().unwrap();

    let server = Server::start(&folder, Cap::None, &[]).await;
    let insert = format!("INSERT INTO t (u) VALUES ({ROWS})");
    eventually("the table grows", TIMEOUT, async || server.client.execute_query(&insert).await.ok()).await;
    for (view, rows) in [("grouped", ROWS), ("piped", ROWS + 1)] {
        server.run(&format!("RESUME QUERY {view}")).await;
        let count = format!("SELECT COUNT(*) AS n FROM {view}");
        let is_whole = async || (server.select(&count).await.ok()? == json!([{"n": rows}])).then_some(());
        eventually("the view has all rows", TIMEOUT, is_whole).await;
    }
}
