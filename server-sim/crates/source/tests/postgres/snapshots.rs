//! Snapshots, and their seam with the log.

use super::database::{Database, ITEMS, assert_mentions, server, snapshots};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};

/// Larger than the buffers between the program and the test.
const LARGE: &str = "CREATE TABLE large (id int PRIMARY KEY, name text);
                     INSERT INTO large SELECT n, repeat('x', 1000) FROM generate_series(1, 1000) n";

fn is_record_of(stream: &str) -> impl Fn(&Value) -> bool {
    move |message| message["record"]["stream"] == stream
}

#[test]
fn snapshot_and_log_meet_exactly_also_for_a_table_that_is_added_later() {
    let database = Database::new(
        "CREATE TYPE side AS ENUM ('z', 'a');
         CREATE TABLE first (side side PRIMARY KEY, n int); INSERT INTO first VALUES ('z', 0);
         CREATE TABLE second (LIKE first INCLUDING ALL); INSERT INTO second VALUES ('z', 0)",
    );
    let mut connector = database.connector("first");
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The bound ends this thread if the other one panics.
            let began = std::time::Instant::now();
            while !is_done.load(Ordering::Relaxed) && began.elapsed() < HANG_TIMEOUT {
                database
                    .run("UPDATE first SET n = n + 1; UPDATE second SET n = n + 1; SELECT pg_sleep(0.001)");
            }
        });
        connector.read_to_end().unwrap();
        connector.config["tables"] = json!(["first", "second"]);
        connector.start().until("changes of the new table", |store| store.records("second").len() > 20);
        is_done.store(true, Ordering::Relaxed);
    });
    // Each table's records of the killed run count up without a gap or a repetition.
    for table in ["first", "second"] {
        let counts: Vec<_> = connector
            .store
            .records(table)
            .iter()
            .filter_map(|record| record["value"]["n"].as_i64())
            .collect();
        assert!(counts.windows(2).all(|pair| pair[1] == pair[0] + 1), "{table}: {counts:?}");
        assert_eq!(snapshots(&connector, table), 1);
    }
    database.assert_caught_up(&mut connector, "second");
    assert_eq!(database.slots("temporary"), ["f"]);
}

#[test]
fn a_killed_snapshot_is_repeated_only_for_its_table() {
    let database = Database::new(&format!("{ITEMS}; {LARGE}"));
    let mut connector = database.connector("items,large");
    connector.start().message("the second snapshot", is_record_of("large"));
    database.run("DELETE FROM large WHERE id < 990; INSERT INTO items VALUES (2, 'b')");
    database.assert_caught_up(&mut connector, "large");
    assert_eq!(connector.store.rows("items"), database.rows("items"));
    assert_eq!([snapshots(&connector, "items"), snapshots(&connector, "large")], [1, 2]);
}

#[test]
fn a_snapshot_in_parts_continues_unless_its_table_is_altered() {
    let database = Database::new(
        r"CREATE TABLE t (name text, id int, n int, large text, PRIMARY KEY (name, id));
          ALTER TABLE t ALTER large SET STORAGE EXTERNAL;
          INSERT INTO t SELECT 'é''\' || n / 4, n, 0, repeat('x', 3000) FROM generate_series(9, 1, -1) n",
    );
    let mut connector = database.connector("t");
    connector.read_one_part();
    database.run("ALTER TABLE t ADD added int DEFAULT 1");
    connector.start().state();
    assert_eq!(connector.store.frames.open_snapshot, None);
    connector.read_one_part();
    database.run(
        "UPDATE t SET n = 1 WHERE id IN (1, 6, 7); DELETE FROM t WHERE id IN (3, 7);
         UPDATE t SET name = 'ü' WHERE id = 2; UPDATE t SET name = 'a' WHERE id = 8",
    );
    connector.start().until_condition("t", "in_sync");
    let mut rows = connector.store.rows("t");
    rows.sort_by_key(|row| row["id"].as_i64());
    assert_eq!((rows, snapshots(&connector, "t")), (database.rows("(TABLE t ORDER BY id)"), 2));
    assert!(connector.store.records("t").iter().all(|record| record["unchanged"].is_null()));
}

#[test]
fn a_reset_table_skips_the_changes_before_its_new_snapshot() {
    let database = Database::new(&format!("{ITEMS}; CREATE TABLE other (id int PRIMARY KEY)"));
    let mut connector = database.connector("items,other");
    connector.read_to_end().unwrap();
    database.run("TRUNCATE items; INSERT INTO items VALUES (2, 'b'); INSERT INTO other VALUES (1)");
    connector.store.reset("items");
    database.assert_caught_up(&mut connector, "other");
    let expected =
        [json!({"truncate": "snapshot"}), json!({"key": {"id": 2}, "value": {"id": 2, "name": "b"}})];
    assert_eq!(connector.store.records("items")[2..], expected);
    assert_eq!(snapshots(&connector, "other"), 1);
}

#[test]
fn the_snapshot_can_be_left_out() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.config["snapshot"] = json!("false");
    connector.read_to_end().unwrap();
    database.run("INSERT INTO items VALUES (2, 'b')");
    connector.read_to_end().unwrap();
    assert_eq!(
        connector.store.records("items"),
        [json!({"key": {"id": 2}, "value": {"id": 2, "name": "b"}})]
    );
}

#[test]
fn a_replaced_table_is_noticed_and_read_again() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run("INSERT INTO items VALUES (2, 'b')");
    database.await_equal(&mut run, "items");
    database.run("ALTER TABLE items RENAME TO old; CREATE TABLE items (code text PRIMARY KEY); INSERT INTO items VALUES ('x')");
    assert_mentions(&run.until_condition("items", "copying"), &["public.items was replaced"]);
    database.await_equal(&mut run, "items");
    assert_eq!(database.published_tables(), ["items"]);
}

#[test]
fn a_dropped_table_is_an_error() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run("DROP TABLE items");
    assert_mentions(&run.end().unwrap_err().message, &["has no table public.items"]);
    assert_eq!(connector.read_to_end().unwrap_err().kind, "config_error");
}

#[test]
fn a_snapshot_waits_for_open_transactions_despite_the_roles_timeouts() {
    let server = server(&[]);
    let database = Database::on(&server, ITEMS);
    let mut open = database.session();
    open.batch_execute("BEGIN; INSERT INTO items VALUES (2, 'b')").unwrap();
    database
        .run("ALTER ROLE admin SET lock_timeout = '100ms'; ALTER ROLE admin SET statement_timeout = '1s'");
    let mut connector = database.connector("items");
    let mut run = connector.start();
    let waiting =
        "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'walsender' AND wait_event = 'transactionid'
                   AND clock_timestamp() - backend_start > '1.5s'";
    eventually_blocking("a long wait", HANG_TIMEOUT, || !database.run(waiting).is_empty());
    open.batch_execute("COMMIT").unwrap();
    database.await_equal(&mut run, "items");
}
