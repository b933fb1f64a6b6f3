//! The schema that a sink declares to its destination.

use super::change_records::{Field, WrappedColumns};
use super::columns::{Columns, MAX_COLUMNS, Scope};
use super::declared::{Declared, property};
use super::json_fields::{Malformed, is_portable, members};
use super::ordered::Order;
use super::payload::Payload;
use crate::settings;
use crate::source_schemas::{UNAPPLIED_CHANGES, are_wrapped};
use crate::view_feed::CHANGE_COLUMN;
use hstream_records::content::Content;
use hstream_records::{SchemaColumn, labels};
use hstreamdb_proto::change::field::{DELETE, DELETED_AT, ORDER, RECORD_ID};
use hstreamdb_proto::change::payload::{Change, Detector, Input, Reader};
use hstreamdb_proto::label::has_label;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use std::ops::Range;

/// The field that holds the attributes of a record, with the setting `export_attributes`.
pub(super) const ATTRIBUTES: &str = "_hstream_attributes";
/// The field that holds a payload that is not a JSON object.
pub(super) const PAYLOAD: &str = "_payload";
/// The field that is `base64` if the payload is not text.
pub(super) const ENCODING: &str = "_payload_encoding";
/// The field that holds the record in single-column mode.
pub(super) const DATA: &str = "data";

/// The schema of one stream.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Schema {
    kind: Kind,
    /// The inferred columns. For the other kinds, only the fields that the server adds.
    columns: Columns,
    /// The columns that the stream's source declares.
    of_source: Columns,
    /// The columns that SQL declares. `None` unless the sink follows declarations.
    declared: Option<Declared>,
    /// The fields that identify a record.
    primary_key: Vec<String>,
    /// Whether the records are the changes of a view.
    has_changes: bool,
    /// The names of the view's columns, in its order.
    view_columns: Vec<String>,
    /// The columns inside wrapped records. `None` unless the destination applies change records.
    wrapped: Option<WrappedColumns>,
    input: Input,
    has_attributes: bool,
}

#[derive(Debug, Clone, PartialEq)]
enum Kind {
    Learned,
    /// A schema from the user, with `properties`.
    Given(Map<String, Value>),
    SingleColumn,
}

/// The representation of a record in the `data` of a message.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Form<'a> {
    /// The unchanged object, and the range of an existing [`RECORD_ID`] value to replace.
    Object(&'a str, Option<Range<usize>>),
    /// The object inside [`DATA`].
    Inside(&'a str),
    /// In [`PAYLOAD`].
    Text(&'a str),
    /// In [`PAYLOAD`], as base64.
    Binary(&'a [u8]),
}

/// A record has a field or type that the schema does not declare, so the destination would drop it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Undeclared;

impl Schema {
    /// Creates the schema from the settings and the columns that earlier runs inferred.
    pub fn new(wanted: &settings::Schema, primary_key: &[String], learned: Columns) -> Schema {
        let kind = match wanted {
            settings::Schema::Learned => Kind::Learned,
            settings::Schema::SingleColumn => Kind::SingleColumn,
            settings::Schema::Given(schema) => Kind::Given(schema.as_object().cloned().unwrap_or_default()),
        };
        let columns = match kind {
            Kind::Learned => learned,
            Kind::SingleColumn => Columns::one_object(DATA),
            Kind::Given(_) => Columns::default(),
        };
        Schema {
            kind,
            columns,
            of_source: Columns::default(),
            declared: None,
            primary_key: primary_key.to_vec(),
            has_changes: false,
            view_columns: Vec::new(),
            wrapped: None,
            input: Input::Auto,
            has_attributes: false,
        }
    }

    /// Applies the settings that affect the fields of records.
    pub fn configure(&mut self, settings: &settings::Settings) {
        (self.input, self.has_attributes) = (settings.input, settings.export_attributes);
    }

    /// Uses the columns that SQL declares, instead of inferring them.
    pub fn follow(&mut self, declared: Declared) {
        self.declared = Some(declared).filter(|declared| !declared.properties.is_empty());
    }

    pub fn declared(&self) -> Option<&Declared> {
        self.declared.as_ref()
    }

    /// Returns whether the records have exactly the declared columns of their stream.
    pub fn is_of_declared_stream(&self) -> bool {
        self.declared().is_some_and(|declared| declared.of_stream().is_some())
    }

    /// Declares that the records are the changes of a view, which include deletions.
    pub fn expect_changes(&mut self, view_columns: &[SchemaColumn]) {
        self.has_changes = true;
        self.view_columns = view_columns.iter().map(|column| column.name.clone()).collect();
    }

    /// Declares that the destination applies change records. `known` has the columns that earlier runs found in them.
    pub fn accept_change_records(&mut self, known: WrappedColumns) {
        self.wrapped = Some(if self.input == Input::Rows { WrappedColumns::default() } else { known });
    }

    /// Returns the columns inside wrapped records, if there are any.
    pub fn wrapped(&self) -> Option<&WrappedColumns> {
        self.wrapped.as_ref().filter(|wrapped| !wrapped.is_empty())
    }

    /// Returns whether a record is a change that deletes its row.
    pub fn is_deletion(&self, form: &Form<'_>) -> bool {
        let Form::Object(text, _) = form else { return false };
        self.has_changes
            && text.contains(DELETE)
            && matches!(
                Change::of_json(text, Reader::Sink, Input::Changes),
                Ok(Change::Marked(CHANGE_COLUMN))
            )
    }

    /// Uses the types in the `properties` of the source's schema for new columns.
    pub fn prefer(&mut self, properties: &Map<String, Value>) {
        if self.input == Input::Rows
            || !self.wrapped.as_mut().is_some_and(|wrapped| wrapped.declare(properties))
        {
            self.of_source = Columns::declared(properties);
        }
    }

    /// Returns whether records must be sampled before the schema can be declared.
    pub fn is_unknown(&self) -> bool {
        self.kind == Kind::Learned
            && self.columns.len() == 0
            && self.wrapped().is_none()
            && !self.is_of_declared_stream()
    }

    /// Returns a schema without a key if no column is known, so that the destination does not guess the key's types.
    /// Such a schema covers only truncations. Returns `None` otherwise.
    pub fn blank(&self) -> Option<Schema> {
        let is_blank = self.wrapped.is_some() && self.is_unknown() && self.declared.is_none();
        is_blank.then(|| Schema { primary_key: Vec::new(), has_changes: false, ..self.clone() })
    }

    /// Returns the inferred columns to store for the next run, or `None` if inference is off.
    pub fn learned(&self) -> Option<&Columns> {
        (self.kind == Kind::Learned).then_some(&self.columns)
    }

    /// Returns the fields that identify a record. Empty if records are not deduplicated.
    pub fn primary_key(&self) -> &[String] {
        &self.primary_key
    }

    /// Chooses the representation of a record.
    ///
    /// # Errors
    /// [`Undeclared`].
    pub fn form<'a>(&self, payload: impl Into<Payload<'a>>) -> Result<Form<'a>, Undeclared> {
        let Payload { content, is_literal, .. } = payload.into();
        let declared = |declared: bool| if declared { Ok(()) } else { Err(Undeclared) };
        let text = match content {
            Content::Object(text) => match self.object(text, is_literal) {
                Ok(form) => return form,
                Err(Malformed) => text,
            },
            Content::Text(text) => text,
            Content::Binary(bytes) => {
                declared(self.columns.has(PAYLOAD) && self.columns.has(ENCODING))?;
                return Ok(Form::Binary(bytes));
            }
        };
        declared(self.columns.has(PAYLOAD))?;
        Ok(Form::Text(text))
    }

    fn scope(&self, is_literal: bool) -> Scope {
        Scope::record(is_literal, self.wrapped.is_some())
    }

    fn object<'a>(&self, text: &'a str, is_literal: bool) -> Result<Result<Form<'a>, Undeclared>, Malformed> {
        let scope = self.scope(is_literal);
        // A destination that forwards records would take such an object for the wrapper of a text.
        let mut may_be_unwrapped = is_literal && self.wrapped.is_none() && self.kind != Kind::SingleColumn;
        let mut has_payload = false;
        let mut lookup =
            (self.kind == Kind::Learned && !self.is_of_declared_stream()).then(|| self.columns.lookup(scope));
        let mut covered = true;
        let mut own = None;
        let mut detector = self.wrapped.as_ref().map(|_| Detector::new(Reader::Sink, self.input));
        members(text, |name, value| {
            may_be_unwrapped = may_be_unwrapped && matches!(name, PAYLOAD | ENCODING | RECORD_ID);
            has_payload = has_payload || (may_be_unwrapped && name == PAYLOAD && value.starts_with('"'));
            if name == RECORD_ID {
                // Of duplicate fields, parsers take the last.
                own = Some(range_in(text, value));
            } else if let Some(lookup) = &mut lookup {
                detector.iter_mut().for_each(|detector| _ = detector.field(name, Field(value, scope)));
                covered = covered
                    && (lookup.covers(name, value) || self.declared().is_some_and(|all| all.has(name)));
            }
        })?;
        if !is_portable(text) || (may_be_unwrapped && has_payload) {
            return Err(Malformed);
        }
        match (detector.map(|detector| detector.change()), &self.wrapped) {
            (Some(Change::Wrapped { key, row, .. }), Some(wrapped)) => {
                covered = wrapped.cover(key.0, row.map_or("null", |row| row.0), scope)
            }
            (Some(Change::Truncate), _) => covered = true,
            _ => {}
        }
        Ok(match self.kind {
            Kind::SingleColumn => Ok(Form::Inside(text)),
            _ if covered => Ok(Form::Object(text, own)),
            _ => Err(Undeclared),
        })
    }

    /// Replaces the type labels of an object with plain values. The new text is written to `plain`.
    pub fn without_labels<'a>(&self, form: Form<'a>, plain: &'a mut String) -> Form<'a> {
        let (Form::Object(text, _) | Form::Inside(text)) = form else { return form };
        if !has_label(text.as_bytes()) {
            return form;
        }
        plain.clear();
        let mut copied = 0;
        let mut own = None;
        // The object was validated earlier.
        let _ = members(text, |name, value| {
            let range = range_in(text, value);
            plain.push_str(text.get(copied..range.start).unwrap_or_default());
            copied = range.end;
            let start = plain.len();
            if self.keeps_labels(name, value) {
                plain.push_str(value);
            } else {
                labels::write_plain(value, plain);
            }
            if name == RECORD_ID {
                own = Some(start..plain.len());
            }
        });
        plain.push_str(text.get(copied..).unwrap_or_default());
        if matches!(form, Form::Inside(_)) { Form::Inside(plain) } else { Form::Object(plain, own) }
    }

    /// Returns whether a field is declared as an object, so that its plain value would not fit.
    fn keeps_labels(&self, name: &str, value: &str) -> bool {
        let Kind::Given(schema) = &self.kind else { return self.columns.keeps_labels(name) };
        let is_object = match schema
            .get("properties")
            .and_then(|properties| properties.get(name)?.get("type"))
        {
            Some(Value::Array(types)) => types.iter().filter(|kind| *kind != "null").eq([&json!("object")]),
            kind => kind.is_some_and(|kind| kind == "object"),
        };
        is_object && labels::value_of(value).is_some()
    }

    /// Declares the fields of a record.
    pub fn learn<'a>(&mut self, payload: impl Into<Payload<'a>>) {
        let payload = payload.into();
        if self.form(payload).is_ok() {
            return;
        }
        let scope = self.scope(payload.is_literal);
        match payload.content {
            Content::Object(text) if self.object(text, payload.is_literal).is_ok() => {
                let mut detector = Detector::new(Reader::Sink, self.input);
                // The object was validated earlier.
                let _ = members(text, |name, value| {
                    if name != RECORD_ID {
                        detector.field(name, Field(value, scope));
                    }
                });
                match (detector.change(), &mut self.wrapped) {
                    (Change::Wrapped { key, row, .. }, Some(wrapped)) => {
                        wrapped.learn(key.0, row.map_or("null", |row| row.0), scope)
                    }
                    _ => self.columns.learn(text, RECORD_ID, &self.of_source, scope),
                }
            }
            Content::Binary(_) => self.columns.add(Columns::texts(&[PAYLOAD, ENCODING])),
            _ => self.columns.add(Columns::texts(&[PAYLOAD])),
        }
    }

    /// Adds the columns that only the source has declared, and decides the types of empty objects and arrays.
    pub fn complete(&mut self) {
        // A declared field gets its column before it has a value, if all such fields fit.
        let mut complete = self.columns.clone();
        complete.add(self.of_source.clone());
        if complete.len() <= MAX_COLUMNS {
            self.columns = complete;
        }
        self.columns.settle();
        self.wrapped.iter_mut().for_each(WrappedColumns::settle);
    }

    /// Finishes inference.
    ///
    /// # Errors
    /// There are too many columns, or the primary key is not among them. The user must change the
    /// settings.
    pub fn settle(&mut self) -> Result<(), String> {
        self.complete();
        let inside = self.wrapped().map(WrappedColumns::columns).unwrap_or_default();
        if self.columns.len().max(inside.len()) > MAX_COLUMNS {
            return Err(format!(
                "the records have more than {MAX_COLUMNS} different fields; set \"schema\" to \
                 \"single_column\", which writes each record into one column"
            ));
        }
        // A truncation, or the replacement by an empty view, needs no columns.
        if self.is_unknown() && (self.has_changes || self.wrapped.is_some()) {
            return Ok(());
        }
        let mut properties = self.properties();
        properties.extend(inside);
        match self.primary_key.iter().find(|name| !properties.contains_key(*name)) {
            Some(missing) => {
                let names: Vec<_> = properties.keys().take(20).map(String::as_str).collect();
                let is_wrapped = self.wrapped.is_none() && are_wrapped(&self.columns.properties());
                let advice =
                    if is_wrapped { format!("; they are {UNAPPLIED_CHANGES}") } else { String::new() };
                Err(format!(
                    "the primary key {missing:?} is not a field of the records; they have {}{advice}",
                    names.join(", ")
                ))
            }
            None => Ok(()),
        }
    }

    fn properties(&self) -> Map<String, Value> {
        let text = || json!({"type": ["null", "string"]});
        let mut properties = match &self.kind {
            Kind::Given(schema) => {
                schema.get("properties").and_then(Value::as_object).cloned().unwrap_or_default()
            }
            _ => Map::new(),
        };
        properties.extend(self.columns.properties());
        properties.extend(self.wrapped.iter().flat_map(WrappedColumns::properties));
        properties.extend(self.declared.iter().flat_map(|declared| declared.properties.iter().cloned()));
        properties.insert(RECORD_ID.to_owned(), text());
        if !self.primary_key.is_empty() {
            properties.insert(ORDER.to_owned(), text());
        }
        if self.has_attributes {
            properties.insert(ATTRIBUTES.to_owned(), property("JSON"));
        }
        if self.has_changes {
            properties.insert(CHANGE_COLUMN.to_owned(), text());
            let time = json!({"type": ["null", "string"], "format": "date-time", "airbyte_type": "timestamp_with_timezone"});
            properties.entry(DELETED_AT).or_insert(time);
        }
        properties
    }

    /// Returns the JSON Schema.
    pub fn json(&self) -> Value {
        let mut schema = match &self.kind {
            Kind::Given(schema) => schema.clone(),
            _ => Map::from_iter([
                ("$schema".to_owned(), json!("http://json-schema.org/draft-07/schema#")),
                ("additionalProperties".to_owned(), json!(true)),
            ]),
        };
        schema.insert("type".to_owned(), json!("object"));
        schema.insert("properties".to_owned(), Value::Object(self.properties()));
        Value::Object(schema)
    }

    /// Like [`Schema::json`], as text in which the columns of a view or a declaration come first and keep their order.
    /// For a destination that applies changes, all other columns keep their order too.
    pub fn json_text(&self) -> serde_json::Result<Box<RawValue>> {
        let declared = self.declared.iter().flat_map(|declared| &declared.properties).map(|(name, _)| name);
        let first = self.view_columns.iter().chain(declared).map(String::as_str).collect();
        let mut order = Order { first, nested: Vec::new() };
        if let Some(wrapped) = &self.wrapped {
            order.first.extend(self.columns.names());
            order.nested = wrapped.order();
        }
        order.text(self.json())
    }
}

/// Returns the position of `part`, which must be a slice of `text`.
fn range_in(text: &str, part: &str) -> Range<usize> {
    let start = part.as_ptr() as usize - text.as_ptr() as usize;
    start..start + part.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = RECORD_ID;

    fn learned(records: &[Content<'_>]) -> Schema {
        let mut schema = Schema::new(&settings::Schema::Learned, &[], Columns::default());
        records.iter().for_each(|record| schema.learn(*record));
        schema.settle().unwrap();
        schema
    }

    fn names(schema: &Schema) -> Vec<String> {
        schema.json()["properties"].as_object().unwrap().keys().cloned().collect()
    }

    #[test]
    fn a_schema_always_has_properties_and_the_id() {
        let text = json!({"type": ["null", "string"]});
        let schema = learned(&[]);
        assert!(schema.is_unknown());
        assert_eq!(schema.json()["properties"], json!({ID: text}));
        let schema = learned(&[Content::Object(r#"{"a":1}"#), Content::Text("x")]);
        assert_eq!(
            schema.json()["properties"],
            json!({"a": {"type": ["null", "integer"]}, ID: text, PAYLOAD: text})
        );
        assert_eq!(schema.json()["type"], "object");
    }

    #[test]
    fn records_with_undeclared_fields_are_refused_until_learned() {
        let schema = learned(&[Content::Object(r#"{"a":1}"#)]);
        assert_eq!(schema.form(Content::Object(r#"{"a":2}"#)), Ok(Form::Object(r#"{"a":2}"#, None)));
        for content in [
            Content::Object(r#"{"b":2}"#),
            Content::Text("x"),
            Content::Object("{x"),
            Content::Binary(b"\xff"),
        ] {
            assert_eq!(schema.form(content), Err(Undeclared), "{content:?}");
            let mut wider = schema.clone();
            wider.learn(content);
            assert!(wider.form(content).is_ok(), "{content:?}");
        }
    }

    #[test]
    fn non_portable_json_is_written_as_text() {
        let schema = learned(&[Content::Object("{}"), Content::Text("")]);
        for text in [r#"{"a":"#, r#"{"a":"\ud800"}"#, "{} {}"] {
            assert_eq!(schema.form(Content::Object(text)), Ok(Form::Text(text)));
        }
    }

    #[test]
    fn existing_record_id_field_is_found_even_if_escaped() {
        let schema = learned(&[Content::Object(r#"{"a":1}"#)]);
        let text = r#"{"a":1,"_hstream\u005frecord_id" : [7] }"#;
        let Ok(Form::Object(_, Some(position))) = schema.form(Content::Object(text)) else {
            panic!("no place")
        };
        assert_eq!(&text[position], "[7]");
        assert_eq!(names(&learned(&[Content::Object(text)])), [ID, "a"]);
    }

    #[test]
    fn given_schema_is_kept_and_extended_with_reserved_fields() {
        let given = json!({"title": "t", "properties": {"a": {"type": "string", "format": "date"}}});
        let mut schema = Schema::new(&settings::Schema::Given(given), &[], Columns::default());
        schema.settle().unwrap();
        assert!(!schema.is_unknown() && schema.learned().is_none());
        assert_eq!(schema.json()["title"], "t");
        assert_eq!(schema.json()["properties"]["a"]["format"], "date");
        assert_eq!(names(&schema), [ID, "a"]);
        // The user chooses the fields, but a whole record is never dropped.
        assert_eq!(schema.form(Content::Object(r#"{"b":1}"#)), Ok(Form::Object(r#"{"b":1}"#, None)));
        assert_eq!(schema.form(Content::Text("x")), Err(Undeclared));
        schema.learn(Content::Text("x"));
        assert_eq!(names(&schema), [ID, PAYLOAD, "a"]);
    }

    #[test]
    fn single_column_schema_accepts_any_object() {
        let schema = Schema::new(&settings::Schema::SingleColumn, &[], Columns::default());
        let column = json!({"type": ["null", "object"], "additionalProperties": true});
        assert_eq!(schema.json()["properties"][DATA], column);
        for text in [r#"{"b":1}"#, r#"{"_hstream_record_id":1}"#] {
            assert_eq!(schema.form(Content::Object(text)), Ok(Form::Inside(text)));
        }
        assert_eq!(schema.form(Content::Text("x")), Err(Undeclared));
    }

    #[test]
    fn primary_key_must_be_a_known_field() {
        let settle = |key: &str| {
            let mut schema = Schema::new(&settings::Schema::Learned, &[key.to_owned()], Columns::default());
            schema.learn(Content::Object(r#"{"id":1,"name":"a"}"#));
            schema.settle().map(|()| names(&schema))
        };
        assert_eq!(settle("id").unwrap(), [ORDER, ID, "id", "name"]);
        let error = settle("idd").unwrap_err();
        assert!(error.contains("\"idd\" is not a field") && error.contains("id, name"), "{error}");
    }

    #[test]
    fn too_many_columns_error_suggests_single_column() {
        let mut schema = Schema::new(&settings::Schema::Learned, &[], Columns::default());
        for name in 0..=MAX_COLUMNS {
            schema.learn(Content::Object(&format!("{{\"k{name}\":1}}")));
        }
        assert!(schema.settle().unwrap_err().contains("single_column"));
    }
}
