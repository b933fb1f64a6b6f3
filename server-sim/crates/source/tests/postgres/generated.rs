//! Generated columns never make the application's writes fail, and the snapshot has the same ones as the log.

use super::database::{Database, assert_mentions, snapshots};
use serde_json::json;

const TABLE: &str =
    "CREATE TABLE g (total int GENERATED ALWAYS AS (2 * id) STORED, id int PRIMARY KEY, q int)";
const FULL: &str = "ALTER TABLE g REPLICA IDENTITY FULL";
const ROWS: &str = "INSERT INTO g (id, q) VALUES (1, 1), (2, 2), (3, 3)";
const WRITES: &str = "UPDATE g SET q = q + 1 WHERE id = 2; DELETE FROM g WHERE id = 3";
const PARTITION: &str = "PARTITION BY LIST (id); CREATE TABLE part PARTITION OF g DEFAULT; ALTER TABLE part REPLICA IDENTITY FULL";

#[test]
fn records_have_the_stored_columns_of_the_identity_where_postgresql_publishes_them() {
    for (rest, is_in_identity) in [
        (String::new(), false),
        (format!("; {FULL}"), true),
        (PARTITION.to_owned(), false),
        (format!("{PARTITION}; {FULL}"), true),
        ("; ALTER TABLE g ALTER total SET NOT NULL; CREATE UNIQUE INDEX i ON g (id, total); ALTER TABLE g REPLICA IDENTITY USING INDEX i".to_owned(), true),
    ] {
        let database = Database::new(&format!("{TABLE} {rest}; {ROWS}"));
        let mut connector = database.connector("g");
        assert_eq!(connector.check(), None);
        connector.read_to_end().unwrap();
        database.run(WRITES);
        connector.read_to_end().unwrap();
        let columns = if is_in_identity && database.version() >= 18 { "*" } else { "id, q" };
        assert_eq!(connector.warnings().contains("g.total"), columns != "*");
        assert_eq!(connector.store.rows("g"), database.rows(&format!("(SELECT {columns} FROM g ORDER BY id)")), "{rest}");
        database.run(&format!("ALTER TABLE g ADD later int GENERATED ALWAYS AS (q) STORED; {WRITES}"));
        connector.read_to_end().unwrap();
        assert_eq!(snapshots(&connector, "g"), 1);
    }
}

#[test]
fn a_generated_key_is_captured_or_refused() {
    let database = Database::new(&format!(
        "{TABLE}; ALTER TABLE g DROP CONSTRAINT g_pkey, ADD PRIMARY KEY (total); {ROWS}"
    ));
    let mut connector = database.connector("g");
    let first = connector.read_to_end();
    database.run(WRITES);
    if database.version() >= 18 {
        first.unwrap();
        database.assert_caught_up(&mut connector, "g");
    } else {
        assert_mentions(&first.unwrap_err().message, &["of public.g is generated"]);
    }
}

mod since_18 {
    use super::*;

    const VIRTUAL: &str = "ALTER TABLE g ADD v int GENERATED ALWAYS AS (q) VIRTUAL";

    #[test]
    #[ignore = "needs PostgreSQL 18; run by make test-all"]
    fn a_full_identity_with_a_virtual_column_is_refused_or_withdrawn() {
        for (rest, part) in [(format!("; {FULL}"), "g"), (PARTITION.to_owned(), "part")] {
            let database = Database::new(&format!("{TABLE} {rest}; {ROWS}"));
            let mut connector = database.connector("g");
            let mut run = connector.start();
            run.until("the snapshot", |store| store.rows("g").len() == 3);
            database.run(VIRTUAL);
            let remedy = format!("ALTER TABLE public.{part} REPLICA IDENTITY DEFAULT");
            let (ended, mut new) = (run.end().unwrap_err(), database.connector("g"));
            for message in [ended.message, new.check().unwrap(), new.read_to_end().unwrap_err().message] {
                assert_mentions(&message, &["would refuse", "virtual column \"v\"", &remedy]);
            }
            database.run(WRITES);
            database.run(&remedy);
            connector.read_to_end().unwrap();
            database.run(WRITES);
            connector.read_to_end().unwrap();
            assert_eq!(connector.store.rows("g"), database.rows("(SELECT id, q FROM g ORDER BY id)"));
        }
    }

    #[test]
    #[ignore = "needs PostgreSQL 18; run by make test-all"]
    fn a_publication_of_0_7_is_repaired_without_a_snapshot() {
        let database = Database::new(&format!("{TABLE}; {FULL}; {ROWS}"));
        let mut connector = database.connector("g");
        connector.read_to_end().unwrap();
        let name = database.run("SELECT pubname FROM pg_publication").remove(0);
        for is_paused in [true, false] {
            database.run(&format!("ALTER PUBLICATION {name} SET (publish_generated_columns = none)"));
            assert!(database.session().batch_execute(WRITES).is_err());
            if is_paused {
                assert!(connector.status().unwrap()["warning"].is_null());
            } else {
                connector.read_to_end().unwrap();
            }
            database.run(WRITES);
            database.assert_caught_up(&mut connector, "g");
        }
        assert_eq!(snapshots(&connector, "g"), 1);
    }

    #[test]
    #[ignore = "needs PostgreSQL 18; run by make test-all"]
    fn a_publication_of_the_user_decides_and_stays_as_it_is() {
        for rest in ["WITH (publish_generated_columns = stored)", "(id, q, total)"] {
            let database =
                Database::new(&format!("{TABLE}; {ROWS}; CREATE PUBLICATION p FOR TABLE g {rest}"));
            let mut connector = database.connector("g");
            connector.config["publication"] = json!("p");
            connector.read_to_end().unwrap();
            database.run(WRITES);
            database.assert_caught_up(&mut connector, "g");

            database.run(&format!("ALTER PUBLICATION p SET TABLE g; ALTER PUBLICATION p SET (publish_generated_columns = none); {FULL}"));
            connector.read_to_end().unwrap();
            let remedy = "ALTER PUBLICATION p SET (publish_generated_columns = stored)";
            assert_mentions(&connector.status().unwrap().to_string(), &["refuses every UPDATE", remedy]);
            database.run(remedy);
            database.run(WRITES);
        }
    }
}
