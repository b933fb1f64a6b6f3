//! The ways to drop digits.

use std::cmp::Ordering;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rounding {
    ToZero,
    Floor,
    Ceiling,
    /// To the nearest number, and a tie away from zero.
    HalfAway,
    /// To the nearest number, and a tie to the even one.
    HalfEven,
    /// An inexact result becomes odd, so that a later rounding cannot take it for a tie.
    ToOdd,
}

impl Rounding {
    /// Whether a truncated quotient moves away from zero. `sign` and `to_half` describe the fraction that it has lost.
    #[inline]
    pub fn is_away(self, sign: i128, to_half: Ordering, is_odd: bool) -> bool {
        match self {
            Rounding::ToZero => false,
            Rounding::Floor => sign < 0,
            Rounding::Ceiling => sign > 0,
            Rounding::HalfAway => to_half.is_ge(),
            Rounding::HalfEven => to_half.is_gt() || to_half.is_eq() && is_odd,
            Rounding::ToOdd => !is_odd,
        }
    }

    /// Drops the last digits of a mantissa that has at most 38.
    pub(super) fn drop_digits(self, mantissa: i128, digits: u32) -> i128 {
        let (quotient, remainder, to_half) = match 10_i128.checked_pow(digits) {
            Some(unit) => {
                let quotient = mantissa / unit;
                let remainder = mantissa - quotient * unit;
                (quotient, remainder, remainder.abs().cmp(&(unit - remainder.abs())))
            }
            None => (0, mantissa, Ordering::Less),
        };
        let sign = remainder.signum();
        if self.is_away(sign, to_half, quotient & 1 == 1) { quotient + sign } else { quotient }
    }
}
