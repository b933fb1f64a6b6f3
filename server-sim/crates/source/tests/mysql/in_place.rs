//! The migrations that copies follow without a snapshot, and what declarations tell copies.

use super::{
    definitions::snapshots,
    server::{Flavour, Server},
};
use serde_json::json;

/// `@` stands for `ALTER TABLE`, and `~` for a change of one row.
const FOLLOWED: &[&str] = &[
    "~; @ RENAME COLUMN a TO c; ~; @ CHANGE c d BIGINT NOT NULL; @ DROP b; ~",
    "@ ADD c bool DEFAULT b'1' NOT NULL; @ ALTER c DROP DEFAULT; ~; @ RENAME COLUMN c TO d",
    "@ ADD c INT DEFAULT -5 FIRST, ADD d BOOL DEFAULT FALSE, ADD e INT DEFAULT '007', ADD f BIT(3) DEFAULT 5",
    "@ ADD c DECIMAL(5,2) DEFAULT -1.5, ADD d FLOAT DEFAULT 0.1, ADD e DOUBLE DEFAULT 1.5e0",
    "@ ADD c VARCHAR(9) DEFAULT 'it''s \"ü', ADD d CHAR(2) DEFAULT '', ADD e ENUM('x','y') DEFAULT 'y'",
    "@ ADD c LONGTEXT DEFAULT ('') NOT NULL, ADD d JSON DEFAULT ('{}')",
    "@ ADD c DATE DEFAULT '2026-01-05', ADD d DATETIME(6) DEFAULT '2026-01-05 10:00:00.25', ADD e TIME DEFAULT '09:00:00'",
    "@ ADD c INT NOT NULL, ADD d TEXT NOT NULL, ADD e ENUM('x','y') NOT NULL, ADD f DECIMAL(3,1) NOT NULL",
    "SET explicit_defaults_for_timestamp = OFF; @ ADD c TIMESTAMP NULL; @ MODIFY b BIGINT",
    "SET explicit_defaults_for_timestamp = ON; @ ADD c TIMESTAMP; @ MODIFY b BIGINT",
];
const COPIED_AGAIN: &[&str] = &[
    "@ ADD c DATETIME DEFAULT CURRENT_TIMESTAMP",
    "@ ADD c INT DEFAULT (1 + id)",
    "@ ADD c INT NOT NULL AUTO_INCREMENT UNIQUE",
    "@ ADD c DECIMAL(3,1) DEFAULT 1.26",
    "@ ADD c CHAR(5) DEFAULT 'a' 'b'",
    "@ ADD c CHAR(5) DEFAULT 'a '",
    "@ ADD c CHAR(5) DEFAULT TRUE",
    "@ ADD c INT DEFAULT 1 /*M! , ALTER c SET DEFAULT 2 */",
    "SET NAMES latin1; @ ADD c VARCHAR(5) DEFAULT 'ü'",
    "@ CHANGE b c VARCHAR(9)",
    "@ RENAME COLUMN b TO c; @ ADD b INT",
    "SET explicit_defaults_for_timestamp = OFF; @ ADD c TIMESTAMP; @ MODIFY b BIGINT",
];

test_on!(only_migrations_that_copies_cannot_follow_start_a_snapshot: Mysql, Mariadb);
fn only_migrations_that_copies_cannot_follow_start_a_snapshot(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    let cases = || (0..).map(|case| format!("t{case}")).zip(FOLLOWED.iter().chain(COPIED_AGAIN));
    for (name, _) in cases() {
        server.run(&format!(
            "CREATE TABLE {name} (id INT PRIMARY KEY, n INT, a INT NOT NULL, b INT); INSERT INTO {name} VALUES (1, 0, 2, 3), (2, 0, 4, 5)"
        ));
    }
    let tables = Vec::from_iter(cases().map(|(name, _)| name)).join(",");
    let (mut connector, mut fresh) = (server.connector(&tables), server.connector(&tables));
    connector.config["purpose"] = json!("copy");
    connector.read_to_end().unwrap();
    for (name, migration) in cases() {
        let write = format!("UPDATE {name} SET n = n + 1 WHERE id = 1");
        server.run(&migration.replace('@', &format!("ALTER TABLE {name}")).replace('~', &write));
    }
    fresh.read_to_end().unwrap();
    let mut run = connector.start();
    for (name, migration) in cases() {
        run.until(migration, |store| {
            store.condition(&name).0 != "stale"
                && store.declared.contains_key(&name)
                && store.migrated_rows(&name) == fresh.store.rows(&name)
        });
    }
    drop(run);
    for (name, case) in cases() {
        assert_eq!(snapshots(&connector, &name) == 1, FOLLOWED.contains(case), "{case}");
    }
}

test_on!(other_comparisons_and_new_names_are_reported: Mysql);
fn other_comparisons_and_new_names_are_reported(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run("CREATE TABLE t (code CHAR(2) PRIMARY KEY, name TEXT, p ENUM('low','high'))");
    let mut connector = server.connector("");
    connector.config["table_pattern"] = json!("*");
    let mut run = connector.start();
    let notes = run.catalog()["json_schema"]["hstream_source"]["notes"].to_string();
    assert!(notes.contains("accents in t.code, but") && notes.contains("orders t.p by"), "{notes}");
    run.until_condition("t", "in_sync");
    server.run("RENAME TABLE t TO u");
    assert!(run.until_condition("t", "dropped").contains("renamed to `shop`.`u`"));
}
