//! Tests of the list of findings and of the storage by owner.

use super::stream_changes::call_as;
use super::{ask, with_http};
use crate::support::{DEADLINE, poll, start_node};
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::local_cluster::TestCluster;
use hstream_server::node::{Node, NodeConfig};
use hstream_server::store::condition::Priority;
use hstream_server::store::disk::FaultDisk;
use hstream_server::store::embedded::EmbeddedOptions;
use hstream_server::store::now_ms;
use hstream_testkit::eventually;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;

/// The HTTP port of a node, and a token.
#[derive(Clone, Copy)]
struct Rest(SocketAddr, &'static str);

impl Rest {
    async fn call(self, method: Method, path: &str, body: Value) -> Value {
        let (status, answer) = call_as(self.0, self.1, method, &format!("/v1/{path}"), body).await;
        assert_eq!(status, 200, "{path}: {answer}");
        answer
    }

    async fn post(self, path: &str, body: Value) -> Value {
        self.call(Method::POST, path, body).await
    }

    async fn sql(self, statements: &[&str]) {
        for sql in statements {
            self.post("sql", json!({"sql": sql})).await;
        }
    }

    /// Waits until the codes and subjects are exactly these, apart from those that depend on the machine.
    async fn findings(self, expected: &[&str]) -> Vec<Value> {
        eventually(&format!("the findings are {expected:?}"), DEADLINE, async || {
            let mut all =
                self.call(Method::GET, "findings", Value::Null).await["findings"].as_array()?.clone();
            all.retain(|one| one["code"] != "store_unlimited");
            let found = Vec::from_iter(
                all.iter().map(|one| format!("{} {}", text(&one["code"]), text(&one["subject"]))),
            );
            found.iter().map(|one| one.trim_end()).eq(expected.iter().copied()).then_some(all)
        })
        .await
    }

    /// Returns the kind and name of the owner and the role of each log, in alphabetical order.
    async fn logs(self) -> Vec<String> {
        let usage = self.call(Method::GET, "storage", Value::Null).await;
        let (mut logs, mut bytes) = (Vec::new(), usage["other_bytes"].as_u64().unwrap());
        for owner in usage["owners"].as_array().unwrap() {
            for part in owner["parts"].as_array().unwrap() {
                logs.push([&owner["kind"], &owner["name"], &part["role"]].map(text).join(" "));
                bytes += part["bytes"].as_u64().unwrap();
            }
        }
        assert_eq!(usage["used_bytes"], bytes);
        logs.sort();
        logs
    }

    /// Creates the queue `q` with one dead letter.
    async fn fail_a_job(self) {
        self.post("queues", json!({"name": "q", "max_deliveries": 1, "ack_timeout_seconds": 1})).await;
        self.post("streams/q", json!({"data": 1})).await;
        poll("the job is a dead letter", async || {
            self.post("subscriptions/q/fetch", json!({"wait_ms": 100})).await;
            self.call(Method::GET, "subscriptions/q/status", Value::Null).await["dead_letters"] == 1
        })
        .await;
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn tokens() -> Tokens {
    Tokens::new(["admin", "narrow describe:s"].map(str::to_owned))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outdated_view_is_named_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(NodeConfig { tokens: tokens(), ..with_http(dir.path()) }).await.unwrap();
    let admin = Rest(node.http_address().unwrap(), "admin");
    let outer = "CREATE OR REPLACE VIEW w AS SELECT SUM(n) AS total FROM v";
    admin
        .sql(&[
            "CREATE STREAM s",
            "CREATE VIEW v AS SELECT a, COUNT(*) AS n FROM s GROUP BY a",
            outer,
            "CREATE OR REPLACE VIEW v AS SELECT a, COUNT(b) AS n FROM s GROUP BY a WITH (ONLINE = FALSE)",
        ])
        .await;
    admin.findings(&["query_outdated w"]).await;
    admin.sql(&[outer]).await;
    admin.findings(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_store_names_the_owners_that_a_token_may_see_with_their_remedies() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let config = NodeConfig { tokens: tokens(), ..with_http(dir.path()) };
    let node = Node::start_on(config, |_| Ok(Arc::new(disk.clone()))).await.unwrap();
    let [admin, narrow] = ["admin", "narrow"].map(|token| Rest(node.http_address().unwrap(), token));
    let large =
        String::from_iter((0..5000_u64).map(|n| format!("{:x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15))));
    admin
        .sql(&[
            "CREATE STREAM s",
            "CREATE STREAM old",
            "CREATE TABLE t (id INTEGER PRIMARY KEY, note TEXT)",
            "CREATE VIEW v AS SELECT COUNT(*) AS n FROM t",
            "SELECT * FROM v",
            "TERMINATE QUERY v",
            &format!("INSERT INTO t VALUES (1, '{large}')"),
        ])
        .await;
    admin
        .post(
            "subscriptions",
            json!({"subscription_id": "late", "stream_name": "old", "max_unacked_records": 0}),
        )
        .await;
    for stream in ["s", "s", "s", "s", "old"] {
        admin.post(&format!("streams/{stream}"), json!({"data": {"note": large}})).await;
    }
    admin.call(Method::DELETE, "streams/old?force=true", Value::Null).await;
    let logs = [
        "stream old deleted_records",
        "stream s records",
        "table t change_log",
        "table t journal",
        "table t records",
        "view v journal",
    ];
    assert_eq!(admin.logs().await, logs);
    let old = admin.call(Method::GET, "storage?name=old", Value::Null).await;
    assert_eq!(old["owners"][0]["parts"][0]["holders"][0]["name"], "late");
    assert_eq!(narrow.logs().await, ["stream s records"]);
    admin.findings(&["stopped_holder v"]).await;

    disk.set_capacity(Some(disk.used() + EmbeddedOptions::default().reserve_bytes));
    let remedies = [
        "space_held v",
        "space_in_stream t",
        "space_in_stream s",
        "space_in_deleted late",
        "space_in_state t",
    ];
    let found = admin.findings(&[&["store_full"][..], &remedies, &["stopped_holder v"]].concat()).await;
    assert!(text(&found[0]["text"]).contains("table t ("), "{found:?}");
    assert_eq!(found[1]["command"], "hstream sql -e 'RESUME QUERY v;'");
    let found = narrow.findings(&["store_full", "space_in_stream s"]).await;
    assert!(!text(&found[0]["text"]).contains("table"), "{found:?}");

    disk.set_capacity(None);
    admin.sql(&["RESUME QUERY v"]).await;
    admin.findings(&[]).await;
    node.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_trim_for_a_full_store_keeps_the_newer_half_of_a_stream() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let node = Node::start_on(with_http(dir.path()), |_| Ok(Arc::new(disk.clone()))).await.unwrap();
    let rest = Rest(node.http_address().unwrap(), "any");
    rest.sql(&["CREATE STREAM s"]).await;
    for _ in 0..8 {
        let last_ms = now_ms();
        poll("the append time differs", async || now_ms() > last_ms).await;
        rest.post("streams/s", json!({"data": 1})).await;
    }
    disk.set_capacity(Some(disk.used() + EmbeddedOptions::default().reserve_bytes));
    let found = rest.findings(&["store_full", "space_in_stream s"]).await;
    let before = text(&found[1]["command"]).strip_prefix("hstream stream trim s --before ").unwrap();
    rest.post("streams/s/trim", json!({"before": before})).await;
    let kept = rest.call(Method::GET, "streams/s/storage", Value::Null).await["records"].as_u64().unwrap();
    assert!((4..=5).contains(&kept), "{kept}");
    node.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_loss_of_a_table_is_a_finding_until_its_warnings_are_cleared() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(with_http(dir.path())).await.unwrap();
    let rest = Rest(node.http_address().unwrap(), "any");
    rest.sql(&["CREATE TABLE t (id INTEGER PRIMARY KEY)", "PAUSE QUERY t"]).await;
    rest.post("streams/t", json!({"data": {"id": 1}})).await;
    rest.findings(&["stopped_holder t", "query_stopped t"]).await;
    rest.post("streams/t/trim", json!({"before": "latest", "force": true})).await;
    rest.sql(&["RESUME QUERY t"]).await;
    assert_eq!(rest.findings(&["records_lost t"]).await[0]["records"], 1);
    rest.sql(&["ALTER TABLE t CLEAR WARNINGS"]).await;
    rest.findings(&[]).await;
    node.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_keeps_failing_is_a_finding_before_it_is_dead_and_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let start = async || {
        let node = start_node(NodeConfig { tokens: tokens(), ..with_http(dir.path()) }).await.unwrap();
        (Rest(node.http_address().unwrap(), "admin"), node)
    };
    let (rest, node) = start().await;
    let queue =
        json!({"name": "q", "max_deliveries": 2, "ack_timeout_seconds": 1, "backoff_base_ms": 300_000});
    rest.post("queues", queue).await;
    rest.post("streams/q", json!({"data": 1})).await;
    poll("the job is in its back-off", async || {
        rest.post("subscriptions/q/fetch", json!({"wait_ms": 100})).await;
        rest.call(Method::GET, "subscriptions/q/status", Value::Null).await["delayed_records"] == 1
    })
    .await;
    rest.findings(&["records_failing q"]).await;
    node.shutdown(DEADLINE).await;

    let (rest, node) = start().await;
    rest.findings(&["records_failing q"]).await;
    node.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_and_unwritable_dead_letters_are_findings_and_metrics_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let start = async |token: &str| {
        let config = NodeConfig { tokens: Tokens::new([token.to_owned()]), ..with_http(dir.path()) };
        let node = start_node(config).await.unwrap();
        (Rest(node.http_address().unwrap(), "secret"), node)
    };
    let (rest, node) = start("secret name=app read:q* write:q* manage:q*").await;
    rest.fail_a_job().await;
    rest.findings(&["dead_letters q"]).await;
    assert_eq!(rest.logs().await, ["queue q dead_letters", "queue q records"]);
    node.shutdown(DEADLINE).await;

    let (rest, node) = start("secret name=monitor describe").await;
    rest.findings(&["dead_letters_unwritable q", "dead_letters q"]).await;
    let lines = [
        r#"hstream_findings{code="dead_letters_unwritable",severity="error"} 1"#,
        r#"hstream_findings{code="check_incomplete",severity="error"} 0"#,
        r#"hstream_subscription_dead_letter_records{subscription="q",stream="q"} 1"#,
    ];
    eventually("the metrics have the findings", DEADLINE, async || {
        let metrics =
            ask(rest.0, Method::GET, "/metrics", &[("authorization", "Bearer secret")], "").await.body;
        lines.iter().all(|line| metrics.contains(line)).then_some(())
    })
    .await;
    node.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_store_names_blocked_dead_letters_exports_and_the_readers_that_a_trim_would_harm() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
    let config = NodeConfig { tokens: tokens(), ..with_http(dir.path()) };
    let exports = config.data_dir.join("exports");
    let node = Node::start_on(config, |_| Ok(Arc::new(disk.clone()))).await.unwrap();
    let [admin, narrow] = ["admin", "narrow"].map(|token| Rest(node.http_address().unwrap(), token));
    std::fs::create_dir_all(exports.join("s")).unwrap();
    std::fs::write(exports.join("s/file"), [0; 1000]).unwrap();
    let exports = exports.canonicalize().unwrap().display().to_string();
    admin.sql(&["CREATE STREAM s"]).await;
    admin.post("subscriptions", json!({"subscription_id": "late", "stream_name": "s"})).await;
    admin.post("queues", json!({"name": "q", "max_deliveries": 1, "ack_timeout_seconds": 1})).await;
    for stream in ["streams/s", "streams/q"] {
        admin.post(stream, json!({"data": 1})).await;
    }
    let reserve = EmbeddedOptions::default().reserve_bytes;
    disk.set_capacity(Some(disk.used() + reserve - Priority::Draining.share_of(reserve)));
    poll("the job has failed", async || {
        admin.post("subscriptions/q/fetch", json!({"wait_ms": 100})).await;
        admin.call(Method::GET, "subscriptions/q/status", Value::Null).await["rejected_records"] == 1
    })
    .await;
    let files = format!("space_in_files {exports}");
    let found = admin
        .findings(&["store_full", "dead_letters_unwritable q", "space_held q", &files, "space_unread s"])
        .await;
    assert!(text(&found[2]["remedy"]).starts_with("free space"), "{found:?}");
    assert_eq!(found[3]["bytes"], 1000);
    assert!(text(&found[4]["remedy"]).contains("subscription late (up to 1 record)"), "{found:?}");
    assert!(admin.logs().await.contains(&format!("directory {exports} exports")));
    narrow.findings(&["store_full", "space_unread s"]).await;
    node.shutdown(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_expires_before_it_is_due_is_a_finding_without_a_consumer() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(with_http(dir.path())).await.unwrap();
    let rest = Rest(node.http_address().unwrap(), "any");
    rest.sql(&["CREATE STREAM s"]).await;
    rest.post("subscriptions", json!({"subscription_id": "due", "stream_name": "s"})).await;
    rest.post("streams/s", json!({"data": 1, "delay_ms": 7_200_000})).await;
    rest.findings(&[]).await;
    rest.call(Method::PATCH, "streams/s", json!({"backlog_duration": 3600})).await;
    rest.findings(&["expires_before_due due"]).await;
    node.shutdown(DEADLINE).await;
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn every_node_lists_the_whole_cluster_and_a_frozen_one_is_a_finding() {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig { tokens: tokens(), ..with_http(dir.path()) };
        let cluster = TestCluster::builder().nodes(2).config(config).auto_init(true).start().await.unwrap();
        let rest = |node, token| Rest(cluster.http_address(node).unwrap().unwrap(), token);
        rest(1, "admin").fail_a_job().await;
        for node in [1, 2] {
            rest(node, "admin").findings(&["dead_letters q"]).await;
            rest(node, "narrow").findings(&[]).await;
        }
        cluster.pause(2).await.unwrap();
        let listed = rest(1, "narrow").call(Method::GET, "findings", Value::Null).await;
        assert!(listed["findings"].as_array().unwrap().iter().any(|one| one["subject"] == "2"), "{listed}");
        cluster.resume(2).await.unwrap();
        cluster.shutdown().await;
    }
}
