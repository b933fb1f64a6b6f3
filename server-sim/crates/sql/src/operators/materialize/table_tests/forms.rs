//! The forms of change records.

use super::Running;
use crate::testing::{RAW, record};

const FOLLOWER: &str =
    "CREATE TABLE t (id BIGINT PRIMARY KEY, name TEXT NOT NULL, price DECIMAL(6,2)) FROM s";

#[test]
fn plain_wrapped_and_airbyte_records_change_rows() {
    let mut table = Running::new(FOLLOWER);
    let errors = table.append(&[
        r#"{"id": 1, "name": "a", "price": 1.5, "other": true}"#,
        r#"{"ID": 2, "Name": "b"}"#,
        r#"{"key": {"id": 3}, "value": {"id": 3, "name": "c", "price": 3}}"#,
        r#"{"key": {"id": 4}, "value": {"name": "d"}}"#,
        r#"{"id": 5, "name": "e", "_ab_cdc_deleted_at": null}"#,
    ]);
    assert_eq!(
        (table.rows().as_str(), errors.len()),
        ("1 a 1.50; 2 b NULL; 3 c 3.00; 4 d NULL; 5 e NULL", 0)
    );
    let errors = table.append(&[
        r#"{"id": 1, "name": "x"}"#,
        r#"{"key": {"id": 2}, "value": null}"#,
        r#"{"key": {"id": 3}, "value": {"name": "y", "price": null}, "unchanged": ["price"]}"#,
        r#"{"id": 5, "_ab_cdc_deleted_at": "2024-01-15T10:00:00Z"}"#,
        r#"{"key": {"id": 9}, "value": null}"#,
    ]);
    table.restart();
    assert_eq!((table.rows().as_str(), errors.len()), ("1 x NULL; 3 y 3.00; 4 d NULL", 0));
}

#[test]
fn a_change_that_does_not_fit_leaves_the_old_row() {
    let mut table = Running::new(FOLLOWER);
    table.append(&[r#"{"id": 1, "name": "a"}"#]);
    for (json, expected) in [
        (r#"{"id": 1, "name": "b", "price": "cheap"}"#, "wrong type: column price"),
        (r#"{"id": 1}"#, "wrong type: column name"),
        (r#"{"name": "b"}"#, "wrong type: column id"),
        (r#"{"key": {"other": 1}, "value": null}"#, "wrong type: column id"),
        (r#"{"key": {"id": 1}, "value": 7}"#, "wrong type: \"value\" must be an object"),
        (r#"{"key": {"id": 1}, "unchanged": []}"#, "wrong type: a change needs"),
        (
            r#"{"key": {"id": 1}, "value": {"name": "b"}, "unchanged": "price"}"#,
            "wrong type: \"unchanged\" must be",
        ),
        (
            r#"{"key": {"id": 1}, "update": {"values": {"name": "b"}}}"#,
            "wrong type: \"update\" and \"delete\" are only",
        ),
    ] {
        let errors = table.append(&[json]);
        assert!(matches!(&errors[..], [error] if error.starts_with(expected)), "{json}: {errors:?}");
    }
    assert!(table.feed(&[record(RAW, "", b"\xff")])[0].starts_with("no JSON object"));
    assert_eq!(table.rows(), "1 a NULL");
}

#[test]
fn columns_called_key_and_value_are_not_a_wrapper() {
    let mut table = Running::new("CREATE TABLE t (key BIGINT PRIMARY KEY, value JSONB)");
    table.run("INSERT INTO t VALUES (1, NULL), (2, '{\"key\": 7}'), (3, NULL)", "");
    table.append(&[r#"{"key": {"key": 4}, "value": {"key": 4, "value": 5}}"#]);
    table.run("DELETE FROM t WHERE key = 3", "");
    assert_eq!(table.rows(), r#"1 NULL; 2 {"key":7}; 4 5"#);

    let mut table = Running::new("CREATE TABLE t (value TEXT PRIMARY KEY, key JSONB)");
    table.run("INSERT INTO t VALUES ('a', '{\"value\": \"b\"}'), ('b', NULL)", "");
    table.run("DELETE FROM t WHERE value = 'b'", "");
    assert_eq!(table.rows(), r#"a {"value":"b"}"#);
}

#[test]
fn a_change_column_and_a_declared_airbyte_field_decide_deletions() {
    let mut table =
        Running::new("CREATE TABLE t (id INT PRIMARY KEY, n INT) FROM s WITH (CHANGE_COLUMN = 'op')");
    let errors = table.append(&[
        r#"{"id": 1, "n": 1, "op": "insert"}"#,
        r#"{"id": 2, "n": 2, "op": "update"}"#,
        r#"{"id": 1, "n": 1, "op": "delete"}"#,
        r#"{"id": 2, "n": 3, "op": "d"}"#,
    ]);
    assert_eq!((table.rows().as_str(), errors.len()), ("2 2", 1));

    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, _ab_cdc_deleted_at DATE) FROM s");
    table.append(&[r#"{"id": 1, "_ab_cdc_deleted_at": "2024-01-15"}"#]);
    assert_eq!(table.rows(), "1 2024-01-15");
}

#[test]
fn a_missing_field_has_its_default_and_now_is_the_append_time() {
    let mut table = Running::new(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT DEFAULT 3 + 4, at TIMESTAMPTZ DEFAULT NOW())",
    );
    table.append(&[r#"{"id": 1}"#, r#"{"id": 2, "n": null, "at": null}"#]);
    assert_eq!(table.rows(), "1 7 2023-11-14T22:13:20Z; 2 NULL NULL");
}

#[test]
fn an_appended_update_can_only_read_its_own_row() {
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, n INT)");
    table.append(&[r#"{"id": 1, "n": 1}"#, r#"{"key": {"id": 1}, "update": {"set": {"n": "n + 1"}}}"#]);
    for clauses in [
        r#"{"set": {"n": "(SELECT MAX(n) FROM t)"}}"#,
        r#"{"set": {"n": "SUM(n)"}}"#,
        r#"{"set": {"n": "n +"}}"#,
        r#"{"set": {"n": "1), (2"}}"#,
        r#"{"set": {"n": "n + RANDOM()"}}"#,
        r#"{"set": {"n": "EXTRACT(YEAR FROM NOW())"}}"#,
        r#"{"set": {"n": "LENGTH(@key)"}}"#,
        r#"{"set": {"n": 5}}"#,
        r#"{"set": {"n": "n / (n - 2)"}}"#,
        r#"{"values": {"id": 2}}"#,
        r#"{"values": {"n": 9}, "were": "FALSE"}"#,
    ] {
        let errors = table.append(&[&format!(r#"{{"key": {{"id": 1}}, "update": {clauses}}}"#)]);
        assert!(
            matches!(&errors[..], [error] if error.starts_with("change failed")),
            "{clauses}: {errors:?}"
        );
    }
    assert_eq!(table.rows(), "1 2");
}

#[test]
fn the_stored_form_of_a_row_does_not_change() {
    let mut table = Running::new("CREATE TABLE t (a INT, b TEXT, PRIMARY KEY (b, a))");
    table.append(&[r#"{"a": 7, "b": "x"}"#]);
    let key = b"\xfe\xff\x00\x00\x10\x01\x05\x01x\x03\x0e";
    let state = b"\x00\x0a\x1b\x0a\x01a\x12\x16\x2a\x14\x0a\x12\x0a\x0b$numberLong\x12\x03\x1a\x017\x0a\x08\x0a\x01b\x12\x03\x1a\x01x";
    assert_eq!(
        table.states.iter().map(|(key, state)| (&key[..], &state[..])).collect::<Vec<_>>(),
        [(&key[..], &state[..])]
    );
}

#[test]
fn every_form_of_a_result_gets_the_partition_key_of_a_statement() {
    use crate::values::record::key_and_fields;
    use hstream_query::{Engine as _, engine::Output};

    let table =
        Running::new("CREATE TABLE t (day DATE, id INT, PRIMARY KEY (id, day)) WITH (CHANGE_COLUMN = 'op')");
    let key = &*table.changes("INSERT INTO t VALUES ('2024-01-15', 7)", "").unwrap().remove(0).key;
    let cases = [
        (r#"{"day": "2024-01-15", "id": 7}"#, key),
        (r#"{"_hstream_change": "truncate"}"#, ""),
        (r#"{"id": 7.0, "day": "2024-01-15", "op": "delete"}"#, key),
        (r#"{"id": 7}"#, ""),
        (r#"{"key": {"day": "2024-01-15", "id": 7}, "value": null}"#, key),
    ];
    let before = cases.map(|(json, _)| Output { key: String::new(), record: crate::testing::object(json) });
    let mut after = before.clone();
    assert_eq!(crate::Sql.partitioner(&table.query, None).unwrap()(&mut after), [1]);
    for ((before, after), (json, key)) in before.iter().zip(&after).zip(cases) {
        if key.is_empty() {
            assert_eq!(after, before);
        } else {
            let fields = key_and_fields(&before.record).1;
            assert_eq!((&*after.key, key_and_fields(&after.record)), (key, (key, fields)), "{json}");
        }
    }
}
