//! Tests of tables against real servers: statements, concurrent updates, kills, removed records and reads by key.

use crate::sql::lifecycle::{read, refusal, result_of, run, shown, trim_at};
use crate::sql::schemas::warnings;
use crate::sql::{TIMEOUT, results, start};
use hstream_testkit::{Port, eventually, sample};
use hstreamdb::{Client, Offset, Parameters, Record};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tempfile::TempDir;

async fn select(client: &Client, sql: &str, parameters: &str) -> Value {
    let parameters = Parameters::from_json(parameters).unwrap();
    let mut rows = client.select(sql, &parameters).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    let mut all = Vec::new();
    while let Some(row) = rows.next().await.unwrap() {
        all.push(Value::Object(row));
    }
    all.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_outlive_their_records_a_kill_and_changed_columns() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(
        &client,
        &[
            "CREATE TABLE stock (sku TEXT PRIMARY KEY, units BIGINT NOT NULL DEFAULT 0, note TEXT) WITH (SHARDS = 3)",
            "CREATE TABLE IF NOT EXISTS stock (other INT PRIMARY KEY)",
            "INSERT INTO stock VALUES ('tea', 10, 'green'), ('jam', 3, NULL), ('oil', DEFAULT, NULL)",
            "DELETE FROM stock WHERE sku = 'oil'",
        ],
    )
    .await;
    let update = "UPDATE stock SET units = units - $1 WHERE sku = ANY($2) AND units >= $1";
    let parameters = Parameters::from_json(r#"[4, ["tea", "jam", "oil"]]"#).unwrap();
    assert_eq!(client.execute(update, &parameters).await.unwrap().row_count(), Some(1));
    assert!(
        refusal(&client, "INSERT INTO stock VALUES ('rye', 1), ('oat', 'many')")
            .await
            .contains("column units")
    );
    let rows = json!([{"sku": "tea", "units": 6, "note": "green"}, {"sku": "jam", "units": 3, "note": null}]);
    assert_eq!(select(&client, "SELECT * FROM stock ORDER BY units DESC", "[]").await, rows);

    // Nothing is lost, because the table has journalled its position before the next statement replaces it.
    run(&client, &["ALTER TABLE stock DROP COLUMN note", "ALTER TABLE stock ADD note TEXT DEFAULT 'new'"])
        .await;
    client.trim_stream("stock", Offset::Latest).await.unwrap();
    server.kill().unwrap();
    let _server = start(folder.path(), port.number());
    let rows = json!([{"sku": "jam", "units": 3, "note": "new"}, {"sku": "tea", "units": 6, "note": "new"}]);
    assert_eq!(select(&client, "SELECT * FROM stock ORDER BY sku", "[]").await, rows);

    // A later view starts from the rows, not from the records.
    run(
        &client,
        &[
            "CREATE VIEW total AS SELECT SUM(units) AS units FROM stock",
            "UPDATE stock SET units = units * 2 WHERE sku = 'jam'",
        ],
    )
    .await;
    assert_eq!(
        select(&client, "SELECT units::BIGINT AS units FROM total", "[]").await,
        json!([{"units": 12}])
    );
    assert!(refusal(&client, "ALTER TABLE stock DROP units").await.contains("total"));
    assert!(
        refusal(&client, "UPDATE total SET units = 0 WHERE units = 12")
            .await
            .contains("there is no table total")
    );
    run(&client, &["DROP VIEW total", "DROP TABLE stock", "CREATE STREAM stock"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_updates_are_applied_once_across_kills() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let mut server = start(folder.path(), port.number());
    let client = Client::connect(&server.url()).await.unwrap();
    run(
        &client,
        &[
            "CREATE TABLE counters (id INT PRIMARY KEY, n BIGINT) WITH (SHARDS = 2)",
            "INSERT INTO counters VALUES (1, 0), (2, 0), (3, 0)",
            "CREATE VIEW total AS SELECT SUM(n)::BIGINT AS n FROM counters",
        ],
    )
    .await;
    let (acknowledged, is_done) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let writers = [1, 1, 2, 3].map(|id| {
        // Only without a wait does each update store exactly one record.
        let update = format!("UPDATE counters SET n = n + 1 WHERE id = {id} WITH (WAIT = FALSE)");
        let (client, acknowledged, is_done) = (client.clone(), acknowledged.clone(), is_done.clone());
        tokio::spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let outcome = client.execute(&update, ()).await;
                acknowledged.fetch_add(outcome.is_ok().into(), Ordering::Relaxed);
            }
        })
    });
    let more_updates = async || {
        let wanted = acknowledged.load(Ordering::Relaxed) + 40;
        eventually("updates go on", TIMEOUT, async || {
            (acknowledged.load(Ordering::Relaxed) >= wanted).then_some(())
        })
        .await;
    };
    for _ in 0..sample::some_or_all(2, 30) {
        more_updates().await;
        server.kill().unwrap();
        server = start(folder.path(), port.number());
    }
    more_updates().await;
    is_done.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.unwrap();
    }
    // An update whose call a kill has cut may be stored or not, so the stream has the truth.
    let stored = results(&client, "counters").await;
    let updates =
        |id: u64| stored.iter().filter(|record| record.get("key").is_some_and(|key| key["id"] == id)).count();
    let total = updates(1) + updates(2) + updates(3);
    assert!(total as u64 >= acknowledged.load(Ordering::Relaxed));
    assert_eq!(
        read(&client, "counters").await.unwrap(),
        json!([1, 2, 3].map(|id| json!({"id": id, "n": updates(id)})))
    );
    assert_eq!(read(&client, "total").await.unwrap(), json!([{"n": total}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_follows_the_changes_in_all_shards_of_a_stream() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &["CREATE STREAM changes WITH (SHARDS = 4)", "CREATE STREAM rejected"]).await;
    let producer = client.producer("changes").build().await.unwrap();
    let mut changes: Vec<Value> = (0..12).map(|n| json!({"key": {"id": 1}, "value": {"n": n}})).collect();
    changes.extend([
        json!({"id": 2, "n": 2}),
        json!({"id": 3, "n": 3}),
        json!({"key": {"id": 3}, "value": null}),
    ]);
    changes.push(json!({"id": 2, "n": "two"}));
    for (index, change) in changes.iter().enumerate() {
        let record = Record::hrecord_json(&change.to_string()).unwrap().with_key(index.to_string());
        producer.append(record).await.unwrap().await.unwrap();
        // Only different append times order the changes of different shards.
        tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    }
    run(
        &client,
        &["CREATE TABLE t (id BIGINT PRIMARY KEY, n INT) FROM changes WITH (DEAD_LETTER_STREAM = rejected)"],
    )
    .await;
    assert_eq!(read(&client, "t").await.unwrap(), json!([{"id": 1, "n": 11}, {"id": 2, "n": 2}]));
    let letter =
        eventually("the dead letter is there", TIMEOUT, async || results(&client, "rejected").await.pop())
            .await;
    assert_eq!(json!(letter), json!({"id": 2, "n": "two"}));
    assert_eq!(shown(&client, "t").await["rowsDropped"][0]["reason"], "wrong type");
    assert!(refusal(&client, "DELETE FROM t WHERE id = 1").await.contains("append the change to changes"));
    let reader = "CREATE VIEW r AS SELECT id, 1 / n AS x FROM t WITH (DEAD_LETTER_STREAM = failed)";
    run(&client, &["CREATE STREAM failed", reader, "INSERT INTO changes (id, n, extra) VALUES (4, 0, 1)"])
        .await;
    let letter =
        eventually("the view's dead letter", TIMEOUT, async || results(&client, "failed").await.pop()).await;
    assert_eq!(json!(letter), json!({"id": 4, "n": 0, "extra": 1}));
    let follower = "CREATE VIEW g AS SELECT id, 1 / n AS x FROM f WITH (DEAD_LETTER_STREAM = behind)";
    let insert = "INSERT INTO changes (id, n, extra) VALUES (5, 0, 1), (6, 'six', 1)";
    run(&client, &["CREATE STREAM behind", "CREATE VIEW f AS SELECT id, n FROM t", follower, insert]).await;
    let both = async || Some(results(&client, "behind").await).filter(|letters| letters.len() > 1);
    let letters = eventually("the follower's dead letters", TIMEOUT, both).await;
    assert_eq!(json!(letters), json!([{"id": 5, "n": 0, "extra": 1}, {"id": 6, "n": "six", "extra": 1}]));
    let plan = result_of(&client, "EXPLAIN CREATE VIEW v AS SELECT COUNT(*) AS n FROM t").await;
    assert!(plan[0]["explain"].as_str().unwrap().contains("with the columns id,"), "{plan:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_fills_a_table_and_a_join_reads_it_by_key() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(
        &client,
        &[
            "CREATE STREAM orders",
            "CREATE TABLE counts (customer BIGINT PRIMARY KEY, orders BIGINT)",
            "CREATE TABLE customers (id BIGINT PRIMARY KEY, name TEXT, since DATE)",
            "INSERT INTO counts SELECT customer, COUNT(*) AS orders FROM orders GROUP BY customer",
            "INSERT INTO customers VALUES (1, 'Ann', '2024-01-15'), (2, 'Bo', '2024-01-16'), (3, 'Cy', NULL)",
            "INSERT INTO orders (customer) VALUES (1), (2), (1)",
        ],
    )
    .await;
    let counts = json!([{"customer": 1, "orders": 2}, {"customer": 2, "orders": 1}]);
    eventually("the counts are there", TIMEOUT, async || {
        (read(&client, "counts").await.unwrap() == counts).then_some(())
    })
    .await;
    let join = "SELECT name, orders FROM customers c LEFT JOIN counts ON id = customer";
    for (condition, parameters, expected) in [
        ("id = $1", "[1]", json!([{"name": "Ann", "orders": 2}])),
        ("id IN (2, 3, 4)", "[]", json!([{"name": "Bo", "orders": 1}, {"name": "Cy", "orders": null}])),
        ("since = '2024-01-16' AND name IN ('Bo', 'Cy')", "[]", json!([{"name": "Bo", "orders": 1}])),
        ("id = NULL", "[]", json!([])),
    ] {
        assert_eq!(
            select(&client, &format!("{join} WHERE {condition} ORDER BY name"), parameters).await,
            expected
        );
    }
    assert_eq!(select(&client, "SELECT COUNT(*) AS n FROM customers, counts", "[]").await, json!([{"n": 6}]));
}

/// Returns the warnings that come with the rows of a view.
pub(crate) async fn read_warnings(client: &Client, view: &str) -> Vec<String> {
    let mut rows = client.select(&format!("SELECT * FROM {view}"), &Parameters::default()).await.unwrap();
    while rows.next().await.unwrap().is_some() {}
    rows.warnings().iter().map(|warning| warning.message.clone()).collect()
}

#[track_caller]
pub(crate) fn assert_warns(warnings: &[String], text: &str) {
    assert!(matches!(warnings, [only] if only.contains(text)), "expected {text}: {warnings:?}");
}

const SUMMED: [&str; 3] = [
    "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
    "INSERT INTO t VALUES (1, 10)",
    "CREATE OR REPLACE VIEW v AS SELECT SUM(n)::INT AS n FROM t",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_can_be_altered_at_once_after_a_restart() {
    let (folder, port) = (TempDir::new().unwrap(), Port::keep());
    let mut server = start(folder.path(), port.number());
    let url = server.url();
    let connect =
        || Client::builder().url(&url).statement_timeout(hstream_testkit::HANG_TIMEOUT).unwrap().connect();
    let mut client = connect().await.unwrap();
    run(&client, &SUMMED[..2]).await;
    // The supervisor starts these first, so that the statement arrives before the table runs.
    for index in 0..40 {
        run(&client, &[&format!("CREATE VIEW a{index} AS SELECT COUNT(*) AS n FROM t")]).await;
    }
    for column in ["a", "b"] {
        server.kill().unwrap();
        server = start(folder.path(), port.number());
        client = connect().await.unwrap();
        run(&client, &[&format!("ALTER TABLE t ADD COLUMN {column} INT")]).await;
    }
    assert_eq!(read(&client, "t").await.unwrap(), json!([{"id": 1, "n": 10, "a": null, "b": null}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_warn_about_outdated_copies_until_they_are_replaced_in_order() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &SUMMED).await;
    assert_eq!(read_warnings(&client, "v").await, [""; 0]);
    run(&client, &["CREATE OR REPLACE VIEW v AS SELECT * FROM t", "ALTER TABLE t ADD COLUMN m INT"]).await;
    assert_warns(
        &read_warnings(&client, "v").await,
        "view v has a copy of an earlier definition of table t,",
    );
    let (outer, order) = ("CREATE OR REPLACE VIEW w AS SELECT n FROM v", "replace view v, then view w (");
    assert_warns(&warnings(&client, outer).await, order);
    assert_warns(&read_warnings(&client, "w").await, order);
    assert!(shown(&client, "w").await["warnings"][0].as_str().unwrap().contains(order));

    run(&client, &["CREATE OR REPLACE VIEW v AS SELECT SUM(n * 10)::INT AS n FROM t WITH (CASCADE = FALSE)"])
        .await;
    assert_eq!(read_warnings(&client, "v").await, [""; 0]);
    assert_warns(
        &read_warnings(&client, "w").await,
        "of view v, so it can differ from its SELECT; replace view w (",
    );
    assert_eq!(warnings(&client, outer).await, [""; 0]);
    assert_eq!(read_warnings(&client, "w").await, [""; 0]);
    assert_eq!(read(&client, "w").await.unwrap(), json!([{"n": 100}]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_view_loses_no_change_that_its_table_has_applied() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &SUMMED).await;
    for (n, is_resumed) in [(11, true), (12, false)] {
        run(&client, &["PAUSE QUERY v", "UPDATE t SET n = n + 1 WHERE id = 1"]).await;
        // The table has journalled the change once it is paused.
        read(&client, "t").await.unwrap();
        assert_warns(&warnings(&client, "PAUSE QUERY t").await, "table t holds its unread records");
        assert_warns(&read_warnings(&client, "t").await, "table t is paused");
        trim_at(&server.url(), "t", true).await;
        run(&client, &["RESUME QUERY t"]).await;
        if is_resumed {
            run(&client, &["RESUME QUERY v"]).await;
            assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": n}]));
        }
        run(&client, &[SUMMED[2]]).await;
        assert_eq!(read(&client, "v").await.unwrap(), json!([{"n": n}]));
        assert_eq!(read_warnings(&client, "v").await, [""; 0]);
    }
    run(&client, &["CREATE VIEW w AS SELECT n FROM v", SUMMED[2]]).await;
    assert_eq!(read_warnings(&client, "w").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_warn_about_shared_names_and_kept_deletions() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &SUMMED).await;
    run(
        &client,
        &[
            "CREATE STREAM s (id INT, n INT)",
            "CREATE TABLE follower (id INT PRIMARY KEY) FROM s",
            "CREATE TABLE mirror (id INT PRIMARY KEY, n INT) WITH (CHANGE_COLUMN = 'op')",
        ],
    )
    .await;
    for (sql, text) in [
        ("CREATE VIEW s AS SELECT id, n FROM t", "s is both a stream and a view"),
        ("CREATE VIEW u AS SELECT SUM(n) AS n FROM s", "s is both a stream and a view"),
        ("CREATE STREAM v", "v is both a stream and a view"),
        ("INSERT INTO mirror SELECT id, n FROM t EMIT CHANGES", "stays in table mirror"),
        ("CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY)", "with another definition"),
        ("CREATE TABLE IF NOT EXISTS u (id INT PRIMARY KEY)", "exists as a view"),
    ] {
        assert_warns(&warnings(&client, sql).await, text);
    }
    for sql in [
        "INSERT INTO mirror SELECT id, n FROM t WITH (CHANGE_COLUMN = 'op')",
        "CREATE TABLE IF NOT EXISTS t (id INT PRIMARY KEY, n INT)",
    ] {
        assert_eq!(warnings(&client, sql).await, [""; 0], "{sql}");
    }
    assert!(refusal(&client, "CREATE STREAM follower").await.contains("follower is a table"));
    assert!(refusal(&client, "DROP QUERY t").await.contains("run DROP TABLE t"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_has_and_shows_the_retention_of_its_stream() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(&client, &["CREATE TABLE t (id INT PRIMARY KEY) WITH (DURATION = UNLIMITED)"]).await;
    assert_eq!(result_of(&client, "SHOW CREATE TABLE t").await.as_array().unwrap().len(), 1);
    assert_eq!(warnings(&client, "PAUSE QUERY t").await, [""; 0]);
    let alter = "ALTER STREAM t SET (DURATION = INTERVAL 3 DAY, RETENTION_BYTES = 5000);";
    run(&client, &[alter]).await;
    assert_eq!(result_of(&client, "SHOW CREATE TABLE t").await[1]["create_statement"], alter);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_writes_all_changes_of_a_row_to_one_shard() {
    let folder = TempDir::new().unwrap();
    let server = start(folder.path(), 0);
    let client = Client::connect(&server.url()).await.unwrap();
    run(
        &client,
        &[
            "CREATE TABLE t (id INT PRIMARY KEY, g TEXT)",
            "CREATE TABLE o (id INT PRIMARY KEY, g TEXT, n BIGINT) WITH (SHARDS = 4, CHANGE_COLUMN = 'op')",
            "INSERT INTO o SELECT id, g, COUNT(*) AS n FROM t GROUP BY id, g WITH (CHANGE_COLUMN = op)",
        ],
    )
    .await;
    for (group, changes) in [("a", 100), ("b", 300)] {
        let rows = Vec::from_iter((0..100).map(|id| format!("({id}, '{group}')"))).join(", ");
        run(
            &client,
            &[&format!("INSERT INTO t VALUES {rows} ON CONFLICT (id) DO UPDATE SET g = excluded.g")],
        )
        .await;
        let are_written = async || (results(&client, "o").await.len() == changes).then_some(());
        eventually("the changes are written", TIMEOUT, are_written).await;
        let counts = select(&client, "SELECT g, COUNT(*) AS n FROM o GROUP BY g", "[]").await;
        assert_eq!(counts, json!([{"g": group, "n": 100}]));
    }
}
