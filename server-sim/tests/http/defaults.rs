//! Tests of the defaults of statements and of the other REST requests, on one node.

use super::{ask, with_http};
use crate::support::start_node;
use axum::http::Method;
use hstream_server::auth::Tokens;
use hstream_server::node::{Node, NodeConfig};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;
use tempfile::TempDir;

const ADMIN: (&str, &str) = ("authorization", "Bearer admin");

struct Caller(SocketAddr, &'static [(&'static str, &'static str)]);

impl Caller {
    async fn post(&self, path: &str, body: Value) -> (u16, Value) {
        let answer = ask(self.0, Method::POST, &format!("/v1/{path}"), self.1, &body.to_string()).await;
        (answer.status.as_u16(), serde_json::from_str(&answer.body).unwrap())
    }

    async fn status(&self, sql: &str) -> u16 {
        self.post("sql", json!({"sql": sql})).await.0
    }

    async fn run(&self, sql: &str) -> Value {
        let (status, rows) = self.post("sql", json!({"sql": sql})).await;
        assert_eq!(status, 200, "{sql}: {rows}");
        rows
    }

    async fn text(&self, sql: &str) -> String {
        self.run(sql).await.to_string()
    }
}

/// Starts a node with the stream `s` and the table `t`, each with one row.
async fn start() -> (TempDir, Node, Caller) {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Tokens::new(["admin", "writer write:t write:d"].map(str::to_owned));
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let admin = Caller(address, &[ADMIN]);
    admin.run("CREATE STREAM s WITH (DURATION = INTERVAL 7 DAY)").await;
    admin.run("INSERT INTO s (n) VALUES (7)").await;
    admin.run("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL DEFAULT 0)").await;
    assert_eq!(admin.run("INSERT INTO t VALUES (1, 7)").await, json!([{"row_count": 1}]));
    (dir, node, admin)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_defaults_and_their_options_store_equal_definitions() {
    let (_dir, node, admin) = start().await;
    let cases = [
        ("STREAM", "", "DURATION = UNLIMITED"),
        ("STREAM", "AS SELECT n FROM s", "START = EARLIEST, DURATION = UNLIMITED"),
        ("VIEW", "AS SELECT COUNT(*) AS c FROM s", "START = EARLIEST"),
        ("VIEW", "AS SELECT id, n AS s FROM t", "STRICT = TRUE"),
    ];
    for (index, (kind, body, options)) in cases.into_iter().enumerate() {
        let create = format!("CREATE {kind} plain{index} {body}");
        admin.run(create.trim()).await;
        admin.run(&format!("CREATE {kind} spelled{index} {body} WITH ({options})")).await;
        let shown = admin.text(&format!("SHOW CREATE {kind} plain{index}")).await;
        assert_eq!(
            shown.replace("plain", "spelled"),
            admin.text(&format!("SHOW CREATE {kind} spelled{index}")).await
        );
        assert!(options.split(", ").all(|option| shown.contains(option)), "{shown}");

        assert!(!admin.text(&create).await.contains("warning"), "{create}");
        assert_eq!(admin.status(&format!("{create} WITH (IF_NOT_EXISTS = FALSE)")).await, 409, "{create}");
    }
    assert_eq!(admin.run("SELECT c FROM plain2").await, json!([{"c": 1}]));
    let late = admin.text("CREATE VIEW late AS SELECT COUNT(*) AS c FROM s WITH (START = LATEST)").await;
    assert!(!late.contains("EARLIEST"), "{late}");
    assert_eq!(admin.run("SELECT c FROM late").await, json!([{"c": 0}]));
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_resources_keep_their_options() {
    let (_dir, node, admin) = start().await;
    for (name, select, options) in [
        ("VIEW late", "SELECT COUNT(*) AS c FROM s", " WITH (START = LATEST)"),
        ("VIEW early", "SELECT COUNT(*) AS c FROM s", " with (start=earliest)"),
        ("VIEW lax", "SELECT id FROM t", " WITH (STRICT = FALSE)"),
        ("VIEW exact", "SELECT id FROM t", " WITH (STRICT = TRUE)"),
        ("STREAM copied", "SELECT n FROM s", " WITH (START = LATEST)"),
    ] {
        admin.run(&format!("CREATE OR REPLACE {name} AS {select}{options}")).await;
        let show = format!("SHOW CREATE {name}");
        let before = admin.run(&show).await;
        admin.run(&format!("CREATE OR REPLACE {name} AS {select}")).await;
        let other = admin.text(&format!("CREATE {name} AS {select} WHERE n > 1")).await;
        assert!(other.contains("already exists with another definition"), "{other}");
        assert_eq!(admin.run(&show).await, before);
    }
    assert_eq!(admin.run("SELECT c FROM late").await, json!([{"c": 0}]));
    assert_eq!(admin.run("CREATE STREAM s").await, json!([]));
    assert!(admin.text("SHOW CREATE STREAM s").await.contains("INTERVAL 7 DAY"));
    assert!(admin.text("CREATE TABLE t (id TEXT PRIMARY KEY)").await.contains("ALTER TABLE"));
    assert_eq!(admin.status("CREATE VIEW t AS SELECT COUNT(*) AS c FROM s").await, 409);

    admin.run("CREATE STREAM r").await;
    let fill = "INSERT INTO r SELECT n FROM s";
    for rows in futures::future::join_all([admin.run(fill), admin.run(fill), admin.run(fill)]).await {
        assert_eq!(rows[0]["stream_query_id"], "r");
    }
    assert!(admin.text("SHOW CREATE QUERY r").await.contains("EARLIEST"));
    assert_eq!(admin.run(&fill.to_lowercase()).await[0]["stream_query_id"], "r");
    admin.run("CREATE TABLE filled (n INT PRIMARY KEY)").await;
    let load = "INSERT INTO filled SELECT n FROM s";
    admin.run(load).await;
    assert!(admin.run(load).await.to_string().contains("for a single copy"));
    assert!(!admin.run(&format!("{load} WITH (IF_NOT_EXISTS = TRUE)")).await.to_string().contains("warning"));
    assert_eq!(admin.status(&format!("{fill} WHERE n > 1")).await, 400);
    let second = admin.text(&format!("{fill} WHERE n > 1 WITH (START = LATEST)")).await;
    assert!(second.contains("query r also writes"), "{second}");
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_statements_over_tables_are_strict() {
    let (_dir, node, admin) = start().await;
    assert_eq!(admin.run("SELECT 7 / 2 AS Half").await, json!([{"Half": 3}]));
    assert_eq!(admin.run("SELECT n / 2 AS t FROM s").await, json!([{"t": 3.5}]));
    // The alias is also the name of a stream.
    for sql in ["SELECT 1 / (n - 7) AS s FROM t", "INSERT INTO t VALUES (1, 7)"] {
        assert!((400..500).contains(&admin.status(sql).await), "{sql}");
        admin.run(&format!("{sql} WITH (STRICT = FALSE)")).await;
        assert_eq!(admin.post("sql", json!({"sql": sql, "strict": false})).await.0, 200, "{sql}");
    }
    for sql in
        ["INSERT INTO t SELECT id + 1 AS id, n FROM t", "INSERT INTO t (id, n) SELECT 1 AS id, n FROM s"]
    {
        assert_eq!(admin.run(sql).await[0], json!({"row_count": 1}), "{sql}");
    }
    for sql in ["DELETE FROM t WHERE id = 1 WITH (WAIT = FALSE)", "INSERT INTO s (n) VALUES (1)"] {
        assert!(admin.run(sql).await[0]["record_id"].is_string(), "{sql}");
    }
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn creations_and_appends_have_safe_defaults() {
    let (_dir, node, admin) = start().await;
    assert_eq!(Caller(admin.0, &[ADMIN, ("x-hstream-edition", "2028")]).status("SHOW STREAMS").await, 200);
    assert_eq!(Caller(admin.0, &[ADMIN, ("x-hstream-edition", "2027")]).status("SHOW STREAMS").await, 400);
    let subscription = |id: &str| json!({"subscription_id": id, "stream_name": "s"});
    let success = (200, json!({"msg": "success"}));
    let latest = json!({"subscription_id": "old", "stream_name": "s", "offset": "LATEST"});
    assert_eq!(admin.post("subscriptions", latest).await, success);
    for (id, offset) in [("old", "LATEST"), ("new", "EARLIEST")] {
        assert_eq!(admin.post("subscriptions", subscription(id)).await, success);
        let shown = ask(admin.0, Method::GET, &format!("/v1/subscriptions/{id}"), admin.1, "").await.body;
        assert!(shown.contains(offset), "{shown}");
    }
    assert_eq!(admin.post("streams", json!({"stream_name": "s"})).await, success);
    assert_eq!(admin.post("streams", json!({"stream_name": "s", "if_not_exists": false})).await.0, 409);

    admin.run("CREATE STREAM d (id INT, n INT)").await;
    let writer = Caller(admin.0, &[("authorization", "Bearer writer")]);
    let records = json!([{"data": {"id": 2, "extra": true}}, {"data": {"id": 3, "n": "x"}}]);
    for name in ["t", "d"] {
        let path = format!("streams/{name}/records");
        let (status, refusal) = writer.post(&path, records.clone()).await;
        assert_eq!((status, &refusal["stored"], &refusal["line"]), (400, &json!(1), &json!(2)), "{refusal}");
        for (query, status) in [("?on_misfit=refuse", 400), ("?on_misfit=ignore", 200)] {
            assert_eq!(admin.post(&format!("{path}{query}"), records.clone()).await.0, status, "{query}");
        }
        // Clients learn the columns with these statements.
        for (subject, list) in [("SELECT * FROM", "columns"), ("", "declaredColumns")] {
            let rows = writer.run(&format!("DESCRIBE {subject} {name}")).await;
            assert_eq!(rows[0]["description"][list][1]["name"], "n", "{rows}");
        }
    }
    assert_eq!(admin.post("streams/s/records", records).await.0, 200);
    node.shutdown(Duration::from_secs(5)).await;
}
