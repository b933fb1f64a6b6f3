//! Parses `CREATE INDEX` and `DROP INDEX`.

use super::columns::ColumnName;
use super::cursor::Cursor;
use super::keywords::{is_any_word, is_word};
use hstream_query::engine::{CreateIndex, DropIndex, IndexColumn, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

/// The limit of PostgreSQL.
const MAX_COLUMNS: usize = 32;
/// These operator classes compare bytes, as every index does. Django names them.
const OPERATOR_CLASSES: [&str; 3] = ["text_pattern_ops", "varchar_pattern_ops", "bpchar_pattern_ops"];
const EXPRESSIONS: &str =
    "indexes on an expression are not supported: compute it in a view, and index that column";
/// A word after a column or after the list, and the reason for refusing it.
const CLAUSES: [(&str, &str); 5] = [
    ("WHERE", "partial indexes are not supported: put the columns of the condition first in the index"),
    ("INCLUDE", "INCLUDE is not supported: an index gives access to all columns"),
    ("COLLATE", "COLLATE is not supported"),
    ("WITH", "options of an index are not supported"),
    ("TABLESPACE", "tablespaces are not supported"),
];

impl Cursor<'_> {
    /// Parses what follows `CREATE INDEX`.
    pub(super) fn create_index(&mut self) -> Result<CreateIndex, SqlError> {
        // Every build is concurrent.
        self.take_words(&["CONCURRENTLY"]);
        let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
        let has_name = if_not_exists || !is_word(self.peek(0), "ON") || is_word(self.peek(1), "ON");
        let name = has_name.then(|| self.folded_name("an index")).transpose()?;
        self.expect("ON")?;
        let relation = self.resource("a table or a view")?;
        if self.take("USING") && !self.take("BTREE") && !self.take("HASH") {
            return Err(self.refused(
                SqlState::Unsupported.fault("only the index methods btree and hash are supported"),
            ));
        }
        let at = self.at();
        let columns = self.parenthesised(Self::index_column)?;
        if columns.len() > MAX_COLUMNS {
            let text = format!("an index can have at most {MAX_COLUMNS} columns");
            return Err(self.refused_at(at, SqlState::LimitExceeded.fault(text)));
        }
        self.refuse(&CLAUSES).map(|()| CreateIndex { name, relation, columns, if_not_exists })
    }

    fn index_column(&mut self) -> Result<(IndexColumn, bool), SqlError> {
        if !matches!(
            (self.peek(0), self.peek(1)),
            (Token::Word(_), Token::Word(_) | Token::Comma | Token::RParen | Token::EOF)
                | (Token::RParen | Token::EOF, _)
        ) {
            return Err(self.refused(SqlState::Unsupported.fault(EXPRESSIONS)));
        }
        let ColumnName { name, is_quoted, .. } = self.column_name()?;
        self.refuse(&CLAUSES)?;
        self.skip(usize::from(is_any_word(self.peek(0), &OPERATOR_CLASSES)));
        let is_descending = !self.take("ASC") && self.take("DESC");
        let nulls_first = if self.take("NULLS") {
            self.one_of(&[("FIRST", true), ("LAST", false)])?
        } else {
            is_descending
        };
        Ok((IndexColumn { name, is_descending, nulls_first }, is_quoted))
    }

    /// Parses what follows `DROP INDEX`.
    pub(super) fn drop_index(&mut self) -> Result<DropIndex, SqlError> {
        self.take_words(&["CONCURRENTLY"]);
        let if_exists = self.take_words(&["IF", "EXISTS"]);
        let name = self.resource("an index")?;
        let relation = self.take("ON").then(|| self.resource("a table or a view")).transpose()?;
        // Nothing depends on an index.
        let _ = self.take_words(&["RESTRICT"]) || self.take_words(&["CASCADE"]);
        Ok(DropIndex { name, relation, if_exists })
    }
}
