//! The records for each kind of change.

use super::database::{Database, ITEMS, assert_mentions, server, snapshots};
use crate::support::declared_columns;
use hstream_testkit::sample::some_or_all;
use serde_json::json;

const DOCUMENTS: &str = "
    CREATE TABLE documents (id int PRIMARY KEY, title text, body text);
    ALTER TABLE documents ALTER body SET STORAGE EXTERNAL;
    INSERT INTO documents VALUES (1, 'a', repeat('x', 5000))";

#[test]
fn changes_have_upstreams_form_and_a_changed_key_is_a_deletion_and_an_insert() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("");
    (connector.config["table"], connector.config["stream"]) = (json!("items"), json!("anything"));
    assert_eq!(connector.discover().unwrap()[0]["source_defined_primary_key"], json!([["key", "id"]]));
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run("BEGIN; INSERT INTO items VALUES (9, 'never'); ROLLBACK");
    database.run("UPDATE items SET name = NULL; UPDATE items SET id = 2; DELETE FROM items; TRUNCATE items");
    run.until("the truncation", |store| store.records("items").len() == 7);
    let expected = [
        json!({"truncate": "snapshot"}),
        json!({"key": {"id": 1}, "value": {"id": 1, "name": "a"}}),
        json!({"key": {"id": 1}, "value": {"id": 1, "name": null}}),
        json!({"key": {"id": 1}, "value": null}),
        json!({"key": {"id": 2}, "value": {"id": 2, "name": null}}),
        json!({"key": {"id": 2}, "value": null}),
        json!({"truncate": "statement"}),
    ];
    assert_eq!(run.store.records("items"), expected);
}

#[test]
fn a_replay_has_the_same_transaction_operations_and_old_rows() {
    let database = Database::new(&format!(
        "{ITEMS}; ALTER TABLE items REPLICA IDENTITY FULL; CREATE TABLE other (id int PRIMARY KEY)"
    ));
    let mut connector = database.connector("items,other");
    connector.config["old_rows"] = json!(true);
    connector.read_to_end().unwrap();
    assert_mentions(&connector.status().unwrap().to_string(), &["has no effect on public.other"]);
    let facts = database.run(
        "INSERT INTO other VALUES (1); UPDATE items SET name = 'b'; UPDATE items SET id = 2;
         SELECT txid_current(); SELECT (extract(epoch FROM now()) * 1e6)::int8",
    );
    let [first, second] = ["items,other", "items"].map(|tables| {
        let mut connector = connector.successor();
        connector.config["tables"] = json!(tables);
        let mut run = connector.start();
        run.confirms = false;
        let begin = run.message("a transaction", |message| message["type"] == "BEGIN")["begin"].take();
        let records = [(); 3].map(|()| {
            let record = &run.message("a change", |message| message["record"]["stream"] == "items")["record"];
            json!([record["op"], record["ordinal"], record["old"]["name"]])
        });
        (begin, records)
    });
    assert_eq!(first, second);
    assert_eq!(first.0["id"], facts[0]);
    assert!(first.0["time"].as_i64() > facts[1].parse().ok());
    assert_eq!(first.1, [json!(["update", 4, "a"]), json!(["delete", 5, "b"]), json!(["insert", 6, null])]);
}

#[test]
fn unchanged_large_values_are_marked_or_taken_from_the_old_row() {
    let database = Database::new(DOCUMENTS);
    let mut connector = database.connector("documents");
    connector.read_to_end().unwrap();
    database.run("UPDATE documents SET title = 'b'; ALTER TABLE documents REPLICA IDENTITY FULL");
    database.run("UPDATE documents SET title = 'c'");
    connector.read_to_end().unwrap();
    let expected = [
        json!({"key": {"id": 1}, "value": {"id": 1, "title": "b"}, "unchanged": ["body"]}),
        json!({"key": {"id": 1}, "value": {"id": 1, "title": "c", "body": "x".repeat(5000)}}),
    ];
    assert_eq!(connector.store.records("documents")[2..], expected);
}

#[test]
fn a_changed_key_keeps_its_large_values() {
    let database = Database::new(DOCUMENTS);
    let mut connector = database.connector("documents");
    connector.read_to_end().unwrap();
    database.run("UPDATE documents SET id = 2");
    database.assert_caught_up(&mut connector, "documents");
    database.run("UPDATE documents SET id = 3; UPDATE documents SET id = 4");
    database.assert_caught_up(&mut connector, "documents");
    assert_mentions(connector.store.log.last().unwrap(), &["REPLICA IDENTITY FULL"]);
    // The table's value no longer has the type that the change has.
    database.run("UPDATE documents SET id = 5; ALTER TABLE documents ALTER body TYPE int USING 7");
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.records("documents").last().unwrap()["unchanged"], json!(["body"]));
}

#[test]
fn a_key_that_is_stored_out_of_line_is_in_every_record() {
    let database = Database::new(
        "CREATE TABLE notes (id varchar PRIMARY KEY, n int, body text);
         ALTER TABLE notes ALTER id SET STORAGE EXTERNAL, ALTER body SET STORAGE EXTERNAL;
         INSERT INTO notes VALUES (repeat('k', 2400), 1, repeat('x', 5000))",
    );
    let mut connector = database.connector("notes");
    connector.read_to_end().unwrap();
    database.run("UPDATE notes SET n = 2");
    database.assert_caught_up(&mut connector, "notes");
    assert_eq!(connector.store.records("notes").len(), 3, "the update is no deletion");
    database.run(r"UPDATE notes SET id = 'it''s \ short'");
    database.assert_caught_up(&mut connector, "notes");
}

#[test]
fn partitions_arrive_under_the_name_of_their_table() {
    let database = Database::new(
        "CREATE TABLE sales (id int, region text, amount int, PRIMARY KEY (id, region)) PARTITION BY LIST (region);
         CREATE TABLE north PARTITION OF sales FOR VALUES IN ('n');
         CREATE TABLE south (amount int, region text NOT NULL, id int NOT NULL);
         ALTER TABLE sales ATTACH PARTITION south FOR VALUES IN ('s');
         ALTER TABLE south REPLICA IDENTITY FULL;
         INSERT INTO sales VALUES (1, 'n', 10), (2, 's', 20), (3, 's', 30)",
    );
    let mut connector = database.connector("sales");
    database.assert_caught_up(&mut connector, "sales");
    database.run(
        "CREATE TABLE west PARTITION OF sales FOR VALUES IN ('w'); INSERT INTO sales VALUES (4, 'w', 40);
         UPDATE sales SET region = 's' WHERE id = 1; UPDATE south SET amount = 0; DELETE FROM sales WHERE id = 3",
    );
    database.assert_caught_up(&mut connector, "sales");
    assert_eq!(snapshots(&connector, "sales"), 1);
    assert_mentions(&database.connector("sales,north").check().unwrap(), &["share a partition"]);
}

#[test]
fn columns_may_be_added_changed_and_dropped() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    for change in [
        "CREATE TYPE mood AS ENUM ('ok'); ALTER TABLE items ADD moods mood[]; UPDATE items SET moods = '{ok}'",
        "ALTER TABLE items ALTER name TYPE int USING 5; UPDATE items SET name = 6",
        "ALTER TABLE items DROP name; UPDATE items SET moods = NULL",
    ] {
        database.run(change);
        database.await_equal(&mut run, "items");
    }
}

#[test]
fn columns_are_declared_before_their_first_record() {
    let database = Database::new("CREATE DOMAIN price AS numeric(12,2)");
    // Earlier versions have no scale outside of the precision.
    let (w, v) = if database.version() >= 15 { ("2,-3", "3,5") } else { ("5,0", "5,5") };
    database.run(&format!(
        "CREATE TABLE t (id int PRIMARY KEY, z numeric(20,4), y price, x numeric, w numeric({w}), v numeric({v}), u money);
         INSERT INTO t VALUES (1)"
    ));
    let mut connector = database.connector("t");
    let discovered = connector.discover().unwrap().remove(0);
    assert_eq!(
        declared_columns(&discovered),
        [
            "id",
            "z decimal(20,4)",
            "y decimal(12,2)",
            "x",
            "w decimal(5,0)",
            "v decimal(5,5)",
            "u decimal(19,2)"
        ]
    );
    let mut run = connector.start();
    assert_eq!(run.catalog(), discovered);
    assert_eq!(run.row()["id"], 1);
    // The log describes the table in the same way, so no second catalog precedes this row.
    database.run("UPDATE t SET x = 2");
    assert_eq!(run.row()["x"], 2);
    database.run(
        "ALTER TABLE t DROP y, DROP w, DROP v, DROP u, ALTER z TYPE numeric(30,4), ADD b bytea, ADD a jsonb;
         UPDATE t SET a = '7'",
    );
    let altered = run.catalog();
    assert_eq!(declared_columns(&altered), ["id", "z decimal(30,4)", "x", "b bytea", "a json"]);
    assert_eq!(run.row()["a"], 7);
    drop(run);
    assert_eq!(connector.discover().unwrap(), [altered]);

    database.await_inactive_slots();
    database.run("ALTER TABLE t ADD c int; UPDATE t SET c = 3");
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.rows("t")[0]["c"], 3);
    assert_eq!(connector.store.catalogs, 2, "a runtime without the extension gets none");
}

#[test]
fn a_unique_index_can_be_the_key_and_generated_columns_are_left_out() {
    let database = Database::new(
        "CREATE TABLE codes (n int, code text NOT NULL, twice int GENERATED ALWAYS AS (2 * n) STORED);
         CREATE UNIQUE INDEX by_code ON codes (code) INCLUDE (n); ALTER TABLE codes REPLICA IDENTITY USING INDEX by_code;
         INSERT INTO codes VALUES (1, 'a')",
    );
    let mut connector = database.connector("codes");
    connector.read_to_end().unwrap();
    database.run("UPDATE codes SET code = 'b'");
    connector.read_to_end().unwrap();
    let expected = [
        json!({"key": {"code": "a"}, "value": {"n": 1, "code": "a"}}),
        json!({"key": {"code": "a"}, "value": null}),
        json!({"key": {"code": "b"}, "value": {"n": 1, "code": "b"}}),
    ];
    assert_eq!(connector.store.records("codes")[1..], expected);
}

#[test]
fn a_change_without_its_key_leads_to_a_new_snapshot() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    database.run("ALTER TABLE items RENAME id TO number; UPDATE items SET name = 'b'; ALTER TABLE items RENAME number TO id");
    let failed = connector.read_to_end().unwrap_err();
    assert_eq!(failed.kind, "transient_error");
    assert_mentions(&failed.message, &["items without its key"]);
    database.assert_caught_up(&mut connector, "items");
}

#[test]
#[cfg(target_os = "linux")]
fn a_large_transaction_needs_no_memory() {
    let server = server(&["logical_decoding_work_mem=1MB"]);
    let database = Database::on(&server, &format!("{ITEMS}; ALTER TABLE items ALTER name SET STORAGE PLAIN"));
    let mut connector = database.connector("items");
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    let status = format!("/proc/{}/status", run.pid());
    let peak_kib = || -> usize {
        let status = std::fs::read_to_string(&status).unwrap();
        status.split_once("VmHWM:").unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
    };
    let (before, rows) = (peak_kib(), some_or_all(30_000, 1_000_000));
    database
        .run(&format!("INSERT INTO items SELECT 1 + n, repeat('x', 1000) FROM generate_series(1, {rows}) n"));
    for _ in 0..rows {
        while !run.line().starts_with(r#"{"type":"RECORD""#) {}
    }
    assert!(peak_kib() < before + (8 << 10), "from {before} to {} KiB", peak_kib());
}
