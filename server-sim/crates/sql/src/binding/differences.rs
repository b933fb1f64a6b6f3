//! Warns where a documented difference from PostgreSQL changes a result although the statement follows PostgreSQL's
//! rules.
//!
//! Each warning names a spelling that has none. `surprises` has the warnings for statements without declared columns.

use super::bound::Bound;
use super::coercion::scalar_of;
use super::revisions::constant_text;
use super::scope::Binder;
use super::session_json::selects_null;
use crate::expressions::{Expression, Operation, aggregates};
use crate::logical::select::Item;
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};

const WIDE_REAL: &str = "a REAL is computed with 64 bits from its printed digits, so the digits after the sixth can differ: use DOUBLE PRECISION";

const NULL_PART: &str = "-> and #> give NULL for JSON's null here, so IS NULL is also true for it: use ->> or #>> to accept that, or ? to test for a missing key";

fn is_json_part(value: &Bound) -> bool {
    let Expression::Call { operation, .. } = &value.expression else { return false };
    operation.function().is_some_and(|function| matches!(function.name, "->" | "#>"))
}

impl Binder<'_> {
    pub(super) fn note_difference(&self, operation: &Operation, of: &[Bound]) {
        let name = operation.function().map_or("", |function| function.name);
        if matches!(operation, Operation::Compare(_)) || matches!(name, "IN" | "IS DISTINCT FROM") {
            self.note_boolean_text(of);
        }
        if !self.rules.strict {
            return;
        }
        let has = |kind| of.iter().any(|one| one.types.only() == Some(kind));
        let is_scalar_json = |one: &Bound| {
            scalar_of(one.types) == Some(Scalar::Json)
                && matches!(&one.expression, Expression::Constant(value) if !matches!(value, Value::Json(_) | Value::Null))
        };
        match (operation, name, of) {
            (_, "POWER" | "SQRT" | "EXP" | "LN" | "LOG" | "LOG10", _)
                if has(Type::Decimal) && !has(Type::Float) =>
            {
                self.warn_of_floats(if name == "LOG10" { "LOG" } else { name });
            }
            (Operation::Arithmetic(_), ..)
                if of.iter().any(|one| scalar_of(one.types) == Some(Scalar::Real)) =>
            {
                self.warn(WIDE_REAL.to_owned());
            }
            (Operation::IsNull, _, [value]) if !self.rules.session.jsonb && is_json_part(value) => {
                self.warn(NULL_PART.to_owned());
            }
            (_, "||", _) if of.iter().all(is_scalar_json) => {
                self.warn("|| of two JSON scalars gives text: use JSON_BUILD_ARRAY for an array".to_owned());
            }
            (_, _, [_, pattern, ..])
                if (name.starts_with("REGEXP") && name != "REGEXP_LIKE" || name.starts_with("SUBSTRING"))
                    && constant_text(pattern).is_some_and(has_shorter_alternative_first) =>
            {
                self.warn("the first alternative of a regular expression wins, not the longest: put the longer one first".to_owned());
            }
            _ => {}
        }
    }

    pub(super) fn note_aggregate(&self, call: &aggregates::Call) {
        let is_exact = matches!(call.declared.and_then(Types::only), Some(Type::Integer | Type::Decimal));
        if self.rules.strict && is_exact && (call.name.starts_with("VAR") || call.name.starts_with("STDDEV"))
        {
            self.warn_of_floats(&call.name);
        }
    }

    pub(super) fn note_cast(&self, value: &Bound, to: ColumnType) {
        // A REAL has all integers up to this one.
        let is_small = matches!(value.expression, Expression::Constant(Value::Float(number)) if number.abs() <= 16_777_216.0);
        if self.rules.strict
            && scalar_of(value.types) == Some(Scalar::Real)
            && to.scalar.kind() == Type::Integer
            && !is_small
        {
            self.warn(WIDE_REAL.to_owned());
        }
    }

    pub(super) fn note_number(&self, digits: &str, number: &Value<'_>) {
        if self.rules.strict && number.kind() == Type::Float && !digits.contains(['e', 'E']) {
            self.warn("a number with more than 38 digits is a float, which keeps about 16: write it with an exponent".to_owned());
        }
    }

    pub(super) fn note_selected_null(&self, item: &Item) {
        if self.rules.session.jsonb
            && matches!(item, Item::Field(_, value) if value.columns().is_empty() && selects_null(value))
        {
            self.warn(
                "JSON's null is NULL in a result column: cast it to text to tell them apart".to_owned(),
            );
        }
    }

    fn warn_of_floats(&self, function: &str) {
        self.warn(format!(
            "{function} computes with floats, so the last of about 16 digits can differ: cast its argument to DOUBLE PRECISION to accept that"
        ));
    }

    /// Examines a comparison of `->>` with the spelling of a boolean that it never gives.
    fn note_boolean_text(&self, operands: &[Bound]) {
        let part = operands.iter().find_map(|one| match &one.expression {
            Expression::Call { operation, .. } => operation
                .function()
                .filter(|part| matches!(part.name, "->>" | "#>>" | "JSON_EXTRACT_PATH_TEXT")),
            _ => None,
        });
        let Some(part) = part.filter(|_| !self.rules.strict && !self.rules.session.jsonb) else { return };
        let (lower, upper) = (["true", "false"], ["TRUE", "FALSE"]);
        let ([yes, no], missed) = if part.is_revised { (lower, upper) } else { (upper, lower) };
        if let Some(text) = operands.iter().filter_map(constant_text).find(|text| missed.contains(text)) {
            self.warn(format!(
                "{} gives a JSON boolean as '{yes}' or '{no}' here, so '{text}' matches only a string: cast it to BOOLEAN",
                part.name
            ));
        }
    }
}

/// Whether a pattern has an alternative that is the start of a later one, as in `a|ab`.
fn has_shorter_alternative_first(pattern: &str) -> bool {
    /// Bounds the quadratic comparison.
    const MAX_ALTERNATIVES: usize = 256;
    pattern.split(['(', ')']).any(|group| {
        let alternatives = Vec::from_iter(group.trim_start_matches("?:").split('|').take(MAX_ALTERNATIVES));
        alternatives.iter().enumerate().any(|(index, first)| {
            !first.is_empty()
                && alternatives[index + 1..]
                    .iter()
                    .any(|later| later.len() > first.len() && later.starts_with(first))
        })
    })
}
