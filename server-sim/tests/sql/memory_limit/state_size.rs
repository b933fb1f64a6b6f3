//! Tables and queries that reach `--max-state-size`.

use super::{Cap, Server, TIMEOUT};
use hstream_testkit::eventually;
use hstreamdb::admin::TaskState;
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
    server.run(&format!("INSERT INTO t (u) VALUES {keys}")).await;

    let refusal =
        async || server.client.execute("INSERT INTO t (u) VALUES (0) WITH (WAIT = FALSE)", ()).await.err();
    let error = eventually("the table is full", TIMEOUT, refusal).await.to_string();
    assert!(error.contains("16 MiB") && error.contains("--max-state-size"), "{error}");
    for view in ["grouped", "piped"] {
        server.wait_for_state(view, TaskState::Aborted).await;
    }
    server.process.kill().unwrap();

    let server = Server::start(&folder, Cap::None, &[]).await;
    let insert = format!("INSERT INTO t (u) VALUES ({ROWS})");
    eventually("the table grows", TIMEOUT, async || server.client.execute(&insert, ()).await.ok()).await;
    for (view, rows) in [("grouped", ROWS), ("piped", ROWS + 1)] {
        server.run(&format!("RESUME QUERY {view}")).await;
        let count = format!("SELECT COUNT(*) AS n FROM {view}");
        let is_whole = async || (server.select(&count).await.ok()? == json!([{"n": rows}])).then_some(());
        eventually("the view has all rows", TIMEOUT, is_whole).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_that_was_too_large_continues_from_the_remaining_rows() {
    let folder = TempDir::new().unwrap();
    let server = Server::start(&folder, Cap::None, &["--max-state-size", "16MiB"]).await;
    server.run("CREATE STREAM letters").await;
    server.run("CREATE TABLE big (u BIGINT PRIMARY KEY)").await;
    server.append(0..ROWS, 0).await;
    server.select("SELECT COUNT(*) FROM big").await.unwrap();
    let discard = "REFRESH QUERY kept WITH (STATE = DISCARD)";
    let views = [("v", "", "RESUME QUERY v"), ("kept", "WITH (DEAD_LETTER_STREAM = letters)", discard)];
    for (view, options, _) in views {
        server.run(&format!("CREATE VIEW {view} AS SELECT u, {WIDE} AS w FROM big {options}")).await;
    }
    for (view, _, advice) in views {
        server.wait_for_state(view, TaskState::Aborted).await;
        let error = server.select(&format!("SELECT u FROM {view}")).await.unwrap_err().to_string();
        assert!(error.contains(advice) && error.contains("DISCARD") == (advice == discard), "{error}");
    }
    server.run("DELETE FROM big WHERE u > 0").await;
    for (view, _, advice) in views {
        server.run(advice).await;
        assert_eq!(server.select(&format!("SELECT u FROM {view}")).await.unwrap(), json!([{"u": 0}]));
    }
}
