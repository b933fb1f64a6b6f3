//! A table whose copies may be wrong says so, and does not stop the others.

use super::{
    definitions::snapshots,
    server::{Flavour, Server},
};
use crate::support::{Run, renaming};
use serde_json::json;

/// Runs statements, and waits until the source has read past them and saved that. It needs the table `mark`.
fn after(server: &Server, run: &mut Run<'_>, sql: &str) {
    server.run(&format!("{sql}; UPDATE mark SET n = n + 1"));
    let row = server.rows("mark").remove(0);
    run.message(sql, |message| {
        message["record"]["stream"] == "mark" && message["record"]["data"]["value"] == row
    });
    run.state();
}

fn with_mark(flavour: Flavour, sql: &str) -> Server {
    let server = Server::start(flavour, &["--loose-innodb-native-foreign-keys"]);
    server.run(&format!(
        "CREATE TABLE mark (id INT PRIMARY KEY, n INT); INSERT INTO mark VALUES (1, 0); {sql}"
    ));
    server
}

fn until_condition(run: &mut Run<'_>, table: &str, state: &str, part: &str) {
    let reason = run.until_condition(table, state);
    assert!(reason.contains(part), "{reason}");
}

test_on!(a_filled_or_dropped_column_is_reported_until_a_snapshot: Mysql, Mariadb);
fn a_filled_or_dropped_column_is_reported_until_a_snapshot(flavour: Flavour) {
    let changes = [
        ("a", "ADD c VARCHAR(9) DEFAULT 'open'"),
        ("b", "ADD c INT NOT NULL"),
        ("c", "ADD c INT AS (id + 1)"),
        ("d", "DROP c"),
    ];
    let server = with_mark(
        flavour,
        "CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b LIKE a; CREATE TABLE c LIKE a; CREATE TABLE d LIKE a; INSERT INTO a VALUES (1)",
    );
    let mut connector = server.connector("a,b,c,d,mark");
    connector.read_to_end().unwrap();
    let mut run = connector.start();
    after(&server, &mut run, "ALTER TABLE d ADD c INT DEFAULT NULL, ADD INDEX (c); OPTIMIZE TABLE d");
    assert_ne!(run.store.condition("d").0, "stale");
    for (table, change) in changes {
        after(&server, &mut run, &format!("ALTER TABLE {table} {change}"));
        until_condition(&mut run, table, "stale", "column `c`");
    }
    drop(run);
    assert_eq!(snapshots(&connector, "a"), 1);
    connector.config["on_schema_change"] = json!("snapshot");
    let mut run = connector.start();
    changes.iter().for_each(|(table, _)| until_condition(&mut run, table, "in_sync", ""));
    assert_eq!(run.store.rows("a"), [json!({"id": 1, "c": "open"})]);
}

test_on!(a_table_is_stale_once_a_key_may_have_cascaded: Mysql, Mariadb);
fn a_table_is_stale_once_a_key_may_have_cascaded(flavour: Flavour) {
    let server = with_mark(
        flavour,
        "CREATE TABLE p LIKE mark; INSERT INTO p VALUES (1, 1), (2, 2); CREATE TABLE b LIKE p;
         CREATE TABLE a (id INT PRIMARY KEY, n INT, CONSTRAINT up FOREIGN KEY (n) REFERENCES p (id) ON UPDATE CASCADE)",
    );
    let mut connector = server.connector("a,b,p,mark");
    let mut run = connector.start();
    let first = run.message("a snapshot", |message| message["type"] == "TRUNCATE");
    assert_eq!(first["truncate"]["stream_descriptor"]["name"], "p", "parents come first");
    assert!(run.store.log.iter().any(|line| line.contains("`up` of `shop`.`a`")));
    until_condition(&mut run, "mark", "in_sync", "");
    for (sql, expected) in [
        ("ALTER TABLE b ADD FOREIGN KEY (n) REFERENCES p (id) ON DELETE SET NULL", ["in_sync", "in_sync"]),
        (
            "UPDATE p SET n = 7; SET foreign_key_checks = 0; DELETE FROM p WHERE id = 2",
            ["in_sync", "in_sync"],
        ),
        ("UPDATE p SET id = 3", ["stale", "in_sync"]),
        ("DELETE FROM p", ["stale", "stale"]),
    ] {
        after(&server, &mut run, sql);
        assert_eq!(["a", "b"].map(|table| run.store.condition(table).0), expected, "{sql}");
    }
    until_condition(&mut server.connector("a").start(), "a", "stale", "unless `shop`.`p` is captured");
}

test_on!(a_bad_table_or_row_does_not_stop_the_others: Mysql, Mariadb);
fn a_bad_table_or_row_does_not_stop_the_others(flavour: Flavour) {
    let server = with_mark(
        flavour,
        "CREATE TABLE t LIKE mark; CREATE TABLE k (id CHAR(1) COLLATE sjis_bin PRIMARY KEY)",
    );
    let mut connector = server.connector("t,k,mark");
    connector.isolates_tables = true;
    let mut run = connector.start();
    until_condition(&mut run, "mark", "in_sync", "");
    server.run("INSERT INTO k VALUES (x'8540')");
    run.message("the rejected row", |message| message["record"]["rejected"].is_string());
    for (sql, state, part) in [
        (
            "SET binlog_format = STATEMENT; INSERT INTO t VALUES (1, 1); SET binlog_format = ROW",
            "stale",
            "binlog_format",
        ),
        ("ALTER TABLE t DROP PRIMARY KEY", "failed", "no primary key"),
        ("ALTER TABLE t ADD PRIMARY KEY (n)", "in_sync", ""),
        ("DROP TABLE t", "failed", "no table"),
    ] {
        after(&server, &mut run, sql);
        until_condition(&mut run, "t", state, part);
    }
    drop(run);
    let mut run = connector.start();
    after(&server, &mut run, "DO 1");
    server.run("CREATE TABLE t LIKE mark; INSERT INTO t VALUES (5, 5)");
    run.until_rows("t", &server.rows("t"));
    after(&server, &mut run, "DO 1");
    drop(run);

    connector.config["snapshot"] = json!(false);
    after(&server, &mut connector.start(), "DROP TABLE t");
    server.run("CREATE TABLE t LIKE mark");
    until_condition(&mut connector.start(), "t", "stale", "not captured for a while");
}

test_on!(a_pattern_follows_the_tables_and_omits_columns: Mysql, MysqlWithoutGtids, Mariadb);
fn a_pattern_follows_the_tables_and_omits_columns(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    let mut connector = server.connector("");
    for (name, value) in [("table_pattern", "*"), ("exclude_tables", "tmp_*"), ("omit_columns", "*.pin")] {
        connector.config[name] = json!(value);
    }
    assert_eq!(connector.check(), None);
    let mut run = connector.start();
    run.message("the warning", |message| message["log"]["hstream"]["warning"] == "table_pattern");
    server.run("CREATE TABLE tmp_a (id INT PRIMARY KEY); CREATE TABLE t (pin INT, id INT, n INT); INSERT INTO t VALUES (9, 1, 1)");
    until_condition(&mut run, "t", "skipped", "no primary key");
    for sql in ["ALTER TABLE t ADD PRIMARY KEY (id)", "ALTER TABLE t MODIFY pin TEXT; UPDATE t SET n = 2"] {
        server.run(sql);
        run.until_rows("t", &server.rows("t"));
    }
    until_condition(&mut run, "t", "in_sync", "");
    drop(run);
    server.run("UPDATE t SET n = 3; RENAME TABLE t TO u");
    let mut run = connector.start();
    until_condition(&mut run, "u", "in_sync", "");
    assert_eq!(run.store.condition("t").0, "dropped");
    assert_eq!(run.store.rows("t"), server.rows("u"));
    server.run("UPDATE u SET n = 4");
    run.until_rows("u", &server.rows("u"));
    drop(run);
    assert_eq!([snapshots(&connector, "t"), snapshots(&connector, "tmp_a")], [1, 0]);
    connector.config["omit_columns"] = json!("");
    until_condition(&mut connector.start(), "u", "stale", "`pin`");
}

test_on!(a_renamed_column_stays_omitted: Mysql, Mariadb);
fn a_renamed_column_stays_omitted(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    renaming::check(server.connector(""), |sql| drop(server.run(sql)), "RENAME TABLE t TO u");
}
