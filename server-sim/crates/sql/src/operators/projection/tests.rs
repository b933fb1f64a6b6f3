//! Tests of queries without grouping.

use crate::Sql;
use crate::testing::*;
use bytes::Bytes;
use hstream_query::Engine;
use hstream_query::engine::{Action, Context, Dialect, Operator};
use hstreamdb_proto::api::HStreamRecord;
use proptest::prelude::*;
use prost::Message as _;

fn results(text: &str, records: &[Bytes]) -> Vec<String> {
    operator(text).step(&[batch(records)], 0).unwrap().results.iter().map(shown).collect()
}

/// Plans a query in the first dialect, which accepts calls that can never succeed.
fn unchecked(text: &str) -> Box<dyn Operator> {
    let context = Context::new(Dialect::FIRST);
    match Sql.parse(&format!("{text};"), &context).unwrap() {
        Action::Select { query, .. } => Sql.plan(&query, &context).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn rows_are_filtered_and_projected() {
    let records = [
        object(r#"{"line": "U2", "delay": 410, "car": 7.5}"#),
        object(r#"{"line": "U3", "delay": 20}"#),
        object(r#"{"line": "U4", "delay": 301.5}"#),
        object(r#"{"line": "U5"}"#),
    ];
    assert_eq!(
        results("SELECT line, delay, car, delay / 60 AS minutes FROM rides WHERE delay > 300", &records),
        [
            r#"k {"car":{"$numberDouble":"7.5"},"delay":{"$numberLong":"410"},"line":"U2","minutes":{"$numberDouble":"6.833333333333333"}}"#,
            r#"k {"car":null,"delay":{"$numberDouble":"301.5"},"line":"U4","minutes":{"$numberDouble":"5.025"}}"#,
        ]
    );
    assert_eq!(results("SELECT line FROM rides WHERE delay IS NULL", &records), [r#"k {"line":"U5"}"#]);
    assert!(results("SELECT line FROM rides WHERE NULL", &records).is_empty());
    assert_eq!(results("SELECT 'x' AS a FROM rides", &records[..1]), [r#"k {"a":"x"}"#]);
}

#[test]
fn star_selects_all_fields_except_overridden_ones() {
    let records = [
        object(r#"{"a": 1, "b": {"c": [2]}, "d": null}"#),
        record(RAW, "", br#" {"a": {"$date": "2023-01-02"}}"#),
    ];
    assert_eq!(
        results("SELECT *, a IS NULL AS b FROM s", &records),
        [r#"k {"a":{"$numberLong":"1"},"b":false,"d":null}"#, r#" {"a":{"$date":"2023-01-02"},"b":false}"#]
    );
    assert_eq!(
        results("SELECT * FROM s", &records[..1]),
        [r#"k {"a":{"$numberLong":"1"},"b":{"c":[{"$numberLong":"2"}]},"d":null}"#]
    );
}

#[test]
fn a_query_and_a_subquery_give_the_same_results() {
    let records = [object(r#"{"a": 1, "b": {"c": [2.5]}, "d": "x"}"#), record(RAW, "", br#"{"a": "y"}"#)];
    for list in ["*", "*, a AS d", "a, a AS e, z, @id AS id", "d AS @key, d, b", "a AS @key, 1 / a AS f"] {
        let expected = results(&format!("SELECT {list} FROM s"), &records);
        for text in
            [format!("SELECT {list} FROM (SELECT * FROM s)"), format!("SELECT * FROM (SELECT {list} FROM s)")]
        {
            assert_eq!(results(&format!("{text} EMIT CHANGES"), &records), expected, "{text}");
        }
    }
}

#[test]
fn star_of_a_single_operator_copies_a_field_that_looks_hidden() {
    assert_eq!(results("SELECT * FROM s", &[object(r#"{"\u0000a": "x"}"#)]), [r#"k {"\u0000a":"x"}"#]);
}

#[test]
fn record_metadata_is_available_as_columns() {
    let records = [object(r#"{"a": "x", "@key": "member"}"#)];
    assert_eq!(
        results("SELECT @key, @id, @time, @attributes, \"@key\" AS m FROM s", &records),
        [
            r#"k {"@attributes":{"a":"1","b":"2"},"@id":"7-3-5","@key":"k","@time":{"$timestamp":"2023-11-14T22:13:20.123Z"},"m":"member"}"#
        ]
    );
    assert_eq!(
        results("SELECT a, a AS @key FROM s WHERE @time > '2023-11-14'", &records),
        [r#"x {"a":"x"}"#]
    );
    assert_eq!(results("SELECT a, TO_UPPER(a) AS @key FROM s", &records), [r#"X {"a":"x"}"#]);
    assert!(results("SELECT a FROM s WHERE @key <> 'k'", &records).is_empty());
}

#[test]
fn failing_row_is_counted_and_does_not_affect_other_rows() {
    let records = [
        object(r#"{"a": 4}"#),
        object(r#"{"a": "x"}"#),
        record(RAW, "", b"no JSON"),
        object(r#"{"a": -4}"#),
        object(r#"{"a": null}"#),
        record(RAW, "", b"[1]"),
    ];
    let step = operator("SELECT SQRT(a) AS root FROM s WHERE a < 5").step(&[batch(&records)], 0).unwrap();
    let shown: Vec<String> = step.results.iter().map(shown).collect();
    assert_eq!(shown, [r#"k {"root":{"$numberDouble":"2"}}"#, r#"k {"root":null}"#]);
    assert_eq!(
        dropped(&step),
        [
            (
                "no JSON object",
                Some(7),
                "the payload is not a JSON object: expected ident at line 1 column 2"
            ),
            ("no JSON object", Some(10), "the payload is not a JSON object: it is JSON of another type"),
            ("WHERE failed", Some(6), "x (STRING) is not INTEGER, and cannot be compared"),
            ("NULL for a value that failed", Some(8), "SQRT: there is no result for -4"),
        ]
    );
}

#[test]
fn records_that_are_damaged_or_grow_too_large_are_counted() {
    let broken = record(JSON, "", &[0x0a, 9, 1]);
    let value = record(JSON, "", &[0x0a, 7, 0x0a, 1, b'a', 0x12, 2, 0x1a, 9]);
    let large = object(&format!(r#"{{"a": "{}"}}"#, "x".repeat(600_000)));
    let records = [broken, value, Bytes::from_static(&[0xff]), large, object(r#"{"a": "x"}"#)];
    let step = operator("SELECT a, a AS b FROM s").step(&[batch(&records)], 0).unwrap();
    assert_eq!(step.results.iter().map(shown).collect::<Vec<_>>(), [r#"k {"a":"x","b":"x"}"#]);
    assert_eq!(
        dropped(&step),
        [
            ("no JSON object", Some(7), "the record is damaged"),
            ("no JSON object", Some(5), "the record is damaged"),
            ("no JSON object", Some(6), "a is damaged"),
            ("result too large for a record", Some(8), "it would have 1200039 bytes"),
        ]
    );
}

#[test]
fn large_integers_keep_their_digits_beside_fractions() {
    let records = [
        object(r#"{"a": {"$numberLong": "9007199254740993"}}"#),
        object(r#"{"a": 0.5}"#),
        object(r#"{"a": 9007199254740991}"#),
    ];
    let large = [r#"k {"x":{"$numberLong":"9007199254740994"}}"#];
    assert_eq!(results("SELECT a + 1 AS x FROM s WHERE a > 9007199254740992", &records), large);
    assert_eq!(results("SELECT a + 1 AS x FROM s WHERE a > 9007199254740992.0", &records[..1]), large);
}

#[test]
fn oversized_value_becomes_null_and_is_counted() {
    let records = vec![object(&format!(r#"{{"a": "{}"}}"#, "x".repeat(100_000))); 20];
    let copies = vec!["TO_STR(a)"; 2000].join(", ");
    let text = format!("SELECT ARRAY_LENGTH({{{copies}}}) AS x, TAKE(1, a) AS y FROM s");
    let step = operator(&text).step(&[batch(&records)], 0).unwrap();
    assert_eq!(shown(&step.results[19]), r#"k {"x":null,"y":"x"}"#);
    let failed = |index| ("NULL for a value that failed", Some(index), "the result is too long");
    assert_eq!(dropped(&step), (5..25).map(failed).collect::<Vec<_>>());
}

#[test]
fn an_insert_gives_a_record() {
    let inserted = |text: &str| match parsed(text).unwrap() {
        Action::Insert { stream, mut records } if stream == "s" && records.len() == 1 => records.remove(0),
        other => panic!("{other:?}"),
    };
    assert_eq!(
        shown(&inserted(
            "INSERT INTO s (temperature, humidity, @key, c) VALUES (22, 2.5, 'k', DATE '2023-01-02');"
        )),
        r#"k {"c":{"$date":"2023-01-02"},"humidity":{"$numberDouble":"2.5"},"temperature":{"$numberLong":"22"}}"#
    );
    let object = r#" {"a":{"$numberLong":"1"},"b":[null]}"#;
    assert_eq!(shown(&inserted(r#"INSERT INTO s VALUES CAST ('{"a": 1, "b": [null]}' AS JSONB);"#)), object);
    assert_eq!(shown(&inserted(r#"INSERT INTO s VALUES '{"a": 1, "b": [null]}' :: JSONB;"#)), object);
    let raw = HStreamRecord::decode(inserted("INSERT INTO s VALUES 'not JSON' :: BYTEA;").record).unwrap();
    assert_eq!((raw.header.unwrap().flag, raw.payload.as_ref()), (RAW, b"not JSON".as_slice()));
}

#[test]
fn decimals_and_unsigned_ids_keep_their_digits() {
    let json = br#"{"id": 18446744073709551615, "o": {"id": 9223372036854775808}, "price": {"$numberDecimal": "12.50"}}"#;
    let records = [record(RAW, "k", json)];
    assert_eq!(
        results("SELECT * FROM s", &records),
        [
            r#"k {"id":{"$numberDecimal":"18446744073709551615"},"o":{"id":{"$numberDecimal":"9223372036854775808"}},"price":{"$numberDecimal":"12.50"}}"#
        ]
    );
    assert_eq!(
        results("SELECT price * 4 AS total, o->>'id' AS id FROM s WHERE id > 18446744073709551614", &records),
        [r#"k {"id":"9223372036854775808","total":{"$numberDecimal":"50.00"}}"#]
    );
}

#[test]
fn now_is_constant_within_a_step_and_random_is_not() {
    let mut operator = operator("SELECT NOW() AS at, RANDOM() AS r FROM s");
    let records = vec![object("{}"); 2];
    let mut step = || {
        let step = operator.step(&[batch(&records)], 0).unwrap();
        let split =
            |result| values(result).trim().split_once(' ').map(|(at, r)| (at.parse().unwrap(), r.to_owned()));
        step.results.iter().filter_map(split).collect::<Vec<(chrono::DateTime<chrono::Utc>, String)>>()
    };
    let first = step();
    assert!(first[0].0 == first[1].0 && first[0].1 != first[1].1, "{first:?}");
    let before = chrono::Utc::now().timestamp_micros();
    assert!(step()[0].0.timestamp_micros() >= before);
}

#[test]
fn the_deepest_expression_fits_a_small_stack() {
    for (open, close) in [("(1 + ", ")"), ("NOT ", ""), ("TRIM(", ")"), ("1 = ", "")] {
        let text = format!("SELECT a FROM s WHERE {}a{}", open.repeat(49), close.repeat(49));
        let run = move || {
            let mut operator = unchecked(&text);
            let step = operator.step(&[batch(&[object(r#"{"a": 1}"#), object(r#"{"a": true}"#)])], 0);
            step.unwrap().results.len()
        };
        std::thread::Builder::new().stack_size(1 << 20).spawn(run).unwrap().join().unwrap();
    }
}

/// Values of several types, some of which need care: whole floats, large integers, labels.
fn value() -> impl Strategy<Value = String> {
    let written = |values: &[&str]| {
        prop::sample::select(values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>())
    };
    prop_oneof![
        4 => (-5..5_i64).prop_map(|value| value.to_string()),
        2 => written(&["0.5", "-2.5", "1e300", "null", "true", "false"]),
        1 => written(&[r#""a""#, r#""7""#, r#""2023-01-02""#, "[1, 2.5]", r#"{"x": 1}"#]),
        1 => written(&[r#"{"$numberLong": "9007199254740993"}"#, r#"{"$numberDouble": "2"}"#, r#"{"$date": "2023-01-02"}"#]),
    ]
}

fn expression() -> impl Strategy<Value = String> {
    let leaf = prop::sample::select(vec![
        "a",
        "b",
        "c",
        "a",
        "b",
        "c",
        "1",
        "0",
        "2.5",
        "'a'",
        "NULL",
        "TRUE",
        "9007199254740992",
    ]);
    leaf.prop_map(str::to_owned).prop_recursive(4, 16, 3, |inner| {
        let operator = prop::sample::select(vec!["+", "-", "*", "/", "%", "=", "<>", "<", ">=", "AND", "OR"]);
        let function = prop::sample::select(vec!["ABS", "SQRT", "TO_STR", "IS_INT", "IS_STR", "NOT", "ROUND", "ARRAY_LENGTH"]);
        prop_oneof![
            6 => (inner.clone(), operator, inner.clone()).prop_map(|(left, operator, right)| format!("({left} {operator} {right})")),
            2 => (function, inner.clone()).prop_map(|(function, of)| format!("({function}({of}))")),
            1 => inner.clone().prop_map(|of| format!("({of} IS NULL)")),
            1 => (inner.clone(), inner.clone()).prop_map(|(of, other)| format!("IFNULL({of}, {other})")),
            1 => (inner.clone(), inner.clone(), inner).prop_map(|(of, from, to)| format!("({of} BETWEEN {from} AND {to})")),
        ]
    })
}

/// Strips type labels. Integers become floats in a column that also has fractions, so their label depends on the step.
fn without_labels(result: &str) -> String {
    result.replace("$numberDouble", "$numberLong")
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn results_do_not_depend_on_the_steps(
        values in prop::collection::vec((value(), value(), value()), 1..24),
        (filter, first, second) in (expression(), expression(), expression()),
        cuts in prop::collection::vec(1..9_usize, 24),
    ) {
        let records: Vec<Bytes> = values
            .iter()
            .map(|(a, b, c)| record(RAW, "k", format!(r#"{{"a": {a}, "b": {b}, "c": {c}}}"#).as_bytes()))
            .collect();
        let text = format!("SELECT a, {first} AS x, {second} AS y FROM s WHERE {filter} OR a IS NOT NULL");
        let run = |sizes: &mut dyn Iterator<Item = usize>| {
            let (mut operator, mut rest, mut results, mut failed) = (unchecked(&text), records.as_slice(), Vec::new(), 0);
            while !rest.is_empty() {
                let (now, later) = rest.split_at(sizes.next().unwrap_or(1).min(rest.len()));
                rest = later;
                let step = operator.step(&[batch(now)], 0).unwrap();
                results.extend(step.results.iter().map(|result| without_labels(&shown(result))));
                failed += step.dropped.len();
            }
            (results, failed)
        };
        let alone = run(&mut std::iter::repeat(1));
        prop_assert_eq!(&run(&mut cuts.into_iter()), &alone, "{}", &text);
        prop_assert_eq!(&run(&mut std::iter::once(records.len())), &alone, "{}", &text);
    }
}
