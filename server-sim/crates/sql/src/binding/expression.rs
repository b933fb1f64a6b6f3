//! Binds operators and the special forms of standard SQL.

use super::bound::Bound;
use super::inference::{is_unbound, stand_in};
use super::lists::{all_patterns, listed};
use super::scope::Binder;
use super::session_json::refuse_null;
use super::set_functions::is_element_position;
use super::whole_row;
use crate::expressions::functions::{self, Function};
use crate::expressions::{Arithmetic, Comparison, Expression, MAX_LEVELS, Operation};
use crate::syntax::{NEGATIVE_INDEX, SUBQUERIES, ast::Located, position, postgres_operators};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Value};
use hstream_query::engine::{Release, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::PgType;
use sqlparser::ast::{
    AccessExpr, BinaryOperator, CaseWhen, CastKind, CeilFloorKind, DataType, DateTimeField, Expr, InTarget,
    Subscript, TrimWhereField, UnaryOperator,
};

type Outcome = Result<Bound, SqlError>;

/// Earlier releases cannot parse `CASE NOT x WHEN …`, so it counts as a function that they lack.
const CASE_NOT: (&str, Release) = ("CASE NOT", Release::new(0, 9));

/// The position of the first name or constant in an expression.
fn start(mut expr: &Expr) -> Option<usize> {
    // A longer path belongs to an expression that is too deep.
    for _ in 0..=MAX_LEVELS {
        expr = match expr {
            Expr::Identifier(name) => return position(name.span),
            Expr::CompoundIdentifier(names) => return position(names.first()?.span),
            Expr::Value(value) => return position(value.span),
            Expr::Function(function) => return position(function.name.0.first()?.as_ident()?.span),
            Expr::Case { case_token, .. } => return position(case_token.0.span),
            Expr::BinaryOp { left: inner, .. }
            | Expr::Nested(inner)
            | Expr::UnaryOp { expr: inner, .. }
            | Expr::Cast { expr: inner, .. }
            | Expr::Between { expr: inner, .. }
            | Expr::In { expr: inner, .. }
            | Expr::Like { expr: inner, .. }
            | Expr::ILike { expr: inner, .. }
            | Expr::CompoundFieldAccess { root: inner, .. } => inner,
            _ => return None,
        };
    }
    None
}

pub(super) fn comparison(operator: &BinaryOperator) -> Option<Comparison> {
    Some(match operator {
        BinaryOperator::Eq => Comparison::Equal,
        BinaryOperator::NotEq => Comparison::NotEqual,
        BinaryOperator::Lt => Comparison::Less,
        BinaryOperator::LtEq => Comparison::LessOrEqual,
        BinaryOperator::Gt => Comparison::Greater,
        BinaryOperator::GtEq => Comparison::GreaterOrEqual,
        _ => return None,
    })
}

/// Whether the key after `->` is a literal such as `'$.a.b'`. A parameter is always a field name.
fn is_json_path(key: &Expr) -> bool {
    let Expr::Value(key) = key else { return false };
    matches!(&key.value, sqlparser::ast::Value::SingleQuotedString(text) if functions::is_path(text))
}

impl Binder<'_> {
    pub(super) fn located(&mut self, value: &Located) -> Outcome {
        self.at = value.tokens.start;
        self.bind(&value.expr)
    }

    /// Binds an expression that may not refer to a row.
    pub(super) fn without_columns(&mut self, value: &Located) -> Outcome {
        let outer = (
            self.no_columns.replace("expected a constant; put strings in single quotes"),
            self.no_aggregates.replace("aggregates are not allowed in a constant"),
        );
        let bound = self.located(value);
        (self.no_columns, self.no_aggregates) = outer;
        bound
    }

    /// The value of a constant expression.
    pub(super) fn evaluated(&mut self, value: &Located) -> Result<Value<'static>, SqlError> {
        self.evaluated_with_type(value).map(|(value, _)| value)
    }

    /// Like [`Binder::evaluated`], with the declared type of the expression.
    pub(super) fn evaluated_with_type(
        &mut self,
        value: &Located,
    ) -> Result<(Value<'static>, Option<ColumnType>), SqlError> {
        let Bound { mut expression, types } = self.without_columns(value)?;
        if self.rules.session.jsonb {
            refuse_null(&mut expression);
        }
        if is_unbound(&expression) {
            let value = if ColumnType::of_types(types).is_some() { stand_in(types) } else { Value::Null };
            return Ok((value, types.declared()));
        }
        let expression = expression.at(self.now.unwrap_or_else(chrono::Utc::now));
        // The value of a subquery is a column of a join.
        if !expression.columns().is_empty() {
            return Err(self.error(
                value.tokens.start,
                SqlState::Unsupported.fault("a subquery is not supported here: give a constant"),
            ));
        }
        let result = expression.evaluate(&[]).map_err(|why| self.error(value.tokens.start, why))?;
        self.count_computed(value.tokens.start, &result).map(|()| (result.into_owned(), types.declared()))
    }

    /// Binds the condition of `WHERE`, `HAVING` or `FILTER`.
    pub(super) fn condition(&mut self, at: usize, expr: &Expr) -> Outcome {
        self.at = at;
        let reads_json = self.reads_json.replace(false);
        let bound = self.bind(expr);
        self.reads_json = reads_json;
        match bound? {
            bound @ Bound {
                expression: Expression::Call { operation: Operation::Compare(_) | Operation::And, .. },
                ..
            } => Ok(bound),
            bound => {
                self.expect_type(at, &bound, &[Type::Boolean], "TRUE or FALSE")?;
                // AND checks that each value is a boolean.
                self.call(at, Operation::And, vec![bound])
            }
        }
    }

    pub(super) fn bind(&mut self, expr: &Expr) -> Outcome {
        let outer = self.at;
        self.at = start(expr).unwrap_or(outer);
        // Parentheses are no operation, and the parser has limited them.
        let level = usize::from(!matches!(expr, Expr::Nested(_)));
        self.levels += level;
        let reads_json = self.reads_json;
        self.reads_json = whole_row::reads_json(expr, reads_json);
        let bound = if self.levels > MAX_LEVELS + 1 { Err(self.too_deep(self.at)) } else { self.node(expr) };
        (self.at, self.levels, self.reads_json) = (outer, self.levels - level, reads_json);
        bound
    }

    pub(super) fn bind_all<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<Vec<Bound>, SqlError> {
        exprs.into_iter().map(|expr| self.bind(expr)).collect()
    }

    /// Binds operands that may never be evaluated, or whose failure is caught.
    pub(super) fn bind_conditional<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<Vec<Bound>, SqlError> {
        let outer = std::mem::replace(&mut self.is_conditional, true);
        let bound = self.bind_all(exprs);
        self.is_conditional = outer;
        bound
    }

    fn apply<'e>(&mut self, operation: Operation, exprs: impl IntoIterator<Item = &'e Expr>) -> Outcome {
        let arguments = self.bind_all(exprs)?;
        self.call(self.at, operation, arguments)
    }

    fn operator<'e>(
        &mut self,
        function: &'static Function,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Outcome {
        self.apply(Operation::Function(function), exprs)
    }

    /// Binds special syntax as the call of a function.
    fn lowered<'e>(&mut self, name: &str, exprs: impl IntoIterator<Item = &'e Expr>) -> Outcome {
        let arguments = self.bind_all(exprs)?;
        self.scalar(self.at, name, arguments)
    }

    pub(super) fn not_if(&self, is_negated: bool, bound: Bound) -> Outcome {
        if is_negated { self.call(self.at, Operation::Not, vec![bound]) } else { Ok(bound) }
    }

    fn unsupported(&self, message: &str) -> Outcome {
        Err(self.error(self.at, SqlState::Unsupported.fault(message)))
    }

    fn node(&mut self, expr: &Expr) -> Outcome {
        if let Some(bound) = self.subquery_expression(expr)? {
            return Ok(bound);
        }
        match expr {
            Expr::Identifier(name) => self.name(name),
            Expr::CompoundIdentifier(names) => match &names[..] {
                [first, second] if self.is_qualifier(&first.value, self.at, true)? => {
                    self.qualified(&first.value, second)
                }
                [first, second] => {
                    let operands = vec![self.name(first)?, Bound::text(&second.value)];
                    self.call(self.at, Operation::Function(&functions::FIELD), operands)
                }
                _ => self.unsupported("names with a schema are not supported"),
            },
            Expr::CompoundFieldAccess { root, access_chain } => {
                if let Some(column) = self.in_schema(root, access_chain)? {
                    return Ok(column);
                }
                let whole = self.bind(root)?;
                self.check_slices(root, &whole, access_chain)?;
                let part = access_chain.iter().try_fold(whole, |value, access| self.access(value, access))?;
                Ok(if is_element_position(root, access_chain) {
                    part.with_type(Scalar::Integer)
                } else {
                    part
                })
            }
            Expr::Nested(inner) => self.bind(inner),
            Expr::Value(value) => self.literal(&value.value),
            Expr::TypedString(literal) => self.typed_literal(literal),
            Expr::Interval(interval) => self.interval(interval),
            Expr::Function(function) => self.function(function),
            Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                self.chain(op, expr)
            }
            Expr::BinaryOp { left, op, right } => {
                self.binary(left, op, right).map(|bound| self.with_exact_value(expr, bound))
            }
            Expr::UnaryOp { op, expr } => self.unary(*op, expr),
            Expr::Array(array) => self.operator(&functions::ARRAY, &array.elem),
            Expr::Cast { kind, expr, data_type, format: None } => {
                self.expect(expr, || PgType::named(&data_type.to_string()));
                if matches!(data_type, DataType::JSON | DataType::JSONB) && self.is_json_parameter(expr) {
                    return self.bind(expr);
                }
                if matches!(kind, CastKind::Cast | CastKind::DoubleColon) {
                    return self.cast(expr, data_type);
                }
                let outer = std::mem::replace(&mut self.is_conditional, true);
                let cast = self.cast(expr, data_type);
                self.is_conditional = outer;
                self.call(self.at, Operation::OrNull, vec![cast?])
            }
            _ => match self.predicate(expr)? {
                Some((bound, is_negated)) => self.not_if(is_negated, bound),
                None => self.special_form(expr),
            },
        }
    }

    /// Binds a predicate without its `NOT`, and returns whether it has one.
    fn predicate(&mut self, expr: &Expr) -> Result<Option<(Bound, bool)>, SqlError> {
        let (bound, is_negated) = match expr {
            Expr::IsNull(value) | Expr::IsUnknown(value) => {
                (self.apply(Operation::IsNull, [&**value]), false)
            }
            Expr::IsNotNull(value) | Expr::IsNotUnknown(value) => {
                (self.apply(Operation::IsNull, [&**value]), true)
            }
            Expr::IsTrue(value) => (self.operator(&functions::IS_TRUE, [&**value]), false),
            Expr::IsNotTrue(value) => (self.operator(&functions::IS_TRUE, [&**value]), true),
            Expr::IsFalse(value) => (self.operator(&functions::IS_FALSE, [&**value]), false),
            Expr::IsNotFalse(value) => (self.operator(&functions::IS_FALSE, [&**value]), true),
            Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => {
                self.needs_standard_syntax(self.at, "IS DISTINCT FROM")?;
                let is_negated = matches!(expr, Expr::IsNotDistinctFrom(..));
                (
                    self.compared(Operation::Function(&functions::IS_DISTINCT_FROM), [&**left, right]),
                    is_negated,
                )
            }
            Expr::Between { expr, negated, low, high } => {
                let (function, low) = match &**low {
                    Expr::Prefixed { value, .. } => (&functions::BETWEEN_SYMMETRIC, value),
                    _ => (&functions::BETWEEN, low),
                };
                (self.compared(Operation::Function(function), [&**expr, low, high]), *negated)
            }
            Expr::In { expr, target: InTarget::List(list), negated, .. } => match &**expr {
                Expr::Tuple(row) => (self.rows(row, Comparison::Equal, list), *negated),
                value => (
                    self.compared(Operation::Function(&functions::IN), [value].into_iter().chain(list)),
                    *negated,
                ),
            },
            Expr::In { expr, target: InTarget::Unnest(array), negated, .. } => {
                (self.equals_any(expr, array), *negated)
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
                (self.equals_any(left, right), false)
            }
            Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => {
                (self.equals_any(left, right), true)
            }
            Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right } => {
                let Some((comparison, list)) = comparison(compare_op).zip(listed(right)) else {
                    return Ok(None);
                };
                let combine = if matches!(expr, Expr::AnyOp { .. }) { Operation::Or } else { Operation::And };
                (self.quantified(left, (Operation::Compare(comparison), false), list, combine), false)
            }
            Expr::Like { negated, any, expr: value, pattern, escape_char }
            | Expr::ILike { negated, any, expr: value, pattern, escape_char } => {
                let function =
                    if matches!(expr, Expr::Like { .. }) { &functions::LIKE } else { &functions::ILIKE };
                let test = (Operation::Function(function), *negated);
                match (any, listed(pattern), all_patterns(pattern), escape_char.as_deref()) {
                    (true, Some(list), _, None) => (self.quantified(value, test, list, Operation::Or), false),
                    (false, _, Some(list), None) => {
                        (self.quantified(value, test, list, Operation::And), false)
                    }
                    (false, _, None, escape) => {
                        (self.operator(function, [&**value, pattern].into_iter().chain(escape)), *negated)
                    }
                    _ => return Ok(None),
                }
            }
            Expr::SimilarTo { negated, expr, pattern, escape_char } => {
                let operands = [&**expr, pattern].into_iter().chain(escape_char.as_deref());
                (self.operator(&functions::SIMILAR_TO, operands), *negated)
            }
            Expr::RLike { negated, expr, pattern, .. } => {
                (self.operator(&functions::REGEX_MATCH, [&**expr, pattern]), *negated)
            }
            _ => return Ok(None),
        };
        Ok(Some((bound?, is_negated)))
    }

    /// Binds the operand of a `CASE`, if it has one, and then each condition and its result.
    fn branches(&mut self, operand: Option<&Expr>, branches: &[CaseWhen]) -> Result<Vec<Bound>, SqlError> {
        let Some(operand) = operand else {
            return self
                .bind_conditional(branches.iter().flat_map(|branch| [&branch.condition, &branch.result]));
        };
        let mut compared = vec![self.operand(operand)?];
        let mut results = Vec::new();
        let outer = std::mem::replace(&mut self.is_conditional, true);
        let bound = branches.iter().try_for_each(|CaseWhen { condition, result }| {
            compared.push(self.operand(condition)?);
            self.bind(result).map(|result| results.push(result))
        });
        let compared = bound.and_then(|()| self.adapted(compared, false));
        self.is_conditional = outer;
        let mut compared = compared?.into_iter();
        Ok(compared.next().into_iter().chain(compared.zip(results).flat_map(<[Bound; 2]>::from)).collect())
    }

    fn special_form(&mut self, expr: &Expr) -> Outcome {
        match expr {
            Expr::Case { case_token, operand, conditions, else_result, .. } => {
                let next = position(case_token.0.span).map(|at| self.source.token(at + 1));
                self.note_function(next.filter(|word| word.eq_ignore_ascii_case("NOT")).map(|_| CASE_NOT));
                let mut arguments = self.branches(operand.as_deref(), conditions)?;
                let mut otherwise = self.bind_conditional(else_result.as_deref())?;
                let exprs = conditions.iter().map(|branch| &branch.result).chain(else_result.as_deref());
                let results = arguments.iter_mut().skip(1 + usize::from(operand.is_some())).step_by(2);
                self.read_json_literals(exprs.zip(results.chain(&mut otherwise)).collect());
                arguments.extend(otherwise);
                arguments.extend(else_result.is_none().then(|| Bound::constant(Value::Null)));
                self.call(
                    self.at,
                    if operand.is_some() { Operation::CaseOf } else { Operation::Case },
                    arguments,
                )
            }
            Expr::Extract { field, expr, .. } => {
                let part = self.with_unit("DATE_PART", field, expr)?;
                // In PostgreSQL, EXTRACT is exact and DATE_PART is a float.
                match self.is_declared(&part.expression) {
                    true => self.converted(self.at, part, Scalar::Numeric.types()),
                    false => Ok(part),
                }
            }
            Expr::Ceil { expr, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
                self.lowered("CEIL", [&**expr])
            }
            Expr::Floor { expr, field: CeilFloorKind::DateTimeField(field) } => match field {
                DateTimeField::NoDateTime => self.lowered("FLOOR", [&**expr]),
                unit => self.with_unit("DATE_TRUNC", unit, expr),
            },
            Expr::Ceil { .. } | Expr::Floor { .. } => self
                .unsupported("this form of CEIL or FLOOR is not supported: use ROUND, TRUNC or DATE_TRUNC"),
            Expr::Position { expr, r#in } => self.lowered("STRPOS", [&**r#in, expr]),
            Expr::Substring { expr, substring_from, substring_for, .. } => {
                let mut arguments = self.bind_all([&**expr].into_iter().chain(substring_from.as_deref()))?;
                if substring_from.is_none() && substring_for.is_some() {
                    arguments.push(Bound::constant(Value::Integer(1)));
                }
                arguments.extend(self.bind_all(substring_for.as_deref())?);
                if let [_, Bound { expression: Expression::Constant(Value::Text(_)), .. }] = &arguments[..] {
                    return self.call(self.at, Operation::Function(&functions::SUBSTRING_MATCH), arguments);
                }
                self.scalar(self.at, "SUBSTRING", arguments)
            }
            Expr::Trim { trim_where: None, trim_what: None, trim_characters: None, expr } => {
                self.lowered("TRIM", [&**expr])
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters } => {
                let name = match trim_where {
                    Some(TrimWhereField::Leading) => "LTRIM",
                    Some(TrimWhereField::Trailing) => "RTRIM",
                    Some(TrimWhereField::Both) | None => "BTRIM",
                };
                let characters = trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
                self.lowered(name, [&**expr].into_iter().chain(characters))
            }
            Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => self.lowered(
                "OVERLAY",
                [&**expr, overlay_what, overlay_from].into_iter().chain(overlay_for.as_deref()),
            ),
            Expr::AtTimeZone { timestamp, time_zone } => {
                self.note_zone_conversion(timestamp);
                self.lowered("TIMEZONE", [&**time_zone, timestamp])
            }
            Expr::Map(map) => {
                self.needs_standard_syntax(self.at, "an object")?;
                self.object(map.entries.iter().map(|entry| (&*entry.key, &*entry.value)))
            }
            Expr::In { .. } | Expr::Subquery(_) | Expr::Exists { .. } => self.unsupported(SUBQUERIES),
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } if matches!(**right, Expr::Subquery(_)) => {
                self.unsupported(SUBQUERIES)
            }
            Expr::AnyOp { .. } | Expr::AllOp { .. } | Expr::Like { .. } | Expr::ILike { .. } => self
                .unsupported(
                    "this form of ANY or ALL is not supported: list the values, as in ANY (ARRAY[a, b])",
                ),
            Expr::Tuple(_) => self.unsupported(
                "row values such as (a, b) are supported only in comparisons, IN and COUNT(DISTINCT …)",
            ),
            Expr::Collate { .. } => {
                self.unsupported("COLLATE is not supported: strings compare by code point")
            }
            Expr::Cast { .. } => {
                self.unsupported("CAST with FORMAT is not supported: use TO_CHAR or TO_TIMESTAMP")
            }
            Expr::IsJson { .. } => self.unsupported("IS JSON is not supported: use TRY_CAST(… AS JSONB)"),
            Expr::IsNormalized { .. } => self.unsupported("IS NORMALIZED is not supported"),
            _ => self.unsupported("this kind of expression is not supported"),
        }
    }

    /// Builds an object. A key that is a bare word is that word.
    pub(super) fn object<'e>(&mut self, entries: impl Iterator<Item = (&'e Expr, &'e Expr)>) -> Outcome {
        let mut arguments = Vec::new();
        for (key, value) in entries {
            arguments.push(if let Expr::Identifier(name) = key {
                Bound::text(&name.value)
            } else {
                self.bind(key)?
            });
            arguments.push(self.bind(value)?);
        }
        self.scalar(self.at, "JSON_BUILD_OBJECT", arguments)
    }

    fn with_unit(&mut self, name: &str, unit: &DateTimeField, time: &Expr) -> Outcome {
        let unit = match unit {
            DateTimeField::Custom(word) => word.value.clone(),
            unit => unit.to_string(),
        };
        let arguments = vec![Bound::text(unit.to_ascii_lowercase()), self.bind(time)?];
        self.scalar(self.at, name, arguments)
    }

    /// Binds a chain of `AND` or `OR` as one call, so that its length does not count as nesting.
    fn chain(&mut self, operator: &BinaryOperator, mut expr: &Expr) -> Outcome {
        let mut operands = Vec::new();
        while let Expr::BinaryOp { left, op, right } = expr
            && op == operator
        {
            operands.push(&**right);
            expr = left;
        }
        let operation = if *operator == BinaryOperator::And { Operation::And } else { Operation::Or };
        self.apply(operation, [expr].into_iter().chain(operands.into_iter().rev()))
    }

    fn unary(&mut self, operator: UnaryOperator, operand: &Expr) -> Outcome {
        match operator {
            UnaryOperator::Not => self.apply(Operation::Not, [operand]),
            UnaryOperator::Minus => self.operator(&functions::NEGATE, [operand]),
            UnaryOperator::BitwiseNot => self.operator(&functions::BIT_NOT, [operand]),
            _ => {
                let operands = vec![Bound::constant(Value::Integer(0)), self.bind(operand)?];
                self.call(self.at, Operation::Arithmetic(Arithmetic::Add), operands)
            }
        }
    }

    fn binary(&mut self, left: &Expr, operator: &BinaryOperator, right: &Expr) -> Outcome {
        use BinaryOperator as Op;
        let named = if let Op::Custom(symbol) = operator { postgres_operators::named(symbol) } else { None };
        let operator = named.as_ref().unwrap_or(operator);
        if let Some(comparison) = comparison(operator) {
            return match left {
                Expr::Tuple(row) => self.rows(row, comparison, [right]),
                _ => self.compared(Operation::Compare(comparison), [left, right]),
            };
        }
        if !self.rules.strict
            && matches!(operator, Op::Arrow | Op::LongArrow)
            && let Expr::Value(index) = right
            && matches!(&index.value, sqlparser::ast::Value::Number(digits, _) if digits.starts_with('-'))
        {
            return Err(self.error(
                position(index.span).unwrap_or(self.at),
                SqlState::Unsupported.fault(NEGATIVE_INDEX),
            ));
        }
        let is_path = self.rules.json_paths && is_json_path(right);
        let operation = match operator {
            Op::Plus => Operation::Arithmetic(Arithmetic::Add),
            Op::Minus => Operation::Arithmetic(Arithmetic::Subtract),
            Op::Multiply => Operation::Arithmetic(Arithmetic::Multiply),
            Op::Divide => Operation::Arithmetic(Arithmetic::Divide),
            Op::Modulo => Operation::Arithmetic(Arithmetic::Remainder),
            // `sqlparser` reads `^` as XOR unless the dialect is its own for PostgreSQL.
            Op::BitwiseXor => return self.lowered("POWER", [left, right]),
            Op::ArrowAt => return self.operator(&functions::JSON_CONTAINS, [right, left]),
            Op::Custom(symbol) if symbol == "?|" => {
                return self.key_test(&functions::jsonb::HAS_ANY_KEY, left, right);
            }
            Op::Custom(symbol) if symbol == "?&" => {
                return self.key_test(&functions::jsonb::HAS_ALL_KEYS, left, right);
            }
            Op::Custom(symbol) if symbol == "&&" => return self.lowered("ARRAYS_OVERLAP", [left, right]),
            Op::Custom(symbol) if postgres_operators::is_like(symbol) => {
                let function = if symbol.ends_with('*') { &functions::ILIKE } else { &functions::LIKE };
                let like = self.operator(function, [left, right])?;
                return self.not_if(symbol.starts_with('!'), like);
            }
            other => Operation::Function(match other {
                Op::Arrow if is_path => &functions::FIELD_OR_PATH,
                Op::LongArrow if is_path => &functions::FIELD_OR_PATH_TEXT,
                Op::Question => &functions::HAS_KEY,
                Op::Arrow => &functions::FIELD,
                Op::LongArrow => &functions::FIELD_TEXT,
                Op::HashArrow => &functions::PATH,
                Op::HashLongArrow => &functions::PATH_TEXT,
                Op::StringConcat => &functions::CONCAT_OPERATOR,
                Op::Spaceship => &functions::IS_DISTINCT_FROM,
                Op::PGRegexMatch | Op::PGRegexNotMatch => &functions::REGEX_MATCH,
                Op::PGRegexIMatch | Op::PGRegexNotIMatch => &functions::REGEX_IMATCH,
                Op::AtArrow => &functions::JSON_CONTAINS,
                Op::BitwiseAnd => &functions::BIT_AND,
                Op::BitwiseOr => &functions::BIT_OR,
                Op::PGBitwiseShiftLeft => &functions::SHIFT_LEFT,
                Op::PGBitwiseShiftRight => &functions::SHIFT_RIGHT,
                other => return self.unsupported(&format!("the operator {other} is not supported")),
            }),
        };
        let mut operands = self.bind_all([left, right])?;
        if let (Op::HashArrow | Op::HashLongArrow, Some(path)) = (operator, operands.last_mut()) {
            self.expand_path(path);
        }
        let operation = self.jsonb_operator(operation, &mut operands[0])?;
        let bound = self.call(self.at, operation, operands)?;
        self.not_if(matches!(operator, Op::Spaceship | Op::PGRegexNotMatch | Op::PGRegexNotIMatch), bound)
    }

    /// Turns PostgreSQL's path `'{a,0}'` into an array.
    fn expand_path(&self, path: &mut Bound) {
        if let Expression::Constant(Value::Text(text)) = &path.expression
            && let Some(steps) = text.strip_prefix('{').and_then(|text| text.strip_suffix('}'))
            && self.rules.json_paths
        {
            let step = |step: &str| step.parse().map_or_else(|_| Value::text(step), Value::Integer).to_json();
            let steps =
                steps.split(',').map(|step| step.trim().trim_matches('"')).filter(|step| !step.is_empty());
            *path = Bound::constant(Value::array(steps.map(step)));
        }
    }

    /// Binds `.name`, `[index]` or `[from:to]` after a value.
    fn access(&mut self, value: Bound, access: &AccessExpr) -> Outcome {
        let (function, operands) = match access {
            AccessExpr::Dot(Expr::Identifier(name)) => {
                self.needs_standard_syntax(self.position_of(name), "a field after a dot")?;
                (&functions::FIELD, vec![value, Bound::text(&name.value)])
            }
            AccessExpr::Subscript(Subscript::Index { index }) => {
                let index = self.bind(index)?;
                let is_json = self.is_json_element(&value, &index);
                (if is_json { &functions::jsonb::PARTS[0] } else { &functions::ITEM }, vec![value, index])
            }
            AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                let function = if self.rules.slice_includes_end {
                    &functions::SLICE
                } else {
                    &functions::SLICE_EXCLUSIVE
                };
                let mut end = |bound: &Option<Expr>, open| match bound {
                    Some(bound) => self.bind(bound),
                    None => Ok(Bound::constant(Value::Integer(open))),
                };
                (function, vec![value, end(lower_bound, 0)?, end(upper_bound, i64::MAX)?])
            }
            AccessExpr::Dot(_) => return self.unsupported("method calls are not supported"),
        };
        self.call(self.at, Operation::Function(function), operands)
    }

    /// Fails if a value can never have one of these types.
    pub(super) fn expect_type(
        &self,
        at: usize,
        bound: &Bound,
        types: &[Type],
        what: &str,
    ) -> Result<(), SqlError> {
        match !self.rules.checks_types || types.iter().any(|kind| bound.types.may_be(*kind)) {
            true => Ok(()),
            false => Err(self.bind_error(
                at,
                SqlState::DatatypeMismatch.fault(format!("this expression is never {what}")),
            )),
        }
    }
}
