//! Features of PostgreSQL in tables that the user has created.

use super::{Database, Run, deliver, keyed, lines, plain, wrapped};
use serde_json::{Value, json};

/// The cases share one server, because starting it takes longer than they do.
#[test]
fn postgres_tables_of_the_user_are_written_as_they_are() {
    let database = Database::postgres();
    for is_included in [true, false] {
        names_are_exact_or_folded_and_may_have_a_schema(&database, is_included);
        partitions_get_their_rows(&database, is_included);
    }
    values_fit_arrays_enums_and_domains(&database);
    identity_and_generated_columns_are_left_to_the_server(&database);
    a_unique_index_serves_as_the_key(&database);
    a_table_without_a_key_gets_redelivered_records_twice(&database);
    spellings_of_one_key_apply_in_order(&database);
    rows_exchange_unique_values(&database);
    bulk_loads_keep_defaults_and_reject_single_rows(&database);
    a_run_follows_new_columns_and_survives_a_closed_connection(&database);
}

fn names_are_exact_or_folded_and_may_have_a_schema(database: &Database, is_included: bool) {
    database.run(r#"CREATE SCHEMA sales; CREATE TABLE sales.orders (Id int PRIMARY KEY, "Total" int, total int, "placedAt" text)"#);
    let catalog = plain("ID:integer Total:integer total:integer placedat");
    for table in ["sales.orders", "Sales.Orders"] {
        deliver(
            &database.program(table, is_included),
            &catalog,
            &[json!({"ID": 1, "Total": 2, "total": 3, "placedat": table})],
        );
        assert_eq!(
            database.rows(r#"SELECT id, "Total", total, "placedAt" FROM sales.orders"#),
            [format!("1 2 3 {table}")]
        );
    }
    assert_eq!(database.rows("SELECT count(*) FROM pg_class WHERE relname ILIKE '%orders'"), ["1"]);
    database.run("DROP SCHEMA sales CASCADE");
}

fn partitions_get_their_rows(database: &Database, is_included: bool) {
    database.run(
        "CREATE TABLE events (id int, day date, n int, PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
         CREATE TABLE january PARTITION OF events FOR VALUES FROM ('2026-01-01') TO ('2026-02-01');
         CREATE TABLE february PARTITION OF events FOR VALUES FROM ('2026-02-01') TO ('2026-03-01')",
    );
    let event = |day: &str, n: u32| json!({"id": 1, "day": day, "n": n});
    let mut setup = database.program("events", is_included);
    setup.notes_rejected = true;
    let records =
        [event("2026-01-05", 1), event("2026-02-05", 2), event("2026-03-05", 3), event("2026-01-05", 4)];
    assert_eq!(deliver(&setup, &plain("id:integer day n:integer"), &records).rejected().len(), 1);
    assert_eq!(
        database.rows("SELECT tableoid::regclass, * FROM events ORDER BY day"),
        ["january 1 2026-01-05 4", "february 1 2026-02-05 2"]
    );
    database.run("DROP TABLE events");
}

fn values_fit_arrays_enums_and_domains(database: &Database) {
    database.run(
        "CREATE TYPE timeline AS ENUM ('past', 'future'); CREATE DOMAIN code AS varchar(3) DEFAULT 'abc' CHECK (VALUE <> 'bad');
         CREATE DOMAIN document AS jsonb;
         CREATE TABLE typed (id uuid PRIMARY KEY, tags text[], grid int[][], line timeline, lines timeline[], code code, codes varchar(2)[],
             raw json, document document, blobs bytea[], fixed char(3), price numeric(6,2), at timestamptz)",
    );
    let catalog = plain(
        "id tags:array grid:array line lines:array code codes:array raw:object document blobs:array fixed price:number at",
    );
    let id = "00000000-0000-0000-0000-000000000001";
    let full = json!({"id": id, "tags": ["a,\"b\\", null, "NULL"], "grid": [[1, 2], [3, 4]], "line": "past", "lines": ["future"], "codes": [],
        "raw": {"a": [1]}, "document": "text", "blobs": ["AP8="], "fixed": "xyz", "price": 1.005, "at": "Infinity"});
    let setup = database.writer("typed", true);
    deliver(&setup, &catalog, &[full]);
    let expected =
        r#"a,"b\ null NULL {{1,2},{3,4}} past {future} abc {} {"a":[1]} "text" \x00ff xyz 1.01 infinity"#;
    let columns = "tags[1], tags[2], tags[3], grid, line, lines, code, codes, raw, document, blobs[1], fixed, price, at";
    assert_eq!(database.rows(&format!("SELECT {columns} FROM typed")), [expected]);
    for (field, value, message) in [
        ("code", json!("long"), r#"the field "code""#),
        ("code", json!("bad"), "violates check constraint"),
        ("codes", json!(["long"]), r#"the field "codes""#),
        ("fixed", json!("long"), r#"the field "fixed""#),
        ("grid", json!([[1], [2, 3]]), r#"the field "grid""#),
        ("lines", json!(["never"]), r#"the field "lines""#),
    ] {
        let outcome = setup.write(&catalog, &lines(&catalog, &[json!({"id": id, field: value})]));
        assert!(outcome.failure().0.contains(message), "{}", outcome.text);
    }
}

fn identity_and_generated_columns_are_left_to_the_server(database: &Database) {
    database.run("CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (2 * n) STORED)");
    let catalog = plain("id:integer n:integer twice:integer");
    let records =
        [json!({"n": 1}), json!({"id": 70, "n": 2, "twice": 0}), json!({"n": 3}), json!({"id": 70, "n": 4})];
    let outcome = database.writer("numbered", true).write_all(&catalog, &lines(&catalog, &records));
    assert!(outcome.text.contains("computes its column"), "{}", outcome.text);
    assert_eq!(database.rows("SELECT * FROM numbered ORDER BY id"), ["1 1 2", "2 3 6", "70 4 8"]);
}

fn a_unique_index_serves_as_the_key(database: &Database) {
    database.run(
        "CREATE TABLE people (id int GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, mail text UNIQUE, n int)",
    );
    for is_included in [true, false] {
        let records = [json!({"mail": "a", "n": 1}), json!({"mail": "a", "n": 2})];
        deliver(
            &database.writer("people", is_included),
            &keyed("id:integer mail n:integer", "mail"),
            &records,
        );
        assert_eq!(database.rows("SELECT * FROM people"), ["1 a 2"]);
    }
}

fn a_table_without_a_key_gets_redelivered_records_twice(database: &Database) {
    database
        .run("CREATE TABLE keyless (n int); CREATE TABLE with_ids (n int, _hstream_record_id text UNIQUE)");
    for (table, expected) in [("keyless", "2"), ("with_ids", "1")] {
        deliver(&database.writer(table, true), &plain("n:integer"), &[json!({"n": 1})]);
        assert_eq!(database.rows(&format!("SELECT count(*) FROM {table}")), [expected]);
    }
}

fn spellings_of_one_key_apply_in_order(database: &Database) {
    database.run("CREATE TABLE instants (at timestamptz PRIMARY KEY, n int, seen int DEFAULT 0)");
    let (utc, local) = ("2026-01-05T10:00:00Z", "2026-01-05T11:00:00+01:00");
    let (setup, catalog) = (database.writer("instants", true), plain("at n:integer _hstream_change"));
    let (first, gone) = (json!({"at": utc, "n": 1}), json!({"at": local, "_hstream_change": "delete"}));
    deliver(&setup, &catalog, &[first.clone(), json!({"at": local, "n": 2})]);
    assert_eq!(database.rows("UPDATE instants SET seen = 1 RETURNING n"), ["2"]);
    deliver(&setup, &catalog, &[gone.clone(), first.clone()]);
    assert_eq!(database.rows("SELECT n, seen FROM instants"), ["1 0"], "the row is a new one");
    deliver(&setup, &catalog, &[first, gone]);
    assert!(database.rows("SELECT * FROM instants").is_empty());
}

fn rows_exchange_unique_values(database: &Database) {
    database.run("CREATE TABLE ranks (id int PRIMARY KEY, rank int UNIQUE, text text); INSERT INTO ranks VALUES (1, 1), (2, 2)");
    let (setup, catalog) = (database.writer("ranks", true), plain("id:integer rank:integer text"));
    // The two changes are in different batches.
    let filler = (10..510).map(|id| json!({"id": id, "text": "x".repeat(10_000)}));
    let records: Vec<Value> = [json!({"id": 1, "rank": 2})]
        .into_iter()
        .chain(filler)
        .chain([json!({"id": 2, "rank": 1})])
        .collect();
    assert!(setup.write_all(&catalog, &lines(&catalog, &records)).text.contains("several unique keys"));
    assert_eq!(database.rows("SELECT id, rank FROM ranks WHERE id < 10 ORDER BY 1"), ["1 2", "2 1"]);
}

fn bulk_loads_keep_defaults_and_reject_single_rows(database: &Database) {
    database.run(
        "CREATE TABLE bulk (id int PRIMARY KEY CHECK (id <> 1500), tags text[], status text DEFAULT 'new')",
    );
    let mut setup = database.writer("bulk", true);
    setup.notes_rejected = true;
    let catalog = wrapped("id:integer", "id:integer tags:array status");
    let rows = |ids: std::ops::Range<u32>| -> Vec<Value> {
        ids.map(|id| json!({"key": {"id": id}, "value": {"id": id, "tags": ["a\t\\"]}})).collect()
    };
    deliver(&setup, &catalog, &rows(0..1000));
    assert_eq!(deliver(&setup, &catalog, &rows(900..2000)).rejected().len(), 1);
    assert_eq!(
        database.rows(r"SELECT count(*) FROM bulk WHERE status = 'new' AND tags[1] = E'a\t\\'"),
        ["1999"]
    );
}

fn a_run_follows_new_columns_and_survives_a_closed_connection(database: &Database) {
    database.run("CREATE TABLE growing (id int PRIMARY KEY)");
    let setup = database.writer("growing", true);
    let mut run = Run::start(&setup, &plain("id:integer later"));
    run.confirm(&[json!({"id": 1})]);
    database.run("ALTER TABLE growing ADD later text");
    database.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'writer'");
    run.confirm(&[json!({"id": 2, "later": "x"})]);
    run.end();
    assert_eq!(database.rows("SELECT * FROM growing ORDER BY 1"), ["1 null", "2 x"]);
}
