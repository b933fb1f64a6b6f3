//! The token cursor of the statement layer, and its error messages. The grammar rules are in the sibling modules.

use super::ast::Located;
use super::hooks::Hooks;
use super::keywords::{bare, is_any_word, is_reserved, is_word};
use super::source::Source;
use super::spelling::FoldedNames;
use super::unsupported::{CLAUSES, reason};
use crate::expressions::MAX_LEVELS;
use crate::syntax::suggest::{listed, nearest};
use hstream_query::engine::{Rules, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use sqlparser::ast::{Expr, ObjectName};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};
use std::collections::BTreeSet;

/// Longest name, in characters.
const MAX_NAME_CHARS: usize = 255;
/// Words that start a clause, and are therefore no alias without `AS`.
const CLAUSE_WORDS: [&str; 21] = [
    "ORDER",
    "LIMIT",
    "OFFSET",
    "FETCH",
    "WITH",
    "PARTITION",
    "ON",
    "USING",
    "WITHIN",
    "JOIN",
    "INNER",
    "LEFT",
    "RIGHT",
    "FULL",
    "CROSS",
    "NATURAL",
    "UNION",
    "INTERSECT",
    "EXCEPT",
    "QUALIFY",
    "WINDOW",
];

pub(super) fn starts_clause(token: &Token) -> bool {
    let is_unsupported = bare(token).is_some_and(|word| reason(word, &CLAUSES).is_some());
    is_reserved(token) || is_any_word(token, &CLAUSE_WORDS) || is_unsupported
}

/// A position in the tokens of a statement.
pub(crate) struct Cursor<'a> {
    parser: Parser<'a>,
    hooks: &'a Hooks,
    pub(super) source: &'a Source<'a>,
    /// The tokens that were tried at the current position, for error messages.
    expected: Vec<&'static str>,
    /// The number of queries around the current position.
    pub(super) depth: usize,
    pub(crate) rules: Rules,
    /// The number of names so far that had a schema.
    pub(super) schemas: usize,
    /// If set, it collects the names that a PostgreSQL session folds.
    pub(super) folded: Option<FoldedNames>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(
        hooks: &'a Hooks,
        tokens: Vec<TokenWithSpan>,
        source: &'a Source<'a>,
        rules: Rules,
    ) -> Cursor<'a> {
        let parser =
            Parser::new(hooks).with_recursion_limit(MAX_LEVELS + 1).with_tokens_with_locations(tokens);
        Cursor { parser, hooks, source, expected: Vec::new(), depth: 0, rules, schemas: 0, folded: None }
    }

    pub(super) fn has_standard_syntax(&self) -> bool {
        self.hooks.standard_syntax
    }

    /// The index of the next token.
    pub(super) fn at(&self) -> usize {
        self.parser.index()
    }

    pub(super) fn peek(&self, ahead: usize) -> &Token {
        &self.parser.peek_nth_token_ref(ahead).token
    }

    pub(super) fn skip(&mut self, tokens: usize) {
        (0..tokens).for_each(|_| self.parser.advance_token());
        self.expected.clear();
    }

    /// Moves to the token with this index.
    pub(super) fn seek(&mut self, token: usize) {
        (token..self.at()).for_each(|_| self.parser.prev_token());
        self.skip(token - self.at());
    }

    /// Takes the positions of the subqueries that expressions have skipped, from `start` on.
    pub(super) fn skipped_subqueries(&self, start: usize) -> BTreeSet<usize> {
        self.hooks.subqueries.borrow_mut().split_off(&start)
    }

    pub(super) fn expecting(&mut self, what: &'static str) {
        if !self.expected.contains(&what) {
            self.expected.push(what);
        }
    }

    /// Consumes the keyword or symbol if it is next.
    pub(super) fn take(&mut self, token: &'static str) -> bool {
        let is_next = self.source.token(self.at()).eq_ignore_ascii_case(token);
        if is_next {
            self.skip(1)
        } else {
            self.expecting(token)
        }
        is_next
    }

    /// Like [`Cursor::take`], for syntax that the first dialect lacks.
    pub(super) fn take_standard(&mut self, token: &'static str) -> bool {
        self.has_standard_syntax() && self.take(token)
    }

    /// Consumes words of the standard dialect if all of them are next. Error messages do not offer them.
    pub(super) fn take_words(&mut self, words: &[&str]) -> bool {
        let is_next = self.has_standard_syntax()
            && words.iter().enumerate().all(|(ahead, word)| is_word(self.peek(ahead), word));
        if is_next {
            self.skip(words.len());
        }
        is_next
    }

    pub(super) fn expect(&mut self, token: &'static str) -> Result<(), SqlError> {
        if self.take(token) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Consumes one of the keywords, or fails.
    pub(super) fn one_of<T: Copy>(&mut self, words: &[(&'static str, T)]) -> Result<T, SqlError> {
        words
            .iter()
            .find(|(word, _)| self.take(word))
            .map(|(_, meaning)| *meaning)
            .ok_or_else(|| self.unexpected())
    }

    /// Parses a comma-separated list.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, SqlError>,
    ) -> Result<Vec<T>, SqlError> {
        let mut items = vec![item(self)?];
        while self.take(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses a comma-separated list in parentheses.
    pub(super) fn parenthesised<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T, SqlError>,
    ) -> Result<Vec<T>, SqlError> {
        self.expect("(")?;
        let items = self.list(item)?;
        self.expect(")").map(|()| items)
    }

    /// Parses the name of a stream or another resource.
    pub(super) fn name(&mut self, what: &'static str) -> Result<String, SqlError> {
        let Token::Word(word) = self.peek(0) else {
            self.expecting(what);
            return Err(self.unexpected());
        };
        if word.value.is_empty() || word.value.chars().count() > MAX_NAME_CHARS {
            return Err(self.refused(format!("a name must have 1 to {MAX_NAME_CHARS} characters")));
        }
        let name = word.value.clone();
        self.skip(1);
        Ok(name)
    }

    /// Parses the name of a relation, a query or a connector.
    pub(super) fn resource(&mut self, what: &'static str) -> Result<String, SqlError> {
        self.folded_name(what).inspect(|name| self.note_resource(name))
    }

    /// Like [`Cursor::resource`], for a name to which the search path does not apply.
    pub(super) fn folded_name(&mut self, what: &'static str) -> Result<String, SqlError> {
        self.checked_name(what).inspect(|_| self.note_relation())
    }

    /// Like [`Cursor::name`], with an optional schema, and with advice for a name that needs quotes.
    pub(super) fn checked_name(&mut self, what: &'static str) -> Result<String, SqlError> {
        self.take_schema();
        let at = self.at();
        let name = self.name(what)?;
        match self.peek(0) {
            Token::Period => {
                Err(self.refused_at(at, "a name cannot contain a dot, and the only schema is public"))
            }
            Token::Minus if self.source.is_attached(self.at()) => {
                Err(self.refused_at(at, "a name that contains - needs double quotes"))
            }
            _ => Ok(name),
        }
    }

    /// Parses an optional alias. Without `AS`, the clause must end after it, so that a misspelt keyword is reported as
    /// such.
    pub(super) fn alias(&mut self) -> Result<Option<String>, SqlError> {
        let next = self.peek(1);
        let is_last = matches!(next, Token::Comma | Token::RParen | Token::SemiColon | Token::EOF)
            || starts_clause(next)
            || is_word(next, "RETURNING");
        // Do not parse `0x1F` as `0 AS x1F`.
        let is_in_number = self.source.is_attached(self.at())
            && matches!(self.parser.get_current_token().token, Token::Number(..));
        let is_bare = self.has_standard_syntax()
            && matches!(self.peek(0), Token::Word(_))
            && !starts_clause(self.peek(0))
            && !is_in_number
            && is_last;
        if is_bare || self.take("AS") { self.name("a name").map(Some) } else { Ok(None) }
    }

    /// Runs a rule of `sqlparser`.
    pub(super) fn standard<T>(
        &mut self,
        rule: impl FnOnce(&mut Parser<'a>) -> Result<T, ParserError>,
    ) -> Result<T, SqlError> {
        let start = self.at();
        let parsed = rule(&mut self.parser).map_err(|error| self.translated(error, start))?;
        self.expected.clear();
        Ok(parsed)
    }

    fn located(
        &mut self,
        rule: impl FnOnce(&mut Parser<'a>) -> Result<Expr, ParserError>,
    ) -> Result<Located, SqlError> {
        let start = self.at();
        Ok(Located { expr: self.standard(rule)?, tokens: start..self.at() })
    }

    pub(crate) fn expression(&mut self) -> Result<Located, SqlError> {
        self.located(Parser::parse_expr)
    }

    /// Parses the call of a function, without the operators after it.
    pub(super) fn call(&mut self) -> Result<Located, SqlError> {
        self.located(|parser| {
            let name = parser.parse_identifier()?;
            parser.parse_function(ObjectName::from(vec![name]))
        })
    }

    /// Parses an interval without the word `INTERVAL`, as ksqlDB writes it.
    pub(super) fn duration(&mut self) -> Result<Located, SqlError> {
        let hooks = self.hooks;
        self.located(|parser| hooks.interval(parser))
    }

    /// Parses a name as an expression, even if it is a reserved word.
    pub(super) fn identifier(&mut self) -> Result<Located, SqlError> {
        self.located(|parser| parser.parse_identifier().map(Expr::Identifier))
    }

    /// Expects the end of a statement. The first dialect requires a semicolon.
    pub(super) fn end_of_statement(&mut self) -> Result<(), SqlError> {
        match self.peek(0) {
            Token::EOF if self.has_standard_syntax() => return Ok(()),
            Token::EOF => {
                return Err(self.refused("the text ends here: expected a \";\" at the end of a statement"));
            }
            _ => self.expect(";")?,
        }
        match self.peek(0) {
            Token::EOF => Ok(()),
            _ => Err(self.refused("expected one statement, found another one after it")),
        }
    }

    /// Expects the end of the text.
    pub(crate) fn end(&self) -> Result<(), SqlError> {
        if *self.peek(0) == Token::EOF { Ok(()) } else { Err(self.unexpected()) }
    }

    /// An error at the next token.
    pub(super) fn refused(&self, message: impl Into<Fault>) -> SqlError {
        self.refused_at(self.at(), message)
    }

    pub(super) fn refused_at(&self, token: usize, message: impl Into<Fault>) -> SqlError {
        self.source.error(token, message)
    }

    /// Fails if the next word is in a table of unsupported constructs.
    pub(super) fn refuse(&self, table: &[(&str, &'static str)]) -> Result<(), SqlError> {
        bare(self.peek(0))
            .and_then(|word| reason(word, table))
            .map_or(Ok(()), |reason| Err(self.refused(SqlState::Unsupported.fault(reason))))
    }

    /// The error for an unexpected token.
    pub(super) fn unexpected(&self) -> SqlError {
        let near = bare(self.peek(0)).map(|word| nearest(word, self.expected.iter().copied()));
        let found = self.source.shown(self.at());
        let expected = listed(&self.expected);
        self.refused(format!("found {found}, expected {expected}{}", near.unwrap_or_default()))
    }

    /// Rewrites an error of `sqlparser`, such as `Expected: END, found: x at Line: 1, Column: 9`, in our form.
    fn translated(&self, error: ParserError, start: usize) -> SqlError {
        let (ParserError::ParserError(text) | ParserError::TokenizerError(text)) = error else {
            return self.refused_at(start, format!("this expression has more than {MAX_LEVELS} levels"));
        };
        let located = text.rsplit_once(" at Line: 1, Column: ");
        let located =
            located.and_then(|(text, column)| Some((text, column.parse::<usize>().ok()?.checked_sub(1)?)));
        let (text, at) = located.unwrap_or((&text, self.at()));
        let Some((expected, _)) =
            text.strip_prefix("Expected: ").and_then(|text| text.split_once(", found: "))
        else {
            let state = (self.hooks.unsupported_at.get() == Some(at)).then_some(SqlState::Unsupported);
            return self.refused_at(at, Fault::new(state, text));
        };
        let expected = if expected.starts_with("[NOT] NULL") {
            "NULL, TRUE, FALSE, UNKNOWN or DISTINCT FROM".to_owned()
        } else if expected.len() == 1 {
            listed(&[expected])
        } else {
            expected.to_owned()
        };
        let keywords = expected
            .split([' ', ','])
            .filter(|word| !word.is_empty() && word.chars().all(|c| c.is_ascii_uppercase()));
        let near =
            bare(&self.parser.token_at(at).token).map(|word| nearest(word, keywords)).unwrap_or_default();
        self.refused_at(at, format!("found {}, expected {expected}{near}", self.source.shown(at)))
    }
}
