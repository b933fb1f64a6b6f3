//! Recognises the statements about tables, and parses `CREATE TABLE`, `CREATE TABLES` and `ALTER TABLE`.

use super::ast::Setting;
use super::columns::{ColumnDefinition, ColumnList, ColumnName};
use super::cursor::Cursor;
use super::keywords::{is_any_word, is_word};
use super::table_change::{ChangeStatement, Target};
use hstream_query::engine::{SourceTables, SqlError};
use sqlparser::tokenizer::Token;
use std::ops::Range;

#[derive(Debug)]
pub(crate) enum TableStatement {
    Create {
        table: CreateTable,
        is_explained: bool,
    },
    FromSource(SourceTables, Vec<Setting>),
    Alter(Target, Vec<Alteration>),
    /// `ALTER TABLE … CLEAR WARNINGS`.
    ClearWarnings(Target),
    Change(Box<ChangeStatement>),
}

#[derive(Debug)]
pub(crate) struct CreateTable {
    pub(crate) tokens: Range<usize>,
    pub(crate) target: Target,
    pub(crate) if_not_exists: bool,
    pub(crate) columns: ColumnList,
    /// The tokens after the columns.
    pub(crate) tail: Range<usize>,
    pub(crate) follows: Option<String>,
    pub(crate) options: Vec<Setting>,
}

#[derive(Debug)]
pub(crate) enum Alteration {
    Add {
        column: Box<ColumnDefinition>,
        if_not_exists: bool,
    },
    Drop {
        column: ColumnName,
        if_exists: bool,
    },
    /// `ALTER COLUMN … TYPE`, with the tokens of the type.
    Type(ColumnName, Range<usize>),
    Rename(ColumnName, ColumnName),
    FollowSource,
}

impl Cursor<'_> {
    /// Parses the whole text if it is a statement about a table. The cursor returns to the start.
    pub(crate) fn table_statement(
        &mut self,
        is_table: impl Fn(&str) -> bool,
    ) -> Result<Option<TableStatement>, SqlError> {
        let is_explained = self.take_words(&["EXPLAIN"]);
        let statement = if self.is_create_table() {
            Some(TableStatement::Create { table: self.create_table()?, is_explained })
        } else if is_explained || self.is_set_hold() || self.is_set_owner() {
            None
        } else if let Some(tables) = self.source_tables()? {
            Some(TableStatement::FromSource(tables, self.options()?))
        } else if self.take_words(&["ALTER", "TABLE"]) {
            let target = self.target()?;
            Some(match self.take_words(&["CLEAR", "WARNINGS"]) {
                true => TableStatement::ClearWarnings(target),
                false => TableStatement::Alter(target, self.list(Self::alteration)?),
            })
        } else {
            self.change_statement(is_table)?.map(Box::new).map(TableStatement::Change)
        };
        if statement.is_some() {
            self.end_of_statement()?;
        }
        self.seek(0);
        Ok(statement)
    }

    /// Whether `CREATE TABLE` with a column list is next. Without the list, it creates a view.
    fn is_create_table(&mut self) -> bool {
        let start = self.at();
        let is_table =
            self.take_words(&["CREATE", "TABLE"]) || self.take_words(&["CREATE", "OR", "REPLACE", "TABLE"]);
        self.take_words(&["IF", "NOT", "EXISTS"]);
        self.take_schema();
        let has_columns = *self.peek(1) == Token::LParen && !is_any_word(self.peek(0), &["AS", "WITH"]);
        self.seek(start);
        is_table && has_columns
    }

    /// Parses the start of `CREATE TABLES`, or of `CREATE TABLE … FROM` without columns, if one of them is next.
    fn source_tables(&mut self) -> Result<Option<SourceTables>, SqlError> {
        let start = self.at();
        if self.take_words(&["CREATE", "TABLES"]) {
            self.take_words(&["IF", "NOT", "EXISTS"]);
            self.expect("FROM")?;
            self.expect("CONNECTOR")?;
            return Ok(Some(SourceTables::All {
                connector: self.resource("a connector")?,
                prefix: String::new(),
            }));
        }
        let is_table = self.take_words(&["CREATE", "TABLE"]);
        let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
        self.take_schema();
        if !is_table || !is_word(self.peek(1), "FROM") {
            self.seek(start);
            return Ok(None);
        }
        let name = self.target()?.name;
        self.expect("FROM")?;
        Ok(Some(SourceTables::One { name, stream: self.resource("a stream")?, if_not_exists }))
    }

    fn create_table(&mut self) -> Result<CreateTable, SqlError> {
        let start = self.at();
        if !self.take_words(&["CREATE", "TABLE"]) {
            let message =
                "OR REPLACE would discard the rows of a table: use ALTER TABLE, or DROP TABLE first";
            return Err(self.refused_at(start + 1, message));
        }
        let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
        let target = self.target()?;
        let columns = self.column_list()?;
        let after_columns = self.at();
        let follows = if self.take("FROM") { Some(self.resource("a stream")?) } else { None };
        let options = self.options()?;
        if is_word(self.peek(0), "AS") {
            return Err(self.refused(
                "a table with columns has no SELECT: fill it with INSERT INTO … SELECT, or omit the columns to get a view",
            ));
        }
        let tokens = start..self.at();
        let tail = after_columns..self.at();
        Ok(CreateTable { tokens, target, if_not_exists, columns, tail, follows, options })
    }

    fn alteration(&mut self) -> Result<Alteration, SqlError> {
        let unsupported = "ALTER TABLE can only add and drop columns, widen their types, RENAME COLUMN, FOLLOW SOURCE, SET (HOLD_RECORDS = …), CLEAR WARNINGS \
                           and change the OWNER";
        if self.take_words(&["ALTER"]) {
            self.take_words(&["COLUMN"]);
            let column = self.column_name()?;
            return match self.take_words(&["TYPE"]) || self.take_words(&["SET", "DATA", "TYPE"]) {
                true => Ok(Alteration::Type(column, self.column_type()?)),
                false => Err(self.refused(unsupported)),
            };
        } else if self.take_words(&["FOLLOW", "SOURCE"]) {
            return Ok(Alteration::FollowSource);
        } else if !is_word(self.peek(1), "TO") && self.take_words(&["RENAME"]) {
            self.take_words(&["COLUMN"]);
            let old = self.column_name()?;
            self.expect("TO")?;
            return Ok(Alteration::Rename(old, self.new_column_name()?));
        } else if is_any_word(self.peek(0), &["RENAME", "SET"]) {
            return Err(self.refused(unsupported));
        }
        let is_added = self.one_of(&[("ADD", true), ("DROP", false)])?;
        if is_any_word(self.peek(0), &["CONSTRAINT", "PRIMARY", "FOREIGN", "UNIQUE"]) {
            return Err(self.refused(
                "the only constraints of a table are NOT NULL and its primary key, which cannot change",
            ));
        }
        self.take_words(&["COLUMN"]);
        if is_added {
            let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
            return Ok(Alteration::Add { column: Box::new(self.column_definition()?), if_not_exists });
        }
        let if_exists = self.take_words(&["IF", "EXISTS"]);
        Ok(Alteration::Drop { column: self.column_name()?, if_exists })
    }
}
