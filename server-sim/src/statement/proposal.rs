//! Proposes declared columns for the values that fields have in a sample.

use hstream_query::engine::{Schema, SchemaColumn, SchemaKind, quoted_name};
use hstreamdb_proto::label::SqlValue;
use hstreamdb_proto::label::chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};

/// The largest integer up to which a float holds every integer.
const MAX_EXACT_INTEGER: u64 = 1 << 53;
/// Longest name that a statement can have, in characters.
const MAX_NAME_CHARS: usize = 255;
/// Timestamps up to their zone.
const TIMESTAMP_FORMATS: [&str; 4] =
    ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M"];

/// The narrowest type that holds some values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Inferred {
    scalar: Scalar,
    is_array: bool,
}

/// Within numbers and within strings, a later variant holds the values of the earlier ones, with the exceptions in
/// [`Scalar::with`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Scalar {
    /// There was only NULL.
    #[default]
    Unknown,
    Integer,
    /// An integer that a float would round.
    LargeInteger,
    Float,
    Decimal,
    Date,
    Timestamp,
    ZonedTimestamp,
    Time,
    Interval,
    Text,
    Boolean,
    Bytes,
    Json,
}

impl Scalar {
    fn of(value: &SqlValue) -> Scalar {
        match value {
            SqlValue::Null => Scalar::Unknown,
            SqlValue::Boolean(_) => Scalar::Boolean,
            SqlValue::Integer(number) if number.unsigned_abs() > MAX_EXACT_INTEGER => Scalar::LargeInteger,
            SqlValue::Integer(_) => Scalar::Integer,
            SqlValue::Float(_) => Scalar::Float,
            SqlValue::Decimal(_) => Scalar::Decimal,
            SqlValue::Text(text) => Scalar::of_text(text),
            SqlValue::Date(_) => Scalar::Date,
            SqlValue::Time(_) => Scalar::Time,
            SqlValue::Timestamp(_) => Scalar::ZonedTimestamp,
            SqlValue::Interval(_) => Scalar::Interval,
            SqlValue::Bytes(_) => Scalar::Bytes,
            _ => Scalar::Json,
        }
    }

    /// Recognises the times of ISO 8601. The lengths exclude other strings that the parsers accept, such as `1-2-3`.
    fn of_text(text: &str) -> Scalar {
        let is_local = |format: &&str| NaiveDateTime::parse_from_str(text, format).is_ok();
        let is_zoned = |format: &&str| DateTime::parse_from_str(text, &format!("{format}%#z")).is_ok();
        let has_time = matches!(text.as_bytes().get(10..16), Some([b'T' | b' ', _, _, b':', _, _]));
        match text.len() {
            _ if DateTime::parse_from_rfc3339(text).is_ok() => Scalar::ZonedTimestamp,
            _ if has_time && TIMESTAMP_FORMATS.iter().any(is_local) => Scalar::Timestamp,
            _ if has_time && TIMESTAMP_FORMATS.iter().any(is_zoned) => Scalar::ZonedTimestamp,
            10 if NaiveDate::parse_from_str(text, "%Y-%m-%d").is_ok() => Scalar::Date,
            5 if NaiveTime::parse_from_str(text, "%H:%M").is_ok() => Scalar::Time,
            8.. if NaiveTime::parse_from_str(text, "%H:%M:%S%.f").is_ok() => Scalar::Time,
            _ => Scalar::Text,
        }
    }

    fn with(self, other: Scalar) -> Scalar {
        let (low, high) = (self.min(other), self.max(other));
        let are_within = |first: Scalar, last: Scalar| first <= low && high <= last;
        match (low, high) {
            _ if low == Scalar::Unknown || low == high => high,
            (Scalar::LargeInteger, Scalar::Float) => Scalar::Decimal,
            _ if are_within(Scalar::Integer, Scalar::Decimal)
                || are_within(Scalar::Date, Scalar::ZonedTimestamp) =>
            {
                high
            }
            _ if are_within(Scalar::Date, Scalar::Text) => Scalar::Text,
            _ => Scalar::Json,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Scalar::Integer | Scalar::LargeInteger => "BIGINT",
            Scalar::Float => "DOUBLE PRECISION",
            Scalar::Decimal => "DECIMAL",
            Scalar::Date => "DATE",
            Scalar::Timestamp => "TIMESTAMP",
            Scalar::ZonedTimestamp => "TIMESTAMPTZ",
            Scalar::Time => "TIME",
            Scalar::Interval => "INTERVAL",
            Scalar::Text => "TEXT",
            Scalar::Boolean => "BOOLEAN",
            Scalar::Bytes => "BYTEA",
            Scalar::Unknown | Scalar::Json => "JSON",
        }
    }
}

impl Inferred {
    /// Widens the type so that it holds a further value.
    pub(super) fn add(&mut self, value: &SqlValue) {
        let (scalar, is_array) = match value {
            SqlValue::Null => return,
            SqlValue::Array(elements) => {
                (elements.iter().map(Scalar::of).fold(Scalar::Unknown, Scalar::with), true)
            }
            other => (Scalar::of(other), false),
        };
        *self = match *self == Inferred::default() || self.is_array == is_array {
            true => Inferred { scalar: self.scalar.with(scalar), is_array },
            false => Inferred { scalar: Scalar::Json, is_array: false },
        };
    }

    fn name(self) -> String {
        let is_typed_array = self.is_array && !matches!(self.scalar, Scalar::Unknown | Scalar::Json);
        format!("{}{}", self.scalar.name(), if is_typed_array { "[]" } else { "" })
    }
}

/// Returns the statement that declares these fields, or `None` if there are none or too many. It omits the names that
/// SQL cannot spell.
pub(super) fn declaration(stream: &str, fields: &[(&str, Inferred)]) -> Option<String> {
    let mut schema = Schema { kind: SchemaKind::Stream, columns: Vec::new(), primary_key: Vec::new() };
    for (name, inferred) in fields {
        if !(1..=MAX_NAME_CHARS).contains(&name.chars().count()) || name.contains(char::is_control) {
            continue;
        }
        let mut column = SchemaColumn::of_field(name, &inferred.name());
        column.is_quoted |= fields.iter().any(|(other, _)| other != name && other.eq_ignore_ascii_case(name));
        schema.add(column).ok()?;
    }
    (!schema.columns.is_empty())
        .then(|| format!("ALTER STREAM {} ADD COLUMNS {};", quoted_name(stream), schema.column_list()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_proposed_type_holds_every_value_in_any_order() {
        for (values, expected) in [
            (json!([1, null, 2]), "BIGINT"),
            (json!([1, 2.5]), "DOUBLE PRECISION"),
            (json!([9007199254740993_u64, 2.5]), "DECIMAL"),
            (json!([{"$numberDecimal": "1.50"}, 2]), "DECIMAL"),
            (json!(["2024-01-15", "2024-01-15T10:00:00.5+02:00"]), "TIMESTAMPTZ"),
            (json!(["2024-01-15 10:00:00", "2024-01-15T10:00:00"]), "TIMESTAMP"),
            (json!(["2024-01-15", {"$date": "2024-01-16"}]), "DATE"),
            (json!(["2026-01-01T10:00", "2026-01-01 10:00"]), "TIMESTAMP"),
            (json!(["2026-01-01T10:00Z", "2026-01-01 10:00+02:00", "2026-01-01 10:00:00+02"]), "TIMESTAMPTZ"),
            (json!(["2026-01-01 10:00 or later"]), "TEXT"),
            (json!(["10:00:00", "10:30"]), "TIME"),
            (json!(["10:00:00", "2024-01-15"]), "TEXT"),
            (json!(["1-2-3"]), "TEXT"),
            (json!(["7", 7]), "JSON"),
            (json!([[], [1, null], null]), "BIGINT[]"),
            (json!([[1], 1]), "JSON"),
            (json!([[{"a": 1}]]), "JSON"),
            (json!([null]), "JSON"),
        ] {
            let mut values: Vec<_> = values.as_array().unwrap().iter().map(SqlValue::from_json).collect();
            for _ in 0..2 {
                let mut inferred = Inferred::default();
                values.iter().for_each(|value| inferred.add(value));
                assert_eq!(inferred.name(), expected, "{values:?}");
                values.reverse();
            }
        }
    }
}
