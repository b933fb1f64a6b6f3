//! The rules that strict mode adds to those for declared columns.
//!
//! A value of an undeclared field has its type only at run time, so its operations choose their meaning then.

use super::bound::Bound;
use super::coercion::{array_of, is_untyped, scalar_of};
use super::scope::Binder;
use crate::expressions::functions::jsonb;
use crate::expressions::functions::strict::{LITERAL_FOR, POSIX_ZONE, PRINTED, WHOLE_DIGITS, WITHOUT_NULLS};
use crate::expressions::{Arithmetic, Expression, Operation, Width};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::interval::SECOND;
use crate::values::time::Zone;
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;

type Outcome = Result<Bound, SqlError>;

/// The types of a number that is not divided as an integer, even if it is whole.
const FRACTION: Types = Types::of(Type::Float).or(Types::of(Type::Decimal));

const UNDECLARED_DIVISION: &str = "an operand of / has no declared type, so the quotient is truncated whenever both values are \
    whole numbers: cast it to BIGINT or to NUMERIC";

/// Whether an expression takes a part of a JSON document.
fn is_part(expression: &Expression) -> bool {
    let Expression::Call { operation, arguments, .. } = expression else { return false };
    match (operation.function().map_or("", |function| function.name), &arguments[..]) {
        ("[]", [whole, index]) => is_part(whole) || matches!(index, Expression::Constant(Value::Text(_))),
        (name, _) => matches!(name, "->" | "->$" | "#>") || name.starts_with("JSON"),
    }
}

impl Binder<'_> {
    /// Whether strict mode must find the type of a value at run time.
    pub(super) fn is_undeclared(&self, value: &Bound) -> bool {
        self.rules.strict
            && self.has_undeclared_sources
            && value.types.declared().is_none()
            && value.types.only().is_none_or(|kind| kind == Type::Json)
            && !is_untyped(value)
    }

    /// Whether the operands of a subscript or a slice begin with an array, which counts from 1. JSON counts from 0.
    pub(super) fn counts_from_one(&self, operands: &[Bound]) -> bool {
        let [whole, index, ..] = operands else { return false };
        array_of(whole.types).is_some_and(|array| !array.is_vector())
            || (self.is_undeclared(whole) && !is_part(&whole.expression) && index.types.may_be(Type::Integer))
    }

    /// Whether a subscript takes an element or a field of a JSON document, as `->` does.
    pub(super) fn is_json_element(&self, whole: &Bound, index: &Bound) -> bool {
        self.rules.strict
            && self.may_be_document(whole)
            && (whole.types.declared() == Some(Scalar::Json.into()) || is_part(&whole.expression))
            && match index.types.only() {
                Some(Type::Text) => !self.has_undeclared_sources && self.corrects(),
                kind => kind == Some(Type::Integer),
            }
    }

    /// PostgreSQL's form of `->` and the like. Other operators stay as they are.
    pub(super) fn jsonb_operator(
        &self,
        operation: Operation,
        left: &mut Bound,
    ) -> Result<Operation, SqlError> {
        let applies = self.rules.strict || (self.rules.session.jsonb && self.may_be_document(left));
        let part = jsonb::PARTS.iter().find(|part| applies && operation.function() == Some(*part));
        if part.is_some() {
            self.parse_text(self.at, left)?;
        }
        Ok(part.map_or(operation, Operation::Function))
    }

    /// Parses a document of the type `TEXT`.
    fn parse_text(&self, at: usize, whole: &mut Bound) -> Result<(), SqlError> {
        if whole.types.only() == Some(Type::Text) {
            if self.rules.session.jsonb {
                self.jsonb_input(at, whole)?;
            }
            *whole = self.plain_call(at, Operation::Function(&jsonb::OF_TEXT), vec![whole.clone()])?;
        }
        Ok(())
    }

    /// Binds arithmetic whose operands may both be integers, or returns `None` if the rules for declared columns
    /// suffice.
    pub(super) fn strict_arithmetic(
        &self,
        at: usize,
        operator: Arithmetic,
        operands: [&Bound; 2],
    ) -> Result<Option<Bound>, SqlError> {
        let call = |operation| self.plain_call(at, operation, operands.map(Bound::clone).into());
        let are_both = |test: fn(Types) -> bool| operands.iter().all(|operand| test(operand.types));
        if !self.rules.strict {
            return Ok(None);
        }
        if are_both(|types| scalar_of(types) == Some(Scalar::SmallInt)) {
            let wide =
                call(Operation::IntegerArithmetic(operator, Width::Integer))?.with_type(Scalar::Integer);
            return self.declared_cast(at, wide, Scalar::SmallInt.into()).map(Some);
        }
        if are_both(|types| types.only().is_some())
            || !are_both(|types| [Type::Integer, Type::Float].iter().any(|kind| types.may_be(*kind)))
        {
            return Ok(None);
        }
        let dynamic = call(Operation::Arithmetic(operator))?;
        if !are_both(|types| types.may_be(Type::Integer)) {
            return Ok(Some(Bound { types: FRACTION.or(Types::of(Type::Interval)), ..dynamic }));
        }
        if operator == Arithmetic::Divide {
            self.warn(UNDECLARED_DIVISION.to_owned());
        }
        let types = dynamic.types.or(Types::of(Type::Integer));
        Ok(Some(Bound { types, ..call(Operation::IntegerArithmetic(operator, Width::Undeclared))? }))
    }

    /// Lets a literal such as `'2'` or `'true'` take the type of the undeclared value that it is compared with.
    pub(super) fn literal_for(&self, at: usize, subject: &Bound, operand: Bound) -> Outcome {
        let Expression::Constant(literal @ Value::Text(_)) = &operand.expression else { return Ok(operand) };
        let reads_as = |scalar: Scalar| ColumnType::from(scalar).convert(literal.borrowed()).is_ok();
        if !(is_untyped(&operand) && (reads_as(Scalar::Numeric) || reads_as(Scalar::Boolean))) {
            return Ok(operand);
        }
        self.plain_call(at, Operation::Function(&LITERAL_FOR), vec![self.copy(at, subject)?, operand])
    }

    /// Converts a boolean or an array to the text that PostgreSQL prints for it.
    pub(super) fn printed(&self, at: usize, mut value: Bound) -> Outcome {
        self.show_in_zone(at, &mut value)?;
        let shows_zone = value.types.declared().is_some_and(|column| column.scalar == Scalar::TimestampTz);
        let arguments = vec![value, Bound::constant(Value::Boolean(shows_zone))];
        Ok(self.plain_call(at, Operation::Function(&PRINTED), arguments)?.with_type(Scalar::Text))
    }

    /// Prepares a value for its cast to an integer.
    pub(super) fn whole_digits(&self, at: usize, value: Bound) -> Outcome {
        match self.rules.strict && value.types.may_be(Type::Text) {
            true => self.plain_call(at, Operation::Function(&WHOLE_DIGITS), vec![value]),
            false => Ok(value),
        }
    }

    /// Binds the call of a scalar function with PostgreSQL's meaning.
    pub(super) fn strict_scalar(&self, at: usize, name: &str, mut of: Vec<Bound>) -> Outcome {
        self.revise_arguments(at, name, &mut of)?;
        match (name, &mut of[..]) {
            ("TRIM" | "BTRIM" | "LTRIM" | "RTRIM", [_]) => of.push(Bound::text(" ")),
            ("TIMEZONE", [zone, _]) => {
                if let Expression::Constant(Value::Interval(east)) = zone.expression
                    && self.rules.session.syntax
                    && !self.is_definition
                    && (east.months, east.days) == (0, 0)
                    && let Some((fixed, _)) =
                        i32::try_from(east.micros / SECOND).ok().and_then(Zone::of_seconds_east)
                {
                    *zone = Bound::text(fixed.to_string());
                }
                *zone = self.plain_call(at, Operation::Function(&POSIX_ZONE), vec![zone.clone()])?;
            }
            ("CONCAT" | "CONCAT_WS", values) => {
                for value in values {
                    if value.types.only() == Some(Type::Boolean) || self.is_undeclared(value) {
                        *value = self.printed(at, value.clone())?;
                    }
                }
            }
            ("CEIL" | "CEILING" | "FLOOR" | "ROUND" | "TRUNC" | "SIGN", [value, ..])
                if self.is_undeclared(value) =>
            {
                return Ok(Bound { types: FRACTION, ..self.default_scalar(at, name, of)? });
            }
            (_, [whole, _, ..]) if name.starts_with("JSON") && name.contains("_EXTRACT_PATH") => {
                self.parse_text(at, whole)?;
            }
            ("TO_JSON", _) => return self.default_scalar(at, "TO_JSONB", of),
            ("SHA256" | "SHA512", _) => {
                return self.default_scalar(at, "FROM_HEX", vec![self.default_scalar(at, name, of)?]);
            }
            ("ARRAY_LENGTH", _) => {
                let length = self.default_scalar(at, name, of)?;
                return self.default_scalar(at, "NULLIF", vec![length, Bound::constant(Value::Integer(0))]);
            }
            ("ARRAY_REMOVE", [array, element]) => {
                let is_null = self.plain_call(at, Operation::IsNull, vec![self.copy(at, element)?])?;
                let compact =
                    self.plain_call(at, Operation::Function(&WITHOUT_NULLS), vec![self.copy(at, array)?])?;
                let removed = self.default_scalar(at, name, of)?;
                let types = removed.types;
                return Ok(Bound {
                    types,
                    ..self.plain_call(at, Operation::Case, vec![is_null, compact, removed])?
                });
            }
            ("REGEXP_MATCHES", _) => {
                let message = "REGEXP_MATCHES cannot return rows: use REGEXP_MATCH or REGEXP_LIKE";
                return Err(self.error(at, message));
            }
            _ => {}
        }
        self.default_scalar(at, name, of)
    }
}
