//! Values and declarations that differ from the columns of earlier files.

use super::{
    duckdb::query,
    lake::{MORNING_MS, appended, files_below, numbers_catalog},
};
use crate::support::{Setup, catalog};
use serde_json::{Value, json};

const ALL: &str = "read_parquet('**/*.parquet', union_by_name = true)";

fn record(index: u32, fields: &str) -> String {
    appended(&format!("1-1-{index}"), MORNING_MS, fields)
}

#[test]
fn a_value_that_does_not_fit_widens_its_column() {
    let columns = json!({
        "a": {"type": "integer"},
        "b": {"type": "integer"},
        "c": {"type": "number"},
        "d": {"type": "string", "format": "date"},
        "e": {"type": "string", "format": "time", "airbyte_type": "time_without_timezone"},
        "f": {"type": "number", "hstream_type": "decimal(6,2)"},
    });
    let catalog = catalog(columns, json!({}));
    let usual = r#""a":1,"b":1,"c":1.5,"d":"2026-01-05","e":"10:00:00","f":1.25,"_hstream_time":"x""#;
    let unusual = r#""a":"x","b":1.5,"c":9007199254740993,"d":"0000-00-00","e":"30:00:00","f":"NaN""#;
    let lines = [record(0, usual), record(1, unusual), record(2, usual)];
    let mut setup = Setup::of_type("files", json!({}));
    setup.notes_rejected = true;
    for _ in 0..2 {
        assert!(setup.write_all(&catalog, &lines).rejected().is_empty());
        assert_eq!(files_below(&setup.file("users")).len(), 2);
    }
    let sql = format!("SELECT a, b, c, d, e, f, hour(_hstream_time) FROM {ALL} ORDER BY _hstream_record_id");
    let usual = "1|1.0|1.5|2026-01-05|10:00:00|1.25|10";
    assert_eq!(
        query(&setup.file(""), [&sql]),
        [[usual, "x|1.5|9007199254740993|0000-00-00|30:00:00|NaN|10", usual]]
    );
}

#[test]
fn files_stay_readable_together_when_the_declared_types_change() {
    let (text, object) = (json!({"type": "string"}), json!({"type": "object"}));
    let before = json!({"a": object, "b": text, "c": {"type": "integer"}});
    let after = json!({"a": text, "b": object, "c": {"type": "string", "format": "date"}});
    let setup = Setup::of_type("files", json!({}));
    setup.write_all(&catalog(before, json!({})), &[record(0, r#""a":{"id":1},"b":"x","c":7"#)]);
    let reset = json!({"generation_id": 2});
    setup.write_all(&catalog(after, reset), &[record(1, r#""a":"cus_2","b":{},"c":"2026-01-05""#)]);
    assert_eq!(
        query(
            &setup.file(""),
            [&format!("SELECT typeof(a), a, b, c FROM {ALL} ORDER BY _hstream_record_id")]
        ),
        [[r#"JSON|{"id":1}|x|7"#, r#"JSON|"cus_2"|{}|2026-01-05"#]]
    );
}

#[test]
fn captured_keys_decimals_and_json_values_are_exact() {
    let decimal = |name: &str| json!({"type": ["null", "number"], "hstream_type": name});
    let key = json!({"id": decimal("decimal(20,0)"), "part": {"type": "number"}});
    let row = json!({"id": key["id"], "part": key["part"], "sum": decimal("decimal(20,4)"), "doc": {"hstream_type": "json"}});
    let object = |properties| json!({"type": ["null", "object"], "properties": properties});
    let catalog = catalog(json!({"key": object(key), "value": object(row)}), json!({}));
    let put = |index: u32, id: u64, doc: &str| {
        let key = format!(r#""id":{id},"part":{id}"#);
        record(
            index,
            &format!(r#""key":{{{key}}},"value":{{{key},"sum":1234567890123456.7891,"doc":{doc}}}"#),
        )
    };
    let setup = Setup::of_type("files", json!({}));
    setup.write_all(&catalog, &[put(0, 1, r#""123""#), put(1, u64::MAX, "123")]);
    assert_eq!(
        query(&setup.file(""), [&format!("SELECT typeof(id), id, part, sum, doc FROM {ALL} ORDER BY id")]),
        [[
            r#"DECIMAL(20,0)|1|1|1234567890123456.7891|"123""#,
            "DECIMAL(20,0)|18446744073709551615|18446744073709551615|1234567890123456.7891|123",
        ]]
    );
}

#[test]
fn a_schema_of_the_rows_keeps_the_change_log() {
    let setup = Setup::of_type("files", json!({}));
    let lines = [
        record(0, r#""key":{"id":1},"value":{"id":1,"d":"x"},"unchanged":["note"]"#),
        record(1, r#""key":{"id":1},"value":null"#),
    ];
    setup.write_all(&catalog(json!({"d": {"type": "string"}}), json!({})), &lines);
    let sql = format!(
        "SELECT id, d, _hstream_change, _hstream_unchanged FROM {ALL} WHERE _hstream_order > '' ORDER BY _hstream_order"
    );
    assert_eq!(query(&setup.file(""), [&sql]), [[r#"1|x|upsert|["note"]"#, "1|NULL|delete|NULL"]]);
}

#[test]
fn objects_that_look_like_type_labels_stay() {
    let setup = Setup::of_type("files", json!({}));
    let lines = [record(0, r#""a":{"$numberLong":"5"},"b":{"$numberLong":"5"}"#)];
    setup.write_all(&catalog(json!({"a": {"type": "string"}, "b": {"type": "object"}}), json!({})), &lines);
    assert_eq!(
        query(&setup.file(""), [&format!("SELECT a, b FROM {ALL}")]),
        [[r#"{"$numberLong":"5"}|{"$numberLong":"5"}"#]]
    );
}

/// Writes three records in two runs. The second run declares other columns. Returns its rejections and warnings.
fn write_changing_columns(settings: Value) -> (Setup, usize, String) {
    let mut setup = Setup::of_type("files", settings);
    setup.notes_rejected = true;
    let before = json!({"price": {"type": "integer"}, "old": {"type": "boolean"}});
    setup.write_all(&catalog(before, json!({})), &[record(0, r#""price":10,"old":true"#)]);
    let after = json!({"new": {"type": "integer"}, "price": {"type": "number"}});
    let lines = [record(1, r#""price":10.5"#), record(2, r#""new":1,"price":11"#)];
    let output = setup.write_all(&catalog(after, json!({})), &lines);
    (setup, output.rejected().len(), status_warnings(&output.text))
}

fn status_warnings(output: &str) -> String {
    output.lines().filter(|line| line.contains(r#""hstream":{"warning""#)).collect()
}

#[test]
fn every_run_warns_of_a_folder_with_mixed_columns_unless_that_was_chosen() {
    let (setup, _, warnings) = write_changing_columns(json!({}));
    assert!(warnings.contains("from BIGINT to DOUBLE"), "{warnings}");
    assert_eq!(status_warnings(&setup.write_all(&numbers_catalog(), &[]).text), warnings);
    assert_eq!(write_changing_columns(json!({"schema_folders": false})).2, "");
}

#[test]
fn fixed_types_keep_the_columns_of_the_first_file() {
    let (setup, rejected, warnings) = write_changing_columns(json!({"fixed_types": true}));
    assert!(
        rejected == 1 && warnings.contains("_hstream_extra") && !warnings.contains("differ"),
        "{warnings}"
    );
    let sql = "SELECT price, old, _hstream_extra FROM 'users/**/*.parquet' ORDER BY price";
    assert_eq!(query(&setup.file(""), [sql]), [["10|true|NULL", r#"11|NULL|{"new":1}"#]]);
}

#[test]
fn each_set_of_columns_gets_its_own_schema_folder() {
    let (setup, rejected, warnings) = write_changing_columns(json!({"schema_folders": true}));
    assert!(rejected == 0 && warnings.contains("users/v002-"), "{warnings}");
    setup
        .write_all(&catalog(json!({"price": {"type": "integer"}}), json!({})), &[record(3, r#""price":12"#)]);
    let sql = |number| format!("SELECT price, old FROM 'users/v00{number}-*/**/*.parquet' ORDER BY price");
    let [first, second] = query(&setup.file(""), [&sql(1), &sql(2)]);
    assert_eq!(first, ["10|true"]);
    assert_eq!(second, ["10.5|NULL", "11.0|NULL", "12.0|NULL"]);
}

#[test]
fn fixed_types_avoid_the_partitions_that_pandas_refuses() {
    let setup = Setup::of_type("files", json!({"fixed_types": true, "partition_field": "date"}));
    let catalog = catalog(json!({"date": {"type": "string", "format": "date"}}), json!({}));
    setup.write_all(&catalog, &[record(0, r#""date":null"#), record(1, r#""date":"2026-01-05""#)]);
    let sql = "SELECT date, _hstream_field_date FROM 'users/**/*.parquet' ORDER BY date";
    assert_eq!(query(&setup.file(""), [sql]), [["1970-01-01|NULL", "2026-01-05|2026-01-05"]]);
}
