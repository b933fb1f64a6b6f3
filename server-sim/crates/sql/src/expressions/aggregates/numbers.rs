//! `COUNT`, `SUM` and `AVG`.

use super::accumulator::{Accumulator, LeftOut, Stored, argument};
use super::exact_codec::{float, write_float};
use super::wide_sum::{ExactSum, IntervalSum};
use crate::expressions::functions::number;
use crate::state::state_codec::{signed, write_signed};
use crate::values::Value;
use crate::values::number::finite;
use hstream_query::engine::StateFormat;
use hstreamdb_proto::sql_error::SqlState;

/// `COUNT`
#[derive(Debug)]
pub(super) struct Count;

impl Accumulator for Count {
    type State = i64;

    #[inline]
    fn add(&self, count: &mut i64, _: &[Value<'_>]) -> Result<(), LeftOut> {
        *count += 1;
        Ok(())
    }

    fn value<'s>(&self, count: &'s i64) -> Value<'s> {
        Value::Integer(*count)
    }
}

impl Stored for Count {
    fn subtract(&self, count: &mut i64, _: &[Value<'_>]) {
        *count -= 1;
    }

    fn join(&self, count: &mut i64, other: &i64) {
        *count += other;
    }

    fn write(&self, count: &i64, out: &mut Vec<u8>) {
        if *count > 0 {
            out.push(1);
            write_signed(out, *count);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<i64> {
        signed(&mut stored).filter(|_| form == 1)
    }
}

/// `SUM`: exact until a FLOAT with a fraction is added.
///
/// [`StateFormat::Basic`] has only INTEGER and FLOAT sums. It therefore stores a sum as a FLOAT while it exceeds 64
/// bits.
#[derive(Debug)]
pub(super) struct Sum(pub(super) StateFormat);

/// A running sum. The rare forms are boxed, to keep the common ones small.
#[derive(Debug, Clone, Default)]
pub(super) enum Total {
    #[default]
    Empty,
    Integer(i64),
    Float(f64),
    Exact(Box<ExactSum>),
    Interval(Box<IntervalSum>),
}

impl Total {
    fn to_float(&self) -> f64 {
        match self {
            Total::Empty | Total::Interval(_) => 0.0,
            Total::Integer(sum) => *sum as f64,
            Total::Float(sum) => *sum,
            Total::Exact(sum) => sum.to_float(),
        }
    }

    fn to_exact(&self) -> Option<ExactSum> {
        match self {
            Total::Empty => Some(0.into()),
            Total::Integer(sum) => Some((*sum).into()),
            Total::Exact(sum) => Some(**sum),
            Total::Float(_) | Total::Interval(_) => None,
        }
    }

    /// Adds a number, given as a FLOAT and if possible exactly. Returns `None` if the sum is too large for a FLOAT.
    fn add_number(&mut self, exact: Option<ExactSum>, approximate: impl FnOnce() -> f64) -> Option<()> {
        let sum = self.to_exact().zip(exact).and_then(|(sum, term)| sum.plus(term));
        match (sum, &mut *self) {
            (None, _) => *self = Total::Float(finite(self.to_float() + approximate())?),
            (Some(sum), Total::Exact(held)) if sum.to_integer().is_none() => **held = sum,
            (Some(sum), _) => {
                *self = sum.to_integer().map_or_else(|| Total::Exact(sum.into()), Total::Integer)
            }
        }
        Some(())
    }

    fn is_interval(&self) -> bool {
        matches!(self, Total::Interval(_))
    }
}

impl Sum {
    /// Adds any value. Numbers displace intervals, so that the result does not depend on the order of rows.
    #[inline(never)]
    fn add_any(&self, total: &mut Total, value: &Value<'_>) -> Result<(), LeftOut> {
        let has_exact_numbers = self.0.has_exact_numbers();
        match (&mut *total, value) {
            (Total::Empty, Value::Interval(term)) if has_exact_numbers => {
                *total = Total::Interval(Box::new((*term).into()));
                return Ok(());
            }
            (Total::Interval(sum), Value::Interval(term)) => {
                **sum = sum.plus((*term).into());
                return match sum.divided(1) {
                    Value::Null => Err(LeftOut::Earlier(
                        SqlState::OutOfRange.fault("the sum is too large for an INTERVAL"),
                    )),
                    _ => Ok(()),
                };
            }
            (Total::Interval(_), Value::Integer(_) | Value::Float(_) | Value::Decimal(_)) => {
                *total = Total::Empty;
                self.add_any(total, value)?;
                return Err(LeftOut::Earlier("earlier INTERVAL values are not numbers".into()));
            }
            _ => {}
        }
        let exact = match value {
            Value::Decimal(term) if has_exact_numbers => Some((*term).into()),
            Value::Decimal(_) | Value::Integer(_) | Value::Float(_) => value.as_integer().map(ExactSum::from),
            other => return Err(other.type_error("a number").into()),
        };
        let too_large =
            || SqlState::OutOfRange.fault(format!("with {} the sum is too large", value.to_text()));
        total.add_number(exact, || number(value).unwrap_or_default()).ok_or_else(too_large)?;
        match total {
            Total::Exact(sum) if sum.is_too_large() => Err(LeftOut::Earlier(
                SqlState::OutOfRange.fault("the sum has too many digits for a DECIMAL, so it is NULL"),
            )),
            _ => Ok(()),
        }
    }
}

impl Accumulator for Sum {
    type State = Total;

    #[inline]
    fn add(&self, total: &mut Total, row: &[Value<'_>]) -> Result<(), LeftOut> {
        let value = argument(row);
        let added = match (&mut *total, value) {
            (Total::Integer(sum), Value::Integer(term)) => sum.checked_add(*term).map(|new| *sum = new),
            (Total::Float(sum), Value::Float(term)) => finite(*sum + term).map(|new| *sum = new),
            (Total::Float(sum), Value::Integer(term)) => finite(*sum + *term as f64).map(|new| *sum = new),
            (Total::Empty, Value::Integer(term)) => {
                *total = Total::Integer(*term);
                Some(())
            }
            _ => None,
        };
        added.map_or_else(|| self.add_any(total, value), Ok)
    }

    fn value<'s>(&self, total: &'s Total) -> Value<'s> {
        match total {
            Total::Empty => Value::Null,
            Total::Integer(sum) => Value::Integer(*sum),
            Total::Float(sum) => Value::Float(*sum),
            Total::Exact(sum) if self.0.has_exact_numbers() => {
                sum.to_decimal().map_or(Value::Null, Value::Decimal)
            }
            Total::Exact(sum) => Value::Float(sum.to_float()),
            Total::Interval(sum) => sum.divided(1),
        }
    }

    #[inline]
    fn held_bytes(total: &Total) -> usize {
        if matches!(total, Total::Exact(_) | Total::Interval(_)) { size_of::<ExactSum>() } else { 0 }
    }
}

impl Stored for Sum {
    fn join(&self, total: &mut Total, other: &Total) {
        match (&mut *total, other) {
            (_, Total::Empty) => {}
            (Total::Interval(sum), Total::Interval(other)) => **sum = sum.plus(**other),
            (Total::Empty | Total::Interval(_), _) => *total = other.clone(),
            (_, Total::Interval(_)) => {}
            // If the merged sum overflows a FLOAT, keep the current one.
            _ => total.add_number(other.to_exact(), || other.to_float()).unwrap_or_default(),
        }
    }

    fn write(&self, total: &Total, out: &mut Vec<u8>) {
        match total {
            Total::Empty => {}
            Total::Integer(sum) => {
                out.push(1);
                write_signed(out, *sum);
            }
            Total::Exact(sum) if self.0.has_exact_numbers() => sum.write(out),
            Total::Float(_) | Total::Exact(_) => {
                out.push(2);
                write_float(out, total.to_float());
            }
            Total::Interval(sum) => {
                out.push(4);
                sum.write(out);
            }
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<Total> {
        match form {
            1 => signed(&mut stored).map(Total::Integer),
            2 => float(&mut stored).filter(|_| stored.is_empty()).map(Total::Float),
            ExactSum::SHORT_FORM | ExactSum::LONG_FORM => {
                ExactSum::read(form, stored).map(|sum| Total::Exact(sum.into()))
            }
            4 => IntervalSum::read(stored).map(|sum| Total::Interval(sum.into())),
            _ => None,
        }
    }
}

/// `AVG`: a DECIMAL or an interval for such values, and otherwise a FLOAT.
#[derive(Debug)]
pub(super) struct Average(pub(super) Sum);

impl Accumulator for Average {
    type State = (Total, i64);

    #[inline]
    fn add(&self, (total, count): &mut (Total, i64), row: &[Value<'_>]) -> Result<(), LeftOut> {
        let was_interval = total.is_interval();
        match self.0.add(total, row) {
            Err(LeftOut::Earlier(why)) if was_interval && !total.is_interval() => {
                *count = 1;
                Err(LeftOut::Earlier(why))
            }
            // The average is valid even if the sum is too large.
            Ok(()) | Err(LeftOut::Earlier(_)) => {
                *count += 1;
                Ok(())
            }
            rejected => rejected,
        }
    }

    fn value<'s>(&self, (total, count): &'s (Total, i64)) -> Value<'s> {
        match total {
            Total::Empty => Value::Null,
            Total::Interval(sum) => sum.divided(*count),
            Total::Exact(sum) if sum.has_decimal_term() => {
                sum.mean(*count).map_or(Value::Null, Value::Decimal)
            }
            _ => Value::Float(total.to_float() / *count as f64 + 0.0),
        }
    }

    #[inline]
    fn held_bytes((total, _): &(Total, i64)) -> usize {
        Sum::held_bytes(total)
    }
}

impl Stored for Average {
    fn join(&self, (total, count): &mut (Total, i64), (other, other_count): &(Total, i64)) {
        let was_interval = total.is_interval();
        self.0.join(total, other);
        let kept = |is_interval: bool, count: i64| if is_interval == total.is_interval() { count } else { 0 };
        *count = kept(was_interval, *count) + kept(other.is_interval(), *other_count);
    }

    fn write(&self, (total, count): &(Total, i64), out: &mut Vec<u8>) {
        if *count > 0 {
            out.push(1);
            write_signed(out, *count);
            self.0.write(total, out);
        }
    }

    fn read(&self, form: u8, mut stored: &[u8]) -> Option<(Total, i64)> {
        let count = signed(&mut stored).filter(|count| form == 1 && *count > 0)?;
        let (form, stored) = stored.split_first()?;
        Some((self.0.read(*form, stored)?, count))
    }
}
