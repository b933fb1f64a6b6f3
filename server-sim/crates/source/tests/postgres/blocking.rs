//! Snapshots and the sessions that wait for their locks.

use super::database::{Database, ITEMS, assert_mentions, server, snapshots};
use serde_json::json;

/// Its rows exceed the buffers between the database and the test, so an unread snapshot stands still.
const WIDE: &str = "CREATE TABLE wide (id int PRIMARY KEY, pad text);
    INSERT INTO wide SELECT n, repeat('x', 20000) FROM generate_series(1, 600) n; SET lock_timeout = '30s'";

#[test]
fn a_snapshot_gives_way_under_backpressure_and_finishes_afterwards() {
    let server = server(&[]);
    let database = Database::on(&server, &format!("{ITEMS}; {WIDE}"));
    let mut connector = database.connector("wide,items");
    (connector.config["purpose"], connector.config["snapshot_part_rows"]) = (json!("copy"), json!(2));
    let mut run = connector.start();
    run.snapshot_row();
    database.run("ALTER TABLE items ADD c int DEFAULT 1; DELETE FROM wide WHERE id BETWEEN 2 AND 599");
    run.warning("giving way");
    assert_mentions(run.store.condition("items").1, &["gave way"]);
    for table in ["wide", "items"] {
        run.until_condition(table, "in_sync");
        database.await_equal(&mut run, table);
    }
    drop(run);
    assert_eq!(snapshots(&connector, "wide"), 1, "an unchanged table continues at its last part");
}

#[test]
fn a_new_publication_locks_no_table_while_it_waits_for_another() {
    let database = Database::new("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY)");
    let (mut connector, mut other) = (database.connector("a,b"), database.session());
    connector.config["purpose"] = json!("copy");
    other.batch_execute("BEGIN; LOCK b IN SHARE UPDATE EXCLUSIVE MODE").unwrap();
    let mut run = connector.start();
    let until_awaited = "DO $$ BEGIN
        WHILE NOT EXISTS (SELECT FROM pg_locks WHERE relation = 'b'::regclass AND NOT granted) LOOP
            PERFORM pg_sleep(0.02);
        END LOOP; END $$";
    for sql in ["SET statement_timeout = '60s'", until_awaited, "LOCK a NOWAIT; ROLLBACK"] {
        other.batch_execute(sql).unwrap();
    }
    run.until_condition("b", "in_sync");
}

mod extended {
    use super::*;

    #[test]
    fn a_later_snapshot_gives_way_to_an_index_on_any_table() {
        let server = server(&[]);
        let database = Database::on(&server, &format!("{ITEMS}; {WIDE}"));
        let mut connector = database.connector("wide");
        connector.config["purpose"] = json!("copy");
        let mut run = connector.start();
        run.until_condition("wide", "in_sync");
        database.run("ALTER TABLE wide ADD n serial");
        run.snapshot_row();
        database.run("CREATE INDEX CONCURRENTLY ON items (name)");
        database.run("DELETE FROM wide WHERE id > 1");
        run.warning("giving way");
        run.until_condition("wide", "in_sync");
        database.await_equal(&mut run, "wide");
    }

    #[test]
    fn a_snapshot_that_keeps_its_lock_or_cannot_watch_says_so() {
        let server = server(&[]);
        let database = Database::on(&server, "");
        database.run(&format!(
            "{WIDE}; CREATE ROLE blind LOGIN REPLICATION PASSWORD 'word'; GRANT SELECT ON wide TO blind"
        ));
        database.run("CREATE PUBLICATION own FOR TABLE wide; REVOKE SELECT ON pg_locks FROM PUBLIC");
        for (user, expected) in [("admin", "on_blocking"), ("blind", "may block")] {
            let mut connector = database.connector("wide");
            (connector.config["user"], connector.config["publication"]) = (json!(user), json!("own"));
            let mut run = connector.start();
            run.snapshot_row();
            let waited = database.session().batch_execute("SET lock_timeout = '3s'; TRUNCATE wide");
            assert_eq!(waited.unwrap_err().code(), Some(&postgres::error::SqlState::LOCK_NOT_AVAILABLE));
            assert_mentions(&run.warning("blocked sessions"), &[expected]);
            run.message("its end", |message| message["log"]["hstream"]["resolved"] == "blocked sessions");
        }
    }
}
