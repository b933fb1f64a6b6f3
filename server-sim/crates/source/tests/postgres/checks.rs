//! Names, and the problems that `check` reports.

use super::database::{Database, ITEMS, assert_mentions, server};
use serde_json::json;

#[test]
fn check_names_every_missing_setting_and_grant_at_once() {
    let server = server(&["wal_level=replica", "max_replication_slots=0", "max_wal_senders=0"]);
    let database = Database::on(
        &server,
        "CREATE SCHEMA sales; CREATE TABLE sales.orders (id int); ALTER TABLE sales.orders ENABLE ROW LEVEL SECURITY;
         CREATE ROLE guest LOGIN PASSWORD 'word'",
    );
    let mut connector = database.connector("sales.orders, missing");
    connector.config["user"] = json!("guest");
    let remedies = [
        "ALTER SYSTEM SET wal_level = logical",
        "ALTER SYSTEM SET max_replication_slots = 2",
        "ALTER SYSTEM SET max_wal_senders = 2",
        "ALTER ROLE \"guest\" REPLICATION",
        "has no table public.missing",
        "ALTER TABLE sales.orders ADD PRIMARY KEY",
        "GRANT USAGE ON SCHEMA \"sales\" TO \"guest\"",
        "GRANT SELECT ON sales.orders TO \"guest\"",
        "ALTER ROLE \"guest\" BYPASSRLS",
        "GRANT CREATE ON DATABASE \"postgres\" TO \"guest\"",
        "ALTER TABLE sales.orders OWNER TO \"guest\"",
    ];
    assert_mentions(&connector.check().unwrap(), &remedies);
    connector.config["user"] = json!("outcast");
    assert_mentions(&connector.check().unwrap(), &["add the line `host \"postgres\" \"outcast\""]);
}

#[test]
fn the_documented_grants_suffice() {
    let database = Database::new(ITEMS);
    database.run(&format!(
        "CREATE ROLE capture LOGIN REPLICATION PASSWORD 'word'; GRANT CREATE ON DATABASE {} TO capture;
         CREATE ROLE application; ALTER TABLE items OWNER TO application; GRANT application TO capture",
        database.name
    ));
    let mut connector = database.connector("items");
    connector.config["user"] = json!("capture");
    assert_eq!(connector.check(), None);
    assert!(database.slots("slot_name").is_empty() && database.published_tables().is_empty());
    let mut successor = connector.successor();
    let mut run = connector.start();
    database.await_equal(&mut run, "items");
    database.run("UPDATE items SET name = 'b'");
    database.await_equal(&mut run, "items");
    successor.store.state = run.store.state.clone();
    assert!(successor.status().unwrap()["retained_bytes"].is_u64());
    successor.cleanup().unwrap();
    assert!(database.slots("slot_name").is_empty() && database.published_tables().is_empty());
}

#[test]
fn a_table_without_a_usable_identity_is_never_published() {
    let database = Database::new(&format!(
        "{ITEMS}; CREATE TABLE keyless (n int); CREATE VIEW seen AS SELECT 1;
         CREATE UNLOGGED TABLE fleeting (id int PRIMARY KEY); CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE);
         CREATE TABLE nameless (id int PRIMARY KEY); ALTER TABLE nameless REPLICA IDENTITY NOTHING;
         CREATE TABLE indexed (id int PRIMARY KEY, code int NOT NULL UNIQUE);
         ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_code_key;
         CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY LIST (id);
         CREATE TABLE part PARTITION OF parted DEFAULT; ALTER TABLE part REPLICA IDENTITY NOTHING"
    ));
    for (table, remedy) in [
        ("keyless", "public.keyless has no primary key"),
        ("seen", "public.seen is a view"),
        ("fleeting", "ALTER TABLE public.fleeting SET LOGGED"),
        ("deferred", "public.deferred is deferrable"),
        ("nameless", "ALTER TABLE public.nameless REPLICA IDENTITY DEFAULT"),
        ("indexed", "ALTER TABLE public.indexed REPLICA IDENTITY DEFAULT"),
        ("parted", "ALTER TABLE public.part REPLICA IDENTITY DEFAULT"),
    ] {
        let failed = database.connector(&format!("items,{table}")).read_to_end().unwrap_err();
        assert_eq!(failed.kind, "config_error");
        assert_mentions(&failed.message, &[remedy]);
    }
    assert!(database.slots("slot_name").is_empty());
    assert!(database.run("SELECT pubname FROM pg_publication").is_empty());
    database.run("UPDATE keyless SET n = 1; DELETE FROM nameless; DELETE FROM parted");
}

#[test]
fn unquoted_names_fold_unless_they_match_exactly() {
    let tables = [r#"orders"#, r#""Users""#, "users", r#"sales."a.""b'""#, "sales.lines"];
    let creations = tables.map(|table| {
        format!(r#"CREATE TABLE {table} ("Id ""x" int PRIMARY KEY); INSERT INTO {table} VALUES (1)"#)
    });
    let database = Database::new(&format!("CREATE SCHEMA sales; {}", creations.join(";")));
    let mut connector = database.connector(r#"Public.ORDERS, public.Users, "a.""b'", Lines, sales.lines"#);
    connector.config["schema"] = json!("Sales");
    connector.read_to_end().unwrap();
    for stream in ["orders", "Users", "sales.a.\"b'", "sales.lines"] {
        assert_eq!(connector.store.rows(stream), [json!({"Id \"x": 1})], "{stream}");
    }
    assert_eq!(connector.discover().unwrap().len(), 4);
    assert_mentions(&database.connector(r#""ORDERS""#).check().unwrap(), &["no table public.ORDERS"]);
}

#[test]
fn a_host_that_the_operator_has_not_allowed_is_refused() {
    let mut connector = Database::new(ITEMS).connector("items");
    connector.options = vec!["--no-hosts"];
    assert!(connector.check().is_some() && connector.status().is_err() && connector.cleanup().is_err());
    connector.options = vec!["--hosts", "127.0.0.1"];
    assert_eq!(connector.check(), None);
}
