//! Expression trees and their evaluation for one row.

use crate::functions::{self, Function, MAX_BYTES, Outcome, TOO_LONG, cast::Target};
use crate::interval::Interval;
use crate::number::finite;
use crate::value::Value;
use chrono::{DateTime, Days, Months, NaiveTime, TimeDelta, Utc};
use smallvec::SmallVec;

/// A larger constant is not folded, so that a short statement cannot hold much memory.
const MAX_FOLDED_BYTES: usize = 64 << 10;

/// An expression over the columns of a row.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Expression {
    Constant(Value<'static>),
    /// Index into the query's column list.
    Column(usize),
    Call {
        operation: Operation,
        arguments: Vec<Expression>,
        /// Height of this subtree, including this node.
        depth: usize,
    },
}

/// An operator or function that is applied to arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Operation {
    /// `AND` of any number of arguments.
    And,
    /// `OR` of any number of arguments.
    Or,
    Not,
    IsNull,
    Compare(Comparison),
    Arithmetic(Arithmetic),
    Cast(Target),
    Function(&'static Function),
    /// Its argument, or NULL if that fails.
    OrNull,
    /// The aggregate with this index. Grouped queries read its result as a column.
    Aggregate(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Expression {
    /// Evaluates the expression for a row.
    ///
    /// # Errors
    /// A message that describes why the evaluation failed.
    pub(crate) fn evaluate<'a>(&'a self, row: &'a [Value<'_>]) -> Outcome<'a> {
        match self {
            Expression::Constant(value) => Ok(value.borrowed()),
            Expression::Column(index) => Ok(row.get(*index).map_or(Value::Null, Value::borrowed)),
            Expression::Call {
                operation: operation @ (Operation::And | Operation::Or), arguments, ..
            } => {
                // Short-circuit, so that `x <> 0 AND 1 / x > 2` cannot fail.
                let decides = *operation == Operation::Or;
                let mut result = Value::Boolean(!decides);
                for argument in arguments {
                    match argument.evaluate(row)? {
                        Value::Boolean(value) if value == decides => return Ok(Value::Boolean(decides)),
                        Value::Boolean(_) => {}
                        Value::Null => result = Value::Null,
                        other => return Err(other.type_error("a BOOLEAN")),
                    }
                }
                Ok(result)
            }
            Expression::Call { operation: Operation::OrNull, arguments, .. } => {
                let value = arguments.first().and_then(|argument| argument.evaluate(row).ok());
                Ok(value.unwrap_or(Value::Null))
            }
            Expression::Call { operation, arguments, .. } => match (operation, &arguments[..]) {
                (Operation::Compare(comparison), [left, right]) => {
                    Expression::binary(left, right, row, |left, right| {
                        comparison.holds(left, right).map(Value::Boolean)
                    })
                }
                (Operation::Arithmetic(arithmetic), [left, right]) => {
                    Expression::binary(left, right, row, |left, right| arithmetic.apply(left, right))
                }
                _ => Expression::call(*operation, arguments, row),
            },
        }
    }

    /// Whether the expression is TRUE for a row. The commonest condition, a comparison of columns and constants, builds no value.
    #[inline]
    pub(crate) fn holds(&self, row: &[Value<'_>]) -> Result<bool, String> {
        if let Expression::Call { operation: Operation::Compare(comparison), arguments, .. } = self
            && let [left, right] = &arguments[..]
            && let (Some(left), Some(right)) = (left.stored(row), right.stored(row))
        {
            return match (left, right) {
                (Value::Null, _) | (_, Value::Null) => Ok(false),
                _ => comparison.holds(left, right),
            };
        }
        Ok(matches!(self.evaluate(row)?, Value::Boolean(true)))
    }

    /// The value of a column or a constant, which needs no evaluation.
    #[inline]
    pub(crate) fn stored<'a, 'v: 'a>(&'a self, row: &'a [Value<'v>]) -> Option<&'a Value<'a>> {
        match self {
            Expression::Constant(value) => Some(value),
            Expression::Column(index) => row.get(*index),
            Expression::Call { .. } => None,
        }
    }

    /// Evaluates a binary operator, which is NULL if either operand is. Columns and constants are not copied.
    #[inline]
    fn binary<'a>(
        left: &Expression,
        right: &Expression,
        row: &[Value<'_>],
        apply: impl FnOnce(&Value<'_>, &Value<'_>) -> Outcome<'a>,
    ) -> Outcome<'a> {
        let (computed_left, computed_right);
        let left = match left.stored(row) {
            Some(value) => value,
            None => {
                computed_left = left.evaluate(row)?;
                &computed_left
            }
        };
        let right = match right.stored(row) {
            Some(value) => value,
            None => {
                computed_right = right.evaluate(row)?;
                &computed_right
            }
        };
        match (left, right) {
            (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
            _ => apply(left, right),
        }
    }

    fn call<'a>(operation: Operation, arguments: &'a [Expression], row: &'a [Value<'_>]) -> Outcome<'a> {
        let (mut values, mut bytes) = (SmallVec::<[Value<'a>; 4]>::with_capacity(arguments.len()), 0);
        for argument in arguments {
            let value = argument.evaluate(row)?;
            // Columns and constants are borrowed, so only computed values count.
            if matches!(argument, Expression::Call { .. }) {
                bytes += value.text_bytes();
            }
            if bytes > MAX_BYTES {
                return Err(TOO_LONG.into());
            }
            values.push(value);
        }
        operation.apply(&values)
    }

    /// Folds constant subexpressions. A subexpression that fails is kept, and fails for each row that evaluates it.
    pub(crate) fn folded(self) -> Expression {
        let Expression::Call { operation, arguments, depth } = self else { return self };
        let arguments: Vec<Expression> = arguments.into_iter().map(Expression::folded).collect();
        let is_constant = arguments.iter().all(|argument| matches!(argument, Expression::Constant(_)));
        let call = Expression::Call { operation, arguments, depth };
        let value = is_constant.then(|| call.evaluate(&[]).ok()).flatten();
        let value = value.filter(|value| value.text_bytes() <= MAX_FOLDED_BYTES).map(Value::into_owned);
        value.map_or(call, Expression::Constant)
    }

    /// Marks the columns that the expression references.
    pub(crate) fn mark(&self, columns: &mut [bool]) {
        match self {
            Expression::Constant(_) => {}
            Expression::Column(column) => columns[*column] = true,
            Expression::Call { arguments, .. } => {
                arguments.iter().for_each(|argument| argument.mark(columns));
            }
        }
    }
}

impl Operation {
    /// Applies the operation to values. [`Expression::evaluate`] handles comparisons and arithmetic itself.
    fn apply<'a>(&self, arguments: &[Value<'a>]) -> Outcome<'a> {
        if let Operation::IsNull = self {
            return Ok(Value::Boolean(matches!(arguments, [Value::Null])));
        }
        let takes_null = matches!(self, Operation::Function(Function { takes_null: true, .. }));
        if !takes_null && arguments.contains(&Value::Null) {
            return Ok(Value::Null);
        }
        let result = match (self, arguments) {
            (Operation::Not, [Value::Boolean(value)]) => Ok(Value::Boolean(!value)),
            (Operation::Not, [other]) => Err(other.type_error("a BOOLEAN")),
            (Operation::Cast(target), [value]) => target.cast(value),
            (Operation::Function(function), arguments) => {
                (function.run)(arguments).map_err(|error| format!("{}: {error}", function.name))
            }
            (Operation::OrNull, [value]) => Ok(value.clone()),
            (Operation::Aggregate(_), _) => Err("an aggregate needs a group".into()),
            // The parser has already checked the argument count.
            _ => Err("wrong number of arguments".into()),
        };
        match &result {
            // Nested calls can escape each other's quotes, which doubles the size at every level.
            Ok(Value::Text(text) | Value::Json(text)) if text.len() > MAX_BYTES => Err(TOO_LONG.into()),
            _ => result,
        }
    }
}

impl Comparison {
    fn holds(self, left: &Value<'_>, right: &Value<'_>) -> Result<bool, String> {
        Ok(match self {
            Comparison::Equal => left.is(right)?,
            Comparison::NotEqual => !left.is(right)?,
            Comparison::Less => left.order(right)?.is_lt(),
            Comparison::LessOrEqual => left.order(right)?.is_le(),
            Comparison::Greater => left.order(right)?.is_gt(),
            Comparison::GreaterOrEqual => left.order(right)?.is_ge(),
        })
    }
}

impl Arithmetic {
    fn apply<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        Ok(match (left, right) {
            (Value::Integer(_) | Value::Float(_), Value::Integer(_) | Value::Float(_)) => {
                return self.of_numbers(left, right);
            }
            (Value::Interval(interval), Value::Timestamp(_) | Value::Date(_)) if self == Arithmetic::Add => {
                return self.apply(right, &Value::Interval(*interval));
            }
            (Value::Date(date), Value::Interval(_)) => {
                return self.apply(&Value::Timestamp(date.and_time(NaiveTime::MIN).and_utc()), right);
            }
            (Value::Timestamp(time), Value::Interval(interval)) => {
                let interval = match self {
                    Arithmetic::Add => Some(*interval),
                    Arithmetic::Subtract => interval.negative(),
                    _ => return Err(right.type_error("a number")),
                };
                let later = interval.and_then(|interval| after(*time, interval));
                Value::Timestamp(later.ok_or("there is no such time")?)
            }
            (Value::Integer(_) | Value::Float(_), other) | (other, _) => {
                return Err(other.type_error("a number"));
            }
        })
    }

    /// Whole numbers are exact within 64 bits regardless of their type, because one source may send both `7` and `7.5`. So `7 /
    /// 2` is 3.5, and a sum that overflows an INTEGER is a FLOAT.
    fn of_numbers<'a>(self, left: &Value<'_>, right: &Value<'_>) -> Outcome<'a> {
        if let (Some(left), Some(right)) = (left.as_integer(), right.as_integer())
            && let Some(result) = self.of_integers(left, right)
        {
            return Ok(Value::Integer(result));
        }
        Ok(Value::Float(self.of_floats(functions::number(left)?, functions::number(right)?)?))
    }

    /// Returns `None` if the result is not an INTEGER.
    fn of_integers(self, left: i64, right: i64) -> Option<i64> {
        match self {
            Arithmetic::Add => left.checked_add(right),
            Arithmetic::Subtract => left.checked_sub(right),
            Arithmetic::Multiply => left.checked_mul(right),
            Arithmetic::Divide => None,
            Arithmetic::Remainder => left.checked_rem(right),
        }
    }

    fn of_floats(self, left: f64, right: f64) -> Result<f64, &'static str> {
        let result = match self {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide | Arithmetic::Remainder if right == 0.0 => return Err("division by zero"),
            Arithmetic::Divide => left / right,
            Arithmetic::Remainder => left % right,
        };
        finite(result).ok_or("the result is too large")
    }
}

fn after(time: DateTime<Utc>, interval: Interval) -> Option<DateTime<Utc>> {
    let (months, days) = (interval.months.unsigned_abs(), interval.days.unsigned_abs());
    let time = match interval.months {
        0.. => time.checked_add_months(Months::new(months)),
        _ => time.checked_sub_months(Months::new(months)),
    }?;
    let time = match interval.days {
        0.. => time.checked_add_days(Days::new(days.into())),
        _ => time.checked_sub_days(Days::new(days.into())),
    }?;
    time.checked_add_signed(TimeDelta::microseconds(interval.micros))
}
