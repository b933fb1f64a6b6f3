//! Parses the column lists of streams and tables.

use super::ast::Located;
use super::cursor::Cursor;
use super::hooks::Hooks;
use super::keywords::{is_any_word, is_word};
use super::precision::{self, reduced_precision};
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::dialect::{Dialect as _, Precedence};
use sqlparser::tokenizer::Token;
use std::ops::Range;

const GENERATED: &str =
    "generated columns are not supported: compute the value in a query or a view, and a key in the client";
const SERIAL_TYPES: [&str; 6] = ["SERIAL", "SMALLSERIAL", "BIGSERIAL", "SERIAL2", "SERIAL4", "SERIAL8"];
const SEQUENCES: &str =
    "SERIAL is not supported, because there are no sequences: let the client supply the key, such as a UUID";
const CHECK_WORDS: [&str; 4] = ["CHECK", "UNIQUE", "REFERENCES", "FOREIGN"];
const CHECKS: &str =
    "CHECK, UNIQUE and foreign keys are not enforced, so they are not accepted: remove the constraint";

/// A word after the type of a column, and the reason for refusing it.
const PROPERTIES: [(&str, &str); 5] = [
    ("GENERATED", GENERATED),
    ("AUTO_INCREMENT", GENERATED),
    ("AS", GENERATED),
    ("COLLATE", "COLLATE is not supported: text is ordered by its bytes"),
    ("KEY", "KEY is not supported: the key of a record is the column @key, which needs no declaration"),
];

/// A name of a column in a statement.
#[derive(Debug, Clone)]
pub(crate) struct ColumnName {
    pub(crate) at: usize,
    pub(crate) name: String,
    pub(crate) is_quoted: bool,
}

/// `name type [NOT NULL] [DEFAULT value] [PRIMARY KEY]`.
#[derive(Debug)]
pub(crate) struct ColumnDefinition {
    pub(crate) at: usize,
    pub(crate) name: String,
    pub(crate) is_quoted: bool,
    /// The tokens of the type.
    pub(crate) data_type: Range<usize>,
    pub(crate) not_null: bool,
    /// The position of `PRIMARY KEY`.
    pub(crate) primary_key: Option<usize>,
    pub(crate) default: Option<Located>,
}

/// The columns in `CREATE`.
#[derive(Debug, Default)]
pub(crate) struct ColumnList {
    pub(crate) columns: Vec<ColumnDefinition>,
    /// The column with `PRIMARY KEY`, or those in `PRIMARY KEY (…)`.
    pub(crate) primary_key: Vec<ColumnName>,
}

impl Cursor<'_> {
    /// Parses `(column, … [, PRIMARY KEY (name, …)])`.
    pub(super) fn column_list(&mut self) -> Result<ColumnList, SqlError> {
        let mut list = ColumnList::default();
        self.parenthesised(|cursor| {
            let at = cursor.at();
            let key = match cursor.key_constraint()? {
                Some(key) => key,
                None => {
                    let column = cursor.column_definition()?;
                    let name = |at| ColumnName { at, name: column.name.clone(), is_quoted: column.is_quoted };
                    let key = Vec::from_iter(column.primary_key.map(name));
                    list.columns.push(column);
                    key
                }
            };
            if !key.is_empty() && !list.primary_key.is_empty() {
                return Err(cursor.refused_at(
                    at,
                    "there is only one primary key: write PRIMARY KEY (a, b) for two columns",
                ));
            }
            list.primary_key.extend(key);
            Ok(())
        })?;
        Ok(list)
    }

    /// Parses `[CONSTRAINT name] PRIMARY KEY (…)` if it is next. Refuses other constraints.
    fn key_constraint(&mut self) -> Result<Option<Vec<ColumnName>>, SqlError> {
        if is_word(self.peek(0), "CONSTRAINT")
            && is_any_word(self.peek(2), &["PRIMARY", "CHECK", "UNIQUE", "FOREIGN"])
        {
            self.skip(2);
        }
        let first = self.peek(0);
        let second = self.peek(1);
        if is_any_word(first, &["CHECK", "UNIQUE", "FOREIGN"])
            && (*second == Token::LParen || is_word(second, "KEY"))
        {
            return Err(self.refused(CHECKS));
        }
        if is_word(first, "WATERMARK") && is_word(second, "FOR") {
            return Err(self.refused(
                SqlState::Unsupported
                    .fault("WATERMARK is not supported: each query sets its own with WITH (GRACE = …)"),
            ));
        }
        if !self.take_words(&["PRIMARY", "KEY"]) {
            return Ok(None);
        }
        let key = self.parenthesised(Self::column_name)?;
        self.take_words(&["NOT", "ENFORCED"]);
        Ok(Some(key))
    }

    pub(super) fn column_definition(&mut self) -> Result<ColumnDefinition, SqlError> {
        let ColumnName { at, name, is_quoted } = self.new_column_name()?;
        if !is_quoted && name.starts_with('@') {
            return Err(self.refused_at(at, "@key, @id, @time and @attributes need no declaration; a field whose name starts with @ needs double quotes"));
        }
        let data_type = self.column_type()?;
        let mut not_null = None;
        let mut primary_key = None;
        let mut default = None;
        loop {
            let next = self.at();
            if self.take_words(&["PRIMARY", "KEY"]) {
                self.take_words(&["NOT", "ENFORCED"]);
                primary_key = Some(next);
            } else if self.take_words(&["NOT", "NULL"]) || self.take_words(&["NULL"]) {
                let is_negated = self.at() == next + 2;
                if not_null.replace(is_negated) == Some(!is_negated) {
                    return Err(self.refused_at(next, "NULL and NOT NULL exclude each other"));
                }
            } else if default.is_none() && self.take_words(&["DEFAULT"]) {
                default = Some(self.default_value()?);
            } else {
                self.refuse(&PROPERTIES)?;
                if is_any_word(self.peek(0), &CHECK_WORDS) {
                    return Err(self.refused(CHECKS));
                }
                self.expecting("NOT NULL");
                let not_null = not_null == Some(true);
                return Ok(ColumnDefinition {
                    at,
                    name,
                    is_quoted,
                    data_type,
                    not_null,
                    primary_key,
                    default,
                });
            }
        }
    }

    /// Parses the value of `DEFAULT`. It ends before `NOT NULL`, which an expression would take for a test.
    fn default_value(&mut self) -> Result<Located, SqlError> {
        let start = self.at();
        let precedence = Hooks::new(&[], self.rules).prec_value(Precedence::Between);
        let expr = self.standard(|parser| parser.parse_subexpr(precedence))?;
        Ok(Located { expr, tokens: start..self.at() })
    }

    /// Skips a type, and returns its tokens.
    pub(super) fn column_type(&mut self) -> Result<Range<usize>, SqlError> {
        let ends_type = |token: &Token| {
            matches!(token, Token::Comma | Token::RParen)
                || is_any_word(token, &["NOT", "NULL", "PRIMARY", "DEFAULT", "CONSTRAINT", "USING"])
                || is_any_word(token, &CHECK_WORDS)
                || PROPERTIES.iter().any(|(word, _)| is_word(token, word))
        };
        let start = self.at();
        let mut depth = 0_usize;
        loop {
            depth = match self.peek(0) {
                Token::SemiColon | Token::EOF => break,
                token if depth == 0 && ends_type(token) => break,
                Token::LParen | Token::Lt => depth + 1,
                Token::RParen | Token::Gt => depth.saturating_sub(1),
                Token::ShiftRight => depth.saturating_sub(2),
                _ => depth,
            };
            self.skip(1);
        }
        if self.at() == start {
            self.expecting("a type such as BIGINT or TEXT");
            return Err(self.unexpected());
        }
        if SERIAL_TYPES.iter().any(|name| name.eq_ignore_ascii_case(self.source.token(start))) {
            return Err(self.refused_at(start, SqlState::Unsupported.fault(SEQUENCES)));
        }
        if self.rules.session.precision && reduced_precision(&self.source.compact(start..self.at())).is_some()
        {
            return Err(self.refused_at(start, SqlState::Unsupported.fault(precision::UNSUPPORTED)));
        }
        Ok(start..self.at())
    }

    /// Parses the name that a statement gives to a column.
    pub(super) fn new_column_name(&mut self) -> Result<ColumnName, SqlError> {
        self.column_name().inspect(|_| self.note_column())
    }

    pub(super) fn column_name(&mut self) -> Result<ColumnName, SqlError> {
        let is_quoted = matches!(self.peek(0), Token::Word(word) if word.quote_style.is_some());
        Ok(ColumnName { at: self.at(), name: self.checked_name("a column")?, is_quoted })
    }
}
