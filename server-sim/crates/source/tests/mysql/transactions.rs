//! Only committed changes are emitted, and no change is skipped.

use super::server::{Flavour, Server};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::json;
use std::time::{Duration, Instant};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT)";

test_on!(changes_follow_the_snapshot_in_order: Mysql, MysqlWithoutGtids, Mariadb);
fn changes_follow_the_snapshot_in_order(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(&format!(
        "{TABLE}; INSERT INTO t VALUES (1, 1); CREATE TABLE ignored LIKE t;
         CREATE DATABASE sales; CREATE TABLE sales.`a.b` LIKE t; GRANT SELECT, LOCK TABLES ON sales.* TO reader"
    ));
    let mut connector = server.connector("t, sales.`a.b`");
    assert_eq!(connector.check(), None);
    let mut run = connector.start();
    run.state();
    run.state();
    server.run(
        "UPDATE t SET n = 2; INSERT INTO ignored VALUES (1, 1); FLUSH BINARY LOGS; UPDATE t SET id = 5; DELETE FROM t;
         TRUNCATE t; INSERT INTO sales.`a.b` VALUES (9, 9)",
    );
    run.until_rows("sales.a.b", &[json!({"id": 9, "n": 9})]);
    let row = |id: u32, n: u32| json!({"key": {"id": id}, "value": {"id": id, "n": n}});
    let deletion = |id: u32| json!({"key": {"id": id}, "value": null});
    let truncation = |reason: &str| json!({"truncate": reason});
    assert_eq!(
        run.store.records("t"),
        [
            truncation("snapshot"),
            row(1, 1),
            row(1, 2),
            deletion(1),
            row(5, 2),
            deletion(5),
            truncation("statement")
        ]
    );

    let mut without_snapshot = server.connector("sales.`a.b`");
    without_snapshot.config["snapshot"] = json!(false);
    without_snapshot.read_to_end().unwrap();
    server.run("INSERT INTO sales.`a.b` VALUES (3, 3)");
    without_snapshot.read_to_end().unwrap();
    assert_eq!(without_snapshot.store.records("sales.a.b"), [row(3, 3)]);
}

test_on!(compressed_events_are_decoded: Mysql, Mariadb);
fn compressed_events_are_decoded(flavour: Flavour) {
    let (options, event): (&[&str], _) = match flavour {
        Flavour::Mariadb => {
            (&["--log-bin-compress", "--log-bin-compress-min-len=10"], "Update_rows_compressed_v1")
        }
        _ => (&["--binlog-transaction-compression"], "Transaction_payload"),
    };
    let server = Server::start(flavour, options);
    server.run(&format!("{TABLE}; INSERT INTO t VALUES (0, 0)"));
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    server.run("TRUNCATE TABLE shop.t");
    server.fill("t", 2000, "0");
    server.run("UPDATE t SET n = id; DELETE FROM t WHERE id > 1000");
    assert!(server.run("SHOW BINLOG EVENTS").iter().any(|row| row[2] == event));
    connector.start().until_rows("t", &server.rows("t"));
    assert_eq!(connector.store.records("t").len(), 2 + 1 + 2000 + 2000 + 1000);
}

test_on!(rolled_back_rows_are_not_emitted: MysqlWithoutGtids, Mariadb);
fn rolled_back_rows_are_not_emitted(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(&format!("{TABLE}; CREATE TABLE plain (id INT) ENGINE=MyISAM"));
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    // A write that cannot be rolled back makes MariaDB log the rows and the rollback.
    server.run(
        "BEGIN; INSERT INTO t VALUES (1, 1); SAVEPOINT a; INSERT INTO t VALUES (2, 2); SAVEPOINT b;
         INSERT INTO plain VALUES (1); INSERT INTO t VALUES (3, 3); ROLLBACK TO b; INSERT INTO t VALUES (4, 4);
         ROLLBACK TO A; INSERT INTO t VALUES (5, 5); COMMIT;
         BEGIN; INSERT INTO t VALUES (6, 6); CREATE TEMPORARY TABLE scratch (id INT); INSERT INTO plain VALUES (2); ROLLBACK",
    );
    let logs_rollback = server.run("SHOW BINLOG EVENTS").iter().any(|row| row[5].starts_with("ROLLBACK TO"));
    assert!(logs_rollback || flavour != Flavour::Mariadb);
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.rows("t"), [json!({"id": 1, "n": 1}), json!({"id": 5, "n": 5})]);
}

test_on!(xa_transactions_count_from_their_commit: Mysql, Mariadb);
fn xa_transactions_count_from_their_commit(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(TABLE);
    let prepare = |id: u32| {
        let mut client = server.client();
        client.run(&format!(
            "XA START 'x{id}'; INSERT INTO t VALUES ({id}, 0); XA END 'x{id}'; XA PREPARE 'x{id}'"
        ));
        client
    };
    let mut before_snapshot = prepare(1);
    server.run("FLUSH BINARY LOGS");
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    let (mut before_restart, mut rolled_back) = (prepare(2), prepare(3));
    connector.read_to_end().unwrap();
    assert!(connector.store.rows("t").is_empty());

    before_restart.run("XA COMMIT 'x2'");
    before_snapshot.run("XA COMMIT 'x1'");
    rolled_back.run("XA ROLLBACK 'x3'");
    prepare(4).run("XA COMMIT 'x4'");
    server.run("XA START 'x5'; INSERT INTO t VALUES (5, 0); XA END 'x5'; XA COMMIT 'x5' ONE PHASE");
    connector.read_to_end().unwrap();
    let ids: Vec<_> = connector.store.records("t")[1..].iter().map(|record| &record["key"]["id"]).collect();
    assert_eq!(ids, [2, 1, 4, 5]);
}

test_on!(a_change_without_its_whole_row_stops_the_run: Mysql, Mariadb);
fn a_change_without_its_whole_row_stops_the_run(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT, j JSON); CREATE TABLE u LIKE t");
    server.run("INSERT INTO t VALUES (1, 0, JSON_OBJECT('a', 1, 'b', REPEAT('z', 500)))");
    let (mut failing, mut recovering) = (server.connector("t"), server.connector("t"));
    recovering.config["on_lost_position"] = json!("snapshot");
    failing.read_to_end().unwrap();
    recovering.read_to_end().unwrap();
    let mut settings = vec![("binlog_format", "STATEMENT"), ("binlog_row_image", "MINIMAL")];
    settings.extend((flavour == Flavour::Mysql).then_some(("binlog_row_value_options", "PARTIAL_JSON")));
    for (n, (name, value)) in (1..).zip(settings) {
        let update = if value == "MINIMAL" { "" } else { ", j = JSON_SET(j, '$.a', n)" };
        server.run(&format!("SET SESSION {name} = '{value}'; UPDATE t SET n = {n}{update}"));
        let failed = failing.read_to_end().unwrap_err();
        assert!(failed.kind == "config_error" && failed.message.contains(name), "{failed:?}");
        failing.store.reset("t");
        for connector in [&mut failing, &mut recovering] {
            connector.read_to_end().unwrap();
            assert_eq!(connector.store.rows("t")[0]["n"], n);
        }
    }
    server.run("SET binlog_format = STATEMENT; INSERT INTO u (id) VALUES (1)");
    server.run("SET binlog_row_image = MINIMAL; DELETE FROM t");
    failing.read_to_end().unwrap();
    assert!(failing.store.rows("t").is_empty());
    assert!(failing.store.log.iter().any(|line| line.contains("triggers")));
}

test_on!(a_large_transaction_needs_little_memory: Mysql, Mariadb);
fn a_large_transaction_needs_little_memory(flavour: Flavour) {
    const ROWS: u32 = 20_000;
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, b VARBINARY(7000))");
    let mut connector = server.connector("t");
    let mut run = connector.start();
    run.state();
    server.fill("t", ROWS, "REPEAT('z', 6000)");
    server.run("TRUNCATE t");
    let lines = std::iter::repeat_with(|| run.line())
        .take_while(|line| line.len() > 1000 || !line.contains("\"TRUNCATE\""));
    assert_eq!(lines.filter(|line| line.len() > 8000).count(), ROWS as usize);
    if let Ok(status) = std::fs::read_to_string(format!("/proc/{}/status", run.pid())) {
        let peak =
            status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")).unwrap();
        assert!(peak.parse::<u32>().unwrap() < 80 << 10, "{peak} KiB for a transaction of 120 MB");
    }
}

test_on!(backpressure_does_not_end_the_connection: Mysql, Mariadb);
fn backpressure_does_not_end_the_connection(flavour: Flavour) {
    let server = Server::start(flavour, &["--net-write-timeout=1"]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT, b TEXT)");
    server.fill("t", 4000, "0, REPEAT('z', 5000)");
    let mut connector = server.connector("t");
    let mut run = connector.start();
    for n in [0, 1] {
        let mut client = server.client();
        for part in 0..8 {
            client.run(&format!("UPDATE t SET n = {n} WHERE id % 8 = {part}"));
        }
        let mut blocked_since = None;
        eventually_blocking("the server is blocked for longer than its timeout", HANG_TIMEOUT, || {
            let states = client.run("SELECT state FROM information_schema.processlist WHERE user = 'reader'");
            let is_blocked =
                states.iter().any(|row| row[0] == "Sending to client" || row[0] == "Writing to net");
            is_blocked && blocked_since.get_or_insert_with(Instant::now).elapsed() > Duration::from_secs(3)
        });
        run.until("all rows", |store| store.records("t").len() == 1 + 4000 * (n + 1));
    }
}
