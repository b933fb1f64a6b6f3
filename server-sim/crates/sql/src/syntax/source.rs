//! The text of a statement, addressed by token index.

use hstream_query::engine::{Cause, SqlError};
use hstreamdb_proto::sql_error::Fault;
use sqlparser::tokenizer::{Location, Span};
use std::ops::Range;

/// A statement's text and the byte range of each token. The last token is the end of the text.
#[derive(Debug, Default)]
pub(crate) struct Source<'a> {
    pub(crate) text: &'a str,
    pub(super) ranges: Vec<Range<usize>>,
}

/// The span of the token with this index. Spans carry indexes, not lines and columns, so that a syntax tree leads back
/// to its tokens.
pub(super) fn span(token: usize) -> Span {
    let location = Location::new(1, token as u64 + 1);
    Span::new(location, location)
}

/// The index of the token that has this span.
pub(crate) fn position(span: Span) -> Option<usize> {
    usize::try_from(span.start.column).ok()?.checked_sub(1)
}

impl<'a> Source<'a> {
    pub(super) fn range(&self, token: usize) -> Range<usize> {
        self.ranges.get(token).cloned().unwrap_or(self.text.len()..self.text.len())
    }

    /// The text of one token.
    pub(crate) fn token(&self, token: usize) -> &'a str {
        &self.text[self.range(token)]
    }

    /// Whether no space or comment separates this token from the previous one.
    pub(super) fn is_attached(&self, token: usize) -> bool {
        token > 0 && self.range(token - 1).end == self.range(token).start
    }

    /// The text of some tokens, with its spaces and comments.
    pub(crate) fn text(&self, tokens: &Range<usize>) -> &'a str {
        match tokens.is_empty() {
            true => "",
            false => &self.text[self.range(tokens.start).start..self.range(tokens.end - 1).end],
        }
    }

    /// The text of some tokens, with spaces only between words. It names result columns and stored aggregates, and must
    /// not change.
    pub(crate) fn compact(&self, tokens: Range<usize>) -> String {
        let is_of_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '@' | '"' | '\'');
        let mut text = String::new();
        for token in tokens.map(|token| self.token(token)) {
            if text.ends_with(is_of_word) && token.starts_with(is_of_word) {
                text.push(' ');
            }
            text.push_str(token);
        }
        text
    }

    /// The index after the parenthesis that closes the first one at or after `from`.
    pub(crate) fn after_parentheses(&self, from: usize) -> usize {
        let mut open = 0_usize;
        let closes = |token: &usize| match self.token(*token) {
            "(" => {
                open += 1;
                false
            }
            ")" => {
                open = open.saturating_sub(1);
                open == 0
            }
            _ => false,
        };
        (from..self.ranges.len()).find(closes).map_or(self.ranges.len(), |token| token + 1)
    }

    /// The tokens of each argument of the call whose name is the token `name`.
    pub(crate) fn arguments(&self, name: usize) -> Vec<Range<usize>> {
        let mut arguments = Vec::new();
        let mut start = name + 2;
        let mut open = 0_usize;
        for token in name + 2..self.after_parentheses(name) {
            match self.token(token) {
                "," | ")" if open == 0 => {
                    arguments.push(start..token);
                    start = token + 1;
                }
                "(" | "[" | "{" => open += 1,
                ")" | "]" | "}" => open = open.saturating_sub(1),
                _ => {}
            }
        }
        arguments
    }

    /// The start of the text of a token, for error messages.
    pub(crate) fn shown(&self, token: usize) -> String {
        match self.token(token) {
            "" => "the end of the text".to_owned(),
            text => text.chars().take(40).collect(),
        }
    }

    /// An error at a token.
    pub(crate) fn error(&self, token: usize, message: impl Into<Fault>) -> SqlError {
        error_at(self.text, self.range(token).start, message)
    }
}

/// An error at a byte offset.
pub(super) fn error_at(text: &str, offset: usize, message: impl Into<Fault>) -> SqlError {
    let before = &text[..offset];
    let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let at = Some((before.matches('\n').count() + 1, before[line_start..].chars().count() + 1));
    SqlError { at, ..Cause::Parse.error(message) }
}
