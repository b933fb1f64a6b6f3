//! Recognises the change records of database sources, and tracks the columns inside them.

use super::columns::{Columns, Scope, SourceColumn};
use super::json_fields::members;
use super::ordered::Order;
use crate::source_schemas::declared_parts;
use hstream_records::content::Content;
use hstreamdb_proto::change::field::{KEY, TRUNCATE, VALUE};
use hstreamdb_proto::change::payload::{Change, FieldValue, Input, Reader};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The JSON text of a field, which may be a type label.
#[derive(Debug, Clone, Copy)]
pub(super) struct Field<'a>(pub &'a str, pub Scope);

impl FieldValue for Field<'_> {
    fn is_null(self) -> bool {
        self.0.is_null()
    }

    fn is_object(self) -> bool {
        self.1.is_object(self.0)
    }

    fn is_array(self) -> bool {
        self.0.is_array()
    }

    fn is_text(self, text: &str) -> bool {
        self.0.is_text(text)
    }
}

/// Returns whether a stored record removes all rows. `scratch` is a buffer.
pub(super) fn is_truncation(record: &[u8], input: Input, scratch: &mut Vec<u8>) -> bool {
    let Content::Object(text) = Content::read(record, scratch) else { return false };
    text.contains(TRUNCATE) && matches!(Change::of_json(text, Reader::Sink, input), Ok(Change::Truncate))
}

/// The columns of one object in wrapped records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Part {
    /// The columns of the source. A dropped one stays, because undelivered records may have it.
    declared: BTreeMap<String, SourceColumn>,
    inferred: Columns,
}

impl Part {
    fn declare(&mut self, columns: &Map<String, Value>) {
        for (name, schema) in columns {
            if self.declared.get(name).is_none_or(|known| known.schema != *schema) {
                self.declared.insert(name.clone(), SourceColumn::new(schema.clone()));
            }
        }
    }

    fn covers(&self, object: &str, scope: Scope) -> bool {
        let mut lookup = self.inferred.lookup(scope);
        let mut covered = true;
        // The object was validated earlier, and `null` has no fields.
        let _ = members(object, |name, value| {
            covered = covered
                && match self.declared.get(name) {
                    Some(column) => column.covers(value),
                    None => lookup.covers(name, value),
                };
        });
        covered
    }

    fn learn(&mut self, object: &str, scope: Scope) {
        // The object was validated earlier, and `null` has no fields.
        let _ = members(object, |name, value| match self.declared.get_mut(name) {
            Some(column) => column.has_misfits |= !column.covers(value),
            None => self.inferred.learn_field(name, value, scope),
        });
    }

    fn properties(&self) -> Map<String, Value> {
        let mut properties = self.inferred.properties();
        properties.extend(self.declared.iter().map(|(name, column)| (name.clone(), column.schema.clone())));
        properties
    }

    /// Returns the source's columns in the order of its table, and then the inferred ones.
    fn order(&self) -> Order<'_> {
        let mut declared: Vec<_> = self.declared.iter().collect();
        declared.sort_by_key(|(_, column)| column.position().unwrap_or(u64::MAX));
        let declared = declared.into_iter().map(|(name, _)| name.as_str());
        Order { first: declared.chain(self.inferred.names()).collect(), nested: Vec::new() }
    }
}

/// The columns of a stream's wrapped records. It is stored with the sink.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct WrappedColumns {
    key: Part,
    value: Part,
}

impl WrappedColumns {
    /// Takes the columns from the `properties` of a source's schema. Returns `false` unless they describe wrapped
    /// records.
    pub fn declare(&mut self, properties: &Map<String, Value>) -> bool {
        let Some([key, value]) = declared_parts(properties) else { return false };
        let is_same_key = key.len() == self.key.declared.len()
            && key.keys().all(|name| self.key.declared.contains_key(name));
        if !is_same_key {
            self.key = Part::default();
        }
        self.key.declare(key);
        self.value.declare(value);
        true
    }

    pub fn cover(&self, key: &str, value: &str, scope: Scope) -> bool {
        self.key.covers(key, scope) && (value == "null" || self.value.covers(value, scope))
    }

    pub fn learn(&mut self, key: &str, value: &str, scope: Scope) {
        self.key.learn(key, scope);
        self.value.learn(value, scope);
    }

    /// Returns the order inside `key` and `value`.
    pub fn order(&self) -> Vec<(&str, Order<'_>)> {
        if self.is_empty() { Vec::new() } else { vec![(KEY, self.key.order()), (VALUE, self.value.order())] }
    }

    /// See [`Columns::settle`].
    pub fn settle(&mut self) {
        self.key.inferred.settle();
        self.value.inferred.settle();
    }

    /// Returns the JSON Schema of every column of the row.
    pub fn columns(&self) -> Map<String, Value> {
        let mut columns = self.key.properties();
        columns.extend(self.value.properties());
        columns
    }

    pub fn is_empty(&self) -> bool {
        [&self.key, &self.value].iter().all(|part| part.declared.is_empty() && part.inferred.len() == 0)
    }

    /// Returns the properties `key` and `value`, or none if no record was wrapped.
    pub fn properties(&self) -> impl Iterator<Item = (String, Value)> {
        let object = |properties| json!({"type": ["null", "object"], "properties": properties});
        // Older records may have the columns of a former key.
        let mut key = self.key.properties();
        key.retain(|name, _| self.key.declared.is_empty() || self.key.declared.contains_key(name));
        let parts = [(KEY, key), (VALUE, self.columns())];
        let parts = (!self.is_empty()).then_some(parts).into_iter().flatten();
        parts.map(move |(name, properties)| (name.to_owned(), object(properties)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::schema::{Schema, Undeclared};
    use super::*;
    use crate::settings;

    fn new_schema(key: &[String]) -> Schema {
        let mut schema = Schema::new(&settings::Schema::Learned, key, Columns::default());
        schema.accept_change_records(WrappedColumns::default());
        schema
    }

    fn is_covered(schema: &Schema, text: &str) -> bool {
        schema.form(Content::Object(text)) != Err(Undeclared)
    }

    fn names(properties: &Value) -> Vec<&str> {
        properties["properties"].as_object().unwrap().keys().map(String::as_str).collect()
    }

    #[test]
    fn the_columns_inside_wrapped_records_are_inferred() {
        let mut schema = new_schema(&["id".to_owned()]);
        let first = r#"{"key":{"id":1},"value":{"n":1.5},"unchanged":["text"]}"#;
        for record in [r#"{"_hstream_change":"truncate"}"#, r#"{"key":{"id":2},"value":null}"#, first] {
            schema.learn(Content::Object(record));
        }
        schema.settle().unwrap();
        let json = schema.json();
        assert_eq!(names(&json), ["_hstream_order", "_hstream_record_id", "key", "value"]);
        assert_eq!(names(&json["properties"]["value"]), ["id", "n"]);
        assert_eq!(json["properties"]["key"]["properties"]["id"], json!({"type": ["null", "integer"]}));
        assert!(is_covered(&schema, first));
        for other in [
            r#"{"key":{"id":1},"value":{"added":true}}"#,
            r#"{"key":{"id":"a"},"value":null}"#,
            r#"{"key":{"id":1},"value":{"n":1},"at":5}"#,
            r#"{"key":{"$date":"2026-01-05"},"value":null}"#,
        ] {
            assert!(!is_covered(&schema, other), "{other}");
        }
    }

    #[test]
    fn the_types_of_a_source_are_passed_on_unchanged() {
        let float = json!({"type": ["null", "number"], "hstream_type": "float"});
        let id = json!({"type": "integer"});
        let source =
            json!({"key": {"properties": {"id": id}}, "value": {"properties": {"id": id, "x": float}}});
        let mut schema = new_schema(&[]);
        schema.prefer(source.as_object().unwrap());
        schema.settle().unwrap();
        assert!(is_covered(&schema, r#"{"key":{"id":1},"value":{"id":1,"x":"NaN"}}"#));
        let wider = r#"{"key":{"id":1},"value":{"id":1,"x":"NaN","added":7}}"#;
        assert!(!is_covered(&schema, wider));
        schema.learn(Content::Object(wider));
        let columns = json!({"id": id, "x": float, "added": {"type": ["null", "integer"]}});
        assert_eq!(schema.json()["properties"]["value"]["properties"], columns);
    }

    #[test]
    fn a_misfit_restarts_the_destination_once_per_declared_type() {
        let (date, integer) = (json!({"type": "string", "format": "date"}), json!({"type": "integer"}));
        let mut schema = new_schema(&[]);
        let declare = |schema: &mut Schema, key: &str, column: &Value| {
            let source =
                json!({"key": {"properties": {key: integer}}, "value": {"properties": {"d": column}}});
            schema.prefer(source.as_object().unwrap());
        };
        let zero = r#"{"key":{"id":1},"value":{"d":"0000-00-00"}}"#;
        for (key, column) in [("id", &date), ("other", &integer)] {
            declare(&mut schema, key, column);
            assert!(!is_covered(&schema, zero));
            schema.learn(Content::Object(zero));
            declare(&mut schema, key, column);
            assert!(is_covered(&schema, zero));
            let json = schema.json();
            assert_eq!(json["properties"]["value"]["properties"]["d"], *column);
            assert_eq!(names(&json["properties"]["key"]), [key]);
        }
    }

    #[test]
    fn columns_have_the_order_of_the_source_or_of_the_records() {
        let at = |position: u32| json!({"type": "integer", "hstream_position": position});
        let source = json!({"key": {"properties": {"id": at(1)}}, "value": {"properties": {"z": at(0), "id": at(1), "a": at(2)}}});
        let mut schema = new_schema(&[]);
        schema.prefer(source.as_object().unwrap());
        schema.learn(Content::Object(r#"{"key":{"id":1},"value":{"y":1,"b":2}}"#));
        schema.learn(Content::Object(r#"{"x":1,"c":2}"#));
        let text = schema.json_text().unwrap();
        let places = ["x", "c", "z", "id", "a", "y", "b"]
            .map(|name| text.get().rfind(&format!("\"{name}\":")).unwrap());
        assert!(places.is_sorted(), "{text}");
        assert_eq!(serde_json::from_str::<Value>(text.get()).unwrap(), schema.json());
    }

    #[test]
    fn an_object_that_meets_a_string_stays_json() {
        for first in [r#"{"customer":{"id":"cus_1"}}"#, r#"{"customer":{}}"#, r#"{"customer":[1]}"#] {
            let mut schema = new_schema(&[]);
            for record in [first, r#"{"customer":"cus_2"}"#] {
                schema.learn(Content::Object(record));
                schema.settle().unwrap();
            }
            assert_eq!(schema.json()["properties"]["customer"], json!({"hstream_type": "json"}));
        }
    }

    #[test]
    fn other_destinations_get_change_records_as_plain_rows() {
        let mut schema = Schema::new(&settings::Schema::Learned, &[], Columns::default());
        schema.learn(Content::Object(r#"{"_hstream_change":"truncate"}"#));
        schema.learn(Content::Object(r#"{"key":{"id":1},"value":{"n":1},"unchanged":["a"]}"#));
        let json = schema.json();
        assert_eq!(names(&json), ["_hstream_change", "_hstream_record_id", "key", "unchanged", "value"]);
    }
}
