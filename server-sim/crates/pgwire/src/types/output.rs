//! Writes a value as a PostgreSQL type.

use super::Format::{Binary, Text};
use super::buffer::{put, put_digits};
use super::datetime::{self, EPOCH_DAY, EPOCH_MICROS};
use super::{Base, Format, PgType, Style, array, bytea, interval, json, number};
use crate::error::{Error, Result, code};
use bytes::BytesMut;
use chrono::Datelike as _;
use hstreamdb_proto::sql_value::declared::{ColumnType, Scalar};
use hstreamdb_proto::sql_value::{Type, Types, Value};

/// The padding of `character(n)` does not grow the output beyond this size.
const MAX_PADDED_BYTES: usize = 32 << 20;

/// Writes a value other than NULL, without its length. After an error, the caller discards the output.
#[inline]
pub(super) fn write(
    pg_type: PgType,
    format: Format,
    value: &Value<'_>,
    style: &Style,
    out: &mut BytesMut,
) -> Result<()> {
    if pg_type.levels > 0 || pg_type.base.vector_element().is_some() {
        return array::write(pg_type, format, value, style, out);
    }
    let start = out.len();
    if write_scalar(pg_type, format, value, style, out).is_some() {
        return Ok(());
    }
    out.truncate(start);
    write_converted(pg_type, format, value, style, out).ok_or_else(|| misfit(pg_type, value))
}

/// Returns `None` unless the value already has the type.
fn write_scalar(
    pg_type: PgType,
    format: Format,
    value: &Value<'_>,
    style: &Style,
    out: &mut BytesMut,
) -> Option<()> {
    let fits = || pg_type.column_type().holds(value);
    match (pg_type.base, value, format) {
        (Base::Bool, Value::Boolean(value), Text) => put(out, if *value { b"t" } else { b"f" }),
        (Base::Bool, Value::Boolean(value), Binary) => put(out, [u8::from(*value)]),
        (Base::Float4 | Base::Float8, Value::Integer(_) | Value::Float(_), _) => {
            write_float(pg_type.base, format, value.to_float()?, style, out)?;
        }
        (Base::Numeric, ..) if pg_type.limit().is_none() || fits() => {
            number::write_numeric(value, format, out)?
        }
        (Base::Text | Base::VarChar | Base::Name | Base::Unknown | Base::NodeTree | Base::AclItem, ..)
        | (
            Base::Char | Base::RegClass | Base::RegType | Base::RegProc | Base::RegNamespace | Base::RegRole,
            _,
            Text,
        ) => {
            write_as_text(value, style, out)?;
        }
        (Base::BpChar, Value::Text(text), _) => {
            write_as_text(value, style, out)?;
            let padding = (pg_type.limit().unwrap_or(0) as usize).saturating_sub(text.chars().count());
            out.resize(Some(out.len() + padding).filter(|end| *end <= MAX_PADDED_BYTES)?, b' ');
        }
        (Base::Char, Value::Text(text), Binary) => put(out, [text.bytes().next().unwrap_or(0)]),
        (Base::RegType, Value::Text(name), Binary) => {
            put(out, PgType::listed_by_name(name)?.oid().to_be_bytes())
        }
        (Base::Uuid, Value::Text(text), Text) if fits() => put(out, text.as_bytes()),
        (Base::Uuid, Value::Text(text), Binary) if fits() => {
            let digits = text.chars().filter_map(|digit| digit.to_digit(16));
            put(out, digits.fold(0, |sum, digit| sum << 4 | u128::from(digit)).to_be_bytes());
        }
        (Base::Jsonb, _, Binary) => {
            put(out, [json::VERSION]);
            json::write(value, style, out)?;
        }
        (Base::Json | Base::Jsonb, ..) => json::write(value, style, out)?,
        (Base::Bytea, Value::Bytes(bytes), Text) if style.escapes_bytes => bytea::write_escaped(bytes, out),
        (Base::Bytea, Value::Bytes(bytes), Text) => bytea::write(bytes, out),
        (Base::Bytea, Value::Bytes(bytes), Binary) => put(out, bytes),
        (Base::Date, Value::Date(date), Text) => datetime::write_date(*date, style, out),
        (Base::Date, Value::Date(date), Binary) => {
            put(out, (date.num_days_from_ce() - EPOCH_DAY).to_be_bytes())
        }
        (Base::Time, Value::Time(time), Text) => datetime::write_clock(datetime::micros_of_day(*time), out),
        (Base::Time, Value::Time(time), Binary) => put(out, datetime::micros_of_day(*time).to_be_bytes()),
        (Base::Timestamp, Value::Timestamp(time), Text) => {
            datetime::write_timestamp(time.naive_utc(), style, out)
        }
        (Base::TimestampTz, Value::Timestamp(time), Text) => datetime::write_instant(*time, style, out),
        (Base::Timestamp | Base::TimestampTz, Value::Timestamp(time), Binary) => {
            put(out, (time.timestamp_micros() - EPOCH_MICROS).to_be_bytes());
        }
        (Base::Interval, Value::Interval(interval), Text) => interval::write(*interval, style.intervals, out),
        (Base::Interval, Value::Interval(interval), Binary) => {
            put(out, interval.micros.to_be_bytes());
            put(out, interval.days.to_be_bytes());
            put(out, interval.months.to_be_bytes());
        }
        (Base::Void, ..) => {}
        (base, Value::Integer(number), _) if number::range(base)?.contains(number) => match format {
            Text => put_digits(out, *number),
            Binary => put(out, &number.to_be_bytes()[8 - pg_type.length() as usize..]),
        },
        (base, _, Text) if base.is_only_listed() => write_as_text(value, style, out)?,
        _ => return None,
    }
    Some(())
}

fn write_float(base: Base, format: Format, wide: f64, style: &Style, out: &mut BytesMut) -> Option<()> {
    match (base, format) {
        (_, Text) if style.float_digits <= 0 => {
            let (number, digits) = match base {
                Base::Float4 => (number::narrowed(wide)?.into(), f32::DIGITS),
                _ => (wide, f64::DIGITS),
            };
            number::write_rounded(number, (digits as i32 + i32::from(style.float_digits)).max(1), out)?;
        }
        (Base::Float4, Binary) => put(out, number::narrowed(wide)?.to_be_bytes()),
        (Base::Float4, Text) => {
            let narrow = number::narrowed(wide)?;
            number::write_float(narrow, narrow == 0.0 || (1e-4..1e6).contains(&narrow.abs()), out);
        }
        (_, Binary) => put(out, wide.to_be_bytes()),
        (_, Text) => number::write_float(wide, wide == 0.0 || (1e-4..1e15).contains(&wide.abs()), out),
    }
    Some(())
}

/// Writes any value as PostgreSQL casts it to `text`. Columns of unknown type need that.
#[inline]
pub(super) fn write_as_text(value: &Value<'_>, style: &Style, out: &mut BytesMut) -> Option<()> {
    match value {
        // Clients written in C would silently cut the string at a NUL.
        Value::Text(text) => memchr::memchr(0, text.as_bytes()).is_none().then(|| put(out, text.as_bytes())),
        Value::Boolean(_) | Value::Json(_) => match number::non_finite(value) {
            Some((name, ..)) => write_as_text(&Value::text(name), style, out),
            None => json::write(value, style, out),
        },
        _ => write_scalar(ColumnType::of_types(Types::of(value.kind()))?.into(), Text, value, style, out),
    }
}

#[inline(never)]
fn write_converted(
    pg_type: PgType,
    format: Format,
    value: &Value<'_>,
    style: &Style,
    out: &mut BytesMut,
) -> Option<()> {
    match (pg_type.base, number::non_finite(value), format) {
        (Base::Float4 | Base::Float8 | Base::Numeric, Some((name, ..)), Text) => put(out, name),
        (Base::Float4, Some((_, float, _)), Binary) => put(out, (float as f32).to_be_bytes()),
        (Base::Float8, Some((_, float, _)), Binary) => put(out, float.to_be_bytes()),
        (Base::Numeric, Some((.., sign)), Binary) => put(out, (u64::from(sign) << 16).to_be_bytes()),
        _ => {
            write_scalar(pg_type, format, &pg_type.column_type().convert(value.borrowed()).ok()?, style, out)?
        }
    }
    Some(())
}

#[cold]
pub(super) fn misfit(pg_type: PgType, value: &Value<'_>) -> Error {
    let entry = pg_type.base.entry();
    if matches!(value, Value::Text(text) if text.contains('\0')) {
        return Error::new(
            code::CHARACTER_NOT_IN_REPERTOIRE,
            "a string has a NUL character, which PostgreSQL's text cannot hold",
        )
        .with_hint("Select TO_JSON of the column, which escapes it.");
    }
    let (code, why) = match entry.category {
        'N' if value.is_number() => (code::NUMERIC_VALUE_OUT_OF_RANGE, "is out of range for"),
        'N' if entry.scalar == Scalar::Text && value.kind() == Type::Text => {
            (code::FEATURE_NOT_SUPPORTED, "cannot be sent in the binary format of")
        }
        _ => (code::DATATYPE_MISMATCH, "does not fit"),
    };
    Error::new(code, format!("{} {why} type {pg_type}", value.shown()))
        .with_hint("Cast the column to a type that holds all its values, such as text.")
}
