//! Tests of rejected records, and of records in the form of the upstream sinks.

use crate::support::{Setup, catalog, record, sqlite, state};
use hstream_testkit::Postgres;
use serde_json::json;

fn numbered(index: usize, data: &str) -> String {
    record(&format!(r#"{{"_hstream_record_id":"1-1-{index}",{data}}}"#))
}

fn records_that_do_not_fit_are_left_out(postgres: &Postgres) {
    postgres.query("CREATE TABLE people (age bigint NOT NULL CHECK (age < 1000), at timestamptz)");
    let mut setup = Setup::new(postgres.config());
    setup.notes_rejected = true;
    let fields = json!({"_hstream_record_id": {"type": "string"}, "age": {"type": "integer"}, "at": {"type": "string"}});
    let mut people = catalog(fields, json!({}));
    people["streams"][0]["stream"]["name"] = json!("people");
    // The program finds the first one, and the server the others: a time, NOT NULL and the check.
    let wrong = [
        (5, r#""age":"abc""#),
        (6, r#""age":1,"at":"2024-13-01T00:00:00Z""#),
        (700, r#""at":null"#),
        (701, r#""age":5000"#),
    ];
    let lines = (0..1000).map(|index| {
        let data = wrong.iter().find(|(wrong, _)| *wrong == index).map(|(_, data)| (*data).to_owned());
        numbered(index, &data.unwrap_or(format!(r#""age":{}"#, index % 100)))
    });
    let lines: Vec<String> =
        lines.chain([state(1)]).map(|line| line.replace("\"users\"", "\"people\"")).collect();
    let outcome = setup.write_all(&people, &lines);
    let mut rejected = outcome.rejected();
    rejected.sort_unstable();
    assert_eq!(rejected, ["1-1-5", "1-1-6", "1-1-700", "1-1-701"], "{}", outcome.text);
    assert!(!outcome.text.contains("abc") && !outcome.text.contains("2024-13"), "values are not for all");
    let last = outcome.messages.last().unwrap();
    assert_eq!(last["type"], "STATE", "a state comes behind what it covers");
    assert_eq!(postgres.query("SELECT count(*), sum(age) FROM people"), [["996", "49488"]]);
    // Resending the records, as after a crash, changes nothing.
    let again = setup.write_all(&people, &lines);
    assert_eq!(again.rejected().len(), 4);
    assert_eq!(postgres.query("SELECT count(*) FROM people"), [["996"]]);
}

fn error_without_a_record_id_fails_the_run(postgres: &Postgres) {
    postgres.query(
        "CREATE TABLE users (age bigint);
         CREATE FUNCTION no_right() RETURNS trigger LANGUAGE plpgsql AS
             $$BEGIN RAISE EXCEPTION 'no right' USING ERRCODE = '42501'; END$$;
         CREATE TRIGGER no_right BEFORE INSERT ON users EXECUTE FUNCTION no_right()",
    );
    let mut setup = Setup::new(postgres.config());
    setup.notes_rejected = true;
    let users =
        catalog(json!({"_hstream_record_id": {"type": "string"}, "age": {"type": "integer"}}), json!({}));
    let outcome = setup.write(&users, &[numbered(1, r#""age":1"#), numbered(2, r#""age":2"#), state(1)]);
    assert!(outcome.failure().0.contains("no right") && outcome.rejected().is_empty(), "{}", outcome.text);
    // A rejected record without an id fails the run.
    let mut other = Setup::new(postgres.config());
    other.notes_rejected = true;
    let outcome = other.write(&users, &[record(r#"{"age":"abc"}"#), state(1)]);
    assert!(outcome.failure().0.contains("correct the records"), "{}", outcome.text);
}

/// Uses the table and record forms of the upstream sink tests.
fn key_value_records_are_unwrapped(postgres: &Postgres) {
    postgres.query("CREATE TABLE t1 (k1 int PRIMARY KEY, v1 int, v2 varchar(255))");
    let mut config = postgres.config();
    config["table"] = json!("t1");
    let object = json!({"type": "object"});
    let wrapped =
        catalog(json!({"_hstream_record_id": {"type": "string"}, "key": object, "value": object}), json!({}));
    let lines = [
        numbered(1, r#""key":{"k1":1},"value":{"k1":1,"v1":2,"v2":"x"}"#),
        numbered(
            2,
            r#""key":{"k1":{"$numberLong":"2"}},"value":{"k1":{"$numberLong":"2"},"v1":{"$numberLong":"3"}}"#,
        ),
        numbered(3, r#""k1":{"$numberLong":"3"},"v1":4"#),
        state(1),
    ];
    Setup::new(config).write_all(&wrapped, &lines);
    let rows = postgres.query("SELECT k1, v1, v2 FROM t1 ORDER BY k1");
    assert_eq!(rows, [["1", "2", "x"], ["2", "3", "null"], ["3", "4", "null"]]);
    let columns = "SELECT count(*) FROM pg_attribute WHERE attrelid = 't1'::regclass AND attnum > 0";
    assert_eq!(postgres.query(columns), [["4"]], "and the id of the record");
}

#[test]
fn sqlite_rejects_only_records_that_do_not_fit() {
    let mut setup = Setup::new(json!({"type": "sqlite", "path": "a.db"}));
    std::fs::create_dir(setup.file("")).unwrap();
    let connection = rusqlite::Connection::open(setup.file("a.db")).unwrap();
    connection.execute_batch("CREATE TABLE users (age INTEGER CHECK (age < 1000))").unwrap();
    drop(connection);
    let object = json!({"type": "object"});
    let users =
        catalog(json!({"_hstream_record_id": {"type": "string"}, "key": object, "value": object}), json!({}));
    let lines = [
        numbered(0, r#""age":1"#),
        numbered(1, r#""age":5000"#),
        numbered(2, r#""key":{"age":3},"value":{"age":3}"#),
        // Fields that have these names by coincidence.
        numbered(3, r#""key":{"a":1},"value":{"b":2}"#),
        state(1),
    ];
    let outcome = setup.write(&users, &lines);
    assert!(outcome.failure().0.contains("CHECK constraint failed"), "{}", outcome.text);
    setup.notes_rejected = true;
    let outcome = setup.write_all(&users, &lines);
    assert_eq!((outcome.rejected(), outcome.states()), (vec!["1-1-1"], vec![&*state(1)]));
    let rows = sqlite(&setup.file("a.db"), "SELECT age, key, value FROM users ORDER BY _hstream_record_id");
    assert_eq!(rows, [["1", "null", "null"], ["3", "null", "null"], ["null", r#"{"a":1}"#, r#"{"b":2}"#]]);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    /// The cases share one server, because starting it takes longer than they do.
    #[test]
    fn postgres_rejects_only_records_that_do_not_fit() {
        let postgres = Postgres::start().unwrap();
        records_that_do_not_fit_are_left_out(&postgres);
        error_without_a_record_id_fails_the_run(&postgres);
        key_value_records_are_unwrapped(&postgres);
    }
}
