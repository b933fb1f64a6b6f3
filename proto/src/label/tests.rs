use super::*;
use crate::sql_value::struct_codec::struct_of;
use prost::Message as _;
use prost_types::{ListValue, Struct, Value, value::Kind};
use serde_json::Value as Json;

fn encoded(json: &str) -> Vec<u8> {
    struct_of(json).unwrap().encode_to_vec()
}

fn with_field(kind: Kind) -> Struct {
    Struct { fields: [("a".to_owned(), Value { kind: Some(kind) })].into() }
}

#[test]
fn every_conversion_gives_the_same_plain_value() {
    for (stored, expected, type_name) in [
        (r#"{"$numberLong":"-9223372036854775808"}"#, "-9223372036854775808", "INTEGER"),
        (r#"{"$numberDouble":"2.0"}"#, "2.0", "FLOAT"),
        (r#"{"$numberDouble":"NaN"}"#, r#""NaN""#, "FLOAT"),
        (r#"{"$numberDecimal":"12.50"}"#, "12.5", "DECIMAL"),
        (r#"{"$numberDecimal":"100.00"}"#, "100.0", "DECIMAL"),
        (r#"{"$numberDecimal":"-0.1"}"#, "-0.1", "DECIMAL"),
        (r#"{"$numberDecimal":"9007199254740993"}"#, "9007199254740993", "DECIMAL"),
        (r#"{"$numberDecimal":"9007199254740993.0"}"#, r#""9007199254740993.0""#, "DECIMAL"),
        (r#"{"$numberDecimal":"18446744073709551615"}"#, "18446744073709551615", "DECIMAL"),
        (r#"{"$numberDecimal":"18446744073709551617"}"#, r#""18446744073709551617""#, "DECIMAL"),
        (r#"{"$numberDecimal":"0.33333333333333333333"}"#, r#""0.33333333333333333333""#, "DECIMAL"),
        (r#"{"$binary":{"base64":"AAE=","subType":"00"}}"#, r#""AAE=""#, "BYTEA"),
        (r#"{"$date":"2024-02-29"}"#, r#""2024-02-29""#, "DATE"),
        (r#"{"$time":"10:00:01.500"}"#, r#""10:00:01.500""#, "TIME"),
        (r#"{"$timestamp":"2026-01-01T00:00:00Z"}"#, r#""2026-01-01T00:00:00Z""#, "TIMESTAMP"),
        (r#"{"$timestamp":"soon"}"#, r#"{"$timestamp":"soon"}"#, "OBJECT"),
        (r#"{"$interval":"P1DT2H"}"#, r#""P1DT2H""#, "INTERVAL"),
        (r#"[{"deep":{"$numberLong":"1"}},null,true]"#, r#"[{"deep":1},null,true]"#, "ARRAY"),
        (r#"{"$numberLong":5}"#, r#"{"$numberLong":5}"#, "OBJECT"),
        (r#"{"$numberDecimal":"1e3"}"#, r#"{"$numberDecimal":"1e3"}"#, "OBJECT"),
        (r#"{"$numberLong":"1","x":-2.5}"#, r#"{"$numberLong":"1","x":-2.5}"#, "OBJECT"),
        ("{}", "{}", "OBJECT"),
        ("3", "3", "INTEGER"),
    ] {
        let (row, expected_row) = (format!(r#"{{"a":{stored}}}"#), format!(r#"{{"a":{expected}}}"#));
        let (json, bytes): (Json, _) = (serde_json::from_str(&row).unwrap(), encoded(&row));
        assert_eq!(plain(json.clone()).to_string(), expected_row);
        assert_eq!(Json::Object(json_row(&bytes).unwrap()).to_string(), expected_row);
        assert_eq!(serde_json::to_string(&PlainRow(&bytes)).unwrap(), expected_row);
        assert_eq!(serde_json::to_string(&PlainStruct(&struct_of(&row).unwrap())).unwrap(), expected_row);
        let (_, typed) = typed_row(&bytes).unwrap().remove(0);
        let relabelled = SqlValue::from_json(&typed.to_labelled());
        for value in [typed, SqlValue::from_json(&json["a"]), relabelled] {
            assert_eq!(value.type_name(), type_name, "{stored}");
            assert_eq!(value.to_plain().to_string(), expected);
        }
    }
}

#[test]
fn typed_values_have_their_content() {
    let row =
        encoded(r#"{"a":{"$timestamp":"1970-01-01T01:00:01+01:00"},"b":{"$binary":{"base64":"AAE="}}}"#);
    let second = chrono::DateTime::from_timestamp(1, 0).unwrap();
    assert_eq!(typed_row(&row).unwrap(), [("a".into(), second.into()), ("b".into(), vec![0_u8, 1].into())]);
    assert_eq!(SqlValue::from(Json::from(u64::MAX)), SqlValue::Decimal(u64::MAX.to_string()));
}

#[test]
fn columns_keep_their_order() {
    let row = ["line", "delay", "at"].map(|name| encoded(&format!(r#"{{"{name}":1}}"#))).concat();
    assert_eq!(serde_json::to_string(&PlainRow(&row)).unwrap(), r#"{"line":1,"delay":1,"at":1}"#);
    let names: Vec<_> = typed_row(&row).unwrap().into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["line", "delay", "at"]);
}

#[test]
fn unlabelled_non_finite_numbers_become_strings() {
    let row = with_field(Kind::NumberValue(f64::NEG_INFINITY)).encode_to_vec();
    assert_eq!(json_row(&row).unwrap()["a"], "-Infinity");
    assert_eq!(serde_json::to_string(&PlainRow(&row)).unwrap(), r#"{"a":"-Infinity"}"#);
}

#[test]
fn damaged_rows_are_refused_like_by_the_generated_decoder() {
    let row = encoded(r#"{"a":{"$numberLong":"1"},"b":["ü",{"c":2.5}],"d":true}"#);
    for length in 0..row.len() {
        let is_valid = Struct::decode(&row[..length]).is_ok();
        assert_eq!(typed_row(&row[..length]).is_ok(), is_valid, "{length}");
        assert_eq!(json_row(&row[..length]).is_ok(), is_valid, "{length}");
        assert_eq!(serde_json::to_string(&PlainRow(&row[..length])).is_ok(), is_valid, "{length}");
    }
    let nest = |inner, _| Kind::ListValue(ListValue { values: vec![Value { kind: Some(inner) }] });
    assert_eq!(
        typed_row(&with_field((0..100).fold(Kind::NullValue(0), nest)).encode_to_vec()),
        Err(Malformed)
    );
}

#[test]
fn intervals_round_trip() {
    for text in ["PT0S", "P1Y2M3DT4H5M6.5S", "PT-1.000001S", "PT-0.000001S", "P-3D", "PT26H", "P1M", "PT1M"] {
        assert_eq!(text.parse::<Interval>().unwrap().to_string(), text);
    }
    assert_eq!("P2WT-0.5S".parse(), Ok(Interval { months: 0, days: 14, micros: -500_000 }));
    for text in ["", "P", "PT", "1D", "P1", "Pü", "PTS", "PT1D", "P1H", "P1Dx", "PT99999999999999999H"] {
        assert_eq!(text.parse::<Interval>(), Err(ParseIntervalError), "{text}");
    }
}

#[test]
fn the_check_for_labels_misses_none() {
    assert!(has_label(br#"{"a":{"$date":"x"}}"#) && has_label(br#"{"a":{"\u0024date":"x"}}"#));
    assert!(!has_label(br#"{"a":{"date":"x"}}"#));
}
