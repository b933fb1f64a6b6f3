//! Infers an Arrow schema from records.

use super::{
    declared,
    field_index::FieldIndex,
    fixed_width::invalid_label_text,
    mismatch::Mismatch,
    value::{Cursor, Value, fraction_digits, significant_fraction_digits},
};
use arrow_schema::{DECIMAL128_MAX_PRECISION, DataType, Field, Fields, IntervalUnit, TimeUnit};
use hstreamdb::{
    Interval,
    bindings::{
        Token,
        declared::{DeclaredColumn, Scalar},
    },
};

/// Maximum number of inferred fields at all levels. Objects whose names are data would each add columns.
const MAX_FIELDS: usize = 2000;

/// The type of floats that share a column with decimals.
const FLOAT_AS_DECIMAL: DataType = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 18);

/// The fields of the records so far.
#[derive(Debug, Default)]
pub struct Inference {
    record: ObjectShape,
    field_count: usize,
    /// The columns of a query whose types the server knows.
    declared: Vec<DeclaredColumn>,
    is_exact: bool,
}

#[derive(Debug, Default)]
struct ObjectShape {
    index: FieldIndex,
    shapes: Vec<Shape>,
    /// The smallest number of fields in an object.
    fewest: Option<usize>,
}

/// The narrowest type that holds the values so far.
#[derive(Debug)]
enum Shape {
    Null,
    /// The type, and its noun for messages.
    Scalar(DataType, &'static str),
    List(Box<Shape>),
    Object(ObjectShape),
    /// A declared `JSON` column. Without a shape that all values have, it is read as JSON text.
    Json(Option<Box<Shape>>),
}

impl Inference {
    pub fn new(declared: Vec<DeclaredColumn>, is_exact: bool) -> Self {
        let mut record = ObjectShape::default();
        for column in declared.iter().filter(|column| declared::type_of(column).scalar == Scalar::Json) {
            record.index.add(&column.name);
            record.shapes.push(Shape::Json((!is_exact).then(|| Box::new(Shape::Null))));
        }
        Inference { record, field_count: 0, declared, is_exact }
    }

    /// Returns the `JSON` columns in which an object gains the fields of other rows, as nulls.
    pub fn padded_columns(&self) -> Vec<String> {
        let columns = self.record.index.names().iter().zip(&self.record.shapes);
        let padded =
            columns.filter(|(_, shape)| matches!(shape, Shape::Json(Some(shape)) if shape.is_padded()));
        padded.map(|(name, _)| name.clone()).collect()
    }

    pub fn add(&mut self, tokens: &[Token<'_>]) -> Result<(), Mismatch> {
        let (mut cursor, count) = Cursor::of_record(tokens);
        self.record.add(count, &mut cursor, &mut self.field_count)
    }

    /// Returns the fields. Those named in `columns` come first, even if no record had them.
    pub fn fields(&self, columns: &[String]) -> Fields {
        let mut others = self.record.fields();
        let mut fields: Vec<Field> = Vec::new();
        for name in columns {
            match others.iter().position(|field| field.name() == name) {
                Some(position) => fields.push(others.remove(position)),
                None => fields.push(Field::new(name, DataType::Null, true)),
            }
        }
        let with_declared_type =
            |field: Field| match self.declared.iter().find(|column| column.name == *field.name()) {
                Some(column) if !declared::is_open(column) || field.data_type().is_null() => {
                    declared::field(column, self.is_exact)
                }
                _ => field,
            };
        fields.into_iter().chain(others).map(with_declared_type).collect()
    }
}

impl ObjectShape {
    fn add(
        &mut self,
        count: usize,
        cursor: &mut Cursor<'_>,
        field_count: &mut usize,
    ) -> Result<(), Mismatch> {
        self.fewest = Some(self.fewest.unwrap_or(count).min(count));
        let mut previous = None;
        for _ in 0..count {
            let name = cursor.name();
            let position = match self.index.find(name, previous) {
                Some(position) => position,
                None if *field_count == MAX_FIELDS => {
                    let reason = format!("the records have more than {MAX_FIELDS} different fields");
                    return Err(Mismatch::new(reason).in_field(name));
                }
                None => {
                    *field_count += 1;
                    self.shapes.push(Shape::Null);
                    self.index.add(name)
                }
            };
            self.shapes[position].add(cursor, field_count).map_err(|mismatch| mismatch.in_field(name))?;
            previous = Some(position);
        }
        Ok(())
    }

    fn fields(&self) -> Vec<Field> {
        let field = |(name, shape): (&String, &Shape)| Field::new(name, shape.data_type(), true);
        self.index.names().iter().zip(&self.shapes).map(field).collect()
    }
}

impl Shape {
    fn add(&mut self, cursor: &mut Cursor<'_>, field_count: &mut usize) -> Result<(), Mismatch> {
        if let Shape::Json(common) = self {
            let mut value = *cursor;
            let mut count = *field_count;
            match common.as_mut().map(|shape| shape.add(&mut value, &mut count)) {
                Some(Ok(())) => *field_count = count,
                _ => *common = None,
            }
            cursor.skip();
            return Ok(());
        }
        let value = cursor.value();
        let value = invalid_label_text(value).map_or(value, Value::Text);
        if matches!(self, Shape::Null) {
            *self = match value {
                Value::Null => Shape::Null,
                Value::List(_) => Shape::List(Box::new(Shape::Null)),
                Value::Object(_) => Shape::Object(ObjectShape::default()),
                _ => Shape::Scalar(scalar_type(value), value.noun()),
            };
        }
        let earlier = match (self, value) {
            (Shape::Null | Shape::Json(_), _) | (_, Value::Null) => return Ok(()),
            (Shape::Object(object), Value::Object(count)) => return object.add(count, cursor, field_count),
            (Shape::List(item), Value::List(count)) => {
                return (0..count).try_for_each(|index| {
                    item.add(cursor, field_count).map_err(|mismatch| mismatch.in_item(index))
                });
            }
            (Shape::Scalar(data_type, noun), _) => {
                let mut other = scalar_type(value);
                match (&*data_type, &other) {
                    (DataType::Float64, DataType::Decimal128(..)) => *data_type = FLOAT_AS_DECIMAL,
                    (DataType::Decimal128(..), DataType::Float64) => other = FLOAT_AS_DECIMAL,
                    _ => {}
                }
                if *data_type == other || holds(data_type, &other) {
                    return Ok(());
                }
                if holds(&other, data_type) {
                    (*data_type, *noun) = (other, value.noun());
                    return Ok(());
                }
                *noun
            }
            (Shape::List(_), _) => Value::List(0).noun(),
            (Shape::Object(_), _) => Value::Object(0).noun(),
        };
        Err(Mismatch::new(format!("the value is {}, but an earlier one was {earlier}", value.noun())))
    }

    fn is_padded(&self) -> bool {
        match self {
            Shape::List(item) => item.is_padded(),
            Shape::Object(object) => {
                object.fewest < Some(object.shapes.len()) || object.shapes.iter().any(Shape::is_padded)
            }
            _ => false,
        }
    }

    fn data_type(&self) -> DataType {
        match self {
            Shape::Null | Shape::Json(None) => DataType::Null,
            Shape::Json(Some(shape)) => shape.data_type(),
            Shape::Scalar(DataType::Timestamp(unit, _), _) => DataType::Timestamp(*unit, Some("UTC".into())),
            Shape::Scalar(data_type, _) => data_type.clone(),
            Shape::List(item) => DataType::new_list(item.data_type(), true),
            Shape::Object(object) => DataType::Struct(object.fields().into()),
        }
    }
}

/// Returns the type of a scalar. A timestamp gets its zone at the end, to save an allocation per value.
fn scalar_type(value: Value<'_>) -> DataType {
    let unit = |text| match significant_fraction_digits(text) {
        0..=6 => TimeUnit::Microsecond,
        _ => TimeUnit::Nanosecond,
    };
    match value {
        Value::Bool(_) => DataType::Boolean,
        Value::Integer(_) => DataType::Int64,
        Value::Float(..) => DataType::Float64,
        Value::Decimal(text) => {
            let scale = fraction_digits(text).min(DECIMAL128_MAX_PRECISION.into());
            DataType::Decimal128(DECIMAL128_MAX_PRECISION, i8::try_from(scale).unwrap_or_default())
        }
        Value::Text(_) => DataType::Utf8,
        Value::Binary(_) => DataType::Binary,
        Value::Date(_) => DataType::Date32,
        Value::Time(text) => DataType::Time64(unit(text)),
        Value::Timestamp(text) => DataType::Timestamp(unit(text), None),
        Value::Interval(text) if text.parse().is_ok_and(|interval: Interval| interval.months != 0) => {
            DataType::Interval(IntervalUnit::MonthDayNano)
        }
        Value::Interval(_) => DataType::Duration(TimeUnit::Microsecond),
        Value::Null | Value::List(_) | Value::Object(_) => DataType::Null,
    }
}

/// Returns whether a column of the type `wide` takes values of the type `narrow`. The column still checks each value.
fn holds(wide: &DataType, narrow: &DataType) -> bool {
    use DataType::{Decimal128, Duration, Float64, Int64, Interval, Time64, Timestamp};
    match (wide, narrow) {
        (Decimal128(_, wide), Decimal128(_, narrow)) => wide >= narrow,
        (Float64 | Decimal128(..), Int64)
        | (Time64(TimeUnit::Nanosecond), Time64(_))
        | (Timestamp(TimeUnit::Nanosecond, _), Timestamp(..))
        | (Interval(_), Duration(_)) => true,
        _ => false,
    }
}
