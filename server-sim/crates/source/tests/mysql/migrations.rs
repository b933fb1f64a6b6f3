//! Migrations lose no logged change, however far the source is behind.

use super::{
    definitions::snapshots,
    server::{Flavour, Server},
};
use crate::support::Connector;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const OUTBOX: &str = "CREATE TABLE t (id INT PRIMARY KEY, body VARCHAR(200) DEFAULT 'é') CHARSET latin1";

/// Alterations that leave the values of existing columns as they are.
const HARMLESS: &[&str] = &[
    "MODIFY body VARCHAR(300) DEFAULT 'é'",
    "ADD a INTEGER UNSIGNED DEFAULT 4000000000 FIRST, ADD COLUMN `b``` DEC(5,2) DEFAULT -1.5 COMMENT ',\\' first', ADD KEY (a)",
    "ADD (e ENUM('it''s ', \"u\") DEFAULT 'it''s', s SET('x','y') NOT NULL DEFAULT 'x,y', INDEX (e), note TEXT)",
    "MODIFY note MEDIUMTEXT AFTER ID, MODIFY e ENUM('new', 'u', 'it''s') DEFAULT 'u'",
    "ADD c CHAR(3) DEFAULT 'Ж' AFTER a, ENGINE=InnoDB DEFAULT CHARSET=cp1251",
    "ADD d CHARACTER VARYING(3) DEFAULT 'Ж', ADD k VARCHAR(3) COLLATE 'koi8r_bin' DEFAULT 'Ж', ADD n NCHAR DEFAULT 'é'",
    "ADD COLUMN period BOOL DEFAULT TRUE, ADD f FLOAT(30) DEFAULT 0.1, ADD y YEAR DEFAULT 2026, ADD bits BIT DEFAULT b'1'",
    "MODIFY a BIGINT DEFAULT -1 AFTER y, MODIFY c VARCHAR(3) DEFAULT 'Ж' AFTER a, DROP COLUMN `B```",
    "CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin",
    "ADD j JSON, ADD raw CHAR(2) CHARSET binary DEFAULT 'a', ADD at DATETIME(3) DEFAULT '2026-01-05', ADD g INT AS (id + 1) VIRTUAL",
    "DROP g, DROP COLUMN period, MODIFY n TEXT, ALGORITHM=COPY",
    "PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN (-5), PARTITION p1 VALUES LESS THAN MAXVALUE)",
    "MODIFY id BIGINT",
];

const CONVERTING: &[&str] = &[
    "CHANGE body text VARCHAR(300) DEFAULT 'é'",
    "CHANGE d k VARCHAR(3) DEFAULT 'k', CHANGE k d VARCHAR(3) DEFAULT 'd'",
    "MODIFY a CHAR(20) DEFAULT '7'",
    "DROP PARTITION p0",
    "DROP y, ADD y TINYINT ZEROFILL DEFAULT 200",
    "DROP PRIMARY KEY, ADD CONSTRAINT pk PRIMARY KEY (ID, c(3))",
    "RENAME COLUMN c TO code",
    "DROP f",
];

fn event(id: usize) -> String {
    format!("INSERT INTO t (id) VALUES ({id}); DELETE FROM t WHERE id = {id}")
}

/// Returns the records of events, whose ids are positive.
fn events(connector: &Connector) -> Vec<&Value> {
    connector.store.records("t").iter().filter(|record| record["key"]["id"].as_i64() > Some(0)).collect()
}

fn started(server: &Server, takes_snapshots: bool) -> Connector {
    let mut connector = server.connector("t");
    connector.config["snapshot"] = json!(takes_snapshots);
    connector.read_to_end().unwrap();
    connector
}

fn warning(connector: &Connector) -> String {
    connector.status().unwrap()["warning"].as_str().unwrap_or_default().to_owned()
}

test_on!(a_paused_source_reads_the_same_changes_as_a_prompt_one: Mysql, MysqlWithoutGtids, Mariadb);
fn a_paused_source_reads_the_same_changes_as_a_prompt_one(flavour: Flavour) {
    let server = Server::start(flavour, &["--loose-binlog-alter-two-phase"]);
    server.run(&format!("{OUTBOX}; INSERT INTO t (id) VALUES (-9), (0)"));
    // The prompt source gets each definition from the server.
    let [mut prompt, mut paused, mut changes_only] = [true, true, false].map(|takes| started(&server, takes));
    // This gives the state the form of 0.7.
    let saved = &mut paused.store.state.as_mut().unwrap()["global"]["stream_states"][0]["stream_state"];
    let definition = json!({"columns": saved["definition"]["columns"], "key": ["id"]});
    *saved = json!({"database": "shop", "definition": definition});
    server.run("ALTER TABLE t ADD z CHAR(1) DEFAULT 'é'");
    server.run(&format!("{}; ALTER TABLE t DROP z", event(1)));
    paused.read_to_end().unwrap();
    assert_eq!(events(&paused)[0]["value"], json!({"id": 1, "body": "é", "z": "é"}));

    let mut count = 1;
    for alterations in [HARMLESS, CONVERTING] {
        for alteration in alterations {
            count += 1;
            server.run(&format!("ALTER TABLE t {alteration}; {}", event(count)));
            prompt.read_to_end().unwrap();
        }
        assert_eq!(events(&prompt).len(), 2 * count);
        for connector in [&mut paused, &mut changes_only] {
            connector.read_to_end().unwrap();
            assert_eq!(events(connector), events(&prompt), "{:?}", connector.store.log);
        }
        assert_eq!(warning(&paused), "");
        assert_eq!(
            warning(&changes_only).is_empty(),
            alterations == HARMLESS,
            "{:?}",
            changes_only.store.log
        );
        if alterations == HARMLESS {
            assert_eq!([snapshots(&prompt, "t"), snapshots(&paused, "t")], [1, 1], "{:?}", prompt.store.log);
        }
    }
    assert_eq!(paused.store.rows("t"), started(&server, true).store.rows("t"));
}

test_on!(an_outbox_keeps_every_event_through_migrations_and_kills: Mysql, MysqlWithoutGtids, Mariadb);
fn an_outbox_keeps_every_event_through_migrations_and_kills(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(&format!("{OUTBOX}; INSERT INTO t (id) VALUES (0)"));
    let mut connector = started(&server, true);
    let migrations = [
        "ALTER TABLE t MODIFY body TEXT",
        "ALTER TABLE t ADD extra INT",
        "ALTER TABLE t DROP extra",
        "ALTER TABLE t CHANGE body text TEXT",
        "ALTER TABLE t MODIFY text BLOB",
        "CREATE TABLE new LIKE t; ALTER TABLE new ADD n INT FIRST; INSERT INTO new (id) VALUES (-1); RENAME TABLE t TO old, new TO t",
    ];
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut client = server.client();
            for id in 1..=600 {
                client.run(&event(id));
                if id % 100 == 50 {
                    client.run(migrations[id / 100]);
                }
            }
        });
        while !writer.is_finished() {
            let mut run = connector.start();
            for _ in 0..450 {
                if run.poll().is_none() && writer.is_finished() {
                    break;
                }
            }
        }
    });
    connector.read_to_end().unwrap();
    let distinct: BTreeSet<_> = events(&connector)
        .iter()
        .map(|record| (record["key"]["id"].as_i64(), record["value"].is_null()))
        .collect();
    assert_eq!((distinct.len(), warning(&connector)), (2 * 600, String::new()));
    assert_eq!(connector.store.rows("t"), [json!({"id": -1, "n": null, "text": null})]);
}

test_on!(changes_with_unknown_columns_are_reported_as_a_gap: Mysql, Mariadb);
fn changes_with_unknown_columns_are_reported_as_a_gap(flavour: Flavour) {
    let server = Server::start(flavour, &[]);
    server.run(OUTBOX);
    let [mut copying, mut changes_only] = [true, false].map(|takes| started(&server, takes));
    let [first, second, third] = [1, 2, 3].map(event);
    server.run(&format!(
        "{first}; CREATE TABLE new LIKE t; RENAME TABLE t TO old, new TO t; {second}; INSERT INTO t (id) VALUES (0);
         ALTER TABLE t DROP body; {third}"
    ));
    copying.read_to_end().unwrap();
    assert_eq!(Vec::from_iter(events(&copying).iter().map(|record| &record["key"]["id"])), [1, 1, 3, 3]);
    assert_eq!(copying.store.rows("t"), [json!({"id": 0})]);
    for message in [warning(&copying), changes_only.read_to_end().unwrap_err().message] {
        assert!(message.contains("`shop`.`t`") && message.contains("cannot be read"), "{message}");
    }
}
