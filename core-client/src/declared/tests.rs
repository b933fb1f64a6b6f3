//! Tests of the checks and conversions of writers.

use super::*;
use crate::record::PayloadKind;
use hstreamdb_proto::sql_value::struct_codec;
use serde_json::json;
use std::sync::Arc;

fn fitter(description: &Json, input: InputKind) -> Fitter {
    Fitter::new(Arc::new(Target::of(description).unwrap()), input, true)
}

fn table() -> Json {
    json!({
        "declaredColumns": [
            {"name": "id", "type": "BIGINT", "notNull": true},
            {"name": "name", "type": "TEXT", "notNull": true},
            {"name": "qty", "type": "DOUBLE PRECISION", "notNull": true},
        ],
        "primaryKey": ["id"], "defaultColumns": ["qty"], "changeColumn": "op",
    })
}

fn reasons(fitter: &mut Fitter, record: &str) -> String {
    fitter.fit(PayloadKind::Raw, record.as_bytes());
    fitter.misfits().iter().map(|misfit| misfit.reason.as_str()).collect::<Vec<_>>().join(" | ")
}

fn converted(fitter: &Fitter) -> Vec<String> {
    let fields = struct_codec::members(fitter.converted().unwrap()).flatten();
    fields.map(|(name, value)| format!("{name}={}", struct_codec::read(value).unwrap().to_json())).collect()
}

#[test]
fn a_table_takes_its_change_records_and_defaults() {
    let mut fitter = fitter(&table(), InputKind::Objects);
    for (record, expected) in [
        (r#"{"id":1,"name":"a"}"#, ""),
        (r#"{"id":1.5,"name":"a"}"#, "column id: the value (FLOAT) does not fit BIGINT"),
        (r#"{"id":1,"name":"a"}"#, ""),
        (r#"{"id":1,"name":"a","qty":"NaN"}"#, ""),
        (r#"{"id":1}"#, "column name: the value is missing or NULL, but the column is NOT NULL"),
        (
            r#"{"id":1,"name":"a","quantity":2}"#,
            r#""quantity" is not a declared column; the input lacks qty"#,
        ),
        (r#"{"_hstream_change":"truncate"}"#, ""),
        (r#"{"id":1,"ID":2,"name":"a","qty":2}"#, r#""ID" is not a declared column"#),
        ("hello", "the record is not a JSON object, or is nested too deeply"),
        (r#"{"id":1,"op":"delete"}"#, ""),
        (r#"{"id":1,"_ab_cdc_deleted_at":"2026-01-05"}"#, ""),
        (r#"{"key":{"id":1},"value":null}"#, ""),
        (r#"{"key":{"id":1},"value":{},"unchanged":["name"]}"#, ""),
        (r#"{"key":{"id":"x"},"value":null}"#, "column id: the value (STRING) does not fit BIGINT"),
    ] {
        assert_eq!(reasons(&mut fitter, record), expected, "{record}");
    }
    assert_eq!(fitter.converted(), None);
}

#[test]
fn a_converted_record_has_the_declared_names_and_keeps_other_fields() {
    let mut fitter = fitter(&table(), InputKind::Objects);
    reasons(&mut fitter, r#"{"z":1,"Name":12345678901234567890123,"ID":"7"}"#);
    assert_eq!(converted(&fitter), ["id=7", r#"name="12345678901234567890123""#, "z=1"]);
}

#[test]
fn only_rows_have_json_text() {
    let columns =
        json!({"declaredColumns": [{"name": "a", "type": "JSON[]"}, {"name": "j", "type": "JSON"}]});
    for (input, expected) in [
        (InputKind::Rows, ["a=[{},null]", "j=[1]"]),
        (InputKind::Objects, [r#"a=["{}",null]"#, r#"j="[1]""#]),
    ] {
        let mut fitter = fitter(&columns, input);
        assert_eq!(reasons(&mut fitter, r#"{"a":["{}",null],"j":"[1]"}"#), "");
        assert_eq!(converted(&fitter), expected);
    }
}

#[test]
fn warnings_are_limited_for_each_column_and_in_all() {
    let (mut fitter, mut log, mut reported) = (fitter(&table(), InputKind::Objects), MisfitLog::default(), 0);
    for number in 0..100 {
        reasons(&mut fitter, &format!(r#"{{"id":"x","name":"a","other{number}":1}}"#));
        reported += fitter.misfits().iter().filter(|misfit| log.admits(misfit)).count();
    }
    assert_eq!(reported, 5 + 49);
}
