//! Tests that queries keep their copies of tables across an upgrade, and how they come to follow the change log.

use crate::upgrade::release::{Feature, old_server_that};
use crate::upgrade::stored_state::{client_of, start, view};
use hstream_testkit::{HANG_TIMEOUT, Store, eventually, server_binary};
use hstreamdb::Client;
use serde_json::json;

const TABLE: [&str; 2] =
    ["CREATE TABLE t (id BIGINT PRIMARY KEY, n INT);", "INSERT INTO t VALUES (1, 100), (2, 105);"];
const TOTAL: &str = "CREATE OR REPLACE VIEW total AS SELECT SUM(n) AS n FROM t;";

async fn run(client: &Client, statements: &[&str]) {
    for sql in statements {
        client.execute_query(sql).await.expect(sql);
    }
}

/// Returns the advice in the status of a query that has a copy of a table.
pub(crate) async fn advice(client: &Client, id: &str) -> Option<String> {
    let shown = client.execute_query("SHOW QUERIES;").await.unwrap().remove(0);
    let query =
        shown["queries"].as_array().unwrap().iter().find(|query| query["id"] == id).unwrap().to_string();
    query.split_once("to follow the table instead, ").map(|(_, advice)| advice.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn stored_queries_keep_their_copies_and_their_state_until_the_user_upgrades_them() {
    let (old, folder) =
        (old_server_that(&[Feature::Tables], &[Feature::ChangeLogs]).await, tempfile::tempdir().unwrap());
    let views = [
        TOTAL,
        "CREATE OR REPLACE VIEW seen AS SELECT SUM(total.n) AS n FROM s CROSS JOIN total;",
        "CREATE OR REPLACE VIEW top AS SELECT MAX(n) AS n FROM t;",
    ];
    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    run(
        &client,
        &[&TABLE[..], &["CREATE STREAM s (id BIGINT);"], &views, &["INSERT INTO s VALUES (1);"]].concat(),
    )
    .await;
    assert_eq!(view(&client, "seen").await, [json!({"n": 205})]);
    // That release drops the change to 115.5. Its copies have done so already, and the table must do the same.
    run(&client, &["PAUSE QUERY t;", "PAUSE QUERY top;", "UPDATE t SET n = n * 1.1 WHERE id IN (1, 2);"])
        .await;
    assert_eq!(view(&client, "total").await, [json!({"n": 215})]);
    server.kill().unwrap();

    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    let expect = async |expected: &[(&str, u64)]| {
        for (name, n) in expected {
            assert_eq!(view(&client, name).await, [json!({"n": n})], "{name}");
        }
    };
    let both = "CREATE VIEW mixed AS SELECT SUM(t.n) + MAX(total.n) AS n FROM t, total;";
    run(&client, &["RESUME QUERY t;", "RESUME QUERY top;", both]).await;
    expect(&[("top", 110), ("mixed", 430)]).await;
    run(&client, &["UPDATE t SET n = n + 1 WHERE n > 0;"]).await;
    run(&client, &views).await;
    expect(&[("top", 111), ("total", 217), ("mixed", 434), ("seen", 205)]).await;
    assert_eq!(advice(&client, "top").await, None);
    assert!(advice(&client, "seen").await.unwrap().starts_with("upgrade view total, then run"));
    for (id, state) in [("total", "REBUILD"), ("mixed", "REBUILD"), ("seen", "DISCARD")] {
        let (sql, advised) =
            (format!("REFRESH QUERY {id} WITH (STATE = {state})"), advice(&client, id).await.unwrap());
        assert!(advised.starts_with(&format!("run {sql}")), "{advised}");
        run(&client, &[&format!("{sql};")]).await;
        assert_eq!(advice(&client, id).await, None);
    }
    run(&client, &["DELETE FROM t WHERE id = 2;", "INSERT INTO s VALUES (2);"]).await;
    expect(&[("total", 111), ("mixed", 222), ("seen", 111)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn changes_that_stored_copies_cannot_apply_are_refused_until_they_are_upgraded() {
    let (old, folder) =
        (old_server_that(&[Feature::Tables], &[Feature::ChangeLogs]).await, tempfile::tempdir().unwrap());
    let server = start(&old, folder.path(), Store::Embedded);
    let (top, ended) =
        ("CREATE VIEW top AS SELECT MAX(n) AS n FROM total;", "CREATE VIEW ended AS SELECT id FROM t;");
    run(&client_of(server.port()).await, &[TABLE[0], TABLE[1], TOTAL, top, ended, "TERMINATE QUERY ended;"])
        .await;
    server.stop().unwrap();

    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    let expect_refusals = async |statements: &[&str], reason: &str| {
        for sql in statements {
            let error = client.execute_query(sql).await.expect_err(sql).to_string();
            assert!(error.contains(reason), "{sql}: {error}");
        }
    };
    run(&client, &["ALTER TABLE t ADD COLUMN m INT DEFAULT 5;"]).await;
    let alterations = ["ALTER TABLE t ALTER n TYPE BIGINT;", "ALTER TABLE t DROP COLUMN m;"];
    expect_refusals(&alterations, "each has its own copy of the table").await;
    let changes = [
        "UPDATE t SET n = t.n + m WHERE id IN (1, 2);",
        "INSERT INTO t (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET n = t.n + t.m;",
        "INSERT INTO t (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET n = 0 WHERE t.m = 0;",
        "UPDATE t SET n = 0 WHERE id = 2 AND m = 0;",
        "UPDATE t SET n = 0, m = 1 / (n - n) WHERE id = 2;",
        "DELETE FROM t WHERE id = 1 AND m = 6;",
    ];
    expect_refusals(&changes, "added (m) after table t was copied by queries top, total, so nothing").await;
    let harmless = [
        "UPDATE t SET m = 3 + 3, n = n * 1 WHERE id = 1 AND n > 0;",
        "INSERT INTO t VALUES (3, 0, 7);",
        "INSERT INTO t VALUES (3, 0, 9) ON CONFLICT (id) DO UPDATE SET n = EXCLUDED.m;",
        "UPDATE t SET n = n + m WHERE id = 3 WITH (WAIT = TRUE);",
    ];
    run(&client, &harmless).await;
    assert_eq!(view(&client, "top").await, [json!({"n": 221})]);

    run(&client, &["REFRESH VIEW total;"]).await;
    expect_refusals(&changes, "copied by query top,").await;
    run(&client, &[&["REFRESH VIEW top;", "DROP VIEW ended;"][..], &changes, &alterations].concat()).await;
    assert_eq!(view(&client, "top").await, [json!({"n": 131})]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by dev/upgrade.sh"]
async fn a_new_follower_has_the_dead_letters_and_the_counts_of_a_stored_copy() {
    let old = old_server_that(&[Feature::Tables], &[Feature::Cancellations]).await;
    let folder = tempfile::tempdir().unwrap();
    let create = async |client: &Client, name: &str| {
        let sql = format!(
            "CREATE VIEW {name} AS SELECT id, 1 / (n - 100) AS q FROM t WITH (DEAD_LETTER_STREAM = of_{name});"
        );
        run(client, &[&format!("CREATE STREAM of_{name};"), &sql]).await;
        view(client, name).await;
    };
    let server = start(&old, folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    run(&client, &TABLE).await;
    create(&client, "copier").await;
    server.stop().unwrap();

    let server = start(&server_binary(), folder.path(), Store::Embedded);
    let client = client_of(server.port()).await;
    create(&client, "follower").await;
    assert!(advice(&client, "copier").await.unwrap().contains("STATE = DISCARD"));
    assert_eq!(advice(&client, "follower").await, None);
    let changes = [
        "INSERT INTO t VALUES (3, 100);",
        "UPDATE t SET n = 100 WHERE id = 2;",
        "UPDATE t SET n = n / 0 WHERE id = 1;",
        "INSERT INTO t VALUES (4, 100) WITH (WAIT = TRUE);",
    ];
    run(&client, &changes).await;
    let outcome = async |name: &str| {
        let sql = format!("SELECT @key AS k, * FROM of_{name} ORDER BY k;");
        let all = async || client.execute_query(&sql).await.ok().filter(|all| all.len() == changes.len());
        let letters = eventually("each change has a dead letter", HANG_TIMEOUT, all).await;
        let status = client.execute_query(&format!("DESCRIBE QUERY {name};")).await.unwrap();
        let dropped = status[0]["description"]["settings"]["rowsDropped"].as_array().unwrap().iter();
        (letters, Vec::from_iter(dropped.map(|one| json!([one["reason"], one["rows"], one["why"]]))))
    };
    assert_eq!(outcome("follower").await, outcome("copier").await);
}
