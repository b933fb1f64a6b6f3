//! Kills, failovers and lost positions.

use super::server::{Client, Flavour, PASSWORD, Server};
use crate::support::Connector;
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT)";

fn write_until(is_done: &AtomicBool, port: u16, seed: u64) {
    let (mut random, mut client) = (StdRng::seed_from_u64(seed), None);
    while !is_done.load(Ordering::Relaxed) {
        let [a, b, c] = [(); 3].map(|()| random.random_range(1..3000));
        let sql = format!(
            "BEGIN; INSERT INTO shop.t VALUES ({a}, 1) ON DUPLICATE KEY UPDATE n = n + 1; DELETE FROM shop.t WHERE id = {b};
             UPDATE IGNORE shop.t SET id = {b} WHERE id = {c}; REPLACE INTO shop.u VALUES ({c}, {a}); COMMIT"
        );
        client = client
            .or_else(|| Client::open(port).ok())
            .and_then(|mut client| client.try_run(&sql).ok().map(|_| client));
        // This limits the load.
        std::thread::sleep(Duration::from_millis(5));
    }
}

test_on!(every_key_ends_on_its_newest_row_after_kills: Mysql, MysqlWithoutGtids, Mariadb);
fn every_key_ends_on_its_newest_row_after_kills(flavour: Flavour) {
    let mut server = Server::start(flavour, &["--max-binlog-size=65536"]);
    server.run(&format!("{TABLE}; CREATE TABLE u LIKE t"));
    server.fill("t", 2000, "0");
    let is_done = Arc::new(AtomicBool::new(false));
    let writers = [1, 2, 3].map(|seed| {
        let (is_done, port) = (is_done.clone(), server.port);
        std::thread::spawn(move || write_until(&is_done, port, seed))
    });
    let (mut connector, mut random) = (server.connector("t,u"), StdRng::seed_from_u64(4));
    for round in 0..10 {
        let mut run = connector.start();
        for _ in 0..random.random_range(200..2500) {
            run.message("a message", |_| true);
        }
        if round % 4 == 3 {
            server.crash();
            assert_eq!(run.end().unwrap_err().kind, "transient_error");
            // Not earlier: a source that is between two sessions would not notice the crash.
            server.start_again();
        } else if round == 5 {
            drop(run);
            connector.store.reset("u");
        }
    }
    is_done.store(true, Ordering::Relaxed);
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    connector.read_to_end().unwrap();
    let mut run = connector.start();
    run.until_rows("t", &server.rows("t"));
    run.until_rows("u", &server.rows("u"));
}

fn assert_is_lost(connector: &mut Connector, server: &Server, reason: &str) {
    let failed = connector.read_to_end().unwrap_err();
    assert!(failed.kind == "config_error" && failed.message.contains(reason), "{failed:?}");
    assert!(failed.message.contains("on_lost_position"));
    assert!(failed.message.len() <= 500, "a connector's status would cut the remedy: {failed:?}");
    assert!(connector.status().unwrap()["warning"].as_str().unwrap().contains(reason));
    connector.config["on_lost_position"] = json!("snapshot");
    let mut run = connector.start();
    assert_eq!(run.state()["global"]["stream_states"], json!([]));
    run.state();
    drop(run);
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.rows("t"), server.rows("t"));
    assert!(connector.status().unwrap()["warning"].as_str().unwrap().contains("streams lack the changes"));
    connector.config["on_lost_position"] = json!("fail");
}

test_on!(an_expired_or_reset_binlog_is_noticed: Mysql, MysqlWithoutGtids, Mariadb);
fn an_expired_or_reset_binlog_is_noticed(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(&format!("{TABLE}; CREATE TABLE busy LIKE t; INSERT INTO t VALUES (1, 1)"));
    let mut connector = server.connector("t");

    // The position of a quiet table moves on with the log.
    let mut run = connector.start();
    run.state();
    server.run("INSERT INTO busy VALUES (1, 1); FLUSH BINARY LOGS");
    let newest = server.run("SHOW BINARY LOGS").pop().unwrap().remove(0);
    while run.state()["global"]["shared_state"]["location"]["file"] != newest {}
    drop(run);
    server.run(&format!("PURGE BINARY LOGS TO '{newest}'"));
    connector.read_to_end().unwrap();
    assert_eq!(connector.status().unwrap(), json!({}));

    server.run("UPDATE t SET id = 2; FLUSH BINARY LOGS; SET GLOBAL binlog_expire_logs_seconds = 2");
    let warning = eventually_blocking("the warning", HANG_TIMEOUT, || {
        connector.status().unwrap().get("warning").cloned()
    });
    assert!(warning.as_str().unwrap().contains("may delete"), "{warning}");
    server.run("SET GLOBAL binlog_expire_logs_seconds = 0");
    server.purge();
    assert_is_lost(&mut connector, &server, "no longer has the saved position");

    let reset = if server.is_mysql_from((8, 2)) { "RESET BINARY LOGS AND GTIDS" } else { "RESET MASTER" };
    server.run(&format!("UPDATE t SET id = 3; {reset}; UPDATE t SET n = 3"));
    assert_is_lost(&mut connector, &server, "lacks transactions");

    // This time the new file has the same name, and grows past the saved position.
    server.run(&format!("UPDATE t SET id = 4; DO SLEEP(1); {reset}; UPDATE t SET n = 4; UPDATE t SET n = 5"));
    server.run("FLUSH BINARY LOGS");
    assert_is_lost(&mut connector, &server, "was reset");
}

test_on!(only_gtids_survive_a_failover: Mysql, MysqlWithoutGtids, Mariadb);
fn only_gtids_survive_a_failover(flavour: Flavour) {
    let (primary, replica) = (Server::start(flavour, &[]), Server::empty(flavour, &["--log-slave-updates"]));
    let source = format!(
        "SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {}, SOURCE_USER = 'reader', SOURCE_PASSWORD = '{PASSWORD}'",
        primary.port
    );
    let follow = match flavour {
        Flavour::Mariadb => {
            format!("CHANGE MASTER TO {}, MASTER_USE_GTID = slave_pos", source.replace("SOURCE", "MASTER"))
        }
        _ => format!("CHANGE REPLICATION SOURCE TO {source}, SOURCE_SSL = 1"),
    };
    let mut promoted = Client::open(replica.port).unwrap();
    promoted.run(&format!("FLUSH BINARY LOGS; {follow}; START REPLICA"));
    primary.run(&format!("{TABLE}; INSERT INTO t VALUES (1, 1)"));
    let mut connector = primary.connector("t");
    connector.read_to_end().unwrap();
    let tag = if flavour == Flavour::Mysql && primary.is_mysql_from((8, 3)) {
        "SET gtid_next = 'AUTOMATIC:nightly';"
    } else {
        ""
    };
    primary.run(&format!("{tag} INSERT INTO t VALUES (2, 2)"));
    connector.read_to_end().unwrap();
    primary.run("INSERT INTO t VALUES (3, 3)");
    let mut killed = connector.successor();
    killed.start().message("a change that no state covers", |message| message["type"] == "COMMIT");
    eventually_blocking("replication", HANG_TIMEOUT, || {
        promoted.try_run("SELECT * FROM shop.t").is_ok_and(|rows| rows.len() == 3)
    });
    drop(primary);
    promoted.run("STOP REPLICA; INSERT INTO shop.t VALUES (4, 4)");

    connector.config["port"] = json!(replica.port);
    if flavour == Flavour::MysqlWithoutGtids {
        return assert_is_lost(&mut connector, &replica, "another server");
    }
    connector.read_to_end().unwrap();
    assert_eq!((connector.store.rows("t"), connector.store.records("t").len()), (replica.rows("t"), 5));
    killed.config["port"] = json!(replica.port);
    assert!(killed.start().until_condition("t", "stale").contains("may lack the last changes"));
}

test_on!(gtids_that_are_enabled_later_are_adopted: MysqlWithoutGtids);
fn gtids_that_are_enabled_later_are_adopted(flavour: Flavour) {
    let mut server = Server::start(flavour, &[]);
    server.run(TABLE);
    let mut connector = server.connector("t");
    let mut run = connector.start();
    let timeline = run.state()["global"]["shared_state"]["timeline"]["id"].take();
    server.run("SET GLOBAL enforce_gtid_consistency = ON");
    for (id, mode) in ["OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"].into_iter().enumerate() {
        server.run(&format!("SET GLOBAL gtid_mode = {mode}; INSERT INTO t VALUES ({id}, 0)"));
        run.until_rows("t", &server.rows("t"));
    }
    run.until("GTIDs", |store| store.state.as_ref().unwrap()["global"]["shared_state"]["gtids"].is_object());
    server.replace(&["--gtid-mode=ON", "--enforce-gtid-consistency=ON"]);
    run.end().unwrap_err();
    server.run("INSERT INTO t VALUES (9, 9)");
    let mut run = connector.start();
    assert_ne!(
        run.message("the timeline", |message| message["type"] == "TIMELINE")["timeline"]["id"],
        timeline
    );
    run.until_rows("t", &server.rows("t"));
    assert_eq!(run.store.records("t").len(), 1 + 4);
}

test_on!(a_replay_has_the_same_positions_and_reaches_the_end: Mysql, MysqlWithoutGtids, Mariadb);
fn a_replay_has_the_same_positions_and_reaches_the_end(flavour: Flavour) {
    let server = Server::start(flavour, &["--loose-log-bin-compress", "--loose-log-bin-compress-min-len=10"]);
    server.run(&format!("{TABLE}; CREATE TABLE u LIKE t"));
    let mut both = server.connector("t,u");
    both.config["old_rows"] = json!(true);
    both.read_to_end().unwrap();
    let mut one = both.successor();
    one.config["tables"] = json!("t");
    server.run(
        "BEGIN; INSERT INTO u VALUES (1, 1); INSERT INTO t VALUES (1, 1); UPDATE u SET n = 2; UPDATE t SET n = 2;
         UPDATE t SET id = 2; COMMIT; FLUSH BINARY LOGS; CREATE TABLE other LIKE t",
    );
    let [first, second] = [&mut both, &mut one].map(|connector| {
        let mut run = connector.start();
        let mut seen = vec![run.message("the timeline", |message| message["type"] == "TIMELINE")];
        run.message("the end of the log", |message| {
            let record = &message["record"];
            seen.extend(message.get("begin").cloned());
            seen.extend(
                (record["stream"] == "t")
                    .then(|| json!([record["op"], record["old"]["n"], record["ordinal"]])),
            );
            message["position"].as_u64() >= seen[0]["timeline"]["end"].as_u64()
        });
        seen
    });
    assert_eq!(first, second);
    assert!(first[1]["time"].as_i64() > Some(1_600_000_000_000_000), "{first:?}");
    let changes = Vec::from_iter(first[2..].iter().map(|change| [&change[0], &change[1]]));
    assert_eq!(json!(changes), json!([["insert", null], ["update", 1], ["delete", 2], ["insert", null]]));
}

test_on!(each_reader_has_its_own_server_id: Mysql, Mariadb);
fn each_reader_has_its_own_server_id(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(TABLE);
    let [mut first, mut second, mut rival] = ["t"; 3].map(|table| server.connector(table));
    first.config["server_id"] = json!("77");
    rival.config["server_id"] = json!(77);
    let (mut first, mut second) = (first.start(), second.start());
    for id in [1, 2, 3] {
        server.run(&format!("INSERT INTO t VALUES ({id}, 0)"));
        first.until_rows("t", &server.rows("t"));
        second.until_rows("t", &server.rows("t"));
    }
    let _rival = rival.start();
    assert_eq!(first.end().unwrap_err().kind, "transient_error");
    server.run("DELETE FROM t");
    second.until_rows("t", &[]);
}

test_on!(a_snapshot_does_not_hold_up_writers: Mysql, MysqlWithoutGtids, Mariadb);
fn a_snapshot_does_not_hold_up_writers(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(TABLE);
    server.fill("t", 10_000, "0");
    let mut open = server.client();
    open.run("BEGIN; UPDATE t SET n = 1 WHERE id = 1");
    let mut connector = server.connector("t");
    let mut run = connector.start();
    run.message("the snapshot starts or waits", |message| {
        message["type"] == "TRUNCATE"
            || message["table"]["reason"].as_str().is_some_and(|why| why.contains("long transaction"))
    });
    let write =
        |id: u32| server.run(&format!("SET lock_wait_timeout = 5; UPDATE t SET n = 2 WHERE id = {id}"));
    write(2);
    open.run("COMMIT");
    run.message("a row", |message| message["type"] == "RECORD");
    write(10_000);
    run.until_rows("t", &server.rows("t"));
}
