//! Tests of the sink of a whole source. Each step is a new process, so it also shows that the state is durable.

use super::{
    Database,
    script::{commit, delete, put, snapshot, table, text, truncate},
};
use crate::support::{Outcome, Setup};
use serde_json::{Value, json};

struct Mirror<'a> {
    database: &'a Database,
    setup: Setup,
    catalog: Value,
}

impl<'a> Mirror<'a> {
    fn new(database: &'a Database, is_superuser: bool, tables: &[(&str, &str)]) -> Mirror<'a> {
        let mut setup = if is_superuser { database.sink("") } else { database.writer("", true) };
        setup.config.as_object_mut().unwrap().remove("table");
        setup.environment =
            ["NAME", "ID"].map(|part| (format!("HSTREAM_CONNECTOR_{part}"), tables[0].0.to_owned())).into();
        let streams: Vec<Value> = tables.iter().map(|(name, columns)| table(name, columns)).collect();
        let catalog =
            json!({"streams": streams, "hstream": {"mirror": true, "keep_position": true, "continue": true}});
        let mirror = Mirror { database, setup, catalog };
        let in_sync = |name| json!({"type": "TABLE", "table": {"stream_descriptor": {"name": name}, "state": "in_sync"}});
        mirror.apply(&tables.iter().map(|(name, _)| in_sync(name)).collect::<Vec<_>>());
        mirror
    }

    #[track_caller]
    fn apply(&self, messages: &[Value]) -> Outcome {
        let outcome = self.setup.write_all(&self.catalog, &[text(messages), text(&[commit(0)])].concat());
        assert_eq!(outcome.states().last(), Some(&&*commit(0).to_string()));
        outcome
    }

    /// Changes the columns of the first table.
    fn migrate(&mut self, name: &str, columns: &str) {
        self.apply(&[json!({"type": "CATALOG", "catalog": {"streams": [table(name, columns)]}})]);
        self.catalog["streams"][0] = table(name, columns);
    }

    /// `condition` is the start of the state and the reason.
    #[track_caller]
    fn expect(&self, table: &str, condition: &str, rows: &[&str]) {
        let found = self
            .database
            .rows(&format!("SELECT state, reason FROM _hstream_tables WHERE table_name = '{table}'"));
        assert!(found[0].starts_with(condition), "{found:?}");
        assert_eq!(self.database.rows(&format!("SELECT * FROM {table} ORDER BY 1")), rows);
    }
}

fn resume(table: &str) -> Value {
    json!({"type": "RESUME", "resume": {"stream_descriptor": {"name": table}}})
}

fn failed_since(outcome: &Outcome) -> &Value {
    &outcome.messages.iter().rfind(|message| message["table"]["state"] == "failed").unwrap()["table"]["since"]
}

fn foreign_keys_hold_and_never_cascade(database: &Database, is_superuser: bool) {
    database.run(
        "CREATE TABLE a (id int PRIMARY KEY, email text UNIQUE);
         CREATE TABLE b (id int PRIMARY KEY, a int REFERENCES a ON DELETE CASCADE);
         CREATE TABLE c (id int PRIMARY KEY, b int REFERENCES b ON DELETE CASCADE)",
    );
    let tables =
        [("c", "!id:integer b:integer"), ("b", "!id:integer a:integer"), ("a", "!id:integer email:text")];
    let mirror = Mirror::new(database, is_superuser, &tables);
    mirror.apply(&[put("a", 1, "email", "x"), put("b", 1, "a", 1), put("c", 1, "b", 1)]);
    // The source has changed a key with ON UPDATE CASCADE.
    mirror.apply(&[delete("a", 1), put("a", 2, "email", "y"), put("b", 1, "a", 2)]);
    mirror.expect("a", "in_sync", &["2 y"]);
    mirror.expect("c", "in_sync", &["1 1"]);
    // The new parent needs the value of the old one, whose children only later snapshots remove.
    let copy = |row: Value| {
        let name = row["record"]["stream"].as_str().unwrap().to_owned();
        [row, snapshot(&name, "end"), commit(1)]
    };
    mirror.apply(&["a", "b", "c"].map(|name| snapshot(name, "begin")));
    mirror.apply(&[put("a", 3, "email", "y"), put("b", 3, "a", 3), put("c", 3, "b", 3)].map(copy).concat());
    mirror.expect("a", "in_sync", &["3 y"]);
    mirror.expect("c", "in_sync", &["3 3"]);
    mirror.apply(&["a", "b", "c"].map(truncate));
    mirror.expect("a", "in_sync", &[]);
}

fn a_snapshot_survives_restarts_and_moves_unique_values(database: &Database, is_superuser: bool) {
    database.run(
        "CREATE TABLE s (id int PRIMARY KEY, email text); CREATE UNIQUE INDEX s_email ON s (lower(email));
         INSERT INTO s VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd')",
    );
    let mirror = Mirror::new(database, is_superuser, &[("s", "!id:integer email:text")]);
    mirror.apply(&[snapshot("s", "begin"), put("s", 1, "email", "B"), put("s", 4, "email", "d")]);
    mirror.expect("s", "copying", &["1 B", "3 c", "4 d"]);
    mirror.apply(&[put("s", 2, "email", "a"), snapshot("s", "end")]);
    mirror.expect("s", "in_sync", &["1 B", "2 a", "4 d"]);
}

fn a_bad_row_is_reported_until_it_is_repaired(database: &Database) {
    database.run("CREATE TABLE r (id int PRIMARY KEY, n int CHECK (n > 0))");
    let mut mirror = Mirror::new(database, true, &[("r", "!id:integer n:integer")]);
    mirror.apply(&[put("r", 1, "n", 1), put("r", 1, "n", 0), put("r", 2, "n", 0), put("r", 3, "n", 3)]);
    mirror.expect("r", "stale 2 rows are wrong", &["1 1", "3 3"]);
    mirror.apply(&[delete("r", 1), put("r", 2, "n", 2)]);
    mirror.expect("r", "in_sync", &["2 2", "3 3"]);
    mirror.catalog["hstream"]["continue"] = json!(false);
    let outcome = mirror.setup.write(&mirror.catalog, &text(&[put("r", 4, "n", 0), commit(1)]));
    assert!(outcome.failure().0.contains("on_table_error"));
}

fn a_created_table_follows_migrations(database: &Database) {
    let mut mirror = Mirror::new(database, true, &[("m", "!id:integer total:text old:uuid")]);
    mirror.apply(&[put("m", 1, "total", "5")]);
    mirror.migrate("m", "!id:bigint amount:integer -");
    mirror.expect("m", "in_sync", &["1 5"]);
    mirror.migrate("m", "- !amount:integer - tags:integer[]");
    assert_eq!(database.rows("SELECT amount + 1 FROM m WHERE tags IS NULL"), ["6"]);
    database.run("DROP TABLE m");
    assert_eq!(*failed_since(&mirror.apply(&[])), Value::Null);
    mirror.expect("m", "failed the table was dropped", &[]);
}

fn a_failed_table_waits_while_others_continue(database: &Database) {
    let mut mirror = Mirror::new(database, true, &[("f", "!id:integer n:integer"), ("g", "!id:integer")]);
    database.run("CREATE VIEW v AS SELECT n FROM f");
    mirror.migrate("f", "!id:integer");
    let outcome = mirror.apply(&[put("g", 1, "id", 1), commit(1), resume("f"), put("f", 1, "id", 1)]);
    assert_eq!(*failed_since(&outcome), commit(0)["state"]);
    mirror.expect("f", "failed cannot follow the source with ALTER TABLE", &[]);
    mirror.expect("g", "in_sync", &["1"]);
    database.run("DROP VIEW v");
    let caught_up =
        json!({"type": "TABLE", "table": {"stream_descriptor": {"name": "f"}, "state": "in_sync"}});
    mirror.apply(&[resume("f"), put("f", 1, "id", 1), caught_up]);
    mirror.expect("f", "in_sync", &["1"]);
}

fn no_value_differs_silently(database: &Database) {
    database.run(
        "CREATE TABLE d (id int PRIMARY KEY, n int GENERATED ALWAYS AS IDENTITY, g int GENERATED ALWAYS AS (id) STORED);
         CREATE TABLE w (id real PRIMARY KEY, t text)",
    );
    let mut mirror =
        Mirror::new(database, true, &[("d", "!id:integer n:integer"), ("w", "!id:integer t:text")]);
    mirror.migrate("d", "!id:integer n:integer g:integer");
    let outcome = mirror.apply(&[
        put("d", 1, "n", 1),
        commit(1),
        put("d", 1, "n", 3),
        put("d", 1, "g", 77),
        put("w", 1, "t", "\0"),
    ]);
    mirror.expect("d", "in_sync", &["1 3 77"]);
    mirror.expect("w", "stale 1 row is wrong", &["1 \u{fffd}"]);
    assert!(outcome.text.contains("is real and may round"));
}

fn a_table_waits_for_a_lock_a_label_or_a_partition(database: &Database) {
    database.run(
        "CREATE TYPE mood AS ENUM (); CREATE TABLE e (id int PRIMARY KEY, m mood);
         CREATE TABLE p (id int PRIMARY KEY) PARTITION BY RANGE (id)",
    );
    let mut mirror = Mirror::new(
        database,
        true,
        &[("l", "!id:integer"), ("e", "!id:integer m:mood"), ("p", "!id:integer")],
    );
    let address = format!("host=127.0.0.1 port={} user=tester dbname=postgres", mirror.setup.config["port"]);
    let mut reader = postgres::Client::connect(&address, postgres::NoTls).unwrap();
    reader.batch_execute("BEGIN; SELECT FROM l").unwrap();
    mirror.migrate("l", "!id:bigint");
    mirror.apply(&[put("e", 1, "m", "glad"), put("p", 1, "id", 1)]);
    mirror.expect("l", "failed another session", &[]);
    mirror.expect("e", r#"failed the table "public"."e" lacks a label of the enum mood"#, &[]);
    mirror.expect("p", r#"failed the table "public"."p" has no partition"#, &[]);
}

fn the_captured_table_is_never_written(database: &Database) {
    database.run("CREATE TABLE o (id int PRIMARY KEY); CREATE PUBLICATION captured FOR TABLE o");
    let mut mirror = Mirror::new(database, true, &[("o", "!id:integer")]);
    let oid = database.rows("SELECT 'o'::regclass::oid").remove(0);
    mirror.catalog["streams"][0]["stream"]["json_schema"]["hstream_source"]["table_id"] = json!(oid);
    // Without a slot, the database is a clone.
    mirror.apply(&[put("o", 1, "id", 1)]);
    database.run("SELECT pg_create_logical_replication_slot('captured', 'pgoutput')");
    mirror.apply(&[truncate("o")]);
    mirror.expect("o", r#"failed "public"."o" is the table that the source captures"#, &["1"]);
}

fn two_names_never_share_a_table(database: &Database) {
    database.run("CREATE TABLE t (id int PRIMARY KEY, n int); CREATE VIEW of_t AS SELECT n FROM t");
    let mut mirror = Mirror::new(database, true, &[("t", "!id:integer n:integer"), ("T", "!id:integer")]);
    mirror.apply(&[put("t", 1, "n", 1), truncate("T")]);
    // The first one keeps the table while it has failed.
    mirror.migrate("t", "!id:integer");
    mirror.apply(&[resume("T"), truncate("T")]);
    mirror.expect("T", "failed the tables t and T both lead to", &["1 1"]);
}

fn new_columns_are_filled_and_missing_ones_reported(database: &Database) {
    let mut mirror = Mirror::new(database, true, &[("n", "!id:integer")]);
    mirror.apply(&[put("n", 1, "id", 1)]);
    database.run("ALTER TABLE n ADD early int");
    let mut later = table("n", "!id:integer early:integer note:text");
    let schema = &mut later["stream"]["json_schema"];
    for (column, fill) in [("early", "7"), ("note", r#""it's\\""#)] {
        schema["properties"]["value"]["properties"][column]["hstream_source"]["fill"] = json!(fill);
    }
    schema["hstream_source"] =
        json!({"system": "postgresql", "in_place": true, "missing_columns": ["twice"]});
    mirror.apply(&[json!({"type": "CATALOG", "catalog": {"streams": [later]}})]);
    mirror.catalog["streams"][0] = later;
    mirror.expect("n", "stale it lacks the values of column twice", &[r"1 7 it's\"]);
    let stored = if matches!(database, Database::Postgres(_)) { "STORED" } else { "" };
    database.run(&format!(
        "ALTER TABLE n ADD twice int GENERATED ALWAYS AS (id * 2) {stored}; UPDATE n SET early = 8"
    ));
    mirror.apply(&[]);
    mirror.expect("n", "in_sync", &[r"1 8 it's\ 2"]);
}

fn a_table_has_one_mirror_until_that_is_known_to_be_dropped(database: &Database) {
    Mirror::new(database, true, &[("u", "!id:integer")]).apply(&[put("u", 1, "id", 1)]);
    let mut second = Mirror::new(database, true, &[("second", "!id:integer"), ("u", "!id:integer")]);
    assert!(second.setup.run_check(Some(&second.catalog)).text.contains("belongs to the mirror u"));
    let replace = [resume("u"), truncate("u"), put("u", 2, "id", 2)];
    // The owner exists, is of another cluster, or is newer than the list.
    for peers in [json!({"ids": ["u"], "time_ms": 1}), json!({"cluster": "other", "time_ms": 1}), json!({})] {
        second.catalog["hstream_mirrors"] = peers;
        assert_eq!(*failed_since(&second.apply(&replace)), Value::Null);
        assert_eq!(database.rows("SELECT id FROM u"), ["1"]);
    }
    second.catalog["hstream_mirrors"] = json!({"time_ms": 1});
    second.apply(&replace);
    assert_eq!(database.rows("SELECT id FROM u"), ["2"]);
    assert_eq!(database.rows("SELECT connector FROM _hstream_tables WHERE table_name = 'u'"), ["second"]);
}

fn a_takeover_marks_the_other_tables_of_the_dropped_mirror(database: &Database) {
    let first = Mirror::new(database, true, &[("kept", "!id:integer"), ("taken", "!id:integer")]);
    let mut second = Mirror::new(database, true, &[("taken", "!id:integer")]);
    second.catalog["hstream_mirrors"] = json!({"time_ms": 1});
    second.apply(&[resume("taken")]);
    first.expect("kept", "failed its mirror was dropped", &[]);
}

fn a_recreated_column_erases_nothing_and_is_not_in_sync(database: &Database) {
    let mut mirror = Mirror::new(database, true, &[("h", "!id:integer a:text b:text")]);
    mirror.apply(&[put("h", 1, "a", "one"), put("h", 2, "a", "two")]);
    database.run("ALTER TABLE h RENAME a TO x; ALTER TABLE h DROP b");
    mirror.apply(&[]);
    assert_eq!(database.rows("SELECT state FROM _hstream_tables WHERE table_name = 'h'"), ["stale"]);
    mirror.migrate("h", "!id:integer x:text");
    mirror.expect("h", "in_sync", &["1 one", "2 two"]);
    // A row changes between the two renames.
    database.run("ALTER TABLE h RENAME x TO y");
    mirror.apply(&[put("h", 2, "x", "new")]);
    mirror.migrate("h", "!id:integer y:text");
    mirror.expect("h", r#"stale the column "y""#, &["1 one", "2 new"]);
    mirror.apply(&[snapshot("h", "begin"), put("h", 1, "y", "one"), snapshot("h", "end")]);
    mirror.expect("h", "in_sync", &["1 one"]);
}

fn as_a_replica(database: &Database) {
    a_recreated_column_erases_nothing_and_is_not_in_sync(database);
    a_takeover_marks_the_other_tables_of_the_dropped_mirror(database);
    new_columns_are_filled_and_missing_ones_reported(database);
    a_table_has_one_mirror_until_that_is_known_to_be_dropped(database);
    two_names_never_share_a_table(database);
    foreign_keys_hold_and_never_cascade(database, true);
    a_snapshot_survives_restarts_and_moves_unique_values(database, true);
    a_bad_row_is_reported_until_it_is_repaired(database);
    a_created_table_follows_migrations(database);
    a_failed_table_waits_while_others_continue(database);
}

#[test]
fn in_postgresql() {
    let database = Database::postgres_without_passwords();
    as_a_replica(&database);
    no_value_differs_silently(&database);
    the_captured_table_is_never_written(&database);
    a_table_waits_for_a_lock_a_label_or_a_partition(&database);
    let types = "SELECT atttypid::regtype::text FROM pg_attribute WHERE attrelid = 'm'::regclass AND attnum > 0 ORDER BY attnum";
    assert_eq!(database.rows(types), ["integer", "integer[]"]);
}

#[test]
fn in_sqlite() {
    as_a_replica(&Database::sqlite());
}

#[test]
fn in_postgresql_with_enforced_foreign_keys() {
    let database = Database::postgres_without_passwords();
    database.run("GRANT CREATE ON SCHEMA public TO writer");
    foreign_keys_hold_and_never_cascade(&database, false);
    a_snapshot_survives_restarts_and_moves_unique_values(&database, false);

    database.run(
        "CREATE TABLE x (id int PRIMARY KEY, y int NOT NULL); CREATE TABLE y (id int PRIMARY KEY, x int NOT NULL REFERENCES x ON DELETE CASCADE);
         ALTER TABLE x ADD FOREIGN KEY (y) REFERENCES y INITIALLY DEFERRED;
         CREATE TABLE z (id int PRIMARY KEY, x int REFERENCES x);
         CREATE TRIGGER quiet BEFORE UPDATE ON z FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()",
    );
    let mut mirror = Mirror::new(
        &database,
        false,
        &[("x", "!id:integer y:integer"), ("y", "!id:integer x:integer"), ("z", "!id:integer x:integer")],
    );
    let checked = mirror.setup.run_check(Some(&mirror.catalog)).text;
    assert!(checked.contains("form a cycle") && checked.contains("x_y_fkey"), "{checked}");
    mirror.apply(&[put("x", 1, "y", 1), put("y", 1, "x", 1), put("x", 9, "y", 9), put("y", 9, "x", 9)]);
    mirror.apply(&[delete("x", 9), delete("y", 9)]);
    mirror.expect("y", "in_sync", &["1 1"]);
    assert!(mirror.apply(&[delete("y", 1)]).text.contains("quiet on"));
    mirror.expect("y", "stale rows that the source no longer has", &["1 1"]);
    mirror.apply(&[put("z", 1, "x", 1)]);
    mirror.expect("z", "stale triggers may have altered rows", &["1 1"]);
    // Only an owner may add the column.
    mirror.migrate("x", "!id:integer y:integer z:text");
    mirror.apply(&[put("x", 2, "y", 1), put("y", 2, "x", 2), put("z", 2, "x", 2)]);
    mirror.expect("y", "stale 1 row is wrong", &["1 1"]);
    mirror.expect("z", "failed its rows refer to rows that the table \"x\"", &["1 1"]);
}
