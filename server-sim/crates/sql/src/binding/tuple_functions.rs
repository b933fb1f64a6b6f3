//! Binds the set functions whose rows are tuples: `UNNEST` of several arrays, and those that take JSON apart.
//!
//! Each tuple is one element for `UNNEST`, and a column is a [`Part`] of it. A JSON value is read with `->`, so that
//! its `null` behaves as in any other document.

use super::bound::Bound;
use super::call::{name_of, plain_arguments};
use super::scope::Binder;
use super::visible::{Known, Part};
use crate::expressions::functions::{ITEM, jsonb, tuples};
use crate::expressions::{Expression, Operation};
use crate::syntax::ast;
use crate::syntax::set_functions::{JsonRows, SetFunction, function_of};
use crate::values::declared::Scalar;
use crate::values::record::Column;
use crate::values::{Types, Value};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{Expr, Ident};

/// The columns in which `UNNEST` gives a tuple and its position.
pub(super) const TUPLE_COLUMNS: [&str; 2] = ["tuple", "ordinality"];

/// A column with its name. One without a name takes the function's alias.
type TupleColumn = (Option<&'static str>, Part);

pub(super) struct Tuples {
    /// An array of arrays.
    pub(super) rows: Expression,
    pub(super) columns: Vec<TupleColumn>,
}

pub(super) fn gives_tuples(call: &Expr) -> bool {
    let Expr::Function(call) = call else { return false };
    match SetFunction::named(&name_of(call)) {
        Some(SetFunction::Unnest) => plain_arguments(call).is_some_and(|arrays| arrays.len() > 1),
        function => matches!(function, Some(SetFunction::Json(_))),
    }
}

pub(super) fn json_columns(rows: JsonRows) -> Vec<TupleColumn> {
    let [field, _, field_text, _] = &jsonb::PARTS;
    let part = |index, as_text| match as_text {
        true => Part { index, reader: field_text, types: Scalar::Text.types() },
        false => Part { index, reader: field, types: Scalar::Json.types() },
    };
    match rows {
        JsonRows::Elements { as_text } => vec![(Some("value"), part(0, as_text))],
        JsonRows::Fields { as_text } => vec![(Some("key"), part(0, true)), (Some("value"), part(1, as_text))],
        JsonRows::Keys => vec![(None, part(0, true))],
    }
}

impl Binder<'_> {
    /// Binds a call that [gives tuples](gives_tuples).
    pub(super) fn tuples(&mut self, at: usize, call: &Expr) -> Result<Tuples, SqlError> {
        let Expr::Function(call) = call else { return Err(self.error(at, "expected a function")) };
        let of = self.set_arguments(at, call)?;
        if let Some(SetFunction::Json(rows)) = SetFunction::named(&name_of(call)) {
            return Ok(Tuples {
                rows: self.json_rows(at, rows, &of)?.expression,
                columns: json_columns(rows),
            });
        }
        let arrays = of.into_iter().map(|array| self.flattened(at, array)).collect::<Result<Vec<_>, _>>()?;
        let column = |(index, array)| {
            (Some("unnest"), Part { index, reader: &ITEM, types: self.element_types(array, false).0 })
        };
        let columns = arrays.iter().enumerate().map(column).collect();
        Ok(Tuples { rows: self.zipped(at, arrays)?.expression, columns })
    }

    pub(super) fn json_rows(&self, at: usize, rows: JsonRows, of: &[Bound]) -> Result<Bound, SqlError> {
        let name = self.source.token(at).to_ascii_uppercase();
        let [document] = of else {
            return Err(
                self.error(at, SqlState::UndefinedFunction.fault(format!("{name} takes one JSON value")))
            );
        };
        let (function, advice) = match rows {
            JsonRows::Elements { .. } => (&tuples::ELEMENTS, "use UNNEST(array)"),
            JsonRows::Fields { .. } | JsonRows::Keys => (&tuples::FIELDS, "use UNNEST(JSON_KEYS(object))"),
        };
        self.refuse_in_definition(at, &name, advice)?;
        self.plain_call(at, Operation::Function(function), vec![self.jsonb_operand(at, document.clone())?])
    }

    /// Replaces the [`TUPLE_COLUMNS`] of a table with the columns that statements see.
    pub(super) fn name_tuple_columns(
        &mut self,
        written: &ast::Table,
        table: usize,
        columns: &[TupleColumn],
    ) -> Result<(), SqlError> {
        let alias = written.alias.as_deref().unwrap_or_default();
        let mut known = Vec::<Known>::new();
        let [tuple, ordinal] = TUPLE_COLUMNS;
        for (name, part) in columns {
            let label = name.unwrap_or(alias);
            let is_repeat = known.first().is_some_and(|first| first.name == label);
            let name = if is_repeat { format!("{label}_{}", part.index + 1) } else { label.to_owned() };
            known.push(Known {
                column: Column::Field(tuple.to_owned()),
                label: is_repeat.then(|| label.to_owned()),
                part: Some(*part),
                ..Known::new(&name, part.types, true)
            });
        }
        if matches!(written.rows, ast::Rows::Unnest { has_ordinal: true, .. }) {
            known.push(Known::new(ordinal, Scalar::BigInt.types(), true));
        }
        let defaults = Vec::from_iter(known.iter().map(|column| column.name.clone()));
        let names = self.renamed(written.at, &defaults, &written.columns)?;
        known.iter_mut().zip(names).for_each(|(column, name)| column.name = name);
        let visible = &mut self.scope.tables[table];
        (visible.known, visible.is_declared) = (known, true);
        Ok(())
    }

    /// Notes whether the last table is a function with one column. The alias of a JSON function also names that.
    pub(super) fn note_scalar_function(&mut self, written: &ast::Table) {
        let Some((call, (last, earlier))) = function_of(written).zip(self.scope.tables.split_last_mut())
        else {
            return;
        };
        let [only] = &mut last.known[..] else { return };
        let is_free = |alias: &String| earlier.iter().all(|other| other.find(&Ident::new(alias)).is_none());
        only.synonym = written.alias.clone().filter(|alias| gives_tuples(call) && is_free(alias));
        last.is_scalar = true;
    }

    pub(super) fn part_of(&self, at: usize, tuple: Expression, part: Part) -> Result<Bound, SqlError> {
        let operands = vec![
            Bound { expression: tuple, types: Types::ANY },
            Bound::constant(Value::Integer(part.index as i64)),
        ];
        Ok(Bound { types: part.types, ..self.plain_call(at, Operation::Function(part.reader), operands)? })
    }
}
