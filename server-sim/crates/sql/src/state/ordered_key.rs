//! Encodes keys so that their bytes sort as their values do, among numbers and within each other type of a primary key.
//!
//! Two keys are equal exactly if their ids in [`state_codec`] are, and no value's encoding is a prefix of another.
//! Unlike the sort keys of window functions, these keys can be decoded, and small integers are short. Change logs and
//! journals store the format.

use super::state_codec;
use crate::values::Value;
use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, Timelike as _};

/// The first byte of a value, in ascending order.
mod tag {
    pub(super) const FALSE: u8 = 1;
    pub(super) const TRUE: u8 = 2;
    pub(super) const BELOW_INTEGERS: u8 = 0x16;
    /// A positive integer adds its number of bytes. A negative one subtracts them, and 1.
    pub(super) const ZERO: u8 = 0x20;
    pub(super) const ABOVE_INTEGERS: u8 = 0x29;
    pub(super) const DATE: u8 = 0x30;
    pub(super) const TIMESTAMP: u8 = 0x31;
    pub(super) const TIME: u8 = 0x32;
    pub(super) const TEXT: u8 = 0x40;
    pub(super) const BYTES: u8 = 0x41;
    /// JSON and intervals, which only the keys of views can have.
    pub(super) const UNORDERED: u8 = 0x50;
    pub(super) const NULL: u8 = 0x60;
}

/// The byte after a number's floor.
const WHOLE: u8 = 0;
const FRACTION: u8 = 1;

/// Appends the key with these values.
pub(crate) fn write<'k, 'v: 'k>(out: &mut Vec<u8>, values: impl IntoIterator<Item = &'k Value<'v>>) {
    values.into_iter().for_each(|value| write_value(out, value));
}

/// Appends the key of a row id. Returns `None` if the id is malformed.
pub(crate) fn of_id(out: &mut Vec<u8>, mut id: &[u8]) -> Option<()> {
    while !id.is_empty() {
        write_value(out, &state_codec::read(&mut id)?);
    }
    Some(())
}

/// Appends the row id of a key. Returns `None` if the key is malformed.
pub(crate) fn to_id(out: &mut Vec<u8>, mut key: &[u8]) -> Option<()> {
    while !key.is_empty() {
        state_codec::write(out, &read(&mut key)?);
    }
    Some(())
}

fn write_value(out: &mut Vec<u8>, value: &Value<'_>) {
    let mut tagged = |tag: u8, numbers: &[i64]| {
        out.push(tag);
        numbers.iter().for_each(|number| write_integer(out, *number));
    };
    match value {
        Value::Null => out.push(tag::NULL),
        Value::Boolean(value) => out.push(if *value { tag::TRUE } else { tag::FALSE }),
        Value::Integer(_) | Value::Float(_) | Value::Decimal(_) => write_number(out, value),
        Value::Date(date) => tagged(tag::DATE, &[date.num_days_from_ce().into()]),
        Value::Timestamp(time) => tagged(tag::TIMESTAMP, &[time.timestamp_micros()]),
        Value::Time(time) => {
            tagged(tag::TIME, &[time.num_seconds_from_midnight().into(), (time.nanosecond() / 1000).into()]);
        }
        Value::Text(text) => write_terminated(out, tag::TEXT, text.as_bytes()),
        Value::Bytes(bytes) => write_terminated(out, tag::BYTES, bytes),
        Value::Json(_) | Value::Interval(_) => {
            out.push(tag::UNORDERED);
            state_codec::write(out, value);
        }
    }
}

fn write_integer(out: &mut Vec<u8>, number: i64) {
    let length = 8 - (number ^ number >> 63).leading_zeros() as u8 / 8;
    out.push(if number < 0 { tag::ZERO - 1 - length } else { tag::ZERO + length });
    out.extend_from_slice(&number.to_be_bytes()[usize::from(8 - length)..]);
}

/// Writes the floor. Unless that is the number, its digits follow for the order, and its id for decoding.
fn write_number(out: &mut Vec<u8>, number: &Value<'_>) {
    if let Some(integer) = number.as_integer() {
        write_integer(out, integer);
        return out.push(WHOLE);
    }
    // These are the digits by which SQL compares a float with a decimal.
    let text = match number {
        Value::Float(number) if number.fract() == 0.0 => format!("{number:.0}"),
        Value::Float(number) => number.to_string(),
        _ => number.to_text().into_owned(),
    };
    let is_negative = text.starts_with('-');
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    match whole.parse::<i64>().ok().and_then(|whole| whole.checked_sub(is_negative.into())) {
        Some(floor) => write_integer(out, floor),
        None => out.push(if is_negative { tag::BELOW_INTEGERS } else { tag::ABOVE_INTEGERS }),
    }
    out.push(FRACTION);
    let digits = whole.bytes().chain(fraction.trim_end_matches('0').bytes());
    let bytes = (whole.len() as u16).to_be_bytes().into_iter().chain(digits).chain([0]);
    out.extend(bytes.map(|byte| if is_negative { !byte } else { byte }));
    state_codec::write(out, number);
}

/// Writes the bytes 0 and 1 as `1 1` and `1 2`, and ends with 0.
fn write_terminated(out: &mut Vec<u8>, tag: u8, mut bytes: &[u8]) {
    out.push(tag);
    while let Some(index) = memchr::memchr2(0, 1, bytes) {
        out.extend_from_slice(&bytes[..index]);
        out.extend([1, bytes[index] + 1]);
        bytes = &bytes[index + 1..];
    }
    out.extend_from_slice(bytes);
    out.push(0);
}

/// Decodes a value from the front of `rest`. Returns `None` if it is malformed.
pub(crate) fn read<'a>(rest: &mut &'a [u8]) -> Option<Value<'a>> {
    let next = |rest: &mut &[u8]| integer(*rest.split_off_first()?, rest);
    Some(match *rest.split_off_first()? {
        tag::NULL => Value::Null,
        tag @ (tag::FALSE | tag::TRUE) => Value::Boolean(tag == tag::TRUE),
        tag @ tag::BELOW_INTEGERS..=tag::ABOVE_INTEGERS => {
            match (integer(tag, rest), *rest.split_off_first()?) {
                (floor, WHOLE) => Value::Integer(floor?),
                _ => {
                    let digits = rest.get(size_of::<u16>()..)?;
                    *rest = &digits[memchr::memchr2(0, !0, digits)? + 1..];
                    state_codec::read(rest)?
                }
            }
        }
        tag::DATE => Value::Date(NaiveDate::from_num_days_from_ce_opt(next(rest)?.try_into().ok()?)?),
        tag::TIMESTAMP => Value::Timestamp(DateTime::from_timestamp_micros(next(rest)?)?),
        tag::TIME => {
            let seconds = next(rest)?.try_into().ok()?;
            let nanos = next(rest)?.checked_mul(1000)?;
            Value::Time(NaiveTime::from_num_seconds_from_midnight_opt(seconds, nanos.try_into().ok()?)?)
        }
        tag::TEXT => Value::text(String::from_utf8(terminated(rest)?).ok()?),
        tag::BYTES => Value::Bytes(terminated(rest)?.into()),
        tag::UNORDERED => state_codec::read(rest)?,
        _ => return None,
    })
}

/// Takes nothing from `rest` unless `tag` is that of an integer.
fn integer(tag: u8, rest: &mut &[u8]) -> Option<i64> {
    let (length, sign) = if tag < tag::ZERO { (tag::ZERO - 1 - tag, -1) } else { (tag - tag::ZERO, 0) };
    let bytes = rest.split_off(..(length <= 8).then_some(usize::from(length))?)?;
    Some(bytes.iter().fold(sign, |number, byte| number << 8 | i64::from(*byte)))
}

fn terminated(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        bytes.extend_from_slice(rest.split_off(..memchr::memchr2(0, 1, rest)?)?);
        if *rest.split_off_first()? == 0 {
            return Some(bytes);
        }
        bytes.push(rest.split_off_first()?.checked_sub(1)?);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::decimal::Decimal;
    use proptest::prelude::*;

    fn key(values: &[Value<'_>]) -> Vec<u8> {
        let mut key = Vec::new();
        write(&mut key, values);
        key
    }

    fn value() -> impl Strategy<Value = Value<'static>> {
        let integer = || (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift);
        let decimal = |mantissa, scale| Value::Decimal(Decimal::new(mantissa, scale).unwrap());
        prop_oneof![
            integer().prop_map(Value::Integer),
            (-20..20).prop_map(|tenths| Value::Float(f64::from(tenths) / 10.0)),
            any::<f64>().prop_map(Value::of_number),
            (-20..20_i128, 0..3_u32).prop_map(move |(mantissa, scale)| decimal(mantissa, scale)),
            (any::<i128>(), 0..60_u32).prop_map(move |(mantissa, scale)| decimal(mantissa >> 2, scale)),
            (-20..20_i128).prop_map(move |step| decimal(i128::from(i64::MIN) * 10 + step, 1)),
            "[\\x00-\\x02aü]{0,3}".prop_map(Value::text),
            integer()
                .prop_map(|micros| Value::Timestamp(DateTime::from_timestamp_micros(micros >> 4).unwrap())),
        ]
    }

    proptest! {
        #![proptest_config(hstream_testkit::sample::seeded())]

        #[test]
        fn keys_sort_as_their_values_and_correspond_to_ids(mut values in proptest::collection::vec(value(), 30)) {
            values.sort_by(Value::total_order);
            for pair in values.windows(2) {
                prop_assert_eq!(key(&pair[..1]).cmp(&key(&pair[1..])), pair[0].total_order(&pair[1]), "{:?}", pair);
            }
            let (mut id, mut decoded, mut encoded) = (Vec::new(), Vec::new(), Vec::new());
            values.iter().for_each(|value| state_codec::write(&mut id, value));
            to_id(&mut decoded, &key(&values)).and(of_id(&mut encoded, &id)).unwrap();
            prop_assert_eq!((decoded, encoded), (id, key(&values)));
        }
    }

    #[test]
    fn the_stored_format_is_fixed() {
        for (json, expected) in [
            ("true", &b"\x02"[..]),
            ("300", b"\x22\x01\x2c\0"),
            ("-2", b"\x1e\xfe\0"),
            ("1.5", b"\x21\x01\x01\0\x0115\0\x04\0\0\0\0\0\0\xf8\x3f"),
            (r#""a\u0000""#, b"\x40a\x01\x01\0"),
            (r#"{"$binary":{"base64":"/w==","subType":"00"}}"#, b"\x41\xff\0"),
            (r#"{"$date":"0001-01-02"}"#, b"\x30\x21\x02"),
            (r#"{"$timestamp":"1970-01-01T00:00:00Z"}"#, b"\x31\x20"),
            (r#"{"$time":"00:00:01.000002"}"#, b"\x32\x21\x01\x21\x02"),
        ] {
            let value = Value::of_json(json).unwrap();
            assert_eq!(read(&mut &*expected).as_ref(), Some(&value), "{json}");
            assert_eq!(key(&[value]), expected, "{json}");
            (0..expected.len()).for_each(|end| assert_eq!(read(&mut &expected[..end]), None, "{json}"));
        }
    }
}
