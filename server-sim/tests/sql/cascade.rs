//! Tests of `DROP … CASCADE`.

use crate::sql::TIMEOUT;
use crate::sql::declarations::{assert_refused, rows, texts};
use crate::sql::lifecycle::outcome;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::{ServerOptions, ServerProcess, eventually};
use hstreamdb::{Client, SubscriptionOptions};
use serde_json::{Value, json};

/// A stream with two views above each other, a query that reads the upper view, and a reader of that query's results.
const PIPELINE: [&str; 5] = [
    "CREATE STREAM s;",
    "CREATE VIEW a AS SELECT k, COUNT(*) AS n FROM s GROUP BY k;",
    "CREATE VIEW b AS SELECT n, COUNT(*) AS m FROM a GROUP BY n;",
    "CREATE STREAM c AS SELECT m FROM b;",
    "CREATE STREAM d AS SELECT m FROM c;",
];

fn dropped(rows: &Value) -> Vec<String> {
    let name = |one: &Value| format!("{} {}", one["kind"].as_str().unwrap(), one["name"].as_str().unwrap());
    rows[0]["dropped"].as_array().unwrap().iter().map(name).collect()
}

async fn query_names(client: &Client) -> Vec<String> {
    let listed = rows(client, &["SHOW QUERIES;"]).await;
    texts(&listed[0]["queries"], "id").into_iter().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_dropped_unless_everything_can_be() {
    let server = Server::start("blind manage:s,a,b\nweak read manage\n");
    let admin = server.client(ADMIN).await;
    rows(&admin, &PIPELINE).await;
    let sql = "DROP STREAM s CASCADE;";
    assert_refused(&server.client("blind").await, sql, "that this token cannot list").await;
    assert_refused(&server.client("weak").await, sql, "may not write to c").await;

    admin.create_subscription("jobs", "s", SubscriptionOptions::new()).await.unwrap();
    assert_refused(&admin, sql, "does not delete subscriptions").await;
    admin.delete_subscription("jobs", false).await.unwrap();

    rows(&admin, &["CREATE STREAM x;", "CREATE STREAM e AS SELECT m FROM x WITH (DEAD_LETTER_STREAM = s);"])
        .await;
    assert_refused(&admin, sql, "dead-letter stream of query e").await;
    rows(
        &admin,
        &["TERMINATE QUERY e;", &server.create_sink("export", "a").replace("\"stream\"", "\"view\"")],
    )
    .await;
    assert_refused(&admin, sql, "connector export exports view a").await;
    assert_eq!(query_names(&admin).await, ["a", "b", "c", "d", "e", "export_changes"]);

    rows(&admin, &["DROP CONNECTOR export;", &server.create_sink("copy", "s")]).await;
    let (result, warnings) = outcome(&admin, sql).await;
    assert_eq!(dropped(&result), ["query c", "view b", "view a", "stream s"]);
    assert_eq!(warnings[0], "connector copy remains, and can no longer read stream s");
    let last = format!(r#"operation=delete_stream resource="s" outcome=Ok parameters={{sql="{sql}"}}"#);
    eventually("the statement is in the audit log", TIMEOUT, async || server.logged(&last).pop()).await;
    assert_eq!(server.logged(r#"token="admin" operation=delete_view resource="b" outcome=Ok"#).len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_dropped_with_its_readers_its_writers_and_its_stream() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let statements = [
        "CREATE STREAM s (id INT);",
        "CREATE TABLE t (id INT PRIMARY KEY);",
        "CREATE VIEW total AS SELECT COUNT(*) AS n FROM t;",
        "INSERT INTO t SELECT id FROM s;",
    ];
    rows(&client, &statements).await;
    assert_refused(&client, "DROP STREAM t CASCADE;", "use DROP TABLE t CASCADE").await;
    assert_refused(&client, "DROP VIEW t CASCADE;", "t is a table").await;
    assert_refused(&client, "ALTER STREAM t ADD x INT;", "use ALTER TABLE").await;
    let outcome = dropped(&rows(&client, &["DROP TABLE t CASCADE;"]).await);
    assert!(outcome[0].starts_with("query t_") && outcome[1..] == ["view total", "table t"], "{outcome:?}");
    assert_eq!(texts(&rows(&client, &["SHOW STREAMS;"]).await[0]["streams"], "streamName"), ["s"]);
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn dependents_are_dropped_in_order_on_all_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let (binary, flags) = (env!("CARGO_BIN_EXE_hstream-server").into(), vec!["--http-port=none".into()]);
        let options = ServerOptions { binary, flags, nodes: 3, ..ServerOptions::new(folder.path()) };
        let server = ServerProcess::start(&options).unwrap();
        let client = Client::connect(&server.url()).await.unwrap();
        rows(&client, &[PIPELINE[0], "CREATE STREAM feed (k INT);"]).await;
        eventually("the cluster accepts queries", TIMEOUT, async || {
            client.execute(PIPELINE[1], ()).await.ok()
        })
        .await;
        rows(&client, &PIPELINE[2..]).await;
        // The terminated query is what an interrupted statement leaves.
        rows(&client, &["INSERT INTO s SELECT K FROM feed;", "TERMINATE QUERY c;"]).await;
        let _push = client.query("SELECT * FROM s EMIT CHANGES;").await.unwrap();
        assert_refused(&client, "DROP VIEW a RESTRICT;", "CASCADE").await;

        let (result, warnings) = outcome(&client, "DROP STREAM s CASCADE;").await;
        assert_eq!(dropped(&result), ["query c", "view b", "view a", "query s", "stream s"]);
        assert_eq!(warnings, ["stream c keeps its records, and query c no longer writes to it"]);
        eventually("only the reader remains", TIMEOUT, async || {
            (query_names(&client).await == ["d"]).then_some(())
        })
        .await;
        assert_refused(&client, "DROP STREAM c;", "CASCADE").await;
        assert_refused(&client, "DROP STREAM s CASCADE;", "StreamNotFound").await;
        assert_eq!(rows(&client, &["DROP STREAM IF EXISTS s CASCADE;"]).await, json!([]));
    }
}
