//! Evaluates an expression for one row, and folds its constant parts.

use super::function_entry::{MAX_BYTES, Outcome, TOO_LONG};
use super::tree::{Expression, Operation};
use crate::values::Value;
use chrono::{DateTime, SubsecRound as _, Utc};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use smallvec::SmallVec;

/// A larger constant is not folded, so that a short statement cannot hold much memory.
const MAX_FOLDED_BYTES: usize = 64 << 10;

impl Expression {
    /// Evaluates the expression for a row.
    ///
    /// # Errors
    /// A message that describes why the evaluation failed.
    pub(crate) fn evaluate<'a>(&'a self, row: &'a [Value<'_>]) -> Outcome<'a> {
        let (operation, arguments) = match self {
            Expression::Constant(value) => return Ok(value.borrowed()),
            Expression::Column(index) => return Ok(row.get(*index).map_or(Value::Null, Value::borrowed)),
            Expression::Call { operation, arguments, .. } => (operation, arguments.as_slice()),
        };
        match (operation, arguments) {
            (Operation::Compare(comparison), [left, right]) => {
                Expression::binary(left, right, row, |left, right| {
                    comparison.holds(left, right).map(Value::Boolean)
                })
            }
            (Operation::Arithmetic(arithmetic), [left, right]) => {
                Expression::binary(left, right, row, |left, right| arithmetic.apply(left, right))
            }
            (Operation::IntegerArithmetic(arithmetic, width), [left, right]) => {
                Expression::binary(left, right, row, |left, right| {
                    arithmetic.apply_to_integers(*width, left, right)
                })
            }
            (Operation::DecimalArithmetic(arithmetic), [left, right]) => {
                Expression::binary(left, right, row, |left, right| arithmetic.apply_to_decimals(left, right))
            }
            (Operation::FloatArithmetic(arithmetic), [left, right]) => {
                Expression::binary(left, right, row, |left, right| arithmetic.apply_to_floats(left, right))
            }
            (Operation::And, _) => decide(false, arguments.iter().map(|argument| argument.truth(row))),
            (Operation::Or, _) => decide(true, arguments.iter().map(|argument| argument.truth(row))),
            (Operation::OrNull, [argument]) => Ok(argument.evaluate(row).unwrap_or(Value::Null)),
            (Operation::Case, _) => {
                Expression::case(arguments, row, |when| Ok(when.truth(row)? == Some(true)))
            }
            (Operation::CaseOf, [operand, branches @ ..]) => Expression::case_of(operand, branches, row),
            (Operation::Coalesce | Operation::StrictCoalesce, [others @ .., last]) => {
                let catches = matches!(operation, Operation::Coalesce);
                let mut outcomes = others.iter().map(|argument| argument.evaluate(row));
                let first = outcomes.find(|outcome| match outcome {
                    Ok(value) => !value.is_null(),
                    Err(why) => !catches || why.state == Some(SqlState::CardinalityViolation),
                });
                first.unwrap_or_else(|| last.evaluate(row))
            }
            _ => Expression::strict(operation, arguments, row),
        }
    }

    /// Evaluates a condition. `None` stands for NULL.
    #[inline]
    fn truth(&self, row: &[Value<'_>]) -> Result<Option<bool>, Fault> {
        if let Some(truth) = self.compare_stored(row) {
            return truth;
        }
        match self.evaluate(row)? {
            Value::Boolean(value) => Ok(Some(value)),
            Value::Null => Ok(None),
            other => Err(other.type_error("a BOOLEAN")),
        }
    }

    /// Evaluates only the value of the first branch that matches.
    fn case<'a>(
        branches: &'a [Expression],
        row: &'a [Value<'_>],
        matches: impl Fn(&Expression) -> Result<bool, Fault>,
    ) -> Outcome<'a> {
        let (pairs, otherwise) = branches.as_chunks();
        for [when, then] in pairs {
            if matches(when)? {
                return then.evaluate(row);
            }
        }
        otherwise.first().map_or(Ok(Value::Null), |otherwise| otherwise.evaluate(row))
    }

    fn case_of<'a>(operand: &Expression, branches: &'a [Expression], row: &'a [Value<'_>]) -> Outcome<'a> {
        let operand = operand.evaluate(row)?;
        Expression::case(branches, row, |when| {
            let candidate = when.evaluate(row)?;
            Ok(!operand.is_null() && !candidate.is_null() && operand.is(&candidate)?)
        })
    }

    /// Whether the expression is TRUE for a row.
    #[inline]
    pub(crate) fn holds(&self, row: &[Value<'_>]) -> Result<bool, Fault> {
        // One false operand decides an `AND`, even if another one fails.
        if let Expression::Call { operation: Operation::And, arguments, .. } = self
            && arguments.iter().map_while(|argument| argument.compare_integers(row)).any(|holds| !holds)
        {
            return Ok(false);
        }
        match self.compare_stored(row) {
            Some(truth) => Ok(truth? == Some(true)),
            None => Ok(matches!(self.evaluate(row)?, Value::Boolean(true))),
        }
    }

    /// Evaluates a comparison of columns and constants, if both are integers. That cannot fail.
    #[inline(always)]
    fn compare_integers(&self, row: &[Value<'_>]) -> Option<bool> {
        let Expression::Call { operation: Operation::Compare(comparison), arguments, .. } = self else {
            return None;
        };
        let [left, right] = &arguments[..] else { return None };
        match (left.stored(row)?, right.stored(row)?) {
            (Value::Integer(left), Value::Integer(right)) => Some(comparison.accepts(left.cmp(right))),
            _ => None,
        }
    }

    /// Evaluates the commonest condition, a comparison of columns and constants, without building a value.
    #[inline(always)]
    fn compare_stored(&self, row: &[Value<'_>]) -> Option<Result<Option<bool>, Fault>> {
        let Expression::Call { operation: Operation::Compare(comparison), arguments, .. } = self else {
            return None;
        };
        let [left, right] = &arguments[..] else { return None };
        Some(match (left.stored(row)?, right.stored(row)?) {
            (Value::Null, _) | (_, Value::Null) => Ok(None),
            (Value::Integer(left), Value::Integer(right)) => Ok(Some(comparison.accepts(left.cmp(right)))),
            (left, right) => comparison.holds(left, right).map(Some),
        })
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

    fn strict<'a>(operation: &Operation, arguments: &'a [Expression], row: &'a [Value<'_>]) -> Outcome<'a> {
        let mut values = SmallVec::<[Value<'a>; 4]>::with_capacity(arguments.len());
        let mut bytes = 0;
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

    /// Folds constant subexpressions and compiles constant patterns. A subexpression that fails is kept, and fails for
    /// each row that evaluates it.
    pub(crate) fn folded(self) -> Expression {
        self.fold(None)
    }

    /// Replaces `NOW()`, and folds the expression.
    pub(crate) fn at(self, now: DateTime<Utc>) -> Expression {
        self.fold(Some(now.trunc_subsecs(6)))
    }

    fn fold(self, now: Option<DateTime<Utc>>) -> Expression {
        let Expression::Call { operation, arguments, depth } = self else { return self };
        if let (Operation::Now, Some(now)) = (&operation, now) {
            return Expression::Constant(Value::Timestamp(now));
        }
        let arguments: Vec<Expression> = arguments.into_iter().map(|argument| argument.fold(now)).collect();
        let is_constant = operation.is_pure()
            && arguments.iter().all(|argument| matches!(argument, Expression::Constant(_)));
        let operation = operation.compile(&arguments).and_then(Result::ok).unwrap_or(operation);
        let call = Expression::Call { operation, arguments, depth };
        let value = is_constant.then(|| call.evaluate(&[]).ok()).flatten();
        let value = value.filter(|value| value.text_bytes() <= MAX_FOLDED_BYTES).map(Value::into_owned);
        value.map_or(call, Expression::Constant)
    }
}

/// Combines conditions with `OR` if `decisive` is true, and with `AND` otherwise. `None` stands for NULL.
///
/// A decisive condition wins over one that fails, so the result does not depend on their order.
#[inline]
pub(crate) fn decide<'a>(
    decisive: bool,
    conditions: impl IntoIterator<Item = Result<Option<bool>, Fault>>,
) -> Outcome<'a> {
    let mut has_null = false;
    let mut failure = None;
    for condition in conditions {
        match condition {
            Ok(Some(value)) if value == decisive => return Ok(Value::Boolean(decisive)),
            Ok(value) => has_null |= value.is_none(),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(if has_null { Value::Null } else { Value::Boolean(!decisive) }), Err)
}

impl Operation {
    /// Applies an operation that needs the values of all its arguments.
    fn apply<'a>(&self, arguments: &[Value<'a>]) -> Outcome<'a> {
        if let Operation::IsNull = self {
            return Ok(Value::Boolean(matches!(arguments, [Value::Null])));
        }
        let takes_null = self.function().is_some_and(|function| function.takes_null);
        if !takes_null && arguments.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        let result = match (self, arguments) {
            (Operation::Not, [Value::Boolean(value)]) => Ok(Value::Boolean(!value)),
            (Operation::Not, [other]) => Err(other.type_error("a BOOLEAN")),
            (Operation::Cast(target), [value]) => target.cast(value),
            (Operation::Function(function), arguments) => {
                function.run(arguments).map_err(|error| error.about(function.name))
            }
            (Operation::Compiled(compiled), arguments) => {
                (compiled.kernel)(arguments).map_err(|error| error.about(compiled.function.name))
            }
            (Operation::Now, _) => Ok(Value::Timestamp(Utc::now().trunc_subsecs(6))),
            (Operation::Aggregate(_), _) => Err("an aggregate needs a group".into()),
            // The binder has already checked the argument count.
            _ => Err("wrong number of arguments".into()),
        };
        match &result {
            // Nested calls can escape each other's quotes, which doubles the size at every level.
            Ok(value) if value.text_bytes() > MAX_BYTES => Err(TOO_LONG.into()),
            _ => result,
        }
    }
}
