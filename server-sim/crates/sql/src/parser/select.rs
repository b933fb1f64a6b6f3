//! Parses `SELECT … FROM … WHERE …`.

use super::ast::{Grouping, Item, Select};
use super::{cursor::Parser, from::From, lexer::Token};
use crate::expression::{Expression, Operation};
use hstream_query::engine::{Options, Query, SqlError};
use std::ops::Range;

/// Maximum number of select items.
const MAX_ITEMS: usize = 1000;

impl Parser<'_> {
    /// Parses `SELECT … [EMIT …] [WITH (…)]`. The `WITH` clause adds to `options`.
    pub(super) fn select(&mut self, mut options: Options) -> Result<Select, SqlError> {
        let start = self.offset();
        self.expect_word("SELECT")?;
        let mut items = self.items()?;
        self.expect_word("FROM")?;
        let mut from = From::default();
        self.sources(&mut from)?;
        self.no_aggregates = Some("aggregates are not allowed in WHERE; use HAVING");
        let filter = if self.word("WHERE") { Some(self.condition()?) } else { None };
        self.no_aggregates = None;
        let mut grouping = self.grouping(&mut items, &mut from)?;
        self.check_qualifiers(&from)?;
        let mut columns: Vec<_> = std::mem::take(&mut self.columns).into_iter().collect();
        columns.sort_by_key(|(_, index)| *index);
        let emits = self.emits(grouping.as_mut())?;
        self.options(&mut options, grouping.as_mut())?;
        let end = self.next.checked_sub(1).map_or(start, |last| self.tokens[last].end);
        let mut sources: Vec<String> = Vec::new();
        for (stream, _) in from.streams {
            if !sources.contains(&stream) {
                sources.push(stream);
            }
        }
        Ok(Select {
            query: Query {
                text: self.text[start..end].to_owned(),
                sources,
                is_grouped: grouping.is_some(),
                is_view: self.is_view,
            },
            emits,
            options,
            columns: columns.into_iter().map(|(column, _)| column).collect(),
            items: items.into_iter().map(|(_, item)| item).collect(),
            filter,
            grouping,
            unsupported: from.is_joined.then_some("joins"),
        })
    }

    /// Parses an optional `EMIT CHANGES`, `EMIT FINAL` or `EMIT ON WINDOW CLOSE`. Queries that write to a stream or a view emit
    /// changes by default.
    fn emits(&mut self, grouping: Option<&mut Grouping>) -> Result<bool, SqlError> {
        let offset = self.offset();
        if !self.word("EMIT") {
            return Ok(false);
        }
        let is_closing = self.word("ON");
        if is_closing {
            self.expect_word("WINDOW")?;
            self.expect_word("CLOSE")?;
        }
        if !is_closing && !self.word("FINAL") {
            return self.expect_word("CHANGES").map(|()| true);
        }
        match grouping.filter(|grouping| grouping.window.is_some()) {
            Some(grouping) => grouping.is_final = true,
            None => return Err(self.refused_at(offset, "only groups of time windows have final results")),
        }
        Ok(true)
    }

    /// Parses the select list. Each item comes with its token range, excluding the alias.
    fn items(&mut self) -> Result<Vec<(Range<usize>, Item)>, SqlError> {
        let mut items: Vec<(Range<usize>, Item)> = Vec::new();
        loop {
            let offset = self.offset();
            let (tokens, item) = self.item()?;
            if items.len() == MAX_ITEMS {
                return Err(self.refused_at(offset, &format!("a query has at most {MAX_ITEMS} columns")));
            }
            let is_same = |other: &Item| match (&item, other) {
                (Item::Member(name, _), Item::Member(other, _)) => name == other,
                (item, other) => item == other || matches!((item, other), (Item::Key(_), Item::Key(_))),
            };
            match items.iter().map(|(_, other)| other).find(|other| is_same(other)) {
                None => items.push((tokens, item)),
                Some(same) if *same == item => {}
                Some(Item::Member(name, _)) => {
                    let message = format!("two columns are called {name}: rename one with AS");
                    return Err(self.refused_at(offset, &message));
                }
                Some(_) => return Err(self.refused_at(offset, "a query can set @key only once")),
            }
            if !self.symbol(",") {
                return Ok(items);
            }
        }
    }

    /// A condition and its text.
    pub(super) fn condition(&mut self) -> Result<(Expression, String), SqlError> {
        let start = self.offset();
        let condition = self.expression()?;
        let text = self.text[start..self.tokens[self.next - 1].end].to_owned();
        // Wrapping it in AND checks that the value is a boolean.
        Ok((self.call(Operation::And, vec![condition])?, text))
    }

    fn item(&mut self) -> Result<(Range<usize>, Item), SqlError> {
        let first = self.next;
        if self.symbol("*") {
            return Ok((first..self.next, Item::All));
        }
        let offset = self.offset();
        if let (Token::Word(stream) | Token::Quoted(stream), Token::Symbol(".")) =
            (self.peek().clone(), self.peek_second())
            && self.tokens.get(first + 2).is_some_and(|placed| placed.token == Token::Symbol("*"))
        {
            self.qualifiers.push((stream, offset));
            (0..3).for_each(|_| self.advance());
            return Ok((first..self.next, Item::All));
        }
        let expression = self.expression()?;
        let tokens = first..self.next;
        if self.word("AS") {
            let is_key = matches!(self.peek(), Token::Word(word) if word.eq_ignore_ascii_case("@key"));
            let name = self.name("a name")?;
            let item = if is_key { Item::Key(expression) } else { Item::Member(name, expression) };
            return Ok((tokens, item));
        }
        let name = match (&expression, &self.tokens[tokens.end - 1].token) {
            (Expression::Column(_), Token::Word(name) | Token::Quoted(name)) => name.clone(),
            _ => self.written(tokens.clone()),
        };
        Ok((tokens, Item::Member(name, expression)))
    }

    /// The text of a token range, with spaces only where they are needed.
    pub(super) fn written(&self, tokens: Range<usize>) -> String {
        let mut written = String::new();
        for placed in &self.tokens[tokens] {
            let token = &self.text[placed.start..placed.end];
            let is_of_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '@' | '"' | '\'');
            if written.ends_with(is_of_word) && token.starts_with(is_of_word) {
                written.push(' ');
            }
            written.push_str(token);
        }
        written
    }
}
