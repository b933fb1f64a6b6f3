//! The Arrow types of declared columns, and the values in other forms that they take.

use super::{
    extensions, fixed_width,
    value::{Cursor, Value},
};
use arrow_schema::{DECIMAL128_MAX_PRECISION, DataType, Field, IntervalUnit, Schema, TimeUnit};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb::bindings::{
    Token,
    declared::{
        ColumnType, DeclaredColumn, Scalar,
        sql_value::{Value as SqlValue, struct_codec},
    },
    label::name,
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
    fn add(&mut self, column_type: ColumnType, mut cursor: Cursor<'_>) {
        match (column_type.element(), cursor.value()) {
            (Some(element), Value::List(count)) => {
                for _ in 0..count {
                    self.add(element, cursor);
                    cursor.skip();
                }
            }
            (_, value) => match convert(column_type, value) {
                Some(SqlValue::Interval(interval)) => self.has_months |= interval.months != 0,
                Some(number @ SqlValue::Decimal(_)) => {
                    let (whole_digits, places) =
                        with_value(&number, fixed_width::digit_counts).unwrap_or_default();
                    self.whole_digits = self.whole_digits.max(whole_digits);
                    self.places = self.places.max(places);
                }
                _ => {}
            },
        }
    }

    fn scale(self) -> i8 {
        let wanted =
            if self.places <= DEFAULT_SCALE { DEFAULT_SCALE } else { self.places.max(QUOTIENT_SCALE) };
        let room = i64::from(DECIMAL128_MAX_PRECISION) - self.whole_digits;
        i8::try_from(wanted.min(room).max(0)).unwrap_or_default()
    }
}

/// Finds the Arrow types of a declared stream. Those of a `DECIMAL` without a scale and an `INTERVAL` depend on the
/// values.
pub struct Extents<'c> {
    columns: &'c [DeclaredColumn],
    /// By index into the columns.
    open: Vec<(usize, Extent)>,
}

impl<'c> Extents<'c> {
    pub fn new(columns: &'c [DeclaredColumn]) -> Self {
        let is_measured =
            |index: &usize| matches!(type_of(&columns[*index]).scalar, Scalar::Numeric | Scalar::Interval);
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
                let column = &self.columns[*index];
                if column.accepts_name(field.as_bytes()) {
                    extent.add(type_of(column), cursor);
                }
            }
            cursor.skip();
        }
    }

    pub fn schema(&self, is_exact: bool) -> Schema {
        let field = |(index, column): (usize, &DeclaredColumn)| {
            let extent = self.open.iter().find(|(open, _)| *open == index).map(|(_, extent)| *extent);
            field_of(&column.name, type_of(column), extent.unwrap_or_default(), is_exact)
                .with_nullable(!column.not_null)
        };
        Schema::new(self.columns.iter().enumerate().map(field).collect::<Vec<_>>())
    }
}

/// A type that this client does not know is read as JSON.
pub fn type_of(column: &DeclaredColumn) -> ColumnType {
    column.data_type.unwrap_or(Scalar::Json.into())
}

/// Returns the nullable field of a query's column.
pub fn field(column: &DeclaredColumn, is_exact: bool) -> Field {
    field_of(&column.name, type_of(column), Extent::default(), is_exact)
}

/// Whether the values of a query's column determine its type.
pub fn is_open(column: &DeclaredColumn) -> bool {
    matches!(type_of(column).scalar, Scalar::Numeric | Scalar::Interval | Scalar::Json)
}

fn field_of(name: &str, column_type: ColumnType, extent: Extent, is_exact: bool) -> Field {
    if let Some(element) = column_type.element() {
        return Field::new_list(
            name,
            field_of(Field::LIST_FIELD_DEFAULT_NAME, element, extent, is_exact),
            true,
        );
    }
    let data_type = match column_type.scalar {
        Scalar::Boolean => DataType::Boolean,
        Scalar::SmallInt => DataType::Int16,
        Scalar::Integer => DataType::Int32,
        Scalar::BigInt => DataType::Int64,
        Scalar::Real | Scalar::Double => DataType::Float64,
        Scalar::Decimal { precision, scale } => DataType::Decimal128(precision, scale.cast_signed()),
        Scalar::Numeric => DataType::Decimal128(DECIMAL128_MAX_PRECISION, extent.scale()),
        Scalar::Text | Scalar::VarChar(_) | Scalar::Char(_) | Scalar::Uuid | Scalar::System(_) => {
            DataType::Utf8
        }
        Scalar::Bytes => DataType::Binary,
        Scalar::Date => DataType::Date32,
        Scalar::Time => DataType::Time64(TimeUnit::Microsecond),
        Scalar::Timestamp if is_exact => DataType::Timestamp(TimeUnit::Microsecond, None),
        Scalar::Timestamp | Scalar::TimestampTz => {
            DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
        }
        Scalar::Interval if extent.has_months => DataType::Interval(IntervalUnit::MonthDayNano),
        Scalar::Interval => DataType::Duration(TimeUnit::Microsecond),
        Scalar::Json => {
            let metadata = [("ARROW:extension:name", extensions::JSON), ("ARROW:extension:metadata", "")];
            let metadata: std::collections::HashMap<_, _> =
                metadata.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
            return Field::new(name, DataType::Utf8, true).with_metadata(metadata);
        }
    };
    Field::new(name, data_type, true)
}

/// Passes a scalar through SQL's conversion. Returns `None` if it does not fit.
pub fn convert(column_type: ColumnType, value: Value<'_>) -> Option<SqlValue<'_>> {
    let stored = match value {
        Value::Null => SqlValue::Null,
        Value::Bool(truth) => SqlValue::Boolean(truth),
        Value::Integer(number) => SqlValue::Integer(number),
        Value::Float(number, text) if number.is_finite() => {
            let exact =
                text.filter(|_| column_type.keeps_digits()).and_then(|text| struct_codec::exact(text, 0));
            exact.unwrap_or_else(|| SqlValue::of_number(number))
        }
        Value::Decimal(digits) => SqlValue::of_label(name::DECIMAL, digits).unwrap_or(SqlValue::text(digits)),
        Value::Text(text) => SqlValue::text(text),
        Value::Date(text) => SqlValue::of_label(name::DATE, text)?,
        Value::Time(text) => SqlValue::of_label(name::TIME, text)?,
        Value::Timestamp(text) => SqlValue::of_label(name::TIMESTAMP, text)?,
        Value::Interval(text) => SqlValue::of_label(name::INTERVAL, text)?,
        Value::Binary(text) => SqlValue::Bytes(BASE64_STANDARD.decode(text).ok()?.into()),
        Value::Float(..) | Value::List(_) | Value::Object(_) => return None,
    };
    column_type.convert(stored).ok()
}

/// Passes the result of [`convert`] to `take` as the value of a record.
pub fn with_value<T>(converted: &SqlValue<'_>, take: impl FnOnce(Value<'_>) -> T) -> T {
    match converted {
        SqlValue::Null => take(Value::Null),
        SqlValue::Boolean(truth) => take(Value::Bool(*truth)),
        SqlValue::Integer(number) => take(Value::Integer(*number)),
        SqlValue::Float(number) => take(Value::Float(*number, None)),
        SqlValue::Text(text) | SqlValue::Json(text) => take(Value::Text(text)),
        SqlValue::Decimal(_) => take(Value::Decimal(&converted.to_text())),
        SqlValue::Bytes(_) => take(Value::Binary(&converted.to_text())),
        SqlValue::Date(_) => take(Value::Date(&converted.to_text())),
        SqlValue::Time(_) => take(Value::Time(&converted.to_text())),
        SqlValue::Timestamp(_) => take(Value::Timestamp(&converted.to_text())),
        SqlValue::Interval(_) => take(Value::Interval(&converted.to_text())),
    }
}
