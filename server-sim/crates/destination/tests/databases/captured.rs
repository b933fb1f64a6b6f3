//! Copies of captured tables: their JSON columns, unusual dates, and changes of their key and types.

use super::{Database, Run, assert_refused, deliver, keyed, lines};
use crate::support::catalog;
use serde_json::{Map, Value, json};

#[test]
fn sqlite_copies_captured_tables() {
    cases(&Database::sqlite());
}

fn cases(database: &Database) {
    documents_arrive_unchanged(database);
    a_created_table_follows_the_key(database);
    a_table_with_rows_keeps_its_key(database);
    a_table_of_the_user_is_refused_with_its_rows(database);
    a_created_table_follows_the_types(database);
}

/// The catalog of a captured table, for lists such as `id:integer doc:json`.
fn captured(key: &str, columns: &str) -> Value {
    let column = |(position, column): (usize, &str)| {
        let (name, kind) = column.split_once(':').unwrap_or((column, "string"));
        let mut schema = match kind {
            "json" => json!({"hstream_type": kind}),
            "bytea" => json!({"type": "string", "hstream_type": kind}),
            "date" | "date-time" => json!({"type": "string", "format": kind}),
            _ => json!({"type": kind}),
        };
        schema["hstream_position"] = json!(position);
        (name.to_owned(), schema)
    };
    let value: Map<String, Value> = columns.split(' ').enumerate().map(column).collect();
    let key: Map<String, Value> = key.split(' ').map(|name| (name.to_owned(), value[name].clone())).collect();
    let object =
        |properties: Map<String, Value>| json!({"type": ["null", "object"], "properties": properties});
    catalog(
        json!({"_hstream_record_id": {"type": "string"}, "key": object(key), "value": object(value)}),
        json!({}),
    )
}

fn row(key: &str, value: Value) -> Value {
    let key: Map<String, Value> = key.split(' ').map(|name| (name.to_owned(), value[name].clone())).collect();
    json!({"key": key, "value": value})
}

fn truncation() -> Value {
    json!({"_hstream_change": "truncate"})
}

fn documents_arrive_unchanged(database: &Database) {
    let documents = [
        r#"{"$date":"2026-01-05"}"#,
        r#"{"$numberLong":"1"}"#,
        r#""123""#,
        "123",
        r#""a\"b""#,
        "true",
        "null",
    ];
    let record = |(id, text): (usize, &&str)| {
        let document: Value = serde_json::from_str(text).unwrap();
        row("id", json!({"id": id, "a": document, "b": document}))
    };
    let records: Vec<Value> = documents.iter().enumerate().map(record).collect();
    database.run("CREATE TABLE own_documents (id int PRIMARY KEY, a jsonb NOT NULL, b text NOT NULL)");
    for (table, nulls) in [("own_documents", "0"), ("documents", "1")] {
        deliver(&database.sink(table), &captured("id", "id:integer a:json b:json"), &records);
        for column in ["a", "b"] {
            let stored = database
                .rows(&format!("SELECT replace(CAST({column} AS text), ' ', '') FROM {table} ORDER BY id"));
            assert_eq!(stored, documents, "{table}.{column}");
            assert_eq!(
                database.rows(&format!("SELECT count(*) FROM {table} WHERE {column} IS NULL")),
                [nulls]
            );
        }
    }
}

fn a_created_table_follows_the_key(database: &Database) {
    let (setup, rows) =
        (database.sink("rekeyed"), || database.rows("SELECT id, a FROM rekeyed ORDER BY a, id"));
    let pair = |key: &str, id: u64, a: u64| row(key, json!({"id": id, "a": a}));
    deliver(&setup, &captured("id", "id:integer"), &[row("id", json!({"id": 1}))]);
    database.run("CREATE INDEX of_the_user ON rekeyed (id)");

    // The catalog is ahead of the first record, which is also delivered again after the change.
    let records =
        [pair("id", 2, 1), truncation(), pair("id a", 1, 1), pair("id a", 1, 2), pair("id a", 1, 2)];
    deliver(&setup, &captured("id a", "id:integer a:integer"), &records);
    assert_eq!(rows(), ["1 1", "1 2"]);

    // The truncation is committed alone, and the previous key column is gone.
    let narrow = captured("a", "a:integer");
    deliver(&setup, &narrow, &[truncation()]);
    let mut run = Run::start(&setup, &narrow);
    run.confirm(&[row("a", json!({"a": 5})), row("a", json!({"a": 6}))]);
    run.confirm(&[row("a", json!({"a": 5})), json!({"key": {"a": 6}, "value": null})]);
    run.end();
    assert_eq!(rows(), ["null 5"]);

    // A new sink reads the whole history.
    let history = [pair("id", 1, 1), pair("id", 2, 1), truncation(), pair("a", 1, 1), pair("a", 1, 2)];
    deliver(&database.sink("replayed"), &captured("a", "id:integer a:integer"), &history);
    assert_eq!(database.rows("SELECT id, a FROM replayed ORDER BY a"), ["1 1", "1 2"]);
    database.run("DROP INDEX of_the_user");
}

fn a_table_with_rows_keeps_its_key(database: &Database) {
    let (setup, records) = (database.sink("settings"), [json!({"id": 1, "a": 1}), json!({"id": 1, "a": 2})]);
    deliver(&setup, &keyed("id:integer a:integer", "id"), &records);
    let other = keyed("id:integer a:integer", "a");
    let outcome = setup.write(&other, &lines(&other, &records));
    assert!(outcome.failure().0.contains("has the key (id); delete its rows"), "{}", outcome.text);
    assert_eq!(database.rows("SELECT id, a FROM settings"), ["1 2"]);
    database.run("DELETE FROM settings");
    deliver(&setup, &other, &records);
    assert_eq!(database.rows("SELECT id, a FROM settings ORDER BY a"), ["1 1", "1 2"]);
}

fn a_table_of_the_user_is_refused_with_its_rows(database: &Database) {
    database.run("CREATE TABLE kept (id int PRIMARY KEY, a int); INSERT INTO kept VALUES (1, 1)");
    let (setup, catalog) = (database.sink("kept"), captured("id a", "id:integer a:integer"));
    let remedy = "in place of the current key";
    assert_refused(&setup, &catalog, remedy);
    assert!(setup.write(&catalog, &lines(&catalog, &[truncation()])).failure().0.contains(remedy));
    assert_eq!(database.rows("SELECT * FROM kept"), ["1 1"]);
}

fn a_created_table_follows_the_types(database: &Database) {
    let setup = database.sink("retyped");
    let before = row("id", json!({"id": 1, "a": "old", "b": {"x": 1}, "c": "old"}));
    deliver(&setup, &captured("id", "id:integer a b:json c"), &[before]);
    let after = row("id", json!({"id": "one", "a": 9, "b": "text", "c": "AP8="}));
    deliver(&setup, &captured("id", "id a:integer b c:bytea"), &[truncation(), after]);
    assert_eq!(database.rows("SELECT id, b, length(c) FROM retyped WHERE a < 10"), ["one text 2"]);
}

fn distant_dates_are_stored(database: &Database) {
    database.run("CREATE TABLE own_dates (id int PRIMARY KEY, d date, z timestamptz, l timestamp, ds date[], zs timestamptz[])");
    let record = |(id, date): (usize, &str)| {
        let (local, zoned) = (format!("{date}T10:00:00.5"), format!("{date}T10:00:00.5Z"));
        row("id", json!({"id": id, "d": date, "z": zoned, "l": local, "ds": [date], "zs": [zoned]}))
    };
    let records: Vec<Value> =
        ["-0043-03-15", "0000-02-29", "+12026-01-01"].into_iter().enumerate().map(record).collect();
    let catalog = captured("id", "id:integer d:date z:date-time l:date-time ds:array zs:array");
    for table in ["own_dates", "dates"] {
        deliver(&database.sink(table), &catalog, &records);
        assert_eq!(
            database.rows(&format!("SELECT d, z AT TIME ZONE 'UTC' FROM {table} ORDER BY id")),
            [
                "0044-03-15 BC 0044-03-15 10:00:00.5 BC",
                "0001-02-29 BC 0001-02-29 10:00:00.5 BC",
                "12026-01-01 12026-01-01 10:00:00.5"
            ]
        );
    }
    let equal =
        "SELECT count(*) FROM own_dates WHERE l = z AT TIME ZONE 'UTC' AND ds = ARRAY[d] AND zs = ARRAY[z]";
    assert_eq!(database.rows(equal), ["3"]);
}

fn a_value_outside_the_declared_type_widens_the_column(database: &Database) {
    let records =
        [row("id", json!({"id": 1, "d": "2026-01-05"})), row("id", json!({"id": 2, "d": "0000-00-00"}))];
    let (mut setup, catalog) = (database.sink("zero_dates"), captured("id", "id:integer d:date"));
    setup.notes_rejected = true;
    assert_eq!(deliver(&setup, &catalog, &records).rejected().len(), 1);
    setup.notes_rejected = false;
    deliver(&setup, &catalog, &records);
    assert_eq!(database.rows("SELECT d FROM zero_dates ORDER BY id"), ["2026-01-05", "0000-00-00"]);
}

fn a_view_keeps_the_type_of_its_column(database: &Database) {
    let setup = database.sink("viewed");
    deliver(&setup, &captured("id", "id:integer a"), &[row("id", json!({"id": 1, "a": "x"}))]);
    database.run("CREATE VIEW viewer AS SELECT a FROM viewed");
    let outcome = deliver(
        &setup,
        &captured("id", "id:integer a:integer"),
        &[truncation(), row("id", json!({"id": 1, "a": 7}))],
    );
    assert!(outcome.text.contains("bigint, as in the source"), "{}", outcome.text);
    assert_eq!(database.rows("SELECT a FROM viewer"), ["7"]);
}

fn row_security_needs_a_policy_for_deletions(database: &Database) {
    database.run(
        "CREATE TABLE secured (id int PRIMARY KEY); INSERT INTO secured VALUES (1), (2);
         ALTER TABLE secured ENABLE ROW LEVEL SECURITY; CREATE POLICY reading ON secured FOR SELECT USING (true)",
    );
    let (setup, catalog) = (database.writer("secured", true), captured("id", "id:integer"));
    let (deletion, problem) =
        (json!({"key": {"id": 1}, "value": null}), "no policy lets the user delete rows");
    assert_refused(&setup, &catalog, problem);
    for record in [deletion.clone(), truncation()] {
        assert!(setup.write(&catalog, &lines(&catalog, &[record])).failure().0.contains(problem));
    }
    database.run("CREATE POLICY deleting ON secured FOR DELETE TO writer USING (true)");
    deliver(&setup, &catalog, &[deletion]);
    assert_eq!(database.rows("SELECT id FROM secured"), ["2"]);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    #[test]
    fn postgres_copies_captured_tables() {
        let database = Database::postgres();
        cases(&database);
        distant_dates_are_stored(&database);
        a_value_outside_the_declared_type_widens_the_column(&database);
        a_view_keeps_the_type_of_its_column(&database);
        row_security_needs_a_policy_for_deletions(&database);
    }
}
