//! Migrations that change rows without logging them, and those that are harmless.

use super::database::{Database, ITEMS, assert_mentions, snapshots};
use crate::support::Connector;
use serde_json::{Value, json};

/// `$` stands for the name of a case's table.
const PLAIN: &str = "
    CREATE TYPE $_mood AS ENUM ('ok'); CREATE TABLE $ (id int PRIMARY KEY, n int, v varchar(5), at timestamp, mood $_mood);
    INSERT INTO $ VALUES (1, 1, 'a', '2026-01-05', 'ok'), (2, 2, 'b', NULL, NULL); ALTER TABLE $ ADD d int DEFAULT 7";
const PARTED: &str = "
    CREATE TABLE $ (id int PRIMARY KEY, n int) PARTITION BY LIST (id); CREATE TABLE $_1 PARTITION OF $ FOR VALUES IN (1);
    CREATE TABLE $_2 PARTITION OF $ FOR VALUES IN (2); INSERT INTO $ VALUES (1, 1), (2, 2)";
const HASHED: &str =
    r#"CREATE TABLE $ ("Name" text, day date, PRIMARY KEY ("Name", day)) PARTITION BY HASH (day, "Name")"#;

/// Captures a table for each case, and runs each statement of its migration while the source is stopped.
fn migrated(database: &Database, cases: &[(&str, &str)]) -> Connector {
    let names: Vec<String> = (0..cases.len()).map(|case| format!("t{case}")).collect();
    for (name, (creation, _)) in names.iter().zip(cases) {
        database.run(&creation.replace('$', name));
    }
    let mut connector = database.connector(&names.join(","));
    database.await_saved(&mut connector.start());
    for (name, (_, migration)) in names.iter().zip(cases) {
        migration.split(';').for_each(|sql| drop(database.run(&sql.replace('$', name))));
    }
    connector
}

#[test]
fn a_table_is_stale_until_a_snapshot_repairs_it() {
    let cases = [
        (PLAIN, "ALTER TABLE $ RENAME n TO m", r#""n" of public.$ was renamed to "m""#),
        (
            PLAIN,
            "ALTER TABLE $ RENAME n TO m; UPDATE $ SET m = 5; ALTER TABLE $ RENAME m TO n",
            r#""m" of public.$"#,
        ),
        (PLAIN, "ALTER TABLE $ DROP d, ADD d int", r#""d" of public.$ was dropped"#),
        (
            PLAIN,
            "ALTER TABLE $ ALTER n TYPE int USING n * 100; ALTER TABLE $ ALTER n SET NOT NULL; VACUUM FULL $",
            r#""n" of"#,
        ),
        (PLAIN, "ALTER TABLE $ ALTER d TYPE int USING d * 100", r#""d" of public.$ was altered"#),
        (PLAIN, "ALTER TABLE $ ADD c text DEFAULT 'EUR'", r#""c" of public.$ was added"#),
        (
            PLAIN,
            "ALTER TABLE $ ADD c int DEFAULT 1; ALTER TABLE $ ALTER c DROP DEFAULT; VACUUM FULL $",
            r#""c" of"#,
        ),
        (PLAIN, "ALTER TABLE $ ADD c int GENERATED ALWAYS AS IDENTITY", r#""c" of public.$ was added"#),
        (
            PLAIN,
            "SET TimeZone = UTC; ALTER TABLE $ ALTER at TYPE timestamptz; UPDATE $ SET at = NULL",
            "another type",
        ),
        (PLAIN, "ALTER TYPE $_mood RENAME VALUE 'ok' TO 'fine'", r#""mood" of public.$ has a renamed"#),
        (PARTED, "ALTER TABLE $ ADD c int DEFAULT 1", r#""c" of public.$ was added"#),
        (PARTED, "ALTER TABLE $ ALTER n TYPE int USING 9", r#""n" of public.$ was altered"#),
        (PARTED, "DROP TABLE $_1", "public.$_1 of public.$ was dropped"),
        (PARTED, "TRUNCATE $_1; VACUUM $_2", "public.$_1 of public.$ was truncated"),
        (PARTED, "TRUNCATE $_1, $_2", "the partitions of public.$ were truncated"),
        (
            PARTED,
            "CREATE TABLE $_3 (LIKE $); INSERT INTO $_3 VALUES (3); ALTER TABLE $ ATTACH PARTITION $_3 DEFAULT",
            "$_3",
        ),
        (
            PARTED,
            "BEGIN; CREATE TABLE $_3 (LIKE $); SAVEPOINT s; INSERT INTO $_3 VALUES (3), (4); RELEASE s;
             ALTER TABLE $ ATTACH PARTITION $_3 DEFAULT; INSERT INTO $ VALUES (5); COMMIT",
            "public.$_3 of public.$ had 3 rows, but the log accounts for 1",
        ),
        (
            PARTED,
            "CREATE UNLOGGED TABLE $_3 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3); ALTER TABLE $_3 SET LOGGED",
            "public.$_3 of public.$ is new, and was",
        ),
        (
            PARTED,
            "CREATE TABLE $_3 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3); TRUNCATE $_3",
            "public.$_3 of public.$ had 0 rows, but the log accounts for 1",
        ),
        (
            PARTED,
            "BEGIN; CREATE TABLE $_3 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3), (4); TRUNCATE $_3;
             INSERT INTO $ VALUES (3); COMMIT",
            "public.$_3 of public.$ had 1 rows, but the log accounts for 3",
        ),
        (
            PARTED,
            "BEGIN; TRUNCATE $; ALTER TABLE $_1 SET UNLOGGED; INSERT INTO $ VALUES (1), (2);
             ALTER TABLE $_1 SET LOGGED; COMMIT",
            "public.$_1 of public.$ had 1 rows, but the log accounts for 0",
        ),
    ];
    let database = Database::new("");
    let mut connector = migrated(&database, &cases.map(|(creation, migration, _)| (creation, migration)));
    let mut run = connector.start();
    for (case, (.., reason)) in cases.iter().enumerate() {
        let name = format!("t{case}");
        assert_mentions(
            &run.until_condition(&name, "stale"),
            &[&reason.replace('$', &name), "on_schema_change"],
        );
    }
    database.await_saved(&mut run);
    drop(run);

    connector.config["on_schema_change"] = json!("snapshot");
    let mut run = connector.start();
    for name in (0..cases.len()).map(|case| format!("t{case}")) {
        run.until_condition(&name, "in_sync");
        database.await_equal(&mut run, &name);
    }
    drop(run);
    assert_eq!(snapshots(&connector, "t0"), 2);
}

#[test]
fn harmless_statements_raise_no_alarm() {
    let server = super::database::server(&[]);
    let database = Database::on(&server, "");
    let unused = format!("{PARTED}; CREATE TABLE $_3 PARTITION OF $ DEFAULT");
    let with_default =
        format!("{PARTED}; CREATE TABLE $_0 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3), (4)");
    let cases = [
        (
            PLAIN,
            "CREATE INDEX ON $ (n); ANALYZE $; GRANT SELECT (n) ON $ TO PUBLIC; ALTER TYPE $_mood ADD VALUE 'a' BEFORE 'ok'",
        ),
        (PLAIN, "UPDATE $ SET n = 3; ALTER TABLE $ ADD c text; UPDATE $ SET c = 'x'; VACUUM FULL $"),
        (PLAIN, "ALTER TABLE $ ADD c int; ALTER TABLE $ ALTER c SET DEFAULT 1; UPDATE $ SET c = 2"),
        (
            PLAIN,
            "ALTER TABLE $ ALTER v TYPE text, ALTER n SET NOT NULL, ALTER d SET DEFAULT 8; CLUSTER $ USING $_pkey",
        ),
        (PLAIN, "TRUNCATE $; INSERT INTO $ VALUES (3)"),
        (PARTED, "CREATE TABLE $_3 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3, 3)"),
        (
            PARTED,
            "CREATE TABLE $_3 (LIKE $); ALTER TABLE $ ATTACH PARTITION $_3 DEFAULT; DELETE FROM $ WHERE id = 1;
             INSERT INTO $ SELECT generate_series(3, 20000); UPDATE $ SET id = 1 WHERE id = 3; DELETE FROM $ WHERE id = 4",
        ),
        (
            &with_default,
            "BEGIN; CREATE TEMP TABLE $_moved AS TABLE $_0; DELETE FROM $_0; CREATE TABLE $_3 PARTITION OF $ FOR VALUES IN (3);
             SAVEPOINT s; INSERT INTO $ TABLE $_moved; COMMIT",
        ),
        (PARTED, "CREATE UNLOGGED TABLE $_3 PARTITION OF $ DEFAULT; ALTER TABLE $_3 SET LOGGED"),
        (HASHED, r"CREATE TABLE $_1 PARTITION OF $ FOR VALUES WITH (MODULUS 1, REMAINDER 0); INSERT INTO $ VALUES ('it''s \', now())"),
        (PARTED, "TRUNCATE $; INSERT INTO $ VALUES (1, 5); TRUNCATE $; INSERT INTO $ VALUES (2, 5)"),
        (if database.version() >= 14 { &unused } else { PARTED }, "VACUUM FULL $"),
    ];
    let mut connector = migrated(&database, &cases);
    let mut run = connector.start();
    run.state();
    database.await_saved(&mut run);
    for name in (0..cases.len()).map(|case| format!("t{case}")) {
        run.until(&name, |store| store.condition(&name).0 != "catching_up");
        assert_eq!(run.store.condition(&name), ("in_sync", ""));
        database.await_equal(&mut run, &name);
    }
}

#[test]
fn partitions_that_are_added_under_writes_raise_no_alarm() {
    let database = Database::new(
        "CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE SEQUENCE ids;
         CREATE TABLE events_0 PARTITION OF events FOR VALUES FROM (0) TO (100)",
    );
    let mut connector = database.connector("events");
    let mut run = connector.start();
    run.until_condition("events", "in_sync");
    database.run("SET synchronous_commit = off");
    for first in (100..1000).step_by(100) {
        let end = first + 100;
        database.run(&format!(
            "CREATE TABLE events_{first} PARTITION OF events FOR VALUES FROM ({first}) TO ({end})"
        ));
        for id in first..end {
            database
                .run(&format!("INSERT INTO events VALUES ({id}); DELETE FROM events WHERE id = {id} / 2"));
            if id % 25 == 0 {
                run.poll();
            }
        }
        // The next run continues the comparisons of this one.
        if first == 500 {
            run.state();
            drop(run);
            run = connector.start();
        }
    }
    database.await_equal(&mut run, "events");
    database.await_saved(&mut run);
    run.until("the comparisons", |store| store.condition("events").0 != "catching_up");
    assert_eq!(run.store.condition("events"), ("in_sync", ""));
}

#[test]
fn a_loaded_partition_raises_no_alarm_while_the_next_one_is_created() {
    let server = super::database::server(&[]);
    let database = Database::on(&server, &PARTED.replace('$', "t"));
    let mut connector = database.connector("t");
    connector.config["purpose"] = json!("copy");
    let mut run = connector.start();
    database.await_saved(&mut run);
    let mut loader = database.session();
    let load = |id: u32| {
        format!("BEGIN; CREATE TABLE t_{id} PARTITION OF t FOR VALUES IN ({id}); INSERT INTO t VALUES ({id})")
    };
    loader.batch_execute(&format!("{}; COMMIT; {}", load(3), load(4))).unwrap();
    // The source's other questions give way after a second.
    let has_waited = "SELECT count(*) > 0 FROM pg_stat_activity
        WHERE wait_event_type = 'Lock' AND query LIKE '%constraintdef%' AND query_start < now() - interval '2 s'";
    run.until("the wait for the lock", |store| {
        let is_compared = store.rows("t").len() == 3 && store.condition("t").0 == "in_sync";
        is_compared || database.run(has_waited) == ["t"]
    });
    loader.batch_execute("COMMIT").unwrap();
    database.await_equal(&mut run, "t");
    run.until_condition("t", "in_sync");
    drop(run);
    assert_eq!(snapshots(&connector, "t"), 1);
}

#[test]
fn a_table_that_a_publication_does_not_list_is_stale_after_an_unlogged_load() {
    let cases = [
        ("ALTER TABLE $ SET UNLOGGED; INSERT INTO $ VALUES (3); ALTER TABLE $ SET LOGGED", "stale"),
        (
            "TRUNCATE $; ALTER TABLE $ SET UNLOGGED; INSERT INTO $ VALUES (3); ALTER TABLE $ SET LOGGED",
            "stale",
        ),
        ("INSERT INTO $ VALUES (3); TRUNCATE $; INSERT INTO $ VALUES (4), (5)", "in_sync"),
        ("CLUSTER $ USING $_pkey", "in_sync"),
    ];
    let server = super::database::server(&[]);
    let database = Database::on(&server, "CREATE PUBLICATION everything FOR ALL TABLES");
    let names = Vec::from_iter((0..cases.len()).map(|case| format!("t{case}")));
    for name in &names {
        database.run(&PLAIN.replace('$', name));
    }
    let mut connector = database.connector(&names.join(","));
    connector.config["publication"] = json!("everything");
    let mut run = connector.start();
    database.await_saved(&mut run);
    for (name, (load, _)) in names.iter().zip(cases) {
        database.run(&load.replace('$', name));
    }
    run.until_condition("t0", "stale");
    run.until_condition("t1", "stale");
    database.await_saved(&mut run);
    for (name, (load, expected)) in names.iter().zip(cases) {
        run.until(load, |store| store.condition(name).0 != "catching_up");
        assert_eq!(run.store.condition(name).0, expected, "{load}");
    }
}

#[test]
fn a_migration_is_reported_before_its_first_record_and_also_without_one() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.config["on_schema_change"] = json!("snapshot");
    let mut run = connector.start();
    run.until_condition("items", "in_sync");
    database
        .run("ALTER TABLE items ALTER name TYPE text USING upper(name); INSERT INTO items VALUES (2, 'B')");
    run.message("the insertion", |message| message["record"]["op"] == "insert");
    assert_eq!(run.store.condition("items").0, "stale");
    database.await_equal(&mut run, "items");
    database.run("ALTER TABLE items RENAME name TO title");
    database.await_equal(&mut run, "items");
}

#[test]
fn declarations_follow_the_log_and_keep_the_id_of_a_renamed_column() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    database.run("UPDATE items SET name = 'b'");
    database.run("ALTER TABLE items RENAME name TO title; ALTER TABLE items ADD name text");
    let ids = |entry: Value| {
        ["name", "title"].map(|name| {
            entry["json_schema"]["properties"]["value"]["properties"][name]["hstream_source"]["id"].as_u64()
        })
    };
    let mut run = connector.start();
    assert_eq!(ids(run.catalog()), [Some(2), None]);
    assert_eq!(run.row()["name"], "b");
    assert_eq!(ids(run.catalog()), [Some(3), Some(2)]);
}

#[test]
fn a_state_of_0_7_continues_without_a_snapshot() {
    let database = Database::new(ITEMS);
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    let state = &mut connector.store.state.as_mut().unwrap()["global"]["stream_states"][0]["stream_state"];
    state.as_object_mut().unwrap().remove("shape").unwrap();
    connector.config["on_schema_change"] = json!("snapshot");
    database.run("UPDATE items SET name = 'b'");
    database.assert_caught_up(&mut connector, "items");
    assert_eq!(snapshots(&connector, "items"), 1);
    database.run("ALTER TABLE items DROP name");
    database.assert_caught_up(&mut connector, "items");
}
