//! Tests that tables and declarations reveal nothing to a token without the rights, and that such a token learns the
//! reason.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::{read, refusal, run};
use crate::sql::schemas::{answer, warnings};
use crate::sql::table_lifecycle::expect_refusal;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use hstreamdb::{Client, ErrorKind};
use serde_json::json;

async fn expect_denied(client: &Client, sql: &str, text: &str) {
    let error = client.execute(sql, ()).await.expect_err(sql);
    assert!(
        error.kind() == ErrorKind::PermissionDenied && error.to_string().contains(text),
        "{sql}: {error}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_reveals_only_its_columns_of_the_stream_that_it_follows() {
    let server = Server::start("guest read:b_* write:b_* manage:b_*\nowner read:people manage:b_*\n");
    let (admin, guest) = (server.client(ADMIN).await, server.client("guest").await);
    let setup = [
        "CREATE STREAM people;",
        "CREATE STREAM b_dead;",
        "CREATE TABLE b_t (id INT PRIMARY KEY, salar INT, age INT) FROM people;",
    ];
    run(&admin, &setup).await;
    for sql in [
        "ALTER TABLE b_t ADD COLUMN salary INT;",
        "ALTER TABLE b_t DROP COLUMN age, ADD COLUMN salary INT;",
        "CREATE VIEW b_v AS SELECT * FROM b_t WITH (DEAD_LETTER_STREAM = b_dead);",
        "CREATE STREAM b_s AS SELECT id FROM b_t WITH (DEAD_LETTER_STREAM = b_dead);",
    ] {
        expect_denied(&guest, sql, "may not read people").await;
    }
    run(&guest, &["CREATE VIEW b_v AS SELECT * FROM b_t;"]).await;
    let replace = "CREATE OR REPLACE VIEW b_v AS SELECT * FROM b_t WITH (DEAD_LETTER_STREAM = b_dead);";
    expect_denied(&guest, replace, "may not read people").await;
    run(&admin, &["INSERT INTO people (id, age, salary) VALUES (1, 30, 'secret'), (2, 'old', 'secret');"])
        .await;
    for name in ["b_t", "b_v"] {
        assert_eq!(read(&guest, name).await.unwrap(), json!([{"id": 1, "salar": null, "age": 30}]));
        let body = json!({"sql": format!("SELECT * FROM {name}"), "warnings": true});
        let mut shown = server.post_json("guest", "/v1/sql", &body).await.rest().await;
        for sql in ["DESCRIBE", "DESCRIBE QUERY", "SHOW CREATE VIEW", "EXPLAIN SELECT * FROM"] {
            shown += &answer(&guest, &format!("{sql} {name};")).await;
        }
        assert!(
            shown.contains("wrong type") && !shown.contains("salary") && !shown.contains("secret"),
            "{shown}"
        );
    }
    run(&guest, &["DROP VIEW b_v;", "ALTER TABLE b_t DROP COLUMN age;"]).await;
    run(&admin, &["ALTER TABLE b_t ADD COLUMN city TEXT;"]).await;
    run(&server.client("owner").await, &["ALTER TABLE b_t ADD COLUMN salary TEXT;"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_does_not_reveal_declared_columns_to_a_token_that_only_manages_it() {
    let server = Server::start("guest read:b_* manage:b_*\nmonitor describe\n");
    let (guest, monitor) = (server.client("guest").await, server.client("monitor").await);
    let setup = [
        "CREATE STREAM s (id INT, secret_pay INT);",
        "CREATE TABLE t (id INT PRIMARY KEY, secret_pay INT);",
        "CREATE VIEW b_s AS SELECT DISTINCT * FROM s;",
        "CREATE VIEW b_t AS SELECT * FROM t;",
        "CREATE VIEW b_nested AS SELECT * FROM b_t;",
    ];
    run(&server.client(ADMIN).await, &setup).await;
    for name in ["b_s", "b_t", "b_nested"] {
        for sql in ["SELECT other FROM", "EXPLAIN SELECT * FROM", "CREATE VIEW b_new AS SELECT other FROM"] {
            expect_denied(&guest, &format!("{sql} {name};"), "may not").await;
        }
        for sql in ["DESCRIBE", "DESCRIBE QUERY", "DESCRIBE SELECT * FROM"] {
            let sql = format!("{sql} {name};");
            let hidden = answer(&guest, &sql).await;
            assert!(hidden.contains("description") && !hidden.contains("secret_pay"), "{sql}: {hidden}");
            assert!(answer(&monitor, &sql).await.contains("secret_pay"), "{sql}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_name_only_the_readers_that_the_caller_may_list() {
    let server = Server::start("owner read:t write:t manage:t\n");
    let owner = server.client("owner").await;
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, n INT);",
        "CREATE TABLE other (id INT PRIMARY KEY);",
        "CREATE VIEW private AS SELECT t.* FROM t JOIN other ON t.id = other.id;",
    ];
    run(&server.client(ADMIN).await, &setup).await;
    let mut messages = warnings(&owner, "ALTER TABLE t ADD COLUMN m INT;").await;
    for sql in ["DROP TABLE t;", "ALTER TABLE t DROP COLUMN n;"] {
        messages.push(refusal(&owner, sql).await);
    }
    expect_denied(&owner, "ALTER TABLE t ALTER n TYPE BIGINT;", "may not replace that view").await;
    assert_eq!(messages.len(), 3);
    for message in messages {
        assert!(
            message.contains("a query that this token cannot list") && !message.contains("private"),
            "{message}"
        );
    }
    run(&server.client(ADMIN).await, &["CREATE VIEW shared AS SELECT n FROM t;"]).await;
    expect_refusal(&owner, "DROP TABLE t;", "read by queries shared and 1 more;").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_keeps_its_rows_when_another_token_takes_it_over() {
    let others = "bob name=bob read manage\nweak name=weak manage\n";
    let server = Server::start(&format!("{others}ann name=ann read write manage\n"));
    let (admin, ann) = (server.client(ADMIN).await, server.client("ann").await);
    let setup =
        ["CREATE STREAM s;", "CREATE TABLE t (id INT PRIMARY KEY) FROM s;", "INSERT INTO s (id) VALUES (1);"];
    run(&ann, &setup).await;
    run(&ann, &["CREATE VIEW v AS SELECT COUNT(*) AS n FROM s;"]).await;
    assert!(answer(&admin, "DESCRIBE t;").await.contains(r#""owner":"ann""#));
    expect_denied(&ann, "ALTER TABLE t OWNER TO bob;", "needs the right").await;
    expect_denied(&admin, "ALTER TABLE t OWNER TO weak;", "weak may not read s").await;
    expect_denied(&server.client("weak").await, "ALTER TABLE t OWNER TO CURRENT_USER;", "may not read s")
        .await;
    expect_refusal(&admin, "ALTER TABLE t OWNER TO missing;", "no token named missing").await;
    server.set_tokens(others);
    eventually("the table has stopped", TIMEOUT, async || read(&admin, "t").await.err()).await;
    expect_refusal(&admin, "SELECT * FROM v;", "view v has stopped: it runs with the rights of ann").await;
    assert_eq!(answer(&admin, "ALTER TABLE t OWNER TO bob;").await, r#"[{"owner":"bob"}]"#);
    assert_eq!(read(&admin, "t").await.unwrap(), json!([{"id": 1}]));
    assert_eq!(answer(&admin, "ALTER QUERY t OWNER TO CURRENT_USER;").await, r#"[{"owner":null}]"#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_right_to_a_table_or_its_stream_is_reported_as_such() {
    let granted = "guest name=guest read:b_*,people manage:b_*\n";
    let server = Server::start(granted);
    let (admin, guest) = (server.client(ADMIN).await, server.client("guest").await);
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, n INT);",
        "CREATE STREAM people;",
        "INSERT INTO people (id) VALUES (1);",
    ];
    run(&admin, &setup).await;
    for name in ["t", "missing"] {
        for (sql, right) in [
            (format!("update \"{name}\" SET n = 1 WHERE id = 1;"), "write"),
            (format!("DELETE FROM {name} WHERE id = 1;"), "write"),
            (format!("INSERT INTO {name} VALUES (1, 2);"), "write"),
            (format!("ALTER TABLE {name} ADD COLUMN m INT;"), "manage"),
        ] {
            expect_denied(&guest, &sql, &format!("may not {right} ")).await;
        }
    }
    run(&guest, &["CREATE TABLE b_t (id INT PRIMARY KEY) FROM people;"]).await;
    server.set_tokens("guest name=guest read:b_* manage:b_*\n");
    let error = eventually("the table has stopped", TIMEOUT, async || read(&guest, "b_t").await.err()).await;
    assert!(error.to_string().contains("table b_t has stopped: "), "{error}");
    expect_refusal(&admin, "SELECT * FROM b_t;", "guest may not read people").await;
    server.set_tokens(granted);
    let rows = eventually("the table runs again", TIMEOUT, async || read(&guest, "b_t").await.ok()).await;
    assert_eq!(rows, json!([{"id": 1}]));
}
