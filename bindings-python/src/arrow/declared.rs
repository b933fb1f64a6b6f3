//! The Arrow types of declared columns, and the values in other forms that they take.

use super::{extensions, value::Value};
use arrow_schema::{DECIMAL128_MAX_PRECISION, DataType, Field, TimeUnit};
use hstreamdb::bindings::declared::{Coerced, ColumnType, DeclaredColumn, Stored};

/// The scale of a `DECIMAL` that declares none, as in Spark.
const DEFAULT_SCALE: i8 = 18;

/// Returns the field of a column.
pub fn field(column: &DeclaredColumn) -> Field {
    field_of(&column.name, &column.column_type).with_nullable(!column.not_null)
}

/// Whether the values of a query's column give a better type than its declaration.
pub fn is_open(column_type: &ColumnType) -> bool {
    match column_type {
        ColumnType::Array(element) => is_open(element),
        other => matches!(other, ColumnType::Numeric | ColumnType::Interval | ColumnType::Json),
    }
}

fn field_of(name: &str, column_type: &ColumnType) -> Field {
    let data_type = match column_type {
        ColumnType::Boolean => DataType::Boolean,
        ColumnType::SmallInt => DataType::Int16,
        ColumnType::Integer => DataType::Int32,
        ColumnType::BigInt => DataType::Int64,
        ColumnType::Float => DataType::Float64,
        ColumnType::Decimal(precision, scale) => DataType::Decimal128(*precision, *scale),
        ColumnType::Numeric => DataType::Decimal128(DECIMAL128_MAX_PRECISION, DEFAULT_SCALE),
        ColumnType::Text => DataType::Utf8,
        ColumnType::Bytes => DataType::Binary,
        ColumnType::Date => DataType::Date32,
        ColumnType::Time => DataType::Time64(TimeUnit::Microsecond),
        ColumnType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        ColumnType::Interval => DataType::Duration(TimeUnit::Microsecond),
        ColumnType::Array(element) => {
            DataType::List(field_of(Field::LIST_FIELD_DEFAULT_NAME, element).into())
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
        Value::Text(text)
        | Value::Date(text)
        | Value::Time(text)
        | Value::Timestamp(text)
        | Value::Interval(text) => column_type.coerce(Stored::Text(text)),
        Value::Null | Value::Binary(_) | Value::List(_) | Value::Object(_) => None,
    }
}

/// Returns the result of [`coerce`] as the value of a record.
pub fn value_of(coerced: &Coerced) -> Value<'_> {
    match coerced {
        Coerced::Bool(truth) => Value::Bool(*truth),
        Coerced::Number(digits) => Value::Decimal(digits),
        Coerced::Text(text) => Value::Text(text),
        _ => Value::Null,
    }
}
