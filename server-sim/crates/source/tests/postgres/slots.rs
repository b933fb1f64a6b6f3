//! Holding the slot, and giving it up.

use super::database::{Database, ITEMS, assert_mentions, server};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::json;

/// Fills the buffers between the program and the test.
const BURST: &str = "INSERT INTO items SELECT n, repeat('x', 1000) FROM generate_series(2, 1000) n";

#[test]
fn cleanup_drops_the_slot_and_the_publication_even_without_a_state() {
    let database = Database::new(ITEMS);
    let (mut connector, mut neighbour) = (database.connector("items"), database.connector("items"));
    connector.cleanup().unwrap();
    neighbour.read_to_end().unwrap();
    let slots = database.slots("slot_name");
    connector.read_to_end().unwrap();
    connector.store.state = None;
    connector.cleanup().unwrap();
    assert_eq!(database.slots("slot_name"), slots);
    assert_eq!(database.run("SELECT pubname FROM pg_publication"), slots);
    connector.cleanup().unwrap();
}

#[test]
fn the_users_slot_and_publication_survive_cleanup() {
    let database = Database::new(&format!("{ITEMS}; CREATE PUBLICATION \"It's mine\" FOR ALL TABLES"));
    let mut connector = database.connector("items");
    (connector.config["slot"], connector.config["publication"]) = (json!("mine"), json!("It's mine"));
    let creation = "SELECT pg_create_logical_replication_slot('mine', 'pgoutput')";
    assert_mentions(&connector.check().unwrap(), &[creation]);
    database.run(creation);
    database.run("INSERT INTO items VALUES (2, 'b'); CREATE TABLE ignored (n int)");
    connector.read_to_end().unwrap();
    database.run("INSERT INTO items VALUES (3, 'c'); INSERT INTO ignored VALUES (1)");
    database.assert_caught_up(&mut connector, "items");
    assert_eq!(connector.store.records("items").len(), 4);
    connector.cleanup().unwrap();
    assert_eq!(database.slots("slot_name"), ["mine"]);
    assert_eq!(database.run("SELECT pubname FROM pg_publication"), ["It's mine"]);
}

#[test]
fn the_own_slot_becomes_a_failover_slot_on_request() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.config["failover_slot"] = json!(true);
    if database.version() < 17 {
        return assert_mentions(&connector.check().unwrap(), &["need PostgreSQL 17"]);
    }
    for (setting, expected) in [(json!(true), "t"), (json!(null), "t"), (json!(false), "f")] {
        connector.config["failover_slot"] = setting;
        connector.read_to_end().unwrap();
        assert_eq!(database.slots("failover"), [expected]);
    }
}

#[test]
fn keepalives_are_answered_under_backpressure() {
    let database = Database::new(ITEMS);
    database.run(&format!("ALTER DATABASE {} SET wal_sender_timeout = '3s'", database.name));
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run(BURST);
    let since = database.run("SELECT now()").remove(0);
    let sql = format!(
        "SELECT 1 FROM pg_stat_replication JOIN pg_stat_activity a USING (pid)
         WHERE a.datname = current_database() AND reply_time > '{since}'::timestamptz + '4s'"
    );
    eventually_blocking("an update after the timeout", HANG_TIMEOUT, || !database.run(&sql).is_empty());
    database.await_equal(&mut run, "items");
}

#[test]
fn a_stalled_earlier_run_loses_the_slot_but_another_client_keeps_it() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    let mut successor = connector.successor();
    let mut stalled = connector.start();
    stalled.confirms = false;
    database.run(BURST);
    stalled.message("a change", |message| message["type"] == "RECORD");

    let mut stranger = database.connector("items");
    stranger.config["slot"] = json!(database.slots("slot_name")[0]);
    assert_mentions(&stranger.read_to_end().unwrap_err().message, &["of another client"]);
    assert_mentions(&stranger.check().unwrap(), &["of another client", "its own slot"]);
    assert_eq!(successor.check(), None, "the connector's own run is no other client");
    assert_eq!(database.slots("active"), ["t"]);

    database.assert_caught_up(&mut successor, "items");
    assert_eq!(stalled.end().unwrap_err().kind, "transient_error");
}

#[test]
fn backpressure_does_not_keep_the_server_from_shutting_down() {
    let mut server = server(&[]);
    let database = Database::on(&server, ITEMS);
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run(BURST);
    run.message("a change", |message| message["type"] == "RECORD");
    server.restart(|_| ()).unwrap();
    assert_eq!(run.end().unwrap_err().kind, "transient_error");
    Database::on(&server, "").assert_caught_up(&mut connector, "items");
}

mod since_18 {
    use crate::postgres::database::{Database, ITEMS, server};
    use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};

    #[test]
    #[ignore = "needs PostgreSQL 18; run by make test-all"]
    fn the_status_warns_before_an_idle_slot_expires() {
        let server = server(&["idle_replication_slot_timeout=2s"]);
        let mut connector = Database::on(&server, ITEMS).connector("items");
        connector.read_to_end().unwrap();
        eventually_blocking("the warning", HANG_TIMEOUT, || {
            connector.status().unwrap()["warning"].to_string().contains("after 2 s")
        });
    }
}

mod extended {
    use super::*;
    use std::process::Command;

    /// Processes that are stopped until this is dropped.
    struct Frozen(Vec<String>);

    impl Frozen {
        fn new(processes: Vec<String>) -> Frozen {
            Command::new("kill").arg("-STOP").args(&processes).status().unwrap();
            Frozen(processes)
        }
    }

    impl Drop for Frozen {
        fn drop(&mut self) {
            let _ = Command::new("kill").arg("-CONT").args(&self.0).status();
        }
    }

    /// The time limits of the replication connection and of a survey are longer than the hang timeout.
    #[test]
    #[ignore = "waits for a timer of 75 s; make test-all runs it"]
    fn a_database_that_stops_answering_fails_the_run() {
        let server = server(&[]);
        let database = Database::on(&server, ITEMS);
        let mut connector = database.connector("items");
        let mut run = connector.start();
        database.await_equal(&mut run, "items");
        let pausing = "SELECT 1 FROM pg_stat_activity
                       WHERE state = 'idle' AND query LIKE '%hashtext%' AND state_change < now() - interval '0.1 s'";
        eventually_blocking("a pause between two surveys", HANG_TIMEOUT, || {
            !database.run(pausing).is_empty()
        });
        let sessions = database.run(
            "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()",
        );
        let _frozen = Frozen::new(sessions);
        let failure = run.end().unwrap_err();
        assert_eq!(failure.kind, "transient_error");
        assert_mentions(&failure.message, &["has not answered"]);
    }
}
