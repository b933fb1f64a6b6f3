//! The text of a decimal.

use super::{Decimal, MAX_DIGITS, MAX_SCALE, Rounding};
use std::cmp::Ordering;
use std::fmt;

impl Decimal {
    /// Parses digits with an optional exponent. Returns `None` if a digit other than a trailing zero would be lost.
    pub fn parse(text: &str) -> Option<Decimal> {
        read(text, MAX_SCALE).and_then(|(number, is_exact)| is_exact.then_some(number))
    }

    /// Like [`Decimal::parse`], but rounds the fraction to at most `scale` digits, with a tie going away from zero.
    pub fn parse_rounded(text: &str, scale: u32) -> Option<Decimal> {
        read(text, scale).map(|(number, _)| number)
    }
}

/// Returns the number, and whether it is exact.
fn read(text: &str, max_scale: u32) -> Option<(Decimal, bool)> {
    const FULL: i128 = 10_i128.pow(MAX_DIGITS - 1);
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let sign = if digits.starts_with('-') { -1 } else { 1 };
    let (mut mantissa, mut scale) = (0_i128, -i64::from(exponent.parse::<i32>().ok()?));
    let (mut has_digit, mut has_point, mut is_exact, mut first_dropped) = (false, false, true, None);
    for byte in digits.strip_prefix(['-', '+']).unwrap_or(digits).bytes() {
        match byte {
            b'0'..=b'9' if mantissa < FULL => {
                mantissa = mantissa * 10 + i128::from(byte - b'0');
                scale += i64::from(has_point);
                has_digit = true;
            }
            b'0'..=b'9' => {
                first_dropped.get_or_insert(byte);
                is_exact &= byte == b'0';
                scale -= i64::from(!has_point);
            }
            b'.' if !has_point => has_point = true,
            b'_' if has_digit => {}
            _ => return None,
        }
    }
    if !has_digit {
        return None;
    }
    let number = match u32::try_from(scale) {
        Err(_) if mantissa == 0 => Decimal::new(0, 0)?,
        Err(_) => {
            let factor = 10_i128.checked_pow((-scale).try_into().ok()?)?;
            Decimal::new(sign * mantissa.checked_mul(factor)?, 0)?
        }
        Ok(scale) if scale > max_scale => {
            let at = |rounding: Rounding| rounding.drop_digits(sign * mantissa, scale - max_scale);
            is_exact &= at(Rounding::Floor) == at(Rounding::Ceiling);
            Decimal::new(at(Rounding::HalfAway), max_scale)?
        }
        Ok(scale) if first_dropped >= Some(b'5') => {
            // Rounding up can carry into a 39th digit.
            let mantissa = sign * (mantissa + 1);
            Decimal::new(mantissa, scale).or_else(|| Decimal::new(mantissa / 10, scale.checked_sub(1)?))?
        }
        Ok(scale) => Decimal::new(sign * mantissa, scale)?,
    };
    Some((number, is_exact))
}

impl fmt::Display for Decimal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut buffer = itoa::Buffer::new();
        let (digits, scale) = (buffer.format(self.mantissa().unsigned_abs()), self.scale() as usize);
        let sign = if self.mantissa() < 0 { "-" } else { "" };
        match digits.split_at(digits.len().saturating_sub(scale)) {
            (whole, "") => write!(out, "{sign}{whole}"),
            ("", fraction) => write!(out, "{sign}0.{fraction:0>scale$}"),
            (whole, fraction) => write!(out, "{sign}{whole}.{fraction}"),
        }
    }
}

/// Compares two numbers of any length that are written without an exponent. Neither is a negative zero.
pub fn digits_order(left: &str, right: &str) -> Ordering {
    fn magnitude(text: &str) -> (usize, &str, &str) {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let whole = whole.trim_start_matches(['-', '0']);
        (whole.len(), whole, fraction.trim_end_matches('0'))
    }
    match (left.starts_with('-'), right.starts_with('-')) {
        (false, false) => magnitude(left).cmp(&magnitude(right)),
        (true, true) => magnitude(right).cmp(&magnitude(left)),
        (left, right) => right.cmp(&left),
    }
}
