//! Parses `FROM`: a stream, and a window over it in our spelling or in that of Flink or ksqlDB.

use super::ast::{From, Setting, Window};
use super::cursor::Cursor;
use super::keywords::{bare, is_any_word, is_word};
use super::unsupported::{CLAUSES, JOINS, SUBQUERIES};
use crate::suggest::nearest;
use hstream_query::engine::SqlError;
use sqlparser::tokenizer::Token;

/// SLIDE is the upstream manual's name for SESSION.
const WINDOWS: [&str; 4] = ["TUMBLE", "HOP", "SESSION", "SLIDE"];

impl Cursor<'_> {
    /// Parses the source of a query. The settings of a `WINDOW` clause are added to `options`.
    pub(super) fn from(&mut self, options: &mut Vec<Setting>) -> Result<From, SqlError> {
        if *self.peek(0) == Token::LParen {
            return Err(self.refused(SUBQUERIES));
        }
        let is_wrapped = *self.peek(1) == Token::LParen && self.take_words(&["TABLE"]) && self.take("(");
        let (stream, mut window) = match is_wrapped || *self.peek(1) == Token::LParen {
            true => self.window_function().map(|(stream, window)| (stream, Some(window)))?,
            false => (self.resource("a stream")?, None),
        };
        if is_wrapped {
            self.expect(")")?;
        }
        let alias = self.alias()?;
        if *self.peek(0) == Token::Comma {
            self.skip(1);
            self.refuse(&CLAUSES)?;
            return Err(self.refused(JOINS));
        }
        let at = self.at();
        let is_window = window.is_none() && *self.peek(2) == Token::LParen;
        if is_window && self.take_words(&["WINDOW"]) {
            window = Some(self.window_clause(at, options)?);
        }
        // The reason for `CROSS JOIN UNNEST` is UNNEST.
        if is_word(self.peek(1), "JOIN") && is_any_word(self.peek(2), &["UNNEST", "LATERAL"]) {
            self.skip(2);
        }
        self.refuse(&CLAUSES)?;
        Ok(From { stream, alias, window })
    }

    /// `TUMBLE([TABLE] stream, …)` and the like.
    fn window_function(&mut self) -> Result<(String, Window), SqlError> {
        let (at, word) = (self.at(), bare(self.peek(0)).unwrap_or_default());
        let Some(name) = WINDOWS.into_iter().find(|name| name.eq_ignore_ascii_case(word)) else {
            self.refuse(&CLAUSES)?;
            let near = nearest(word, WINDOWS);
            return Err(self.refused(&match near.is_empty() {
                true => {
                    format!("{word}(…) is not supported: FROM takes a stream, a view, TUMBLE, HOP or SESSION")
                }
                false => format!("there is no window {word}{near}"),
            }));
        };
        self.skip(1);
        self.expect("(")?;
        if matches!(self.peek(1), Token::Word(_)) {
            self.take_words(&["TABLE"]);
        }
        let stream = self.resource("a stream")?;
        let partition = match name == "SESSION" && self.take_words(&["PARTITION", "BY"]) {
            true => Some(self.expression()?),
            false => None,
        };
        self.expect(",")?;
        let arguments = self.list(Self::expression)?;
        self.expect(")").map(|()| (stream, Window { at, name, arguments, partition }))
    }

    /// `TUMBLING (SIZE 1 HOUR, …)`, `HOPPING (SIZE 1 HOUR, ADVANCE BY 1 MINUTE, …)` or `SESSION (1 HOUR, …)`
    fn window_clause(&mut self, at: usize, options: &mut Vec<Setting>) -> Result<Window, SqlError> {
        let name = self.one_of(&[("TUMBLING", "TUMBLE"), ("HOPPING", "HOP"), ("SESSION", "SESSION")])?;
        self.expect("(")?;
        if name != "SESSION" {
            self.expect("SIZE")?;
        }
        let mut arguments = vec![self.duration()?];
        if name == "HOP" {
            [",", "ADVANCE", "BY"].into_iter().try_for_each(|token| self.expect(token))?;
            arguments.push(self.duration()?);
        }
        while self.take(",") {
            let at = self.at();
            let name = self.one_of(&[("RETENTION", "KEEP"), ("GRACE", "GRACE")])?;
            if name == "GRACE" {
                self.expect("PERIOD")?;
            }
            options.push(Setting { at, name: name.to_owned(), value: self.duration()? });
        }
        self.expect(")").map(|()| Window { at, name, arguments, partition: None })
    }
}
