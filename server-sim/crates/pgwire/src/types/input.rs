//! Reads a value of a PostgreSQL type.

use super::buffer::take;
use super::{Base, Format, PgType, Style, array, datetime_input, interval, json, number};
use crate::error::{Error, Result, code};
use hstreamdb_proto::sql_value::decimal::MAX_DIGITS;
use hstreamdb_proto::sql_value::interval::Interval;
use hstreamdb_proto::sql_value::number::finite;
use hstreamdb_proto::sql_value::{Value, pg_input};
use hstreamdb_proto::structure::MAX_DEPTH;
use std::num::IntErrorKind;

/// An error shows this much of a value.
const SHOWN_BYTES: usize = 100;

/// The reason why a scalar is not read.
#[derive(Debug, Clone, Copy)]
pub(super) enum Refusal {
    Malformed,
    OutOfRange,
    /// The date is valid with this other order in `DateStyle`.
    NeedsDateOrder(&'static str),
    NotFinite,
    TooLong,
    Encoding,
}

/// Reads the values of one Bind or `COPY`.
#[derive(Debug, Default)]
pub struct Decoder {
    style: Style,
}

impl Decoder {
    pub fn new(style: Style) -> Decoder {
        Decoder { style }
    }

    /// Reads a parameter. The type's modifier does not apply: `price = $1` must not round.
    pub fn parameter<'a>(&self, pg_type: PgType, format: Format, bytes: &'a [u8]) -> Result<Value<'a>> {
        self.column(PgType { modifier: -1, ..pg_type }, format, bytes)
    }

    /// Reads a value for a column, with its length or its precision and scale.
    #[inline]
    pub(crate) fn column<'a>(&self, pg_type: PgType, format: Format, bytes: &'a [u8]) -> Result<Value<'a>> {
        if pg_type.levels > 0 || pg_type.base.vector_element().is_some() {
            return array::read(self, pg_type, format, bytes);
        }
        if matches!(pg_type.base, Base::Json | Base::Jsonb) {
            return json::read(pg_type, format, bytes);
        }
        match format {
            Format::Text => of_text(self, pg_type, bytes),
            Format::Binary => of_binary(self, pg_type, bytes),
        }
        .map_err(|refusal| refusal.error(pg_type, format, bytes))
    }
}

fn of_text<'a>(decoder: &Decoder, pg_type: PgType, bytes: &'a [u8]) -> Result<Value<'a>, Refusal> {
    let base = pg_type.base;
    let text = str::from_utf8(bytes).map_err(|_| Refusal::Encoding)?;
    let trimmed = text.trim_ascii();
    let converted = |refusal| pg_type.column_type().convert(Value::text(text)).map_err(|_| refusal);
    match base {
        Base::Int2 | Base::Int4 | Base::Int8 | Base::Oid | Base::Xid => match trimmed.parse::<i64>() {
            Ok(number) if number::range(base).is_some_and(|range| range.contains(&number)) => {
                Ok(Value::Integer(number))
            }
            Err(why) if matches!(why.kind(), IntErrorKind::Empty | IntErrorKind::InvalidDigit) => {
                Err(Refusal::Malformed)
            }
            _ => Err(Refusal::OutOfRange),
        },
        Base::Float4 | Base::Float8 => match number::parse_float(trimmed)? {
            wide if base == Base::Float4 && wide.is_finite() => {
                float(number::widened(number::narrowed(wide).ok_or(Refusal::OutOfRange)?))
            }
            wide => float(wide),
        },
        Base::Numeric => number::parse_numeric(trimmed, pg_type).map(Value::Decimal),
        Base::Bool | Base::Uuid => converted(Refusal::Malformed),
        Base::Date | Base::Time | Base::Timestamp | Base::TimestampTz => {
            datetime_input::parse(base, trimmed, &decoder.style)
        }
        Base::Interval => interval::parse(trimmed).map(Value::Interval).ok_or(Refusal::Malformed),
        _ if memchr::memchr(0, bytes).is_some() => Err(Refusal::Encoding),
        Base::Bytea => {
            pg_input::bytea(text).map(|bytes| Value::Bytes(bytes.into())).ok_or(Refusal::Malformed)
        }
        Base::VarChar | Base::BpChar => converted(Refusal::TooLong),
        _ => Ok(Value::text(text)),
    }
}

fn of_binary<'a>(decoder: &Decoder, pg_type: PgType, bytes: &'a [u8]) -> Result<Value<'a>, Refusal> {
    Ok(match pg_type.base {
        Base::Bool => Value::Boolean(exactly(bytes)? != [0]),
        Base::Int2 => Value::Integer(i16::from_be_bytes(exactly(bytes)?).into()),
        Base::Int4 => Value::Integer(i32::from_be_bytes(exactly(bytes)?).into()),
        Base::Int8 => Value::Integer(i64::from_be_bytes(exactly(bytes)?)),
        base if number::range(base).is_some() => Value::Integer(u32::from_be_bytes(exactly(bytes)?).into()),
        Base::Float4 => float(number::widened(f32::from_be_bytes(exactly(bytes)?)))?,
        Base::Float8 => float(f64::from_be_bytes(exactly(bytes)?))?,
        Base::Numeric => Value::Decimal(number::unpack(bytes, pg_type)?),
        Base::Bytea => Value::Bytes(bytes.into()),
        Base::Uuid => {
            pg_type.column_type().convert(Value::Bytes(bytes.into())).map_err(|_| Refusal::Malformed)?
        }
        Base::Date => datetime_input::of_count(Base::Date, i32::from_be_bytes(exactly(bytes)?).into())?,
        base @ (Base::Time | Base::Timestamp | Base::TimestampTz) => {
            datetime_input::of_count(base, i64::from_be_bytes(exactly(bytes)?))?
        }
        Base::Interval => Value::Interval(binary_interval(bytes).ok_or(Refusal::Malformed)?),
        Base::Char if exactly(bytes)? == [0] => Value::text(""),
        _ => of_text(decoder, pg_type, bytes)?,
    })
}

fn exactly<const N: usize>(bytes: &[u8]) -> Result<[u8; N], Refusal> {
    bytes.try_into().map_err(|_| Refusal::Malformed)
}

fn float(number: f64) -> Result<Value<'static>, Refusal> {
    finite(number).map(Value::Float).ok_or(Refusal::NotFinite)
}

fn binary_interval(mut bytes: &[u8]) -> Option<Interval> {
    let micros = i64::from_be_bytes(take(&mut bytes)?);
    let days = i32::from_be_bytes(take(&mut bytes)?);
    Some(Interval { micros, days, months: i32::from_be_bytes(bytes.try_into().ok()?) })
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|_| Refusal::Encoding.error(PgType::TEXT, Format::Text, bytes))
}

/// The beginning of a value in quotes, for an error. A NUL would end the error's field.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes.get(..SHOWN_BYTES).unwrap_or(bytes)).replace('\0', "\\0");
    format!("\"{text}{}\"", if bytes.len() > SHOWN_BYTES { "..." } else { "" })
}

impl Refusal {
    #[cold]
    pub(super) fn error(self, pg_type: PgType, format: Format, bytes: &[u8]) -> Error {
        let is_time = pg_type.levels == 0 && matches!(pg_type.base.entry().category, 'D' | 'T');
        let range = if is_time { code::DATETIME_FIELD_OVERFLOW } else { code::NUMERIC_VALUE_OUT_OF_RANGE };
        let syntax = if is_time { code::INVALID_DATETIME_FORMAT } else { code::INVALID_TEXT_REPRESENTATION };
        let is_text = format == Format::Text || matches!(pg_type.base, Base::Json | Base::Jsonb);
        let shown = if is_text { format!(" {}", excerpt(bytes)) } else { String::new() };
        let error = match self {
            Refusal::Malformed if is_text => Error::new(
                syntax,
                format!("invalid input syntax for type {}:{shown}", PgType { modifier: -1, ..pg_type }),
            ),
            Refusal::Malformed => {
                let message = format!("incorrect binary data format for type {pg_type}");
                return Error::new(code::INVALID_BINARY_REPRESENTATION, message);
            }
            Refusal::OutOfRange | Refusal::NeedsDateOrder(_) => {
                Error::new(range, format!("value{shown} is out of range for type {pg_type}"))
            }
            Refusal::NotFinite => {
                Error::new(range, format!("NaN and infinity are not supported for type {pg_type}"))
            }
            Refusal::TooLong => {
                Error::new(code::STRING_DATA_RIGHT_TRUNCATION, format!("value too long for type {pg_type}"))
            }
            Refusal::Encoding => {
                let byte = bytes.utf8_chunks().find_map(|chunk| chunk.invalid().first()).unwrap_or(&0);
                let message = format!("invalid byte sequence for encoding \"UTF8\": {byte:#04x}");
                Error::new(code::CHARACTER_NOT_IN_REPERTOIRE, message)
            }
        };
        match (self, pg_type.base) {
            (Refusal::NotFinite, _) => error
                .with_hint("Send NULL or a finite value. In COPY, an option such as NULL 'NaN' does that."),
            (Refusal::NeedsDateOrder(order), _) => error.with_hint(format!(
                "If the fields have the order {order}, run SET DateStyle = '{order}' first."
            )),
            (Refusal::Malformed, Base::Interval) if is_time => {
                error.with_hint("Write it like 1 day 02:30:00 or P1DT2H30M.")
            }
            (Refusal::Malformed, _) if is_time => {
                error.with_hint("Use ISO 8601, as in 2026-01-31 14:30:00+01.")
            }
            (Refusal::Malformed, Base::Json | Base::Jsonb) => {
                error.with_hint(format!("Send valid JSON with fewer than {MAX_DEPTH} levels."))
            }
            (Refusal::OutOfRange, Base::Numeric) if pg_type.limit().is_none() => {
                error.with_hint(format!("Round it to at most {MAX_DIGITS} digits."))
            }
            _ => error,
        }
    }
}
