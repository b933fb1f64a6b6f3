//! Parses the functions that give rows in a PostgreSQL session, in `FROM` and in the select list. Each becomes an
//! `UNNEST`.

use super::ast::{Item, Join, JoinKind, Located, Rows, Select, Table};
use super::cursor::Cursor;
use super::keywords::is_word;
use super::select::MAX_ITEMS;
use super::source::span;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName};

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

fn add_table(select: &mut Select, calls: Vec<Located>) {
    let Some((first, last)) = calls.first().zip(calls.last()) else { return };
    let (at, tokens) = (first.tokens.start, first.tokens.start..last.tokens.end);
    let expr = Expr::Tuple(calls.into_iter().map(|call| call.expr).collect());
    let tables = &mut select.from.get_or_insert_default().tables;
    let join = (!tables.is_empty()).then(|| Join::new(JoinKind::Inner));
    let table = Table::new(at, rows_of(Located { expr, tokens }, false, true));
    tables.push(Table { alias: Some(SET_ROW.to_owned()), join, ..table });
}

impl Cursor<'_> {
    /// Parses `UNNEST(a, b)` in `FROM` as `(SELECT UNNEST(a), UNNEST(b))`. Consumes nothing unless it has several
    /// arrays.
    pub(super) fn zipped_arrays(&mut self) -> Result<Option<Rows>, SqlError> {
        let start = self.at();
        if !self.rules.session.set_functions
            || !is_word(self.peek(0), "UNNEST")
            || self.source.token(start + 1) != "("
        {
            return Ok(None);
        }
        self.skip(1);
        let (arrays, end) = (self.parenthesised(Self::expression)?, self.at());
        self.seek(start);
        if arrays.len() == 1 {
            return Ok(None);
        } else if arrays.len() > MAX_ITEMS {
            return Err(self.refused(format!("UNNEST takes at most {MAX_ITEMS} arrays")));
        }
        let Expr::Function(mut call) = self.call()?.expr else { return Err(self.refused("expected arrays")) };
        self.seek(end);
        if self.take_words(&["WITH", "ORDINALITY"]) {
            return Err(self.refused_at(
                end,
                SqlState::Unsupported
                    .fault("WITH ORDINALITY is not supported for several arrays: add an array of positions"),
            ));
        }
        let calls = Vec::from_iter(arrays.into_iter().map(|Located { expr, tokens }| {
            // The binder tells the calls apart by their positions.
            call.name = ObjectName::from(vec![Ident::with_span(span(tokens.start), "unnest")]);
            if let FunctionArguments::List(list) = &mut call.args {
                list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(expr))];
            }
            Located { expr: Expr::Function(call.clone()), tokens }
        }));
        let items = calls.iter().map(|Located { expr, tokens }| Item::Named {
            value: Located { expr: expr.clone(), tokens: tokens.clone() },
            alias: None,
        });
        let mut select = Select { items: items.collect(), tokens: start..end, ..Select::default() };
        add_table(&mut select, calls);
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
        add_table(select, calls);
        Ok(())
    }
}
