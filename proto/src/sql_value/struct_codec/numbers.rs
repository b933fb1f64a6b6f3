//! The forms in which a Struct stores the numbers of JSON text.

use super::scalars::{write_double, write_integer, write_scalar};
use crate::label::MAX_PLAIN_INTEGER;
use crate::sql_value::Value;
use crate::sql_value::decimal::Decimal;
use crate::sql_value::number::MAX_EXACT;

/// A double keeps the digits of a number with a point and at most this many characters.
pub(super) const MAX_SHORT_FRACTION: usize = f64::DIGITS as usize + 1;

/// Programs print a double with at most this many digits.
const MAX_DOUBLE_DIGITS: usize = 17;

/// Whether JSON is a number that may change as an integer or a double.
pub(super) fn is_long_number(json: &str) -> bool {
    json.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && (json.len() > MAX_SHORT_FRACTION || json.contains(['e', 'E']))
        && json.parse::<i64>().is_err()
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// Of results: all numbers have type labels.
    Stored,
    /// For in-process use: only large integers have labels, because labels are expensive.
    Read,
    /// Of clients: a number has a label if a double would change it.
    Record,
    /// Every number is a double.
    Doubles,
}

impl Form {
    #[inline(always)]
    pub(super) fn write_integer(self, out: &mut Vec<u8>, value: i64) {
        let is_plain = match self {
            Form::Stored => false,
            Form::Read => value.unsigned_abs() <= MAX_EXACT,
            Form::Record => value.unsigned_abs() <= MAX_PLAIN_INTEGER,
            Form::Doubles => true,
        };
        if is_plain { write_double(out, value as f64) } else { write_integer(out, value) }
    }

    /// Writes a finite number.
    #[inline(always)]
    pub(super) fn write_float(self, out: &mut Vec<u8>, number: f64) {
        match self {
            Form::Record | Form::Doubles => write_double(out, number),
            Form::Stored | Form::Read => self.write(out, &Value::of_number(number)),
        }
    }

    pub(super) fn write(self, out: &mut Vec<u8>, value: &Value<'_>) {
        match value {
            Value::Integer(value) => self.write_integer(out, *value),
            Value::Float(value) if self != Form::Stored => write_double(out, *value),
            _ => write_scalar(out, value),
        }
    }

    /// Writes any JSON number. Returns `None` if this form cannot hold it.
    pub(super) fn write_number(self, out: &mut Vec<u8>, json: &str) -> Option<()> {
        let is_decimal = match self {
            Form::Record => !json.contains(['.', 'e', 'E']) || significant_digits(json) > MAX_DOUBLE_DIGITS,
            Form::Stored | Form::Read => json.parse::<u64>().is_ok(),
            Form::Doubles => false,
        };
        if let Ok(integer) = json.parse() {
            self.write_integer(out, integer);
        } else if is_decimal {
            write_scalar(out, &Value::Decimal(Decimal::parse(json)?));
        } else {
            let number: f64 = json.parse().ok()?;
            let has_vanished = self == Form::Record && number == 0.0 && significant_digits(json) > 0;
            if has_vanished || !number.is_finite() {
                return None;
            }
            self.write_float(out, number);
        }
        Some(())
    }
}

/// Counts the digits from the first to the last that is not zero.
fn significant_digits(number: &str) -> usize {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count()
}
