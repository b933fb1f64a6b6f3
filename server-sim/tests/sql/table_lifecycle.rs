//! Tests of how tables are created, read by other queries, altered and dropped.

use crate::sql::lifecycle::{read, refusal, run, trim};
use crate::sql::schemas::{select, warnings};
use crate::sql::tables::{assert_warns, read_warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, start};
use hstream_server::store::Expect;
use hstream_server::store::disk::LocalDisk;
use hstream_server::store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_testkit::{Port, eventually};
use hstreamdb::{Client, DeleteStreamOptions, ErrorKind, SubscriptionOptions};
use serde_json::json;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::time::timeout;

const TABLE: [&str; 2] =
    ["CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT);", "INSERT INTO t (id, n) VALUES (1, 11), (2, 20);"];

pub(crate) async fn expect_refusal(client: &Client, sql: &str, text: &str) {
    let refused = refusal(client, sql).await;
    assert!(refused.contains(text), "{sql}: {refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_over_a_table_have_its_rows_after_its_records_are_gone() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &TABLE).await;
    let rows = json!([{"id": 1, "n": 11}, {"id": 2, "n": 20}]);
    assert_eq!(read(&client, "t").await.unwrap(), rows);
    trim(&server, "t").await;
    assert_eq!(warnings(&client, "CREATE VIEW v AS SELECT COUNT(*) AS c FROM t;").await, [""; 0]);
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"c": 2}]));
    assert_eq!(
        warnings(&client, "CREATE OR REPLACE VIEW v AS SELECT COUNT(*) AS c, MAX(n) AS top FROM t;").await,
        [""; 0]
    );
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"c": 2, "top": 20}]));
    let mut changes = client.query("SELECT n FROM t WHERE id = 1 EMIT CHANGES").await.unwrap();
    assert_eq!(timeout(TIMEOUT, changes.next()).await.unwrap().unwrap().unwrap()["n"], 11);
    run(&client, &["DELETE FROM t WHERE id = 2;"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"c": 1, "top": 11}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_dropped_only_as_a_whole_and_its_name_starts_empty_again() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &TABLE).await;
    run(&client, &["CREATE STREAM s;", "CREATE VIEW v AS SELECT COUNT(*) AS c FROM t;"]).await;
    run(&client, &["CREATE TABLE IF NOT EXISTS t (id BIGINT PRIMARY KEY);"]).await;
    for (sql, text) in [
        ("CREATE TABLE t (id BIGINT PRIMARY KEY) WITH (IF_NOT_EXISTS = FALSE);", "t is a table"),
        ("CREATE OR REPLACE VIEW t AS SELECT COUNT(*) FROM s;", "t is a table"),
        ("CREATE STREAM t AS SELECT * FROM s;", "t is a table"),
        ("CREATE TABLE IF NOT EXISTS s (id BIGINT PRIMARY KEY);", "s is a stream"),
        ("CREATE TABLE u (id BIGINT PRIMARY KEY) FROM t;", "a table follows a stream"),
        ("CREATE TABLE u (id BIGINT PRIMARY KEY) WITH (DEAD_LETTER_STREAM = missing);", "missing"),
        ("DROP VIEW t;", "run DROP TABLE t"),
        ("DROP STREAM t;", "run DROP TABLE t"),
        ("DROP TABLE t;", "table t is read by query v"),
    ] {
        expect_refusal(&client, sql, text).await;
    }
    let forced = client.delete_stream("t", DeleteStreamOptions::new().force(true)).await.unwrap_err();
    assert!(forced.to_string().contains("run DROP TABLE t"), "{forced}");
    client.create_subscription("changes", "t", SubscriptionOptions::new()).await.unwrap();
    run(&client, &["DROP VIEW v;"]).await;
    expect_refusal(&client, "DROP TABLE t;", "a subscription reads").await;
    client.delete_subscription("changes", false).await.unwrap();
    run(&client, &["DROP TABLE t;", "DROP TABLE IF EXISTS t;"]).await;
    let streams = client.list_streams().await.unwrap();
    assert_eq!(Vec::from_iter(streams.iter().map(|stream| stream.name.as_str())), ["s"]);
    run(&client, &["CREATE TABLE t (code TEXT PRIMARY KEY);", "INSERT INTO t (code) VALUES ('a');"]).await;
    assert_eq!(read(&client, "t").await.unwrap(), json!([{"code": "a"}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_altered_table_keeps_its_rows_across_a_kill() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &TABLE).await;
    run(
        &client,
        &["CREATE VIEW v AS SELECT COUNT(*) AS c FROM t WHERE n > 0;", "ALTER TABLE t ADD COLUMN note TEXT;"],
    )
    .await;
    run(&client, &["INSERT INTO t (id, n, note) VALUES (3, 30, 'x');"]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([{"c": 3}]));
    expect_refusal(&client, "ALTER TABLE t DROP COLUMN n;", "while table t is read by query v").await;
    run(&client, &["DROP VIEW v;", "PAUSE QUERY t;"]).await;
    expect_refusal(&client, "ALTER TABLE t DROP COLUMN n;", "RESUME QUERY t").await;
    run(&client, &["RESUME QUERY t;", "ALTER TABLE t DROP COLUMN n;", "ALTER TABLE t ADD COLUMN n TEXT;"])
        .await;
    server.kill().unwrap();
    let _server = start(folder.path(), port.number());
    let counts =
        select(&client, "SELECT COUNT(*) AS ids, COUNT(note) AS notes, COUNT(n) AS old FROM t").await;
    assert_eq!(counts, json!([{"ids": 3, "notes": 1, "old": 0}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_equal_their_select_after_columns_are_added_widened_and_dropped() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &TABLE).await;
    for sql in [
        "CREATE VIEW v AS SELECT id, n / 2 AS half FROM t",
        "CREATE VIEW w AS SELECT MIN(half)::FLOAT AS low FROM v",
        "ALTER TABLE t ADD COLUMN m BIGINT DEFAULT 2",
        "UPDATE t SET n = n + m, m = n WHERE id = 1",
        "ALTER TABLE t DROP COLUMN m",
        "PAUSE QUERY w",
    ] {
        run(&client, &[sql]).await;
    }
    assert_eq!(read_warnings(&client, "v").await, [""; 0]);
    let widen = "ALTER TABLE t ALTER COLUMN n TYPE NUMERIC";
    expect_refusal(&client, widen, "is read by query w;").await;
    run(&client, &["RESUME QUERY w"]).await;
    assert_eq!(warnings(&client, widen).await, [""; 0]);
    assert_eq!(read(&client, "w").await.unwrap(), json!([{"low": 6.5}]));

    run(&client, &["UPDATE t SET n = 1 / (n - n) WHERE id = 1 WITH (WAIT = FALSE)"]).await;
    assert_warns(&read_warnings(&client, "t").await, "ALTER TABLE t CLEAR WARNINGS");
    run(&client, &["ALTER TABLE t CLEAR WARNINGS"]).await;
    assert_eq!([read_warnings(&client, "t").await, read_warnings(&client, "w").await].concat(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_select_fills_a_table_once_or_continuously() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &TABLE).await;
    run(
        &client,
        &["CREATE TABLE backup (a INT PRIMARY KEY, b INT)", "CREATE TABLE mirror (id INT PRIMARY KEY)"],
    )
    .await;
    expect_refusal(&client, "INSERT INTO backup (a, b) SELECT id, 1 / (2 - id) FROM t", "division by zero")
        .await;
    run(&client, &["INSERT INTO mirror SELECT id FROM t WITH (CHANGE_COLUMN = 'op')"]).await;
    for (sql, mirrored) in [
        ("INSERT INTO backup SELECT * FROM t", json!([{"id": 1}, {"id": 2}])),
        ("DELETE FROM t WHERE EXISTS (SELECT 1 FROM backup WHERE a = t.id AND b > 15)", json!([{"id": 1}])),
    ] {
        run(&client, &[sql]).await;
        eventually(sql, TIMEOUT, async || (read(&client, "mirror").await.unwrap() == mirrored).then_some(()))
            .await;
    }
    assert_eq!(read(&client, "backup").await.unwrap(), json!([{"a": 1, "b": 11}, {"a": 2, "b": 20}]));

    run(&client, &["CREATE STREAM s", "INSERT INTO s (id, email) VALUES (1, 'a')"]).await;
    for (sql, text) in [
        ("CREATE TABLE f (id INT PRIMARY KEY, emial TEXT) FROM s", "did you mean email"),
        ("ALTER TABLE f ADD COLUMN email TEXT", "until their next change"),
        ("INSERT INTO s SELECT id FROM t WITH (CHANGE_COLUMN = 'op')", "keeps the deleted rows"),
    ] {
        assert_warns(&warnings(&client, sql).await, text);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rights_to_a_table_are_those_to_its_name() {
    let server = Server::start("board read:t manage:v\nfeed read:changes\nowner manage:own\napp write:own\n");
    let (admin, board) = (server.client(ADMIN).await, server.client("board").await);
    run(&admin, &["CREATE STREAM changes;", "INSERT INTO changes (id, n) VALUES (1, 10), (1, 11);"]).await;
    run(&admin, &["CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT) FROM changes;"]).await;
    assert_eq!(read(&board, "t").await.unwrap(), json!([{"id": 1, "n": 11}]));
    run(&board, &["CREATE VIEW v AS SELECT MAX(n) AS top FROM t;"]).await;
    assert_eq!(read(&board, "v").await.unwrap(), json!([{"top": 11}]));
    let feed = server.client("feed").await;
    for name in ["t", "v"] {
        assert_eq!(read(&feed, name).await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    }
    for sql in ["DROP TABLE t;", "ALTER TABLE t ADD COLUMN m BIGINT;", "SELECT * FROM changes;"] {
        assert_eq!(board.execute(sql, ()).await.unwrap_err().kind(), ErrorKind::PermissionDenied, "{sql}");
    }
    expect_refusal(&admin, "DROP STREAM changes;", "run DROP TABLE t first").await;

    let owner = server.client("owner").await;
    expect_refusal(&owner, "CREATE TABLE own (id BIGINT PRIMARY KEY) FROM changes;", "may not read changes")
        .await;
    run(&owner, &["CREATE TABLE own (id BIGINT PRIMARY KEY);"]).await;
    run(&server.client("app").await, &["INSERT INTO own (id) VALUES (1);"]).await;
    assert_eq!(read(&admin, "own").await.unwrap(), json!([{"id": 1}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_or_a_repeated_statement_completes_an_interrupted_create_or_drop() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    let create = |name: &str| format!("CREATE TABLE {name} (id BIGINT PRIMARY KEY);");
    run(&client, &[&create("retried"), &create("abandoned"), &create("dropped")]).await;
    server.stop().unwrap();
    // Leaves the state of a crash before a definition is written, and of one after a deletion is recorded.
    let disk = Arc::new(LocalDisk::open(folder.path()).unwrap());
    let store = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.unwrap();
    for (key, stored) in store.meta().list("query/def/").await.unwrap() {
        if key.ends_with("dropped") {
            let text = std::str::from_utf8(&stored.value).unwrap().replace("\"running\"", "\"deleted\"");
            store.meta().put(&key, text.into(), Expect::Any).await.unwrap();
        } else {
            store.meta().delete(&key, Expect::Any).await.unwrap();
        }
    }
    store.close().await;
    drop(store);

    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &[&create("retried"), "INSERT INTO retried (id) VALUES (1);", "DROP TABLE abandoned;"])
        .await;
    assert_eq!(read(&client, "retried").await.unwrap(), json!([{"id": 1}]));
    let is_clean = async || (client.list_streams().await.unwrap().len() == 1).then_some(());
    eventually("only one stream is left", TIMEOUT, is_clean).await;
}
