//! Tests of the lifecycle, the memory and the rights of indexes against real servers.

use crate::sql::lifecycle::{read, run, shown};
use crate::sql::schemas::{answer, warnings};
use crate::sql::table_lifecycle::expect_refusal;
use crate::sql::tables::assert_warns;
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, start, start_with};
use hstream_testkit::{Port, eventually};
use hstreamdb::Client;
use serde_json::json;
use tempfile::TempDir;

/// Whether a read of `n = 20` skips the row with the id 1 and without `n`, for which it would fail.
async fn uses_index(client: &Client, view: &str) -> bool {
    let sql = format!("SELECT id FROM {view} WHERE 100 / (id - 1) > 0 AND n = 20;");
    client.execute(&sql, ()).await.is_ok_and(|rows| rows.row_count() == Some(1))
}

async fn await_index(client: &Client, view: &str, is_used: bool) {
    eventually(view, TIMEOUT, async || (uses_index(client, view).await == is_used).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_outlives_a_kill_and_new_definitions_but_not_its_column() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(
        &client,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, n INT, doc JSONB)",
            "INSERT INTO t (id, n) VALUES (1, NULL), (2, 20), (3, 30)",
            "CREATE VIEW v AS SELECT id, SUM(n) AS n, NOW() AS seen FROM t GROUP BY id",
        ],
    )
    .await;
    assert!(!uses_index(&client, "t").await && !uses_index(&client, "v").await);
    run(
        &client,
        &["CREATE INDEX ON t (N DESC)", "CREATE INDEX i ON v (n)", "CREATE INDEX IF NOT EXISTS i ON v (n)"],
    )
    .await;
    for name in ["i", "v"] {
        let warned = warnings(&client, &format!("CREATE INDEX {name} ON t (n)")).await;
        assert_warns(&warned, &format!("no index was created, because {name} exists"));
    }
    for (sql, text) in [
        ("CREATE INDEX ON t (doc)", "its type is JSON"),
        ("CREATE INDEX ON v (seen)", "from the clock"),
        ("DROP INDEX i ON t", "does not exist"),
    ] {
        expect_refusal(&client, sql, text).await;
    }
    for (sql, text) in [
        ("EXPLAIN SELECT id FROM v ORDER BY n DESC LIMIT 3", r"Reads v by the index i.\nReturns id.\nEnds"),
        ("EXPLAIN SELECT a.id FROM t a JOIN t b ON a.id = b.n WHERE a.id = 1", "of t by the index t_n_idx"),
        ("SHOW CREATE TABLE t", "CREATE INDEX t_n_idx ON t (n DESC);"),
        ("DESCRIBE t", "t_n_idx"),
    ] {
        let answer = answer(&client, sql).await;
        assert!(answer.contains(text), "{sql}: {answer}");
    }
    run(
        &client,
        &[
            "UPDATE t SET n = n + 1 WHERE 100 / (id - 1) > 0 AND n > 20",
            "ALTER TABLE t ADD COLUMN z INT",
            "CREATE OR REPLACE VIEW v AS SELECT id, n FROM t",
        ],
    )
    .await;
    server.kill().unwrap();
    let _server = start(folder.path(), port.number());
    await_index(&client, "t", true).await;
    await_index(&client, "v", true).await;
    assert_eq!(read(&client, "v WHERE n > 20").await.unwrap(), json!([{"id": 3, "n": 31}]));

    let dropped = warnings(&client, "CREATE OR REPLACE VIEW v AS SELECT id FROM t").await.concat();
    assert!(dropped.contains("index i was dropped"), "{dropped}");
    run(&client, &["CREATE INDEX i ON t (z, n)", "ALTER TABLE t DROP COLUMN z", "DROP INDEX t_n_idx"]).await;
    expect_refusal(&client, "DROP INDEX i", "does not exist").await;
    await_index(&client, "t", false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_that_does_not_fit_leaves_its_table_usable() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &[
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, s TEXT)",
        "INSERT INTO t SELECT x AS id, NULLIF(10 * x, 10) AS n, REPEAT('x', 30000) AS s FROM GENERATE_SERIES(1, 100) g (x)",
        "CREATE INDEX wide ON t (n, s, s, s, s, s)",
    ]).await;
    server.kill().unwrap();
    let _server = start_with(folder.path(), port.number(), &["--max-state-size=16MiB"]);
    let is_missing =
        async || shown(&client, "t").await["warnings"].to_string().contains("index wide does not fit");
    eventually("the status names the index", TIMEOUT, async || is_missing().await.then_some(())).await;
    // A slow build outlasts its statement, which then only warns.
    let second = answer(&client, "CREATE INDEX second ON t (s, s, s, s, s)").await;
    assert!(second.contains("was not created") || second.contains("not complete"), "{second}");
    run(&client, &["INSERT INTO t VALUES (0, 0, '')", "DELETE FROM t WHERE id > 2"]).await;
    await_index(&client, "t", true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_need_the_right_to_manage_and_reveal_no_hidden_names() {
    let server = Server::start("guest read:shown manage:own\n");
    let (admin, guest) = (server.client(ADMIN).await, server.client("guest").await);
    for name in ["hidden", "shown", "own"] {
        run(
            &admin,
            &[
                &format!("CREATE TABLE {name} (id INT PRIMARY KEY, n INT)"),
                &format!("CREATE INDEX ON {name} (n)"),
            ],
        )
        .await;
    }
    for (sql, text) in [
        ("CREATE INDEX ON shown (n)", "may not manage"),
        ("CREATE INDEX ON absent (n)", "may not manage"),
        ("DROP INDEX shown_n_idx", "may not manage"),
        ("DROP INDEX hidden_n_idx", "does not exist"),
    ] {
        expect_refusal(&guest, sql, text).await;
    }
    run(&guest, &["CREATE INDEX hidden_n_idx ON own (n)", "DROP INDEX own_n_idx"]).await;
    expect_refusal(&admin, "DROP INDEX hidden_n_idx", "choose one").await;
    run(&admin, &["DROP INDEX hidden_n_idx ON own", "DROP INDEX hidden_n_idx"]).await;
}
