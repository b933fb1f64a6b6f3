//! Reads the cells of an Arrow array of scalars in the form in which records store them.

use super::{extensions, fixed_width::nanos_per, period::Frequency};
use arrow_array::{
    Array, ArrowPrimitiveType,
    cast::AsArray as _,
    types::{
        Decimal32Type, Decimal64Type, Decimal128Type, Decimal256Type, Float16Type, Float32Type, Float64Type,
        Int8Type, Int16Type, Int32Type, Int64Type, IntervalDayTimeType, IntervalMonthDayNanoType, UInt8Type,
        UInt16Type, UInt32Type, UInt64Type,
    },
};
use arrow_buffer::ScalarBuffer;
use arrow_schema::{DataType, Field, IntervalUnit, TimeUnit};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb::{
    Interval,
    bindings::chrono::{DateTime, NaiveDateTime},
    bindings::label::{self, MAX_PLAIN_INTEGER},
};
use std::fmt::{Arguments, Display, Write as _};

const DAY_SECONDS: i64 = 86_400;

/// The stored form of a cell. The last three have their text in the caller's buffer.
#[derive(Debug, Clone, Copy)]
pub enum Scalar<'a> {
    Null,
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(&'a str),
    Formatted,
    Labelled(&'static str),
    Binary,
}

/// A cell, or the reason why a record cannot store it.
pub type Cell<'a> = Result<Scalar<'a>, &'static str>;

/// Reads the cell at an index. The buffer is empty.
pub type ScalarReader<'a> = Box<dyn Fn(usize, &mut String) -> Cell<'a> + Send + Sync + 'a>;

/// Returns the reader for an array, or `None` if a record cannot store its values.
pub fn reader<'a>(array: &'a dyn Array, field: &Field) -> Option<ScalarReader<'a>> {
    macro_rules! cells {
        ($array:expr, $convert:expr) => {{
            let array = $array;
            Box::new(move |index, text| $convert(array.value(index), text))
        }};
    }
    let extension = field.extension_type_name();
    let plain = |value, _: &mut String| Ok(Scalar::Text(value));
    Some(match *array.data_type() {
        DataType::Null => Box::new(|_, _| Ok(Scalar::Null)),
        DataType::Boolean => cells!(array.as_boolean(), |truth, _| Ok(Scalar::Bool(truth))),
        DataType::Int8 if extension == Some(extensions::BOOL8) => {
            primitives::<Int8Type>(array, |number, _| Ok(Scalar::Bool(number != 0)))
        }
        DataType::Int64 if extension == Some(extensions::PERIOD) => {
            let frequency = Frequency::of(field)?;
            primitives::<Int64Type>(array, move |number, text| {
                *text = frequency.text(number).ok_or(OUT_OF_RANGE)?;
                Ok(Scalar::Formatted)
            })
        }
        DataType::Int8 => primitives::<Int8Type>(array, integer),
        DataType::Int16 => primitives::<Int16Type>(array, integer),
        DataType::Int32 => primitives::<Int32Type>(array, integer),
        DataType::Int64 => primitives::<Int64Type>(array, integer),
        DataType::UInt8 => primitives::<UInt8Type>(array, integer),
        DataType::UInt16 => primitives::<UInt16Type>(array, integer),
        DataType::UInt32 => primitives::<UInt32Type>(array, integer),
        DataType::UInt64 => primitives::<UInt64Type>(array, integer),
        DataType::Float16 => primitives::<Float16Type>(array, |number, _| Ok(Scalar::Float(number.into()))),
        DataType::Float32 => primitives::<Float32Type>(array, |number, _| Ok(Scalar::Float(number.into()))),
        DataType::Float64 => primitives::<Float64Type>(array, |number, _| Ok(Scalar::Float(number))),
        DataType::Decimal32(_, scale) => decimals::<Decimal32Type>(array, scale),
        DataType::Decimal64(_, scale) => decimals::<Decimal64Type>(array, scale),
        DataType::Decimal128(_, scale) => decimals::<Decimal128Type>(array, scale),
        DataType::Decimal256(_, scale) => decimals::<Decimal256Type>(array, scale),
        DataType::Utf8 => cells!(array.as_string::<i32>(), plain),
        DataType::LargeUtf8 => cells!(array.as_string::<i64>(), plain),
        DataType::Utf8View => cells!(array.as_string_view(), plain),
        DataType::Binary => cells!(array.as_binary::<i32>(), binary),
        DataType::LargeBinary => cells!(array.as_binary::<i64>(), binary),
        DataType::BinaryView => cells!(array.as_binary_view(), binary),
        DataType::FixedSizeBinary(16) if extension == Some(extensions::UUID) => {
            cells!(array.as_fixed_size_binary(), uuid)
        }
        DataType::FixedSizeBinary(_) => cells!(array.as_fixed_size_binary(), binary),
        DataType::Date32 => counts(array, |days, text| date(days * DAY_SECONDS, TimeUnit::Second, text)),
        DataType::Date64 => counts(array, |millis, text| date(millis, TimeUnit::Millisecond, text)),
        DataType::Time32(unit) | DataType::Time64(unit) => {
            counts(array, move |count, text| time(count, unit, text))
        }
        DataType::Timestamp(unit, None) => counts(array, move |count, text| {
            write(text, format_args!("{:?}", date_time(count, unit)?), Scalar::Formatted)
        }),
        DataType::Timestamp(unit, Some(_)) => counts(array, move |count, text| {
            write(
                text,
                format_args!("{:?}Z", date_time(count, unit)?),
                Scalar::Labelled(label::name::TIMESTAMP),
            )
        }),
        DataType::Duration(unit) => {
            counts(array, move |count, text| interval(0, 0, i128::from(count) * nanos_per(unit), text))
        }
        DataType::Interval(IntervalUnit::YearMonth) => {
            counts(array, |months, text| interval(months.try_into().map_err(|_| OUT_OF_RANGE)?, 0, 0, text))
        }
        DataType::Interval(IntervalUnit::DayTime) => {
            primitives::<IntervalDayTimeType>(array, |value, text| {
                interval(
                    0,
                    value.days,
                    i128::from(value.milliseconds) * nanos_per(TimeUnit::Millisecond),
                    text,
                )
            })
        }
        DataType::Interval(IntervalUnit::MonthDayNano) => {
            primitives::<IntervalMonthDayNanoType>(array, |value, text| {
                interval(value.months, value.days, value.nanoseconds.into(), text)
            })
        }
        _ => return None,
    })
}

const OUT_OF_RANGE: &str = "the value is out of range for its type";

fn primitives<'a, T: ArrowPrimitiveType>(
    array: &'a dyn Array,
    convert: impl Fn(T::Native, &mut String) -> Cell<'a> + Send + Sync + 'a,
) -> ScalarReader<'a> {
    let array = array.as_primitive::<T>();
    Box::new(move |index, text| convert(array.value(index), text))
}

/// Reads an array of times, each of which is a count of 32 or 64 bits.
fn counts<'a>(
    array: &dyn Array,
    convert: impl Fn(i64, &mut String) -> Cell<'a> + Send + Sync + 'a,
) -> ScalarReader<'a> {
    let data = array.to_data();
    let buffer = data.buffers()[0].clone();
    let offset = data.offset();
    let length = data.len();
    if data.data_type().primitive_width() == Some(size_of::<i32>()) {
        let counts = ScalarBuffer::<i32>::new(buffer, offset, length);
        return Box::new(move |index, text| convert(counts[index].into(), text));
    }
    let counts = ScalarBuffer::<i64>::new(buffer, offset, length);
    Box::new(move |index, text| convert(counts[index], text))
}

fn write<'a>(text: &mut String, value: Arguments<'_>, scalar: Scalar<'a>) -> Cell<'a> {
    text.write_fmt(value).map(|()| scalar).map_err(|_| "the value has no text")
}

fn integer<'a>(number: impl Into<i128>, text: &mut String) -> Cell<'a> {
    let number = number.into();
    match i64::try_from(number) {
        Ok(number) if number.unsigned_abs() <= MAX_PLAIN_INTEGER => Ok(Scalar::Integer(number)),
        Ok(_) => write(text, format_args!("{number}"), Scalar::Labelled(label::name::INTEGER)),
        Err(_) => write(text, format_args!("{number}"), Scalar::Labelled(label::name::DECIMAL)),
    }
}

fn decimals<T: ArrowPrimitiveType<Native: Display>>(array: &dyn Array, scale: i8) -> ScalarReader<'_> {
    let digits = usize::from(scale.unsigned_abs());
    primitives::<T>(array, move |units, text| {
        let scalar = write(text, format_args!("{units}"), Scalar::Labelled(label::name::DECIMAL))?;
        let sign = usize::from(text.starts_with('-'));
        if scale > 0 {
            while text.len() - sign <= digits {
                text.insert(sign, '0');
            }
            text.insert(text.len() - digits, '.');
        } else if text != "0" {
            text.extend(std::iter::repeat_n('0', digits));
        }
        Ok(scalar)
    })
}

fn binary<'a>(bytes: &[u8], text: &mut String) -> Cell<'a> {
    BASE64_STANDARD.encode_string(bytes, text);
    Ok(Scalar::Binary)
}

fn uuid<'a>(bytes: &[u8], text: &mut String) -> Cell<'a> {
    let number = u128::from_be_bytes(bytes.try_into().map_err(|_| OUT_OF_RANGE)?);
    let scalar = write(text, format_args!("{number:032x}"), Scalar::Formatted)?;
    for position in [20, 16, 12, 8] {
        text.insert(position, '-');
    }
    Ok(scalar)
}

fn date_time(count: i64, unit: TimeUnit) -> Result<NaiveDateTime, &'static str> {
    let time = match unit {
        TimeUnit::Second => DateTime::from_timestamp(count, 0),
        TimeUnit::Millisecond => DateTime::from_timestamp_millis(count),
        TimeUnit::Microsecond => DateTime::from_timestamp_micros(count),
        TimeUnit::Nanosecond => Some(DateTime::from_timestamp_nanos(count)),
    };
    time.map(|time| time.naive_utc()).ok_or(OUT_OF_RANGE)
}

fn date<'a>(count: i64, unit: TimeUnit, text: &mut String) -> Cell<'a> {
    let time = date_time(count, unit)?;
    if time.time() != DateTime::UNIX_EPOCH.time() {
        return Err("the date has a time of day; cast the column to a timestamp");
    }
    write(text, format_args!("{:?}", time.date()), Scalar::Labelled(label::name::DATE))
}

fn time<'a>(count: i64, unit: TimeUnit, text: &mut String) -> Cell<'a> {
    let time = date_time(count, unit)?;
    if time.date() != DateTime::UNIX_EPOCH.date_naive() {
        return Err(OUT_OF_RANGE);
    }
    write(text, format_args!("{:?}", time.time()), Scalar::Labelled(label::name::TIME))
}

fn interval<'a>(months: i32, days: i32, nanos: i128, text: &mut String) -> Cell<'a> {
    if nanos % 1000 != 0 {
        return Err("a record stores a duration in whole microseconds; round it, or cast it to an integer");
    }
    let interval = Interval { months, days, micros: (nanos / 1000).try_into().map_err(|_| OUT_OF_RANGE)? };
    write(text, format_args!("{interval}"), Scalar::Labelled(label::name::INTERVAL))
}
