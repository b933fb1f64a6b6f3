//! Reads the tokens of a statement from left to right.

use super::token::Token;

/// The unread tokens.
#[derive(Debug, Clone, Copy)]
pub struct Words<'a>(pub &'a [Token<'a>]);

impl<'a> Words<'a> {
    pub fn eat(&mut self, keywords: &[&str]) -> bool {
        let is_next = self.0.first().is_some_and(|token| token.is(keywords));
        is_next && self.0.split_off_first().is_some()
    }

    pub fn skip_all(&mut self, keywords: &[&str]) {
        while self.eat(keywords) {}
    }

    pub fn skip_past(&mut self, keywords: &[&str]) {
        while self.0.split_off_first().is_some_and(|token| !token.is(keywords)) {}
    }

    pub fn name(&mut self) -> Option<&'a str> {
        self.0.split_off_first()?.name()
    }

    /// Reads the name of a table, with its database or else `database`.
    pub fn qualified_name<'b>(&mut self, database: &'b str) -> Option<(&'b str, &'b str)>
    where
        'a: 'b,
    {
        let first = self.name()?;
        Some(if self.eat_symbol('.') { (first, self.name()?) } else { (database, first) })
    }

    pub fn has(&self, keywords: &[&str]) -> bool {
        self.0.iter().any(|token| token.is(keywords))
    }

    /// Returns whether the primary key is mentioned, also as the name of an index.
    pub fn has_primary(&self) -> bool {
        self.0.iter().filter_map(Token::name).any(|name| name.eq_ignore_ascii_case("PRIMARY"))
    }

    /// Reads these keywords in order, or nothing.
    pub fn eat_phrase(&mut self, phrase: &[&str]) -> bool {
        let mut rest = *self;
        let is_next = phrase.iter().all(|keyword| rest.eat(&[keyword]));
        if is_next {
            *self = rest;
        }
        is_next
    }

    pub fn eat_symbol(&mut self, symbol: char) -> bool {
        self.0.first() == Some(&Token::Symbol(symbol)) && self.0.split_off_first().is_some()
    }

    /// Reads `IF EXISTS` or `IF NOT EXISTS`.
    pub fn eat_condition(&mut self) -> bool {
        self.eat_phrase(&["IF", "EXISTS"]) || self.eat_phrase(&["IF", "NOT", "EXISTS"])
    }

    /// Reads a pair of parentheses if one is next, and returns its content.
    pub fn group(&mut self) -> Option<Words<'a>> {
        self.eat_symbol('(').then_some(())?;
        let mut depth = 1;
        let end = self.0.iter().position(|token| {
            depth += nesting(token);
            depth == 0
        })?;
        let content = Words(&self.0[..end]);
        self.0 = &self.0[end + 1..];
        Some(content)
    }

    /// Skips a token, or a pair of parentheses.
    pub fn skip(&mut self) {
        if self.group().is_none() {
            self.0.split_off_first();
        }
    }

    /// Splits at the commas outside of parentheses.
    pub fn items(self) -> impl Iterator<Item = Words<'a>> {
        let mut depth = 0;
        let items = self.0.split(move |token| {
            depth += nesting(token);
            depth == 0 && *token == Token::Symbol(',')
        });
        items.map(Words)
    }
}

fn nesting(token: &Token<'_>) -> i32 {
    i32::from(*token == Token::Symbol('(')) - i32::from(*token == Token::Symbol(')'))
}
