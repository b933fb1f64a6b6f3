//! Tests of the included PostgreSQL sink with views and with change records.

use super::io_node::{IoNode, TIMEOUT, append_texts};
use super::sink_resets::trim_changes;
use hstream_testkit::{Postgres, eventually};
use serde_json::{Value, json};

const TRUNCATE: &str = r#"{"_hstream_change":"truncate"}"#;

async fn sink(node: &IoNode, postgres: &Postgres, mut settings: Value) {
    settings["config"] = postgres.config();
    node.create("out", "SINK", "postgresql", &settings).await.expect("it is created");
}

/// Waits until a table has these rows, sorted and separated by `; `.
async fn until_rows(postgres: &Postgres, table: &str, columns: &str, expected: &str) {
    eventually(&format!("the rows {expected:?}"), TIMEOUT, || async {
        postgres
            .query(&format!("SELECT 1 FROM pg_class WHERE relname = '{table}' AND relnatts > 0"))
            .first()?;
        let rows = postgres.query(&format!("SELECT {columns} FROM {table} ORDER BY 1"));
        (rows.iter().map(|row| row.join(" ")).collect::<Vec<_>>().join("; ") == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_equals_its_view_after_the_sink_the_table_or_changes_were_lost() {
    let (postgres, node) = (Postgres::start().expect("a PostgreSQL server"), IoNode::start().await);
    let add = async |rows: &str| node.sql(&format!("INSERT INTO st (item, n) VALUES {rows};")).await;
    let until = async |expected| until_rows(&postgres, "stock", "item, amount", expected).await;
    node.sql("CREATE STREAM st;").await;
    node.sql("CREATE VIEW stock AS SELECT item, SUM(n) AS amount FROM st GROUP BY item HAVING SUM(n) > 0;")
        .await;
    sink(&node, &postgres, json!({"view": "stock"})).await;
    add("('a', 1), ('b', 2)").await;
    until("a 1; b 2").await;
    let columns =
        "SELECT attname FROM pg_attribute WHERE attrelid = 'stock'::regclass AND attnum > 0 ORDER BY attnum";
    assert_eq!(postgres.query(columns)[..2], [["item"], ["amount"]]);

    node.delete("out").await;
    add("('a', -1)").await;
    node.sql("SELECT * FROM stock;").await;
    sink(&node, &postgres, json!({"view": "stock"})).await;
    until("b 2").await;

    postgres.query("DROP TABLE stock");
    until("b 2").await;
    postgres.query("DROP TABLE stock; CREATE TABLE stock (item text PRIMARY KEY, amount bigint)");
    add("('c', 3)").await;
    until("b 2; c 3").await;

    node.pause("out").await;
    let before = node.stored("out_changes").await.len();
    add("('b', -2), ('d', 4)").await;
    trim_changes(&node, "out_changes", before + 2).await;
    node.resume("out").await;
    until("c 3; d 4").await;

    postgres.query("INSERT INTO stock VALUES ('stray', 9)");
    node.library().await.reset_connector_stream("out", "").await.unwrap();
    until("c 3; d 4").await;

    node.delete("out").await;
    add("('c', -3), ('d', -4)").await;
    node.sql("SELECT * FROM stock;").await;
    sink(&node, &postgres, json!({"view": "stock"})).await;
    until("").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_of_a_table_never_see_a_part_of_its_replacement() {
    let (postgres, node) = (Postgres::start().expect("a PostgreSQL server"), IoNode::start().await);
    node.sql("CREATE TABLE big (id BIGINT PRIMARY KEY);").await;
    let rows = hstream_testkit::sample::some_or_all(11_000, 25_000);
    append_texts(&node, "big", (0..rows).map(|id| format!(r#"{{"id":{id}}}"#))).await;
    node.sql("SELECT COUNT(*) FROM big;").await;
    postgres.query("CREATE TABLE big (id bigint PRIMARY KEY); INSERT INTO big VALUES (-1)");
    sink(&node, &postgres, json!({"view": "big", "state_every": {"records": 100}})).await;
    let count = eventually("a change of the table", TIMEOUT, || async {
        Some(postgres.query("SELECT count(*) FROM big")).filter(|count| *count != [["1"]])
    });
    assert_eq!(count.await, [[rows.to_string()]]);
    append_texts(&node, "big", [TRUNCATE, r#"{"id":7}"#].map(str::to_owned)).await;
    until_rows(&postgres, "big", "id", "7").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_records_of_a_producer_are_applied() {
    let (postgres, node) = (Postgres::start().expect("a PostgreSQL server"), IoNode::start().await);
    let append =
        async |records: &[&str]| append_texts(&node, "items", records.iter().map(|&text| text.into())).await;
    node.sql("CREATE STREAM items;").await;
    sink(&node, &postgres, json!({"stream": "items"})).await;
    append(&[
        TRUNCATE,
        r#"{"key":{"id":1},"value":{"id":1,"note":"long"}}"#,
        r#"{"key":{"id":2},"value":{"id":2,"note":"b"}}"#,
    ])
    .await;
    until_rows(&postgres, "items", "id + 0, note", "1 long; 2 b").await;
    append(&[
        r#"{"key":{"id":1},"value":{"id":1,"n":5},"unchanged":["note"]}"#,
        r#"{"key":{"id":2},"value":null}"#,
    ])
    .await;
    until_rows(&postgres, "items", "id, note", "1 long").await;
    until_rows(&postgres, "items", "n + 1", "6").await;
    append(&[TRUNCATE, r#"{"key":{"id":3},"value":{"id":3,"note":"c"}}"#]).await;
    until_rows(&postgres, "items", "id, note", "3 c").await;
    node.until("out", "warned", |now| now.docker_status.contains("has a truncate record")).await;

    postgres.query("DROP TABLE items");
    append(&[r#"{"key":{"id":4},"value":{"id":4,"note":"d"}}"#]).await;
    node.until("out", "warned", |now| now.docker_status.contains("may lack earlier records")).await;
    node.library().await.reset_connector_stream("out", "items").await.unwrap();
    until_rows(&postgres, "items", "id, note", "3 c; 4 d").await;
    assert!(!node.get("out").await.docker_status.contains("may lack"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncation_in_a_stream_of_several_shards_is_refused() {
    let (postgres, node) = (Postgres::start().expect("a PostgreSQL server"), IoNode::start().await);
    node.sql("CREATE STREAM items WITH (SHARDS = 2);").await;
    append_texts(&node, "items", [r#"{"key":{"id":1},"value":{"id":1}}"#, TRUNCATE].map(str::to_owned)).await;
    sink(&node, &postgres, json!({"stream": "items"})).await;
    let failed = node.reaches("out", "FAILED").await;
    assert!(failed.docker_status.contains("use a stream with one shard"), "{}", failed.docker_status);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_row_of_an_empty_view_decides_the_type_of_its_key() {
    let (postgres, node) = (Postgres::start().expect("a PostgreSQL server"), IoNode::start().await);
    node.sql("CREATE STREAM sales;").await;
    node.sql("CREATE VIEW totals AS SELECT shop, COUNT(*) AS n FROM sales GROUP BY shop;").await;
    sink(&node, &postgres, json!({"view": "totals"})).await;
    node.until("out", "idle", |now| now.docker_status.contains("there are no new records")).await;
    node.sql("INSERT INTO sales (shop) VALUES (7);").await;
    until_rows(&postgres, "totals", "shop, pg_typeof(shop), n", "7 bigint 1").await;
    node.sql("INSERT INTO sales (shop) VALUES (7);").await;
    until_rows(&postgres, "totals", "shop, n", "7 2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_protect_existing_and_deleted_rows() {
    let (postgres, node) = (Postgres::start().expect("a PostgreSQL server"), IoNode::start().await);
    node.sql("CREATE TABLE items (id BIGINT PRIMARY KEY);").await;
    node.sql("INSERT INTO items VALUES (1);").await;
    postgres.query("CREATE TABLE items (id bigint PRIMARY KEY); INSERT INTO items VALUES (0)");
    sink(&node, &postgres, json!({"view": "items", "replace_rows": false})).await;
    assert!(node.reaches("out", "FAILED").await.docker_status.contains("has rows"));
    node.alter("out", &json!({"keep_deleted_rows": true})).await.unwrap();
    until_rows(&postgres, "items", "id", "0; 1").await;
    node.sql("DELETE FROM items WHERE id = 1;").await;
    node.sql("INSERT INTO items VALUES (2);").await;
    until_rows(&postgres, "items", "id", "0; 1; 2").await;
}
