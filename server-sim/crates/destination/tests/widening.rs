//! Tests that the program widens its own columns, and never those of the user.

use crate::support::{Outcome, Setup, catalog, record, sqlite, state};
use crate::tables::types;
use hstream_testkit::Postgres;
use serde_json::{Value, json};

fn setup(postgres: &Postgres, table: &str) -> Setup {
    let mut config = postgres.config();
    config["table"] = json!(table);
    Setup::new(config)
}

/// Writes one record for each value of the field `v`. Ids start at `first`.
fn write(setup: &Setup, (declared, more): (&Value, Value), first: usize, values: &[Value]) -> Outcome {
    let line = |(v, n)| record(&json!({"_hstream_record_id": format!("1-1-{n}"), "v": v}).to_string());
    let lines: Vec<String> = values.iter().zip(first..).map(line).chain([state(1)]).collect();
    setup.write(&catalog(json!({"_hstream_record_id": text(), "v": declared}), more), &lines)
}

fn append(setup: &Setup, declared: &Value, first: usize, values: &[Value]) -> Outcome {
    write(setup, (declared, json!({})), first, values)
}

fn text() -> Value {
    json!({"type": "string"})
}

fn time() -> Value {
    json!({"type": "string", "format": "date-time"})
}

fn integer() -> Value {
    json!({"type": "integer"})
}

const TEN: &str = "2026-01-05T10:00:00+00:00";

fn a_wider_declaration_loses_no_part_of_a_value(postgres: &Postgres) {
    let decimal = |digits: &str| json!({"type": "number", "hstream_type": format!("decimal({digits})")});
    let date = json!({"type": "string", "format": "date"});
    let times = ["2026-01-04 00:00:00+00", "2026-01-05 10:00:00+00"];
    for (table, (narrow, first), (wide, second), expected) in [
        ("places", (decimal("6,2"), json!(1.5)), (decimal("10,4"), json!(0.0049)), ["1.50", "0.0049"]),
        ("digits", (decimal("3,2"), json!(1.5)), (decimal("9,2"), json!(1234.25)), ["1.50", "1234.25"]),
        ("days", (date, json!("2026-01-04")), (time(), json!(TEN)), times),
    ] {
        let setup = setup(postgres, table);
        assert_eq!(append(&setup, &narrow, 0, &[first]).code, Some(0));
        assert_eq!(append(&setup, &wide, 1, &[second]).states(), [state(1)], "{table}");
        assert_eq!(
            postgres.query(&format!("SELECT v FROM {table} ORDER BY _hstream_record_id")).concat(),
            expected
        );
    }
    // The user's own column rounds, as in an INSERT.
    postgres.query("CREATE TABLE cents (v numeric(6,2))");
    assert_eq!(append(&setup(postgres, "cents"), &decimal("30,4"), 0, &[json!(1.2345)]).code, Some(0));
    assert_eq!(postgres.query("SELECT v FROM cents").concat(), ["1.23"]);
}

fn a_later_value_makes_an_added_column_text(postgres: &Postgres) {
    // The program detects some of these values, and PostgreSQL the others.
    let cases = [
        (time(), json!(TEN), "0000-00-00"),
        (time(), json!(TEN), ""),
        (time(), json!(TEN), "0000-12-30T00:00:00Z"),
        (integer(), json!(7), "seven"),
        (json!({"type": "boolean"}), json!(true), "maybe"),
        (json!({"type": "string", "hstream_type": "interval"}), json!("P1DT2H"), "soon"),
    ];
    for (index, (declared, good, odd)) in cases.into_iter().enumerate() {
        let table = format!("later_{index}");
        let setup = setup(postgres, &table);
        assert_eq!(append(&setup, &declared, 0, std::slice::from_ref(&good)).code, Some(0));
        let outcome = append(&setup, &text(), 1, &[good.clone(), json!(odd), good.clone()]);
        assert_eq!(outcome.states(), [state(1)], "{}", outcome.text);
        assert!(outcome.text.contains("to text"), "{}", outcome.text);
        let good = good.as_str().map_or_else(|| good.to_string(), str::to_owned);
        let values = postgres.query(&format!("SELECT v FROM {table} ORDER BY _hstream_record_id")).concat();
        assert_eq!(values, [&good, &good, odd, &good]);
    }
}

fn a_column_keeps_its_type_unless_the_run_would_fail(postgres: &Postgres) {
    let mut setup = setup(postgres, "kept");
    assert_eq!(append(&setup, &time(), 0, &[json!(TEN)]).code, Some(0));
    assert_eq!(append(&setup, &text(), 1, &[json!(TEN)]).code, Some(0));
    assert!(append(&setup, &time(), 2, &[json!("")]).failure().0.contains("does not fit"));
    setup.notes_rejected = true;
    assert_eq!(append(&setup, &text(), 2, &[json!("0000-00-00")]).rejected(), ["1-1-2"]);
    assert_eq!(types(postgres, "kept")[1], "v timestamp with time zone");
}

fn columns_of_the_user_never_change(postgres: &Postgres) {
    postgres.query("CREATE TABLE times (v timestamptz); CREATE TABLE prices (v bigint)");
    assert_eq!(append(&setup(postgres, "changed"), &integer(), 0, &[json!(1)]).code, Some(0));
    postgres.query("ALTER TABLE changed ALTER COLUMN v TYPE numeric");
    for (table, odd, kept, advice) in [
        ("times", json!("0000-00-00"), "v timestamp with time zone", "TYPE text"),
        ("prices", json!(2.5), "v bigint", "TYPE numeric"),
        ("changed", json!("seven"), "v numeric", "TYPE text"),
    ] {
        // The second run finds the columns that the first one has added.
        for _ in 0..2 {
            let outcome = append(&setup(postgres, table), &text(), 1, std::slice::from_ref(&odd));
            assert!(outcome.failure().0.ends_with(advice), "{}", outcome.text);
            assert_eq!(types(postgres, table)[1], kept);
        }
    }
}

fn a_key_widens_only_if_its_rows_still_match(postgres: &Postgres) {
    let keyed = || json!({"destination_sync_mode": "append_dedup", "primary_key": [["v"]]});
    let numbers = setup(postgres, "numbers");
    assert_eq!(write(&numbers, (&integer(), keyed()), 0, &[json!(7)]).code, Some(0));
    assert_eq!(write(&numbers, (&text(), keyed()), 1, &[json!("x"), json!(7)]).code, Some(0));
    assert_eq!(postgres.query("SELECT * FROM numbers ORDER BY v"), [["1-1-2", "7"], ["1-1-1", "x"]]);
    let instants = setup(postgres, "instants");
    assert_eq!(write(&instants, (&time(), keyed()), 0, &[json!("2026-01-05T10:00:00Z")]).code, Some(0));
    assert!(write(&instants, (&text(), keyed()), 1, &[json!("x")]).failure().0.contains("does not fit"));
}

fn integers_of_an_earlier_release_still_widen(postgres: &Postgres) {
    let id = r#"_hstream_record_id text COLLATE "C""#;
    postgres.query(&format!("CREATE TABLE earlier ({id}, v bigint); CREATE TABLE extended (v bigint, {id})"));
    assert_eq!(append(&setup(postgres, "earlier"), &integer(), 0, &[json!(2.5)]).code, Some(0));
    assert_eq!(postgres.query("SELECT v FROM earlier"), [["2.5"]]);
    let outcome = append(&setup(postgres, "extended"), &integer(), 0, &[json!(2.5)]);
    assert!(outcome.failure().0.ends_with("TYPE numeric"), "{}", outcome.text);
}

#[test]
fn a_sqlite_column_of_the_user_keeps_its_definition() {
    let mut setup = Setup::new(json!({"type": "sqlite", "path": "a.db"}));
    std::fs::create_dir(setup.file("")).unwrap();
    let create = r#"CREATE TABLE users ("v" INTEGER NOT NULL DEFAULT 1)"#;
    rusqlite::Connection::open(setup.file("a.db")).unwrap().execute_batch(create).unwrap();
    let values = [json!(1), json!("007")];
    let outcome = append(&setup, &text(), 0, &values);
    assert!(
        outcome.failure().0.starts_with(r#"the field "v" of the record 1-1-1 does not fit"#),
        "{}",
        outcome.text
    );
    setup.notes_rejected = true;
    assert_eq!(append(&setup, &text(), 0, &values).rejected(), ["1-1-1"]);
    let definition = r#"SELECT type, "notnull", dflt_value FROM pragma_table_info('users') WHERE name = 'v'"#;
    assert_eq!(sqlite(&setup.file("a.db"), definition), [["INTEGER", "1", "1"]]);
}

/// Needs PostgreSQL.
mod system {
    use super::*;

    /// The cases share one server, because starting it takes longer than they do.
    #[test]
    fn postgres_columns_widen_only_when_needed_and_safe() {
        let postgres = Postgres::start().unwrap();
        postgres.query("ALTER ROLE tester SET TimeZone = 'UTC'");
        a_later_value_makes_an_added_column_text(&postgres);
        a_column_keeps_its_type_unless_the_run_would_fail(&postgres);
        columns_of_the_user_never_change(&postgres);
        a_key_widens_only_if_its_rows_still_match(&postgres);
        integers_of_an_earlier_release_still_widen(&postgres);
        a_wider_declaration_loses_no_part_of_a_value(&postgres);
    }
}
