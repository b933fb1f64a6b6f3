//! Parses `INSERT`.

use super::ast::Located;
use super::cursor::Cursor;
use super::keywords::is_word;
use super::statement_ast::{Insert, Statement};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

pub(crate) const NEEDS_TABLE: &str =
    "ON CONFLICT and RETURNING are not supported for a stream, which INSERT appends to: they need a table";

impl Cursor<'_> {
    /// Parses what follows `INSERT`.
    pub(super) fn insert(&mut self) -> Result<Statement, SqlError> {
        self.expect("INTO")?;
        let stream = self.resource("a stream")?;
        if self.is_query() {
            return Ok(Statement::InsertSelect { stream, select: self.select()? });
        }
        let columns = if self.take("VALUES") {
            None
        } else {
            self.expecting("SELECT");
            let columns = self.parenthesised(|cursor| match cursor.peek(0) {
                token if is_word(token, "@key") => cursor.name("a column").map(|_| None),
                Token::Word(word) if word.quote_style.is_none() && word.value.starts_with('@') => {
                    Err(cursor.refused("INSERT can set only @key and fields"))
                }
                _ => cursor.column_name().map(Some),
            })?;
            if is_word(self.peek(0), "SELECT") {
                return Err(self.refused(
                    SqlState::Unsupported
                        .fault("a column list before SELECT is not supported: name the columns with AS"),
                ));
            }
            self.expect("VALUES")?;
            Some(columns)
        };
        let row = |cursor: &mut Self| cursor.inserted_row(columns.is_some());
        let rows = if self.has_standard_syntax() { self.list(row)? } else { vec![row(self)?] };
        if is_word(self.peek(0), "ON") || is_word(self.peek(0), "RETURNING") {
            return Err(self.refused(SqlState::Unsupported.fault(NEEDS_TABLE)));
        }
        Ok(Statement::Insert(Insert { stream, columns, rows }))
    }

    /// Parses values in parentheses. Without columns, it also takes one value that is a whole record.
    fn inserted_row(&mut self, has_columns: bool) -> Result<(usize, Vec<Located>), SqlError> {
        let at = self.at();
        // The parentheses of `('{}')::JSONB` belong to the value.
        let is_list = || {
            let next = self.source.token(self.source.after_parentheses(at)).to_ascii_uppercase();
            matches!(next.as_str(), "," | ";" | "" | "ON" | "RETURNING")
        };
        if has_columns
            || (self.has_standard_syntax() && *self.peek(0) == Token::LParen && !self.is_query() && is_list())
        {
            return Ok((at, self.parenthesised(Self::expression)?));
        }
        Ok((at, vec![self.expression()?]))
    }
}
