//! The source's own publication, and those of the user.

use super::database::{Database, ITEMS, assert_mentions, snapshots};
use serde_json::json;

#[test]
fn the_own_publication_follows_the_settings_and_leaves_out_inheriting_tables() {
    let database = Database::new(&format!(
        "{ITEMS}; CREATE TABLE heir () INHERITS (items); INSERT INTO heir VALUES (5, 'e'); CREATE TABLE other (id int PRIMARY KEY)"
    ));
    let mut connector = database.connector("items,other");
    connector.read_to_end().unwrap();
    assert_eq!(database.published_tables(), ["items", "other"]);
    assert_eq!(connector.store.rows("items"), database.rows("ONLY items"));
    database.run("UPDATE heir SET name = 'still works'");
    connector.config["tables"] = json!("other");
    connector.read_to_end().unwrap();
    assert_eq!(database.published_tables(), ["other"]);
    connector.config["tables"] = json!("other,items");
    connector.read_to_end().unwrap();
    assert_eq!([snapshots(&connector, "items"), snapshots(&connector, "other")], [2, 1]);
}

#[test]
fn a_publication_that_would_hide_changes_is_refused() {
    let database = Database::new(&format!(
        "{ITEMS}; CREATE TABLE absent (id int PRIMARY KEY);
         CREATE TABLE parted (id int PRIMARY KEY) PARTITION BY HASH (id);
         CREATE PUBLICATION partial FOR TABLE items, parted WITH (publish = 'insert')"
    ));
    let mut connector = database.connector("items,absent,parted");
    connector.config["publication"] = json!("partial");
    let remedies = [
        "SET (publish = 'insert, update, delete, truncate')",
        "SET (publish_via_partition_root = true)",
        "ALTER PUBLICATION partial ADD TABLE ONLY public.absent",
    ];
    assert_mentions(&connector.check().unwrap(), &remedies);
    connector.config["publication"] = json!("none");
    assert_mentions(
        &connector.check().unwrap(),
        &["CREATE PUBLICATION \"none\" FOR TABLE ONLY public.items"],
    );
}

#[test]
fn publishing_does_not_queue_behind_a_lock() {
    let database = Database::new(ITEMS);
    let mut other = database.session();
    other.batch_execute("BEGIN; LOCK items IN SHARE MODE").unwrap();
    let failed = database.connector("items").read_to_end().unwrap_err();
    assert_eq!((&*failed.kind, failed.message.contains("lock timeout")), ("transient_error", true));
    assert!(database.slots("slot_name").is_empty());
}

#[test]
fn a_table_that_loses_its_key_leaves_the_own_publication() {
    let database = Database::new("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let mut connector = database.connector("t");
    connector.read_to_end().unwrap();
    database.run("ALTER TABLE t DROP CONSTRAINT t_pkey");
    assert_mentions(&connector.check().unwrap(), &["ADD PRIMARY KEY", "refuses every UPDATE"]);
    assert_mentions(&connector.status().unwrap().to_string(), &["public.t is no longer published"]);
    database.run("UPDATE t SET id = 2");
    assert!(!connector.check().unwrap().contains("refuses"));
    database.run("ALTER TABLE t ADD PRIMARY KEY (id)");
    database.assert_caught_up(&mut connector, "t");
    assert!(connector.status().unwrap()["warning"].is_null());
}

#[test]
fn a_renamed_table_leaves_the_own_publication_only_if_that_blocks_its_writes() {
    let database = Database::new("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let mut connector = database.connector("t");
    connector.read_to_end().unwrap();
    database.run(r#"ALTER TABLE t RENAME TO "Old""#);
    connector.status().unwrap();
    assert_eq!(database.run("SELECT tablename FROM pg_publication_tables"), ["Old"]);
    database.run(r#"ALTER TABLE "Old" DROP CONSTRAINT t_pkey"#);
    connector.status().unwrap();
    database.run(r#"UPDATE "Old" SET id = 2"#);
}

mod since_15 {
    use super::*;

    #[test]
    fn an_existing_publication_needs_no_ownership_and_narrows_the_snapshot() {
        let database = Database::new(
        "CREATE TABLE people (id int PRIMARY KEY, name text, secret text, body text);
         ALTER TABLE people ALTER body SET STORAGE EXTERNAL;
         INSERT INTO people VALUES (1, 'a', 's', repeat('x', 5000)), (11, 'b', 's', '');
         CREATE PUBLICATION narrow FOR TABLE people (id, name, body) WHERE (id > 10);
         CREATE ROLE reader LOGIN REPLICATION PASSWORD 'word'; GRANT SELECT (id, name, body) ON people TO reader",
    );
        let mut connector = database.connector("people");
        (connector.config["user"], connector.config["publication"]) = (json!("reader"), json!("narrow"));
        assert_eq!(connector.check(), None);
        let visible = |filter: &str| {
            database.rows(&format!("(SELECT id, name, body FROM people WHERE {filter} ORDER BY id)"))
        };
        connector.read_to_end().unwrap();
        assert_eq!(connector.store.rows("people"), visible("id > 10"));
        database.run("UPDATE people SET id = 12 WHERE id = 1; UPDATE people SET id = 2 WHERE id = 11");
        connector.read_to_end().unwrap();
        assert_eq!(connector.store.rows("people"), visible("id > 10"));
        database.run("ALTER PUBLICATION narrow SET TABLE people (id, name, body) WHERE (id < 10)");
        connector.read_to_end().unwrap();
        assert_eq!(connector.store.rows("people"), visible("id < 10"));

        database.run("ALTER TABLE people REPLICA IDENTITY FULL");
        assert_mentions(&connector.status().unwrap().to_string(), &["refuses every UPDATE", "column list"]);
        database.run("ALTER PUBLICATION narrow SET TABLE people (name)");
        assert_mentions(&connector.check().unwrap(), &["the key column \"id\" of public.people"]);
    }
}
