//! Arithmetic on decimals. A result is exact if it has up to 38 digits, and otherwise its fraction is rounded.
//!
//! Each operation returns `None` if the whole part of the result has more digits, or the divisor is zero. Narrow operands go
//! through `rust_decimal` first, whose scales and quotients are the released results.

use super::unrounded::{Unrounded, power};
use super::{Decimal, MAX_DIGITS};
use ethnum::I256;
use rust_decimal::Decimal as Narrow;

/// A narrow quotient below this has fewer than 16 digits, because it ends 28 digits after the point.
const MIN_NARROW_QUOTIENT: Decimal = Decimal { mantissa: 1, scale: 12 };

impl Decimal {
    pub fn checked_add(self, other: Decimal) -> Option<Decimal> {
        let narrow = self.narrow(other, Narrow::checked_add);
        let is_exact = |sum: Decimal| sum.scale() == self.scale().max(other.scale());
        choose(narrow, is_exact, || Unrounded::from(self).plus(other.into())?.rounded())
    }

    pub fn checked_sub(self, other: Decimal) -> Option<Decimal> {
        self.checked_add(Decimal { mantissa: -other.mantissa, ..other })
    }

    pub fn checked_mul(self, other: Decimal) -> Option<Decimal> {
        let scale = self.scale + other.scale;
        let product = || Unrounded { mantissa: I256::new(self.mantissa) * other.mantissa, scale }.rounded();
        choose(self.narrow(other, Narrow::checked_mul), |product| product.scale() == scale, product)
    }

    /// The quotient of narrow operands has 28 digits, unless it is very small or large.
    pub fn checked_div(self, other: Decimal) -> Option<Decimal> {
        let is_precise = |quotient: Decimal| quotient.abs() >= MIN_NARROW_QUOTIENT;
        choose(self.narrow(other, Narrow::checked_div), is_precise, || Unrounded::from(self).divided(other))
    }

    /// The remainder has the sign of `self`.
    pub fn checked_rem(self, other: Decimal) -> Option<Decimal> {
        let divisor = other.divisor_for(self)?;
        let mut remainder = I256::new(self.mantissa) % divisor;
        // Shifting in two steps stays within 256 bits.
        let shift = other.scale.saturating_sub(self.scale);
        for step in [shift / 2, shift - shift / 2] {
            remainder = remainder * power(step) % divisor;
        }
        let remainder = Decimal::new(remainder.as_i128(), self.scale.max(other.scale));
        choose(self.narrow(other, Narrow::checked_rem), |_| false, || remainder)
    }

    /// The whole part of the exact quotient.
    pub fn checked_div_whole(self, other: Decimal) -> Option<Decimal> {
        let dividend = I256::new(self.mantissa).checked_mul(power(other.scale.saturating_sub(self.scale)))?;
        Decimal::new((dividend / other.divisor_for(self)?).try_into().ok()?, 0)
    }

    /// The mantissa at the dividend's scale if that is larger, or else any number that also exceeds the dividend.
    fn divisor_for(self, dividend: Decimal) -> Option<I256> {
        let shift = dividend.scale.saturating_sub(self.scale).min(MAX_DIGITS);
        (!self.is_zero()).then(|| power(shift) * self.mantissa)
    }

    /// The result of release `ecff041c`, if it has one.
    fn narrow(self, other: Decimal, operation: impl Fn(Narrow, Narrow) -> Option<Narrow>) -> Option<Decimal> {
        let narrow = |number: Decimal| Narrow::try_from_i128_with_scale(number.mantissa, number.scale).ok();
        let result = operation(narrow(self)?, narrow(other)?)?;
        Decimal::new(result.mantissa(), result.scale())
    }
}

/// Returns the narrow result if it is known to be right or equals the wide one, and otherwise the wide one.
fn choose(
    narrow: Option<Decimal>,
    is_right: impl Fn(Decimal) -> bool,
    wide: impl FnOnce() -> Option<Decimal>,
) -> Option<Decimal> {
    if narrow.is_some_and(is_right) {
        return narrow;
    }
    let wide = wide();
    if narrow == wide { narrow } else { wide }
}
