//! Parses the statements about tables: `CREATE TABLE` with columns, `ALTER TABLE`, `INSERT`, `UPDATE` and `DELETE`.

use super::ast::{Located, Select, Setting};
use super::columns::{ColumnDefinition, ColumnList, ColumnName};
use super::cursor::Cursor;
use super::keywords::{is_any_word, is_word};
use hstream_query::engine::SqlError;
use sqlparser::tokenizer::Token;
use std::ops::Range;

const NO_RETURNING: &str = "RETURNING is not supported, because the table applies a change after it is stored: read the row with SELECT";

#[derive(Debug)]
pub(crate) enum TableStatement {
    Create {
        table: CreateTable,
        is_explained: bool,
    },
    Alter(Target, Vec<Alteration>),
    Insert(Target, InsertRows),
    /// `INSERT INTO table SELECT …`. The cursor is back at the start, because the statement is that of a stream.
    InsertSelect(Target, Box<Select>),
    /// `UPDATE`, or `DELETE` if it has no assignments.
    Change(Target, Action),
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

/// The name of a table, and its position.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) at: usize,
    pub(crate) name: String,
}

#[derive(Debug)]
pub(crate) enum Alteration {
    Add { column: Box<ColumnDefinition>, if_not_exists: bool },
    Drop { column: ColumnName, if_exists: bool },
}

#[derive(Debug)]
pub(crate) struct InsertRows {
    pub(crate) columns: Option<Vec<ColumnName>>,
    /// Each row has its position.
    pub(crate) rows: Vec<(usize, Vec<Located>)>,
    /// The columns after `ON CONFLICT`, and its action. `DO NOTHING` has no assignments.
    pub(crate) conflict: Option<(Vec<ColumnName>, Action)>,
}

/// `SET … WHERE …`.
#[derive(Debug, Default)]
pub(crate) struct Action {
    pub(crate) assignments: Vec<(ColumnName, RowText)>,
    pub(crate) condition: Option<RowText>,
}

/// An expression over a row of the table, with a text that does not depend on the rest of its statement.
#[derive(Debug)]
pub(crate) struct RowText {
    pub(crate) value: Located,
    pub(crate) pieces: Vec<Piece>,
}

#[derive(Debug)]
pub(crate) enum Piece {
    Text(String),
    /// What may be a parameter, such as `$1` or `:name`. A `?` has its number.
    Parameter(String),
    /// `EXCLUDED.column`.
    Excluded(ColumnName),
}

impl Cursor<'_> {
    /// Parses the whole text if it is a statement about a table. Otherwise the cursor stays at the start.
    pub(crate) fn table_statement(
        &mut self,
        is_table: impl Fn(&str) -> bool,
    ) -> Result<Option<TableStatement>, SqlError> {
        let is_explained = self.take_words(&["EXPLAIN"]);
        let statement = if self.is_create_table() {
            Some(TableStatement::Create { table: self.create_table()?, is_explained })
        } else if is_explained || self.is_set_hold() {
            None
        } else if self.take_words(&["ALTER", "TABLE"]) {
            Some(TableStatement::Alter(self.target()?, self.list(Self::alteration)?))
        } else if self.take_words(&["UPDATE"]) {
            let (target, names) = self.aliased_target()?;
            self.expect("SET")?;
            Some(TableStatement::Change(target, self.action(&names, false)?))
        } else if self.take_words(&["DELETE"]) {
            self.expect("FROM")?;
            let (target, names) = self.aliased_target()?;
            let condition = self.row_condition(&names, false)?;
            Some(TableStatement::Change(target, Action { assignments: Vec::new(), condition }))
        } else if matches!(self.peek(2), Token::Word(name) if is_table(&name.value))
            && self.take_words(&["INSERT", "INTO"])
        {
            Some(self.insert_into_table()?)
        } else {
            None
        };
        match statement {
            None | Some(TableStatement::InsertSelect(..)) => self.seek(0),
            Some(_) if is_word(self.peek(0), "RETURNING") => return Err(self.refused(NO_RETURNING)),
            Some(_) => self.end_of_statement()?,
        }
        Ok(statement)
    }

    /// Whether `CREATE TABLE` with a column list is next. Without the list, it creates a view.
    fn is_create_table(&mut self) -> bool {
        let start = self.at();
        let is_table =
            self.take_words(&["CREATE", "TABLE"]) || self.take_words(&["CREATE", "OR", "REPLACE", "TABLE"]);
        self.take_words(&["IF", "NOT", "EXISTS"]);
        let has_columns = *self.peek(1) == Token::LParen && !is_any_word(self.peek(0), &["AS", "WITH"]);
        self.seek(start);
        is_table && has_columns
    }

    fn create_table(&mut self) -> Result<CreateTable, SqlError> {
        let start = self.at();
        if !self.take_words(&["CREATE", "TABLE"]) {
            let message =
                "OR REPLACE would discard the rows of a table: use ALTER TABLE, or DROP TABLE first";
            return Err(self.refused_at(start + 1, message));
        }
        let if_not_exists = self.take_words(&["IF", "NOT", "EXISTS"]);
        let (target, columns) = (self.target()?, self.column_list()?);
        let after_columns = self.at();
        let follows = if self.take("FROM") { Some(self.resource("a stream")?) } else { None };
        let options = self.options()?;
        if is_word(self.peek(0), "AS") {
            return Err(self.refused(
                "a table with columns has no SELECT: fill it with INSERT INTO … SELECT, or omit the columns to get a view",
            ));
        }
        let (tokens, tail) = (start..self.at(), after_columns..self.at());
        Ok(CreateTable { tokens, target, if_not_exists, columns, tail, follows, options })
    }

    fn target(&mut self) -> Result<Target, SqlError> {
        Ok(Target { at: self.at(), name: self.resource("a table")? })
    }

    /// Parses a table with an optional alias. Also returns the names that can qualify its columns.
    fn aliased_target(&mut self) -> Result<(Target, Vec<String>), SqlError> {
        let target = self.target()?;
        let mut names = vec![target.name.clone()];
        let is_bare =
            !is_any_word(self.peek(0), &["SET", "WHERE"]) && is_any_word(self.peek(1), &["SET", "WHERE"]);
        if self.take_words(&["AS"]) || is_bare {
            names.push(self.name("a name")?);
        }
        Ok((target, names))
    }

    fn alteration(&mut self) -> Result<Alteration, SqlError> {
        if is_any_word(self.peek(0), &["ALTER", "RENAME", "SET"]) {
            return Err(self.refused("ALTER TABLE can only add and drop columns, and SET (HOLD_RECORDS = …)"));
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

    fn insert_into_table(&mut self) -> Result<TableStatement, SqlError> {
        let (target, names) = self.aliased_target()?;
        if self.is_query() {
            return Ok(TableStatement::InsertSelect(target, self.select()?));
        }
        let columns =
            if *self.peek(0) == Token::LParen { Some(self.parenthesised(Self::column_name)?) } else { None };
        if self.is_query() {
            return Err(
                self.refused("a column list before SELECT is not supported: name the columns with AS")
            );
        }
        self.expect("VALUES")?;
        let rows = self.list(|cursor| Ok((cursor.at(), cursor.parenthesised(Self::expression)?)))?;
        let mut conflict = None;
        if self.take_words(&["ON", "CONFLICT"]) {
            let key = if *self.peek(0) == Token::LParen {
                self.parenthesised(Self::column_name)?
            } else {
                Vec::new()
            };
            self.expect("DO")?;
            let action = match self.one_of(&[("NOTHING", false), ("UPDATE", true)])? {
                true => self.expect("SET").and_then(|()| self.action(&names, true))?,
                false => Action::default(),
            };
            conflict = Some((key, action));
        }
        Ok(TableStatement::Insert(target, InsertRows { columns, rows, conflict }))
    }

    /// Parses what follows `SET`.
    fn action(&mut self, names: &[String], has_excluded: bool) -> Result<Action, SqlError> {
        let assignments = self.list(|cursor| {
            let column = cursor.column_name()?;
            cursor.expect("=")?;
            Ok((column, cursor.row_text(names, has_excluded)?))
        })?;
        Ok(Action { assignments, condition: self.row_condition(names, has_excluded)? })
    }

    fn row_condition(&mut self, names: &[String], has_excluded: bool) -> Result<Option<RowText>, SqlError> {
        if is_any_word(self.peek(0), &["FROM", "USING"]) {
            return Err(self.refused(
                "UPDATE and DELETE cannot read other tables: give the keys as constants or parameters",
            ));
        }
        self.take("WHERE").then(|| self.row_text(names, has_excluded)).transpose()
    }

    /// Parses an expression. Its text lacks the qualifiers in `names`.
    fn row_text(&mut self, names: &[String], has_excluded: bool) -> Result<RowText, SqlError> {
        let value = self.expression()?;
        let (source, Range { start, end }) = (self.source, value.tokens.clone());
        if let Some(at) = self.skipped_subqueries(start).first() {
            return Err(self.refused_at(
                *at,
                "a change of a table cannot have a subquery: give constants or parameters",
            ));
        }
        // The text before this offset is in the pieces.
        let (mut pieces, mut taken) = (Vec::new(), source.range(start).start);
        self.seek(start);
        while self.at() < end {
            let at = self.at();
            let is_qualifier = *self.peek(1) == Token::Period && (at == start || source.token(at - 1) != ".");
            let piece = match self.peek(0).clone() {
                Token::Placeholder(name) => {
                    self.skip(1);
                    Some(Piece::Parameter(name))
                }
                Token::Colon if matches!(self.peek(1), Token::Word(_)) => {
                    self.skip(2);
                    Some(Piece::Parameter(format!(":{}", source.token(at + 1))))
                }
                word if is_qualifier && has_excluded && is_word(&word, "EXCLUDED") => {
                    self.skip(2);
                    let is_quoted = matches!(self.peek(0), Token::Word(word) if word.quote_style.is_some());
                    Some(Piece::Excluded(ColumnName {
                        at: self.at(),
                        name: self.name("a column")?,
                        is_quoted,
                    }))
                }
                Token::Word(word)
                    if is_qualifier && names.iter().any(|name| name.eq_ignore_ascii_case(&word.value)) =>
                {
                    self.skip(2);
                    None
                }
                _ => {
                    self.skip(1);
                    continue;
                }
            };
            pieces.push(Piece::Text(source.text[taken..source.range(at).start].to_owned()));
            pieces.extend(piece);
            taken = source.range(self.at() - 1).end;
        }
        pieces.push(Piece::Text(
            source.text.get(taken..source.range(end - 1).end).unwrap_or_default().to_owned(),
        ));
        Ok(RowText { value, pieces })
    }
}
