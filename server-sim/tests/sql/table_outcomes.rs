//! Tests of the server's part in statements that return their outcome, and of the hidden change log.

use crate::sql::lifecycle::{read, refusal, result_of, run};
use crate::sql::schemas::warnings;
use crate::sql::with_tokens::{ADMIN, Server};
use crate::sql::{TIMEOUT, results};
use hstream_testkit::eventually;
use hstreamdb::ErrorKind;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outcome_needs_a_running_table_and_its_details_need_the_right_to_read() {
    let server = Server::start("w write:t\n");
    let (admin, writer) = (server.client(ADMIN).await, server.client("w").await);
    run(&admin, &["CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 10)"]).await;
    let (counted, returned) = ("UPDATE t SET n = n + 1", "UPDATE t SET n = n + 1 RETURNING n");
    assert_eq!(admin.execute(counted, ()).await.unwrap().row_count(), Some(1));
    let hidden = writer.execute(&format!("{counted} WHERE id = 1 AND n > 0"), ()).await.unwrap();
    assert_eq!(hidden.row_count(), None);
    assert!(hidden.all().await.unwrap().is_empty());
    let (by_key, search) = ("DELETE FROM t WHERE id = 1 RETURNING n", "DELETE FROM t WHERE id = 2 OR n > 5");
    for sql in [counted, by_key, search, "DELETE FROM t WHERE n = (SELECT MAX(n) FROM t)", "TRUNCATE other"] {
        assert_eq!(
            writer.execute(sql, ()).await.expect_err(sql).kind(),
            ErrorKind::PermissionDenied,
            "{sql}"
        );
    }
    assert_eq!(result_of(&admin, returned).await, json!([{"n": 13}]));
    assert_eq!(
        Value::from_iter(results(&admin, "t").await.iter().map(|row| row["n"].clone())),
        json!([10, 11, 12, 13])
    );
    assert!(refusal(&admin, "TRUNCATE other").await.contains("there is no table other"));

    run(&admin, &["PAUSE QUERY t"]).await;
    let error = admin.execute(counted, ()).await.unwrap_err();
    assert!(error.kind() == ErrorKind::FailedPrecondition && !error.may_have_been_applied(), "{error}");
    let stored = warnings(&admin, "UPDATE t SET n = n * 2 WHERE id = 1 WITH (WAIT = FALSE)").await.concat();
    assert!(stored.contains("table t is paused"), "{stored}");
    run(&admin, &["CREATE TABLE copied (id INT PRIMARY KEY)", "INSERT INTO copied (id) SELECT id FROM t"])
        .await;
    let stale = refusal(&admin, "DELETE FROM copied WHERE id NOT IN (SELECT id FROM t)").await;
    assert!(stale.contains("not applied, because table t is paused"), "{stale}");
    run(&admin, &["RESUME QUERY t"]).await;
    assert_eq!(result_of(&admin, returned).await, json!([{"n": 27}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_log_begins_with_the_first_follower_and_is_trimmed_behind_it() {
    const ROW_BYTES: u64 = 100_000;
    let server = Server::start("");
    let admin = server.client(ADMIN).await;
    let log_bytes = async || {
        let shown = server.try_http(ADMIN, "GET /v1/queries/t", "").await.unwrap().rest().await;
        let (_, number) = shown.split_once("\"change_log_bytes\":").expect(&shown);
        number.split([',', '}']).next().unwrap().parse::<u64>().unwrap()
    };
    let insert = |id| format!("INSERT INTO t VALUES ({id}, REPEAT('x', {ROW_BYTES}))");
    run(&admin, &["CREATE TABLE t (id INT PRIMARY KEY, v TEXT)", &insert(1)]).await;
    assert_eq!(log_bytes().await, 0);
    run(&admin, &["CREATE VIEW v AS SELECT COUNT(*) AS n FROM t", "PAUSE QUERY v", &insert(2)]).await;
    assert!(log_bytes().await > ROW_BYTES);
    let stale = refusal(&admin, "DELETE FROM t WHERE id NOT IN (SELECT n FROM v)").await;
    assert!(stale.contains("view v is paused"), "{stale}");
    run(&admin, &["RESUME QUERY v"]).await;
    assert_eq!(read(&admin, "v").await.unwrap(), json!([{"n": 2}]));
    eventually("the log is trimmed", TIMEOUT, async || (log_bytes().await < ROW_BYTES).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn create_table_as_warns_that_it_follows_its_table() {
    let server = Server::start("");
    let admin = server.client(ADMIN).await;
    run(&admin, &["CREATE TABLE t (id INT PRIMARY KEY)"]).await;
    for (target, warns) in [("TABLE a", true), ("VIEW b", false)] {
        let reply = warnings(&admin, &format!("CREATE {target} AS SELECT * FROM t")).await.concat();
        assert_eq!(reply.contains("is a view, not a copy"), warns, "{reply}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lookup_of_a_widened_column_warns_until_it_is_refreshed() {
    let server = Server::start("");
    let admin = server.client(ADMIN).await;
    let lookup = "CREATE STREAM joined AS SELECT e.id, t.n FROM e JOIN t ON t.id = e.id";
    run(&admin, &["CREATE TABLE t (id INT PRIMARY KEY, n INT)", "CREATE STREAM e (id INT)", lookup]).await;
    for (sql, warns) in
        [("ALTER TABLE t ALTER n TYPE BIGINT", true), ("REFRESH TABLE t WITH (CASCADE = TRUE)", false)]
    {
        run(&admin, &[sql]).await;
        let shown = result_of(&admin, "SHOW QUERIES").await.to_string();
        assert_eq!(shown.contains("may not fit the columns of joined"), warns, "{shown}");
    }
}
