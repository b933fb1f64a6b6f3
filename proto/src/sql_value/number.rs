//! Conversions between INTEGER, FLOAT and DECIMAL.

use super::decimal::Decimal;
use crate::sql_error::{Fault, SqlState};

/// Integers up to this magnitude are exact as floats.
pub const MAX_EXACT: u64 = 1 << 53;

/// Converts a float to an integer if no precision is lost.
#[inline]
pub fn whole(number: f64) -> Option<i64> {
    const RANGE: std::ops::Range<f64> = -9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0;
    // The sum of 1.5 * 2^52 and a smaller number has the rounded number in its low bits. This is faster than a cast.
    const SHIFT: f64 = (3_u64 << 51) as f64;
    if number.abs() < (1_u64 << 51) as f64 {
        let shifted = number + SHIFT;
        let integer = shifted.to_bits().cast_signed() - SHIFT.to_bits().cast_signed();
        return (shifted - SHIFT == number).then_some(integer);
    }
    // `fract` is a call into the C library on processors without SSE 4.1.
    let integer = number as i64;
    (integer as f64 == number && RANGE.contains(&number)).then_some(integer)
}

/// A whole number as an integer.
pub fn integer(number: f64) -> Result<i64, Fault> {
    whole(number).ok_or_else(|| SqlState::OutOfRange.fault(format!("{number:?} is too large for an INTEGER")))
}

/// Returns `None` unless the result is finite, and normalises -0 to 0.
#[inline]
pub fn finite(result: f64) -> Option<f64> {
    result.is_finite().then_some(result + 0.0)
}

/// The float that is nearest to a decimal.
pub fn to_float(number: Decimal) -> f64 {
    // Both operands are exact, so the division rounds correctly.
    if number.mantissa().unsigned_abs() <= u128::from(MAX_EXACT) && number.scale() <= 18 {
        return number.mantissa() as f64 / 10_u64.pow(number.scale()) as f64;
    }
    number.to_string().parse().unwrap_or_default()
}

/// Converts a float by its shortest text, so `0.1` is exactly 0.1. Returns `None` if that has too many digits.
pub fn to_decimal(number: f64) -> Option<Decimal> {
    if number.abs() >= MAX_EXACT as f64 {
        return Decimal::new(number as i128, 0);
    }
    Decimal::parse(&number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_floats_become_integers() {
        for power in -60..63 {
            let near = [2_f64.powi(power), 2_f64.powi(power).next_down(), 2_f64.powi(power).next_up()];
            for number in near.into_iter().flat_map(|number| [number, -number, number - 0.5, 1.0 - number]) {
                assert_eq!(whole(number), (number.fract() == 0.0).then_some(number as i64), "{number}");
            }
        }
        assert_eq!([-0.0, f64::NAN, f64::INFINITY, 2_f64.powi(63)].map(whole), [Some(0), None, None, None]);
    }
}
