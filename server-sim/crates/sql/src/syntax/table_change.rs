//! Parses `INSERT`, `UPDATE`, `DELETE` and `TRUNCATE` on a table.

use super::ast::{Located, Select};
use super::columns::ColumnName;
use super::cursor::Cursor;
use super::keywords::{is_any_word, is_word};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::tokenizer::Token;

/// The name of a table, and its position.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) at: usize,
    pub(crate) name: String,
}

#[derive(Debug)]
pub(crate) struct ChangeStatement {
    pub(crate) target: Target,
    pub(crate) alias: Option<String>,
    pub(crate) body: Body,
    pub(crate) returning: Option<Text>,
}

#[derive(Debug)]
pub(crate) enum Body {
    Insert(Insert),
    /// `UPDATE`, or `DELETE` if it has no assignments.
    Change(Action),
    Truncate,
}

#[derive(Debug)]
pub(crate) struct Insert {
    pub(crate) columns: Option<Vec<ColumnName>>,
    pub(crate) rows: Inserted,
    /// The columns after `ON CONFLICT`, and its action. `DO NOTHING` has no assignments.
    pub(crate) conflict: Option<(Vec<ColumnName>, Action)>,
}

#[derive(Debug)]
pub(crate) enum Inserted {
    /// Each row has its position.
    Values(Vec<(usize, Vec<Located>)>),
    Select(Box<Select>, Text),
}

/// `SET … FROM … WHERE …`.
#[derive(Debug, Default)]
pub(crate) struct Action {
    pub(crate) assignments: Vec<(ColumnName, RowText)>,
    /// The tables after `FROM` or `USING`.
    pub(crate) tables: Option<Text>,
    pub(crate) condition: Option<Text>,
    /// Whether it has further tables or a subquery.
    pub(crate) reads_other_rows: bool,
}

/// An expression over a row of the table.
#[derive(Debug)]
pub(crate) struct RowText {
    pub(crate) value: Located,
    pub(crate) text: Text,
}

/// A part of a statement, in pieces from which the binder builds a text that does not depend on the rest.
#[derive(Debug)]
pub(crate) struct Text {
    pub(crate) at: usize,
    pub(crate) pieces: Vec<Piece>,
}

#[derive(Debug)]
pub(crate) enum Piece {
    Text(String),
    /// The name or the alias of the table, with the dot after it.
    Qualifier(String),
    /// A qualifier that begins with `public.`. If the table has a column of that name, it is a path into that column
    /// instead.
    SchemaQualifier(String),
    /// What may be a parameter, such as `$1` or `:name`. A `?` has its number.
    Parameter(String),
    /// `EXCLUDED.column`.
    Excluded(ColumnName),
}

/// Whether a qualifier names the proposed row of `ON CONFLICT`. Some libraries quote every name.
fn names_excluded(token: &Token) -> bool {
    is_word(token, "EXCLUDED") || matches!(token, Token::Word(word) if word.value == "excluded")
}

impl Cursor<'_> {
    /// Parses a statement that changes the rows of a table, if one is next.
    pub(super) fn change_statement(
        &mut self,
        is_table: impl Fn(&str) -> bool,
    ) -> Result<Option<ChangeStatement>, SqlError> {
        if self.take_words(&["TRUNCATE"]) {
            return self.truncate().map(Some);
        }
        let body: fn(&mut Self, &[String]) -> Result<Body, SqlError> = if self.take_words(&["UPDATE"]) {
            |cursor, names| cursor.update_action(names, false).map(Body::Change)
        } else if self.take_words(&["DELETE"]) {
            self.expect("FROM")?;
            |cursor, names| cursor.action(Vec::new(), "USING", names, false).map(Body::Change)
        } else if self.take_words(&["INSERT", "INTO"])
            && (self.is_at_table(is_table) || self.is_at_session_select())
        {
            |cursor, names| cursor.insert_into_table(names).map(Body::Insert)
        } else {
            return Ok(None);
        };
        let target = self.target()?;
        let alias = self.target_alias()?;
        let names: Vec<String> = alias.iter().chain([&target.name]).cloned().collect();
        let body = body(self, &names)?;
        let returning = self.take_words(&["RETURNING"]).then(|| self.returning(&names)).transpose()?;
        Ok(Some(ChangeStatement { target, alias, body, returning }))
    }

    fn is_at_table(&mut self, is_table: impl Fn(&str) -> bool) -> bool {
        self.take_schema();
        matches!(self.peek(0), Token::Word(name) if is_table(&name.value))
    }

    /// Whether a target and a query are next in a PostgreSQL session, which inserts results into a stream as into a
    /// table.
    fn is_at_session_select(&self) -> bool {
        let after_columns = || self.source.after_parentheses(self.at()) - self.at();
        self.rules.session.copies_once
            && (self.is_query_at(1) || (*self.peek(1) == Token::LParen && self.is_query_at(after_columns())))
    }

    pub(super) fn target(&mut self) -> Result<Target, SqlError> {
        Ok(Target { at: self.at(), name: self.resource("a table")? })
    }

    fn target_alias(&mut self) -> Result<Option<String>, SqlError> {
        let is_bare = matches!(self.peek(0), Token::Word(_))
            && !is_any_word(self.peek(0), &["SET", "WHERE", "SELECT"])
            && is_any_word(self.peek(1), &["SET", "WHERE", "USING", "RETURNING"]);
        (self.take_words(&["AS"]) || is_bare)
            .then(|| self.name("a name").inspect(|_| self.note_relation()))
            .transpose()
    }

    fn truncate(&mut self) -> Result<ChangeStatement, SqlError> {
        self.take_words(&["TABLE"]);
        let target = self.target()?;
        if *self.peek(0) == Token::Comma {
            return Err(self.refused("TRUNCATE takes one table: run one statement for each"));
        }
        // These have no effect without sequences and foreign keys.
        let _ = self.take_words(&["RESTART", "IDENTITY"]) || self.take_words(&["CONTINUE", "IDENTITY"]);
        let _ = self.take_words(&["CASCADE"]) || self.take_words(&["RESTRICT"]);
        Ok(ChangeStatement { target, alias: None, body: Body::Truncate, returning: None })
    }

    fn insert_into_table(&mut self, names: &[String]) -> Result<Insert, SqlError> {
        let has_columns = *self.peek(0) == Token::LParen && !self.is_query();
        let columns = has_columns.then(|| self.parenthesised(Self::column_name)).transpose()?;
        let rows = if self.is_query() {
            let start = self.at();
            Inserted::Select(self.select()?, self.text_since(start, &[], false)?)
        } else {
            self.expect("VALUES")?;
            Inserted::Values(self.list(|cursor| Ok((cursor.at(), cursor.parenthesised(Self::expression)?)))?)
        };
        let at = self.at();
        let mut conflict = None;
        if self.take_words(&["ON", "CONFLICT"]) {
            let key = (*self.peek(0) == Token::LParen)
                .then(|| self.parenthesised(Self::column_name))
                .transpose()?;
            if self.take_words(&["ON", "CONSTRAINT"]) {
                return Err(self.refused(
                    SqlState::Unsupported
                        .fault("ON CONSTRAINT is not supported: list the columns of the primary key"),
                ));
            }
            self.expect("DO")?;
            let action = match self.one_of(&[("NOTHING", false), ("UPDATE", true)])? {
                true => self.update_action(names, true)?,
                false => Action::default(),
            };
            if action.reads_other_rows {
                let message = "ON CONFLICT cannot have a subquery: use INSERT … SELECT, and read the value from EXCLUDED";
                return Err(self.refused_at(at, message));
            }
            conflict = Some((key.unwrap_or_default(), action));
        }
        Ok(Insert { columns, rows, conflict })
    }

    fn update_action(&mut self, names: &[String], has_excluded: bool) -> Result<Action, SqlError> {
        self.expect("SET")?;
        let assignments = self.list(|cursor| cursor.set_item(names, has_excluded))?;
        self.action(assignments.into_iter().flatten().collect(), "FROM", names, has_excluded)
    }

    /// Parses `a = x` or `(a, b) = [ROW] (x, y)`.
    fn set_item(
        &mut self,
        names: &[String],
        has_excluded: bool,
    ) -> Result<Vec<(ColumnName, RowText)>, SqlError> {
        if *self.peek(0) != Token::LParen {
            let column = self.column_name()?;
            self.expect("=")?;
            return Ok(vec![(column, self.row_text(names, has_excluded)?)]);
        }
        let columns = self.parenthesised(Self::column_name)?;
        self.expect("=")?;
        self.take_words(&["ROW"]);
        if is_any_word(self.peek(1), &["SELECT", "WITH"]) {
            return Err(self.refused("a subquery cannot set a list of columns: use UPDATE … FROM"));
        }
        let at = self.at();
        let values = self.parenthesised(|cursor| cursor.row_text(names, has_excluded))?;
        if values.len() != columns.len() {
            let message = format!("there are {} columns and {} values", columns.len(), values.len());
            return Err(self.refused_at(at, message));
        }
        Ok(columns.into_iter().zip(values).collect())
    }

    /// Parses the further tables, which follow the word `from`, and the condition.
    fn action(
        &mut self,
        assignments: Vec<(ColumnName, RowText)>,
        from: &str,
        names: &[String],
        has_excluded: bool,
    ) -> Result<Action, SqlError> {
        let mut tables = None;
        if self.take_words(&[from]) {
            let start = self.at();
            self.from(&mut Vec::new())?;
            tables = Some(self.text_since(start, &[], false)?);
        }
        let condition = self.take("WHERE").then(|| self.row_text(names, has_excluded)).transpose()?;
        let reads_other_rows = !self.skipped_subqueries(0).is_empty() || tables.is_some();
        Ok(Action {
            assignments,
            tables,
            condition: condition.map(|condition| condition.text),
            reads_other_rows,
        })
    }

    fn returning(&mut self, names: &[String]) -> Result<Text, SqlError> {
        let start = self.at();
        self.list(Self::item)?;
        match self.skipped_subqueries(start).first() {
            Some(at) => Err(self.refused_at(*at, "RETURNING cannot have a subquery")),
            None => self.text_since(start, names, false),
        }
    }

    fn row_text(&mut self, names: &[String], has_excluded: bool) -> Result<RowText, SqlError> {
        let value = self.expression()?;
        Ok(RowText { text: self.text_since(value.tokens.start, names, has_excluded)?, value })
    }

    /// Splits the tokens from `start` to the cursor. `names` can qualify the table's columns.
    fn text_since(&mut self, start: usize, names: &[String], has_excluded: bool) -> Result<Text, SqlError> {
        let source = self.source;
        let end = self.at();
        // The text before this offset is in the pieces.
        let mut pieces = Vec::new();
        let mut taken = source.range(start).start;
        self.seek(start);
        while self.at() < end {
            let at = self.at();
            // The schema of `public.table.column` belongs to the qualifier.
            if *self.peek(3) == Token::Period
                && matches!(self.peek(2), Token::Word(word) if names.contains(&word.value))
            {
                self.take_schema();
            }
            let is_qualifier = *self.peek(1) == Token::Period && (at == start || source.token(at - 1) != ".");
            let piece = match self.peek(0).clone() {
                Token::Placeholder(name) => {
                    self.skip(1);
                    Piece::Parameter(name)
                }
                Token::Colon if matches!(self.peek(1), Token::Word(_)) => {
                    self.skip(2);
                    Piece::Parameter(format!(":{}", source.token(at + 1)))
                }
                word if is_qualifier && has_excluded && names_excluded(&word) => {
                    self.skip(2);
                    let is_quoted = matches!(self.peek(0), Token::Word(word) if word.quote_style.is_some());
                    Piece::Excluded(ColumnName { at: self.at(), name: self.name("a column")?, is_quoted })
                }
                Token::Word(word)
                    if is_qualifier && names.iter().any(|name| name.eq_ignore_ascii_case(&word.value)) =>
                {
                    let piece = if self.at() > at { Piece::SchemaQualifier } else { Piece::Qualifier };
                    self.skip(2);
                    piece(source.text(&(at..self.at())).to_owned())
                }
                _ => {
                    self.skip(1);
                    continue;
                }
            };
            pieces.push(Piece::Text(source.text[taken..source.range(at).start].to_owned()));
            pieces.push(piece);
            taken = source.range(self.at() - 1).end;
        }
        pieces.push(Piece::Text(
            source.text.get(taken..source.range(end - 1).end).unwrap_or_default().to_owned(),
        ));
        Ok(Text { at: start, pieces })
    }
}
