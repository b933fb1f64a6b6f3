//! Sums that do not fit a 64-bit number: large integers, DECIMALs and intervals.

use super::exact_codec::{wide, write_wide};
use crate::values::Value;
use crate::values::decimal::{Decimal, DecimalArithmetic as _, NARROW_DIGITS, Rounding, Unrounded};
use crate::values::interval::{Interval, SECOND};
use crate::values::number::to_float;
use ethnum::I256;

const MICROS_PER_DAY: i128 = 86_400 * SECOND as i128;

/// A sum of INTEGERs and DECIMALs. It is exact up to 76 digits.
#[derive(Debug, Clone, Copy)]
pub(super) struct ExactSum {
    sum: Unrounded,
    terms: Terms,
}

/// The widest kind of term in a sum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Terms {
    Integers,
    /// The results have the digits of release 0.6 Joins. See [`Decimal::is_narrow`].
    Narrow,
    Wide,
}

impl From<i64> for ExactSum {
    fn from(number: i64) -> ExactSum {
        ExactSum { sum: Decimal::from(number).into(), terms: Terms::Integers }
    }
}

impl From<Decimal> for ExactSum {
    fn from(number: Decimal) -> ExactSum {
        ExactSum { sum: number.into(), terms: if number.is_narrow() { Terms::Narrow } else { Terms::Wide } }
    }
}

/// Divides, and rounds halves away from zero. The divisor is positive.
fn divide(number: i128, divisor: i128) -> i128 {
    let remainder = number % divisor;
    number / divisor + if remainder.abs() >= divisor - remainder.abs() { remainder.signum() } else { 0 }
}

impl ExactSum {
    /// The stored form of release 0.6 Joins: 0 or the scale plus 1, and a mantissa of 128 bits. A further byte marks
    /// wide terms.
    pub(super) const SHORT_FORM: u8 = 3;
    /// The stored form of other sums: the scale, whether there are wide terms, and a mantissa of 256 bits.
    pub(super) const LONG_FORM: u8 = 5;

    pub(super) fn of_integers(sum: i128) -> ExactSum {
        ExactSum { sum: Unrounded { mantissa: I256::new(sum), scale: 0 }, terms: Terms::Integers }
    }

    pub(super) fn of_decimals(sum: Unrounded, are_narrow: bool) -> ExactSum {
        ExactSum { sum, terms: if are_narrow { Terms::Narrow } else { Terms::Wide } }
    }

    /// Returns `None` if the whole part needs more than 76 digits.
    pub(super) fn plus(self, other: ExactSum) -> Option<ExactSum> {
        Some(ExactSum { sum: self.sum.plus(other.sum)?, terms: self.terms.max(other.terms) })
    }

    /// The sum as an INTEGER, if it has only INTEGER terms and fits.
    pub(super) fn to_integer(self) -> Option<i64> {
        self.sum.mantissa.try_into().ok().filter(|_| !self.has_decimal_term())
    }

    pub(super) fn has_decimal_term(self) -> bool {
        self.terms != Terms::Integers
    }

    pub(super) fn is_too_large(self) -> bool {
        self.sum.rounded().is_none()
    }

    /// The sum rounded to the 38 digits of a DECIMAL. Returns `None` if its whole part has more.
    pub(super) fn to_decimal(self) -> Option<Decimal> {
        let sum = self.sum.rounded()?;
        Some(self.to_narrow().filter(|narrow| *narrow == sum).unwrap_or(sum))
    }

    /// The sum of narrow terms, rounded to a narrow number.
    fn to_narrow(self) -> Option<Decimal> {
        let at =
            |scale| Decimal::new(self.sum.mantissa_at(scale, Rounding::HalfAway).try_into().ok()?, scale);
        let scales = (self.terms != Terms::Wide).then_some(0..=self.sum.scale)?;
        scales.rev().filter_map(at).find(|sum| sum.is_narrow())
    }

    /// Divides the sum by a positive count.
    pub(super) fn mean(self, count: i64) -> Option<Decimal> {
        match self.to_narrow() {
            Some(sum) => sum.checked_div(count.into()),
            None => self.sum.divided(count.into()),
        }
    }

    pub(super) fn to_float(self) -> f64 {
        self.sum.rounded().map_or_else(|| self.sum.mantissa_at(0, Rounding::HalfAway).as_f64(), to_float)
    }

    /// Writes the form and the sum.
    pub(super) fn write(self, out: &mut Vec<u8>) {
        let scale = self.sum.scale as u8;
        let is_wide = self.terms == Terms::Wide;
        match i128::try_from(self.sum.mantissa) {
            Ok(mantissa) if self.sum.scale <= NARROW_DIGITS => {
                out.extend([Self::SHORT_FORM, if self.has_decimal_term() { scale + 1 } else { 0 }]);
                write_wide(out, mantissa);
                out.extend(is_wide.then_some(1));
            }
            _ => {
                out.extend([Self::LONG_FORM, scale, is_wide.into()]);
                out.extend(self.sum.mantissa.to_le_bytes());
            }
        }
    }

    pub(super) fn read(form: u8, stored: &[u8]) -> Option<ExactSum> {
        let (scale, mut rest) = stored.split_first()?;
        let decimals = |is_wide| if is_wide { Terms::Wide } else { Terms::Narrow };
        let (mantissa, scale, terms) = if form == Self::SHORT_FORM {
            let mantissa = I256::new(wide(&mut rest)?);
            let terms = if *scale == 0 { Terms::Integers } else { decimals(rest == [1]) };
            (mantissa, scale.saturating_sub(1), terms)
        } else {
            let (is_wide, mantissa) = rest.split_first()?;
            (I256::from_le_bytes(mantissa.try_into().ok()?), *scale, decimals(*is_wide == 1))
        };
        Some(ExactSum { sum: Unrounded::new(mantissa, scale.into())?, terms })
    }
}

/// A sum of intervals: months, days and microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct IntervalSum([i128; 3]);

impl From<Interval> for IntervalSum {
    fn from(Interval { months, days, micros }: Interval) -> IntervalSum {
        IntervalSum([months.into(), days.into(), micros.into()])
    }
}

impl IntervalSum {
    pub(super) fn times(self, factor: i64) -> IntervalSum {
        IntervalSum(self.0.map(|part| part.saturating_mul(factor.into())))
    }

    pub(super) fn plus(self, other: IntervalSum) -> IntervalSum {
        IntervalSum(std::array::from_fn(|part| self.0[part].saturating_add(other.0[part])))
    }

    /// Divides the sum by a positive count. As in PostgreSQL, a month that remains has 30 days. The result is NULL if
    /// it is too large for an interval.
    pub(super) fn divided(self, count: i64) -> Value<'static> {
        let [months, days, micros] = self.0;
        let count = i128::from(count);
        let days = days.saturating_add(months % count * 30);
        let micros = divide(micros.saturating_add((days % count).saturating_mul(MICROS_PER_DAY)), count);
        match ((months / count).try_into(), (days / count).try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Value::Interval(Interval { months, days, micros }),
            _ => Value::Null,
        }
    }

    pub(super) fn write(self, out: &mut Vec<u8>) {
        self.0.into_iter().for_each(|part| write_wide(out, part));
    }

    pub(super) fn read(mut stored: &[u8]) -> Option<IntervalSum> {
        Some(IntervalSum([wide(&mut stored)?, wide(&mut stored)?, wide(&mut stored)?]))
    }
}
