//! Tests that the types of query results and of a source's fields reach the destination.

use super::io_node::{IoNode, TIMEOUT, counted};
use hstream_testkit::{Postgres, Store, eventually};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sink_declares_the_times_that_the_source_declares() {
    let node = IoNode::start().await;
    let data = r#"{"id": $id, "at": "2026-01-05T10:00:00Z", "note": "2026-01-05T10:00:00Z"}"#;
    let fields = json!({"at": {"type": "string", "format": "date-time"}, "note": {"type": "string"}});
    let stream = json!({"name": "items", "records": 1, "data": data, "schema": {"properties": fields}});
    node.source("people", json!({"streams": [stream]}), json!({})).await;
    node.until_ids("people_items", 1).await;
    node.sink("lake", "people_items", json!({}), json!({"state_every": "100ms"})).await;
    node.until_delivered("lake", 1).await;
    let start = node.notes.starts("lake", "write").remove(0);
    let declared = &start["catalog"]["streams"][0]["stream"]["json_schema"]["properties"];
    assert_eq!(["at", "note"].map(|name| declared[name]["format"].as_str()), [Some("date-time"), None]);
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_table_of_query_results_has_their_types() {
        let postgres = Postgres::start().expect("a PostgreSQL server");
        let flags = ["--io-connector".to_owned(), "sink postgresql hstream-destination".to_owned()];
        let node = IoNode::start_with(Store::default(), &flags).await;
        let execute = async |sql: &str| node.sql(sql).await;
        execute("CREATE STREAM rides;").await;
        execute(
            "CREATE STREAM totals AS
             SELECT CAST(at AS TIMESTAMP) AS at, COUNT(*) AS n, SUM(fare) AS total, MAX(CAST(day AS DATE)) AS day
             FROM rides GROUP BY CAST(at AS TIMESTAMP);",
        )
        .await;
        let config = json!({"config": postgres.config(), "stream": "totals", "primary_key": "at", "state_every": "100ms"});
        node.create("table", "SINK", "postgresql", &config).await.expect("it is created");
        let until = async |sql: &str, expected: &[&str]| {
            let exists = || !postgres.query("SELECT 1 FROM pg_tables WHERE tablename = 'totals'").is_empty();
            let is_there = || exists() && postgres.query(sql) == [expected];
            eventually(sql, TIMEOUT, || async { is_there().then_some(()) }).await;
        };
        execute("INSERT INTO rides (at, fare) VALUES ('2026-01-05T10:00:00Z', 2);").await;
        let types = "SELECT pg_typeof(at), pg_typeof(n), pg_typeof(total) FROM totals";
        until(types, &["timestamp with time zone", "bigint", "bigint"]).await;

        // The sum gets a fraction, and the date gets its first value.
        execute("INSERT INTO rides (at, fare, day) VALUES ('2026-01-05T10:00:00Z', 0.5, '2026-01-06');")
            .await;
        until("SELECT n, total, pg_typeof(total) FROM totals", &["2", "2.5", "numeric"]).await;
        until("SELECT day, pg_typeof(day) FROM totals", &["2026-01-06", "date"]).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_new_table_has_the_types_of_the_source_and_an_existing_one_keeps_its_own() {
        let postgres = Postgres::start().expect("a PostgreSQL server");
        let flags = ["--io-connector".to_owned(), "sink postgresql hstream-destination".to_owned()];
        let node = IoNode::start_with(Store::default(), &flags).await;
        let data = r#"{"id": $id, "at": "2026-01-05T10:00:00.000+0100", "price": 2, "day": null}"#;
        let fields = json!({
            "at": {"anyOf": [{"type": "null"}, {"type": "string", "format": "date-time"}]},
            "price": {"type": "number"},
            "day": {"type": ["null", "string"], "format": "date"},
        });
        let stream = json!({"name": "items", "records": 1, "data": data, "schema": {"properties": fields}});
        node.source("people", json!({"streams": [stream]}), json!({})).await;
        node.until_ids("people_items", 1).await;
        postgres.query("CREATE TABLE existing (at text, price bigint)");
        for (table, expected) in [
            ("fresh", ["timestamp with time zone", "numeric", "date"]),
            ("existing", ["text", "bigint", "date"]),
        ] {
            let mut own = postgres.config();
            own["table"] = json!(table);
            let config = json!({"config": own, "stream": "people_items", "state_every": "100ms"});
            node.create(table, "SINK", "postgresql", &config).await.expect("it is created");
            node.until(table, "confirmed", |now| counted(now) == 1).await;
            let types = postgres
                .query(&format!("SELECT pg_typeof(at), pg_typeof(price), pg_typeof(day) FROM {table}"));
            assert_eq!(types, [expected]);
        }
    }
}
