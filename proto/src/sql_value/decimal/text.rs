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

    /// Passes the text to `write` in parts, which is faster than formatting it.
    #[inline]
    pub fn write_text(self, mut write: impl FnMut(&str)) {
        let mut buffer = itoa::Buffer::new();
        let magnitude = self.mantissa().unsigned_abs();
        let digits = match u64::try_from(magnitude) {
            Ok(short) => buffer.format(short),
            Err(_) => buffer.format(magnitude),
        };
        let scale = self.scale() as usize;
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
        if self.mantissa() < 0 {
            write("-");
        }
        write(if whole.is_empty() { "0" } else { whole });
        if scale > 0 {
            write(".");
            (fraction.len()..scale).for_each(|_| write("0"));
            write(fraction);
        }
    }
}

/// Returns the number, and whether it is exact.
#[inline]
fn read(text: &str, max_scale: u32) -> Option<(Decimal, bool)> {
    match read_short(text) {
        Some(number) if number.scale() <= max_scale => Some((number, true)),
        _ => read_any(text, max_scale),
    }
}

/// Fast path for up to 18 digits without an exponent.
#[inline]
fn read_short(text: &str) -> Option<Decimal> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    if !(1..=18).contains(&digits.len()) {
        return None;
    }
    let mut mantissa = 0_i64;
    let mut scale = None;
    for (index, byte) in digits.bytes().enumerate() {
        match byte {
            b'0'..=b'9' => mantissa = mantissa * 10 + i64::from(byte - b'0'),
            b'.' if index > 0 && scale.is_none() => scale = Some(digits.len() - index - 1),
            _ => return None,
        }
    }
    Decimal::new((sign * mantissa).into(), scale.unwrap_or(0) as u32)
}

fn read_any(text: &str, max_scale: u32) -> Option<(Decimal, bool)> {
    const FULL: i128 = 10_i128.pow(MAX_DIGITS - 1);
    let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let sign = if digits.starts_with('-') { -1 } else { 1 };
    let mut mantissa = 0_i128;
    let mut scale = -i64::from(exponent.parse::<i32>().ok()?);
    let mut has_digit = false;
    let mut has_point = false;
    let mut is_exact = true;
    let mut first_dropped = None;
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
        let mut written = Ok(());
        self.write_text(|part| written = written.and_then(|()| out.write_str(part)));
        written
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_numbers_are_read_like_all_others() {
        let parts = ["", "-", "+", ".", "0", "5", "e", "_", "999999999"];
        let exactly = |(number, is_exact): (Decimal, bool)| (number.mantissa(), number.scale(), is_exact);
        for choice in 0..parts.len().pow(4) {
            let text =
                String::from_iter((0..4).map(|place| parts[choice / parts.len().pow(place) % parts.len()]));
            for scale in [0, 1, MAX_SCALE] {
                assert_eq!(read(&text, scale).map(exactly), read_any(&text, scale).map(exactly), "{text}");
            }
        }
    }
}
