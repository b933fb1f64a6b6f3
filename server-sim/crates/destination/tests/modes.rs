//! Tests of the `append_dedup` and `overwrite` modes.

use crate::support::{Setup, catalog, ended, record, sqlite, state};
use hstream_testkit::Postgres;
use serde_json::json;
use std::io::{BufRead as _, Write as _};

/// Runs a query on either database and returns rows of text.
type Query<'a> = &'a dyn Fn(&str) -> Vec<Vec<String>>;

#[test]
fn sqlite_applies_deletions_upserts_and_generations() {
    let setup = Setup::new(json!({"type": "sqlite", "path": "x.db"}));
    let path = setup.file("x.db");
    let query = |sql: &str| sqlite(&path, sql);
    a_deletion_removes_its_row(&setup, &query);
    upsert_keeps_the_latest_row_of_each_key(&setup, &query);
    complete_generation_replaces_older_records(&setup, &query);
}

fn a_deletion_removes_its_row(setup: &Setup, query: Query<'_>) {
    let text = json!({"type": "string"});
    let fields = json!({"line": text, "stop": {"type": "integer"}, "at": text, "_hstream_change": text});
    let mode = json!({"destination_sync_mode": "append_dedup", "primary_key": [["line"], ["stop"]], "cursor_field": ["at"]});
    let catalog = catalog(fields, mode);
    let row = |stop: u32, at: &str, change: &str| {
        record(&json!({"line": "U2", "stop": stop, "at": at, "_hstream_change": change}).to_string())
    };
    let inserts: Vec<_> = (1..=4).map(|stop| row(stop, "b", "insert")).chain([state(1)]).collect();
    setup.write_all(&catalog, &inserts);
    let changes = [
        row(1, "c", "delete"),
        row(2, "c", "delete"),
        row(2, "d", "insert"),
        // A resent deletion is older than the row.
        row(3, "a", "delete"),
        row(5, "c", "insert"),
        row(5, "d", "delete"),
        state(2),
    ];
    setup.write_all(&catalog, &changes);
    assert_eq!(query("SELECT stop, at FROM users ORDER BY stop"), [["2", "d"], ["3", "b"], ["4", "b"]]);
    query("DROP TABLE users");
}

fn upsert_keeps_the_latest_row_of_each_key(setup: &Setup, query: Query<'_>) {
    let fields = json!({"id": {"type": "integer"}, "at": {"type": "string"}, "name": {"type": "string"}});
    let catalog = catalog(
        fields,
        json!({"destination_sync_mode": "append_dedup", "primary_key": [["id"]], "cursor_field": ["at"]}),
    );
    let row = |id: u32, at: &str, name: &str| record(&json!({"id": id, "at": at, "name": name}).to_string());
    let lines = [
        row(1, "b", "second"),
        row(1, "a", "first"),
        row(2, "a", "x"),
        row(2, "a", "the later of two equals"),
        state(1),
    ];
    setup.write_all(&catalog, &lines);
    // Another run resends an older record.
    setup.write_all(&catalog, &[row(1, "a", "first"), row(2, "b", "newer"), row(3, "a", "new"), state(2)]);
    let rows = query("SELECT id, at, name FROM users ORDER BY id");
    assert_eq!(rows, [["1", "b", "second"], ["2", "b", "newer"], ["3", "a", "new"]]);
    let outcome = setup.write(&catalog, &[record(r#"{"at":"c","name":"nobody"}"#), state(3)]);
    assert!(
        outcome.failure().0.contains(r#"has no value for "id", which is a part of its primary key"#),
        "{}",
        outcome.text
    );
}

fn complete_generation_replaces_older_records(setup: &Setup, query: Query<'_>) {
    let stream = |generation: u32| {
        let mut catalog = catalog(
            json!({"n": {"type": "integer"}}),
            json!({"generation_id": generation, "minimum_generation_id": generation}),
        );
        catalog["streams"][0]["stream"]["name"] = json!("replaced");
        catalog
    };
    let named = |line: String| line.replace("\"users\"", "\"replaced\"");
    let row = |n: u32| named(record(&json!({"n": n}).to_string()));
    let (state, ended) = (|n| named(state(n)), |status| named(ended(status)));
    let rows = || query("SELECT n FROM replaced ORDER BY n").concat();
    setup.write_all(&stream(1), &[row(1), state(1), row(2), state(2), ended("COMPLETE")]);
    // The same generation continues.
    setup.write_all(&stream(1), &[row(3), state(3), ended("COMPLETE")]);
    assert_eq!(rows(), ["1", "2", "3"]);

    // An interrupted generation leaves the old one unchanged, whatever status the runtime sends.
    let outcome = setup.write_all(&stream(2), &[row(4), state(4), ended("INCOMPLETE")]);
    assert!(outcome.states().is_empty());
    let outcome = setup.write(&stream(2), &[row(4), state(4)]);
    assert!(outcome.states().is_empty());
    assert!(outcome.failure().0.contains("its older records stay"), "{}", outcome.text);
    assert_eq!(rows(), ["1", "2", "3"]);

    // Readers see the old records until the new generation is complete.
    let (mut child, mut input, output) = setup.start(&stream(2));
    for line in [row(5), state(5), row(6)] {
        writeln!(input, "{line}").unwrap();
    }
    assert_eq!(rows(), ["1", "2", "3"]);
    for line in [ended("COMPLETE"), state(6)] {
        writeln!(input, "{line}").unwrap();
    }
    let mut output = output.lines();
    assert_eq!(output.next().unwrap().unwrap(), state(6), "the newest state of a stream stands for all");
    assert_eq!(rows(), ["5", "6"]);
    drop(input);
    assert!(child.wait().unwrap().success());
    // A complete, empty generation empties the table.
    setup.write_all(&stream(3), &[ended("COMPLETE")]);
    assert!(rows().is_empty());
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    #[test]
    fn postgres_applies_deletions_upserts_and_generations() {
        let postgres = Postgres::start().unwrap();
        let setup = Setup::new(postgres.config());
        let query = |sql: &str| postgres.query(sql);
        a_deletion_removes_its_row(&setup, &query);
        upsert_keeps_the_latest_row_of_each_key(&setup, &query);
        complete_generation_replaces_older_records(&setup, &query);
    }
}
