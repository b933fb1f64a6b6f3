//! Tests of online replacements, and of cascades that outlive their statement.

use crate::sql::TIMEOUT;
use crate::sql::lifecycle::{read, refusal, result_of, run};
use crate::sql::schemas::{select, warnings};
use crate::sql::tables::{assert_warns, read_warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use serde_json::json;

const STACK: [&str; 5] = [
    "CREATE TABLE t (id INT PRIMARY KEY, v INT);",
    "INSERT INTO t VALUES (1, 10);",
    "CREATE VIEW a AS SELECT id, v FROM t;",
    "CREATE VIEW b AS SELECT * FROM a;",
    "CREATE VIEW total AS SELECT SUM(v) AS s FROM b;",
];
const OTHERS: &str = "narrow read:gate\n";
const WITH_GATE: &str = "narrow read:gate\nkeeper name=keeper read manage\n";

fn replace(select: &str, options: &str) -> String {
    format!("CREATE OR REPLACE VIEW a AS SELECT {select}{options};")
}

/// Starts a server with a table `gate` that gives a new view no rows, until the tokens are [`WITH_GATE`] again.
async fn with_closed_gate() -> Server {
    let server = Server::start(WITH_GATE);
    let client = server.client(ADMIN).await;
    run(&client, &STACK).await;
    run(&client, &["CREATE STREAM keys (id INT);", "INSERT INTO keys VALUES (2);"]).await;
    run(&server.client("keeper").await, &["CREATE TABLE gate (id INT PRIMARY KEY) FROM keys;"]).await;
    run(&client, &["CREATE VIEW follower AS SELECT id FROM gate;", "SELECT * FROM follower, total;"]).await;
    server.set_tokens(OTHERS);
    eventually("the table has stopped", TIMEOUT, async || read(&client, "gate").await.err()).await;
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_readers_are_checked_first_and_none_loses_state_unasked() {
    let server = Server::start("partial read manage:a\n");
    let client = server.client(ADMIN).await;
    run(&client, &STACK).await;
    // With `START = EARLIEST`, these views could be rebuilt.
    let counted =
        "CREATE VIEW counted AS SELECT COUNT(n) AS n FROM s JOIN a ON s.id = a.id WITH (START = LATEST);";
    run(&client, &["CREATE STREAM s (id INT, n INT);", counted, "INSERT INTO s VALUES (1, 1);"]).await;
    run(
        &client,
        &["CREATE VIEW joined AS SELECT MAX(n) AS n FROM s JOIN t ON s.id = t.id WITH (START = LATEST);"],
    )
    .await;
    let doubled = "id, 2 * v AS v FROM t";
    for (sql, reader) in [
        (replace("id FROM t", ""), "view total"),
        (replace("v FROM t", ""), "view counted"),
        (replace(doubled, " WITH (CASCADE = TRUE, STATE = KEEP)"), "view counted"),
        ("ALTER TABLE t ADD n INT WITH (CASCADE = TRUE);".to_owned(), "view joined"),
    ] {
        let why = refusal(&client, &sql).await;
        assert!(why.contains(&format!("nothing was changed, because {reader} cannot")), "{why}");
        for name in ["t", "a", "b"] {
            assert_eq!(read(&client, name).await.unwrap(), json!([{"id": 1, "v": 10}]));
        }
    }

    let warned =
        warnings(&server.client("partial").await, &replace("id, 3 * v AS v FROM t", "")).await.concat();
    assert!(warned.contains("still used by queries b, counted;"), "{warned}");
    // The readers are bound to the new columns, even if they do not fit the current ones.
    run(
        &client,
        &[&replace("id FROM t", " WITH (CASCADE = FALSE)"), "REFRESH VIEW b;", &replace("id FROM t", "")],
    )
    .await;
    let warned = warnings(&client, &replace(doubled, "")).await.concat();
    assert!(warned.contains("still used by query counted;"), "{warned}");
    assert_eq!(select(&client, "SELECT s, n FROM total, counted").await, json!([{"s": 20, "n": 1}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cascade_reports_no_reader_that_it_has_refreshed_as_outdated() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &STACK).await;
    assert_eq!(warnings(&client, &replace("id, 2 * v AS v FROM t", "")).await, [""; 0]);
    for name in ["a", "b"] {
        let described = result_of(&client, &format!("DESCRIBE QUERY {name};")).await.to_string();
        assert!(described.contains("notice") && !described.contains("still used by"), "{described}");
    }
    assert_eq!(select(&client, "SELECT s FROM total").await, json!([{"s": 20}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_get_the_previous_rows_until_the_rebuild_ends() {
    let server = with_closed_gate().await;
    let (client, narrow) = (server.client(ADMIN).await, server.client("narrow").await);
    run(&client, &[&replace("id, 5 AS v FROM gate", " WITH (CASCADE = FALSE)")]).await;
    // A further replacement keeps the rows from before the first.
    let warned = warnings(&client, &replace("id, id AS v, 7 AS w FROM gate", " WITH (CASCADE = FALSE)"))
        .await
        .concat();
    assert!(warned.contains("the view is being rebuilt"), "{warned}");
    let previous = async {
        let mut body = server.http(ADMIN, "POST /v1/sql", "SELECT * FROM a").await;
        assert!(body.header("hstream-warnings").unwrap().contains("have no values for w"));
        assert_eq!(body.rest().await.trim(), r#"[{"id":1,"v":10}]"#);
        assert_eq!(select(&client, "SELECT v, s FROM a, total").await, json!([{"v": 10, "s": 10}]));
        server.set_tokens(WITH_GATE);
    };
    // A token without the right to the previous sources waits, and so do the reads of a new column and a change.
    let (unentitled, named, joined, _, ()) = tokio::join!(
        select(&narrow, "SELECT id FROM a"),
        select(&client, "SELECT w FROM a"),
        select(&client, "SELECT a.* FROM a, total"),
        server.http(ADMIN, "POST /v1/sql", "INSERT INTO t SELECT id + 5, v FROM a"),
        previous,
    );
    assert_eq!(
        [unentitled, named, joined],
        [json!([{"id": 2}]), json!([{"w": 7}]), json!([{"id": 2, "v": 2, "w": 7}])]
    );
    assert_eq!(select(&client, "SELECT id FROM t WHERE id > 1").await, json!([{"id": 7}]));
    assert_eq!(select(&client, "SELECT v FROM a").await, json!([{"v": 2}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cascade_finishes_after_its_statement_is_cancelled() {
    let server = with_closed_gate().await;
    let (client, sql) = (server.client(ADMIN).await, replace("id, id AS v FROM gate", ""));
    let logged = async |text| eventually(text, TIMEOUT, async || server.logged(text).pop()).await;
    let meanwhile = async {
        logged("the statement of a query was replaced").await;
        assert_warns(&read_warnings(&client, "total").await, "the server is refreshing view");
    };
    tokio::select! {
        reply = client.execute(&sql, ()) => panic!("the statement has not waited: {reply:?}"),
        () = meanwhile => server.set_tokens(WITH_GATE),
    }
    logged("an interrupted cascade has ended").await;
    let is_current = async || (read(&client, "total").await.unwrap() == json!([{"s": 2}])).then_some(());
    eventually("the last reader is rebuilt", TIMEOUT, is_current).await;
}
