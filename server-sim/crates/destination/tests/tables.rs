//! Tests of column types, column names and schema changes.

use crate::support::{Outcome, Setup, catalog, ended, record, sqlite, state};
use hstream_testkit::Postgres;
use serde_json::{Value, json};

fn logged(outcome: &Outcome) -> Vec<&str> {
    outcome.messages.iter().filter_map(|message| message["log"]["message"].as_str()).collect()
}

pub fn types(postgres: &Postgres, table: &str) -> Vec<String> {
    let sql = format!(
        "SELECT attname || ' ' || format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = '{table}'::regclass AND attnum > 0 ORDER BY attname COLLATE \"C\""
    );
    postgres.query(&sql).concat()
}

fn every_type_is_exact(postgres: &Postgres) {
    let fields = json!({
        "text": {"type": "string"}, "integer": {"type": ["null", "integer"]}, "number": {"type": "number"}, "flag": {"type": "boolean"},
        "at": {"type": "string", "format": "date-time"}, "day": {"type": "string", "format": "date"},
        "object": {"type": "object"}, "list": {"type": "array"}, "mixed": {"type": ["integer", "string"]},
    });
    let lines = [
        record(r#"{"text":"a\tb\\N","integer":9223372036854775807,"number":1.2500,"flag":true,"at":"2024-01-02T03:04:05.123456+02:00",
            "day":"2024-02-29","object":{"a":[1.10,null]},"list":["x"],"mixed":7}"#.replace('\n', "").as_str()),
        record(r#"{"text":"nul \u0000, half \ud800","number":1.8e308,"mixed":{"a":"\u0000"},"at":"2024-01-02T03:04:05"}"#),
        record(r#"{"integer":9223372036854775808,"number":123456789012345678901234567890.123456789,"mixed":"x"}"#),
        state(1),
    ];
    let outcome = Setup::new(postgres.config()).write_all(&catalog(fields, json!({})), &lines);
    assert_eq!(outcome.states(), [state(1)], "a state comes back as it was, to the last blank");
    assert!(logged(&outcome)[0].starts_with("3 characters that PostgreSQL cannot hold"), "{}", outcome.text);
    let expected = [
        "at timestamp with time zone",
        "day date",
        "flag boolean",
        "integer numeric",
        "list jsonb",
        "mixed text",
        "number numeric",
        "object jsonb",
        "text text",
    ];
    assert_eq!(types(postgres, "users"), expected);
    let rows = postgres.query("SET TimeZone = 'UTC'; SELECT text, integer, number, flag, at, day, object, list, mixed FROM users ORDER BY text NULLS LAST");
    let null = "null";
    let large = format!("18{}", "0".repeat(307));
    assert_eq!(
        rows,
        [
            [
                "a\tb\\N",
                "9223372036854775807",
                "1.2500",
                "t",
                "2024-01-02 01:04:05.123456+00",
                "2024-02-29",
                r#"{"a": [1.10, null]}"#,
                r#"["x"]"#,
                "7"
            ],
            [
                "nul \u{fffd}, half \u{fffd}",
                null,
                &large,
                null,
                "2024-01-02 03:04:05+00",
                null,
                null,
                null,
                r#"{"a":"\ufffd"}"#
            ],
            [
                null,
                "9223372036854775808",
                "123456789012345678901234567890.123456789",
                null,
                null,
                null,
                null,
                null,
                "x"
            ],
        ]
    );
}

fn tables_grow(postgres: &Postgres) {
    let mut config = postgres.config();
    config["table"] = json!("growing");
    let setup = Setup::new(config);
    let id = json!({"type": "string"});
    let before = catalog(json!({"_hstream_record_id": id, "a": {"type": "integer"}}), json!({}));
    let first = record(r#"{"_hstream_record_id":"1-1-0","a":1,"later":null}"#);
    // A field that was not declared gets a column when it has a value.
    let second = record(r#"{"_hstream_record_id":"1-1-1","a":2,"surprise":{"x":1}}"#);
    setup.write_all(&before, &[first.clone(), second.clone(), state(1)]);
    assert_eq!(types(postgres, "growing"), ["_hstream_record_id text", "a bigint", "surprise text"]);
    // The next run declares more fields and resends records. Their new values are added.
    let after = catalog(
        json!({"later": {"type": "boolean"}, "a": {"type": ["integer", "string"]}, "_hstream_record_id": id}),
        json!({}),
    );
    let again = record(r#"{"_hstream_record_id":"1-1-0","a":1,"later":true}"#);
    let third = record(r#"{"_hstream_record_id":"1-2-0","a":"three","later":false}"#);
    let lines = [again, second, third, state(2)];
    setup.write_all(&after, &lines);
    assert_eq!(
        types(postgres, "growing"),
        ["_hstream_record_id text", "a text", "later boolean", "surprise text"]
    );
    let rows = postgres.query("SELECT _hstream_record_id, a, surprise, later FROM growing ORDER BY 1");
    assert_eq!(
        rows,
        [["1-1-0", "1", "null", "t"], ["1-1-1", "2", r#"{"x":1}"#, "null"], ["1-2-0", "three", "null", "f"]]
    );
}

fn names_are_data(postgres: &Postgres) {
    let hostile = r#"x"; DROP TABLE users; --"#;
    let long = "long".repeat(40);
    let names = [
        hostile,
        "SELECT",
        "Upper",
        "upper",
        "ctid",
        "xmin",
        "xmax",
        "cmin",
        "cmax",
        "tableoid",
        "oid",
        "",
        "ä ö",
        &long,
        &format!("{long}2"),
        "a'b\\",
    ];
    let fields: serde_json::Map<String, Value> =
        names.iter().map(|name| ((*name).to_owned(), json!({"type": "integer"}))).collect();
    let data: serde_json::Map<String, Value> =
        names.iter().zip(1..).map(|(name, n)| ((*name).to_owned(), json!(n))).collect();
    let schema = r#"S"'; DROP"#;
    let catalog = json!({"streams": [{"stream": {"name": hostile, "namespace": schema, "json_schema": {"properties": fields}},
        "generation_id": 2, "minimum_generation_id": 2}]});
    let lines = [json!({"type": "RECORD", "record": {"stream": hostile, "namespace": schema, "data": data, "emitted_at": 1}}).to_string()];
    let setup = Setup::new(postgres.config());
    setup.write_all(&catalog, &lines);
    setup.write_all(&catalog, &lines);
    let rows = postgres.query(r#"SELECT * FROM "S""'; DROP"."x""; DROP TABLE users; --""#);
    assert_eq!(rows.len(), 2);
    let mut values: Vec<i32> = rows[0].iter().map(|value| value.parse().unwrap()).collect();
    values.sort_unstable();
    assert_eq!(values, (1..=names.len() as i32).collect::<Vec<_>>());
    assert_eq!(postgres.query("SELECT count(*) FROM users"), [["3"]]);
}

fn existing_table_is_used(postgres: &Postgres) {
    postgres.query(
        "CREATE TYPE mood AS ENUM ('good', 'bad');
         CREATE TABLE theirs (id serial PRIMARY KEY, name varchar(5), mood mood, small smallint, seen boolean DEFAULT false);
         CREATE VIEW names AS SELECT name FROM theirs",
    );
    let mut config = postgres.config();
    config["table"] = json!("theirs");
    let setup = Setup::new(config);
    let catalog = catalog(
        json!({"name": {"type": "string"}, "mood": {"type": "string"}, "small": {"type": "integer"}}),
        json!({}),
    );
    setup.write_all(&catalog, &[record(r#"{"name":"Anna","mood":"good","small":5.0}"#)]);
    assert_eq!(postgres.query("SELECT * FROM theirs"), [["1", "Anna", "good", "5", "f"]]);
    for (data, message) in [
        (
            r#"{"name":"Hildegard"}"#,
            r#"the field "name" of a record in the stream "users" does not fit its column in "public"."theirs", which is character varying(5)"#,
        ),
        (
            r#"{"mood":"fair"}"#,
            r#"the field "mood" of a record in the stream "users" does not fit its column in "public"."theirs", which is mood"#,
        ),
        (r#"{"small":70000}"#, "the field \"small\" of a record"),
    ] {
        let outcome = setup.write(&catalog, &[record(r#"{"name":"Bert"}"#), record(data), state(1)]);
        let (failure, kind) = outcome.failure();
        assert!(failure.contains(message), "{failure}");
        assert_eq!((kind, outcome.states().len()), ("config_error", 0));
    }
    assert_eq!(
        postgres.query("SELECT count(*) FROM theirs"),
        [["1"]],
        "nothing of a transaction that failed"
    );
}

/// Uses a server that treats a backslash in a string literal as an escape.
fn table_name_may_end_with_a_backslash(postgres: &Postgres) {
    postgres.query("ALTER ROLE tester SET standard_conforming_strings = off");
    let mut config = postgres.config();
    config["table"] = json!("C:\\");
    let setup = Setup::new(config);
    for generation in [1, 2] {
        let stream =
            catalog(json!({}), json!({"generation_id": generation, "minimum_generation_id": generation}));
        setup.write_all(&stream, &[record(&format!(r#"{{"n":{generation}}}"#)), state(1), ended("COMPLETE")]);
    }
    postgres.query("ALTER ROLE tester RESET standard_conforming_strings");
    assert_eq!(postgres.query(r#"SELECT n FROM "C:\""#), [["2"]]);
    let known = r"SELECT generation FROM _hstream_generations WHERE table_name = 'C:\'";
    assert_eq!(postgres.query(known), [["2"]]);
}

/// Writes several times the buffer size, with one state at the end.
fn a_transaction_may_be_large(postgres: &Postgres) {
    let mut config = postgres.config();
    config["table"] = json!("large");
    let text = "x".repeat(1000);
    let line = |n| record(&format!(r#"{{"_hstream_record_id":"1-{n}-0","text":"{text}"}}"#));
    // Ten of the records are sent twice.
    let mut lines: Vec<String> = (0..8000).chain(7990..8010).map(line).collect();
    lines.push(state(1));
    let catalog =
        catalog(json!({"_hstream_record_id": {"type": "string"}, "text": {"type": "string"}}), json!({}));
    Setup::new(config).write_all(&catalog, &lines);
    assert_eq!(postgres.query("SELECT count(*), sum(length(text)) FROM large"), [["8010", "8010000"]]);
}

#[test]
fn sqlite_tables_are_created_and_extended_with_exact_values() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "a/people.db"}));
    let fields = json!({"_hstream_record_id": {}, "n": {"type": "integer"}, "price": {"type": "number"}, "ok": {"type": "boolean"},
        "N": {"type": "string"}, "tags": {"type": "array"}, "say \"hi\"": {}});
    let lines = [
        record(
            r#"{"_hstream_record_id":"1-1-0","n":9223372036854775807,"price":1.2500,"ok":true,"N":"007","tags":[1.10],"say \"hi\"":1}"#,
        ),
        record(r#"{"_hstream_record_id":"1-1-1","n":-5,"price":2,"new":"x","nothing":null}"#),
        state(1),
        record(r#"{"_hstream_record_id":"1-1-1","n":-5,"price":2,"new":"x"}"#),
        record(r#"{"_hstream_record_id":"1-1-2","n":9223372036854775808,"price":0.12345678901234567890}"#),
        state(2),
    ];
    let outcome = setup.write_all(&catalog(fields, json!({})), &lines);
    assert_eq!(outcome.states(), [state(1), state(2)]);
    let path = setup.file("a/people.db");
    // SQLite column names are case-insensitive, but `n` and `N` still get separate columns.
    let columns =
        "SELECT name FROM pragma_table_info('users') WHERE name LIKE 'n%' AND name <> 'new' ORDER BY name";
    let columns = sqlite(&path, columns).concat();
    assert!(columns.len() == 2 && columns[0] == "N" && columns[1].starts_with("n_"), "{columns:?}");
    let sql = r#"SELECT _hstream_record_id, N, $n, price, ok, tags, "say ""hi""", new FROM users ORDER BY 1"#;
    let expected = [
        ["1-1-0", "007", "9223372036854775807", "1.25", "1", "[1.10]", "1", "null"],
        ["1-1-1", "null", "-5", "2", "null", "null", "null", "x"],
        ["1-1-2", "null", "9223372036854775808", "0.12345678901234567890", "null", "null", "null", "null"],
    ];
    assert_eq!(sqlite(&path, &sql.replace("$n", &columns[1])), expected);
}

/// In SQLite, `rowid`, `oid` and `_rowid_` are aliases of the row id.
#[test]
fn fields_named_like_sqlite_rowid_aliases_get_their_own_columns() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "ord.db"}));
    let path = setup.file("ord.db");
    let fields = json!({"oid": {"type": "integer"}, "item": {"type": "string"}});
    let lines = [record(r#"{"item":"x","oid":1,"rowid":7,"_rowid_":"a","OID":2}"#), state(1)];
    setup.write_all(&catalog(fields.clone(), json!({})), &lines);
    // The next process finds the same columns.
    setup.write_all(&catalog(fields, json!({})), &lines);
    let columns = sqlite(&path, "SELECT name FROM pragma_table_info('users')").concat();
    assert_eq!(columns.len(), 5, "{columns:?}");
    let mut rows = sqlite(&path, "SELECT * FROM users");
    assert_eq!(rows.len(), 2);
    rows.iter_mut().for_each(|row| row.sort());
    assert_eq!(rows, [["1", "2", "7", "a", "x"], ["1", "2", "7", "a", "x"]]);
}

#[test]
fn existing_sqlite_table_with_a_rowid_alias_column_is_used() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "ord.db"}));
    let path = setup.file("ord.db");
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    rusqlite::Connection::open(&path)
        .unwrap()
        .execute_batch("CREATE TABLE users (oid INTEGER, item TEXT); INSERT INTO users VALUES (1, 'old')")
        .unwrap();
    let catalog = catalog(json!({"oid": {"type": "integer"}, "item": {"type": "string"}}), json!({}));
    setup.write_all(&catalog, &[record(r#"{"item":"new","oid":2}"#), state(1)]);
    assert_eq!(sqlite(&path, "SELECT oid, item FROM users"), [["1", "old"], ["2", "new"]]);
    // The column cannot hold this number, and SQLite can neither change nor replace the column.
    let large = [record(r#"{"item":"large","oid":9223372036854775808}"#), state(1)];
    for _ in 0..2 {
        setup.write_all(&catalog, &large);
    }
    let column =
        sqlite(&path, "SELECT name FROM pragma_table_info('users') WHERE name LIKE 'oid_%'").concat();
    assert_eq!(column.len(), 1, "{column:?}");
    let values = sqlite(&path, &format!("SELECT {} FROM users", column[0])).concat();
    assert_eq!(values, ["1", "2", "9223372036854775808", "9223372036854775808"]);
}

#[test]
fn sqlite_key_column_widens_for_large_values() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "keys.db"}));
    let more =
        json!({"destination_sync_mode": "append_dedup", "primary_key": [["id"]], "cursor_field": ["n"]});
    let catalog = catalog(json!({"id": {"type": "integer"}, "n": {"type": "integer"}}), more);
    let line = |id: &str, n: u32| record(&format!(r#"{{"id":{id},"n":{n}}}"#));
    let large = "9223372036854775808";
    let lines = [line("1", 1), state(1), line(large, 1), line(large, 2), line("1", 2), state(2)];
    setup.write_all(&catalog, &lines);
    let rows = sqlite(&setup.file("keys.db"), "SELECT id, n FROM users ORDER BY n, id");
    assert_eq!(rows, [["1", "2"], [large, "2"]]);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    /// The cases share one server, because starting it takes longer than they do.
    #[test]
    fn postgres_tables_are_created_and_extended_with_exact_values() {
        let postgres = Postgres::start().unwrap();
        every_type_is_exact(&postgres);
        tables_grow(&postgres);
        names_are_data(&postgres);
        existing_table_is_used(&postgres);
        table_name_may_end_with_a_backslash(&postgres);
        a_transaction_may_be_large(&postgres);
    }
}
