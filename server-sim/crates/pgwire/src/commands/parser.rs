//! Reads keywords, names, values and lists.

use super::Fragment;
use super::lexer::Token;
use crate::error::{Error, Result, code};

/// PostgreSQL's limit on the entries of a select list.
const MAX_LIST_ITEMS: usize = 1664;

#[derive(Clone, Copy)]
pub(super) struct Parser<'a> {
    text: &'a str,
    pub next: Token<'a>,
    /// The end of the last consumed token.
    end: usize,
}

impl<'a> Parser<'a> {
    pub(super) fn new(text: &'a str) -> Parser<'a> {
        Parser { text, next: Token::at(text, 0), end: 0 }
    }

    pub(super) fn advance(&mut self) {
        self.end = self.next.end();
        self.next = Token::at(self.text, self.end);
    }

    pub(super) fn is_done(&self) -> bool {
        self.next.text.is_empty()
    }

    pub(super) fn finish(&self) -> Result<()> {
        if self.is_done() { Ok(()) } else { Err(self.next.unexpected()) }
    }

    /// The consumed text from an offset on.
    pub(super) fn since(&self, start: usize) -> &'a str {
        self.text.get(start..self.end).unwrap_or_default()
    }

    /// Consumes all words of a phrase, or none.
    pub(super) fn take(&mut self, phrase: &str) -> bool {
        let mut ahead = *self;
        for word in phrase.split(' ') {
            if !ahead.next.is(word) {
                return false;
            }
            ahead.advance();
        }
        *self = ahead;
        true
    }

    pub(super) fn take_any(&mut self, phrases: &[&'static str]) -> Option<&'static str> {
        phrases.iter().copied().find(|phrase| self.take(phrase))
    }

    /// Consumes an optional keyword before a name, unless it is that name.
    pub(super) fn take_before_name(&mut self, word: &str) -> bool {
        !matches!(Token::at(self.text, self.next.end()).text, "" | ".") && self.take(word)
    }

    pub(super) fn expect(&mut self, phrase: &'static str) -> Result<()> {
        self.one_of(&[phrase]).map(drop)
    }

    pub(super) fn one_of(&mut self, phrases: &[&'static str]) -> Result<&'static str> {
        self.take_any(phrases).ok_or_else(|| self.next.unexpected())
    }

    pub(super) fn unsupported(&self, message: &str, hint: &str) -> Error {
        Error::new(code::FEATURE_NOT_SUPPORTED, message).with_hint(hint).at(self.next.start)
    }

    fn consume(&mut self, content: Option<String>) -> Result<String> {
        content.ok_or_else(|| self.next.unexpected()).inspect(|_| self.advance())
    }

    pub(super) fn name(&mut self) -> Result<String> {
        self.consume(self.next.name())
    }

    pub(super) fn name_or_all(&mut self) -> Result<Option<String>> {
        if self.take("all") { Ok(None) } else { self.name().map(Some) }
    }

    pub(super) fn dotted_name(&mut self) -> Result<String> {
        Ok(self.list(".", Parser::name)?.join("."))
    }

    pub(super) fn string(&mut self) -> Result<String> {
        self.consume(self.next.string())
    }

    /// Reads a string, a name or a signed number.
    pub(super) fn value(&mut self) -> Result<String> {
        let sign = self.take_any(&["-", "+"]);
        if sign.is_none() && !self.next.is_number() && !self.next.is(".") {
            return self.consume(self.next.name().or_else(|| self.next.string()));
        }
        let first = self.next;
        while self.next.is_number() || self.next.is(".") {
            self.advance();
        }
        let digits = self.since(first.start);
        digits.parse::<f64>().map_err(|_| first.unexpected())?;
        Ok(if sign == Some("-") { format!("-{digits}") } else { digits.to_owned() })
    }

    pub(super) fn list<T>(&mut self, separator: &str, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(separator) {
            self.check_room(items.len())?;
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Refuses another item for a list of this length, if it is full.
    pub(super) fn check_room(&self, length: usize) -> Result<()> {
        if length < MAX_LIST_ITEMS {
            return Ok(());
        }
        let message = format!("a list can have at most {MAX_LIST_ITEMS} entries");
        Err(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message).at(self.next.start))
    }

    /// Reads a list in parentheses, if there is one.
    pub(super) fn parenthesized<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if !self.take("(") {
            return Ok(Vec::new());
        }
        let items = self.list(",", item)?;
        self.expect(")").map(|()| items)
    }

    /// Reads up to the end, or to one of `stops` outside brackets.
    pub(super) fn fragment(&mut self, stops: &[&str]) -> Result<Fragment> {
        let start = self.next.start;
        let mut depth = 0_usize;
        while !self.is_done() && (depth > 0 || !stops.contains(&self.next.text)) {
            match self.next.text {
                "(" | "[" | "{" => depth += 1,
                ")" | "]" | "}" => depth = depth.checked_sub(1).ok_or_else(|| self.next.unexpected())?,
                _ => {}
            }
            self.advance();
        }
        match self.since(start) {
            "" => Err(self.next.unexpected()),
            sql => Ok(Fragment { sql: sql.to_owned(), offset: Some(start) }),
        }
    }
}
