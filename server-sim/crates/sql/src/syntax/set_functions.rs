//! Parses the functions that give rows in a PostgreSQL session, in `FROM` and in the select list. Each becomes an
//! `UNNEST`.

use super::ast::{Item, Join, JoinKind, Located, Rows, Select, Table};
use super::cursor::Cursor;
use super::keywords::is_word;
use super::select::MAX_ITEMS;
use super::sets::all_from;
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
    Json(JsonRows),
}

/// The rows of a JSON document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JsonRows {
    Elements { as_text: bool },
    Fields { as_text: bool },
    Keys,
}

const NAMES: &[(&str, SetFunction)] = &[
    ("UNNEST", SetFunction::Unnest),
    ("EXPLODE", SetFunction::Unnest),
    ("GENERATE_SERIES", SetFunction::Series),
    ("GENERATE_SUBSCRIPTS", SetFunction::Subscripts),
    ("_PG_EXPANDARRAY", SetFunction::ExpandArray),
    ("PG_PARTITION_ANCESTORS", SetFunction::PartitionAncestors),
    ("STRING_TO_TABLE", SetFunction::ElementsOf("STRING_TO_ARRAY")),
    ("REGEXP_SPLIT_TO_TABLE", SetFunction::ElementsOf("REGEXP_SPLIT_TO_ARRAY")),
    ("JSON_ARRAY_ELEMENTS", SetFunction::Json(JsonRows::Elements { as_text: false })),
    ("JSON_ARRAY_ELEMENTS_TEXT", SetFunction::Json(JsonRows::Elements { as_text: true })),
    ("JSON_EACH", SetFunction::Json(JsonRows::Fields { as_text: false })),
    ("JSON_EACH_TEXT", SetFunction::Json(JsonRows::Fields { as_text: true })),
    ("JSON_OBJECT_KEYS", SetFunction::Json(JsonRows::Keys)),
    ("JSONB_ARRAY_ELEMENTS", SetFunction::Json(JsonRows::Elements { as_text: false })),
    ("JSONB_ARRAY_ELEMENTS_TEXT", SetFunction::Json(JsonRows::Elements { as_text: true })),
    ("JSONB_EACH", SetFunction::Json(JsonRows::Fields { as_text: false })),
    ("JSONB_EACH_TEXT", SetFunction::Json(JsonRows::Fields { as_text: true })),
    ("JSONB_OBJECT_KEYS", SetFunction::Json(JsonRows::Keys)),
];

impl SetFunction {
    pub(crate) fn named(name: &str) -> Option<SetFunction> {
        NAMES
            .iter()
            .copied()
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, function)| function)
    }
}

fn rows_of(calls: Located, has_ordinal: bool, is_item: bool) -> Rows {
    Rows::Unnest { array: Box::new(calls), has_ordinal, is_item, is_series: false, is_call: true }
}

fn add_table(select: &mut Select, calls: Vec<Located>) {
    let Some((first, last)) = calls.first().zip(calls.last()) else { return };
    let at = first.tokens.start;
    let tokens = first.tokens.start..last.tokens.end;
    let expr = Expr::Tuple(calls.into_iter().map(|call| call.expr).collect());
    let tables = &mut select.from.get_or_insert_default().tables;
    let join = (!tables.is_empty()).then(|| Join::new(JoinKind::Inner));
    let table = Table::new(at, rows_of(Located { expr, tokens }, false, true));
    tables.push(Table { alias: Some(SET_ROW.to_owned()), join, ..table });
}

/// Moves a function into a subquery, because a join with the elements of each row takes no condition and has no key.
pub(super) fn isolate(table: &mut Table) {
    let alias = table.alias.clone();
    let columns = std::mem::take(&mut table.columns);
    let rows = std::mem::replace(&mut table.rows, Rows::Values(Vec::new()));
    table.is_lateral = matches!(rows, Rows::Unnest { is_call: true, .. });
    table.rows = Rows::Selects(vec![all_from(Table { alias, columns, ..Table::new(table.at, rows) })]);
}

/// The call or the array that gives the rows of a table, also after [`isolate`].
pub(crate) fn function_of(table: &Table) -> Option<&Expr> {
    match &table.rows {
        Rows::Unnest { array, .. } => Some(&array.expr),
        Rows::Selects(selects) => {
            function_of(selects.first()?.from.as_ref()?.tables.first().filter(|inner| inner.at == table.at)?)
        }
        Rows::Named(_) | Rows::Values(_) => None,
    }
}

impl Cursor<'_> {
    /// Parses `UNNEST(a, b)` in `FROM` as a subquery. Consumes nothing unless it has several arrays.
    pub(super) fn zipped_arrays(&mut self) -> Result<Option<Rows>, SqlError> {
        let start = self.at();
        if !self.rules.session.set_functions
            || !is_word(self.peek(0), "UNNEST")
            || self.source.token(start + 1) != "("
        {
            return Ok(None);
        }
        self.skip(1);
        let arrays = self.parenthesised(Self::expression)?;
        self.seek(start);
        if arrays.len() == 1 {
            return Ok(None);
        } else if arrays.len() > MAX_ITEMS {
            return Err(self.refused(format!("UNNEST takes at most {MAX_ITEMS} arrays")));
        }
        let table = Table::new(start, self.function_rows()?);
        let mut select = Select { tokens: start..self.at(), ..all_from(table) };
        self.subqueries(start, &mut select)?;
        Ok(Some(Rows::Selects(vec![select])))
    }

    /// Parses a call in `FROM`.
    pub(super) fn function_rows(&mut self) -> Result<Rows, SqlError> {
        let call = self.call()?;
        Ok(rows_of(call, self.take_words(&["WITH", "ORDINALITY"]), false))
    }

    /// Adds one table for all set functions of a select list. The binder reads each call as a part of that table's
    /// column.
    pub(super) fn move_set_functions(&mut self, select: &mut Select) -> Result<(), SqlError> {
        let source = self.source;
        let end = self.at();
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
        add_table(select, calls);
        Ok(())
    }
}
