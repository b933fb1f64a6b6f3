//! Tests of replacements that would mix counts of different records.

use crate::sql::TIMEOUT;
use crate::sql::declarations::assert_refused;
use crate::sql::lifecycle::{read, refusal, result_of, run, trim};
use crate::sql::schemas::{select, warnings};
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_testkit::eventually;
use serde_json::json;

const SUMS: [&str; 3] = [
    "CREATE STREAM t;",
    "CREATE VIEW sums AS SELECT k, SUM(v) AS s FROM t GROUP BY k;",
    "INSERT INTO t (k, v) VALUES (1, 1), (1, 3), (2, 10), (2, 30);",
];
const WITH_MEAN: &str =
    "CREATE OR REPLACE VIEW sums AS SELECT k, SUM(v) AS s, SUM(v) / COUNT(*) AS mean FROM t GROUP BY k;";

fn with_options(statement: &str, options: &str) -> String {
    statement.replace(';', &format!(" WITH ({options});"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_column_that_combines_an_old_and_a_new_aggregate_rebuilds_the_view_from_its_start() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let late = with_options(SUMS[1], "START = LATEST");
    run(&client, &[SUMS[0], "INSERT INTO t (k, v) VALUES (1, 1000);", &late, SUMS[2]]).await;
    read(&client, "sums").await.unwrap();
    run(&client, &[WITH_MEAN, "INSERT INTO t (k, v) VALUES (1, 2);"]).await;
    let means = select(&client, "SELECT k, mean::BIGINT AS mean FROM sums ORDER BY k").await;
    assert_eq!(means, json!([{"k": 1, "mean": 2}, {"k": 2, "mean": 20}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_that_keeps_its_groups_names_the_columns_that_start_empty() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    run(&client, &[SUMS[0], &with_options(SUMS[1], "START = LATEST"), SUMS[2]]).await;
    read(&client, "sums").await.unwrap();
    let replace = async |sql: &str| warnings(&client, &with_options(sql, "STATE = WARN")).await.concat();
    let added = "CREATE OR REPLACE VIEW sums AS SELECT k, SUM(v) AS s, MAX(v) AS top FROM t GROUP BY k;";
    let warned = replace(added).await;
    assert!(warned.contains("affects top;") && warned.contains("START = EARLIEST"), "{warned}");
    trim(&server, "t").await;
    let warned = replace(WITH_MEAN).await;
    assert!(warned.contains("false values in mean;"), "{warned}");
    assert_eq!(select(&client, "SELECT s FROM sums ORDER BY k").await, json!([{"s": 4}, {"s": 40}]));
    let warned = replace(&WITH_MEAN.replace("GROUP", "WHERE v > 1 GROUP")).await;
    assert!(warned.contains("the new WHERE applies only to new records"), "{warned}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_takes_new_declarations_and_keeps_the_state_that_they_do_not_affect() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let create = "CREATE OR REPLACE VIEW halves AS SELECT k, SUM(v / 2) AS s FROM t GROUP BY k;";
    let total = async || {
        select(&client, "SELECT SUM(s)::DOUBLE PRECISION = 21 AS is_whole, COUNT(*) AS n FROM halves").await
    };
    run(&client, &["CREATE STREAM t;", &with_options(create, "START = LATEST"), SUMS[2]]).await;
    assert_eq!(total().await, json!([{"is_whole": false, "n": 2}]));

    run(&client, &["ALTER STREAM t ADD COLUMN k BIGINT, ADD COLUMN v BIGINT;"]).await;
    assert_eq!(warnings(&client, create).await, [""; 0]);
    assert_eq!(total().await, json!([{"is_whole": true, "n": 2}]));

    trim(&server, "t").await;
    run(&client, &["ALTER STREAM t ADD COLUMN note TEXT;"]).await;
    assert_eq!(warnings(&client, create).await, [""; 0]);
    assert_eq!(total().await, json!([{"is_whole": true, "n": 2}]));

    run(&client, &["ALTER STREAM t DROP COLUMN v;", "ALTER STREAM t ADD COLUMN v DOUBLE PRECISION;"]).await;
    assert_refused(&client, create, "cannot keep its state").await;
    let warned = warnings(&client, &with_options(create, "STATE = WARN")).await.concat();
    assert!(warned.contains("declared columns of a source have changed"), "{warned}");
    assert_eq!(read(&client, "halves").await.unwrap(), json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cascade_and_the_cause_of_a_strict_stop_need_their_rights() {
    let server = Server::start("partial read manage:sums\nblind manage\n");
    let admin = server.client(ADMIN).await;
    run(&admin, &[SUMS[0], SUMS[1], "CREATE VIEW best AS SELECT MAX(s) AS s FROM sums;"]).await;
    let cascade = with_options(WITH_MEAN, "CASCADE = TRUE");
    assert_refused(&server.client("partial").await, &cascade, "may not manage best").await;
    assert_refused(&admin, "SELECT mean FROM sums;", "no column mean").await;

    let strict = "CREATE VIEW total AS SELECT SUM(card::INT) AS s FROM t WITH (STRICT = TRUE);";
    run(&admin, &[strict, "INSERT INTO t (card) VALUES ('private');"]).await;
    for (token, shows_value) in [(ADMIN, true), ("blind", false)] {
        let client = server.client(token).await;
        let status = eventually("the view has stopped", TIMEOUT, async || {
            let status = result_of(&client, "SHOW QUERIES;").await.to_string();
            status.contains("SKIP_ERRORS").then_some(status)
        });
        assert_eq!(status.await.contains("private"), shows_value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cascade_keeps_the_state_of_readers_that_ignore_a_new_column() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let setup = [
        "CREATE TABLE t (id INT PRIMARY KEY, n INT);",
        "INSERT INTO t VALUES (1, 3);",
        "CREATE STREAM s (id INT);",
        "CREATE VIEW total AS SELECT SUM(n) AS n FROM s JOIN t ON s.id = t.id;",
        "INSERT INTO s VALUES (1);",
    ];
    run(&client, &setup).await;
    assert_eq!(read(&client, "total").await.unwrap(), json!([{"n": 3}]));
    run(&client, &["ALTER TABLE t ADD m INT WITH (CASCADE = TRUE);"]).await;
    assert_eq!(read(&client, "total").await.unwrap(), json!([{"n": 3}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_mode_counts_the_records_again_or_is_refused() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let view = |options: &str| {
        format!(
            "CREATE OR REPLACE VIEW v AS SELECT k, SUM(price * qty) AS r FROM e GROUP BY k WITH ({options});"
        )
    };
    let rows = json!([{"k": "a", "r": 30}]);
    run(&client, &["CREATE STREAM e;", "INSERT INTO e (k, price, qty) VALUES ('a', 10, 3);"]).await;
    for options in [
        "START = EARLIEST",
        "START = EARLIEST, STRICT = TRUE",
        "STRICT = FALSE",
        "STRICT = TRUE, STATE = KEEP",
    ] {
        run(&client, &[&view(options)]).await;
        assert_eq!(read(&client, "v").await.unwrap(), rows, "{options}");
    }
    trim(&server, "e").await;
    for options in ["STRICT = FALSE", "STRICT = FALSE, STATE = WARN", "STRICT = FALSE, STATE = KEEP"] {
        let why = refusal(&client, &view(options)).await;
        assert!(why.contains("the other mode computes r differently"), "{why}");
    }
    assert_eq!(read(&client, "v").await.unwrap(), rows);
    run(&client, &[&view("STRICT = FALSE, STATE = DISCARD")]).await;
    assert_eq!(read(&client, "v").await.unwrap(), json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_mode_never_mixes_or_erases_state_silently() {
    let server = Server::start("");
    let client = server.client(ADMIN).await;
    let insert = r#"INSERT INTO e (k, d) VALUES ('a', '{"b": true}'::JSONB);"#;
    for (select, after_trim) in [
        ("COUNT(*) AS n FROM e GROUP BY d->>'b'", "the groups keep the earlier ones"),
        ("COUNT(*) FILTER (WHERE d->>'b' = 'true') AS n FROM e", "the groups keep the earlier ones"),
        ("COUNT(*) AS n FROM e WHERE d->>'b' = 'true'", "applies only to new records"),
        ("COUNT(*) AS n FROM e GROUP BY TRIM(k)", "computes its groups differently"),
        ("COUNT(*) AS n FROM e GROUP BY k ORDER BY n LIMIT 3", "has discarded its state"),
    ] {
        let view = |options: &str| format!("CREATE OR REPLACE VIEW v AS SELECT {select} WITH ({options});");
        run(&client, &["CREATE STREAM e;", insert, &view("START = EARLIEST"), "SELECT * FROM v;"]).await;
        run(&client, &[&view("STRICT = TRUE, START = LATEST"), insert]).await;
        assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": 2}]), "{select}");
        trim(&server, "e").await;
        let why = refusal(&client, &view("STRICT = FALSE, STATE = KEEP")).await;
        assert!(why.contains(after_trim), "{why}");
        run(&client, &["DROP STREAM e CASCADE;"]).await;
    }
}
