//! Detects integers that a double cannot represent, and normalises numbers that are used as keys.

use std::borrow::Cow;
use std::fmt;

/// A JSON number that a double cannot represent exactly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rounded {
    /// The field that contains the number, directly or in a list. Empty if there is none.
    pub member: String,
    /// The number as it was written.
    pub number: String,
}

/// Formats as `the number 9007199254740993 in "id"`.
impl fmt::Display for Rounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the number {}", shortened(&self.number))?;
        if self.member.is_empty() { Ok(()) } else { write!(f, " in {}", super::quoted(&self.member)) }
    }
}

fn shortened(number: &str) -> Cow<'_, str> {
    match number.get(..40) {
        Some(start) if number.len() > 40 => format!("{start}… ({} digits)", number.len()).into(),
        _ => number.into(),
    }
}

/// A double represents every integer with this many digits exactly.
const EXACT_DIGITS: usize = 15;

/// Returns whether a double represents an integer exactly. `number` must have no fraction or exponent.
pub fn is_exact(number: &str) -> bool {
    number.len() <= EXACT_DIGITS
        || number.parse().is_ok_and(|double: f64| format!("{double:.0}") == number || double == 0.0)
}

/// Returns the first integer in a JSON text that a double cannot represent exactly.
pub fn rounded(json: &str) -> Option<Rounded> {
    // Fast path: most records have no number that long.
    if !has_long_number(json.as_bytes()) {
        return None;
    }
    let mut member = "";
    let mut rest = json;
    while let Some(at) = rest.find(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) {
        rest = rest.get(at..)?;
        if let Some(text) = rest.strip_prefix('"') {
            let behind = end_of_string(text)?;
            if behind.trim_start().starts_with(':') {
                member = text.get(..text.len() - behind.len() - 1).unwrap_or_default();
            }
            rest = behind;
            continue;
        }
        let end =
            rest.find(|c: char| !matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E')).unwrap_or(rest.len());
        let number;
        (number, rest) = rest.split_at_checked(end)?;
        if !number.contains(['.', 'e', 'E']) && !is_exact(number) {
            let member = serde_json::from_str(&format!("\"{member}\"")).unwrap_or_else(|_| member.to_owned());
            return Some(Rounded { member, number: number.to_owned() });
        }
    }
    None
}

fn has_long_number(json: &[u8]) -> bool {
    let mut digits = 0;
    json.iter().any(|byte| {
        digits = if byte.is_ascii_digit() { digits + 1 } else { 0 };
        digits > EXACT_DIGITS
    })
}

fn end_of_string(text: &str) -> Option<&str> {
    let mut bytes = text.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => return text.get(at + 1..),
            _ => {}
        }
    }
    None
}

/// Returns the canonical key for a JSON number, so that equal values have equal keys. `7.0` and `7e0` become `7`.
pub fn key(number: &str) -> Cow<'_, str> {
    if !number.contains(['.', 'e', 'E']) {
        return if number == "-0" { "0".into() } else { number.into() };
    }
    match number.parse::<f64>() {
        Ok(0.0) => "0".into(),
        // Use the same digits as the record's JSON output.
        Ok(double) if double.fract() == 0.0 && double.abs() < 1.8e19 => format!("{double:.0}").into(),
        Ok(double) if (1e-7..1e21).contains(&double.abs()) => double.to_string().into(),
        Ok(double) if double.is_finite() => format!("{double:e}").into(),
        _ => number.into(),
    }
}

/// Returns the canonical key for a table cell.
///
/// Some programs write the integers of a column with missing values as `7.0`, or pad them with spaces. Both become
/// `7`. Any other text is returned unchanged.
pub fn key_of_cell(cell: &str) -> &str {
    let trimmed = cell.trim();
    let whole = match trimmed.split_once('.') {
        Some((whole, fraction)) if !fraction.is_empty() && fraction.bytes().all(|digit| digit == b'0') => {
            whole
        }
        Some(_) => return cell,
        None => trimmed,
    };
    let digits = whole.strip_prefix('-').unwrap_or(whole);
    // A code such as 007 is not a number.
    let is_number = !digits.is_empty()
        && digits.bytes().all(|digit| digit.is_ascii_digit())
        && (digits == "0" || !digits.starts_with('0'));
    if is_number { whole } else { cell }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_one_key_however_it_is_written() {
        for (number, expected) in [
            ("7", "7"),
            ("7.0", "7"),
            ("7e0", "7"),
            ("1e3", "1000"),
            ("-7.00", "-7"),
            ("-0", "0"),
            ("-0.0", "0"),
            ("7.50", "7.5"),
            ("1.5e-3", "0.0015"),
            ("9007199254740993", "9007199254740993"),
            ("7.331451071417549e+16", "73314510714175488"),
            ("1e300", "1e300"),
            ("123456789012345678901234567890", "123456789012345678901234567890"),
        ] {
            assert_eq!(key(number), expected, "{number}");
        }
    }

    #[test]
    fn only_unambiguous_integer_cells_are_normalized_as_keys() {
        for (cell, expected) in [
            ("7", "7"),
            (" 7", "7"),
            ("7.0", "7"),
            ("-7.00 ", "-7"),
            ("0.0", "0"),
            ("9007199254740993.0", "9007199254740993"),
            ("007", "007"),
            (" 007", " 007"),
            ("7.5", "7.5"),
            ("7.", "7."),
            ("1e3", "1e3"),
            (" Ann", " Ann"),
            ("", ""),
            ("-", "-"),
            (".0", ".0"),
        ] {
            assert_eq!(key_of_cell(cell), expected, "{cell:?}");
        }
    }

    #[test]
    fn numbers_that_would_change_are_found_with_their_member() {
        for (json, member, number) in [
            (r#"{"id":9007199254740993}"#, "id", "9007199254740993"),
            (r#"{"a":[1,{"\u00fc\"" : -9007199254740993}]}"#, "ü\"", "-9007199254740993"),
            (
                r#"{"a":"x","ids":["1",123456789012345678901234567890]}"#,
                "ids",
                "123456789012345678901234567890",
            ),
            ("9007199254740993", "", "9007199254740993"),
        ] {
            let expected = Rounded { member: member.to_owned(), number: number.to_owned() };
            assert_eq!(rounded(json), Some(expected), "{json}");
        }
        for json in [
            r#"{"id":9007199254740992,"b":"9007199254740993\\","c":0.1234567890123456789}"#,
            r#"{"id":1152921504606846976,"b":1e300,"c":-0,"d":0000000000000000000}"#,
            r#"{"9007199254740993":1}"#,
            "{",
            "\"9007199254740993",
        ] {
            assert_eq!(rounded(json), None, "{json}");
        }
        let long = Rounded { member: "id".into(), number: "9".repeat(900_000) };
        assert!(long.to_string().len() < 100, "{long}");
    }
}
