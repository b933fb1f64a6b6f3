//! Placeholders for subqueries within expressions. [`Select::subqueries`](super::ast::Select::subqueries) has the
//! queries.

use super::source::position;
use sqlparser::ast::{BinaryOperator, Expr, InTarget, UnaryOperator, Value, ValueWithSpan};

pub(super) const VALUE: &str = "(SELECT)";
pub(super) const ARRAY: &str = "ARRAY (SELECT)";
pub(super) const EXISTS: &str = "EXISTS (SELECT)";

/// `[NOT] EXISTS (…)` or `value [NOT] IN (…)`.
#[derive(Debug)]
pub(crate) struct Test<'e> {
    /// The position of the subquery.
    pub(crate) at: usize,
    /// The operand of `IN`.
    pub(crate) value: Option<&'e Expr>,
    pub(crate) is_negated: bool,
}

fn placeholder(expr: &Expr, kind: &str) -> Option<usize> {
    match expr {
        Expr::Value(ValueWithSpan { value: Value::Placeholder(name), span }) if name == kind => {
            position(*span)
        }
        _ => None,
    }
}

/// Returns the position of the subquery if the expression is one that gives a value.
pub(crate) fn scalar(expr: &Expr) -> Option<usize> {
    placeholder(expr, VALUE)
}

/// Returns the position of the subquery if the expression is `ARRAY(SELECT …)`.
pub(crate) fn array(expr: &Expr) -> Option<usize> {
    placeholder(expr, ARRAY)
}

/// Returns the test if the expression is one.
pub(crate) fn test(expr: &Expr) -> Option<Test<'_>> {
    match expr {
        Expr::Nested(inner) => test(inner),
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => {
            test(expr).map(|test| Test { is_negated: !test.is_negated, ..test })
        }
        Expr::In { expr, target: InTarget::List(list), negated, .. } if list.len() == 1 => {
            Some(Test { at: scalar(&list[0])?, value: Some(expr), is_negated: *negated })
        }
        _ => Some(Test { at: placeholder(expr, EXISTS)?, value: None, is_negated: false }),
    }
}

/// Splits a condition at `AND`.
pub(crate) fn conjuncts(condition: &Expr) -> Vec<&Expr> {
    let mut found = Vec::new();
    let mut rest = vec![condition];
    while let Some(expr) = rest.pop() {
        match expr {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => rest.extend([&**right, &**left]),
            Expr::Nested(inner) => rest.push(inner),
            other => found.push(other),
        }
    }
    found
}
