//! Intermediate results of 256 bits, and their rounding to a DECIMAL.

use super::{Decimal, MAX_DIGITS, MAX_SCALE, Rounding};
use ethnum::I256;

/// The number of digits that 256 bits always hold.
const CAPACITY: u32 = 76;

/// The number `mantissa / 10^scale`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unrounded {
    pub(crate) mantissa: I256,
    pub(crate) scale: u32,
}

impl From<Decimal> for Unrounded {
    fn from(number: Decimal) -> Unrounded {
        Unrounded { mantissa: I256::new(number.mantissa()), scale: number.scale() }
    }
}

/// A power of ten. The exponent is at most [`CAPACITY`].
pub(super) fn power(exponent: u32) -> I256 {
    let low = exponent.min(MAX_DIGITS);
    I256::new(10_i128.pow(low)) * I256::new(10_i128.pow(exponent - low))
}

fn digits(number: I256) -> u32 {
    // 1233 / 4096 is just below the logarithm of 2.
    let estimate = ((I256::BITS - number.abs().leading_zeros()) * 1233) >> 12;
    estimate + u32::from(number.abs() >= power(estimate))
}

/// Divides by a number that is not zero.
fn divide(dividend: I256, divisor: I256, rounding: Rounding) -> I256 {
    let (quotient, remainder) = dividend.div_rem(divisor);
    let sign = remainder.signum128() * divisor.signum128();
    let to_half = remainder.abs().cmp(&(divisor.abs() - remainder.abs()));
    let is_odd = quotient.as_i128() & 1 == 1;
    if rounding.is_away(sign, to_half, is_odd) { quotient + sign } else { quotient }
}

impl Unrounded {
    /// Returns `None` unless the parts can be those of a sum.
    pub(crate) fn new(mantissa: I256, scale: u32) -> Option<Unrounded> {
        let limit = power(CAPACITY) * 2;
        (scale <= MAX_SCALE && (-limit..=limit).contains(&mantissa)).then_some(Unrounded { mantissa, scale })
    }

    /// The mantissa for another scale. It must fit in 256 bits.
    pub(crate) fn mantissa_at(self, scale: u32, rounding: Rounding) -> I256 {
        match self.scale.checked_sub(scale) {
            Some(0) => self.mantissa,
            Some(dropped) => divide(self.mantissa, power(dropped.min(CAPACITY)), rounding),
            None => self.mantissa * power(scale - self.scale),
        }
    }

    /// Adds, and gives up digits after the point if a term would need more than 76. Returns `None` if that is not
    /// enough.
    pub(crate) fn plus(self, other: Unrounded) -> Option<Unrounded> {
        let room = |term: Unrounded| (term.scale + CAPACITY).checked_sub(digits(term.mantissa));
        let scale = self.scale.max(other.scale).min(room(self)?).min(room(other)?);
        let mantissa = self.mantissa_at(scale, Rounding::ToOdd) + other.mantissa_at(scale, Rounding::ToOdd);
        Some(Unrounded { mantissa, scale })
    }

    /// Rounds to 38 digits. Returns `None` if the whole part has more.
    pub(crate) fn rounded(self) -> Option<Decimal> {
        let excess = digits(self.mantissa).saturating_sub(MAX_DIGITS);
        let scale = self.scale.checked_sub(excess)?.min(MAX_SCALE);
        let mantissa = self.mantissa_at(scale, Rounding::HalfEven).as_i128();
        // Rounding up can carry into a 39th digit.
        Decimal::new(mantissa, scale).or_else(|| Decimal::new(mantissa / 10, scale.checked_sub(1)?))
    }

    /// The quotient, rounded to 38 digits. Returns `None` if its whole part has more, or the divisor is zero.
    pub(crate) fn divided(self, divisor: Decimal) -> Option<Decimal> {
        if divisor.is_zero() {
            return None;
        }
        // The quotient of the mantissas, times `10^shift`.
        let quotient = |shift: i64, rounding| {
            let factor = power(shift.unsigned_abs() as u32);
            let divisor = I256::new(divisor.mantissa());
            match shift {
                0.. => divide(self.mantissa * factor, divisor, rounding),
                _ => divide(self.mantissa, divisor * factor, rounding),
            }
        };
        let natural_scale = i64::from(self.scale) - i64::from(divisor.scale());
        let min_scale = natural_scale.max(0) as u32;
        if self.mantissa == 0 {
            return Decimal::new(0, min_scale);
        }
        // This shift gives 37 or 38 digits.
        let shift = i64::from(MAX_DIGITS - 1 + divisor.digits()) - i64::from(digits(self.mantissa));
        let shift = shift + i64::from(digits(quotient(shift, Rounding::ToZero)) < MAX_DIGITS);
        let shift = shift.min(i64::from(MAX_SCALE) - natural_scale);
        let scale = (natural_scale + shift).try_into().ok()?;
        let rounded = Unrounded { mantissa: quotient(shift, Rounding::HalfEven), scale }.rounded()?;
        Some(rounded.trimmed(min_scale))
    }
}
