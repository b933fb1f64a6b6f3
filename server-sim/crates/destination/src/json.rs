//! Reads objects, strings and numbers from JSON text without building values.
//!
//! Numbers keep their original text, because a conversion to doubles would lose digits.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hstreamdb_proto::label::name::{DECIMAL, FLOAT, INTEGER};
use hstreamdb_proto::parse::json_fields::{self, BadEscapes};
use serde_json::value::RawValue;
use std::borrow::Cow;

pub use json_fields::members;

/// Maximum digits of an expanded integer, so that `1e999999999` is not expanded.
const MAX_DIGITS: i64 = 400;

/// Returns the text of every element of an array.
///
/// # Errors
/// The text is not a JSON array.
pub fn elements(array: &str) -> serde_json::Result<Vec<&str>> {
    let mut elements = Vec::new();
    json_fields::elements(array, |element| elements.push(element))?;
    Ok(elements)
}

/// Decodes a quoted JSON string. `replaced` counts the characters that [`storable`] replaces.
pub fn text<'a>(string: &'a str, replaced: &mut u64) -> Cow<'a, str> {
    let inner = string.get(1..string.len().saturating_sub(1)).unwrap_or_default();
    if !inner.contains('\\') {
        return Cow::Borrowed(inner);
    }
    let string = storable(string, replaced);
    Cow::Owned(serde_json::from_str(&string).unwrap_or_else(|_| string.into_owned()))
}

/// Decodes a quoted Base64 string. Returns `None` for any other value.
pub fn bytes(json: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(json.starts_with('"').then(|| text(json, &mut 0))?.as_bytes()).ok()
}

/// Replaces NUL and unpaired surrogates, which text columns cannot hold, with U+FFFD. Adds their
/// number to `replaced`.
pub fn storable<'a>(json: &'a str, replaced: &mut u64) -> Cow<'a, str> {
    BadEscapes::UnpairedSurrogatesAndNul.replace(json, replaced)
}

/// Unwraps a number of MongoDB's extended JSON, such as `{"$numberInt": "1"}`. Returns any other
/// value unchanged.
pub fn plain(value: &str) -> &str {
    const NUMBERS: [&str; 4] = ["$numberInt", INTEGER, FLOAT, DECIMAL];
    let is_marked = value.strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with("\"$number"));
    if !is_marked {
        return value;
    }
    let mut number = None;
    let mut count = 0;
    let mut is_integer = false;
    let read = members(value, |name, text| {
        count += 1;
        is_integer = name == "$numberInt" || name == INTEGER;
        number = Some(text).filter(|_| NUMBERS.contains(&&*name));
    });
    // `NaN` and `Infinity` are not JSON numbers.
    let is_number = |text: &&str| {
        text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
            && text.ends_with(|last: char| last.is_ascii_digit())
            && serde_json::from_str::<&RawValue>(text).is_ok()
            && (!is_integer || !text.contains(['.', 'e', 'E']))
    };
    let number = number.and_then(|text| text.strip_prefix('"')?.strip_suffix('"')).filter(is_number);
    number.filter(|_| read.is_ok() && count == 1).unwrap_or(value)
}

/// Expands a JSON number to an integer literal if it has no fraction, as with `5.0` and `5e3`.
pub fn integer(number: &str) -> Option<Cow<'_, str>> {
    if !number.contains(['.', 'e', 'E']) {
        return Some(Cow::Borrowed(number));
    }
    // A word such as `error` would pass for an exponent without digits.
    number.parse::<f64>().ok()?;
    let Decimal { negative, digits, exponent } = Decimal::of(number);
    if digits.is_empty() {
        return Some(Cow::Borrowed("0"));
    }
    if exponent < 0 || exponent + digits.len() as i64 > MAX_DIGITS {
        return None;
    }
    let zeros = "0".repeat(exponent as usize);
    Some(Cow::Owned(format!("{}{digits}{zeros}", if negative { "-" } else { "" })))
}

/// Converts a JSON number to a double, if the conversion round-trips.
pub fn exact_double(number: &str) -> Option<f64> {
    let double: f64 = number.parse().ok()?;
    // Fifteen digits always round-trip, except in the smallest doubles.
    if number.len() <= 15 && (1e-290..1e290).contains(&double.abs()) {
        return Some(double);
    }
    (double.is_finite() && Decimal::of(number) == Decimal::of(&format!("{double:e}"))).then_some(double)
}

/// Whether a number has at most `precision` digits when it is written with `scale` places, and no further places.
pub fn fits_decimal(number: &str, precision: i16, scale: i16) -> bool {
    let Decimal { digits, exponent, .. } = Decimal::of(number);
    let zeros = usize::try_from(exponent.saturating_add(scale.into()));
    let is_short =
        |zeros: usize| i16::try_from(zeros.saturating_add(digits.len())).is_ok_and(|all| all <= precision);
    digits.is_empty() || zeros.is_ok_and(is_short)
}

/// A normalised number: digits without leading or trailing zeros, times a power of ten.
#[derive(Debug, PartialEq, Eq)]
struct Decimal {
    negative: bool,
    digits: String,
    exponent: i64,
}

impl Decimal {
    fn of(number: &str) -> Decimal {
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (negative, mantissa) = mantissa.strip_prefix('-').map_or((false, mantissa), |rest| (true, rest));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        // Saturate an exponent that overflows.
        let sign = if exponent.starts_with('-') { i64::MIN / 4 } else { i64::MAX / 4 };
        let exponent =
            exponent.parse::<i64>().map_or(sign, |exponent| exponent.clamp(i64::MIN / 4, i64::MAX / 4));
        let digits = format!("{whole}{fraction}");
        let significant = digits.trim_end_matches('0');
        if significant.is_empty() {
            return Decimal { negative: false, digits: String::new(), exponent: 0 };
        }
        let exponent = exponent - fraction.len() as i64 + (digits.len() - significant.len()) as i64;
        Decimal { negative, digits: significant.trim_start_matches('0').to_owned(), exponent }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

    #[test]
    fn string_decoding_replaces_only_nul_and_lone_surrogates() {
        let mut replaced = 0;
        for (json, value) in [
            (r#""plain ü""#, "plain ü"),
            (r#""""#, ""),
            (r#""a\n\"b\"\\""#, "a\n\"b\"\\"),
            (r#""\ud83d\ude00 \u00e4""#, "😀 ä"),
            // A backslash and the letters u0000, no NUL.
            (r#""\\u0000""#, "\\u0000"),
        ] {
            assert_eq!(text(json, &mut replaced), value);
        }
        assert_eq!(replaced, 0);
        assert_eq!(text(r#""a\u0000b\ud800c\udc00""#, &mut replaced), "a\u{fffd}b\u{fffd}c\u{fffd}");
        assert_eq!(replaced, 3);
        assert_eq!(
            storable(r#"{"k":"\\\u0000","l":"\ud800\u0041"}"#, &mut replaced),
            r#"{"k":"\\\ufffd","l":"\ufffd\u0041"}"#
        );
        assert_eq!(replaced, 5);
    }

    #[test]
    fn extended_json_numbers_are_unwrapped() {
        for (value, meant) in [
            (r#"{"$numberLong":"9007199254740993"}"#, "9007199254740993"),
            (r#"{ "$numberDecimal" : "-1.2500" }"#, "-1.2500"),
            (r#"{"$numberDouble":"1e3"}"#, "1e3"),
            ("7", "7"),
        ] {
            assert_eq!(plain(value), meant);
        }
        for value in [
            r#"{"$numberDouble":"NaN"}"#,
            r#"{"$numberLong":"1","a":1}"#,
            r#"{"$numberLong":1}"#,
            r#"{"$numberLong":"1.5"}"#,
            r#"{"$numberLong":"1e3"}"#,
            r#"{"$numberLong":"1 2"}"#,
            r#"{"$numberLong":"+1"}"#,
            r#"{"$number":"1"}"#,
            r#""$numberLong""#,
        ] {
            assert_eq!(plain(value), value);
        }
    }

    #[test]
    fn integers_are_expanded_to_plain_digits() {
        for (number, written) in [
            ("42", Some("42")),
            ("-9223372036854775809", Some("-9223372036854775809")),
            ("5.0", Some("5")),
            ("-1.50e3", Some("-1500")),
            ("0.00", Some("0")),
            ("1.5", None),
            ("1e-1", None),
            ("1e999999999999999999999", None),
        ] {
            assert_eq!(integer(number).as_deref(), written, "{number}");
        }
    }

    #[test]
    fn exact_double_rejects_numbers_that_lose_precision() {
        for (number, double) in [
            ("1.2500", Some(1.25)),
            ("0.1", Some(0.1)),
            ("0.30000000000000004", Some(0.1 + 0.2)),
            ("-17", Some(-17.0)),
            ("0", Some(0.0)),
            ("9007199254740992", Some(9007199254740992.0)),
            ("9007199254740993", None),
            ("0.1234567890123456789", None),
            ("1.8e308", None),
            ("5e-324", Some(5e-324)),
            ("4e-324", None),
            ("1e-9999999999999999999999", None),
        ] {
            assert_eq!(exact_double(number), double, "{number}");
        }
    }

    /// Builds a JSON string from UTF-16 units, each in one of JSON's notations.
    fn written(units: &[u16], ways: &[u8]) -> String {
        let mut json = String::from('"');
        let escape = |json: &mut String, unit: u16, way: u8| match way % 2 {
            0 => *json += &format!("\\u{unit:04x}"),
            _ => *json += &format!("\\u{unit:04X}"),
        };
        for (found, way) in char::decode_utf16(units.iter().copied()).zip(ways.iter().cycle()) {
            let short = found.as_ref().ok().and_then(|found| "\"\\/\u{8}\u{c}\n\r\t".find(*found));
            match (found, short) {
                (Ok(_), Some(position)) if *way < 64 => {
                    json.push('\\');
                    json.push(char::from(b"\"\\/bfnrt"[position]));
                }
                (Ok(found), _) if *way < 128 && found >= ' ' && !matches!(found, '"' | '\\') => {
                    json.push(found)
                }
                (Ok(found), _) => {
                    for unit in found.encode_utf16(&mut [0; 2]) {
                        escape(&mut json, *unit, *way);
                    }
                }
                (Err(half), _) => escape(&mut json, half.unpaired_surrogate(), *way),
            }
        }
        json + "\""
    }

    /// Generates units with frequent escapes, partial escapes and surrogates.
    fn units() -> impl Strategy<Value = Vec<u16>> {
        let unit = prop_oneof![
            any::<u16>(),
            0xD800..0xE000_u16,
            0..0x80_u16,
            select(vec![0, u16::from(b'\\'), u16::from(b'u'), u16::from(b'd')]),
        ];
        vec(unit, 0..12)
    }

    /// Formats `digits` times a power of ten, with the decimal point at a position chosen by `point`.
    fn number(digits: i64, power: i32, point: usize) -> String {
        let text = digits.unsigned_abs().to_string();
        let text = format!("{text:0>width$}", width = point + 1);
        let (whole, fraction) = text.split_at(text.len() - point);
        let (sign, dot) = (if digits < 0 { "-" } else { "" }, if point > 0 { "." } else { "" });
        format!("{sign}{whole}{dot}{fraction}e{}", power + point as i32)
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 1000,
            rng_seed: RngSeed::Fixed(hstream_testkit::sample::seed()),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn strings_are_decoded_in_every_escape_form(units in units(), ways in vec(any::<u8>(), 1..12)) {
            let json = written(&units, &ways);
            let decoded = || char::decode_utf16(units.iter().copied());
            let expected: String = decoded().map(|found| found.ok().filter(|found| *found != '\0').unwrap_or('\u{fffd}')).collect();
            let gone = decoded().filter(|found| !matches!(found, Ok(found) if *found != '\0')).count() as u64;
            let (mut of_text, mut of_json) = (0, 0);
            prop_assert_eq!(text(&json, &mut of_text), &*expected);
            prop_assert_eq!(serde_json::from_str::<String>(&storable(&json, &mut of_json)).unwrap(), expected);
            prop_assert_eq!((of_text, of_json), (gone, gone));
        }

        #[test]
        fn integers_are_recognized_in_every_notation(digits in any::<i64>(), power in -4..30_i32, point in 0..25_usize) {
            let number = number(digits, power, point);
            let expected = if digits == 0 {
                Some("0".to_owned())
            } else if power >= 0 {
                Some(format!("{digits}{}", "0".repeat(power as usize)))
            } else {
                let unit = 10_i64.pow(power.unsigned_abs());
                (digits % unit == 0).then(|| (digits / unit).to_string())
            };
            prop_assert_eq!(integer(&number).map(Cow::into_owned), expected, "{}", number);
        }

        #[test]
        fn exact_double_accepts_exactly_the_numbers_that_round_trip(
            double in any::<f64>().prop_filter("JSON has no others", |double| double.is_finite()),
            digits in any::<i64>(),
            kept in 0..19_u32,
            power in -340..310_i32,
            point in 0..25_usize,
        ) {
            prop_assert_eq!(exact_double(&format!("{double:e}")), Some(double));
            prop_assert_eq!(exact_double(&format!("{double}")), Some(double));
            let number = number(digits / 10_i64.pow(kept), power, point);
            let nearest: f64 = number.parse().unwrap();
            let is_exact = nearest.is_finite() && Decimal::of(&number) == Decimal::of(&format!("{nearest:e}"));
            prop_assert_eq!(exact_double(&number), is_exact.then_some(nearest), "{}", number);
        }
    }
}
