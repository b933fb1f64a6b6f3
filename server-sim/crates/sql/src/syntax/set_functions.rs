//! Parses the functions that give rows in a PostgreSQL session, in `FROM` and in the select list. Each becomes an `UNNEST`.

use super::ast::{Item, Join, JoinKind, Located, Rows, Select, Table};
use super::cursor::Cursor;
use hstream_query::engine::SqlError;
use sqlparser::ast::Expr;

/// The name of the table for the calls in a select list, and of its column.
pub(crate) const SET_ROW: &str = "set function";

/// A function that gives any number of rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetFunction {
    Unnest,
    Series,
    Subscripts,
    /// Each element `x` of an array with its position `n`.
    ExpandArray,
    PartitionAncestors,
    /// The elements of the result of this scalar function.
    ElementsOf(&'static str),
}

const NAMES: [(&str, SetFunction); 8] = [
    ("UNNEST", SetFunction::Unnest),
    ("EXPLODE", SetFunction::Unnest),
    ("GENERATE_SERIES", SetFunction::Series),
    ("GENERATE_SUBSCRIPTS", SetFunction::Subscripts),
    ("_PG_EXPANDARRAY", SetFunction::ExpandArray),
    ("PG_PARTITION_ANCESTORS", SetFunction::PartitionAncestors),
    ("STRING_TO_TABLE", SetFunction::ElementsOf("STRING_TO_ARRAY")),
    ("REGEXP_SPLIT_TO_TABLE", SetFunction::ElementsOf("REGEXP_SPLIT_TO_ARRAY")),
];

impl SetFunction {
    pub(crate) fn named(name: &str) -> Option<SetFunction> {
        NAMES.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, function)| function)
    }
}

fn rows_of(calls: Located, has_ordinal: bool, is_item: bool) -> Rows {
    Rows::Unnest { array: Box::new(calls), has_ordinal, is_item, is_series: false, is_call: true }
}

impl Cursor<'_> {
    /// Parses a call in `FROM`.
    pub(super) fn function_rows(&mut self) -> Result<Rows, SqlError> {
        let call = self.call()?;
        Ok(rows_of(call, self.take_words(&["WITH", "ORDINALITY"]), false))
    }

    /// Adds one table for all set functions of a select list. The binder reads each call as a part of that table's column.
    pub(super) fn move_set_functions(&mut self, select: &mut Select) -> Result<(), SqlError> {
        let (source, end) = (self.source, self.at());
        let is = |token: usize, word: &str| source.token(token).eq_ignore_ascii_case(word);
        let mut calls = Vec::new();
        for item in &select.items {
            let Item::Named { value, .. } = item else { continue };
            let mut token = value.tokens.start;
            while token < value.tokens.end {
                let is_call = is(token + 1, "(") && SetFunction::named(source.token(token)).is_some();
                if is_call && !is(token - 1, "IN") {
                    self.seek(token);
                    calls.push(self.call()?);
                }
                let is_subquery = is(token, "(") && (is(token + 1, "SELECT") || is(token + 1, "WITH"));
                token = if is_call || is_subquery { source.after_parentheses(token) } else { token + 1 };
            }
        }
        self.seek(end);
        let Some((first, last)) = calls.first().zip(calls.last()) else { return Ok(()) };
        let (at, tokens) = (first.tokens.start, first.tokens.start..last.tokens.end);
        let expr = Expr::Tuple(calls.into_iter().map(|call| call.expr).collect());
        let tables = &mut select.from.get_or_insert_default().tables;
        let join = (!tables.is_empty()).then(|| Join::new(JoinKind::Inner));
        let table = Table::new(at, rows_of(Located { expr, tokens }, false, true));
        tables.push(Table { alias: Some(SET_ROW.to_owned()), join, ..table });
        Ok(())
    }
}
