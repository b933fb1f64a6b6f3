//! Tests of change capture from a real PostgreSQL server, through the included source and into SQL tables.

use super::cluster::{AllowedPrograms, Cluster};
use super::io_node::{IoNode, TIMEOUT, select};
use super::kills::{kill, plan};
use hstream_testkit::{Postgres, eventually};
use hstreamdb::{Client, ErrorKind};
use rand::Rng as _;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

/// The number of replication slots and publications.
const LEFT: &str =
    "SELECT (SELECT count(*) FROM pg_replication_slots), (SELECT count(*) FROM pg_publication)";

fn database(rows: u32) -> Arc<Postgres> {
    let postgres = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
    postgres.query(&format!(
        "CREATE TABLE orders (id int PRIMARY KEY, version bigint); CREATE SEQUENCE versions;
         INSERT INTO orders SELECT id, 0 FROM generate_series(1, {rows}) id"
    ));
    Arc::new(postgres)
}

/// Runs upstream's statement, and creates a table over the stream.
async fn capture(client: &Client, postgres: &Postgres, more: &str) {
    let (port, password) = (postgres.port(), Postgres::PASSWORD.replace('\'', "''"));
    let create = format!(
        r#"CREATE SOURCE CONNECTOR shop FROM postgresql WITH ("host" = '127.0.0.1', "port" = {port}, "user" = 'tester',
           "password" = '{password}', "database" = 'postgres', "table" = 'orders', "stream" = 'changes'{more});"#
    );
    client.execute(&create, ()).await.unwrap();
    client
        .execute("CREATE TABLE orders (id INTEGER PRIMARY KEY, version BIGINT) FROM changes;", ())
        .await
        .unwrap();
}

/// Waits until the table has the rows of the database.
async fn until_equal(client: &Client, postgres: &Postgres) {
    let sql = "SELECT id, version FROM orders ORDER BY id;";
    let expected = eventually("an answer of the database", TIMEOUT, async || postgres.ask(sql).ok()).await;
    eventually("equal tables", TIMEOUT, async || {
        let rows = select(client, sql).await.map_err(|error| error.to_string())?;
        let rows: Vec<Vec<String>> =
            rows.iter().map(|row| vec![row["id"].to_string(), row["version"].to_string()]).collect();
        if rows == expected {
            return Ok(());
        }
        let (first, status) = (
            rows.iter().zip(&expected).find(|(row, wanted)| row != wanted),
            client.get_connector("shop").await,
        );
        Err(format!("{} rows instead of {}, first {first:?}; {status:?}", rows.len(), expected.len()))
    })
    .await;
}

/// Waits until the source has stored more records than now.
async fn until_progress(client: &Client) {
    let records = async || client.get_connector("shop").await.ok()?.offsets.first()?.get("records")?.as_u64();
    let before = eventually("the first records", TIMEOUT, records).await;
    eventually("further records", TIMEOUT, async || records().await.filter(|now| *now > before)).await;
}

/// Inserts, updates and deletes rows, and changes their keys, until it is dropped.
struct Writer(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Writer {
    fn start(postgres: &Arc<Postgres>) -> Writer {
        let (postgres, is_done) = (postgres.clone(), Arc::new(AtomicBool::new(false)));
        let stop = is_done.clone();
        let work = "DO $$ DECLARE key int; BEGIN FOR step IN 1..40 LOOP
            key := 1 + (nextval('versions') * 7919) % 500;
            INSERT INTO orders VALUES (key, nextval('versions')) ON CONFLICT (id) DO UPDATE SET version = excluded.version;
            DELETE FROM orders WHERE id IN (key + 3, -key - 1);
            UPDATE orders SET id = -id WHERE id = key + 1;
            COMMIT; PERFORM pg_sleep(0.005);
        END LOOP; END $$";
        let thread = thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                // It fails while the database recovers.
                let _ = postgres.ask(work);
            }
        });
        Writer(is_done, Some(thread))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        let _ = self.1.take().map(JoinHandle::join);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_key_ends_on_its_newest_row_after_kills() {
    let (rounds, mut random) = plan();
    let (mut node, postgres) = (IoNode::start().await, database(400));
    let writer = Writer::start(&postgres);
    capture(&node.library().await, &postgres, r#", "shards" = 2"#).await;
    for round in 0..rounds {
        until_progress(&node.library().await).await;
        match if round < 3 { round } else { random.random_range(0..3) } {
            0 => kill(&node.processes()),
            1 => node.kill_and_start().await,
            _ => {
                // After the crash of any of its processes, PostgreSQL ends all others and recovers from its log.
                let ask = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
                let pid = eventually("the database", TIMEOUT, async || postgres.ask(ask).ok()?.pop()).await;
                kill(&[pid[0].parse().unwrap()]);
            }
        }
    }
    let client = node.library().await;
    until_progress(&client).await;
    drop(writer);
    until_equal(&client, &postgres).await;

    postgres.query("TRUNCATE orders; INSERT INTO orders VALUES (1, 1), (2, 2)");
    until_equal(&client, &postgres).await;
    assert_eq!(postgres.query(LEFT), [["1", "1"]]);
    client.execute("DROP CONNECTOR shop;", ()).await.unwrap();
    assert_eq!(postgres.query(LEFT), [["0", "0"]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_continues_with_the_slot_and_drops_it() {
    let (mut cluster, postgres) = (Cluster::start(&[AllowedPrograms::Both; 3]).await, database(400));
    let (client, writer) = (cluster.client.clone(), Writer::start(&postgres));
    capture(&client, &postgres, "").await;
    until_progress(&client).await;
    let owner = cluster.owner("shop").await.unwrap();
    cluster.process(owner).kill().unwrap();
    eventually("another owner", TIMEOUT, async || cluster.owner("shop").await.filter(|now| *now != owner))
        .await;
    until_progress(&client).await;
    drop(writer);
    until_equal(&client, &postgres).await;

    let now = cluster.owner("shop").await.unwrap();
    let other = (1..=3).find(|node| ![owner, now].contains(node)).unwrap();
    let request = hstreamdb_proto::api::CommandQuery { stmt_text: "DROP CONNECTOR shop;".to_owned() };
    cluster.wire(other).await.execute_query(request).await.unwrap();
    assert_eq!(postgres.query(LEFT), [["0", "0"]]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_source_shows_its_retained_log_and_a_reset_replaces_the_rows() {
    let (mut node, postgres) = (IoNode::start().await, database(0));
    capture(&node.library().await, &postgres, r#", "retained_warning_bytes" = 2000000"#).await;
    node.until("shop", "idle", |now| now.docker_status.contains("there are no new records")).await;
    postgres.query("INSERT INTO orders VALUES (1, 1), (2, 2)");
    until_equal(&node.library().await, &postgres).await;
    node.pause("shop").await;
    node.kill();
    postgres
        .query("DELETE FROM orders WHERE id = 1; CREATE TABLE other AS SELECT generate_series(1, 100000) n");
    node.start_again().await;
    let line =
        node.until("shop", "warned", |now| now.docker_status.contains("MiB of WAL")).await.docker_status;
    assert!(line.contains("MB of log for it") && line.contains("keeps its log while"), "{line}");

    let client = node.library().await;
    client.reset_connector_stream("shop", "orders").await.unwrap();
    node.resume("shop").await;
    until_equal(&client, &postgres).await;
    assert!(node.stored("changes").await.iter().any(|record| record.data.contains("truncate")));
    let confirmed = "SELECT pg_current_wal_lsn() - confirmed_flush_lsn < 100000 FROM pg_replication_slots";
    eventually("the release of the log", TIMEOUT, async || {
        (postgres.query(confirmed) == [["t"]]).then_some(())
    })
    .await;
}

async fn warns(client: &Client) -> bool {
    let mut rows = client.select("SELECT id FROM orders;", &Default::default()).await.unwrap();
    while rows.next().await.unwrap().is_some() {}
    rows.warnings().iter().any(|warning| warning.reason == "source")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_started_paused_still_warns_after_it_is_resumed() {
    let (mut node, postgres) = (IoNode::start().await, database(3));
    let client = node.library().await;
    capture(&client, &postgres, "").await;
    until_equal(&client, &postgres).await;
    node.add_flag("--pause-connectors");
    node.stop();
    node.start_again().await;
    let client = node.library().await;
    until_equal(&client, &postgres).await;
    drop(postgres);
    node.resume("shop").await;
    eventually("a failure", TIMEOUT, async || {
        assert!(warns(&client).await);
        node.get("shop").await.docker_status.starts_with("failed").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_warns_during_the_retries_of_its_source() {
    let (node, postgres) = (IoNode::start().await, database(3));
    let client = node.library().await;
    capture(&client, &postgres, "").await;
    until_equal(&client, &postgres).await;
    node.pause("shop").await;
    node.resume("shop").await;
    eventually("the end of the warning", TIMEOUT, async || (!warns(&client).await).then_some(())).await;

    drop(postgres);
    node.until("shop", "failed", |now| now.docker_status.starts_with("failed")).await;
    eventually("another failure", TIMEOUT, async || {
        assert!(warns(&client).await);
        node.get("shop").await.docker_status.contains(" times: ").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_keeps_its_slot_through_refused_changes_and_is_deleted_without_its_database() {
    let (node, postgres, other) = (IoNode::start().await, database(3), database(3));
    let client = node.library().await;
    capture(&client, &postgres, "").await;
    until_equal(&client, &postgres).await;
    let moved = json!({"port": other.port(), "password": Postgres::PASSWORD});
    let refused = node.alter("shop", &moved).await.unwrap_err();
    assert!(refused.message().contains("no longer finds its position"), "{refused}");
    let mut missing = other.config();
    missing["tables"] = json!("orders,missing");
    node.create("failed", "SOURCE", "postgresql", &missing).await.unwrap_err();
    assert_eq!(other.query(LEFT), [["0", "0"]]);

    drop(postgres);
    let refused = client.delete_connector("shop").await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::FailedPrecondition);
    assert!(refused.message().contains("cleanup=false"), "{refused}");
    assert_eq!(node.get("shop").await.status, "STOPPED");
    node.alter("shop", &json!({"cleanup": false})).await.unwrap();
    node.delete("shop").await;
    assert!(client.list_connectors().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_and_views_follow_the_migrations_of_their_source() {
    let (node, postgres) = (IoNode::start().await, database(2));
    let client = node.library().await;
    capture(&client, &postgres, r#", "on_schema_change" = 'snapshot'"#).await;
    for statement in [
        "CREATE TABLES FROM CONNECTOR shop WITH (PREFIX = 'x_');",
        "CREATE VIEW total AS SELECT SUM(version) AS n FROM x_orders;",
        "CREATE VIEW wide AS SELECT * FROM x_orders;",
    ] {
        client.execute(statement, ()).await.unwrap();
    }
    postgres
        .query("ALTER TABLE orders RENAME version TO edition; UPDATE orders SET edition = 7 WHERE id = 1");
    for sql in ["SELECT n FROM total;", "SELECT edition AS n FROM wide WHERE id = 1;"] {
        eventually(sql, TIMEOUT, async || {
            (select(&client, sql).await.ok()?.first()?["n"] == 7).then_some(())
        })
        .await;
    }

    let mut config = postgres.config();
    config["table_pattern"] = json!("public.*");
    node.create("whole", "SOURCE", "postgresql", &config).await.unwrap();
    let create = "CREATE TABLES FROM CONNECTOR whole WITH (PREFIX = 'y_');";
    node.sql(create).await;
    node.sql("CREATE STREAM y_late;").await;
    postgres.query("CREATE TABLE late (id int PRIMARY KEY)");
    let warning = "the name y_late is taken";
    node.until("whole", warning, |now| format!("{now:?}").contains(warning)).await;
    node.sql("DROP STREAM y_late;").await;
    node.sql(create).await;
    node.until("whole", "no warning", |now| !format!("{now:?}").contains(warning)).await;
}
