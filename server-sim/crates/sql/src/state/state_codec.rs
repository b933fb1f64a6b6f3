//! Binary encoding of values for group keys and stored state.
//!
//! Equal values have equal encodings, intervals only after [`equal_form`], so group keys can be compared as bytes. The
//! format is stored and must never change.

use crate::values::Value;
use crate::values::decimal::Decimal;
use crate::values::interval::{DAY, Interval};
use crate::values::number::{finite, to_decimal, to_float};
use crate::values::struct_codec::{varint, write_varint};
use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, Timelike as _};
use hstream_query::engine::StateFormat;
use hstreamdb_proto::label;

/// Type tags, the first byte of an encoded value.
mod tag {
    pub(super) const NULL: u8 = 0;
    pub(super) const FALSE: u8 = 1;
    pub(super) const TRUE: u8 = 2;
    /// Every whole number, whatever its type.
    pub(super) const INTEGER: u8 = 3;
    pub(super) const FLOAT: u8 = 4;
    pub(super) const TEXT: u8 = 5;
    pub(super) const JSON: u8 = 6;
    pub(super) const BYTES: u8 = 7;
    pub(super) const DATE: u8 = 8;
    pub(super) const TIME: u8 = 9;
    pub(super) const TIMESTAMP: u8 = 10;
    pub(super) const INTERVAL: u8 = 11;
    /// Only state format 2 has this tag, and only for [narrow](crate::values::decimal::Decimal::is_narrow) numbers.
    pub(super) const DECIMAL: u8 = 12;
}

/// Like [`write`], but only with the tags that the format knows.
pub(crate) fn write_as(out: &mut Vec<u8>, value: &Value<'_>, format: StateFormat) {
    match value {
        Value::Decimal(number) if !format.has_exact_numbers() && !number.is_narrow() => {
            write_labelled(out, *number)
        }
        Value::Decimal(number) if !format.has_exact_numbers() && value.as_integer().is_none() => {
            write(out, &Value::Float(to_float(*number)));
        }
        _ => write(out, value),
    }
}

/// Like [`write`], but a DECIMAL keeps its type and its scale. Equal values can then have different encodings.
pub(crate) fn write_exact(out: &mut Vec<u8>, value: &Value<'_>) {
    match value {
        Value::Decimal(number) => decimal(out, *number),
        _ => write(out, value),
    }
}

/// Writes a DECIMAL as the object with its type label. That is how release 0.6 Views holds every DECIMAL, and 0.6 Joins
/// a wide one.
pub(crate) fn write_labelled(out: &mut Vec<u8>, number: Decimal) {
    bytes(out, tag::JSON, format!(r#"{{"{}":"{number}"}}"#, label::name::DECIMAL).as_bytes());
}

fn decimal(out: &mut Vec<u8>, number: Decimal) {
    if !number.is_narrow() {
        return write_labelled(out, number);
    }
    let mantissa = number.mantissa();
    numbers(
        out,
        tag::DECIMAL,
        [number.scale().into(), (mantissa >> 48) as i64, (mantissa & ((1 << 48) - 1)) as i64],
    );
}

/// Writes a value. A DECIMAL that equals an INTEGER or a FLOAT is written as that.
pub(crate) fn write(out: &mut Vec<u8>, value: &Value<'_>) {
    match value {
        Value::Null => out.push(tag::NULL),
        Value::Boolean(false) => out.push(tag::FALSE),
        Value::Boolean(true) => out.push(tag::TRUE),
        Value::Integer(number) => numbers(out, tag::INTEGER, [*number]),
        Value::Float(number) => match value.as_integer() {
            Some(number) => numbers(out, tag::INTEGER, [number]),
            None => {
                out.push(tag::FLOAT);
                out.extend_from_slice(&number.to_le_bytes());
            }
        },
        Value::Decimal(number) => match (value.as_integer(), to_float(*number)) {
            (Some(integer), _) => numbers(out, tag::INTEGER, [integer]),
            (None, float) if to_decimal(float) == Some(*number) => write(out, &Value::Float(float)),
            _ => decimal(out, number.normalize()),
        },
        Value::Text(text) => bytes(out, tag::TEXT, text.as_bytes()),
        Value::Json(text) => bytes(out, tag::JSON, text.as_bytes()),
        Value::Bytes(value) => bytes(out, tag::BYTES, value),
        Value::Date(date) => numbers(out, tag::DATE, [date.num_days_from_ce().into()]),
        Value::Time(time) => {
            // A leap second has more than a million microseconds.
            let seconds = time.num_seconds_from_midnight();
            let micros = time.nanosecond() / 1000;
            numbers(out, tag::TIME, [seconds.into(), micros.into()]);
        }
        Value::Timestamp(time) => numbers(out, tag::TIMESTAMP, [time.timestamp_micros()]),
        Value::Interval(Interval { months, days, micros }) => {
            numbers(out, tag::INTERVAL, [(*months).into(), (*days).into(), *micros]);
        }
    }
}

/// Converts an interval to days and a shorter rest, so that `24 hours` has the encoding of `1 day`.
pub(crate) fn equal_form(value: Value<'_>) -> Value<'_> {
    let Value::Interval(interval) = &value else { return value };
    let length = interval.length_micros();
    let day = i128::from(DAY);
    i32::try_from(length / day)
        .map_or(value, |days| Value::Interval(Interval { months: 0, days, micros: (length % day) as i64 }))
}

/// Decodes a value from the front of `rest`. Returns `None` if it is malformed.
pub(crate) fn read<'a>(rest: &mut &'a [u8]) -> Option<Value<'a>> {
    let (tag, after) = rest.split_first()?;
    *rest = after;
    Some(match *tag {
        tag::NULL => Value::Null,
        tag::FALSE => Value::Boolean(false),
        tag::TRUE => Value::Boolean(true),
        tag::INTEGER => Value::Integer(signed(rest)?),
        tag::FLOAT => {
            let (number, after) = rest.split_first_chunk()?;
            *rest = after;
            Value::Float(finite(f64::from_le_bytes(*number))?)
        }
        tag::DECIMAL => {
            let scale: u32 = narrow(rest)?;
            let high: i128 = narrow(rest)?;
            let low: i128 = narrow(rest)?;
            Value::Decimal(Decimal::new((high << 48) + low, scale)?)
        }
        tag::TEXT => Value::text(text(rest)?),
        tag::JSON => {
            let json = text(rest)?;
            match json.starts_with(r#"{"$numberDecimal""#).then(|| Value::of_json(json)) {
                Some(Some(Value::Decimal(number))) if !number.is_narrow() => Value::Decimal(number),
                _ => Value::Json(json.into()),
            }
        }
        tag::BYTES => Value::Bytes(sized(rest)?.into()),
        tag::DATE => Value::Date(NaiveDate::from_num_days_from_ce_opt(narrow(rest)?)?),
        tag::TIME => {
            let seconds: u32 = narrow(rest)?;
            let micros: u32 = narrow(rest)?;
            let nanos = micros.checked_mul(1000)?;
            Value::Time(NaiveTime::from_num_seconds_from_midnight_opt(seconds, nanos)?)
        }
        tag::TIMESTAMP => Value::Timestamp(DateTime::from_timestamp_micros(signed(rest)?)?),
        tag::INTERVAL => {
            Value::Interval(Interval { months: narrow(rest)?, days: narrow(rest)?, micros: signed(rest)? })
        }
        _ => return None,
    })
}

fn numbers<const N: usize>(out: &mut Vec<u8>, tag: u8, numbers: [i64; N]) {
    out.push(tag);
    numbers.into_iter().for_each(|number| write_signed(out, number));
}

fn bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    write_sized(out, bytes);
}

/// Writes a signed varint.
pub(crate) fn write_signed(out: &mut Vec<u8>, number: i64) {
    write_varint(out, (number << 1 ^ number >> 63) as u64);
}

pub(crate) fn signed(rest: &mut &[u8]) -> Option<i64> {
    let number = varint(rest)?;
    Some((number >> 1) as i64 ^ -((number & 1) as i64))
}

fn narrow<N: TryFrom<i64>>(rest: &mut &[u8]) -> Option<N> {
    signed(rest)?.try_into().ok()
}

/// Writes length-prefixed bytes.
pub(crate) fn write_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    write_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(crate) fn sized<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint(rest)?).ok()?;
    let (bytes, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(bytes)
}

pub(crate) fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    std::str::from_utf8(sized(rest)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn values_round_trip_and_whole_floats_encode_as_integers() {
        let written = |value: &Value<'_>| {
            let mut out = Vec::new();
            write(&mut out, value);
            out
        };
        for json in [
            "null",
            "false",
            "true",
            "-9223372036854775808",
            "9223372036854775807",
            "-2.5",
            "18446744073709551615",
            r#"{"$numberDecimal":"-1234567890123456789.012345678"}"#,
            r#""ü""#,
            r#"{"a":[1]}"#,
            r#"{"$date":"-0044-03-15"}"#,
            r#"{"$time":"23:59:60.500"}"#,
            r#"{"$timestamp":"1923-01-02T12:13:14.000001Z"}"#,
            r#"{"$interval":"P-1Y2DT3.5S"}"#,
            r#"{"$binary":{"base64":"/wA=","subType":"00"}}"#,
        ] {
            let value = Value::of_json(json).unwrap();
            let bytes = written(&value);
            let mut rest = bytes.as_slice();
            assert_eq!((read(&mut rest).as_ref(), rest), (Some(&value), &[][..]), "{json}");
            (0..bytes.len()).for_each(|end| assert_eq!(read(&mut &bytes[..end]), None, "{json}"));
        }
        assert_eq!(written(&Value::Float(7.0)), written(&Value::Integer(7)));
        // Journals of earlier releases contain these encodings.
        assert_eq!(written(&Value::Integer(-300)), [3, 0xd7, 4]);
        assert_eq!(written(&Value::text("ab")), [5, 2, b'a', b'b']);
    }

    #[test]
    fn a_decimal_is_the_same_key_as_an_equal_number_and_exact_as_a_value() {
        let through = |write: &dyn Fn(&mut Vec<u8>, &Value<'_>), text: &str| {
            let mut out = Vec::new();
            write(&mut out, &Value::Decimal(Decimal::parse(text).unwrap()));
            read(&mut out.as_slice()).unwrap().to_json()
        };
        assert_eq!(through(&write, "12.00"), "12");
        assert_eq!(through(&write, "12.10"), "12.1");
        assert_eq!(
            through(&write, "0.123456789012345678900"),
            r#"{"$numberDecimal":"0.1234567890123456789"}"#
        );
        assert_eq!(through(&write_exact, "-12.10"), r#"{"$numberDecimal":"-12.10"}"#);
        let first = |out: &mut Vec<u8>, value: &Value<'_>| write_as(out, value, StateFormat::Basic);
        assert_eq!(through(&first, "18446744073709551615"), "1.8446744073709552e19");
    }

    #[test]
    fn decimals_have_the_bytes_of_release_0_6() {
        let labelled = |digits: &str| {
            let json = format!(r#"{{"$numberDecimal":"{digits}"}}"#);
            [&[6, json.len() as u8], json.as_bytes()].concat()
        };
        let (wide, zeros) = ("0.003333333333333333333333333333", "100000000000.000000000000000000");
        let largest = [&[12, 0][..], &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f].repeat(2)].concat();
        for (digits, stored) in [
            ("1.50", vec![12, 4, 0, 0xac, 2]),
            ("79228162514264337593543950335", largest),
            (wide, labelled(wide)),
            (zeros, labelled(zeros)),
        ] {
            let mut out = Vec::new();
            write_exact(&mut out, &Value::Decimal(Decimal::parse(digits).unwrap()));
            assert_eq!(out, stored, "{digits}");
            let value = read(&mut stored.as_slice()).unwrap();
            assert_eq!((value.is_number(), value.to_text().as_ref()), (true, digits));
        }
        let key = |digits: &str, format| {
            let mut out = Vec::new();
            write_as(&mut out, &Value::Decimal(Decimal::parse(digits).unwrap()), format);
            out
        };
        assert_eq!(key(&format!("{wide}00"), StateFormat::Exact), labelled(wide));
        assert_eq!(key(zeros, StateFormat::Exact), key("100000000000", StateFormat::Exact));
        assert_eq!(key(zeros, StateFormat::Basic), labelled(zeros));
    }

    proptest! {
        #![proptest_config(hstream_testkit::sample::seeded())]

        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = read(&mut bytes.as_slice());
        }
    }
}
