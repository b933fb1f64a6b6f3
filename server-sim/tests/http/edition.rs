//! Tests of the edition on one node: its statements, and the other REST requests.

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
const EDITION: (&str, &str) = ("x-hstream-edition", "2027");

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

/// Starts a node with the stream `s` and the table `t`, each with one row. The first caller has no edition.
async fn start() -> (TempDir, Node, Caller, Caller) {
    let dir = tempfile::tempdir().unwrap();
    let tokens = Tokens::new(["admin", "writer write:t write:d"].map(str::to_owned));
    let node = start_node(NodeConfig { tokens, ..with_http(dir.path()) }).await.unwrap();
    let address = node.http_address().unwrap();
    let (old, new) = (Caller(address, &[ADMIN]), Caller(address, &[ADMIN, EDITION]));
    old.run("CREATE STREAM s").await;
    old.run("INSERT INTO s (n) VALUES (7)").await;
    new.run("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL DEFAULT 0)").await;
    assert_eq!(new.run("INSERT INTO t VALUES (1, 7)").await, json!([{"row_count": 1}]));
    (dir, node, old, new)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_edition_and_its_options_store_equal_definitions() {
    let (_dir, node, old, new) = start().await;
    let cases = [
        ("STREAM", "", "DURATION = UNLIMITED"),
        ("STREAM", "AS SELECT n FROM s", "START = EARLIEST, DURATION = UNLIMITED"),
        ("VIEW", "AS SELECT COUNT(*) AS c FROM s", "START = EARLIEST"),
        ("VIEW", "AS SELECT id, n AS s FROM t", "STRICT = TRUE"),
    ];
    for (index, (kind, body, options)) in cases.into_iter().enumerate() {
        let create = format!("CREATE {kind} new{index} {body}");
        new.run(create.trim()).await;
        old.run(&format!("CREATE {kind} old{index} {body} WITH ({options})")).await;
        let shown = old.text(&format!("SHOW CREATE {kind} new{index}")).await;
        assert_eq!(shown.replace("new", "old"), old.text(&format!("SHOW CREATE {kind} old{index}")).await);
        assert!(options.split(", ").all(|option| shown.contains(option)), "{shown}");

        assert!(!new.text(&create).await.contains("warning"), "{create}");
        assert_eq!(old.status(&create).await, 409, "{create}");
        assert_eq!(new.status(&format!("{create} WITH (IF_NOT_EXISTS = FALSE)")).await, 409, "{create}");
    }
    assert_eq!(new.run("SELECT c FROM new2").await, json!([{"c": 1}]));
    let late = new.text("CREATE VIEW late AS SELECT COUNT(*) AS c FROM s WITH (START = LATEST)").await;
    assert!(!late.contains("EARLIEST"), "{late}");
    assert_eq!(new.run("SELECT c FROM late").await, json!([{"c": 0}]));

    let skipping = ask(old.0, Method::POST, "/v1/sql", old.1, "CREATE STREAM f AS SELECT n FROM s").await;
    assert!(skipping.headers["hstream-warnings"].to_str().unwrap().contains("EARLIEST"));
    assert!(!skipping.body.contains("warning"), "{}", skipping.body);
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn existing_resources_keep_their_options() {
    let (_dir, node, old, new) = start().await;
    for (name, select, options) in [
        ("VIEW late", "SELECT COUNT(*) AS c FROM s", ""),
        ("VIEW early", "SELECT COUNT(*) AS c FROM s", " with (start=earliest)"),
        ("VIEW lax", "SELECT id FROM t", ""),
        ("VIEW exact", "SELECT id FROM t", " WITH (STRICT = TRUE)"),
        ("STREAM copied", "SELECT n FROM s", ""),
    ] {
        old.run(&format!("CREATE OR REPLACE {name} AS {select}{options}")).await;
        let show = format!("SHOW CREATE {name}");
        let before = old.run(&show).await;
        new.run(&format!("CREATE OR REPLACE {name} AS {select}")).await;
        let other = new.text(&format!("CREATE {name} AS {select} WHERE n > 1")).await;
        assert!(other.contains("already exists with another definition"), "{other}");
        assert_eq!(old.run(&show).await, before);
    }
    assert_eq!(new.run("SELECT c FROM late").await, json!([{"c": 0}]));
    assert_eq!(new.run("CREATE STREAM s").await, json!([]));
    assert!(old.text("SHOW CREATE STREAM s").await.contains("INTERVAL 7 DAY"));
    assert!(new.text("CREATE TABLE t (id TEXT PRIMARY KEY)").await.contains("ALTER TABLE"));
    assert_eq!(new.status("CREATE VIEW t AS SELECT COUNT(*) AS c FROM s").await, 409);

    new.run("CREATE STREAM r").await;
    let fill = "INSERT INTO r SELECT n FROM s";
    for rows in futures::future::join_all([new.run(fill), new.run(fill), new.run(fill)]).await {
        assert_eq!(rows[0]["stream_query_id"], "r");
    }
    assert!(old.text("SHOW CREATE QUERY r").await.contains("EARLIEST"));
    assert_eq!(new.run(&fill.to_lowercase()).await[0]["stream_query_id"], "r");
    new.run("CREATE TABLE filled (n INT PRIMARY KEY)").await;
    let load = "INSERT INTO filled SELECT n FROM s";
    new.run(load).await;
    assert!(new.run(load).await.to_string().contains("for a single copy"));
    assert!(!new.run(&format!("{load} WITH (IF_NOT_EXISTS = TRUE)")).await.to_string().contains("warning"));
    let second = new.run(&format!("{fill} WHERE n > 1")).await;
    assert!(second.to_string().contains("query r also writes"), "{second}");
    let id = second[0]["stream_query_id"].as_str().unwrap();
    assert!(!old.text(&format!("SHOW CREATE QUERY {id}")).await.contains("EARLIEST"));
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_statements_over_tables_are_strict() {
    let (_dir, node, old, new) = start().await;
    assert_eq!(new.run("SELECT 7 / 2 AS Half").await, json!([{"Half": 3}]));
    assert_eq!(new.run("SELECT n / 2 AS t FROM s").await, json!([{"t": 3.5}]));
    // The alias is also the name of a stream.
    for sql in ["SELECT 1 / (n - 7) AS s FROM t", "INSERT INTO t VALUES (1, 7)"] {
        assert!((400..500).contains(&new.status(sql).await), "{sql}");
        old.run(sql).await;
        new.run(&format!("{sql} WITH (STRICT = FALSE)")).await;
        assert_eq!(new.post("sql", json!({"sql": sql, "strict": false})).await.0, 200, "{sql}");
    }
    for sql in
        ["INSERT INTO t SELECT id + 1 AS id, n FROM t", "INSERT INTO t (id, n) SELECT 1 AS id, n FROM s"]
    {
        assert_eq!(new.run(sql).await[0], json!({"row_count": 1}), "{sql}");
    }
    for sql in ["DELETE FROM t WHERE id = 1 WITH (WAIT = FALSE)", "INSERT INTO s (n) VALUES (1)"] {
        assert!(new.run(sql).await[0]["record_id"].is_string(), "{sql}");
    }
    node.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn creations_and_appends_get_the_defaults_of_the_header() {
    let (_dir, node, old, new) = start().await;
    assert_eq!(Caller(old.0, &[ADMIN, ("x-hstream-edition", "2026")]).status("SHOW STREAMS").await, 400);
    let subscription = |id: &str| json!({"subscription_id": id, "stream_name": "s"});
    let success = (200, json!({"msg": "success"}));
    assert_eq!(old.post("subscriptions", subscription("old")).await, success);
    for (id, offset) in [("old", "LATEST"), ("new", "EARLIEST")] {
        assert_eq!(new.post("subscriptions", subscription(id)).await, success);
        let shown = ask(old.0, Method::GET, &format!("/v1/subscriptions/{id}"), old.1, "").await.body;
        assert!(shown.contains(offset), "{shown}");
    }
    assert_eq!(new.post("streams", json!({"stream_name": "s"})).await, success);
    assert_eq!(new.post("streams", json!({"stream_name": "s", "if_not_exists": false})).await.0, 409);

    old.run("CREATE STREAM d (id INT, n INT)").await;
    let writer = Caller(old.0, &[("authorization", "Bearer writer"), EDITION]);
    let records = json!([{"data": {"id": 2, "extra": true}}, {"data": {"id": 3, "n": "x"}}]);
    for name in ["t", "d"] {
        let path = format!("streams/{name}/records");
        let (status, refusal) = writer.post(&path, records.clone()).await;
        assert_eq!((status, &refusal["stored"], &refusal["line"]), (400, &json!(1), &json!(2)), "{refusal}");
        for (caller, query, status) in
            [(&old, "", 200), (&old, "?on_misfit=refuse", 400), (&new, "?on_misfit=ignore", 200)]
        {
            assert_eq!(caller.post(&format!("{path}{query}"), records.clone()).await.0, status, "{query}");
        }
        // Clients learn the columns with these statements.
        for (subject, list) in [("SELECT * FROM", "columns"), ("", "declaredColumns")] {
            let rows = writer.run(&format!("DESCRIBE {subject} {name}")).await;
            assert_eq!(rows[0]["description"][list][1]["name"], "n", "{rows}");
        }
    }
    assert_eq!(new.post("streams/s/records", records).await.0, 200);
    node.shutdown(Duration::from_secs(5)).await;
}
