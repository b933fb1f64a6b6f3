//! Converts PostgreSQL's text form of a value to JSON. The snapshot and the log both use it.

use super::column_type::ColumnType;
use crate::json;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::io::Write as _;

/// Appends a value. Returns `None` if the text does not have the form of its type.
pub fn write(out: &mut Vec<u8>, kind: &ColumnType, text: &[u8]) -> Option<()> {
    match kind {
        ColumnType::Text | ColumnType::Time | ColumnType::Interval => string(out, text)?,
        ColumnType::Boolean => out.extend_from_slice(if text == b"t" { b"true" } else { b"false" }),
        ColumnType::Integer | ColumnType::Float | ColumnType::Numeric(_) => match text.last()? {
            b'0'..=b'9' => out.extend_from_slice(text),
            // NaN, Infinity and -Infinity.
            _ => string(out, text)?,
        },
        ColumnType::Money { places } => money(out, text, *places)?,
        ColumnType::Date | ColumnType::Timestamp | ColumnType::ZonedTimestamp => date_time(out, text)?,
        ColumnType::Bytes => bytes(out, text.strip_prefix(br"\x")?)?,
        // JSON has line breaks only between tokens.
        ColumnType::Json => out.extend(text.iter().map(|&byte| if byte < b' ' { b' ' } else { byte })),
        ColumnType::Array { element, delimiter } => array(out, text, element, *delimiter)?,
    }
    Some(())
}

/// Whether the JSON form is also that of another value: of NULL, or of an array that starts at 1.
pub fn is_inexact(kind: &ColumnType, text: &[u8], not_null: bool) -> bool {
    match kind {
        ColumnType::Json => !not_null && text.trim_ascii() == b"null",
        ColumnType::Array { .. } => text.starts_with(b"["),
        _ => false,
    }
}

fn string(out: &mut Vec<u8>, text: &[u8]) -> Option<()> {
    // Without an early exit, the compiler vectorises this loop.
    let is_special = |byte: u8| !(b' '..=127).contains(&byte) | (byte == b'"') | (byte == b'\\');
    if text.iter().fold(false, |found, &byte| found | is_special(byte)) {
        json::string(out, str::from_utf8(text).ok()?);
    } else {
        out.push(b'"');
        out.extend_from_slice(text);
        out.push(b'"');
    }
    Some(())
}

/// Every locale prints all places, so the digits are the amount in the smallest unit.
fn money(out: &mut Vec<u8>, text: &[u8], places: usize) -> Option<()> {
    let mut digits = text.iter().filter(|byte| byte.is_ascii_digit());
    let units =
        digits.try_fold(0u64, |sum, digit| sum.checked_mul(10)?.checked_add(u64::from(digit - b'0')))?;
    let is_negative =
        text.contains(&b'-') || text.contains(&b'(') || str::from_utf8(text).ok()?.contains('−');
    let sign = if is_negative { "-" } else { "" };
    let unit = 10u64.checked_pow(places as u32)?;
    match places {
        0 => write!(out, "{sign}{units}").ok(),
        _ => write!(out, "{sign}{}.{:0places$}", units / unit, units % unit).ok(),
    }
}

/// Converts `2026-01-05[ 10:00:00[+00]][ BC]` to ISO 8601, in which 1 BC is the year 0.
fn date_time(out: &mut Vec<u8>, text: &[u8]) -> Option<()> {
    match text {
        b"infinity" => return string(out, b"Infinity"),
        b"-infinity" => return string(out, b"-Infinity"),
        _ => {}
    }
    let (text, is_bc) = text.strip_suffix(b" BC").map_or((text, false), |text| (text, true));
    let (year, rest) = text.split_at(text.iter().position(|&byte| byte == b'-')?);
    let (month_and_day, time) = rest.split_at_checked("-01-05".len())?;
    out.push(b'"');
    if is_bc {
        let year = str::from_utf8(year).ok()?.parse::<u32>().ok()?.checked_sub(1)?;
        write!(out, "{}{year:04}", if year == 0 { "" } else { "-" }).ok()?;
    } else {
        out.extend_from_slice(if year.len() > 4 { b"+" } else { b"" });
        out.extend_from_slice(year);
    }
    out.extend_from_slice(month_and_day);
    if let Some(time) = time.strip_prefix(b" ") {
        let zoned = time.strip_suffix(b"+00");
        out.push(b'T');
        out.extend_from_slice(zoned.unwrap_or(time));
        out.extend(zoned.map(|_| b'Z'));
    }
    out.push(b'"');
    Some(())
}

fn bytes(out: &mut Vec<u8>, hex: &[u8]) -> Option<()> {
    /// A multiple of 3, so that only the last block is padded.
    const BLOCK: usize = 192;
    let digit = |digit: &u8| char::from(*digit).to_digit(16).map(|value| value as u8);
    let mut block = [0; BLOCK];
    let mut encoded = [0; BLOCK / 3 * 4];
    out.push(b'"');
    for digits in hex.chunks(2 * BLOCK) {
        for (byte, pair) in block.iter_mut().zip(digits.chunks(2)) {
            *byte = digit(pair.first()?)? << 4 | digit(pair.get(1)?)?;
        }
        let size = STANDARD.encode_slice(&block[..digits.len() / 2], &mut encoded).ok()?;
        out.extend_from_slice(&encoded[..size]);
    }
    out.push(b'"');
    Some(())
}

/// Converts `{{1,NULL},{"a b",c}}`. JSON has no place for the bounds in `[0:1]={1,2}`.
fn array(out: &mut Vec<u8>, text: &[u8], element: &ColumnType, delimiter: u8) -> Option<()> {
    let mut rest = &text[text.iter().position(|&byte| byte == b'{')?..];
    let mut unescaped = Vec::new();
    while let Some((&first, after)) = rest.split_first() {
        rest = match first {
            b'{' | b'}' => {
                out.push(if first == b'{' { b'[' } else { b']' });
                after
            }
            _ if first == delimiter => {
                out.push(b',');
                after
            }
            b'"' => {
                let (item, after) = quoted(after, &mut unescaped)?;
                write(out, element, item)?;
                after
            }
            _ => {
                let (item, after) = rest.split_at(memchr::memchr2(delimiter, b'}', rest)?);
                match item {
                    b"NULL" => out.extend_from_slice(b"null"),
                    _ => write(out, element, item)?,
                }
                after
            }
        };
    }
    Some(())
}

/// Returns the item before the closing quote, and the text after it. Only an item with escapes uses `unescaped`.
fn quoted<'a: 'b, 'b>(mut text: &'a [u8], unescaped: &'b mut Vec<u8>) -> Option<(&'b [u8], &'a [u8])> {
    unescaped.clear();
    loop {
        let (plain, rest) = text.split_at(memchr::memchr2(b'"', b'\\', text)?);
        match rest {
            [b'"', after @ ..] if unescaped.is_empty() => return Some((plain, after)),
            [b'"', after @ ..] => {
                unescaped.extend_from_slice(plain);
                return Some((unescaped, after));
            }
            [_, escaped, after @ ..] => {
                unescaped.extend_from_slice(plain);
                unescaped.push(*escaped);
                text = after;
            }
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn converted(kind: &ColumnType, text: &str) -> Option<String> {
        let mut out = Vec::new();
        write(&mut out, kind, text.as_bytes()).map(|()| String::from_utf8_lossy(&out).into_owned())
    }

    #[test]
    fn money_is_a_number_in_every_locale() {
        for (text, places, expected) in [
            ("-$1,234.50", 2, "-1234.50"),
            ("(0,05 €)", 2, "-0.05"),
            ("￥1,200", 0, "1200"),
            ("1.500 KD", 3, "1.500"),
        ] {
            assert_eq!(converted(&ColumnType::Money { places }, text).unwrap(), expected);
        }
    }

    proptest! {
        #![proptest_config(hstream_testkit::sample::seeded())]

        #[test]
        fn bytes_become_base64(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            let expected = format!("\"{}\"", STANDARD.encode(&bytes));
            prop_assert_eq!(converted(&ColumnType::Bytes, &format!("\\x{hex}")), Some(expected));
        }

        #[test]
        fn malformed_text_does_not_panic(text in r#"[{}",\\x0-9 BC+-]{0,24}"#) {
            for element in [ColumnType::Bytes, ColumnType::Date, ColumnType::Money { places: 2 }, ColumnType::Float] {
                converted(&element, &text);
                converted(&ColumnType::Array { element: Box::new(element), delimiter: b',' }, &text);
            }
        }
    }
}
