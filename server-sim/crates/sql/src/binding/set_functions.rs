//! Binds the functions that give rows in a PostgreSQL session as arrays for `UNNEST`.
//!
//! The calls of one select list advance together, so they share an array. Each of its elements has a value for every
//! call.

use super::bound::Bound;
use super::call::{name_of, plain_arguments};
use super::coercion::array_of;
use super::scope::Binder;
use super::tuple_functions::json_columns;
use super::visible::Part;
use crate::expressions::functions::tuples::ZIP;
use crate::expressions::functions::{ARRAY, Function, ITEM, bounded_array};
use crate::expressions::{Expression, Operation};
use crate::logical::query::Block;
use crate::logical::series::{BOUNDS, Series, is_series};
use crate::syntax::ast::Located;
use crate::syntax::position;
use crate::syntax::set_functions::{SET_ROW, SetFunction};
use crate::values::declared::{ColumnType, Scalar};
use crate::values::{Type, Types, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::{Base, PgType};
use sqlparser::ast::{self, AccessExpr, Expr, Ident};

type Outcome = Result<Bound, SqlError>;

const MISPLACED: &str = "a function that gives rows is supported only in FROM, or in a select list without OVER and outside of \
    aggregates, CASE, COALESCE and other such functions";
const JSON: Types = Types::of(Type::Json);

/// Lists the values that a result of [`BOUNDS`] describes.
static SERIES_VALUES: Function =
    Function::new("GENERATE_SERIES beside another set function", &[JSON], JSON, |of| {
        let series = Series::of_array(&of[0].to_text());
        bounded_array(series.iter().flat_map(|series| series.values(0)).map(|value| value.to_json()))
    });

static EXPANDED: Function = Function::new("_PG_EXPANDARRAY", &[JSON], JSON, |of| {
    bounded_array((1..).zip(of[0].elements()?).map(|(n, x)| format!(r#"{{"n":{n},"x":{x}}}"#)))
});

/// Whether an expression is `(_pg_expandarray(…)).n`.
pub(super) fn is_element_position(root: &Expr, path: &[AccessExpr]) -> bool {
    let (Expr::Nested(inner), [AccessExpr::Dot(Expr::Identifier(field))]) = (root, path) else {
        return false;
    };
    field.value == "n"
        && matches!(&**inner, Expr::Function(call) if SetFunction::named(&name_of(call)) == Some(SetFunction::ExpandArray))
}

impl Binder<'_> {
    /// Binds a call in `FROM`, or the tuple of the calls in a select list. The types of the result are those of the
    /// elements.
    pub(super) fn function_rows(&mut self, calls: &Located) -> Outcome {
        let at = calls.tokens.start;
        match (&calls.expr, SetFunction::named(self.source.token(at))) {
            (Expr::Tuple(calls), _) => self.zipped_rows(at, calls),
            (_, Some(SetFunction::ExpandArray)) => Err(self.error(
                at,
                SqlState::Unsupported
                    .fault("_PG_EXPANDARRAY is not supported in FROM: use UNNEST(…) WITH ORDINALITY"),
            )),
            (Expr::Function(call), Some(_)) => self.elements(at, call),
            _ => {
                let value = self.located(calls)?;
                Ok(Bound {
                    types: value.types,
                    ..self.plain_call(at, Operation::Function(&ARRAY), vec![value])?
                })
            }
        }
    }

    fn zipped_rows(&mut self, at: usize, calls: &[Expr]) -> Outcome {
        let mut arrays = Vec::new();
        let mut known = Vec::new();
        for call in calls {
            let Expr::Function(call) = call else { continue };
            let at = call.name.0.first().and_then(|name| position(name.as_ident()?.span)).unwrap_or(at);
            let array = self.elements(at, call)?;
            known.push((at, array.types));
            arrays.push(array);
        }
        self.scope.set_calls = known;
        if arrays.len() == 1 {
            return Ok(arrays.swap_remove(0));
        }
        self.zipped(at, arrays)
    }

    /// Pairs the elements of arrays or series by position.
    pub(super) fn zipped(&self, at: usize, arrays: Vec<Bound>) -> Outcome {
        let listed = arrays.into_iter().map(|array| Bound { types: JSON, ..array }).map(|array| {
            match is_series(&array.expression) {
                true => self.plain_call(at, Operation::Function(&SERIES_VALUES), vec![array]),
                false => Ok(array),
            }
        });
        self.plain_call(at, Operation::Function(&ZIP), listed.collect::<Result<_, _>>()?)
    }

    /// Binds the arguments of a set function. A call with further clauses has none, and so is refused.
    pub(super) fn set_arguments(&mut self, at: usize, call: &ast::Function) -> Result<Vec<Bound>, SqlError> {
        let is_plain = call.over.is_none() && call.filter.is_none();
        self.at = at;
        self.bind_all(plain_arguments(call).filter(|_| is_plain).unwrap_or_default())
    }

    /// Binds a set function as an array that has the types of its elements.
    fn elements(&mut self, at: usize, call: &ast::Function) -> Outcome {
        let name = name_of(call);
        let of = self.set_arguments(at, call)?;
        let of_array = |array: Bound| Bound { types: self.element_types(&array, false).0, ..array };
        match (SetFunction::named(&name), &of[..]) {
            (Some(SetFunction::Series), [_, _] | [_, _, _]) => self.series_of(at, of),
            (Some(SetFunction::Unnest), [array]) => self.flattened(at, array.clone()).map(of_array),
            (Some(SetFunction::ElementsOf(function)), _) => self.scalar(at, function, of).map(of_array),
            (Some(SetFunction::Json(rows)), _) => self.json_rows(at, rows, &of),
            (Some(SetFunction::ExpandArray), [_]) => self.plain_call(at, Operation::Function(&EXPANDED), of),
            (Some(SetFunction::Subscripts), [_, _]) => {
                let end = |name| self.scalar(at, name, of.clone()).map(|end| end.expression);
                let series = Expression::call(
                    Operation::Function(&BOUNDS),
                    vec![end("ARRAY_LOWER")?, end("ARRAY_UPPER")?],
                );
                Ok(Bound {
                    expression: series.ok_or_else(|| self.too_deep(at))?,
                    types: Scalar::Integer.types(),
                })
            }
            // No table is partitioned.
            (Some(SetFunction::PartitionAncestors), [_]) => {
                Ok(Bound::constant(Value::Null).with_type(PgType::of(Base::RegClass).static_type()))
            }
            _ => Err(self.error(
                at,
                SqlState::UndefinedFunction
                    .fault(format!("there is no function {name} with these arguments")),
            )),
        }
    }

    /// In a session, `UNNEST` gives the elements of all dimensions.
    pub(super) fn flattened(&self, at: usize, mut array: Bound) -> Outcome {
        while let Some(inner) = array_of(array.types).and_then(ColumnType::element)
            && inner.levels > 0
            && !inner.is_vector()
            && self.rules.session.set_functions
        {
            self.refuse_in_definition(at, "UNNEST of a nested array", "use FLATTEN and a cast")?;
            array = self.scalar(at, "FLATTEN", vec![array])?.with_type(inner);
        }
        Ok(array)
    }

    /// Binds a call in an expression as its value in the current row. `GROUP BY` and `ORDER BY` can repeat a selected
    /// call.
    pub(super) fn selected_element(&mut self, at: usize, function: SetFunction) -> Outcome {
        let calls = &self.scope.set_calls;
        let text = |at: usize| self.source.compact(at..self.source.after_parentheses(at));
        let found = calls.iter().position(|(call, _)| *call == at);
        let found = found.or_else(|| calls.iter().position(|(call, _)| text(*call) == text(at)));
        let is_allowed = self.no_aggregates.is_none() || self.scope.group_by.is_some_and(|start| at >= start);
        let Some(index) = found.filter(|_| is_allowed && !self.is_conditional) else {
            return Err(self.error(at, SqlState::Unsupported.fault(MISPLACED)));
        };
        let types = calls[index].1;
        let is_alone = calls.len() == 1;
        let mut value = self.qualified(SET_ROW, &Ident::with_quote('"', SET_ROW))?;
        if !is_alone {
            value = self.part_of(at, value.expression, Part { index, reader: &ITEM, types })?;
        }
        let SetFunction::Json(rows) = function else { return Ok(value) };
        match json_columns(rows)[..] {
            [(_, part)] => self.part_of(at, value.expression, part),
            _ => Err(self.error(
                at,
                SqlState::Unsupported.fault("a function with several columns is supported only in FROM"),
            )),
        }
    }

    /// Refuses a selected set function beside `OVER`, which PostgreSQL computes before it adds the rows.
    pub(super) fn check_set_functions(&self, at: usize, block: &Block) -> Result<(), SqlError> {
        match self.rules.session.set_functions
            && !block.calls.is_empty()
            && block.tables.iter().any(|table| table.alias == SET_ROW)
        {
            true => Err(self.error(at, SqlState::Unsupported.fault(MISPLACED))),
            false => Ok(()),
        }
    }
}
