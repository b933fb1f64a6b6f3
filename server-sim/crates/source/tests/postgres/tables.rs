//! Tables that come, fail and go while the others continue.

use super::database::{Database, ITEMS, assert_mentions, server};
use crate::support::Connector;
use serde_json::json;

fn of_pattern(database: &Database) -> Connector {
    let mut connector = database.connector("");
    (connector.config["table_pattern"], connector.isolates_tables) = (json!("public.*"), true);
    connector
}

#[test]
fn a_pattern_follows_the_schema() {
    let database = Database::new(&format!(
        "{ITEMS}; CREATE TABLE keyless (n int); CREATE TABLE tmp_a (id int PRIMARY KEY); CREATE VIEW seen AS SELECT 1;
         CREATE TABLE _hstream_tables (id int PRIMARY KEY); CREATE TABLE users (pin text, id int PRIMARY KEY);
         INSERT INTO users VALUES ('1234', 1); INSERT INTO keyless VALUES (1)"
    ));
    let mut connector = of_pattern(&database);
    (connector.config["exclude_tables"], connector.config["omit_columns"]) = (json!("tmp_*"), json!("*.pin"));
    assert_eq!(connector.check(), None);
    let mut run = connector.start();
    assert_mentions(&run.until_condition("keyless", "skipped"), &["ADD PRIMARY KEY"]);
    run.until_condition("users", "in_sync");
    assert_eq!(database.published_tables(), ["items", "users"]);
    database.run(
        "INSERT INTO users VALUES ('5678', 2); ALTER TABLE users RENAME TO people; ALTER TABLE keyless ADD PRIMARY KEY (n);
         INSERT INTO items VALUES (2, 'last'); DROP TABLE items",
    );
    run.until_condition("items", "dropped");
    assert_eq!(run.store.rows("items").len(), 2);
    run.until_condition("users", "dropped");
    database.await_equal(&mut run, "keyless");
    database.run("INSERT INTO people VALUES ('0000', 3)");
    run.until_rows("people", &database.rows("(SELECT id FROM people)"));
    assert_eq!(run.store.rows("users"), [json!({"id": 1}), json!({"id": 2})]);
}

#[test]
fn parents_are_read_first_and_declared_with_their_types() {
    let database = Database::new(
        "CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN code AS varchar(3);
         CREATE TABLE parent (id int PRIMARY KEY, moods mood[], code code); INSERT INTO parent VALUES (1);
         CREATE TABLE child (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF child DEFAULT;
         ALTER TABLE part ADD CONSTRAINT link FOREIGN KEY (id) REFERENCES parent; INSERT INTO child VALUES (1)",
    );
    let mut connector = of_pattern(&database);
    let mut run = connector.start();
    let columns = &run.catalog()["json_schema"]["properties"]["value"]["properties"];
    let expected = [
        json!({"id": 1, "type": "integer", "not_null": true}),
        json!({"id": 2, "type": "public.mood[]", "base_type": "text[]"}),
        json!({"id": 3, "type": "public.code", "base_type": "character varying(3)"}),
    ];
    assert_eq!(["id", "moods", "code"].map(|name| columns[name]["hstream_source"].clone()), expected);
    run.row();
    assert_eq!(
        run.catalog()["json_schema"]["hstream_source"]["foreign_keys"],
        json!([{"name": "link", "columns": ["id"], "parent": {"name": "parent"}, "parent_columns": ["id"]}])
    );
}

#[test]
fn a_failed_table_stops_no_other_and_is_read_again_when_repaired() {
    let database = Database::with_options(
        "ENCODING SQL_ASCII LOCALE 'C'",
        &format!(
            r"{ITEMS}; CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); INSERT INTO a VALUES (1);
              CREATE TABLE c (id text PRIMARY KEY); INSERT INTO c VALUES (E'\xff')"
        ),
    );
    let mut connector = database.connector("a,b,c,items");
    assert_mentions(&connector.read_to_end().unwrap_err().message, &["public.c", "on_table_error"]);
    connector.isolates_tables = true;
    let mut run = connector.start();
    assert_mentions(&run.until_condition("c", "failed"), &["UTF-8"]);
    database.run("ALTER TABLE a DROP CONSTRAINT a_pkey; DROP TABLE b");
    assert_mentions(&run.until_condition("a", "failed"), &["no primary key"]);
    assert_mentions(&run.until_condition("b", "failed"), &["has no table public.b"]);
    database.run("UPDATE a SET id = 2; UPDATE items SET name = 'b'; TRUNCATE c");
    database.await_equal(&mut run, "items");
    drop(run);

    let mut run = connector.start();
    run.state();
    database.run("ALTER TABLE a ADD PRIMARY KEY (id); CREATE TABLE b (code text PRIMARY KEY); INSERT INTO b VALUES ('x')");
    for table in ["a", "b", "c"] {
        run.until_condition(table, "in_sync");
        database.await_equal(&mut run, table);
    }
}

#[test]
fn changes_flow_while_a_snapshot_waits_for_an_open_transaction() {
    let server = server(&[]);
    let database = Database::on(&server, &format!("{ITEMS}; CREATE TABLE later (id int PRIMARY KEY)"));
    let mut connector = database.connector("items");
    connector.read_to_end().unwrap();
    let mut open = database.session();
    open.batch_execute("BEGIN; INSERT INTO later VALUES (1)").unwrap();
    connector.config["tables"] = json!("items,later");
    let mut run = connector.start();
    assert_mentions(&run.until_condition("later", "copying"), &["transactions that are open"]);
    run.until("the wait", |_| !database.run("SELECT 1 FROM pg_locks WHERE NOT granted").is_empty());
    database.run("UPDATE items SET name = 'b'; INSERT INTO later VALUES (2)");
    database.await_equal(&mut run, "items");
    open.batch_execute("COMMIT").unwrap();
    database.run("INSERT INTO later VALUES (3)");
    database.await_equal(&mut run, "later");
}

#[test]
fn with_one_wal_sender_a_snapshot_takes_a_new_run() {
    let server = server(&["max_wal_senders=1"]);
    let database = Database::on(&server, ITEMS);
    let mut connector = of_pattern(&database);
    let mut run = connector.start();
    run.until_condition("items", "in_sync");
    database.run("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)");
    assert_eq!(run.end().unwrap_err().kind, "transient_error");
    database.await_equal(&mut connector.start(), "later");
}

#[test]
fn a_renamed_column_stays_omitted() {
    let database = Database::new("SELECT 1");
    crate::support::renaming::check(
        of_pattern(&database),
        |sql| {
            database.run(sql);
        },
        "ALTER TABLE t RENAME TO u",
    );
}
