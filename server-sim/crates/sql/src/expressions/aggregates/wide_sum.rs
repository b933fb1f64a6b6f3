//! Sums that do not fit a 64-bit number: large integers, DECIMALs and intervals.

use super::exact_codec::{wide, write_wide};
use crate::values::Value;
use crate::values::interval::{Interval, SECOND};
use crate::values::number::to_float;
use rust_decimal::Decimal;

const MICROS_PER_DAY: i128 = 86_400 * SECOND as i128;
const MAX_SCALE: u8 = 28;

/// A sum of INTEGERs and DECIMALs. It is exact up to 38 digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ExactSum {
    mantissa: i128,
    /// The number of digits after the point. `None` if all terms are INTEGERs.
    scale: Option<u8>,
}

impl From<i64> for ExactSum {
    fn from(number: i64) -> ExactSum {
        ExactSum { mantissa: number.into(), scale: None }
    }
}

impl From<Decimal> for ExactSum {
    fn from(number: Decimal) -> ExactSum {
        ExactSum { mantissa: number.mantissa(), scale: Some(number.scale() as u8) }
    }
}

/// Divides, and rounds halves away from zero. The divisor is positive.
fn divide(number: i128, divisor: i128) -> i128 {
    let remainder = number % divisor;
    number / divisor + if remainder.abs() >= divisor - remainder.abs() { remainder.signum() } else { 0 }
}

impl ExactSum {
    fn mantissa_at(self, scale: u8) -> Option<i128> {
        let own = self.scale.unwrap_or(0);
        let factor = 10i128.pow(own.abs_diff(scale).into());
        if scale >= own { self.mantissa.checked_mul(factor) } else { Some(divide(self.mantissa, factor)) }
    }

    /// Adds, and gives up digits after the point if the sum needs more than 38. Returns `None` if that is not enough.
    pub(super) fn plus(self, other: ExactSum) -> Option<ExactSum> {
        let largest = self.scale.max(other.scale);
        (0..=largest.unwrap_or(0)).rev().find_map(|scale| {
            let mantissa = self.mantissa_at(scale)?.checked_add(other.mantissa_at(scale)?)?;
            Some(ExactSum { mantissa, scale: largest.map(|_| scale) })
        })
    }

    /// The sum as an INTEGER, if it has only INTEGER terms and fits.
    pub(super) fn to_integer(self) -> Option<i64> {
        self.mantissa.try_into().ok().filter(|_| self.scale.is_none())
    }

    pub(super) fn has_decimal_term(self) -> bool {
        self.scale.is_some()
    }

    /// The sum rounded to the 28 digits of a DECIMAL. Returns `None` if its whole part has more.
    pub(super) fn to_decimal(self) -> Option<Decimal> {
        let at = |scale: u8| Decimal::try_from_i128_with_scale(self.mantissa_at(scale)?, scale.into()).ok();
        (0..=self.scale.unwrap_or(0)).rev().find_map(at)
    }

    pub(super) fn to_float(self) -> f64 {
        self.to_decimal().map_or(self.mantissa_at(0).unwrap_or_default() as f64, to_float)
    }

    /// Writes 0 or the scale plus 1, and the mantissa.
    pub(super) fn write(self, out: &mut Vec<u8>) {
        out.push(self.scale.map_or(0, |scale| scale + 1));
        write_wide(out, self.mantissa);
    }

    pub(super) fn read(stored: &[u8]) -> Option<ExactSum> {
        let (scale, mut rest) = stored.split_first().filter(|(scale, _)| **scale <= MAX_SCALE + 1)?;
        Some(ExactSum { mantissa: wide(&mut rest)?, scale: scale.checked_sub(1) })
    }
}

/// A sum of intervals: months, days and microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IntervalSum([i128; 3]);

impl From<Interval> for IntervalSum {
    fn from(Interval { months, days, micros }: Interval) -> IntervalSum {
        IntervalSum([months.into(), days.into(), micros.into()])
    }
}

impl IntervalSum {
    pub(super) fn plus(self, other: IntervalSum) -> IntervalSum {
        IntervalSum(std::array::from_fn(|part| self.0[part].saturating_add(other.0[part])))
    }

    /// Divides the sum by a positive count. As in PostgreSQL, a month that remains has 30 days. The result is NULL if it is too
    /// large for an interval.
    pub(super) fn divided(self, count: i64) -> Value<'static> {
        let ([months, days, micros], count) = (self.0, i128::from(count));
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
