//! Tests of running sinks whose captured table changes, from a real PostgreSQL server.

use super::inspection::reason;
use super::io_node::{IoNode, TIMEOUT, counted};
use hstream_testkit::{Postgres, eventually};
use serde_json::json;

/// Captures the table `orders` into the stream `mirror`.
async fn capture(node: &IoNode, columns: &str) -> Postgres {
    let postgres = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
    postgres.query(&format!("CREATE TABLE orders ({columns})"));
    let (port, password) = (postgres.port(), Postgres::PASSWORD.replace('\'', "''"));
    node.sql(&format!(
        r#"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ("host" = '127.0.0.1', "port" = {port}, "user" = 'tester',
           "password" = '{password}', "database" = 'postgres', "table" = 'orders', "stream" = 'mirror');"#
    ))
    .await;
    postgres.query("INSERT INTO orders (id) VALUES (1)");
    node.until("shop", "storing", |now| counted(now) > 0).await;
    postgres
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_created_table_keeps_the_order_the_types_and_the_json_of_its_source() {
    let node = IoNode::start().await;
    let postgres = capture(&node, "z jsonb, id bigint PRIMARY KEY, a int").await;
    let settings = json!({"stream": "mirror", "config": postgres.config()});
    node.create("out", "SINK", "postgresql", &settings).await.expect("it is created");
    let until_equal = async |columns: &str| {
        let select =
            |table: &str| postgres.ask(&format!("SELECT ROW({columns})::text FROM {table} ORDER BY id")).ok();
        eventually("equal tables", TIMEOUT, async || {
            let (found, expected) = (select("mirror"), select("orders"));
            if found.is_some() && found == expected {
                Ok(())
            } else {
                Err(format!("{found:?}, not {expected:?}"))
            }
        })
        .await;
    };
    postgres.query(r#"INSERT INTO orders VALUES ('{"$date":"2026-01-05"}', 2), ('[{"$numberLong":"1"}]', 3), ('"7"', 4)"#);
    until_equal("z, id, a").await;
    postgres.query("ALTER TABLE orders ADD f bytea, ADD e timestamptz, ADD j jsonb");
    postgres.query(r#"UPDATE orders SET e = '2026-01-01', f = '\x0102', j = '"s"'"#);
    until_equal("z, id, a, f, e, j").await;
    postgres.query("ALTER TABLE orders ALTER a TYPE text");
    postgres.query("UPDATE orders SET a = 'foo'");
    until_equal("z, id, a, f, e, j").await;
    let columns = |table: &str| {
        postgres.query(&format!(
            "SELECT attname::text, atttypid::regtype::text FROM pg_attribute
             WHERE attrelid = '{table}'::regclass AND attnum > 0 AND attname !~ '^_' ORDER BY attnum"
        ))
    };
    assert_eq!(columns("mirror"), columns("orders"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_without_changes_is_told_how_to_mirror_a_captured_table() {
    const ADVICE: &str = "use the included postgresql or sqlite sink";
    let node = IoNode::start().await;
    let _postgres = capture(&node, "id bigint PRIMARY KEY").await;
    let client = node.library().await;
    node.sink("lake", "mirror", json!({}), json!({})).await;
    node.until("lake", "hinted", |now| now.docker_status.contains(ADVICE)).await;
    assert!(client.test_connector("lake").await.unwrap().warnings.concat().contains(ADVICE));

    node.sink("keyed", "mirror", json!({}), json!({"primary_key": "id"})).await;
    let failed = node.reaches("keyed", "FAILED").await.docker_status;
    let refused = client.test_connector("keyed").await.unwrap_err();
    for text in [failed, reason(&refused).to_string()] {
        assert!(text.contains("\"id\" is not a field") && text.contains(ADVICE), "{text}");
    }
}
