//! Integers, floats and `numeric`.

use super::buffer::{put, put_digits, remove, take};
use super::input::Refusal;
use super::{Base, Format, PgType};
use bytes::BytesMut;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::decimal::{Decimal, MAX_SCALE};
use hstreamdb_proto::sql_value::declared::Scalar;
pub(super) use hstreamdb_proto::sql_value::pg_input::{narrowed, widened};
use std::fmt::Write as _;
use std::io::Write as _;
use std::ops::RangeInclusive;

/// The sign word of a binary `numeric`. Its digits are groups of four decimal digits.
const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;
const MAX_DISPLAY_SCALE: usize = 0x3fff;

/// The name, the float and the sign word of each value that is not finite.
const NON_FINITE: [(&str, f64, u16); 3] = [
    ("NaN", f64::NAN, 0xc000),
    ("Infinity", f64::INFINITY, 0xd000),
    ("-Infinity", f64::NEG_INFINITY, 0xf000),
];

/// The values of an integer type. Those of the catalog are unsigned.
#[inline]
pub(super) fn range(base: Base) -> Option<RangeInclusive<i64>> {
    Some(match base {
        Base::Int8 => i64::MIN..=i64::MAX,
        Base::Int4 => i32::MIN.into()..=i32::MAX.into(),
        Base::Int2 => i16::MIN.into()..=i16::MAX.into(),
        Base::Oid
        | Base::Xid
        | Base::RegClass
        | Base::RegType
        | Base::RegProc
        | Base::RegNamespace
        | Base::RegRole => 0..=u32::MAX.into(),
        _ => return None,
    })
}

/// Recognizes the labels of NaN and the infinities, which SQL passes on as JSON.
pub(super) fn non_finite(value: &Value<'_>) -> Option<(&'static str, f64, u16)> {
    let Value::Json(json) = value else { return None };
    let name = json.strip_prefix(r#"{"$numberDouble":""#)?.strip_suffix("\"}")?;
    NON_FINITE.into_iter().find(|(known, ..)| *known == name)
}

/// Writes the shortest text that reads back as the same finite float.
pub(super) fn write_float(number: impl ryu::Float, is_positional: bool, out: &mut BytesMut) {
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format_finite(number);
    if is_positional {
        return put(out, text.strip_suffix(".0").unwrap_or(text));
    }
    // `ryu` rounds a tie as PostgreSQL does, but begins to use exponents later.
    let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let first = digits.len() - digits.trim_start_matches(['-', '0', '.']).len();
    let point = digits.find('.').unwrap_or(digits.len());
    put(out, if digits.starts_with('-') { "-" } else { "" });
    let significant = digits[first..].trim_end_matches(['0', '.']).bytes().filter(u8::is_ascii_digit);
    for (index, digit) in significant.enumerate() {
        put(out, if index == 1 { "." } else { "" });
        put(out, [digit]);
    }
    let _ = write!(out, "e{:+03}", exponent.parse::<isize>().unwrap_or(0) + power(point, first));
}

/// Writes a finite float with at most so many significant digits, like `%g` in C.
pub(super) fn write_rounded(number: f64, digits: i32, out: &mut BytesMut) -> Option<()> {
    fn trimmed(text: &str) -> &str {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
    }
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    match (-4..digits).contains(&exponent) {
        true => out.write_str(trimmed(&format!("{number:.*}", (digits - 1 - exponent) as usize))).ok(),
        false => write!(out, "{}e{exponent:+03}", trimmed(mantissa)).ok(),
    }
}

/// The power of 10 of the digit at an offset, given the offset of the decimal point.
fn power(point: usize, offset: usize) -> isize {
    point as isize - offset as isize - isize::from(offset < point)
}

pub(super) fn parse_float(text: &str) -> Result<f64, Refusal> {
    let number: f64 = text.parse().map_err(|_| Refusal::Malformed)?;
    let mut mantissa = text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
    if (number == 0.0 || !number.is_finite()) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
        return Err(Refusal::OutOfRange);
    }
    Ok(number)
}

/// Writes any number with all its digits. Returns `None` for another value.
pub(super) fn write_numeric(value: &Value<'_>, format: Format, out: &mut BytesMut) -> Option<()> {
    let start = out.len();
    match value {
        Value::Integer(number) => put_digits(out, *number),
        Value::Float(number) => write!(out, "{number}").ok()?,
        Value::Decimal(number) => number.write_text(|part| put(out, part)),
        _ => put(out, value.oversized_decimal()?),
    }
    match format {
        Format::Text => Some(()),
        Format::Binary => pack(out, start),
    }
}

/// Replaces the digits from `start` with their binary form.
fn pack(out: &mut BytesMut, start: usize) -> Option<()> {
    let end = out.len();
    let text = &out[start..];
    let point = text.iter().position(|byte| *byte == b'.').unwrap_or(text.len());
    let scale = Some(text.len().saturating_sub(point + 1)).filter(|scale| *scale <= MAX_DISPLAY_SCALE)?;
    let is_significant = |byte: &u8| matches!(byte, b'1'..=b'9');
    let Some((first, last)) = text.iter().position(is_significant).zip(text.iter().rposition(is_significant))
    else {
        out.truncate(start);
        put(out, (scale as u64).to_be_bytes());
        return Some(());
    };
    let weight = i16::try_from(power(point, first).div_euclid(4)).ok()?;
    let count = u16::try_from(isize::from(weight) - power(point, last).div_euclid(4) + 1).ok()?;
    let sign = if text.starts_with(b"-") { NEGATIVE } else { POSITIVE };
    put(out, [count, weight.cast_unsigned(), sign, scale as u16].map(u16::to_be_bytes).as_flattened());
    let mut group = 0;
    for offset in (first..=last).filter(|offset| *offset != point) {
        let place = power(point, offset).rem_euclid(4) as usize;
        group += char::from(out[start + offset]).to_digit(10)? as u16 * [1, 10, 100, 1000][place];
        if place == 0 || offset == last {
            put(out, std::mem::take(&mut group).to_be_bytes());
        }
    }
    remove(out, start..end);
    Some(())
}

/// Reads a number, and rounds it to the scale of the type if that has one.
pub(super) fn parse_numeric(text: &str, pg_type: PgType) -> Result<Decimal, Refusal> {
    let number = match pg_type.column_type().scalar {
        Scalar::Decimal { precision, scale } => {
            Decimal::parse_rounded(text, scale.into()).and_then(|number| number.fitted(precision, scale))
        }
        _ => Decimal::parse(text),
    };
    number.ok_or_else(|| match parse_float(text) {
        Ok(number) if number.is_finite() => Refusal::OutOfRange,
        Ok(_) => Refusal::NotFinite,
        Err(refusal) => refusal,
    })
}

/// Like [`parse_numeric`], for the binary form.
pub(super) fn unpack(mut bytes: &[u8], pg_type: PgType) -> Result<Decimal, Refusal> {
    /// These hold more digits than a DECIMAL, so of later groups it only matters whether they are 0.
    const KEPT_GROUPS: usize = 12;
    let mut word = || take(&mut bytes).map(u16::from_be_bytes).ok_or(Refusal::Malformed);
    let count = word()?;
    let weight = word()?.cast_signed();
    let sign = word()?;
    let scale = word()?;
    if NON_FINITE.iter().any(|(.., known)| *known == sign) {
        return Err(Refusal::NotFinite);
    }
    let groups = bytes.as_chunks().0.iter().map(|group| u16::from_be_bytes(*group));
    if bytes.len() != 2 * usize::from(count)
        || !matches!(sign, POSITIVE | NEGATIVE)
        || usize::from(scale) > MAX_DISPLAY_SCALE
        || groups.clone().any(|group| group > 9999)
    {
        return Err(Refusal::Malformed);
    }
    let zeros = groups.clone().take_while(|group| *group == 0).count();
    let whole_digits = 4 * (i32::from(weight) + 1 - zeros as i32);
    let digits =
        groups.skip(zeros).flat_map(|group| [1000, 100, 10, 1].map(|unit| (group / unit % 10) as u8));
    // As in PostgreSQL, digits beyond the display scale are dropped.
    let mut digits = digits.take((whole_digits + i32::from(scale)).max(0) as usize);

    let mut text = [b'0'; 4 * KEPT_GROUPS + 16];
    let mut length = 3;
    text[..3].copy_from_slice(if sign == NEGATIVE { b"-0." } else { b"+0." });
    for digit in digits.by_ref().take(4 * KEPT_GROUPS) {
        text[length] += digit;
        length += 1;
    }
    let exponent = if length == 3 { 0 } else { whole_digits };
    let mut rest = &mut text[length..];
    let _ = write!(rest, "{}e{exponent}", if digits.any(|digit| digit != 0) { "1" } else { "" });
    let unused = rest.len();
    let number = parse_numeric(str::from_utf8(&text[..text.len() - unused]).unwrap_or_default(), pg_type)?;
    Ok(if pg_type.limit().is_some() { number } else { number.padded(MAX_SCALE.min(scale.into())) })
}
