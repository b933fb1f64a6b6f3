//! Derives how the value of an expression moves while `NOW()` advances and the row stays the same.

use crate::expressions::adapted::as_written;
use crate::expressions::{Arithmetic, Expression, Operation};
use crate::values::interval::{DAY, SECOND};
use crate::values::{Type, Value};

const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
/// Time zones change their offset, and local days begin, at multiples of this.
const QUARTER_HOUR: i64 = 15 * MINUTE;

/// The backward steps of a value that otherwise moves one way. `NOW() - INTERVAL 1 MONTH` is 28 February on four days
/// of March.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Setbacks {
    /// They occur only at multiples of this many microseconds.
    pub(super) period: i64,
    /// The value has made up for one after this many microseconds. `None` if it never does, as with the time of day.
    pub(super) reach: Option<i64>,
}

impl Setbacks {
    const OF_ZONES: Setbacks = Setbacks { period: QUARTER_HOUR, reach: Some(3 * HOUR) };
    const OF_DAYS: Setbacks = Setbacks { period: DAY, reach: None };

    /// For months that are added to a time.
    fn of_months(time: &Expression) -> Setbacks {
        Setbacks { period: if is_now(time) { DAY } else { QUARTER_HOUR }, reach: Some(4 * DAY) }
    }
}

/// The movement of a value that only rises, only falls, or stays.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Trend {
    /// 1, -1 or 0.
    sign: i8,
    pub(super) setbacks: Option<Setbacks>,
}

impl Trend {
    /// The trend of `left - right`. Their order then changes at most twice, apart from setbacks.
    pub(super) fn between(left: &Expression, right: &Expression) -> Option<Trend> {
        let of_operand = |operand: &Expression| match as_written(operand) {
            Expression::Call { operation: Operation::Cast(target), arguments, .. }
                if target.to == Type::Time && arguments.iter().all(is_now) =>
            {
                Some(Trend { sign: 1, setbacks: Some(Setbacks::OF_DAYS) })
            }
            other => Trend::of(other),
        };
        of_operand(left)?.plus(of_operand(right)?.negated())
    }

    /// Returns `None` if the value can move both ways.
    fn of(expression: &Expression) -> Option<Trend> {
        let (Expression::Call { operation, arguments, .. }, true) = (expression, expression.uses_now())
        else {
            return Some(Trend::default());
        };
        match (operation, &arguments[..]) {
            (Operation::Now, _) => Some(Trend { sign: 1, setbacks: None }),
            (Operation::Cast(target), [value]) => {
                let keeps_order = [Type::Date, Type::Timestamp, Type::Integer, Type::Float, Type::Decimal];
                Trend::of(value).filter(|_| keeps_order.contains(&target.to))
            }
            (
                Operation::Arithmetic(operator)
                | Operation::DecimalArithmetic(operator)
                | Operation::FloatArithmetic(operator)
                | Operation::IntegerArithmetic(operator, _),
                [left, right],
            ) => Trend::of_arithmetic(*operator, left, right),
            (Operation::Coalesce | Operation::StrictCoalesce | Operation::OrNull, _) => {
                Trend::of_all(arguments)
            }
            (Operation::Case, _) => {
                let mut conditions = arguments.as_chunks().0.iter().map(|[when, _]| when);
                Trend::of_all(arguments).filter(|_| !conditions.any(Expression::uses_now))
            }
            _ => Trend::of_function(operation.function()?.name, arguments),
        }
    }

    fn of_all(values: &[Expression]) -> Option<Trend> {
        values.iter().try_fold(Trend::default(), |sum, value| sum.plus(Trend::of(value)?))
    }

    fn of_arithmetic(operator: Arithmetic, left: &Expression, right: &Expression) -> Option<Trend> {
        let has_months = |length: &Expression| match length {
            Expression::Constant(Value::Interval(length)) => length.months != 0,
            _ => false,
        };
        let months = [(left, right), (right, left)].into_iter().find(|(_, length)| has_months(length));
        let setbacks = months.map(|(time, _)| Setbacks::of_months(time));
        match operator {
            Arithmetic::Add => Some(Trend::of(left)?.plus(Trend::of(right)?)?.with(setbacks)),
            Arithmetic::Subtract => Some(Trend::of(left)?.plus(Trend::of(right)?.negated())?.with(setbacks)),
            Arithmetic::Multiply => Trend::scaled(left, right).or_else(|| Trend::scaled(right, left)),
            Arithmetic::Divide => Trend::scaled(left, right),
            Arithmetic::Remainder => None,
        }
    }

    fn scaled(value: &Expression, factor: &Expression) -> Option<Trend> {
        let Expression::Constant(factor) = factor else { return None };
        let trend = Trend::of(value)?;
        Some(if factor.to_float()? < 0.0 { trend.negated() } else { trend })
    }

    fn of_function(name: &str, arguments: &[Expression]) -> Option<Trend> {
        let only = |value: &Expression| {
            Trend::of(value).filter(|_| {
                arguments.iter().filter(|other| other.uses_now()).count() == 1 && value.uses_now()
            })
        };
        let difference = |end, start| Trend::of(end)?.plus(Trend::of(start)?.negated());
        let is_any = |unit: &Expression, names: &[&str]| {
            unit_of(unit).is_some_and(|unit| names.contains(&unit.as_str()))
        };
        match (name, arguments) {
            (
                "EPOCH" | "EPOCH_MS" | "UNIX_TIMESTAMP" | "TO_TIMESTAMP" | "TO_DATE" | "YEAR" | "LAST_DAY",
                [value],
            )
            | ("FLOOR" | "CEIL" | "ROUND" | "TRUNC" | "TO_TIMESTAMP_LTZ", [value, ..])
            | ("DATE_TRUNC" | "DATE_BIN", [_, value, ..]) => only(value),
            ("DATE_PART", [field, value]) if is_any(field, &["EPOCH", "YEAR", "ISOYEAR"]) => only(value),
            ("-", [value]) => only(value).map(Trend::negated),
            ("GREATEST" | "LEAST", _) => Trend::of_all(arguments),
            ("DATE_ADD", [time, length]) => Trend::of_arithmetic(Arithmetic::Add, time, length),
            ("DATE_SUB", [time, length]) => Trend::of_arithmetic(Arithmetic::Subtract, time, length),
            ("TIMESTAMPADD", [unit, _, time]) => {
                let is_fixed = is_any(unit, &["MILLISECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK"]);
                Some(only(time)?.with((!is_fixed).then(|| Setbacks::of_months(time))))
            }
            ("DATE_DIFF" | "TIMESTAMPDIFF", [_, start, end]) | ("DATE_DIFF", [end, start]) => {
                difference(end, start)
            }
            ("AGE", [end, start]) => Some(
                difference(end, start)?.with(Some(Setbacks { period: QUARTER_HOUR, reach: Some(4 * DAY) })),
            ),
            ("TIMEZONE" | "AT TIME ZONE", [_, time]) | ("CONVERT_TZ", [time, ..]) => {
                Some(only(time)?.with(Some(Setbacks::OF_ZONES)))
            }
            _ => None,
        }
    }

    fn negated(self) -> Trend {
        Trend { sign: -self.sign, ..self }
    }

    fn plus(self, other: Trend) -> Option<Trend> {
        let sign = (self.sign + other.sign).signum();
        (self.sign * other.sign >= 0).then(|| Trend { sign, ..self }.with(other.setbacks))
    }

    fn with(self, more: Option<Setbacks>) -> Trend {
        let both = self.setbacks.zip(more).map(|(one, other)| Setbacks {
            period: one.period.min(other.period),
            reach: one.reach.zip(other.reach).map(|(one, other)| one + other),
        });
        Trend { setbacks: both.or(self.setbacks).or(more), ..self }
    }
}

/// For a call that reads a calendar field of `NOW()`: the microseconds at whose multiples its value can change.
pub(super) fn period_of(expression: &Expression) -> Option<i64> {
    let Expression::Call { operation, arguments, .. } = expression else { return None };
    let of_unit = |unit: &str| match unit {
        "MINUTE" => Some(MINUTE),
        "HOUR" => Some(HOUR),
        "DAY" | "DAYNAME" | "DAYOFWEEK" | "DAYOFYEAR" | "DOW" | "DOY" | "ISODOW" | "WEEK" | "MONTH"
        | "MONTHNAME" | "QUARTER" | "YEAR" | "ISOYEAR" => Some(DAY),
        _ => None,
    };
    let (period, time) = match (operation, operation.function().map(|function| function.name), &arguments[..])
    {
        (Operation::Cast(target), _, [time]) if target.to == Type::Date => (DAY, time),
        (_, Some("DATE_PART" | "DATE_TRUNC"), [unit, time]) => (of_unit(&unit_of(unit)?)?, time),
        (_, Some(name), [time]) => (of_unit(name)?, time),
        _ => return None,
    };
    match time {
        _ if is_now(time) => Some(period),
        Expression::Call { operation, arguments, .. } => {
            let is_local = operation.function().is_some_and(|function| function.name == "TIMEZONE")
                && matches!(&arguments[..], [Expression::Constant(_), time] if is_now(time));
            is_local.then_some(period.min(QUARTER_HOUR))
        }
        _ => None,
    }
}

fn is_now(expression: &Expression) -> bool {
    matches!(expression, Expression::Call { operation: Operation::Now, .. })
}

/// A constant unit or field, in upper case and in the singular.
fn unit_of(name: &Expression) -> Option<String> {
    let Expression::Constant(Value::Text(name)) = name else { return None };
    Some(name.to_ascii_uppercase().trim_end_matches('S').to_owned())
}
