//! Behaviour that PostgreSQL and SQLite share: keys, defaults, deletions and wrapped records.

use super::{Database, Run, assert_refused, deliver, keyed, lines, plain, properties, wrapped};
use crate::support::catalog;
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[test]
fn sqlite_applies_changes() {
    cases(&Database::sqlite());
}

fn cases(database: &Database) {
    for is_included in [true, false] {
        the_key_and_the_defaults_of_the_table_apply(database, is_included);
        every_form_of_deletion_removes_the_row(database, is_included);
    }
    a_field_without_a_column_is_not_dropped(database);
    a_new_table_has_the_columns_and_the_key_of_wrapped_records(database);
    unchanged_columns_keep_their_values(database);
    a_standalone_table_keeps_appending(database);
    without_inferred_changes_only_the_catalog_replaces_and_deletes(database);
    conflicts_between_changes_are_resolved(database);
    random_changes_converge_after_redelivery(database);
    truncation_is_visible_only_with_the_new_rows(database);
    a_dropped_table_is_created_and_reported(database);
}

fn row(id: u64, name: &str) -> Value {
    json!({"key": {"id": id}, "value": {"id": id, "name": name}})
}

fn deletion(id: u64) -> Value {
    json!({"key": {"id": id}, "value": null})
}

fn truncation() -> Value {
    json!({"_hstream_change": "truncate"})
}

fn without_inferred_changes_only_the_catalog_replaces_and_deletes(database: &Database) {
    let program = |table| {
        let mut setup = database.standalone(table);
        setup.config["infer_changes"] = json!(false);
        setup
    };
    let catalog = wrapped("id:integer", "id:integer name");
    program("as_log").write_all(&catalog, &lines(&catalog, &[row(1, "a"), deletion(1), truncation()]));
    assert_eq!(database.rows(r#"SELECT count(*), count(name), count("key") FROM as_log"#), ["3 1 1"]);

    let records = [
        json!({"id": 1, "_ab_cdc_deleted_at": "2026-01-05"}),
        json!({"id": 2}),
        json!({"id": 2, "_hstream_change": "delete"}),
        json!({"id": 3, "_hstream_change": "truncate"}),
    ];
    deliver(&program("as_marked"), &keyed("id:integer _ab_cdc_deleted_at _hstream_change", "id"), &records);
    assert_eq!(database.rows("SELECT id FROM as_marked ORDER BY id"), ["1", "3"]);

    database.run("CREATE TABLE as_first (id int PRIMARY KEY, name text)");
    let (catalog, mut setup) = (plain("id:integer name"), program("as_first"));
    setup.environment = vec![("HSTREAM_REJECTED_RECORDS".to_owned(), "report".to_owned())];
    deliver(&setup, &catalog, &[json!({"id": 1, "name": "first"}), json!({"id": 1, "name": "second"})]);
    assert_eq!(database.rows("SELECT name FROM as_first"), ["first"]);
}

fn the_key_and_the_defaults_of_the_table_apply(database: &Database, is_included: bool) {
    database.run("CREATE TABLE own (userId int PRIMARY KEY, status text DEFAULT 'new', kind text NOT NULL DEFAULT 'a', note text DEFAULT 'x')");
    let records = [
        json!({"userId": 1, "status": "old"}),
        json!({"userId": 1, "status": "paid", "kind": "b"}),
        json!({"userId": 2}),
        json!({"userId": 3, "status": null, "note": null}),
    ];
    deliver(&database.writer("own", is_included), &plain("userId:integer status kind"), &records);
    assert_eq!(
        database.rows("SELECT userid, status, kind, note FROM own ORDER BY 1"),
        ["1 paid b x", "2 new a x", "3 null a null"]
    );
    database.run("DROP TABLE own");
}

fn every_form_of_deletion_removes_the_row(database: &Database, is_included: bool) {
    database.run("CREATE TABLE strict (id int PRIMARY KEY, name text NOT NULL); INSERT INTO strict VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')");
    let setup = database.program("strict", is_included);
    let airbyte = [
        json!({"id": 1, "_ab_cdc_deleted_at": "2026-01-01T00:00:00Z"}),
        json!({"id": 5, "name": "e", "_ab_cdc_deleted_at": null}),
    ];
    deliver(&setup, &keyed("id:integer name _ab_cdc_deleted_at", "id"), &airbyte);
    deliver(
        &setup,
        &keyed("id:integer name _hstream_change", "id"),
        &[json!({"id": 2, "_hstream_change": "delete"})],
    );
    deliver(&setup, &wrapped("id:integer", "id:integer name"), &[deletion(3), row(4, "x"), row(4, "y")]);
    assert_eq!(database.rows("SELECT id, name FROM strict ORDER BY 1"), ["4 y", "5 e"]);
    if is_included {
        assert_eq!(database.rows("SELECT * FROM strict WHERE id = 4"), ["4 y"], "no column was added");
    }
    database.run("DROP TABLE strict");
}

fn a_field_without_a_column_is_not_dropped(database: &Database) {
    database.run("CREATE TABLE narrow (id int PRIMARY KEY)");
    let (mut setup, catalog) = (database.sink("narrow"), plain("id:integer extra"));
    let lines = lines(&catalog, &[json!({"id": 1, "extra": null}), json!({"id": 2, "extra": "x"})]);
    assert_refused(&setup, &catalog, r#"has no column for the field "extra""#);
    assert!(setup.write(&catalog, &lines).failure().0.contains(r#"has no column for the field "extra""#));
    setup.notes_rejected = true;
    assert_eq!(setup.write_all(&catalog, &lines).rejected().len(), 1);
    assert_eq!(database.rows("SELECT * FROM narrow"), ["1"]);
    for (choice, expected) in [("ignore", ["1", "2"]), ("add", ["1 null", "2 x"])] {
        setup.config["extra_fields"] = json!(choice);
        assert_eq!(setup.check_with(Some(&catalog)), None);
        assert!(setup.write_all(&catalog, &lines).rejected().is_empty());
        assert_eq!(database.rows("SELECT * FROM narrow ORDER BY 1"), expected);
    }
}

fn a_new_table_has_the_columns_and_the_key_of_wrapped_records(database: &Database) {
    let records = [row(1, "a"), row(2, "b"), row(10, "c"), deletion(2), row(1, "d")];
    deliver(&database.sink("captured"), &wrapped("id:integer", "id:integer name"), &records);
    assert_eq!(database.rows("SELECT * FROM captured ORDER BY id DESC"), ["10 c", "1 d"]);
    let key = match database {
        Database::Postgres(_) => {
            "SELECT attname FROM pg_index JOIN pg_attribute ON attrelid = indexrelid WHERE indisprimary AND indrelid = 'captured'::regclass"
        }
        Database::Sqlite(_) => "SELECT name FROM pragma_table_info('captured') WHERE pk",
    };
    assert_eq!(database.rows(key), ["id"]);

    // The first record has the key if the catalog lacks it.
    deliver(&database.sink("undeclared"), &wrapped("", ""), &records);
    assert_eq!(database.rows("SELECT id, name FROM undeclared ORDER BY name"), ["10 c", "1 d"]);

    let pair = |value: &str| json!({"key": {"key": "k"}, "value": {"key": "k", "value": value}});
    deliver(&database.sink("pairs"), &wrapped("key", "key value"), &[pair("a"), pair("b")]);
    assert_eq!(database.rows("SELECT * FROM pairs"), ["k b"]);
}

fn unchanged_columns_keep_their_values(database: &Database) {
    database.run("CREATE TABLE posts (id int PRIMARY KEY, body text NOT NULL, n int); INSERT INTO posts VALUES (1, 'stored', 0)");
    let update =
        |id: u64, n: u64| json!({"key": {"id": id}, "value": {"id": id, "n": n}, "unchanged": ["body"]});
    let insert = json!({"key": {"id": 2}, "value": {"id": 2, "body": "sent", "n": 0}});
    let records = [update(1, 1), insert, update(2, 1), update(2, 2), update(3, 1)];
    let outcome = deliver(
        &database.writer("posts", true),
        &wrapped("id:integer", "id:integer body n:integer"),
        &records,
    );
    assert_eq!(database.rows("SELECT * FROM posts ORDER BY 1"), ["1 stored 1", "2 sent 2"]);
    assert!(outcome.text.contains("1 updates left out unchanged values"), "{}", outcome.text);
}

fn a_standalone_table_keeps_appending(database: &Database) {
    let catalog = wrapped("id:integer", "id:integer name");
    deliver(&database.standalone("history"), &catalog, &[row(1, "a"), row(1, "b"), row(2, "c"), deletion(2)]);
    deliver(&database.sink("history"), &catalog, &[row(1, "d")]);
    assert_eq!(database.rows("SELECT id + 1, name FROM history ORDER BY name"), ["2 a", "2 b", "2 d"]);

    // Without a key, the changes of a view are rows.
    let changes =
        [json!({"id": 1, "_hstream_change": "insert"}), json!({"id": 1, "_hstream_change": "delete"})];
    deliver(&database.sink("log"), &plain("id:integer _hstream_change"), &changes);
    assert_eq!(database.rows("SELECT _hstream_change FROM log ORDER BY 1"), ["delete", "insert"]);
}

fn conflicts_between_changes_are_resolved(database: &Database) {
    database.run("CREATE TABLE names (id int PRIMARY KEY, name text UNIQUE, since text); INSERT INTO names VALUES (1, 'a', 'x'), (2, 'b', 'y')");
    let (mut setup, catalog) = (database.writer("names", true), wrapped("id:integer", "id:integer name"));
    // Merged, these changes conflict. When they are delivered again, the second one does.
    deliver(&setup, &catalog, &[row(1, "free"), row(2, "a"), row(1, "b"), row(2, "c"), row(3, "a")]);
    // The first change conflicts until the second is applied.
    deliver(&setup, &catalog, &[row(1, "c"), row(2, "d")]);
    assert_eq!(database.rows("SELECT * FROM names ORDER BY 1"), ["1 c x", "2 d y", "3 a null"]);
    let lasting = lines(&catalog, &[row(4, "a"), row(5, "e")]);
    assert!(setup.write(&catalog, &lasting).failure().0.to_lowercase().contains("unique constraint"));
    setup.notes_rejected = true;
    assert_eq!(setup.write_all(&catalog, &lasting).rejected().len(), 1);
    assert_eq!(database.rows("SELECT id FROM names WHERE id > 3"), ["5"]);
}

fn random_changes_converge_after_redelivery(database: &Database) {
    let (setup, catalog) = (database.sink("random"), wrapped("id:integer", "id:integer n:integer name"));
    let (mut seed, mut expected, mut records) = (1_u64, BTreeMap::new(), Vec::new());
    for n in 0..3000 {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let (id, choice) = ((seed >> 33) % 200, (seed >> 50) % 4);
        records.push(match expected.get_mut(&id) {
            _ if n == 1000 => {
                expected.clear();
                truncation()
            }
            Some(_) if choice == 0 => {
                expected.remove(&id);
                deletion(id)
            }
            Some((stored, _)) if choice < 3 => {
                *stored = n;
                json!({"key": {"id": id}, "value": {"id": id, "n": n}, "unchanged": ["name"]})
            }
            _ => {
                expected.insert(id, (n, n));
                json!({"key": {"id": id}, "value": {"id": id, "n": n, "name": format!("v{n}")}})
            }
        });
    }
    let expected: Vec<String> = expected.iter().map(|(id, (n, name))| format!("{id} {n} v{name}")).collect();
    for (first, transaction) in [(0, 3000), (700, 170), (2500, 40)] {
        let mut run = Run::start(&setup, &catalog);
        records[first..].chunks(transaction).for_each(|records| run.confirm(records));
        run.end();
        assert_eq!(database.rows("SELECT id, n, name FROM random ORDER BY 1"), expected, "from {first}");
    }
}

fn truncation_is_visible_only_with_the_new_rows(database: &Database) {
    let setup = database.sink("view_rows");
    let mut run = Run::start(&setup, &keyed("id:integer text _hstream_change _ab_cdc_deleted_at", "id"));
    run.confirm(&[json!({"id": 0, "text": "old", "_hstream_change": "insert"})]);
    run.send(&[truncation()]);
    // More than the program and the pipe can buffer.
    let text = "x".repeat(10_000);
    run.send(&(1..=1200).map(|id| json!({"id": id, "text": text})).collect::<Vec<_>>());
    assert_eq!(database.rows("SELECT * FROM view_rows"), ["0 old"]);
    run.confirm(&[]);
    run.end();
    assert_eq!(database.rows("SELECT count(*), min(id) FROM view_rows"), ["1200 1"]);

    // The view is empty, so the server knows no column.
    let unknown = catalog(properties("_hstream_record_id _hstream_change"), json!({}));
    deliver(&setup, &unknown, &[truncation()]);
    deliver(&database.sink("absent"), &unknown, &[truncation()]);
    assert_eq!(database.rows("SELECT count(*) FROM view_rows"), ["0"]);
}

fn a_dropped_table_is_created_and_reported(database: &Database) {
    let (setup, catalog) = (database.sink("dropped"), keyed("id:integer", "id"));
    let first = deliver(&setup, &catalog, &[json!({"id": 1})]).messages.remove(0);
    let mut run = Run::start(&setup, &catalog);
    assert_eq!(run.next("TARGET")["target"]["id"], first["target"]["id"]);
    database.run("DROP TABLE dropped");
    let second = run.next("TARGET");
    assert!(
        second["target"]["id"] != first["target"]["id"] && second["target"]["is_empty"] == true,
        "{second}"
    );
    run.confirm(&[json!({"id": 2})]);
    run.end();
    assert_eq!(database.rows("SELECT id FROM dropped"), ["2"]);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    /// The cases share one server, because starting it takes longer than they do.
    #[test]
    fn postgres_applies_changes() {
        let database = Database::postgres();
        database.run("SET client_min_messages = error; CREATE PUBLICATION everything FOR ALL TABLES");
        cases(&database);
    }
}
