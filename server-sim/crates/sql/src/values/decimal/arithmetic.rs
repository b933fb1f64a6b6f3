//! Arithmetic on decimals. A result is exact if it has up to 38 digits, and otherwise its fraction is rounded.
//!
//! Each operation returns `None` if the whole part of the result has more digits, or the divisor is zero. Narrow
//! operands go through `rust_decimal` first, whose scales and quotients are the released results.

use super::unrounded::{Unrounded, power};
use super::{Decimal, MAX_DIGITS};
use ethnum::I256;
use rust_decimal::Decimal as Narrow;

/// A narrow quotient that begins after this place has fewer than 16 digits, because it ends 28 digits after the point.
const MAX_LEADING_PLACE: u32 = 12;

pub(crate) trait DecimalArithmetic {
    fn checked_add(self, other: Decimal) -> Option<Decimal>;
    fn checked_sub(self, other: Decimal) -> Option<Decimal>;
    fn checked_mul(self, other: Decimal) -> Option<Decimal>;
    /// The quotient of narrow operands has 28 digits, unless it is very small or large.
    fn checked_div(self, other: Decimal) -> Option<Decimal>;
    /// The remainder has the sign of `self`.
    fn checked_rem(self, other: Decimal) -> Option<Decimal>;
    /// The whole part of the exact quotient.
    fn checked_div_whole(self, other: Decimal) -> Option<Decimal>;
}

impl DecimalArithmetic for Decimal {
    fn checked_add(self, other: Decimal) -> Option<Decimal> {
        let narrow = narrow_result(self, other, Narrow::checked_add);
        let is_exact = |sum: Decimal| sum.scale() == self.scale().max(other.scale());
        choose(narrow, is_exact, || Unrounded::from(self).plus(other.into())?.rounded())
    }

    fn checked_sub(self, other: Decimal) -> Option<Decimal> {
        self.checked_add(Decimal::new(-other.mantissa(), other.scale())?)
    }

    fn checked_mul(self, other: Decimal) -> Option<Decimal> {
        let scale = self.scale() + other.scale();
        let product =
            || Unrounded { mantissa: I256::new(self.mantissa()) * other.mantissa(), scale }.rounded();
        choose(narrow_result(self, other, Narrow::checked_mul), |product| product.scale() == scale, product)
    }

    fn checked_div(self, other: Decimal) -> Option<Decimal> {
        let is_precise = |quotient: Decimal| Some(quotient.abs()) >= Decimal::new(1, MAX_LEADING_PLACE);
        choose(narrow_result(self, other, Narrow::checked_div), is_precise, || {
            Unrounded::from(self).divided(other)
        })
    }

    fn checked_rem(self, other: Decimal) -> Option<Decimal> {
        let divisor = divisor_for(other, self)?;
        let mut remainder = I256::new(self.mantissa()) % divisor;
        // Shifting in two steps stays within 256 bits.
        let shift = other.scale().saturating_sub(self.scale());
        for step in [shift / 2, shift - shift / 2] {
            remainder = remainder * power(step) % divisor;
        }
        let remainder = Decimal::new(remainder.as_i128(), self.scale().max(other.scale()));
        choose(narrow_result(self, other, Narrow::checked_rem), |_| false, || remainder)
    }

    fn checked_div_whole(self, other: Decimal) -> Option<Decimal> {
        let dividend =
            I256::new(self.mantissa()).checked_mul(power(other.scale().saturating_sub(self.scale())))?;
        Decimal::new((dividend / divisor_for(other, self)?).try_into().ok()?, 0)
    }
}

/// The mantissa at the dividend's scale if that is larger, or else any number that also exceeds the dividend.
fn divisor_for(number: Decimal, dividend: Decimal) -> Option<I256> {
    let shift = dividend.scale().saturating_sub(number.scale()).min(MAX_DIGITS);
    (!number.is_zero()).then(|| power(shift) * number.mantissa())
}

/// The result of release 0.6 Joins, if it has one.
fn narrow_result(
    number: Decimal,
    other: Decimal,
    operation: impl Fn(Narrow, Narrow) -> Option<Narrow>,
) -> Option<Decimal> {
    let narrow = |number: Decimal| Narrow::try_from_i128_with_scale(number.mantissa(), number.scale()).ok();
    let result = operation(narrow(number)?, narrow(other)?)?;
    Decimal::new(result.mantissa(), result.scale())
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
