//! Parses a whole query: `WITH`, its members, and the clauses that apply to its result.

use super::ast::{Rows, Select, Table};
use super::cursor::Cursor;
use super::keywords::is_word;
use super::sets::all_from;
use super::unsupported::AFTER_WITH;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

/// Maximum nesting of queries.
pub(super) const MAX_DEPTH: usize = 16;
/// Maximum number of subqueries within the expressions of one `SELECT`.
const MAX_SUBQUERIES: usize = 16;

impl Cursor<'_> {
    /// Whether a query starts here.
    pub(super) fn is_query(&self) -> bool {
        self.is_query_at(0)
    }

    /// Whether a query starts this many tokens ahead.
    pub(super) fn is_query_at(&self, mut ahead: usize) -> bool {
        while self.has_standard_syntax() && ahead < MAX_DEPTH && *self.peek(ahead) == Token::LParen {
            ahead += 1;
        }
        is_word(self.peek(ahead), "SELECT")
            || (self.has_standard_syntax() && is_word(self.peek(ahead), "WITH"))
    }

    /// Parses `[WITH …] SELECT … [UNION …] [ORDER BY …] [EMIT …] [WITH (…)]`.
    pub(crate) fn select(&mut self) -> Result<Box<Select>, SqlError> {
        if self.depth == MAX_DEPTH {
            return Err(self.refused(format!("queries can be nested at most {MAX_DEPTH} levels deep")));
        }
        self.depth += 1;
        let start = self.at();
        let with = if self.take_words(&["WITH"]) { self.list(Self::named_query)? } else { Vec::new() };
        if !with.is_empty() {
            self.refuse(&AFTER_WITH)?;
        }
        let mut select = Box::new(self.set_operations()?);
        self.result_clauses(&mut select)?;
        self.subqueries(start, &mut select)?;
        (select.with, select.tokens) = (with, start..self.at());
        self.depth -= 1;
        Ok(select)
    }

    /// `name [(columns)] AS (query)`
    fn named_query(&mut self) -> Result<Table, SqlError> {
        if is_word(self.peek(0), "RECURSIVE") && !is_word(self.peek(1), "AS") {
            return Err(self.refused(SqlState::Unsupported.fault("WITH RECURSIVE is not supported")));
        }
        let at = self.at();
        let alias = Some(self.name("a name")?);
        let columns = self.column_names()?;
        self.expect("AS")?;
        let _ = self.take_words(&["MATERIALIZED"]) || self.take_words(&["NOT", "MATERIALIZED"]);
        let rows = self.rows_in_parentheses()?;
        self.note_named_query(alias.as_deref());
        Ok(Table { alias, columns, ..Table::new(at, rows) })
    }

    pub(super) fn member(&mut self) -> Result<Select, SqlError> {
        if self.has_standard_syntax() && *self.peek(0) == Token::LParen {
            self.skip(1);
            let select = self.select()?;
            return self.expect(")").map(|()| *select);
        }
        let start = self.at();
        let mut select = match self.rules.session.syntax && self.take_words(&["VALUES"]) {
            true => all_from(Table::new(start, self.listed_rows()?)),
            false => self.clauses()?,
        };
        self.subqueries(start, &mut select)?;
        select.tokens = start..self.at();
        Ok(select)
    }

    /// Parses the subqueries that the expressions since `start` have skipped.
    pub(super) fn subqueries(&mut self, start: usize, select: &mut Select) -> Result<(), SqlError> {
        let end = self.at();
        let skipped = self.skipped_subqueries(start);
        if let Some(at) = skipped.iter().nth(MAX_SUBQUERIES) {
            return Err(self.refused_at(
                *at,
                format!("the expressions of a SELECT have at most {MAX_SUBQUERIES} subqueries"),
            ));
        }
        for at in skipped {
            self.seek(at + 1);
            select.subqueries.push((at, *self.select()?));
            self.expect(")")?;
            self.seek(end);
        }
        Ok(())
    }

    /// Parses `(query)` or `(VALUES …)`.
    pub(super) fn rows_in_parentheses(&mut self) -> Result<Rows, SqlError> {
        self.expect("(")?;
        let rows = match self.take_words(&["VALUES"]) {
            true => self.listed_rows()?,
            false => Rows::Selects(vec![*self.select()?]),
        };
        self.expect(")").map(|()| rows)
    }

    /// Parses what follows `VALUES`.
    fn listed_rows(&mut self) -> Result<Rows, SqlError> {
        self.list(|cursor| Ok((cursor.at(), cursor.parenthesised(Self::expression)?))).map(Rows::Values)
    }

    /// Parses an optional list of names in parentheses.
    pub(super) fn column_names(&mut self) -> Result<Vec<String>, SqlError> {
        match self.peek(0) {
            Token::LParen => {
                self.parenthesised(|cursor| cursor.name("a column").inspect(|_| cursor.note_column()))
            }
            _ => Ok(Vec::new()),
        }
    }
}
