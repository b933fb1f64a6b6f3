//! Tests of values, their text forms and their order.

use super::*;
use std::cmp::Ordering;

#[test]
fn values_have_a_json_form_that_keeps_their_type() {
    for (json, kind) in [
        ("null", Type::Null),
        ("true", Type::Boolean),
        ("-9223372036854775808", Type::Integer),
        ("2.5", Type::Float),
        ("1e300", Type::Float),
        (r#""a\"b""#, Type::Text),
        (r#"{"a":[1,{"$date":"x"}]}"#, Type::Json),
        (r#"{"$date":"2023-01-02"}"#, Type::Date),
        (r#"{"$time":"12:13:14.500"}"#, Type::Time),
        (r#"{"$timestamp":"2023-01-02T12:13:14.000001Z"}"#, Type::Timestamp),
        (r#"{"$interval":"P1Y2DT3.5S"}"#, Type::Interval),
        (r#"{"$binary":{"base64":"/wA=","subType":"00"}}"#, Type::Bytes),
        (r#"{"$date":"tomorrow"}"#, Type::Json),
    ] {
        let value = Value::of_json(json).unwrap();
        assert_eq!(value.kind(), kind, "{json}");
        assert_eq!(value.to_json(), json);
    }
    assert_eq!(Value::of_json("7.0"), Some(Value::Integer(7)));
    assert_eq!(Value::Float(7.0).to_json(), "7");
}

#[test]
fn timestamps_parse_with_optional_zone_and_time() {
    let read = |text| time_text::timestamp(text).map(|time| Value::Timestamp(time).to_text().into_owned());
    assert_eq!(read("2023-01-02T12:13:14+08:00").as_deref(), Some("2023-01-02T04:13:14Z"));
    for text in ["2023-01-02T00:00:00Z", "2023-01-02T00:00:00", "2023-01-02 00:00:00", "2023-01-02"] {
        assert_eq!(read(text).as_deref(), Some("2023-01-02T00:00:00Z"), "{text}");
    }
    assert_eq!(read("yesterday"), None);
}

#[test]
fn values_of_different_types_are_not_compared() {
    let seven = Value::Integer(7);
    assert_eq!(seven.order(&Value::Float(7.5)), Ok(Ordering::Less));
    assert_eq!(
        &*seven.is(&Value::text("7")).unwrap_err(),
        "7 (INTEGER) is not STRING, and cannot be compared"
    );
    let day = Value::of_json(r#"{"$date":"2023-01-02"}"#).unwrap();
    assert_eq!(day.order(&Value::text("2023-01-03")), Ok(Ordering::Less));
    assert_eq!(day.is(&Value::text("2023-01-02")), Ok(true));
}

#[test]
fn every_usual_form_of_a_timestamp_is_read() {
    let read = |text| time_text::timestamp(text).map(|time| Value::Timestamp(time).to_text().into_owned());
    for text in [
        "2024-03-10T14:25",
        "2024-03-10 14:25",
        "2024-03-10t14:25:00z",
        "2024-03-10T15:25:00+0100",
        "2024-03-10 15:25:00+01",
        "2024-03-10 15:25+01:00",
        "2024-03-10 08:55:00 -05:30",
        "2024-03-10 14:25:00 UTC",
        "2024-03-10 14:25:00.000 +0000 UTC",
        "2024-03-10 16:25:00 GMT+2",
        "2024-03-10T14:25:00,0000009Z",
        "2024/03/10 14:25:00",
        "20240310T142500Z",
        "20240310T1525+01",
        "20240310142500",
        "2024-3-10 14:25",
        " 2024-03-10 14:25:00 ",
        "Sun, 10 Mar 2024 15:25:00 +0100",
        "Sun, 10 Mar 2024 14:25:00 GMT",
        "1710080700000",
    ] {
        assert_eq!(read(text).as_deref(), Some("2024-03-10T14:25:00Z"), "{text}");
    }
    assert_eq!(read("2016-12-31T23:59:60Z").as_deref(), Some("2016-12-31T23:59:60Z"));
    for text in [
        "",
        "2024",
        "2024-02-30",
        "2024-03-10T",
        "2024-03-10 25:00",
        "2024-03-10 14:25 CET",
        "1710080700",
        "2024-03/10",
    ] {
        assert_eq!(read(text), None, "{text}");
    }
}

#[test]
fn a_value_stays_small() {
    assert!(size_of::<Value<'_>>() <= 32);
}

#[test]
fn any_json_becomes_canonical() {
    let text = r#" {"b": [1.0, {"$numberLong": "7"}, "x\",:]"], "a\n": 18446744073709551615, "c": {"$numberDecimal": "1.50e1"}} "#;
    let value = Value::of_any_json(text).unwrap();
    assert_eq!(
        value.to_json(),
        r#"{"a\n":18446744073709551615,"b":[1,7,"x\",:]"],"c":{"$numberDecimal":"15.0"}}"#
    );
    let fields: Vec<_> = value.fields().unwrap().collect();
    assert_eq!((fields.len(), fields[0].0.as_ref()), (3, "a\n"));
    assert_eq!(json::elements(fields[1].1).collect::<Vec<_>>(), ["1", "7", r#""x\",:]""#]);
}

#[test]
fn all_values_have_one_order() {
    let ascending = r#"[false, true, -1e300, -1, 1e-40, 0.1, {"$numberDecimal": "0.10000000000000000001"}, 9223372036854775807,
        18446744073709551615, 1.8446744073709552e19, {"$date": "2024-01-01"}, {"$timestamp": "2024-01-01T00:00:01Z"},
        {"$time": "01:00:00"}, {"$interval": "PT24H"}, {"$interval": "P1D"}, "10", "9", [9], [9, 1], [10], {"a": 1}, null]"#;
    let array = Value::of_any_json(ascending).unwrap();
    let values: Vec<_> =
        array.elements().unwrap().into_iter().map(|json| Value::of_json(json).unwrap()).collect();
    for (row, left) in values.iter().enumerate() {
        for (column, right) in values.iter().enumerate() {
            assert_eq!(left.total_order(right), row.cmp(&column), "{left:?} {right:?}");
        }
    }
}

proptest::proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn timestamp_parser_agrees_with_chrono(
        text in "[0-9]{4}-(0[0-9]|1[0-2])-[0-3][0-9][Tt ][0-2][0-9]:[0-6][0-9]:[0-6][0-9]([.][0-9]{1,12})?(Z|[+-][0-2][0-9]:[0-6][0-9])",
    ) {
        use chrono::SubsecRound as _;
        let expected = DateTime::parse_from_rfc3339(&text).ok().map(|time| time.to_utc().trunc_subsecs(6));
        proptest::prop_assert_eq!(time_text::timestamp(&text), expected);
    }
}

#[test]
fn common_scalars_are_read_like_all_other_json() {
    let labels = name::ALL.iter().flat_map(|label| {
        ["7", "-1.50", "9223372036854775808", "2023-01-02", "2023-01-02 12:13:14+01", r#"7","a":"b"#]
            .map(|text| format!(r#"{{"{label}":"{text}"}}"#))
    });
    let plain = ["7", "07", "7.0", "9223372036854775808", "\"", "\"é\"", "\"\n\"", r#""a\n""#, r#""a"b""#];
    for json in labels.chain(plain.map(str::to_owned)) {
        // The space bypasses the fast path.
        let [fast, full] =
            ["", " "].map(|space| format!("{:?}", Value::of_any_json(&format!("{space}{json}"))));
        assert_eq!(fast, full, "{json}");
    }
}
