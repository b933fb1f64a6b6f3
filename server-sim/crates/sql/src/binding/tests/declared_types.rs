//! Tests of the types of declared columns, and of the corrected results without them. `tests/sql/declared.py` compares
//! many more expressions with PostgreSQL.

use crate::Sql;
use crate::binding::{self, Purpose};
use crate::testing::{JSON, batch, dropped, object, record, shown, values};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{
    Action, Context, Dialect, Query, Schema, SchemaColumn, SchemaKind, SqlError, Step,
};
use std::sync::Arc;

/// The stream `d` is declared, and every other stream is not.
fn context() -> Context {
    let columns =
        ["id INTEGER", "big BIGINT", "price DECIMAL(8,2)", "ratio DOUBLE", "at TIMESTAMP", "Tags TEXT[]"];
    let columns = columns.map(|column| {
        let (name, data_type) = column.split_once(' ').unwrap();
        SchemaColumn {
            name: name.into(),
            data_type: data_type.into(),
            not_null: name == "id",
            is_quoted: name == "Tags",
        }
    });
    let schema = Schema { kind: SchemaKind::Stream, columns: columns.into(), primary_key: Vec::new() };
    let mut context = Context::new(Dialect::STANDARD);
    context.schemas.insert("d".to_owned(), Arc::new(schema));
    context
}

fn query(select: &str, context: &Context) -> Result<Query, SqlError> {
    match Sql.parse(&format!("{select} EMIT CHANGES;"), context)? {
        Action::Select { query, .. } => Ok(query),
        other => panic!("{other:?}"),
    }
}

fn step(select: &str, context: &Context, records: &[Bytes]) -> Step {
    let mut operator = Sql.plan(&query(select, context).unwrap(), context).unwrap();
    operator.step(&[batch(records)], 0).unwrap()
}

fn rows(select: &str, context: &Context, records: &[&str]) -> Vec<String> {
    let records: Vec<_> = records.iter().map(|json| object(json)).collect();
    let step = step(select, context, &records);
    assert_eq!(dropped(&step), [], "{select}");
    step.results.iter().map(values).collect()
}

#[test]
fn a_value_that_does_not_fit_leaves_out_its_row_if_the_statement_reads_it() {
    let records = [r#"{"id":"1","big":2.5}"#, r#"{"id":2,"big":7}"#, r#"{"big":8}"#].map(object);
    let all = step("SELECT id, big FROM d", &context(), &records);
    assert_eq!(all.results.iter().map(values).collect::<Vec<_>>(), [" 2 7"]);
    assert_eq!(
        dropped(&all),
        [
            ("wrong type", Some(5), "column big: 2.5 (FLOAT) does not fit BIGINT"),
            ("wrong type", Some(7), "column id: the value is missing or NULL, but the column is NOT NULL"),
        ]
    );
    assert_eq!(step("SELECT id + 1 FROM d", &context(), &records).results.len(), 2);
}

#[test]
fn an_unquoted_column_takes_a_field_in_another_case_unless_the_exact_one_exists() {
    for json in [r#"{"ID":1,"big":null,"BIG":5,"tags":["a"]}"#, r#"{"Id":2,"id":1}"#] {
        for record in [object(json), record(JSON, "k", json.as_bytes())] {
            let step = step(r#"SELECT id, big, "Tags" FROM d"#, &context(), &vec![record; 10]);
            assert_eq!(step.results.iter().map(values).collect::<Vec<_>>(), [" 1 NULL NULL"; 10], "{json}");
        }
    }
}

#[test]
fn group_keys_come_back_with_their_declared_types() {
    let records = [r#"{"price":0.1,"ratio":7}"#; 3].map(object);
    let select =
        "SELECT price, price * COUNT(*) AS total, ratio, ratio / 2 AS half FROM d GROUP BY price, ratio";
    let step = step(select, &context(), &records);
    assert_eq!(
        shown(step.results.last().unwrap()),
        concat!(
            r#"0.10,7 {"half":{"$numberDouble":"3.5"},"price":{"$numberDecimal":"0.10"},"#,
            r#""ratio":{"$numberDouble":"7"},"total":{"$numberDecimal":"0.30"}}"#
        )
    );
}

#[test]
fn a_float_column_gives_floats_for_whole_values_too() {
    for (expression, result) in [
        ("ratio * 2", 40),
        ("id + ratio", 21),
        ("ratio - 1.0", 19),
        ("ratio / 4", 5),
        ("-ratio", -20),
        ("POWER(ratio, 2)", 400),
    ] {
        let records = [object(r#"{"id":1,"ratio":20}"#)];
        let step = step(&format!("SELECT {expression} AS x FROM d"), &context(), &records);
        let row = shown(step.results.last().unwrap());
        assert!(row.ends_with(&format!(r#"{{"x":{{"$numberDouble":"{result}"}}}}"#)), "{expression}: {row}");
    }
}

#[test]
fn results_have_postgresql_s_types() {
    for (expression, expected) in [
        ("id / 2", "INTEGER"),
        ("id + big", "BIGINT"),
        ("id * 0.5", "DECIMAL"),
        ("price * ratio", "DOUBLE PRECISION"),
        ("CASE WHEN id > 1 THEN price END", "DECIMAL(8,2)"),
        ("COALESCE(price, 0)", "DECIMAL"),
        ("at + INTERVAL '1' DAY", "TIMESTAMP"),
        ("at AT TIME ZONE 'UTC'", "TIMESTAMPTZ"),
        ("at::DATE - '2024-01-01'", "INTEGER"),
        (r#""Tags"[1]"#, "TEXT"),
        ("EXTRACT(YEAR FROM at)", "DECIMAL"),
        ("SUM(id)", "BIGINT"),
        ("SUM(big)", "DECIMAL"),
        ("AVG(id)", "DECIMAL"),
        ("MAX(price)", "DECIMAL(8,2)"),
        ("ARRAY_AGG(id)", "INTEGER[]"),
    ] {
        let query = query(
            &format!("SELECT {expression} AS x FROM d GROUP BY id, big, price, ratio, at, \"Tags\""),
            &context(),
        );
        let schema = Sql.result_schema(&query.unwrap(), &context()).unwrap().unwrap();
        assert_eq!(schema.columns[0].data_type, expected, "{expression}");
    }
}

#[test]
fn an_integer_that_overflows_fails_visibly() {
    let step =
        step("SELECT id * id AS x, id::BIGINT * id AS y FROM d", &context(), &[object(r#"{"id":100000}"#)]);
    assert_eq!(values(&step.results[0]), " NULL 10000000000");
    assert_eq!(dropped(&step)[0].2, "100000 * 100000 is out of range for INTEGER: cast an operand to BIGINT");
}

#[test]
fn coalesce_catches_a_failure_only_without_declarations() {
    let declared = step("SELECT COALESCE(id * id, 0) AS x FROM d", &context(), &[object(r#"{"id":100000}"#)]);
    assert_eq!(values(&declared.results[0]), " NULL");
    assert!(dropped(&declared)[0].2.contains("out of range"));
    assert_eq!(
        rows("SELECT COALESCE(id, 1 / big) AS x FROM d", &context(), &[r#"{"id":7,"big":0}"#]),
        [" 7"]
    );
    assert_eq!(rows("SELECT COALESCE(1 / id, 5) AS x FROM s", &context(), &[r#"{"id":0}"#]), [" 5"]);
}

#[test]
fn a_whole_float_parameter_does_not_divide_as_an_integer() {
    let context = context().with_parameters(r#"[{"$numberDouble":"4.0"}, 4.0, 4]"#);
    let select = "SELECT id / $1 = 0.5 AS x, id / $2 = 0.5 AS y, id / $3 AS z FROM d";
    assert_eq!(rows(select, &context, &[r#"{"id":2}"#]), [" TRUE TRUE 0"]);
}

#[test]
fn a_column_has_all_digits_of_a_number_in_json_text() {
    for (data_type, json, expected) in [
        ("DECIMAL(38,18)", r#"{"x":1.123456789012345678}"#, " 1.123456789012345678"),
        ("NUMERIC", r#"{"\u00fc":1, "X": 12345678901234567.89}"#, " 12345678901234567.89"),
        ("NUMERIC", r#"{"x":1e30}"#, " 1000000000000000000000000000000"),
        ("NUMERIC", r#"{"x":1.123456789012345678,"x":2}"#, " 2"),
        ("TEXT", r#"{"x":12345678901234567890123}"#, " 12345678901234567890123"),
        ("TEXT[]", r#"{"x":[1, 1.00000000000000000001]}"#, r#" ["1","1.00000000000000000001"]"#),
        ("JSON", r#"{"x":[0.30000000000000004]}"#, " [0.30000000000000004]"),
        ("BIGINT", r#"{"x":12345678901234567.89}"#, "wrong type"),
        ("NUMERIC", r#"{"x":1.1234567890123456789012345678901234567891}"#, "wrong type"),
    ] {
        let mut context = context();
        let columns = vec![SchemaColumn { is_quoted: false, ..SchemaColumn::of_field("x", data_type) }];
        let schema = Schema { kind: SchemaKind::Stream, columns, primary_key: Vec::new() };
        context.schemas.insert("d".to_owned(), Arc::new(schema));
        let step = step("SELECT x FROM d", &context, &[record(JSON, "k", json.as_bytes())]);
        let found = step.results.first().map_or_else(|| dropped(&step)[0].0.to_owned(), values);
        assert_eq!(found, expected, "{json}");
    }
}

#[test]
fn arithmetic_on_literals_is_exact_in_dialect_2() {
    let select = "SELECT d BETWEEN 0.06 - 0.01 AND 0.06 + 0.01 AS x, 0.1 * 3 = 0.3 AS y, -(0.3 / 0.1) AS z, 7 / 2 AS h FROM s";
    let mut stored = context();
    stored.needs_first_plan = true;
    for context in [context(), stored] {
        assert_eq!(rows(select, &context, &[r#"{"d":0.07}"#]), [" TRUE TRUE -3 3.5"]);
    }
    let first = Context::new(Dialect::FIRST);
    assert_eq!(rows("SELECT 0.1 + 0.2 AS x FROM s", &first, &["{}"]), [" 0.30000000000000004"]);
}

#[test]
fn a_stored_timestamp_compares_with_a_literal_as_a_time() {
    let records =
        [r#"{"at":"2024-01-15T10:00:00Z"}"#, r#"{"at":"2024-01-15T14:00:00+02:00"}"#, r#"{"at":"never"}"#];
    for (condition, expected) in [
        ("at >= '2024-01-15 12:00'", [" FALSE", " TRUE", " TRUE"]),
        ("'2024-01-15 12:00' = at", [" FALSE", " TRUE", " FALSE"]),
        ("at BETWEEN '2024-01-15' AND '2024-01-15 11:00'", [" TRUE", " FALSE", " FALSE"]),
        ("at IN ('2024-01-15 10:00', '2024-01-15 12:00')", [" TRUE", " TRUE", " FALSE"]),
        ("at IN ('2024-01-15T10:00:00Z', 'never')", [" TRUE", " FALSE", " TRUE"]),
        ("LEFT(at, 16) = '2024-01-15 10:00'", [" FALSE"; 3]),
    ] {
        assert_eq!(
            rows(&format!("SELECT {condition} AS x FROM s"), &context(), &records),
            expected,
            "{condition}"
        );
    }
}

#[test]
fn corrections_keep_the_identities_of_release_0_6() {
    let select = "SELECT SUM(v * -(0.06 - 0.01)) FROM s GROUP BY at >= '2024-01-15 12:00'";
    let select = binding::select(&query(select, &context()).unwrap(), &context(), Purpose::Stream).unwrap();
    let grouping = select.grouping.unwrap();
    assert!(grouping.aggregates[0].identity.ends_with(r#"(*("v",=-0.049999999999999996))"#), "{grouping:?}");
    assert_eq!(grouping.by[0].identity, r#">=("at",="2024-01-15 12:00")"#);
}

#[test]
fn identities_tell_declared_operations_apart() {
    let select =
        "SELECT MAX(id / 2), MAX(id::BIGINT / 2), MAX(id / 2.0), MAX(big::INT), MAX(big::SMALLINT) FROM d";
    let select = binding::select(&query(select, &context()).unwrap(), &context(), Purpose::Stream).unwrap();
    let aggregates = select.grouping.unwrap().aggregates;
    assert_eq!(aggregates.len(), 5);
    assert!(aggregates[0].identity.ends_with(r#"(INT4 /("id" INTEGER,=2))"#), "{}", aggregates[0].identity);
}

#[test]
fn only_surprising_expressions_without_declarations_get_a_warning() {
    let warnings = |expression: &str, stream: &str| {
        let query = query(&format!("SELECT {expression} AS x FROM {stream}"), &context()).unwrap();
        binding::blocks(&query, &context(), Purpose::Stream).unwrap().surprises
    };
    for (expression, advice) in [
        ("id / 10 * 10", "DIV(x, 10) * 10"),
        ("5 * (id / 5)", "DIV(x, 5) * 5"),
        ("(STRING_TO_ARRAY('a,b', ','))[1]", "ELEMENT_AT"),
        ("(ARRAY_AGG(id))[1]", "ELEMENT_AT"),
        ("CAST(2.7 AS INTEGER)", "cast to INT"),
        ("TIMESTAMP '2024-01-15 12:00' AT TIME ZONE 'Europe/Berlin'", "CONVERT_TZ"),
    ] {
        let found = warnings(expression, "s");
        assert!(matches!(&found[..], [only] if only.contains(advice)), "{expression}: {found:?}");
        assert_eq!(warnings(expression, "d"), [""; 0], "{expression}");
    }
    for expression in
        ["id / 10 * 100", "DIV(id, 10) * 10", "tags[1]", "CAST(id AS INTEGER)", "at AT TIME ZONE 'UTC'"]
    {
        assert_eq!(warnings(expression, "s"), [""; 0], "{expression}");
    }
}
