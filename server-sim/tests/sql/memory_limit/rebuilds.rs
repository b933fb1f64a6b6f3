//! Tests of views that outgrow their node, and continue from the current rows of their sources.

use super::{Cap, Server, TIMEOUT, WIDE, WIDE_PER_MIB};
use crate::sql::lifecycle::shown;
use crate::sql::tables::read_warnings;
use hstream_testkit::eventually;
use hstreamdb::admin::TaskState;
use serde_json::json;
use tempfile::TempDir;

/// Starves a view, shrinks its table, and restarts the view with a statement or by itself.
async fn recovers(from: &str, restart: Option<&str>) {
    let folder = TempDir::new().unwrap();
    let mut server = Server::start(&folder, Cap::Flag(128), &[]).await;
    for sql in [
        "CREATE TABLE big (u BIGINT PRIMARY KEY)",
        "CREATE STREAM s",
        "CREATE VIEW total AS SELECT COUNT(*) AS n FROM s",
        "INSERT INTO s (a) VALUES (1)",
        &format!("CREATE VIEW v AS SELECT u, {WIDE} AS w FROM {from}"),
        "CREATE VIEW early AS SELECT COUNT(*) AS n FROM v",
    ] {
        server.run(sql).await;
    }
    // A replay nets the changes of one step, so it needs many steps to run out of memory again.
    for part in 0..50 {
        server.append(part * 2 * WIDE_PER_MIB..(part + 1) * 2 * WIDE_PER_MIB, 0).await;
    }
    server.wait_for_state("v", TaskState::Aborted).await;
    for sql in ["TRUNCATE big", "INSERT INTO big VALUES (7)"] {
        server.run(sql).await;
    }
    if from == "big" {
        let is_trimmed = async || {
            shown(&server.client, "big").await["changeLogBytes"].as_u64().filter(|bytes| *bytes < 1000)
        };
        eventually("the view releases the log", TIMEOUT, is_trimmed).await;
        server.run("CREATE VIEW late AS SELECT u FROM v").await;
        assert_eq!(server.select("SELECT u FROM late").await.unwrap(), json!([{"u": 7}]));
        server.process.kill().unwrap();
        server = Server::start(&folder, Cap::Flag(128), &[]).await;
    }
    if let Some(sql) = restart {
        server.run(sql).await;
    }
    server.wait_for_state("v", TaskState::Running).await;
    assert_eq!(server.select("SELECT u FROM v").await.unwrap(), json!([{"u": 7}]));
    assert_eq!(shown(&server.client, "v").await["rowsRead"], 1);
    assert_eq!(read_warnings(&server.client, "early").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_starved_view_releases_the_log_and_resumes_from_the_current_rows() {
    recovers("big", Some("RESUME QUERY v")).await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "fills the memory three times"]
    async fn so_does_one_that_is_refreshed_or_resumes_by_itself_or_reads_a_view_of_a_stream() {
        recovers("big", Some("REFRESH VIEW v")).await;
        recovers("big", None).await;
        recovers("big, total WHERE n = 1", Some("RESUME QUERY v")).await;
    }
}
