//! Binds `GENERATE_SERIES` where it gives rows: in `FROM`, and in the select list of a strict statement.

use super::bound::Bound;
use super::call::plain_arguments;
use super::coercion::{common_types, scalar_of};
use super::scope::Binder;
use super::zone_calls::fixed_length;
use crate::expressions::{Expression, Operation};
use crate::logical::query::Block;
use crate::logical::series::BOUNDS;
use crate::syntax::SERIES_VALUE;
use crate::syntax::ast::Located;
use crate::values::declared::Scalar;
use crate::values::{Type, Types};
use hstream_query::engine::{SqlError, ZoneUse, feature};
use sqlparser::ast::{Expr, Ident};

const MISPLACED: &str = "GENERATE_SERIES gives rows in strict mode, so a SELECT without groups or OVER can select it once, \
    outside of CASE and COALESCE: move it to FROM, or write ARRAY(SELECT GENERATE_SERIES(…)) for an array";

impl Binder<'_> {
    /// Binds a call in an expression as the column of the table that the parser has added for it.
    pub(super) fn selected_series(&mut self, at: usize) -> Result<Bound, SqlError> {
        match self.scope.series_call == Some(at) && !self.is_conditional && !self.scope.has_group_by {
            true => self.qualified(SERIES_VALUE, &Ident::with_quote('"', SERIES_VALUE)),
            false => Err(self.error(at, MISPLACED)),
        }
    }

    /// Refuses a selected series beside aggregates or `OVER`, which PostgreSQL computes before it adds the rows.
    pub(super) fn check_selected_series(&self, at: usize, block: &Block) -> Result<(), SqlError> {
        let is_grouped = block.select.grouping.as_ref().is_some_and(|grouping| !grouping.is_distinct);
        match (is_grouped || !block.calls.is_empty())
            && block.tables.iter().any(|table| table.alias == SERIES_VALUE)
        {
            true => Err(self.error(at, MISPLACED)),
            false => Ok(()),
        }
    }

    /// Binds the call as the array of an `UNNEST`. The types of the result are those of the elements.
    pub(super) fn series(&mut self, call: &Located) -> Result<Bound, SqlError> {
        let at = call.tokens.start;
        self.require(at, feature::SERIES)?;
        let is_plain = call.tokens.end == self.source.after_parentheses(at);
        let written = match &call.expr {
            Expr::Function(function) if is_plain => plain_arguments(function),
            _ => None,
        };
        let Some(written) = written.filter(|written| (2..=3).contains(&written.len())) else {
            return Err(
                self.error(at, "GENERATE_SERIES takes a first value, a last value and an optional step")
            );
        };
        self.at = at;
        let arguments = self.bind_all(written)?;
        self.series_of(at, arguments)
    }

    /// Like [`Binder::series`], with two or three bound arguments.
    pub(super) fn series_of(&self, at: usize, mut arguments: Vec<Bound>) -> Result<Bound, SqlError> {
        self.infer(&Operation::Function(&BOUNDS), &mut arguments);
        let are_all = |kinds: Types| arguments.iter().all(|argument| kinds.or(argument.types) == kinds);
        let types = if are_all(Types::of(Type::Integer)) {
            match self.rules.session.set_functions {
                true => common_types(arguments.iter().map(|argument| argument.types)),
                false => Types::of(Type::Integer),
            }
        } else if are_all(Types::NUMBER) {
            Types::of(Type::Integer).or(Types::of(Type::Decimal))
        } else if arguments.get(2).is_some_and(|step| !step.types.may_be(Type::Integer)) {
            match arguments.iter().any(|argument| Types::NUMBER.or(argument.types) == Types::NUMBER) {
                true => Types::ANY,
                false if lacks_zone(&arguments[..2]) => Scalar::Timestamp.types(),
                false => Types::of(Type::Timestamp),
            }
        } else {
            Types::ANY
        };
        if let [first, last, step] = &mut arguments[..]
            && types.may_be(Type::Timestamp)
            && types.declared().is_none()
        {
            self.make_instant(at, first)?;
            self.make_instant(at, last)?;
            if types.only().is_some() && fixed_length(step).is_none() {
                self.note_zone(ZoneUse::Offset);
            }
            arguments.extend(self.zone_argument());
        }
        let is_constant =
            arguments.iter().all(|argument| matches!(argument.expression, Expression::Constant(_)));
        // The call is not folded, because the planner recognises it.
        let arguments = arguments.into_iter().map(|argument| argument.expression).collect();
        let expression =
            Expression::call(Operation::Function(&BOUNDS), arguments).ok_or_else(|| self.too_deep(at))?;
        if is_constant {
            expression.evaluate(&[]).map_err(|why| self.bind_error(at, why))?;
        }
        Ok(Bound { expression, types })
    }
}

/// Whether a series between these bounds has a `TIMESTAMP`. As in PostgreSQL, two dates give a `TIMESTAMPTZ`.
fn lacks_zone(bounds: &[Bound]) -> bool {
    let has = |scalar| bounds.iter().any(|bound| scalar_of(bound.types) == Some(scalar));
    has(Scalar::Timestamp) && !has(Scalar::TimestampTz)
}
