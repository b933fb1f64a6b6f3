//! Tests of snapshots, positions and options in the sink of one stream.

use super::{
    Database, Run, plain,
    script::{commit, put, snapshot, table, text},
};
use serde_json::{Value, json};
use std::io::Write as _;

fn catalog(name: &str, columns: &str) -> Value {
    json!({"streams": [table(name, columns)]})
}

fn rows_and_their_children_stay_until_the_end(database: &Database, is_owner: bool) {
    database.run(
        "DROP TABLE IF EXISTS o; DROP TABLE IF EXISTS c;
         CREATE TABLE c (id int PRIMARY KEY, email text UNIQUE); CREATE TABLE o (c int REFERENCES c ON DELETE CASCADE);
         INSERT INTO c VALUES (1, 'a'), (2, 'b'), (3, 'c'); INSERT INTO o VALUES (1), (2), (3)",
    );
    let setup = if is_owner { database.sink("c") } else { database.writer("c", true) };
    let catalog = catalog("c", "!id:integer email:text");
    // Row 2 needs the value of row 3, which only the end deletes.
    let rows = [snapshot("c", "begin"), put("c", 1, "email", "a"), put("c", 2, "email", "c"), commit(1)];
    assert!(setup.write_all(&catalog, &text(&rows)).states().is_empty());
    assert_eq!(database.rows("SELECT * FROM c ORDER BY 1"), ["1 a", "2 b", "3 c"]);
    setup.write_all(&catalog, &[text(&rows), text(&[snapshot("c", "end"), commit(2)])].concat());
    assert_eq!(database.rows("SELECT * FROM c ORDER BY 1"), ["1 a", "2 c"]);
    assert_eq!(database.rows("SELECT * FROM o ORDER BY 1"), ["1", "2"]);
}

fn a_referenced_row_is_swept_after_its_child(database: &Database) {
    database.run(
        "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE k (p int REFERENCES p); INSERT INTO p VALUES (1); INSERT INTO k VALUES (1)",
    );
    let (setup, catalog) = (database.sink("p"), catalog("p", "!id:integer"));
    let outcome =
        setup.write_all(&catalog, &text(&[snapshot("p", "begin"), snapshot("p", "end"), commit(1)]));
    assert!(outcome.text.contains("other rows refer to them"), "{}", outcome.text);
    database.run("DELETE FROM k");
    setup.write_all(&catalog, &text(&[put("p", 2, "id", 2), commit(2)]));
    assert_eq!(database.rows("SELECT * FROM p"), ["2"]);
}

fn a_snapshot_changes_a_type(database: &Database) {
    let setup = database.sink("t");
    setup.write_all(&catalog("t", "!id:integer n:text"), &text(&[put("t", 1, "n", "one"), commit(1)]));
    let again = [snapshot("t", "begin"), commit(2), put("t", 2, "n", 7), snapshot("t", "end"), commit(3)];
    let outcome = setup.write_all(&catalog("t", "!id:integer n:integer"), &text(&again));
    assert_eq!(outcome.states(), text(&[commit(3)]), "readers never see the empty table");
    assert_eq!(database.rows("SELECT id, n + 1 FROM t"), ["2 8"]);
}

fn only_a_snapshot_resets_unfilled_columns(database: &Database) {
    let setup = database.sink("u");
    setup.write_all(&catalog("u", "!id:integer a:text"), &text(&[put("u", 1, "a", "x"), commit(1)]));
    database.run("ALTER TABLE u ADD COLUMN n int DEFAULT 5; UPDATE u SET n = 6");
    let (renamed, sql) = (catalog("u", "!id:integer b:text"), "SELECT coalesce(a, '-'), b, n FROM u");
    setup.write_all(&renamed, &text(&[put("u", 1, "b", "y"), commit(2)]));
    assert_eq!(database.rows(sql), ["x y 6"]);
    let again = [snapshot("u", "begin"), put("u", 1, "b", "y"), snapshot("u", "end"), commit(3)];
    setup.write_all(&renamed, &text(&again));
    assert_eq!(database.rows(sql), ["- y 5"]);
}

fn the_position_moves_with_the_rows(database: &Database) {
    let (setup, mut catalog) = (database.sink("kept"), catalog("kept", "!id:integer"));
    catalog["hstream"] = json!({"keep_position": true});
    setup.write_all(&catalog, &text(&[put("kept", 1, "id", 1), commit(1), put("kept", 2, "id", 2)]));
    let mut run = Run::start(&setup, &catalog);
    assert_eq!(run.next("POSITION")["position"]["state"], commit(1)["state"]);
    database.run("UPDATE _hstream_positions SET state = 'null'");
    // The program may have noticed already.
    let _ = writeln!(run.input, "{}\n{}", put("kept", 3, "id", 3), commit(2));
    let output = std::io::read_to_string(run.output).unwrap();
    assert!(output.contains("transient_error") && !run.child.wait().unwrap().success(), "{output}");
    assert_eq!(database.rows("SELECT * FROM kept"), ["1"]);
}

fn fixed_types_refuse_a_value(database: &Database) {
    let mut setup = database.sink("fixed");
    setup.config["fixed_types"] = json!(true);
    let outcome = setup
        .write(&catalog("fixed", "!id:integer n:integer"), &text(&[put("fixed", 1, "n", "1.50"), commit(1)]));
    assert!(outcome.failure().0.contains("does not fit its column"));
}

fn rows_are_never_changes(database: &Database) {
    let mut catalog = plain("_hstream_change");
    catalog["hstream"] = json!({"input": "rows"});
    super::deliver(&database.sink("events"), &catalog, &[json!({"_hstream_change": "truncate"})]);
    assert_eq!(database.rows("SELECT _hstream_change FROM events"), ["truncate"]);
}

fn in_any(database: &Database) {
    rows_and_their_children_stay_until_the_end(database, true);
    a_referenced_row_is_swept_after_its_child(database);
    a_snapshot_changes_a_type(database);
    only_a_snapshot_resets_unfilled_columns(database);
    the_position_moves_with_the_rows(database);
    fixed_types_refuse_a_value(database);
    rows_are_never_changes(database);
}

#[test]
fn in_postgresql() {
    let database = Database::postgres_without_passwords();
    in_any(&database);
    rows_and_their_children_stay_until_the_end(&database, false);
}

#[test]
fn in_sqlite() {
    in_any(&Database::sqlite());
}
