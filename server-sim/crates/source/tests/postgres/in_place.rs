//! The migrations that copies follow without a snapshot, and what declarations tell copies.

use super::database::{Database, ITEMS, assert_mentions, snapshots};
use serde_json::json;

/// `$` stands for the name of a case's table.
const PLAIN: &str =
    "CREATE TABLE $ (id int PRIMARY KEY, a int, b int); INSERT INTO $ VALUES (1, 2, 3), (2, 4, 5)";
const PARTED: &str = "
    CREATE TABLE $ (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE $_1 PARTITION OF $ FOR VALUES IN (1);
    CREATE TABLE $_2 PARTITION OF $ FOR VALUES IN (2); INSERT INTO $ VALUES (1), (2)";
const LARGE: &str = "CREATE TABLE $ (id int PRIMARY KEY, a text); ALTER TABLE $ ALTER a SET STORAGE EXTERNAL;
    INSERT INTO $ VALUES (1, repeat('x', 3000))";
/// In a migration, `@` stands for `ALTER TABLE`, and `!` for a change of one row.
const FOLLOWED: &[(&str, &str)] = &[
    (
        PLAIN,
        "!; @ RENAME a TO c; !; @ DROP b; !; @ ADD d bool NOT NULL DEFAULT false; @ ALTER d DROP DEFAULT; !",
    ),
    (
        PLAIN,
        r#"@ ADD c text DEFAULT 'a "b\', ADD d text DEFAULT '', ADD e numeric(5,2) DEFAULT 1.5, ADD f text[] DEFAULT '{a,"b c"}',
           ADD g jsonb DEFAULT '{"a": 1}', ADD h timestamp DEFAULT now(); @ ALTER c SET DEFAULT 'later'"#,
    ),
    (PARTED, "@ ADD c int DEFAULT 7"),
    (PARTED, "BEGIN; CREATE TABLE $_3 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3); COMMIT"),
];
const COPIED_AGAIN: &[(&str, &str)] = &[
    (PLAIN, "@ ADD c int DEFAULT random() * 1000"),
    (PLAIN, "@ ADD c text DEFAULT repeat('x', 2000)"),
    (PLAIN, "@ ADD c int DEFAULT 1; VACUUM FULL $"),
    (PLAIN, "@ RENAME a TO c; @ ALTER c TYPE int USING 9"),
    (PLAIN, "@ DROP a, ADD a int"),
    (PLAIN, "@ ADD c int DEFAULT 1; !; @ DROP c; @ ADD c int DEFAULT 2"),
    (PLAIN, "@ ADD c int DEFAULT 1; !; @ RENAME c TO d; @ ADD c int DEFAULT 2"),
    (PLAIN, "@ DROP a; @ RENAME b TO a; !; @ RENAME a TO c"),
    (LARGE, "UPDATE $ SET id = 2; @ RENAME a TO b"),
    (PARTED, "CREATE TABLE $_3 PARTITION OF $ DEFAULT; INSERT INTO $ VALUES (3); DROP TABLE $_3"),
    (
        PARTED,
        "BEGIN; CREATE TABLE $_3 (LIKE $); INSERT INTO $_3 VALUES (3); @ ATTACH PARTITION $_3 DEFAULT; COMMIT",
    ),
];

#[test]
fn only_migrations_that_copies_cannot_follow_start_a_snapshot() {
    let database = Database::new("");
    let cases = || (0..).map(|case| format!("t{case}")).zip(FOLLOWED.iter().chain(COPIED_AGAIN));
    cases().for_each(|(name, (creation, _))| drop(database.run(&creation.replace('$', &name))));
    let mut connector = database.connector(&Vec::from_iter(cases().map(|(name, _)| name)).join(","));
    connector.config["purpose"] = json!("copy");
    database.await_saved(&mut connector.start());
    for (name, (_, migration)) in cases() {
        let migration =
            migration.replace('@', "ALTER TABLE $").replace('!', "UPDATE $ SET id = 1 WHERE id = 1");
        migration.replace('$', &name).split(';').for_each(|sql| drop(database.run(sql)));
    }
    // The second run has the fills only from its state.
    for _ in 0..2 {
        connector.store.declared.clear();
        let mut run = connector.start();
        run.state();
        database.await_saved(&mut run);
        for (name, (_, migration)) in cases() {
            let rows = database.rows(&format!("(SELECT * FROM {name} ORDER BY id)"));
            run.until(migration, |store| {
                store.condition(&name).0 == "in_sync"
                    && store.declared.contains_key(&name)
                    && store.migrated_rows(&name) == rows
            });
        }
        database.await_saved(&mut run);
        database.run("VACUUM FULL t1");
    }
    for (name, case) in cases() {
        assert_eq!(
            snapshots(&connector, &name) == 1,
            FOLLOWED.contains(case),
            "{case:?}: {:?}",
            connector.store.log
        );
    }
}

#[test]
fn missing_columns_other_comparisons_and_new_names_are_reported() {
    let database =
        Database::new(&format!("{ITEMS}; CREATE EXTENSION citext; CREATE TYPE rank AS ENUM ('low')"));
    let mut connector = database.connector("");
    connector.config["table_pattern"] = json!("*");
    let mut run = connector.start();
    run.until_condition("items", "in_sync");
    database.run(
        "ALTER TABLE items ADD twice int GENERATED ALWAYS AS (id * 2) STORED, ADD code citext, ADD p rank",
    );
    assert_mentions(&run.warning("generated columns"), &["items.twice"]);
    run.until("the declaration", |store| store.catalogs == 2);
    let source = &run.store.declared["items"]["json_schema"]["hstream_source"];
    assert_eq!(source["missing_columns"], json!(["twice"]));
    assert_mentions(&source["notes"].to_string(), &["accents in items.code,", "orders items.p by"]);
    database.run("ALTER TABLE items RENAME TO goods");
    assert_mentions(&run.until_condition("items", "dropped"), &["renamed to goods"]);
}

mod since_18 {
    use super::*;

    #[test]
    #[ignore = "needs PostgreSQL 18; run by make test-all"]
    fn a_column_is_nullable_until_its_constraint_is_valid() {
        let database =
            Database::new(&format!("{ITEMS}; ALTER TABLE items ADD CONSTRAINT k NOT NULL name NOT VALID"));
        let is_required = || {
            let entry = database.connector("items").discover().unwrap().remove(0);
            entry["json_schema"]["properties"]["value"]["properties"]["name"]["hstream_source"]["not_null"]
                == true
        };
        assert!(!is_required());
        database.run("ALTER TABLE items VALIDATE CONSTRAINT k");
        assert!(is_required());
    }
}
