//! Tests of `check` with a catalog.

use super::{Database, assert_refused, deliver, keyed, plain, wrapped};
use crate::support::Setup;
use serde_json::json;

fn unsuitable_tables_are_refused(database: &Database) {
    database.run(
        "CREATE TABLE keyless (id int); CREATE TABLE other_key (id int, n int, PRIMARY KEY (id, n));
         CREATE TABLE required (id int PRIMARY KEY, name text NOT NULL); CREATE VIEW a_view AS SELECT id FROM keyless",
    );
    for (table, catalog, text) in [
        ("keyless", keyed("id:integer", "id"), "has no primary key or unique index"),
        ("keyless", plain("id:integer _hstream_change"), "the records include deletions"),
        (
            "other_key",
            wrapped("id:integer", "id:integer n:integer"),
            "to the fields of its primary key (id, n)",
        ),
        ("other_key", keyed("id:integer", "missing"), r#"no writable column for the field "missing""#),
        ("required", plain("id:integer"), r#"the column "name" of the table"#),
        ("a_view", plain("id:integer"), "is a view"),
    ] {
        assert_refused(&database.sink(table), &catalog, text);
    }
    assert_eq!(database.sink("required").check_with(Some(&plain(""))), None, "no field is known yet");
    assert_eq!(database.sink("required").check(), None);
}

#[test]
fn sqlite_check_finds_what_cannot_work_and_creates_nothing() {
    unsuitable_tables_are_refused(&Database::sqlite());
    let setup = Setup::of_type("sqlite", json!({"path": "new/a.db"}));
    assert_eq!(setup.check_with(Some(&keyed("id:integer", "id"))), None);
    assert!(!setup.file("").exists());
}

#[test]
fn the_configuration_cannot_switch_the_type() {
    let message = Setup::of_type("sqlite", json!({"type": "jsonl", "path": "a"})).check().unwrap();
    assert_eq!(message, r#"there is no setting "type"; there are extra_fields, fixed_types, path, table"#);
    let message = Setup::new(json!({"type": "blackhole"})).check().unwrap();
    assert_eq!(message, r#""type" must be postgresql, sqlite or jsonl"#);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    #[test]
    fn postgres_check_finds_what_cannot_work_and_changes_nothing() {
        let database = Database::postgres();
        unsuitable_tables_are_refused(&database);
        let objects =
            || database.rows("SELECT count(*) FROM pg_attribute UNION ALL SELECT count(*) FROM pg_namespace");
        let (before, catalog) = (objects(), keyed("id:integer n:integer _hstream_change", "id"));
        assert_eq!(database.sink("fresh.rows").check_with(Some(&catalog)), None);
        assert_eq!(database.standalone("keyless").check_with(Some(&catalog)), None);
        assert_eq!(objects(), before);

        database.run(
            "CREATE TABLE no_delete (id int PRIMARY KEY, n int); REVOKE DELETE ON no_delete FROM writer;
             CREATE TABLE one_column (id int PRIMARY KEY, n int); REVOKE UPDATE ON one_column FROM writer; GRANT UPDATE (id) ON one_column TO writer;
             CREATE TABLE counted (id int PRIMARY KEY, n int, number serial);
             CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE, n int);
             CREATE SCHEMA closed; REVOKE USAGE ON SCHEMA closed FROM writer; CREATE TABLE closed.rows (id int PRIMARY KEY, n int);
             CREATE FOREIGN DATA WRAPPER wrapper; CREATE SERVER far FOREIGN DATA WRAPPER wrapper; CREATE FOREIGN TABLE remote (id int) SERVER far;
             CREATE TABLE published (id int UNIQUE, n int); SET client_min_messages = error; CREATE PUBLICATION one FOR TABLE published",
        );
        for (table, text) in [
            ("fresh", "GRANT CREATE ON SCHEMA"),
            ("no_delete", "GRANT DELETE ON TABLE"),
            ("one_column", "permission denied for table one_column"),
            ("counted", "GRANT USAGE ON SEQUENCE counted_number_seq"),
            ("deferred", "neither partial nor deferrable"),
            ("closed.rows", "GRANT USAGE ON SCHEMA"),
            ("remote", "is a foreign table"),
            ("published", "REPLICA IDENTITY FULL"),
        ] {
            assert_refused(&database.writer(table, true), &catalog, text);
        }
        deliver(&database.writer("no_delete", true), &plain("id:integer"), &[json!({"id": 1})]);
        deliver(&database.standalone("published"), &catalog, &[json!({"id": 1})]);
        database.run("ALTER ROLE writer SET default_transaction_read_only = on");
        assert_refused(&database.writer("no_delete", true), &catalog, "takes no changes");
    }
}
