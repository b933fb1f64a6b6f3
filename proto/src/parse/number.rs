//! Detects integers that a double cannot represent, and normalises numbers that are used as keys.

use std::borrow::Cow;

/// A double represents every integer with this many digits exactly.
const EXACT_DIGITS: usize = 15;

/// Returns whether a double represents an integer exactly. `number` must have no fraction or exponent.
pub fn is_exact(number: &str) -> bool {
    number.len() <= EXACT_DIGITS
        || number.parse().is_ok_and(|double: f64| format!("{double:.0}") == number || double == 0.0)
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
}
