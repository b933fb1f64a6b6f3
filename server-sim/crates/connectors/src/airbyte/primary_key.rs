//! Derives the partition key of a record from its primary key.

use super::json_path::{find, string};
use chrono::DateTime;
use serde_json::Value;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The paths of the primary key columns in the records of a stream.
///
/// With one column, the key is its value. A string is unquoted and unescaped. Any other value keeps
/// its original text, so 1 and 1.0 are different keys. Several columns are joined as a JSON array,
/// so that different rows never share a key. A missing value counts as null. Of duplicate fields,
/// the first counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrimaryKey {
    /// A path of names for each column.
    columns: Vec<Vec<String>>,
}

impl PrimaryKey {
    /// Creates the key from these columns, in order. Without columns, every record has the empty
    /// key.
    pub fn new(columns: Vec<Vec<String>>) -> PrimaryKey {
        PrimaryKey { columns: columns.into_iter().filter(|path| !path.is_empty()).collect() }
    }

    /// Replaces the contents of `key` with the key of `data`. Parsing stops after the last key
    /// column.
    pub fn read(&self, data: &str, key: &mut String) {
        key.clear();
        let value = |path: &[String]| find(data, path).unwrap_or("null");
        if let [only] = &self.columns[..] {
            let value = value(only);
            return key.push_str(string(value).as_deref().unwrap_or(value));
        }
        for (position, path) in self.columns.iter().enumerate() {
            let value = value(path);
            key.push(if position == 0 { '[' } else { ',' });
            // Normalise escapes, because the same string can be written with or without them.
            match string(value).filter(|_| value.contains('\\')) {
                Some(text) => key.push_str(&Value::from(text).to_string()),
                None => key.push_str(value),
            }
        }
        if !key.is_empty() {
            key.push(']');
        }
    }

    /// Returns whether the key has no columns.
    pub(crate) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    /// Returns a hash of the key of `data`, or `None` if a column is null or missing.
    ///
    /// `1`, `1.0` and `"1"` have the same hash, because they are one key in a table. So have two spellings of a time.
    pub(crate) fn hash(&self, data: &str) -> Option<u64> {
        let mut hash = 0;
        for path in &self.columns {
            let value = find(data, path).filter(|value| *value != "null")?;
            let text = string(value).unwrap_or_else(|| without_zero_fraction(value).into());
            hash = match DateTime::parse_from_rfc3339(&text) {
                Ok(time) => xxh3_64_with_seed(&time.timestamp_micros().to_le_bytes(), hash),
                Err(_) => xxh3_64_with_seed(text.as_bytes(), hash),
            };
        }
        Some(hash)
    }

    /// Returns whether `data` lacks a column altogether, as the records from before a change of the key can.
    pub(crate) fn is_absent(&self, data: &str) -> bool {
        self.columns.iter().any(|path| find(data, path).is_none())
    }

    /// Returns the top-level fields of `data` that contain its key, as JSON text by name.
    pub(crate) fn fields<'a>(&'a self, data: &'a str) -> BTreeMap<&'a str, &'a str> {
        let names = self.columns.iter().filter_map(|path| path.first());
        names.filter_map(|name| Some((name.as_str(), find(data, std::slice::from_ref(name))?))).collect()
    }
}

/// Removes the zeros at the end of a decimal number's fraction. Other JSON text is unchanged.
fn without_zero_fraction(value: &str) -> &str {
    match value.split_once('.') {
        Some((_, fraction)) if fraction.bytes().all(|byte| byte.is_ascii_digit()) => {
            value.trim_end_matches('0').trim_end_matches('.')
        }
        _ => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn key(columns: &[&[&str]], data: &str) -> String {
        let columns = columns.iter().map(|path| path.iter().map(|&name| name.into()).collect());
        let mut key = "of the record before".to_owned();
        PrimaryKey::new(columns.collect()).read(data, &mut key);
        key
    }

    #[test]
    fn the_key_of_one_column_is_its_value() {
        let data = r#" {"id" : 1.0, "n":1,"big":9007199254740993,"name":"Ann\u0065 \"x\"","at":{"site":{"no":[1, 2]}},"none":null} "#;
        for (path, expected) in [
            (&["id"][..], "1.0"),
            (&["n"], "1"),
            (&["big"], "9007199254740993"),
            (&["name"], "Anne \"x\""),
            (&["at", "site", "no"], "[1, 2]"),
            (&["none"], "null"),
            (&["missing"], "null"),
            (&["id", "deeper"], "null"),
            (&["at", "missing", "no"], "null"),
        ] {
            assert_eq!(key(&[path], data), expected, "{path:?}");
        }
        assert_eq!(key(&[], data), "");
        assert_eq!(key(&[&["id"]], r#"{"id":"a","id":"b"}"#), "a");
    }

    #[test]
    fn composite_key_is_an_unambiguous_json_array() {
        let data = r#"{"b":"2","a":"x,\u0022","c":{"d":7},"e":null}"#;
        assert_eq!(key(&[&["a"], &["b"], &["c", "d"], &["e"], &["f"]], data), r#"["x,\"","2",7,null,null]"#);
        assert_eq!(key(&[&["c"], &["c", "d"]], data), r#"[{"d":7},7]"#);
    }

    #[test]
    fn non_object_data_has_a_null_key() {
        for data in ["", "7", "null", r#"[{"id":1}]"#, r#"{"id"#, r#"{"id":"#] {
            assert_eq!(key(&[&["id"]], data), "null", "{data:?}");
            assert_eq!(key(&[&["id"], &["at"]], data), "[null,null]", "{data:?}");
        }
    }

    #[test]
    fn key_is_found_despite_lone_surrogates() {
        assert_eq!(key(&[&["id"]], r#"{"\ud800":1,"id":"\ud800"}"#), r#""\ud800""#);
        assert_eq!(key(&[&["id"], &["n"]], r#"{"\ud800":1,"id":"\ud800","n":1}"#), r#"["\ud800",1]"#);
    }

    #[test]
    fn deeply_nested_data_does_not_overflow_the_stack() {
        let depth = 100_000;
        let data = r#"{"a":"#.repeat(depth) + "7" + &"}".repeat(depth);
        let path = vec!["a"; 3];
        assert!(key(&[&path], &data).starts_with(r#"{"a":{"#));
        assert_eq!(key(&[&["a", "b"]], &data), "null");
    }

    proptest! {
        #[test]
        fn keys_are_equal_only_if_all_values_are(
            rows in proptest::collection::vec((r#"[a\[\],"\\é ]{0,4}"#, prop::option::of(-9..9i64), r#"[a,"]{0,2}"#), 2),
            others in proptest::collection::hash_map("[a-z]{2,4}", ".{0,9}", 0..4),
        ) {
            let keys: Vec<String> = rows
                .iter()
                .map(|(id, number, nested)| {
                    let mut data = json!(others);
                    data["x"] = json!(id);
                    data["y"] = json!(number);
                    data["z"] = json!({ "of": nested });
                    assert_eq!(key(&[&["x"]], &data.to_string()), *id);
                    key(&[&["x"], &["y"], &["z", "of"]], &data.to_string())
                })
                .collect();
            prop_assert_eq!(rows[0] == rows[1], keys[0] == keys[1]);
        }
    }
}
