//! The parser's state, its token cursor and its error messages. The grammar rules are in the sibling modules.

use super::ast::Aggregate;
use super::lexer::{self, SpannedToken, Token};
use crate::expression::{Expression, Operation};
use crate::record::Column;
use hstream_query::engine::SqlError;
use std::collections::HashMap;

/// Maximum nesting depth of expressions and parentheses.
pub(super) const MAX_LEVELS: usize = 100;
/// Longest name, in characters.
const MAX_NAME_CHARS: usize = 255;
/// Minimum similarity, from 0 to 1, for suggesting a name.
const MIN_SIMILARITY: f64 = 0.6;

pub(super) struct Parser<'a> {
    pub(super) text: &'a str,
    pub(super) tokens: Vec<SpannedToken>,
    pub(super) next: usize,
    /// The tokens that were tried at the current position, for error messages.
    pub(super) expected: Vec<&'static str>,
    pub(super) levels: usize,
    /// The columns that the query has named so far.
    pub(super) columns: HashMap<Column, usize>,
    /// Stream names used to qualify columns, with their offsets.
    pub(super) qualifiers: Vec<(String, usize)>,
    /// The error message to use if aggregates are not allowed here.
    pub(super) no_aggregates: Option<&'static str>,
    /// The aggregates parsed so far.
    pub(super) aggregates: Vec<Aggregate>,
    /// Whether the query fills a view.
    pub(super) is_view: bool,
}

impl<'a> Parser<'a> {
    pub(super) fn new(text: &'a str) -> Result<Parser<'a>, SqlError> {
        Ok(Parser {
            text,
            tokens: lexer::tokens(text)?,
            next: 0,
            expected: Vec::new(),
            levels: 0,
            columns: HashMap::new(),
            qualifiers: Vec::new(),
            no_aggregates: None,
            aggregates: Vec::new(),
            is_view: false,
        })
    }

    pub(super) fn peek(&self) -> &Token {
        &self.tokens[self.next].token
    }

    /// The token after the next one.
    pub(super) fn peek_second(&self) -> &Token {
        self.tokens.get(self.next + 1).map_or(&Token::End, |placed| &placed.token)
    }

    /// Where the next token begins.
    pub(super) fn offset(&self) -> usize {
        self.tokens[self.next].start
    }

    pub(super) fn advance(&mut self) {
        self.next = (self.next + 1).min(self.tokens.len() - 1);
        self.expected.clear();
    }

    pub(super) fn is_word(token: &Token, word: &str) -> bool {
        matches!(token, Token::Word(found) if found.eq_ignore_ascii_case(word))
    }

    /// Consumes the keyword if it is next.
    pub(super) fn word(&mut self, word: &'static str) -> bool {
        let is_here = Self::is_word(self.peek(), word);
        if is_here {
            self.advance()
        } else {
            self.expected.push(word)
        }
        is_here
    }

    /// Consumes the symbol if it is next.
    pub(super) fn symbol(&mut self, symbol: &'static str) -> bool {
        let is_here = *self.peek() == Token::Symbol(symbol);
        if is_here {
            self.advance()
        } else {
            self.expected.push(symbol)
        }
        is_here
    }

    /// Consumes the first matching operator. Operators are not listed as expected tokens in errors.
    pub(super) fn operator<T: Copy>(&mut self, operators: &[(&str, T)]) -> Option<T> {
        let Token::Symbol(found) = self.peek() else { return None };
        let (_, operator) = operators.iter().find(|(symbol, _)| symbol == found)?;
        self.advance();
        Some(*operator)
    }

    pub(super) fn expect_word(&mut self, word: &'static str) -> Result<(), SqlError> {
        if self.word(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn expect_symbol(&mut self, symbol: &'static str) -> Result<(), SqlError> {
        if self.symbol(symbol) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Consumes one of the keywords, or fails.
    pub(super) fn one_of<T: Copy>(&mut self, words: &[(&'static str, T)]) -> Result<T, SqlError> {
        match words.iter().find(|(word, _)| self.word(word)) {
            Some((_, meaning)) => Ok(*meaning),
            None => Err(self.unexpected()),
        }
    }

    /// Parses a comma-separated list.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, SqlError>,
    ) -> Result<Vec<T>, SqlError> {
        let mut items = vec![item(self)?];
        while self.symbol(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Parses the name of a stream or another resource.
    pub(super) fn name(&mut self, what: &'static str) -> Result<String, SqlError> {
        let (Token::Word(name) | Token::Quoted(name)) = self.peek() else {
            self.expected.push(what);
            return Err(self.unexpected());
        };
        if name.is_empty() || name.chars().count() > MAX_NAME_CHARS {
            return Err(self.refused(&format!("a name must have 1 to {MAX_NAME_CHARS} characters")));
        }
        let name = name.clone();
        self.advance();
        Ok(name)
    }

    /// Expects a semicolon followed by the end of the input.
    pub(super) fn end(&mut self) -> Result<(), SqlError> {
        if *self.peek() == Token::End {
            return Err(self.refused("the text ends here: expected a \";\" at the end of a statement"));
        }
        self.expect_symbol(";")?;
        match self.peek() {
            Token::End => Ok(()),
            _ => Err(self.refused("expected one statement, found another one after it")),
        }
    }

    pub(super) fn call(
        &self,
        operation: Operation,
        arguments: Vec<Expression>,
    ) -> Result<Expression, SqlError> {
        call(operation, arguments).ok_or_else(|| self.too_deep())
    }

    pub(super) fn too_deep(&self) -> SqlError {
        self.refused(&format!("this expression has more than {MAX_LEVELS} levels"))
    }

    /// An error at the next token.
    pub(super) fn refused(&self, message: &str) -> SqlError {
        self.refused_at(self.offset(), message)
    }

    pub(super) fn refused_at(&self, offset: usize, message: &str) -> SqlError {
        lexer::error(self.text, offset, message)
    }

    /// The error for an unexpected token.
    pub(super) fn unexpected(&self) -> SqlError {
        let placed = &self.tokens[self.next];
        let found = match &placed.token {
            Token::End => "the end of the text".to_owned(),
            _ => self.text[placed.start..placed.end].chars().take(40).collect(),
        };
        let expected = listed(&self.expected);
        let nearest = match &placed.token {
            Token::Word(word) => nearest(word, self.expected.iter().copied()),
            _ => String::new(),
        };
        self.refused(&format!("found {found}, expected {expected}{nearest}"))
    }
}

/// Builds a call. Returns `None` if it is nested too deeply.
pub(crate) fn call(operation: Operation, arguments: Vec<Expression>) -> Option<Expression> {
    let depth = |argument: &Expression| match argument {
        Expression::Call { depth, .. } => *depth,
        Expression::Constant(_) | Expression::Column(_) => 0,
    };
    let depth = 1 + arguments.iter().map(depth).max().unwrap_or(0);
    (depth <= MAX_LEVELS).then_some(Expression::Call { operation, arguments, depth })
}

/// Formats alternatives as `A, B or ","`.
pub(super) fn listed(names: &[&str]) -> String {
    let shown = |name: &&str| match name.chars().all(|c| c.is_alphanumeric() || c == ' ' || c == '_') {
        true => (*name).to_owned(),
        false => format!("\"{name}\""),
    };
    match names {
        [names @ .., last] if !names.is_empty() => {
            format!("{} or {}", names.iter().map(shown).collect::<Vec<_>>().join(", "), shown(last))
        }
        _ => names.iter().map(shown).collect(),
    }
}

/// Suggests the closest known name, as a suffix for an error message.
pub(crate) fn nearest<'n>(word: &str, names: impl IntoIterator<Item = &'n str>) -> String {
    if word.len() > MAX_NAME_CHARS {
        return String::new();
    }
    let word = word.to_lowercase();
    let similarity = |name: &str| strsim::normalized_damerau_levenshtein(&word, &name.to_lowercase());
    let near = names
        .into_iter()
        .map(|name| (similarity(name), name))
        .filter(|(similarity, _)| *similarity >= MIN_SIMILARITY);
    match near.max_by(|(left, _), (right, _)| left.total_cmp(right)) {
        Some((_, name)) => format!("; did you mean {name}?"),
        None => String::new(),
    }
}
