//! Parses `ALTER STREAM`, and recognises `ALTER … SET` of other resources.

use super::columns::ColumnName;
use super::cursor::Cursor;
use super::keywords::{is_any_word, is_word};
use super::statement_ast::{ColumnAction, Statement};
use hstream_query::engine::{ColumnChange, ColumnEdit, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

impl Cursor<'_> {
    /// Whether `ALTER … SET (` of a table, a view or a query is next.
    pub(super) fn is_set_hold(&self) -> bool {
        let kind = 1 + usize::from(is_word(self.peek(1), "MATERIALIZED"));
        let name = kind + if *self.peek(kind + 2) == Token::Period { 3 } else { 1 };
        self.has_standard_syntax()
            && is_word(self.peek(0), "ALTER")
            && is_any_word(self.peek(kind), &["TABLE", "VIEW", "QUERY"])
            && is_word(self.peek(name + 1), "SET")
            && *self.peek(name + 2) == Token::LParen
    }

    /// Parses what follows `ALTER STREAM`.
    pub(super) fn alter_stream(&mut self) -> Result<Statement, SqlError> {
        let name = self.resource("a stream")?;
        if self.take("SET") || self.take("WITH") {
            return Ok(Statement::AlterStream(name, self.settings()?));
        }
        if is_word(self.peek(0), "RENAME") {
            return Err(self.refused(SqlState::Unsupported.fault("RENAME is not supported, because stored records do not change: use CREATE STREAM … AS SELECT")));
        }
        // `ADD a INT, b INT` adds both columns. This is the `IF NOT EXISTS` of the preceding `ADD`.
        let mut adding = None;
        let actions = self.list(|cursor| match adding {
            Some(if_not_exists) if !is_any_word(cursor.peek(0), &["ADD", "DROP", "ALTER"]) => {
                cursor.added_column(if_not_exists).map(|action| vec![action])
            }
            _ if cursor.take("ADD") => {
                let _ = cursor.take_words(&["COLUMN"]) || cursor.take_words(&["COLUMNS"]);
                let if_not_exists = *adding.insert(cursor.take_words(&["IF", "NOT", "EXISTS"]));
                match cursor.peek(0) {
                    Token::LParen => cursor.parenthesised(|cursor| cursor.added_column(if_not_exists)),
                    _ => cursor.added_column(if_not_exists).map(|action| vec![action]),
                }
            }
            _ => {
                adding = None;
                cursor.changed_column().map(|action| vec![action])
            }
        })?;
        Ok(Statement::AlterColumns(name, actions.into_iter().flatten().collect()))
    }

    fn added_column(&mut self, if_not_exists: bool) -> Result<ColumnAction, SqlError> {
        if is_word(self.peek(0), "PRIMARY") && is_word(self.peek(1), "KEY") {
            return Err(self.refused("a stream has no primary key: use CREATE TABLE"));
        }
        Ok(ColumnAction::Add { column: Box::new(self.column_definition()?), if_not_exists })
    }

    /// Parses an action that starts with `DROP` or `ALTER`.
    fn changed_column(&mut self) -> Result<ColumnAction, SqlError> {
        let edited = |ColumnName { name, is_quoted, .. }, edit| {
            Ok(ColumnAction::Plain(ColumnChange::Edit { name, is_quoted, edit }))
        };
        let is_drop = self.one_of(&[("DROP", true), ("ALTER", false)])?;
        if is_drop && self.take_words(&["ALL", "COLUMNS"]) {
            return Ok(ColumnAction::Plain(ColumnChange::DropAll));
        }
        self.take_words(&["COLUMN"]);
        if is_drop {
            let edit =
                if self.take_words(&["IF", "EXISTS"]) { ColumnEdit::DropIfExists } else { ColumnEdit::Drop };
            return edited(self.column_name()?, edit);
        }
        let column = self.column_name()?;
        for (word, expected, not_null) in [("SET", "SET NOT NULL", true), ("DROP", "DROP NOT NULL", false)] {
            if self.take_words(&[word, "NOT", "NULL"]) {
                return edited(column, ColumnEdit::NotNull(not_null));
            }
            self.expecting(expected);
        }
        self.take_words(&["SET", "DATA"]);
        self.expect("TYPE")?;
        let data_type = self.column_type()?;
        if is_word(self.peek(0), "USING") {
            return Err(self.refused(SqlState::Unsupported.fault(
                "USING is not supported: stored records do not change, and are converted when they are read",
            )));
        }
        Ok(ColumnAction::Type(column, data_type))
    }
}
