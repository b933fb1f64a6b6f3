//! The records of database sources: truncations, replayed changes, and the values of all types.

use super::Running;
use crate::testing::{self, RAW, assert_parts_match, batch_at, record};
use bytes::Bytes;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT, note TEXT) FROM s";
const TRUNCATE: &str = r#"{"_hstream_change":"truncate"}"#;
const TIME_MS: u64 = 1_700_000_000_000;

/// Sources store JSON text.
fn raw(json: &str) -> Bytes {
    record(RAW, "", json.as_bytes())
}

fn row(id: usize, n: usize) -> Bytes {
    raw(&format!(r#"{{"key":{{"id":{id}}},"value":{{"id":{id},"n":{n},"note":"some text"}}}}"#))
}

impl Running {
    /// Runs one step, and returns the number of its state changes and of its errors.
    pub(super) fn step_at(&mut self, time_ms: u64, records: &[Bytes]) -> (usize, usize) {
        let batches = [batch_at(time_ms, records)];
        let step = self.operator.step(&batches[..records.len().min(1)], time_ms).unwrap();
        let counts = (step.changes.len(), step.dropped.len());
        testing::change(&mut self.states, step);
        assert_parts_match(&*self.operator, &self.states);
        counts
    }
}

#[test]
fn a_truncation_removes_the_earlier_rows_from_a_table_and_its_readers() {
    let mut table = Running::new(TABLE);
    table.feed(&[row(1, 1), row(2, 2), row(3, 3)]);
    let mut sum = table.reader("SELECT COUNT(*) AS ids, COALESCE(SUM(n), 0) AS total FROM t WHERE n > 1");
    let mut some = table.reader("SELECT id FROM t WHERE id < 4");
    let records = [row(4, 4), raw(TRUNCATE), row(5, 5), raw(TRUNCATE), row(2, 2), row(6, 6)];
    for (running, expected) in
        [(&mut table, "2 2 some text; 6 6 some text"), (&mut sum, "2 8"), (&mut some, "2")]
    {
        assert_eq!(running.feed(&records), [""; 0]);
        assert_eq!(running.rows(), expected);
        running.restart();
        assert_eq!(running.rows(), expected);
    }
    assert_eq!(table.append(&[TRUNCATE]), [""; 0]);
    assert_eq!((table.rows().as_str(), table.states.len()), ("", 0));
}

#[test]
fn a_large_table_is_truncated_in_steps_that_survive_a_restart() {
    let mut table = Running::new(TABLE);
    table.feed(&(0..2000).map(|id| row(id, 1)).collect::<Vec<_>>());
    let select = "SELECT COUNT(*) AS ids, COALESCE(SUM(n), 0) AS total FROM t";
    let mut early = table.reader(select);
    let kept = raw(r#"{"key":{"id":9},"value":{"id":9,"n":9},"unchanged":["note"]}"#);
    let records = [raw(TRUNCATE), row(7, 1), row(8, 5), kept, row(3000, 10)];
    for running in [&mut table, &mut early] {
        let (first, _) = running.step_at(TIME_MS, &records);
        let (second, _) = running.step_at(TIME_MS, &[]);
        assert!(running.operator.is_busy() && first.max(second) < 500, "{first} {second}");
    }
    let late = table.reader(select);
    table.restart();
    early.restart();
    assert_eq!(table.rows(), "3000 10 some text; 7 1 some text; 8 5 some text");
    assert_eq!([early.rows(), late.rows()], ["3 16", "3 16"]);
}

#[test]
fn only_the_exact_record_truncates() {
    let mut table = Running::new(TABLE);
    let errors = table.append(&[
        r#"{"id": 1}"#,
        r#"{"_hstream_change": "truncate", "id": 2}"#,
        r#"{"_hstream_change": "delete"}"#,
    ]);
    assert_eq!((table.rows().as_str(), errors.len()), ("1 NULL NULL; 2 NULL NULL", 1));
    let mut table = Running::new("CREATE TABLE t (_hstream_change TEXT PRIMARY KEY)");
    table.run("INSERT INTO t VALUES ('delete'), ('truncate')", "");
    assert_eq!(table.rows(), "delete; truncate");
}

#[test]
fn a_change_that_keeps_columns_of_a_missing_row_is_reported_unless_it_is_a_replay() {
    let update =
        |id: usize| raw(&format!(r#"{{"key":{{"id":{id}}},"value":{{"n":2}},"unchanged":["note"]}}"#));
    let delete = raw(r#"{"key":{"id":1},"value":null}"#);
    let mut table = Running::new(TABLE);
    assert_eq!(table.feed(&[row(1, 1), update(1), delete.clone(), update(1), update(2)]), [""; 0]);
    table.restart();
    assert_eq!(table.step_at(TIME_MS + 59_000, &[delete]).1, 0);
    assert_eq!(table.operator.due_ms(), Some(TIME_MS + 60_000));
    assert_eq!(table.step_at(TIME_MS + 60_000, &[]).1, 1, "row 2 is missing");
    assert_eq!(table.step_at(TIME_MS + 60_000, &[update(3), raw(TRUNCATE)]).1, 0);
    assert_eq!(table.step_at(TIME_MS + 200_000, &[]).1, 0);
    assert_eq!((table.rows().as_str(), table.states.len()), ("", 0));
}

#[test]
fn the_values_of_database_sources_fit_declared_columns() {
    for (data_type, json, expected) in [
        ("BIGINT", "9223372036854775807", "9223372036854775807"),
        ("DECIMAL", "12345678901234567890.123456789", "12345678901234567890.123456789"),
        ("DECIMAL(30,2)", "1234567890123456789012.50", "1234567890123456789012.50"),
        ("TEXT", "18446744073709551615", "18446744073709551615"),
        ("DOUBLE PRECISION", "0.1", "0.1"),
        ("DOUBLE PRECISION", r#""NaN""#, "NaN"),
        ("REAL", r#""-Infinity""#, "-Infinity"),
        ("DECIMAL(5,2)", r#""NaN""#, "NaN"),
        ("DATE", r#""2026-01-05""#, "2026-01-05"),
        ("TIME", r#""10:30:00.123456""#, "10:30:00.123456"),
        ("TIMESTAMP", r#""2026-01-05T10:30:00.123456""#, "2026-01-05T10:30:00.123456Z"),
        ("TIMESTAMPTZ", r#""2026-01-05T10:30:00.123456Z""#, "2026-01-05T10:30:00.123456Z"),
        ("INTERVAL", r#""P1Y2M3DT4H5M6.5S""#, "P1Y2M3DT4H5M6.5S"),
        ("BYTEA", r#""AP8=""#, "AP8="),
        ("BIGINT[]", "[9007199254740993,null]", "9007199254740993"),
        ("TEXT[][]", r#"[["a"],["b"]]"#, r#"[["a"],["b"]]"#),
        ("JSON", r#"{"a":[1,{"b":null}]}"#, r#"{"a":[1,{"b":null}]}"#),
        ("JSON", r#""text""#, "text"),
        ("UUID", r#""67e55044-10b1-426f-9247-bb680e5fe0c8""#, "67e55044-10b1-426f-9247-bb680e5fe0c8"),
    ] {
        let mut table =
            Running::new(&format!("CREATE TABLE t (id BIGINT PRIMARY KEY, v {data_type}) FROM s"));
        let id = "9007199254740993";
        let change = raw(&format!(r#"{{"key":{{"id":{id}}},"value":{{"id":{id},"v":{json}}}}}"#));
        assert_eq!(table.feed(&[change]), [""; 0], "{data_type} {json}");
        table.restart();
        let rows = table.rows();
        assert!(rows.strip_prefix(id).is_some_and(|v| v.contains(expected)), "{data_type} {json}: {rows}");
        assert_eq!(table.feed(&[raw(&format!(r#"{{"key":{{"id":{id}}},"value":null}}"#))]), [""; 0]);
        assert_eq!(table.rows(), "");
    }
}

#[test]
fn a_view_passes_nan_on_and_reports_computing_with_it() {
    let table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, x DOUBLE PRECISION) FROM s");
    let records = [raw(r#"{"id":1,"x":"NaN"}"#), raw(r#"{"id":2,"x":2.5}"#)];
    let mut copy = table.reader("SELECT id, x FROM t WHERE id = 1");
    assert_eq!(copy.feed(&records), [""; 0]);
    assert!(copy.rows().contains("NaN"), "{}", copy.rows());
    let mut sum = table.reader("SELECT COUNT(*) AS ids, SUM(x) AS total FROM t");
    assert_eq!(sum.feed(&records).len(), 1);
    sum.feed(&[raw(r#"{"id":1,"x":1}"#)]);
    assert_eq!(sum.rows(), "2 3.5");
}
