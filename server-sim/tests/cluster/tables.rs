//! Tests of declared columns and tables across the nodes of a cluster.

use crate::cluster::support::{DEADLINE, Wire, cluster, steady_cluster, wires};
use hstream_testkit::eventually;
use hstreamdb::bindings::plain_row;
use hstreamdb_proto::api::CommandQuery;
use hstreamdb_proto::structure::Object;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Runs a statement, and returns the rows of a `SELECT`.
async fn rows(node: &Wire, sql: &str) -> Result<Value, String> {
    let answer = node.clone().execute_query(CommandQuery { stmt_text: sql.to_owned() }).await;
    let rows = answer.map_err(|status| format!("{sql}: {}", status.message()))?.into_inner().result_set;
    let selected = rows.iter().filter_map(|row| json!(Object(row)).get("SELECTVIEW")?.as_object().cloned());
    Ok(selected.map(|row| Value::Object(plain_row(row))).collect())
}

#[tokio::test]
async fn each_node_sees_a_change_of_columns_at_once_and_tables_survive_their_node() {
    let cluster = cluster(3).await;
    let nodes = wires(&cluster).await;
    let create = async || rows(&nodes[0], "CREATE TABLE IF NOT EXISTS t (id BIGINT PRIMARY KEY);").await.ok();
    eventually("all nodes have published their release", DEADLINE, create).await;
    let statements = [
        "INSERT INTO t (ID) VALUES (1);",
        "ALTER TABLE t ADD COLUMN n BIGINT;",
        "INSERT INTO t (id, N) VALUES (2, 7);",
        "CREATE STREAM s (a BIGINT);",
        "ALTER STREAM s ADD COLUMN b BIGINT;",
        "CREATE VIEW v AS SELECT MAX(N) / 2 AS half, COUNT(*) AS c FROM t;",
        "INSERT INTO s (A, B) VALUES (1, 2);",
        "SELECT B, HALF FROM s, v;",
    ];
    for (sql, node) in statements.into_iter().zip(nodes.iter().cycle().skip(1)) {
        rows(node, sql).await.unwrap();
    }
    for node in &nodes {
        assert_eq!(rows(node, "SELECT HALF AS half, c FROM v").await, Ok(json!([{"half": 3, "c": 2}])));
    }
    cluster.kill(1).await.unwrap();
    let insert =
        async || rows(&nodes[1], "INSERT INTO t (id, n) VALUES (3, 9) ON CONFLICT DO NOTHING;").await.ok();
    eventually("a row is inserted", DEADLINE, insert).await;
    let read = async || rows(&nodes[2], "SELECT half, c, n FROM v, t WHERE id = 2").await.ok();
    assert_eq!(
        eventually("the views have moved", DEADLINE, read).await,
        json!([{"half": 4, "c": 3, "n": 7}])
    );
    rows(&nodes[1], "DROP VIEW v;").await.unwrap();
    rows(&nodes[2], "DROP TABLE t;").await.unwrap();
    rows(&nodes[1], "CREATE STREAM t;").await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test]
async fn the_losers_of_a_concurrent_create_learn_that_the_name_exists() {
    let cluster = cluster(3).await;
    let nodes = wires(&cluster).await;
    for node in &nodes {
        let create = async || rows(node, "CREATE TABLE IF NOT EXISTS t (id BIGINT PRIMARY KEY);").await.ok();
        eventually("all nodes have published their release", DEADLINE, create).await;
    }
    for (sql, winners) in [
        ("CREATE TABLE a (id BIGINT PRIMARY KEY) WITH (IF_NOT_EXISTS = FALSE);", 1),
        ("CREATE TABLE IF NOT EXISTS b (id BIGINT PRIMARY KEY);", 3),
        ("CREATE VIEW c AS SELECT id FROM t WITH (IF_NOT_EXISTS = FALSE);", 1),
        ("CREATE VIEW IF NOT EXISTS d AS SELECT id FROM t;", 3),
        ("CREATE STREAM e AS SELECT id FROM t WITH (IF_NOT_EXISTS = FALSE);", 1),
        ("CREATE TABLE f (id BIGINT PRIMARY KEY);", 3),
        ("CREATE VIEW g AS SELECT id FROM t;", 3),
        ("CREATE STREAM h AS SELECT id FROM t;", 3),
    ] {
        let outcomes = futures::future::join_all(nodes.iter().map(|node| rows(node, sql))).await;
        let errors: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
        assert_eq!(errors.len(), nodes.len() - winners, "{errors:?}");
        assert!(errors.iter().all(|error| error.to_lowercase().contains("exist")), "{errors:?}");
    }
    rows(&nodes[1], "INSERT INTO a VALUES (1);").await.unwrap();
    assert_eq!(rows(&nodes[2], "SELECT id FROM a").await, Ok(json!([{"id": 1}])));
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_graceful_stop_leaves_no_outcome_unknown() {
    const WRITERS: usize = 9;
    let cluster = steady_cluster(3).await;
    let nodes = wires(&cluster).await;
    for sql in [
        "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, n INT);",
        "INSERT INTO t VALUES (1, 0) ON CONFLICT DO NOTHING;",
    ] {
        for node in &nodes {
            eventually("all nodes have published their release", DEADLINE, async || {
                rows(node, sql).await.ok()
            })
            .await;
        }
    }
    let (applied, is_over) = (&AtomicU64::new(0), &AtomicBool::new(false));
    let writers = nodes.iter().cycle().take(WRITERS).map(|node| async move {
        while !is_over.load(Relaxed) {
            if let Err(error) = rows(node, "UPDATE t SET n = n + 1;").await {
                assert!(!error.contains("may have been applied"), "{error}");
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            } else {
                applied.fetch_add(1, Relaxed);
            }
        }
    });
    let stops = async {
        // The first node owns the table, and the second forwards to it.
        for node in [2, 1] {
            let goal = applied.load(Relaxed) + WRITERS as u64;
            eventually("statements are applied", DEADLINE, async || {
                (applied.load(Relaxed) > goal).then_some(())
            })
            .await;
            cluster.stop(node).await.unwrap();
        }
        is_over.store(true, Relaxed);
    };
    tokio::join!(futures::future::join_all(writers), stops);
    assert_eq!(rows(&nodes[2], "SELECT n FROM t").await, Ok(json!([{"n": applied.load(Relaxed)}])));
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_current_view_has_no_lag_wherever_its_table_runs() {
    let cluster = steady_cluster(2).await;
    let nodes = wires(&cluster).await;
    let create = async || rows(&nodes[0], "CREATE TABLE IF NOT EXISTS t (id BIGINT PRIMARY KEY);").await.ok();
    eventually("all nodes have published their release", DEADLINE, create).await;
    for (number, node) in nodes.iter().enumerate() {
        for sql in ["CREATE VIEW v# AS SELECT id FROM t;", "INSERT INTO t VALUES (#);", "SELECT * FROM v#;"] {
            rows(node, &sql.replace('#', &number.to_string())).await.unwrap();
        }
        let describe = CommandQuery { stmt_text: format!("DESCRIBE QUERY v{number};") };
        let shown = node.clone().execute_query(describe).await.unwrap().into_inner().result_set;
        let status = &json!(Object(&shown[0]))["description"]["settings"];
        assert_eq!(status["rowsBehind"].as_f64(), Some(0.0), "{status}");
        assert_eq!(status["nodeId"].as_f64(), Some(number as f64 + 1.0));
    }
    cluster.shutdown().await;
}
