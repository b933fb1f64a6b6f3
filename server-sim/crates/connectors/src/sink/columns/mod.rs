//! Infers the fields and types of records.
//!
//! Typed destinations silently drop undeclared fields, so every record is checked against the
//! declared columns. Types only widen: integers mixed with other numbers become numbers, and any
//! other mix becomes a string. A type label, such as `{"$date": "2026-01-05"}`, has the type that it
//! names. For destinations that apply changes, an object or an array that meets another type becomes JSON.

mod source_column;
#[cfg(test)]
mod tests;

pub(super) use source_column::SourceColumn;

use super::json_fields::{Malformed, elements, members};
use crate::airbyte::field_type::FieldType;
use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime};
use hstream_records::labels;
use hstreamdb_proto::label::{self, SqlValue};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, HashMap};

/// Maximum number of columns. With more, the field names are probably data, and no table could hold
/// them.
pub(super) const MAX_COLUMNS: usize = 1000;
/// Maximum number of individually declared fields in a nested object.
const MAX_NESTED_FIELDS: usize = 200;
/// Maximum nesting depth of individually declared fields.
const MAX_DECLARED_DEPTH: u32 = 6;
/// Maximum offset of a timestamp from UTC that PostgreSQL accepts, in seconds.
const MAX_OFFSET_SECONDS: u32 = 16 * 3600 - 1;

/// The type of a field. Every type is nullable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Type {
    Boolean,
    /// A 64-bit integer.
    Integer,
    Number,
    /// The SQL type `FLOAT`.
    Float,
    /// A string, or values of mixed types.
    Text,
    Date,
    Time,
    Timestamp,
    /// A timestamp without a time zone.
    LocalTimestamp,
    Interval,
    /// Base64 text. It never widens, because a destination would then store the text undecoded.
    Bytes,
    Object(Columns),
    /// An object whose fields are not declared.
    AnyObject,
    Array(Box<Type>),
    /// An array whose elements are not declared.
    AnyArray,
    /// An array without any element so far.
    EmptyArray,
    /// Any JSON value. A string keeps its quotes.
    Json,
}

/// The rules for reading a value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scope {
    /// The number of nested levels whose fields are still declared individually.
    levels: u32,
    /// Whether a type label counts as an ordinary object.
    keeps_labels: bool,
    /// Whether the destination knows [`Type::Json`].
    has_json: bool,
}

impl Scope {
    const RECORD: Scope = Scope { levels: MAX_DECLARED_DEPTH, keeps_labels: false, has_json: false };

    /// Returns the rules for the fields of a record.
    pub(super) fn record(keeps_labels: bool, has_json: bool) -> Scope {
        Scope { keeps_labels, has_json, ..Scope::RECORD }
    }

    /// Returns whether a value is an object, and not a type label.
    pub(super) fn is_object(self, value: &str) -> bool {
        value.starts_with('{') && (self.keeps_labels || labels::value_of(value).is_none())
    }

    fn nested(self) -> Scope {
        Scope { levels: self.levels.saturating_sub(1), ..self }
    }
}

/// The fields of an object, in order of first appearance.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<(String, Type)>", into = "Vec<(String, Type)>")]
pub(super) struct Columns {
    columns: Vec<(String, Type)>,
    positions: HashMap<String, usize>,
    /// The columns that an earlier release declared as objects with labels. The destination has
    /// created them with that type, so they still receive labels.
    labelled: BTreeSet<String>,
}

/// The stored form of a stream's columns.
#[derive(Serialize, Deserialize)]
struct Stored {
    columns: Columns,
    labelled: BTreeSet<String>,
}

impl From<Vec<(String, Type)>> for Columns {
    fn from(columns: Vec<(String, Type)>) -> Self {
        let positions =
            columns.iter().enumerate().map(|(position, (name, _))| (name.clone(), position)).collect();
        Columns { columns, positions, labelled: BTreeSet::new() }
    }
}

impl From<Columns> for Vec<(String, Type)> {
    fn from(columns: Columns) -> Self {
        columns.columns
    }
}

/// Looks up the fields of one object. It tries the next column first, because most objects have the
/// same field order.
#[derive(Debug)]
pub(super) struct Lookup<'a> {
    columns: &'a Columns,
    expected: usize,
    scope: Scope,
}

impl Lookup<'_> {
    /// Returns whether the declared type covers this field's value. Null is always covered, as
    /// dropping it loses nothing.
    pub(super) fn covers(&mut self, name: &str, value: &str) -> bool {
        let Columns { columns, positions, .. } = self.columns;
        let position = match columns.get(self.expected) {
            Some((expected, _)) if expected == name => self.expected,
            _ => match positions.get(name) {
                Some(position) => *position,
                None => return value == "null",
            },
        };
        self.expected = position + 1;
        let scope = self.columns.scope_of(name, self.scope);
        columns.get(position).is_some_and(|(_, kind)| kind.covers(value, scope))
    }
}

impl Columns {
    /// Creates string columns with these names.
    pub(super) fn texts(names: &[&str]) -> Columns {
        names.iter().map(|name| ((*name).to_owned(), Type::Text)).collect::<Vec<_>>().into()
    }

    /// One column that holds any object.
    pub(super) fn one_object(name: &str) -> Columns {
        vec![(name.to_owned(), Type::AnyObject)].into()
    }

    /// Returns the columns whose types the `properties` of a JSON Schema declare.
    pub(super) fn declared(properties: &Map<String, Value>) -> Columns {
        Columns::of_schemas(properties, Scope::RECORD)
    }

    fn of_schemas(properties: &Map<String, Value>, scope: Scope) -> Columns {
        let column =
            |(name, schema): (&String, &Value)| Some((name.clone(), Type::of_schema(schema, scope)?));
        properties.iter().filter_map(column).collect::<Vec<_>>().into()
    }

    /// Encodes the columns for [`Columns::decode`].
    pub(super) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&Stored { columns: self.clone(), labelled: self.labelled.clone() })
    }

    pub(super) fn decode(stored: &[u8]) -> Option<Columns> {
        let Stored { columns, labelled } = serde_json::from_slice(stored).ok()?;
        Some(Columns { labelled, ..columns })
    }

    /// Decodes the columns of a release that inferred a label as an object.
    pub(super) fn decode_untyped(stored: &[u8]) -> Option<Columns> {
        let columns: Columns = serde_json::from_slice(stored).ok()?;
        let labelled = columns.columns.iter().filter(|(_, kind)| kind.declares_label());
        Some(Columns { labelled: labelled.map(|(name, _)| name.clone()).collect(), ..columns })
    }

    /// Returns whether the destination expects labels in this column.
    pub(super) fn keeps_labels(&self, name: &str) -> bool {
        self.labelled.contains(name)
    }

    fn scope_of(&self, name: &str, scope: Scope) -> Scope {
        Scope { keeps_labels: scope.keeps_labels || self.keeps_labels(name), ..scope }
    }

    pub(super) fn lookup(&self, scope: Scope) -> Lookup<'_> {
        Lookup { columns: self, expected: 0, scope }
    }

    /// Returns the names in order of first appearance.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|(name, _)| name.as_str())
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.positions.contains_key(name)
    }

    pub(super) fn len(&self) -> usize {
        self.columns.len()
    }

    /// Returns whether all fields of this object are declared.
    fn cover(&self, object: &str, scope: Scope) -> Result<bool, Malformed> {
        let mut lookup = self.lookup(scope);
        let mut covered = true;
        members(object, |name, value| covered = covered && lookup.covers(name, value))?;
        Ok(covered)
    }

    /// Declares the fields of `object`, which must be valid JSON, except the field named `own`. A new
    /// field starts from its type in `preferred`, unless its value is of another kind.
    pub(super) fn learn(&mut self, object: &str, own: &str, preferred: &Columns, scope: Scope) {
        // The object was validated earlier.
        let _ = members(object, |name, value| {
            if name != own {
                let preferred =
                    preferred.positions.get(name).and_then(|position| preferred.columns.get(*position));
                self.widen_field(name, value, preferred.map(|(_, kind)| kind), scope);
            }
        });
    }

    /// Like [`Columns::learn`], for one field.
    pub(super) fn learn_field(&mut self, name: &str, value: &str, scope: Scope) {
        self.widen_field(name, value, None, scope);
    }

    fn widen(&mut self, object: &str, scope: Scope) {
        // The object was validated earlier.
        let _ = members(object, |name, value| self.widen_field(name, value, None, scope));
    }

    fn widen_field(&mut self, name: &str, value: &str, preferred: Option<&Type>, scope: Scope) {
        let scope = self.scope_of(name, scope);
        match self.positions.get(name).and_then(|position| self.columns.get_mut(*position)) {
            Some((_, kind)) => kind.widen(value, scope),
            None => {
                if let Some(kind) = Type::of(value, scope) {
                    let preferred = preferred.and_then(|preferred| {
                        let mut wider = preferred.clone();
                        wider.widen(value, scope);
                        (wider != Type::Text || *preferred == Type::Text).then_some(wider)
                    });
                    self.positions.insert(name.to_owned(), self.columns.len());
                    self.columns.push((name.to_owned(), preferred.unwrap_or(kind)));
                }
            }
        }
    }

    /// Adds the columns of `more` that are not declared yet.
    pub(super) fn add(&mut self, more: Columns) {
        for (name, kind) in more.columns {
            if !self.has(&name) {
                self.positions.insert(name.clone(), self.columns.len());
                self.columns.push((name, kind));
            }
        }
    }

    /// Finishes inference. Arrays and objects that were always empty now accept any content.
    pub(super) fn settle(&mut self) {
        self.columns.iter_mut().for_each(|(_, kind)| kind.settle());
    }

    /// The `properties` of a JSON Schema.
    pub(super) fn properties(&self) -> Map<String, Value> {
        self.columns.iter().map(|(name, kind)| (name.clone(), kind.schema())).collect()
    }
}

impl Type {
    /// The type of a value; `None` for null.
    fn of(value: &str, scope: Scope) -> Option<Type> {
        if let Some(kind) = Type::of_label(value, scope) {
            return Some(kind);
        }
        Some(match value.as_bytes().first()? {
            b't' | b'f' => Type::Boolean,
            b'"' => Type::Text,
            b'{' if scope.levels == 0 => Type::AnyObject,
            b'{' => {
                let mut columns = Columns::default();
                columns.widen(value, scope.nested());
                if columns.len() > MAX_NESTED_FIELDS { Type::AnyObject } else { Type::Object(columns) }
            }
            b'[' if scope.levels == 0 => Type::AnyArray,
            b'[' => {
                let mut array = Type::EmptyArray;
                array.widen(value, scope);
                array
            }
            b'n' => return None,
            _ if is_integer(value) => Type::Integer,
            _ => Type::Number,
        })
    }

    /// The type that a label names; `None` for any other value.
    fn of_label(value: &str, scope: Scope) -> Option<Type> {
        if scope.keeps_labels {
            return None;
        }
        Some(match labels::value_of(value)? {
            SqlValue::Integer(_) => Type::Integer,
            SqlValue::Float(_) => Type::Float,
            SqlValue::Decimal(_) => Type::Number,
            SqlValue::Date(date) if has_common_year(&date) => Type::Date,
            SqlValue::Time(_) => Type::Time,
            SqlValue::Timestamp(time) if has_common_year(&time) => Type::Timestamp,
            SqlValue::Interval(_) => Type::Interval,
            SqlValue::Bytes(_) => Type::Bytes,
            _ => Type::Text,
        })
    }

    /// The type that the JSON Schema of a field declares.
    fn of_schema(schema: &Value, scope: Scope) -> Option<Type> {
        Some(match FieldType::of(schema)? {
            FieldType::String => Type::Text,
            FieldType::Boolean => Type::Boolean,
            FieldType::Integer => Type::Integer,
            FieldType::Number => Type::Number,
            FieldType::Date => Type::Date,
            FieldType::Time => Type::Time,
            FieldType::Timestamp => Type::Timestamp,
            FieldType::LocalTimestamp => Type::LocalTimestamp,
            FieldType::Object(_) if scope.levels == 0 => Type::AnyObject,
            FieldType::Object(Some(fields)) if fields.len() > MAX_NESTED_FIELDS => Type::AnyObject,
            FieldType::Object(fields) => Type::Object(
                fields.map(|fields| Columns::of_schemas(fields, scope.nested())).unwrap_or_default(),
            ),
            FieldType::Array(_) if scope.levels == 0 => Type::AnyArray,
            FieldType::Array(items) => match items.and_then(|items| Type::of_schema(items, scope.nested())) {
                Some(of) => Type::Array(Box::new(of)),
                None => Type::EmptyArray,
            },
        })
    }

    fn is_nested(&self) -> bool {
        matches!(self, Type::Object(_) | Type::AnyObject | Type::Array(_) | Type::AnyArray | Type::EmptyArray)
    }

    fn is_numeric(&self) -> bool {
        matches!(self, Type::Integer | Type::Number | Type::Float)
    }

    /// Returns whether this type has an object with a field that is named like a label.
    fn declares_label(&self) -> bool {
        match self {
            Type::Array(of) => of.declares_label(),
            Type::Object(columns) => columns
                .columns
                .iter()
                .any(|(name, kind)| label::name::ALL.contains(&name.as_str()) || kind.declares_label()),
            _ => false,
        }
    }

    /// Returns whether a JSON string is a value of this date or time type.
    fn parses(&self, string: &str) -> bool {
        let text = string.trim_matches('"');
        let is_local = || {
            let time = text.parse().or_else(|_| NaiveDateTime::parse_from_str(text, "%F %T%.f"));
            time.is_ok_and(|time| has_common_year(&time))
        };
        // The second form has an offset without a colon, as in `+0100`.
        let has_offset = || {
            let time = DateTime::parse_from_rfc3339(text).or_else(|_| text.parse::<DateTime<FixedOffset>>());
            time.is_ok_and(|time| {
                has_common_year(&time) && time.offset().local_minus_utc().unsigned_abs() <= MAX_OFFSET_SECONDS
            })
        };
        match self {
            // The parser also skips leading spaces and accepts a sign.
            _ if !text.starts_with(|first: char| first.is_ascii_digit()) => false,
            Type::Date => text.parse::<NaiveDate>().is_ok_and(|date| has_common_year(&date)),
            Type::Time => text.parse::<NaiveTime>().is_ok(),
            Type::Timestamp => has_offset() || is_local(),
            Type::LocalTimestamp => is_local(),
            _ => false,
        }
    }

    /// Returns whether a destination keeps `value` in a column of this type.
    fn covers(&self, value: &str, scope: Scope) -> bool {
        match (self, value.as_bytes().first()) {
            (_, None | Some(b'n')) | (Type::Text | Type::Bytes | Type::Json, _) => true,
            (Type::Boolean, Some(b't' | b'f')) => true,
            (Type::Integer, Some(b'-' | b'0'..=b'9')) => is_integer(value),
            (Type::Number, Some(b'-' | b'0'..=b'9')) => true,
            (_, Some(b'"')) => self.parses(value),
            (_, Some(b'{')) => match (self, Type::of_label(value, scope)) {
                (Type::Number, Some(kind)) => kind.is_numeric(),
                (_, Some(kind)) => *self == kind,
                (Type::Object(columns), None) => columns.cover(value, scope) == Ok(true),
                (_, None) => *self == Type::AnyObject,
            },
            (Type::AnyArray, Some(b'[')) => true,
            (Type::Array(of), Some(b'[')) => {
                let mut covered = true;
                elements(value, |element| covered = covered && of.covers(element, scope)) == Ok(()) && covered
            }
            _ => false,
        }
    }

    fn widen(&mut self, value: &str, scope: Scope) {
        match (&mut *self, value.as_bytes().first()) {
            (Type::Object(columns), Some(b'{')) if Type::of_label(value, scope).is_none() => {
                columns.widen(value, scope.nested());
                if columns.len() > MAX_NESTED_FIELDS {
                    *self = Type::AnyObject;
                }
            }
            (Type::Array(_) | Type::EmptyArray, Some(b'[')) => {
                let array = std::mem::replace(self, Type::EmptyArray);
                let mut of = if let Type::Array(of) = array { Some(*of) } else { None };
                // The array was validated earlier.
                let _ = elements(value, |element| match &mut of {
                    Some(of) => of.widen(element, scope.nested()),
                    None => of = Type::of(element, scope.nested()),
                });
                if let Some(of) = of {
                    *self = Type::Array(Box::new(of));
                }
            }
            (kind, _) if kind.covers(value, scope) => {}
            (kind, _) if kind.is_numeric() && Type::of(value, scope).is_some_and(|new| new.is_numeric()) => {
                *kind = Type::Number;
            }
            (kind, _) if scope.has_json && kind.is_nested() => *kind = Type::Json,
            (kind, _) => *kind = Type::Text,
        }
    }

    fn settle(&mut self) {
        match self {
            Type::EmptyArray => *self = Type::AnyArray,
            Type::Array(of) => of.settle(),
            // With no declared fields, the destination would drop all later ones.
            Type::Object(columns) if columns.columns.is_empty() => *self = Type::AnyObject,
            Type::Object(columns) => columns.settle(),
            _ => {}
        }
    }

    fn schema(&self) -> Value {
        let string = json!(["null", "string"]);
        let time = |format: &str, name: &str| json!({"type": string, "format": format, "airbyte_type": name});
        // Airbyte has no keywords for some SQL types. Other destinations ignore `hstream_type`.
        match self {
            Type::Boolean => json!({"type": ["null", "boolean"]}),
            Type::Integer => json!({"type": ["null", "integer"]}),
            Type::Number => json!({"type": ["null", "number"]}),
            Type::Float => json!({"type": ["null", "number"], "hstream_type": "float"}),
            Type::Text => json!({"type": string}),
            Type::Date => json!({"type": string, "format": "date"}),
            Type::Time => time("time", "time_without_timezone"),
            Type::Timestamp => time("date-time", "timestamp_with_timezone"),
            Type::LocalTimestamp => time("date-time", "timestamp_without_timezone"),
            Type::Interval => json!({"type": string, "hstream_type": "interval"}),
            Type::Bytes => json!({"type": string, "contentEncoding": "base64", "hstream_type": "bytea"}),
            Type::Json => json!({"hstream_type": "json"}),
            Type::AnyObject => json!({"type": ["null", "object"], "additionalProperties": true}),
            Type::Object(columns) => json!({
                "type": ["null", "object"],
                "additionalProperties": true,
                "properties": columns.properties(),
            }),
            Type::AnyArray | Type::EmptyArray => json!({"type": ["null", "array"]}),
            Type::Array(of) => json!({"type": ["null", "array"], "items": of.schema()}),
        }
    }
}

/// Returns whether databases accept the year of a date. They have no year 0, and read no sign before a year.
fn has_common_year(date: &impl Datelike) -> bool {
    (1..=9999).contains(&date.year())
}

/// Returns whether a JSON number is a 64-bit integer literal.
fn is_integer(number: &str) -> bool {
    let digits = number.strip_prefix('-').unwrap_or(number);
    digits.bytes().all(|byte| byte.is_ascii_digit()) && (digits.len() < 19 || number.parse::<i64>().is_ok())
}
