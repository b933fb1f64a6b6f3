//! Confirming positions, resuming from them, and losing them.

use super::database::{Database, ITEMS, assert_mentions, server, snapshots};
use crate::support::Connector;
use hstream_testkit::sample::some_or_all;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

fn is_confirmed(database: &Database, position: &str) -> bool {
    database.slots(&format!("confirmed_flush_lsn >= '{position}'")) == ["t"]
}

fn end_of_log(database: &Database) -> String {
    database.run("SELECT pg_current_wal_flush_lsn()").remove(0)
}

/// By default the source fails and changes nothing. With the option, it reads the table again.
fn assert_lost(database: &Database, connector: &mut Connector, reason: &str) {
    let slots = database.slots("slot_name || confirmed_flush_lsn");
    let failed = connector.read_to_end().unwrap_err();
    assert_eq!(failed.kind, "config_error");
    assert_mentions(&failed.message, &[reason, "on_lost_position"]);
    assert_eq!(database.slots("slot_name || confirmed_flush_lsn"), slots);
    connector.config["on_lost_position"] = json!("snapshot");
    database.run("UPDATE items SET id = id + 1000");
    database.assert_caught_up(connector, "items");
    database.run("UPDATE items SET name = 'later'");
    database.assert_caught_up(connector, "items");
    assert_eq!(snapshots(connector, "items"), 2);
}

#[test]
fn a_quiet_table_does_not_retain_the_log() {
    let database = Database::new(&format!("{ITEMS}; CREATE TABLE busy (n int)"));
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run("INSERT INTO busy SELECT generate_series(1, 1000)");
    let end = end_of_log(&database);
    run.until("the confirmation", |_| is_confirmed(&database, &end));
}

#[test]
fn a_position_is_confirmed_only_after_the_runtime_has_saved_it() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    database.run(&format!("ALTER DATABASE {} SET wal_sender_timeout = '5s'", database.name));
    let mut run = connector.start();
    run.confirms = false;
    database.await_equal(&mut run, "items");
    let start = database.slots("confirmed_flush_lsn");
    database.run("INSERT INTO items VALUES (2, 'b')");
    database.await_equal(&mut run, "items");
    let position = |state: &Option<Value>| state.as_ref().unwrap()["global"]["shared_state"]["lsn"].clone();
    run.until("a later state", |store| position(&store.state) != start[0]);
    let now = database.run("SELECT now()").remove(0);
    let updated = format!(
        "SELECT 1 FROM pg_stat_replication JOIN pg_stat_activity a USING (pid) WHERE a.datname = current_database() AND reply_time > '{now}'"
    );
    run.until("a status update", |_| !database.run(&updated).is_empty());
    assert_eq!(database.slots("confirmed_flush_lsn"), start);
    run.confirm();
    let saved = position(&run.store.state);
    run.until("the confirmation", |_| is_confirmed(&database, saved.as_str().unwrap()));
}

#[test]
fn a_transaction_that_began_before_the_saved_position_is_not_lost() {
    let server = server(&[]);
    let database = Database::on(&server, ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    let mut early = database.session();
    early.batch_execute("BEGIN; INSERT INTO items VALUES (2, 'early')").unwrap();
    database.run("INSERT INTO items VALUES (3, 'late')");
    connector.read_to_end().unwrap();
    connector.read_to_end().unwrap();
    early.batch_execute("COMMIT").unwrap();
    database.assert_caught_up(&mut connector, "items");
    assert_eq!(connector.store.records("items").len(), 4, "nothing is repeated");
}

#[test]
fn every_key_ends_on_its_newest_row_after_kills_and_crashes() {
    let mut server = server(&[]);
    let mut connector = Database::on(&server, ITEMS).connector("items");
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..some_or_all(6, 60) {
        let database = Database::on(&server, "");
        let mut run = connector.start();
        run.state();
        for _ in 0..40 {
            let (id, other) = (random.random_range(0..30), random.random_range(0..30));
            database.run(&format!(
                "INSERT INTO items VALUES ({id}, '{round}') ON CONFLICT (id) DO UPDATE SET name = items.name || '+';
                 DELETE FROM items WHERE id = {other} AND id <> {id}; UPDATE items SET id = {other} WHERE id = {id} AND id % 3 = 0"
            ));
        }
        for _ in 0..random.random_range(0..90) {
            run.poll();
        }
        if round % 3 == 1 {
            server.crash_and_restart(|_| ()).unwrap();
            assert_eq!(run.end().unwrap_err().kind, "transient_error");
        }
    }
    Database::on(&server, "").assert_caught_up(&mut connector, "items");
}

#[test]
fn a_slot_that_is_lost_is_never_just_created_again() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    database.await_inactive_slots();
    database.slots("pg_drop_replication_slot(slot_name)");
    assert_mentions(connector.status().unwrap()["warning"].as_str().unwrap(), &["no longer exists"]);
    assert_lost(&database, &mut connector, "no longer exists");
}

#[test]
fn a_slot_that_is_ahead_of_the_saved_position_is_detected() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    let old = connector.store.state.clone();
    database.run("INSERT INTO items VALUES (2, 'b')");
    connector.read_to_end().unwrap();
    connector.read_to_end().unwrap();
    connector.store.state = old;
    assert_lost(&database, &mut connector, "after the saved position");
}

#[test]
fn a_server_that_lacks_changes_after_the_saved_state_is_detected() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    database.await_saved(&mut connector.start());
    connector.store.frames.last_transaction = 9 << 32;
    assert_mentions(&connector.start().end().unwrap_err().message, &["does not include", "9/0"]);
}

#[test]
fn a_dropped_publication_is_detected() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    database.run(&format!("DROP PUBLICATION {}", database.slots("slot_name")[0]));
    assert_lost(&database, &mut connector, "was dropped or replaced");
}

#[test]
fn asynchronous_commits_have_a_warning_unless_the_log_has_whole_rows() {
    let database = Database::new(ITEMS);
    let warns = || database.connector("items").warnings().contains("synchronous_commit is off");
    assert!(!warns());
    database.run(&format!("ALTER DATABASE {} SET synchronous_commit = off", database.name));
    assert!(warns());
    database.run("ALTER TABLE items REPLICA IDENTITY FULL");
    assert!(!warns());
}

#[test]
fn retained_wal_is_reported_until_the_slot_is_invalidated() {
    let server = server(&["max_slot_wal_keep_size=96MB"]);
    let database = Database::on(&server, &format!("{ITEMS}; CREATE TABLE busy (n int)"));
    let mut connector = database.connector("items");
    connector.config["retained_warning_bytes"] = json!(8 << 20);
    assert_eq!(connector.status().unwrap(), json!({}));
    connector.read_to_end().unwrap();
    assert!(connector.status().unwrap()["warning"].is_null());
    let after = |segments| {
        (0..segments).for_each(|_| drop(database.run("INSERT INTO busy VALUES (1); SELECT pg_switch_wal()")));
        database.run("CHECKPOINT");
        connector.status().unwrap()
    };
    let status = after(2);
    assert!(status["retained_bytes"].as_u64().unwrap() > 16 << 20, "{status}");
    assert_mentions(status["warning"].as_str().unwrap(), &["MiB of WAL on PostgreSQL's disk"]);
    assert_mentions(after(4)["warning"].as_str().unwrap(), &["will soon be invalidated"]);
    assert_mentions(after(3)["warning"].as_str().unwrap(), &["has invalidated"]);
    assert_lost(&database, &mut connector, "has invalidated");

    // The same connector on another cluster.
    let other = Database::new(ITEMS);
    let mut moved = other.connector("items");
    moved.store.state = connector.store.state.clone();
    assert_mentions(&moved.read_to_end().unwrap_err().message, &["another database cluster"]);
}

#[test]
fn a_new_timeline_continues_only_if_it_has_the_saved_position() {
    let mut server = server(&[]);
    let mut connector = Database::on(&server, ITEMS).connector("items");
    connector.read_to_end().unwrap();
    let mut diverged = connector.store.state.clone().unwrap();
    server.restart(|data| std::fs::write(data.join("standby.signal"), "").unwrap()).unwrap();
    let failed = connector.read_to_end().unwrap_err();
    assert_eq!((&*failed.kind, failed.message.contains("standby")), ("transient_error", true));
    server.query("SELECT pg_promote()");
    let database = Database::on(&server, "INSERT INTO items VALUES (2, 'b')");
    database.assert_caught_up(&mut connector, "items");
    assert_eq!(snapshots(&connector, "items"), 1);
    // The state of a source that has read further on the old timeline than the promoted server has.
    diverged["global"]["shared_state"]["lsn"] = json!(end_of_log(&database));
    connector.store.state = Some(diverged);
    assert_lost(&database, &mut connector, "on timeline 2, does not include");
}
