//! Handles the type labels of SQL results, such as `{"$timestamp": "2026-01-05T10:00:00Z"}`.
//!
//! `hstream-server` sends plain values. Its earlier releases sent the labels, which were stored as JSON.
//! With `--type`, the program reads no labels: such an object in a record is the user's data.

use hstreamdb_proto::label::{self, SqlValue};
use serde_json::Value;

/// Returns the JSON string that a label stands for, or `None` for any other value.
pub fn string_of(json: &str) -> Option<String> {
    let object = json.starts_with('{').then(|| serde_json::from_str(json).ok()).flatten()?;
    Some(label::plain(object)).filter(Value::is_string).map(|string| string.to_string())
}

/// The label around the stored values of a key column. A plain value needs the same text around it
/// to replace its row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLabel {
    before: String,
    after: String,
    type_name: &'static str,
}

impl KeyLabel {
    /// Returns the label of a stored value, if it has one.
    pub fn of(stored: &str) -> Option<KeyLabel> {
        let (before, after) = stored.split_once(&string_of(stored)?)?;
        Some(KeyLabel { before: before.to_owned(), after: after.to_owned(), type_name: type_name(stored)? })
    }

    /// Adds the label to a JSON string. Returns `None` if the value is not of the label's type.
    pub fn apply(&self, json: &str) -> Option<String> {
        let labelled = format!("{}{json}{}", self.before, self.after);
        (type_name(&labelled)? == self.type_name).then_some(labelled)
    }
}

fn type_name(json: &str) -> Option<&'static str> {
    Some(SqlValue::from_label(&serde_json::from_str(json).ok()?)?.type_name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn labels_match_the_shared_vectors() {
        let vectors = include_str!("../../../../../tests/conformance/vectors/labels.json");
        for case in serde_json::from_str::<Value>(vectors).unwrap()["cases"].as_array().unwrap() {
            let (stored, plain) = (case["stored"].to_string(), case["plain"].as_str().unwrap());
            // A row unwraps numbers, and then a typed column unwraps strings.
            let unwrapped = json::plain(&stored);
            let found = string_of(unwrapped).unwrap_or_else(|| unwrapped.to_owned());
            let text = case["stored"].as_object().unwrap().values().next().unwrap().as_str();
            let expected = match case["except"].get("destination").unwrap_or(&case["type"]).as_str().unwrap()
            {
                "OBJECT" => &stored,
                // Numbers keep their digits.
                "INTEGER" | "DECIMAL" => text.unwrap(),
                _ => plain,
            };
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn only_values_of_the_stored_type_get_its_label() {
        let label = KeyLabel::of(r#"{"$date":"2026-01-05"}"#).unwrap();
        assert_eq!(label.apply(r#""2026-02-01""#).as_deref(), Some(r#"{"$date":"2026-02-01"}"#));
        for other in [r#""soon""#, "7", r#"{"$date":"2026-02-01"}"#] {
            assert_eq!(label.apply(other), None, "{other}");
        }
        for stored in ["2026-01-05", r#""2026-01-05""#, r#"{"a":"b"}"#, r#"{"$numberLong":"1"}"#] {
            assert_eq!(KeyLabel::of(stored), None, "{stored}");
        }
    }
}
