//! Statements that change tables, on servers that log no column names.

use super::server::{Flavour, Server};
use crate::support::{Connector, declared_columns};
use serde_json::{Value, json};

pub fn snapshots(connector: &Connector, stream: &str) -> usize {
    connector.store.records(stream).iter().filter(|record| record["truncate"] == "snapshot").count()
}

test_on!(altered_columns_are_never_confused: Mysql, Mariadb);
fn altered_columns_are_never_confused(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server
        .run("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT); CREATE TABLE u (id INT PRIMARY KEY, n INT)");
    let mut connector = server.connector("t,u");
    connector.read_to_end().unwrap();
    // Each group of statements runs while the connector is stopped.
    let mut after = |sql: &str| -> (Vec<Value>, usize) {
        let known = connector.store.records("t").len();
        server.run(sql);
        connector.read_to_end().unwrap();
        let values =
            connector.store.records("t")[known..].iter().filter_map(|record| record.get("value").cloned());
        (values.collect(), snapshots(&connector, "t"))
    };
    assert_eq!(
        after(
            "INSERT INTO t VALUES (1, 1, 2); ALTER TABLE t ADD c ENUM('x') AFTER id; UPDATE t SET c = 'x';
             ALTER TABLE t ADD INDEX (a); ALTER TABLE t ADD d INT UNSIGNED FIRST; UPDATE t SET d = 4000000000"
        ),
        (
            vec![
                json!({"id": 1, "a": 1, "b": 2}),
                json!({"id": 1, "a": 1, "b": 2, "c": "x"}),
                json!({"id": 1, "a": 1, "b": 2, "c": "x", "d": 4_000_000_000_u32}),
            ],
            1
        )
    );
    let reordered =
        "ALTER TABLE t DROP d, MODIFY a BIGINT AFTER b, MODIFY c ENUM('x', 'y'); UPDATE t SET c = 'y'";
    assert_eq!(after(reordered), (vec![json!({"id": 1, "a": 1, "b": 2, "c": "y"})], 1));
    let twice = "ALTER TABLE t DROP c; UPDATE t SET a = 3; ALTER TABLE t MODIFY b INT FIRST; INSERT INTO u VALUES (1, 1)";
    assert_eq!(after(twice), (vec![json!({"id": 1, "a": 3, "b": 2})], 1));
    assert_eq!(after("ALTER TABLE t MODIFY a CHAR(9)"), (vec![json!({"id": 1, "a": "3", "b": 2})], 2));
    assert_eq!(after("ALTER TABLE t RENAME COLUMN a TO z"), (vec![json!({"id": 1, "z": "3", "b": 2})], 3));
    let swapped = "CREATE TABLE new (id INT PRIMARY KEY) PARTITION BY HASH (id) PARTITIONS 2; INSERT INTO new VALUES (7);
        RENAME TABLE t TO old, new TO t; DELETE FROM old";
    assert_eq!(after(swapped), (vec![json!({"id": 7})], 4));
    assert_eq!(after("INSERT INTO t VALUES (8)"), (vec![json!({"id": 8})], 4));
    assert_eq!(after("ALTER TABLE t TRUNCATE PARTITION p1"), (vec![json!({"id": 8})], 5));
    assert_eq!(connector.store.records("u").len(), 2);

    server.run("SET sql_log_bin = 0; ALTER TABLE t ADD e INT FIRST; SET sql_log_bin = 1; UPDATE t SET e = 1");
    assert!(connector.read_to_end().unwrap_err().message.contains("other columns than expected"));
}

test_on!(alterations_that_change_rows_lead_to_a_snapshot: Mysql, Mariadb);
fn alterations_that_change_rows_lead_to_a_snapshot(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT); INSERT INTO t VALUES (0, NULL, 5)");
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    for (sql, row, count) in [
        ("ALTER TABLE t MODIFY a INT NOT NULL", json!({"id": 0, "a": 0, "b": 5}), 2),
        ("ALTER TABLE t MODIFY a INT NULL", json!({"id": 0, "a": 0, "b": 5}), 2),
        ("ALTER TABLE t DROP COLUMN B, ADD b INT DEFAULT 6", json!({"id": 0, "a": 0, "b": 6}), 3),
        ("ALTER TABLE t DROP b", json!({"id": 0, "a": 0, "b": 6}), 3),
        ("ALTER TABLE t ADD c INT", json!({"id": 0, "a": 0, "b": 6}), 3),
        ("ALTER TABLE t ADD b INT", json!({"id": 0, "a": 0, "b": null, "c": null}), 4),
        ("ALTER TABLE t MODIFY id INT AUTO_INCREMENT", json!({"id": 1, "a": 0, "b": null, "c": null}), 5),
    ] {
        server.run(&format!("SET sql_mode = ''; {sql}"));
        connector.read_to_end().unwrap();
        assert_eq!((connector.store.rows("t"), snapshots(&connector, "t")), (vec![row], count), "{sql}");
    }
    assert_eq!(connector.store.catalogs, 0, "a runtime without the extension gets none");
}

test_on!(columns_are_declared_before_their_first_record: Mysql, Mariadb);
fn columns_are_declared_before_their_first_record(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(
        "CREATE TABLE t (id BIGINT UNSIGNED PRIMARY KEY, z DECIMAL(20,4), y BIT(64), x BIT(63));
         INSERT INTO t (id, z) VALUES (1, 0)",
    );
    let mut connector = server.connector("t");
    let discovered = connector.discover().unwrap().remove(0);
    assert_eq!(
        declared_columns(&discovered),
        ["id decimal(20,0)", "z decimal(20,4)", "y decimal(20,0)", "x"]
    );
    let mut run = connector.start();
    assert_eq!(declared_columns(&run.catalog()), declared_columns(&discovered));
    assert_eq!(run.row()["id"], 1);
    server.run("UPDATE t SET x = 2");
    assert_eq!(run.row()["x"], 2);
    server.run("ALTER TABLE t DROP y, DROP x, ADD a JSON; UPDATE t SET a = '7'");
    assert_eq!(declared_columns(&run.catalog()), ["id decimal(20,0)", "z decimal(20,4)", "a json"]);
    assert_eq!(run.row()["a"], 7);
    // This catalog precedes the truncation of a new snapshot.
    server.run("ALTER TABLE t MODIFY z DOUBLE");
    assert_eq!(declared_columns(&run.catalog()), ["id decimal(20,0)", "z float", "a json"]);
    server.run("ALTER TABLE t CHANGE z total DOUBLE NOT NULL FIRST, ADD z INT");
    let renamed = run.message("a catalog", |message| message["type"] == "CATALOG");
    let columns = &renamed["catalog"]["streams"][0]["json_schema"]["properties"]["value"]["properties"];
    assert_eq!(columns["total"]["hstream_source"], json!({"type": "double", "not_null": true, "id": 2}));
    assert_eq!(columns["z"]["hstream_source"]["id"], 6);
}

test_on!(a_new_key_is_followed_and_a_dropped_table_ends_the_run: Mysql, Mariadb);
fn a_new_key_is_followed_and_a_dropped_table_ends_the_run(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL); INSERT INTO t VALUES (1, 2)");
    let mut connector = server.connector("t");
    let mut run = connector.start();
    for sql in ["ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (n)", "DROP TABLE t"] {
        run.message("the snapshot", |message| message["type"] == "RECORD");
        run.state();
        server.run(sql);
    }
    let failed = run.end().unwrap_err();
    assert!(failed.kind == "transient_error" && failed.message.contains("on_table_error"), "{failed:?}");
    assert_eq!(connector.store.records("t").last().unwrap()["key"], json!({"n": 2}));
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (3, 4)");
    connector.start().until_rows("t", &server.rows("t"));
}

test_on!(added_reset_and_interrupted_tables_get_a_snapshot: Mysql, MysqlWithoutGtids, Mariadb);
fn added_reset_and_interrupted_tables_get_a_snapshot(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (id INT PRIMARY KEY, n INT); CREATE TABLE u (id INT PRIMARY KEY)");
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    server.run("INSERT INTO t VALUES (1, 1); INSERT INTO u VALUES (0); ALTER TABLE u ADD n INT; TRUNCATE u");
    server.fill("u", 10_000, "0");
    connector.config["tables"] = json!(["t", "u"]);
    connector.start().message("a row of the snapshot", |message| message["record"]["data"]["key"]["id"] == 5);
    server.run("DELETE FROM u WHERE id < 9000");
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.records("u").len(), 1 + 5 + 1 + 1001);

    connector.store.reset("t");
    server.run("UPDATE u SET n = 1 WHERE id = 9000; UPDATE t SET id = 2");
    let mut run = connector.start();
    run.until_rows("u", &server.rows("u"));
    run.until_rows("t", &server.rows("t"));
    drop(run);
    assert_eq!((snapshots(&connector, "t"), snapshots(&connector, "u")), (2, 2));
}

test_on!(a_snapshot_in_parts_continues_unless_its_table_is_altered: Mysql, Mariadb);
fn a_snapshot_in_parts_continues_unless_its_table_is_altered(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(
        "CREATE TABLE t (id INT, n INT, name VARCHAR(9) COLLATE latin1_german1_ci, day DATE DEFAULT '2026-01-05',
                         PRIMARY KEY (day, name, id));
         INSERT INTO t (id, n, name) VALUES (1, 0, 'a'), (2, 0, 'A'), (3, 0, 'ä'), (4, 0, 'A'), (5, 0, 'B'), (6, 0, 'c')",
    );
    let mut connector = server.connector("t");
    connector.read_one_part();
    server.run("ALTER TABLE t ADD added INT DEFAULT 1");
    connector.read_one_part();
    server.run(
        "UPDATE t SET n = 1 WHERE id = 1; DELETE FROM t WHERE id = 3;
         UPDATE t SET name = 'z' WHERE id = 2; UPDATE t SET name = '' WHERE id = 6",
    );
    connector.start().until_condition("t", "in_sync");
    let mut whole = server.connector("t");
    whole.read_to_end().unwrap();
    assert_eq!((connector.store.rows("t"), snapshots(&connector, "t")), (whole.store.rows("t"), 2));
}

test_on!(a_cascade_is_captured_or_warned_of: Mysql, Mariadb);
fn a_cascade_is_captured_or_warned_of(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(
        "CREATE TABLE parent (id INT PRIMARY KEY); INSERT INTO parent VALUES (1);
         CREATE TABLE t (id INT PRIMARY KEY, n INT, FOREIGN KEY (n) REFERENCES parent (id) ON DELETE CASCADE);
         INSERT INTO t VALUES (1, 1)",
    );
    let mut connector = server.connector("t");
    connector.read_to_end().unwrap();
    server.run("DELETE FROM parent");
    connector.read_to_end().unwrap();
    let has_warned = connector.store.log.iter().any(|line| line.contains("CASCADE"));
    assert_ne!(connector.store.rows("t").is_empty(), has_warned);
}
