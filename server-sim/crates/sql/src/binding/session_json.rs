//! Binds JSON as `jsonb` in a PostgreSQL session: it has exact numbers, no type labels, and a `null` that is not NULL.

use super::bound::Bound;
use super::call::name_of;
use super::coercion::array_of;
use super::json_operands::{string_literal, without_parentheses};
use super::scope::Binder;
use crate::expressions::functions::{Function, JSON_CONCAT, JSON_CONCAT_LITERAL, LITERAL_CONCAT_JSON, jsonb};
use crate::expressions::{Arithmetic, Comparison, Expression, Operation};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_value::pg_input;
use hstreamdb_proto::sql_value::pg_type::Base;
use sqlparser::ast::{BinaryOperator, DataType, Expr};
use std::borrow::Cow;
use std::ptr;

type Outcome = Result<Bound, SqlError>;

/// Whether the form of an expression makes it JSON. If its value is a string, that is not the text of a document.
pub(super) fn gives_json(expr: &Expr) -> bool {
    match without_parentheses(expr) {
        Expr::Cast { data_type, .. } => matches!(data_type, DataType::JSON | DataType::JSONB),
        Expr::BinaryOp { op: BinaryOperator::Arrow | BinaryOperator::HashArrow, .. } => true,
        Expr::Function(call) => matches!(
            name_of(call).replace("JSONB", "JSON").as_str(),
            "ROW_TO_JSON"
                | "ARRAY_TO_JSON"
                | "TO_JSON"
                | "JSON_AGG"
                | "JSON_OBJECT_AGG"
                | "JSON_EXTRACT_PATH"
                | "JSON_STRIP_NULLS"
        ),
        _ => false,
    }
}

/// The index of a function in [`jsonb::PARTS`]. Those of the default mode have the same names.
pub(super) fn part_index(function: &Function) -> Option<usize> {
    jsonb::PARTS.iter().position(|part| ptr::eq(part, function))
}

/// Replaces a `->` or `#>` that gives the value of an expression. Returns whether there is one.
fn replace_part(expression: &mut Expression, parts: &'static [Function]) -> bool {
    match expression {
        Expression::Call { operation: Operation::Function(function), .. } => {
            let is_part = part_index(function).is_some() || ptr::eq(*function, &jsonb::AT_KEYS[0]);
            let part = parts.iter().find(|part| is_part && part == function);
            *function = part.unwrap_or(*function);
            part.is_some()
        }
        Expression::Call { operation: Operation::Case, arguments, .. } => {
            arguments.iter_mut().map(|one| usize::from(replace_part(one, parts))).sum::<usize>() > 0
        }
        _ => false,
    }
}

/// Makes an expression fail where it would turn a `null` into NULL.
pub(super) fn refuse_null(expression: &mut Expression) {
    replace_part(expression, &jsonb::REFUSING_NULL);
}

/// Lets an operand give [`jsonb::NULL`]. Returns whether it can.
pub(super) fn keep_null(expression: &mut Expression) -> bool {
    if is_null_literal(expression) {
        *expression = Expression::Constant(jsonb::NULL);
        return true;
    }
    replace_part(expression, &jsonb::KEEPING_NULL)
}

/// Whether folding a constant call would turn a `null` into NULL.
pub(super) fn selects_null(constant: &Expression) -> bool {
    let mut kept = constant.clone();
    keep_null(&mut kept) && kept.evaluate(&[]) == Ok(jsonb::NULL)
}

/// The text of a literal that is parsed only when the statement runs.
fn unparsed(expression: &Expression) -> Option<&str> {
    let Expression::Call { operation, arguments, .. } = expression else { return None };
    let [Expression::Constant(Value::Text(text)), _] = &arguments[..] else { return None };
    (operation.function() == Some(&jsonb::PARSED)).then_some(text)
}

pub(super) fn is_null_literal(expression: &Expression) -> bool {
    unparsed(expression).is_some_and(|text| text.trim_ascii() == "null")
}

impl Binder<'_> {
    /// Binds a string literal beside JSON, if a session reads it differently than the other ports do.
    pub(super) fn jsonb_literal(&self, expr: &Expr) -> Option<Bound> {
        let differs =
            |text: &&str| self.rules.session.jsonb && !matches!(pg_input::json(text), Ok(Cow::Borrowed(_)));
        let text = Value::text(string_literal(expr).filter(differs)?.to_owned());
        let arguments = [text, Value::Integer(0)].map(Expression::Constant);
        let expression = Expression::call(Operation::Function(&jsonb::PARSED), arguments.into())?;
        Some(Bound { expression, types: Scalar::Json.types() })
    }

    /// Whether an operand has the type `jsonb` in PostgreSQL.
    pub(super) fn is_jsonb(&self, expr: &Expr, value: &Bound) -> bool {
        gives_json(expr) || self.is_declared_json(expr, value)
    }

    pub(super) fn jsonb_text(&self, at: usize, mut value: Bound) -> Outcome {
        keep_null(&mut value.expression);
        self.plain_call(at, Operation::Function(&jsonb::AS_TEXT), vec![value])
    }

    /// Gives an operand the type `jsonb`, for a call that parses no strings and accepts [`jsonb::NULL`].
    pub(super) fn jsonb_operand(&self, at: usize, value: Bound) -> Outcome {
        let mut value = self.expecting(value, Base::Jsonb.into());
        if value.types.only() == Some(Type::Text) {
            value = self.jsonb_cast(at, value, Scalar::Json.into())?;
        }
        keep_null(&mut value.expression);
        Ok(value)
    }

    /// Binds `?|` or `?&`.
    pub(super) fn key_test(&mut self, test: &'static Function, whole: &Expr, keys: &Expr) -> Outcome {
        let at = self.at;
        let texts = ColumnType::from(Scalar::Text).array();
        self.refuse_in_definition(at, test.name, "combine tests with ? by OR or AND")?;
        self.reads_json = Some(true);
        let whole = self.bind(whole)?;
        let keys = self.bind(keys)?;
        let keys = self.coerced(at, self.expecting(keys, texts.into()), texts.types())?;
        self.plain_call(at, Operation::Function(test), vec![self.jsonb_operand(at, whole)?, keys])
    }

    /// Binds a cast to JSON, or to an array of it.
    pub(super) fn jsonb_cast(&self, at: usize, value: Bound, to: ColumnType) -> Outcome {
        if value.types.declared() == Some(to) {
            return Ok(value);
        }
        if let Expression::Constant(Value::Text(text)) = &value.expression
            && (to.levels > 0 || self.is_definition)
            && let Cow::Owned(exact) = self.literal_text(at, to, text)?
            && let Some(value) = Value::of_any_json(&exact)
        {
            return Ok(Bound::constant(value).with_type(to));
        }
        let levels = Bound::constant(Value::Integer(to.levels.into()));
        Ok(self.plain_call(at, Operation::Function(&jsonb::PARSED), vec![value, levels])?.with_type(to))
    }

    /// Adapts a call that builds, parses or tests JSON.
    pub(super) fn adapt_to_jsonb(
        &self,
        at: usize,
        operation: &mut Operation,
        of: &mut Vec<Bound>,
    ) -> Result<(), SqlError> {
        let function = operation.function();
        let is = |known: &Function| function.is_some_and(|function| ptr::eq(function, known));
        let name = match operation {
            Operation::IsNull => "IS NULL",
            Operation::StrictCoalesce => "COALESCE",
            Operation::Compare(Comparison::Equal | Comparison::NotEqual) => "=",
            Operation::Arithmetic(Arithmetic::Subtract) => "-",
            _ => function.map_or("", |function| function.name),
        };
        let has_null = of.iter().any(|one| is_null_literal(&one.expression));
        if !(has_null && name == "NULLIF") && of.iter().any(|one| unparsed(&one.expression).is_some()) {
            self.refuse_in_definition(at, "this JSON literal", "use ->> and text")?;
        }
        match (name, &mut of[..]) {
            ("NULLIF", [_, other]) if is_null_literal(&other.expression) => {
                other.expression = Expression::Constant(Value::Null);
            }
            ("=" | "IN" | "IS DISTINCT FROM", all) if has_null => {
                for one in all {
                    *one = self.jsonb_text(at, one.clone())?;
                }
            }
            ("COALESCE" | "{}", all) => all.iter_mut().for_each(|one| refuse_null(&mut one.expression)),
            ("IS NULL", [value]) => _ = keep_null(&mut value.expression),
            ("?", [whole, _]) if self.may_be_document(whole) && !self.has_undeclared_sources => {
                keep_null(&mut whole.expression);
                *operation = Operation::Function(&jsonb::HAS_KEY);
            }
            ("JSON_TYPEOF", [value]) => {
                keep_null(&mut value.expression);
                *operation = Operation::Function(&jsonb::TYPE_NAME);
            }
            ("TO_JSONB", [value]) if !value.types.only().is_some_and(|kind| Types::NUMBER.may_be(kind)) => {
                refuse_null(&mut value.expression);
                let shows_zone = self.shows_zone(at, value, &[Scalar::Timestamp, Scalar::TimestampTz])?;
                of.push(shows_zone);
                *operation = Operation::Function(&jsonb::CONVERTED);
            }
            ("JSON_BUILD_ARRAY" | "JSON_BUILD_OBJECT", all) => {
                for one in all.iter_mut() {
                    keep_null(&mut one.expression);
                }
                self.jsonb_members(at, name, all)?;
            }
            ("JSONB_SET", [whole, path, new]) => {
                self.jsonb_input(at, whole)?;
                self.wrap(at, &jsonb::NEW_PATH, path)?;
                self.jsonb_input(at, new)?;
                // The function parses a string.
                if keep_null(&mut new.expression) || new.types.declared() == Some(Scalar::Json.into()) {
                    *new = self.jsonb_text(at, new.clone())?;
                    self.wrap(at, &jsonb::INPUT, new)?;
                }
            }
            ("JSON_STRIP_NULLS", [whole]) => {
                if whole.types.only() == Some(Type::Text) {
                    *whole = self.jsonb_cast(at, whole.clone(), Scalar::Json.into())?;
                }
                self.wrap(at, &jsonb::SHRINKING, whole)?;
            }
            ("-", [whole, key]) if whole.types.may_be(Type::Json) && key.types.only() == Some(Type::Text) => {
                self.wrap(at, &jsonb::SHRINKING, whole)?;
            }
            ("JSON_EXTRACT_PATH" | "JSON_EXTRACT_PATH_TEXT", [whole, ..]) => self.jsonb_input(at, whole)?,
            (_, both)
                if name == "@>"
                    || [&JSON_CONCAT, &JSON_CONCAT_LITERAL, &LITERAL_CONCAT_JSON].into_iter().any(is) =>
            {
                for one in both {
                    let is_part = keep_null(&mut one.expression);
                    let is_constant = one.types.declared() == Some(Scalar::Json.into())
                        && one.expression.columns().is_empty();
                    if name == "@>" && (is_part || is_constant) {
                        self.wrap(at, &jsonb::QUOTED, one)?;
                    }
                    self.jsonb_input(at, one)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Adapts the arguments of a function or an aggregate that builds an array or an object.
    pub(super) fn jsonb_members(&self, at: usize, name: &str, of: &mut [Bound]) -> Result<(), SqlError> {
        for (index, one) in of.iter_mut().enumerate() {
            self.show_in_json(at, one)?;
            let kind = array_of(one.types).map(|array| array.scalar.kind()).or(one.types.only());
            let is_key = name.contains("OBJECT") && index % 2 == 0;
            if matches!(kind, Some(Type::Date | Type::Time | Type::Timestamp | Type::Interval | Type::Bytes))
                || (kind == Some(Type::Decimal) && !is_key)
            {
                let arguments = vec![one.clone(), self.shows_zone(at, one, &[Scalar::Timestamp])?];
                *one = self.plain_call(at, Operation::Function(&jsonb::CONVERTED), arguments)?;
            } else if is_key {
                self.wrap(at, &jsonb::NEW_KEY, one)?;
            }
        }
        Ok(())
    }

    /// The second argument of [`jsonb::CONVERTED`]. A definition would give another text to the `refused` types.
    fn shows_zone(&self, at: usize, value: &Bound, refused: &[Scalar]) -> Outcome {
        let scalar = ColumnType::of_types(value.types).map(|column| column.scalar);
        if scalar.is_some_and(|scalar| refused.contains(&scalar)) {
            self.refuse_in_definition(at, "a timestamp in JSON", "format it with TO_CHAR")?;
        }
        Ok(Bound::constant(Value::Boolean(scalar != Some(Scalar::Timestamp))))
    }

    /// Adapts an operand that its function parses if it is a string.
    pub(super) fn jsonb_input(&self, at: usize, value: &mut Bound) -> Result<(), SqlError> {
        if value.types.only() != Some(Type::Text) {
            return Ok(());
        }
        let constant = value.expression.stored(&[]).map(|text| text.clone().into_owned());
        self.wrap(at, &jsonb::INPUT, value)?;
        if constant.as_ref() != value.expression.stored(&[]) {
            self.refuse_in_definition(at, "this JSON literal", "write long numbers as strings")?;
        }
        Ok(())
    }

    /// Passes an operand through a function that keeps its type.
    fn wrap(&self, at: usize, function: &'static Function, value: &mut Bound) -> Result<(), SqlError> {
        value.expression =
            self.plain_call(at, Operation::Function(function), vec![value.clone()])?.expression;
        Ok(())
    }
}
