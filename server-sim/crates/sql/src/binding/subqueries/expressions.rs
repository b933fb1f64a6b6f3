//! Builds and searches expressions whose types are already checked.

use crate::expressions::{Comparison, Expression, Operation};
use crate::values::Value;

pub(super) const NULL: Expression = Expression::Constant(Value::Null);
pub(super) const TRUE: Expression = Expression::Constant(Value::Boolean(true));
pub(super) const FALSE: Expression = Expression::Constant(Value::Boolean(false));
pub(super) const ZERO: Expression = Expression::Constant(Value::Integer(0));

/// Builds a call of any height. The rewriter checks the height of its results.
pub(super) fn call(operation: Operation, arguments: impl Into<Vec<Expression>>) -> Expression {
    let arguments = arguments.into();
    let depth = 1 + arguments.iter().map(Expression::depth).max().unwrap_or(0);
    Expression::Call { operation, arguments, depth }
}

pub(super) fn compare(left: Expression, comparison: Comparison, right: Expression) -> Expression {
    call(Operation::Compare(comparison), [left, right])
}

pub(super) fn is_null(value: Expression) -> Expression {
    call(Operation::IsNull, [value])
}

pub(super) fn arguments(expression: &Expression) -> &[Expression] {
    match expression {
        Expression::Call { arguments, .. } => arguments,
        _ => &[],
    }
}

/// Visits every part of an expression, arguments first.
pub(super) fn visit<'e>(expression: &'e Expression, each: &mut impl FnMut(&'e Expression)) {
    arguments(expression).iter().for_each(|argument| visit(argument, each));
    each(expression);
}

/// The number of parts that pass a test.
pub(super) fn count(expression: &Expression, test: impl Fn(&Expression) -> bool) -> usize {
    let mut count = 0;
    visit(expression, &mut |part| count += usize::from(test(part)));
    count
}

/// Replaces the outermost parts for which `with` returns an expression.
pub(super) fn replace(expression: &mut Expression, with: &mut impl FnMut(&Expression) -> Option<Expression>) {
    if let Some(new) = with(expression) {
        *expression = new;
    } else if let Expression::Call { arguments, depth, .. } = expression {
        arguments.iter_mut().for_each(|argument| replace(argument, with));
        *depth = 1 + arguments.iter().map(Expression::depth).max().unwrap_or(0);
    }
}

/// Returns a copy in which each column is the expression with its index.
pub(super) fn over(expression: &Expression, columns: &[Expression]) -> Expression {
    let mut copy = expression.clone();
    replace(&mut copy, &mut |part| match part {
        Expression::Column(column) => columns.get(*column).cloned(),
        _ => None,
    });
    copy
}

/// Whether an expression can have different values for the same row. Placeholders count as such.
pub(super) fn is_volatile(expression: &Expression) -> bool {
    let is_volatile = |part: &Expression| matches!(part, Expression::Call { operation, .. } if operation.function().is_some_and(|function| function.is_volatile));
    expression.uses_now() || count(expression, is_volatile) > 0
}

/// Whether an expression is NULL whenever all of these columns are.
pub(super) fn needs_any(expression: &Expression, columns: &[Expression]) -> bool {
    match expression {
        Expression::Call { operation, arguments, .. } => {
            let passes_null = match operation {
                Operation::Compare(_)
                | Operation::Arithmetic(_)
                | Operation::DecimalArithmetic(_)
                | Operation::FloatArithmetic(_)
                | Operation::Cast(_)
                | Operation::Not => true,
                other => other.function().is_some_and(|function| !function.takes_null),
            };
            passes_null && arguments.iter().any(|argument| needs_any(argument, columns))
        }
        other => columns.contains(other),
    }
}
