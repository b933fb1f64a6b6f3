//! The Arrow types of declared columns, and the values in other forms that they take.

use super::{
    extensions, fixed_width,
    value::{Cursor, Value},
};
use arrow_schema::{DECIMAL128_MAX_PRECISION, DataType, Field, IntervalUnit, Schema, TimeUnit};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb::{
    Interval,
    bindings::{
        Token,
        chrono::DateTime,
        declared::{Coerced, ColumnType, DeclaredColumn, Stored},
    },
};

/// The scale of a `DECIMAL` that declares none, as in Spark.
const DEFAULT_SCALE: i64 = 18;
/// The places of a quotient in SQL. A column that needs more than the default gets at least these, if they fit.
const QUOTIENT_SCALE: i64 = 28;

/// What the values of a column need beyond its declared type.
#[derive(Debug, Clone, Copy, Default)]
struct Extent {
    whole_digits: i64,
    places: i64,
    has_months: bool,
}

impl Extent {
    /// Adds the next value. One that does not fit the type is reported later, at its row.
    fn add(&mut self, column_type: &ColumnType, mut cursor: Cursor<'_>) {
        match (column_type, cursor.value()) {
            (ColumnType::Array(element), Value::List(count)) => {
                for _ in 0..count {
                    self.add(element, cursor);
                    cursor.skip();
                }
            }
            (ColumnType::Numeric, value) => {
                let (whole_digits, places) = fixed_width::digit_counts(value).unwrap_or_default();
                self.whole_digits = self.whole_digits.max(whole_digits);
                self.places = self.places.max(places);
            }
            (ColumnType::Interval, Value::Interval(text) | Value::Text(text)) => {
                self.has_months |= text.parse().is_ok_and(|interval: Interval| interval.months != 0);
            }
            _ => {}
        }
    }

    fn scale(self) -> i8 {
        let wanted =
            if self.places <= DEFAULT_SCALE { DEFAULT_SCALE } else { self.places.max(QUOTIENT_SCALE) };
        let room = i64::from(DECIMAL128_MAX_PRECISION) - self.whole_digits;
        i8::try_from(wanted.min(room).max(0)).unwrap_or_default()
    }
}

/// Finds the Arrow types of a declared stream. Those of a `DECIMAL` without a scale and an `INTERVAL` depend on the values.
pub struct Extents<'c> {
    columns: &'c [DeclaredColumn],
    /// By index into the columns.
    open: Vec<(usize, Extent)>,
}

impl<'c> Extents<'c> {
    pub fn new(columns: &'c [DeclaredColumn]) -> Self {
        let is_measured = |index: &usize| {
            let mut column_type = &columns[*index].column_type;
            while let ColumnType::Array(element) = column_type {
                column_type = element;
            }
            matches!(column_type, ColumnType::Numeric | ColumnType::Interval)
        };
        let open = (0..columns.len()).filter(is_measured).map(|index| (index, Extent::default())).collect();
        Extents { columns, open }
    }

    pub fn needs_records(&self) -> bool {
        !self.open.is_empty()
    }

    pub fn add(&mut self, tokens: &[Token<'_>]) {
        let (mut cursor, count) = Cursor::of_record(tokens);
        for _ in 0..count {
            let field = cursor.name();
            for (index, extent) in &mut self.open {
                let DeclaredColumn { name, column_type, is_quoted, .. } = &self.columns[*index];
                if name == field || !is_quoted && name.eq_ignore_ascii_case(field) {
                    extent.add(column_type, cursor);
                }
            }
            cursor.skip();
        }
    }

    pub fn schema(&self) -> Schema {
        let field = |(index, column): (usize, &DeclaredColumn)| {
            let extent = self.open.iter().find(|(open, _)| *open == index).map(|(_, extent)| *extent);
            field_of(&column.name, &column.column_type, extent.unwrap_or_default())
                .with_nullable(!column.not_null)
        };
        Schema::new(self.columns.iter().enumerate().map(field).collect::<Vec<_>>())
    }
}

/// Returns the nullable field of a query's column.
pub fn field(column: &DeclaredColumn) -> Field {
    field_of(&column.name, &column.column_type, Extent::default())
}

/// Whether the values of a query's column give a better type than its declaration.
pub fn is_open(column_type: &ColumnType) -> bool {
    match column_type {
        ColumnType::Array(element) => is_open(element),
        other => matches!(other, ColumnType::Numeric | ColumnType::Interval | ColumnType::Json),
    }
}

fn field_of(name: &str, column_type: &ColumnType, extent: Extent) -> Field {
    let data_type = match column_type {
        ColumnType::Boolean => DataType::Boolean,
        ColumnType::SmallInt => DataType::Int16,
        ColumnType::Integer => DataType::Int32,
        ColumnType::BigInt => DataType::Int64,
        ColumnType::Float => DataType::Float64,
        ColumnType::Decimal(precision, scale) => DataType::Decimal128(*precision, *scale),
        ColumnType::Numeric => DataType::Decimal128(DECIMAL128_MAX_PRECISION, extent.scale()),
        ColumnType::Text => DataType::Utf8,
        ColumnType::Bytes => DataType::Binary,
        ColumnType::Date => DataType::Date32,
        ColumnType::Time => DataType::Time64(TimeUnit::Microsecond),
        ColumnType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        ColumnType::Interval if extent.has_months => DataType::Interval(IntervalUnit::MonthDayNano),
        ColumnType::Interval => DataType::Duration(TimeUnit::Microsecond),
        ColumnType::Array(element) => {
            DataType::List(field_of(Field::LIST_FIELD_DEFAULT_NAME, element, extent).into())
        }
        _ => {
            let metadata = [("ARROW:extension:name", extensions::JSON), ("ARROW:extension:metadata", "")];
            let metadata: std::collections::HashMap<_, _> =
                metadata.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            return Field::new(name, DataType::Utf8, true).with_metadata(metadata);
        }
    };
    Field::new(name, data_type, true)
}

/// Converts a scalar that a column has refused, as SQL would.
#[cold]
pub fn coerce(column_type: &ColumnType, value: Value<'_>) -> Option<Coerced> {
    match value {
        Value::Bool(truth) => column_type.coerce(Stored::Bool(truth)),
        Value::Integer(number) => column_type.coerce(Stored::Number(&number.to_string())),
        Value::Float(number, _) => column_type.coerce(Stored::Number(&number.to_string())),
        Value::Decimal(digits) => column_type.coerce(Stored::Number(digits)),
        Value::Text(text) if *column_type == ColumnType::Bytes => {
            base64(text.trim_ascii()).map(Coerced::Text)
        }
        Value::Text(text) if matches!(column_type, ColumnType::Date | ColumnType::Timestamp) => {
            let iso = || column_type.coerce(Stored::Text(&iso_time(text.trim_ascii())?));
            column_type.coerce(Stored::Text(text)).or_else(iso)
        }
        Value::Text(text)
        | Value::Date(text)
        | Value::Time(text)
        | Value::Timestamp(text)
        | Value::Interval(text) => column_type.coerce(Stored::Text(text)),
        Value::Null | Value::Binary(_) | Value::List(_) | Value::Object(_) => None,
    }
}

/// Returns bytes in Base64. They are given in Base64, or as hexadecimal digits after `\x`.
fn base64(text: &str) -> Option<String> {
    let Some(digits) = text.strip_prefix("\\x") else { return Some(text.to_owned()) };
    let nibbles: Vec<u8> =
        digits.chars().map(|digit| digit.to_digit(16)?.try_into().ok()).collect::<Option<_>>()?;
    let bytes: Vec<u8> = nibbles.chunks_exact(2).map(|pair| (pair[0] << 4) | pair[1]).collect();
    (bytes.len() * 2 == nibbles.len()).then(|| BASE64_STANDARD.encode(bytes))
}

/// Rewrites a time in RFC 2822, or one that ends with the name of UTC.
fn iso_time(text: &str) -> Option<String> {
    if let Ok(time) = DateTime::parse_from_rfc2822(text) {
        return Some(time.to_rfc3339());
    }
    let (time, zone) = text.split_at_checked(text.len().checked_sub("UTC".len())?)?;
    ["UTC", "GMT"].iter().any(|name| zone.eq_ignore_ascii_case(name)).then(|| time.to_owned())
}

/// Returns the result of [`coerce`] as the value of a record.
pub fn value_of<'a>(column_type: &ColumnType, coerced: &'a Coerced) -> Value<'a> {
    match coerced {
        Coerced::Text(text) if *column_type == ColumnType::Bytes => Value::Binary(text),
        Coerced::Bool(truth) => Value::Bool(*truth),
        Coerced::Number(digits) => Value::Decimal(digits),
        Coerced::Text(text) => Value::Text(text),
        _ => Value::Null,
    }
}
