//! Tests of sinks of declared streams and of tables.

use super::io_node::{IoNode, TIMEOUT, append_texts};
use hstream_testkit::{Postgres, Store, eventually};
use serde_json::{Value, json};

const ORDERS: &str = "CREATE STREAM orders (id BIGINT, price DECIMAL(12,2), at TIMESTAMP);";
const RECORDS: [&str; 3] = [
    r#"{"ID": "1", "price": 2.005, "at": "2026-01-05 10:00", "other": 1}"#,
    r#"{"id": 2, "price": "secret"}"#,
    r#"{"id": 3, "at": 1767607200000}"#,
];

fn properties(node: &IoNode, sink: &str) -> Value {
    node.notes.starts(sink, "write").pop().unwrap()["catalog"]["streams"][0]["stream"]["json_schema"]["properties"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_converts_records_to_the_declared_columns_and_reports_the_others() {
    let node = IoNode::start().await;
    node.sql(ORDERS).await;
    append_texts(&node, "orders", RECORDS.map(str::to_owned)).await;
    node.sink("lake", "orders", json!({}), json!({"state_every": "100ms", "error_stream": "wrong"})).await;
    node.sink("strict", "orders", json!({}), json!({"state_every": "100ms"})).await;
    let delivered = node.until_delivered("lake", 2).await;
    let rows: Vec<_> =
        delivered.iter().map(|row| ["id", "price", "at"].map(|name| &*row.members[name])).collect();
    assert_eq!(
        rows,
        [["1", "2.01", r#""2026-01-05T10:00:00Z""#], ["3", "null", r#""2026-01-05T10:00:00Z""#]]
    );
    assert!(!delivered[0].members.contains_key("other"));
    let declared = properties(&node, "lake");
    assert_eq!(
        [&declared["price"]["hstream_type"], &declared["at"]["format"]],
        ["decimal(12,2)", "date-time"]
    );
    assert_eq!(node.stored("wrong").await.len(), 1);
    assert!(node.get("lake").await.docker_status.contains("do not fit its columns, in this run: 1"));

    let status = node.reaches("strict", "FAILED").await.docker_status;
    assert!(
        status.contains("does not fit its declaration (column price)") && !status.contains("secret"),
        "{status}"
    );
    assert_eq!(node.delivered("strict").len(), 1);

    node.sql("ALTER STREAM orders ADD COLUMN paid BOOLEAN;").await;
    append_texts(&node, "orders", [r#"{"id": 4, "paid": 1}"#.to_owned()]).await;
    assert_eq!(node.until_delivered("lake", 3).await[2].members["paid"], "true");
    assert_eq!(properties(&node, "lake")["paid"]["type"], json!(["null", "boolean"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_keeps_the_columns_that_it_has_inferred() {
    let mut node = IoNode::start().await;
    node.sql("CREATE STREAM orders;").await;
    append_texts(&node, "orders", [RECORDS[1].to_owned()]).await;
    node.sink("lake", "orders", json!({}), json!({"state_every": "100ms"})).await;
    node.until("lake", "confirmed", |now| super::io_node::counted(now) == 1).await;
    node.sql("ALTER STREAM orders ADD COLUMN price DECIMAL(12,2);").await;
    node.kill_and_start().await;
    append_texts(&node, "orders", [RECORDS[1].to_owned()]).await;
    assert_eq!(node.until_delivered("lake", 2).await[1].members["price"], r#""secret""#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_follows_the_shared_vectors() {
    let vectors: Value =
        serde_json::from_str(include_str!("../../../tests/conformance/vectors/declared.json")).unwrap();
    let mut cases: Vec<&Value> = vectors["cases"].as_array().unwrap().iter().collect();
    // The last delivery then shows that the sink has passed all misfits.
    cases.sort_by_key(|case| case["text"].is_string());
    let part = |name: &'static str| {
        cases.iter().enumerate().filter_map(move |(n, case)| Some((n, case[name].as_str()?)))
    };
    let node = IoNode::start().await;
    let columns: Vec<_> = part("type").map(|(n, name)| format!("c{n} {name}")).collect();
    node.sql(&format!("CREATE STREAM cases ({});", columns.join(", "))).await;
    let records: Vec<_> = part("stored").map(|(n, json)| format!(r#"{{"c{n}":{json}}}"#)).collect();
    append_texts(&node, "cases", records).await;
    node.sink("lake", "cases", json!({}), json!({"state_every": "100ms", "error_stream": "wrong"})).await;
    let delivered = node.until_delivered("lake", part("text").count()).await;
    for ((n, text), row) in part("text").zip(&delivered) {
        let value = row.members[&format!("c{n}")].trim_matches('"');
        let digits = |text: &str| hstreamdb_proto::sql_value::decimal::Decimal::parse(text);
        let is_same_number = digits(text).is_some() && digits(text) == digits(value);
        assert!(value == text || value == text.to_lowercase() || is_same_number, "{}: {value}", cases[n]);
    }
    assert_eq!(node.stored("wrong").await.len(), cases.len() - delivered.len());
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn postgresql_gets_the_declared_types_and_follows_a_table() {
        let postgres = Postgres::start().expect("a PostgreSQL server");
        let flags = ["--io-connector".to_owned(), "sink postgresql hstream-destination".to_owned()];
        let node = IoNode::start_with(Store::default(), &flags).await;
        node.sql(ORDERS).await;
        node.sql("CREATE TABLE prices (id BIGINT PRIMARY KEY, price DECIMAL(12,2), at TIMESTAMP);").await;
        node.sql("INSERT INTO prices (id, price) VALUES (1, 1), (2, 2);").await;
        append_texts(&node, "orders", [RECORDS[0].to_owned()]).await;
        let until = async |table: &str, expected: &[[&str; 2]]| {
            let exists = || {
                !postgres.query(&format!("SELECT 1 FROM pg_tables WHERE tablename = '{table}'")).is_empty()
            };
            let is_there = || {
                exists() && postgres.query(&format!("SELECT id, price FROM {table} ORDER BY id")) == expected
            };
            eventually(table, TIMEOUT, || async { is_there().then_some(()) }).await;
        };
        for (kind, table, rows) in
            [("stream", "orders", &[["1", "2.01"]][..]), ("view", "prices", &[["1", "1.00"], ["2", "2.00"]])]
        {
            let config = json!({"config": postgres.config(), kind: table, "state_every": "100ms"});
            node.create(&format!("to_{table}"), "SINK", "postgresql", &config).await.expect("it is created");
            until(table, rows).await;
            let types = postgres.query(&format!(
                "SELECT format_type(atttypid, atttypmod) FROM pg_attribute
                 WHERE attrelid = '{table}'::regclass AND attnum BETWEEN 1 AND 3 ORDER BY attnum"
            ));
            assert_eq!(types, [["bigint"], ["numeric(12,2)"], ["timestamp with time zone"]], "{table}");
        }
        node.sql("UPDATE prices SET price = 2.5 WHERE id = 2;").await;
        node.sql("DELETE FROM prices WHERE id = 1;").await;
        until("prices", &[["2", "2.50"]]).await;
    }
}
