//! Corrects two wrong results of release 0.6 Joins in statements without declared columns.
//!
//! Arithmetic on number literals is exact, and a string that is a timestamp compares with a timestamp literal as a
//! time. Both corrections are calls around the released expression, so the identities of stored aggregates and keys
//! stay the same.

use super::bound::Bound;
use super::scope::Binder;
use crate::expressions::adapted::corrected_parts;
use crate::expressions::functions::{CORRECTED, DATE_BYTES, LONG_TEXT_AS_TIME, TEXT_AS_TIME, iso_timestamp};
use crate::expressions::{Expression, MAX_LEVELS, Operation};
use crate::values::decimal::{Decimal, DecimalArithmetic as _};
use crate::values::number::to_float;
use crate::values::{Types, Value};
use hstream_query::engine::SqlError;
use sqlparser::ast::{self, BinaryOperator, Expr, UnaryOperator};

type Outcome = Result<Bound, SqlError>;

impl Binder<'_> {
    /// Builds a call that has no declared operand.
    pub(super) fn corrected_call(&self, at: usize, operation: Operation, arguments: Vec<Bound>) -> Outcome {
        let arguments = self.compared_as_times(at, &operation, arguments)?;
        let is_corrected = arguments.iter().any(|argument| corrected_parts(&argument.expression).is_some());
        if is_corrected && let Some(parts) = arguments.iter().map(parts).collect::<Option<Vec<_>>>() {
            let [released, exact] = [0, 1].map(|side| {
                let arguments = parts.iter().map(|part| Bound::constant(part[side].clone())).collect();
                self.plain_call(at, operation.clone(), arguments).map(|call| call.expression)
            });
            match (released, exact) {
                (Ok(Expression::Constant(released)), Ok(Expression::Constant(exact))) => {
                    return Ok(corrected(released, exact));
                }
                (Err(error), Err(_)) => return Err(error),
                _ => {}
            }
        }
        self.plain_call(at, operation, arguments)
    }

    /// Replaces the value of an operator on number literals with the float that is nearest to its exact result.
    pub(super) fn with_exact_value(&self, expr: &Expr, bound: Bound) -> Bound {
        if self.rules.exact_literals
            && !self.follows_postgres()
            && let Some([released, Value::Float(_)]) = parts(&bound)
            && let Some(exact) = exact_number(expr)
        {
            return corrected(released.clone(), Value::Float(to_float(exact)));
        }
        bound
    }

    /// If a field is compared with literals that are all timestamps, reads its strings as times.
    pub(super) fn compared_as_times(
        &self,
        at: usize,
        operation: &Operation,
        mut operands: Vec<Bound>,
    ) -> Result<Vec<Bound>, SqlError> {
        let name = operation.function().map(|function| function.name);
        let subject = match (operation, &operands[..]) {
            (Operation::Compare(_), [first, _]) => {
                usize::from(matches!(first.expression, Expression::Constant(_)))
            }
            (_, [_, _, ..])
                if matches!(name, Some("BETWEEN" | "BETWEEN SYMMETRIC" | "IN" | "IS DISTINCT FROM")) =>
            {
                0
            }
            _ => return Ok(operands),
        };
        let mut literals = 0;
        let mut has_hours = false;
        for (_, other) in operands.iter().enumerate().filter(|(index, _)| *index != subject) {
            match &other.expression {
                Expression::Constant(Value::Text(text)) if iso_timestamp(text).is_some() => {
                    (literals, has_hours) = (literals + 1, has_hours || text.len() > DATE_BYTES);
                }
                Expression::Constant(Value::Text(_)) => return Ok(operands),
                _ => {}
            }
        }
        if literals > 0 && self.may_be_stored_time(&operands[subject]) {
            let function = if has_hours { &TEXT_AS_TIME } else { &LONG_TEXT_AS_TIME };
            operands[subject] =
                self.plain_call(at, Operation::Function(function), vec![operands[subject].clone()])?;
        }
        Ok(operands)
    }

    /// Whether an operand passes on a stored value of unknown type. The result of a string function compares as text.
    fn may_be_stored_time(&self, operand: &Bound) -> bool {
        match &operand.expression {
            Expression::Constant(_) => false,
            // A stored query must stay within the limit.
            expression if expression.depth() + self.levels + 1 >= MAX_LEVELS => false,
            Expression::Call { operation: Operation::Function(function), .. }
                if matches!(
                    function.name,
                    "->>" | "->>$" | "#>>" | "JSON_VALUE" | "JSON_EXTRACT_PATH_TEXT"
                ) =>
            {
                !self.is_declared(&operand.expression)
            }
            _ => operand.types == Types::ANY,
        }
    }
}

/// The released and the exact value of a constant.
fn parts(bound: &Bound) -> Option<[&Value<'static>; 2]> {
    match &bound.expression {
        Expression::Constant(value) => Some([value, value]),
        other => corrected_parts(other),
    }
}

fn corrected(released: Value<'static>, exact: Value<'static>) -> Bound {
    if released == exact {
        return Bound::constant(released);
    }
    let [released, exact] = [released, exact].map(Bound::constant);
    let types = released.types.or(exact.types);
    let arguments = vec![released.expression, exact.expression];
    Bound {
        expression: Expression::Call { operation: Operation::Function(&CORRECTED), arguments, depth: 0 },
        types,
    }
}

/// The value of number literals and their operators. The expression has been bound, which limits its depth.
fn exact_number(expr: &Expr) -> Option<Decimal> {
    match expr {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
            Decimal::parse(digits).filter(|number| number.is_narrow())
        }
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => exact_number(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            Decimal::from(0_i64).checked_sub(exact_number(expr)?)
        }
        Expr::BinaryOp { left, op, right } => {
            let apply = match op {
                BinaryOperator::Plus => Decimal::checked_add,
                BinaryOperator::Minus => Decimal::checked_sub,
                BinaryOperator::Multiply => Decimal::checked_mul,
                BinaryOperator::Divide => exact_quotient,
                BinaryOperator::Modulo => Decimal::checked_rem,
                _ => return None,
            };
            apply(exact_number(left)?, exact_number(right)?)
        }
        _ => None,
    }
}

fn exact_quotient(dividend: Decimal, divisor: Decimal) -> Option<Decimal> {
    dividend.checked_div(divisor).filter(|quotient| quotient.checked_mul(divisor) == Some(dividend))
}
