//! Reads a string literal as JSON beside a JSON operand, as PostgreSQL does.
//!
//! A literal that is not valid JSON stays a string, so `doc->'name' || '!'` is text. Stored identities keep the literal
//! as written.

use super::bound::Bound;
use super::coercion::{array_of, is_untyped};
use super::scope::Binder;
use crate::expressions::functions::{
    CONCAT_OPERATOR, JSON_CONCAT, JSON_CONCAT_LITERAL, LITERAL_AS_JSON, LITERAL_CONCAT_JSON, jsonb,
};
use crate::expressions::{Expression, Operation};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use sqlparser::ast::{self, BinaryOperator, Expr};

pub(super) fn without_parentheses(expr: &Expr) -> &Expr {
    if let Expr::Nested(inner) = expr { without_parentheses(inner) } else { expr }
}

pub(super) fn string_literal(expr: &Expr) -> Option<&str> {
    let Expr::Value(literal) = without_parentheses(expr) else { return None };
    let ast::Value::SingleQuotedString(text) = &literal.value else { return None };
    Some(text)
}

/// The value of a string literal that is valid JSON.
pub(super) fn json_literal(expr: &Expr) -> Option<Value<'static>> {
    Value::of_any_json(string_literal(expr)?)
}

/// The value of a string literal or a string parameter that is valid JSON.
fn untyped_json(operand: &Bound) -> Option<Value<'static>> {
    match &operand.expression {
        Expression::Constant(Value::Text(text)) if is_untyped(operand) => Value::of_any_json(text),
        _ => None,
    }
}

fn replace(literal: &mut Bound, value: Value<'static>) {
    let arguments = vec![literal.expression.clone(), Expression::Constant(value)];
    if let Some(expression) = Expression::call(Operation::Function(&LITERAL_AS_JSON), arguments) {
        *literal = Bound { expression, types: Scalar::Json.types() };
    }
}

/// Finds a literal in a chain of `||` that begins like an object with fields or an array, but is not valid JSON.
pub(super) fn malformed_literal(expression: &Expression) -> Option<&str> {
    let Expression::Call { operation, arguments, .. } = expression else { return None };
    operation.function().filter(|function| **function == CONCAT_OPERATOR)?;
    arguments.iter().find_map(|argument| match argument {
        Expression::Constant(Value::Text(text)) => {
            let rest = text.trim_start().strip_prefix(['{', '['])?;
            (rest.contains([':', ',', '"']) && Value::of_any_json(text).is_none()).then_some(&**text)
        }
        _ => malformed_literal(argument),
    })
}

impl Binder<'_> {
    /// Whether an operand has PostgreSQL's type `JSONB`. A field after a dot is a SQL value instead.
    pub(super) fn is_declared_json(&self, expr: &Expr, bound: &Bound) -> bool {
        let is_part = matches!(
            without_parentheses(expr),
            Expr::BinaryOp { op: BinaryOperator::Arrow | BinaryOperator::HashArrow, .. }
        );
        let is_subscript = || {
            matches!(&bound.expression, Expression::Call { operation: Operation::Function(function), .. } if std::ptr::eq(*function, &jsonb::PARTS[0]))
                && matches!(without_parentheses(expr), Expr::CompoundFieldAccess { .. })
                && !self.has_undeclared_sources
                && self.corrects()
        };
        (is_part || bound.types.declared() == Some(Scalar::Json.into()) || is_subscript())
            && self.is_declared(&bound.expression)
    }

    /// Whether an operand is a JSON column or is computed from one, also in a subquery or a view.
    pub(super) fn may_be_document(&self, operand: &Bound) -> bool {
        operand.types.may_be(Type::Json)
            && array_of(operand.types).is_none()
            && !is_untyped(operand)
            && self.is_declared(&operand.expression)
    }

    /// Reads the literals among the alternatives of `COALESCE`, `CASE` and the like, if one of them is `JSONB`.
    pub(super) fn read_json_literals(&self, alternatives: Vec<(&Expr, &mut Bound)>) {
        if !alternatives.iter().any(|(expr, bound)| self.is_declared_json(expr, bound)) {
            return;
        }
        let has_common_type = alternatives
            .iter()
            .all(|(_, bound)| is_untyped(bound) || ColumnType::of_types(bound.types).is_some());
        for (expr, bound) in alternatives {
            if let Some(literal) = self.jsonb_literal(expr) {
                *bound = literal;
                continue;
            }
            match json_literal(expr) {
                // The conversion to the common type reads these.
                Some(Value::Json(_) | Value::Text(_)) if has_common_type => {}
                Some(value) => replace(bound, value),
                None => {}
            }
        }
    }

    /// Reads the strings that are objects or arrays, among values that have no common type because one is part of a
    /// document.
    pub(super) fn read_documents(&self, values: &mut [Bound]) {
        if values.iter().any(|value| self.may_be_document(value)) {
            for value in values {
                if let Some(document @ Value::Json(_)) = untyped_json(value) {
                    replace(value, document);
                }
            }
        }
    }

    /// The operation and the result types of a `||` whose operands are both JSON.
    pub(super) fn json_concatenation(&self, operands: &[Bound]) -> Option<(Operation, Types)> {
        let [left, right] = operands else { return None };
        let (function, literal, other) = match (untyped_json(left), untyped_json(right)) {
            (Some(literal), None) => (&LITERAL_CONCAT_JSON, literal, right),
            (None, Some(literal)) => (&JSON_CONCAT_LITERAL, literal, left),
            _ => {
                return (self.may_be_document(left) && self.may_be_document(right))
                    .then_some((Operation::Function(&JSON_CONCAT), JSON_CONCAT.returns));
            }
        };
        // Without declared columns, only a cast or a constructor says that a value is JSON.
        let is_explicit = match &other.expression {
            _ if array_of(other.types).is_some() => false,
            Expression::Call { operation: Operation::Cast(target), .. } => target.to == Type::Json,
            _ => ColumnType::of_types(other.types) == Some(Scalar::Json.into()),
        };
        let types = match literal {
            Value::Json(_) if is_explicit || self.may_be_document(other) => Scalar::Json.types(),
            _ if self.may_be_document(other) => function.returns,
            _ => return None,
        };
        Some((Operation::Function(function), types))
    }
}
