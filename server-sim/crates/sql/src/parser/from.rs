//! Parses `FROM`: streams, windows and joins.

use super::cursor::{Parser, nearest};
use super::lexer::Token;
use crate::expression::Expression;
use crate::window::Window;
use hstream_query::engine::SqlError;

/// Maximum number of source streams per query.
const MAX_SOURCES: usize = 16;
/// Maximum number of windows per record: one day in steps of a minute. Each window has its own groups.
const MAX_WINDOWS: i64 = 1440;

/// A parsed `FROM` clause.
#[derive(Default)]
pub(super) struct From {
    /// The streams and their aliases.
    pub(super) streams: Vec<(String, Option<String>)>,
    pub(super) is_joined: bool,
    /// The first window.
    pub(super) window: Option<Windowed>,
}

/// A window over a stream.
pub(super) struct Windowed {
    pub(super) name: &'static str,
    pub(super) offset: usize,
    pub(super) window: Window,
    /// The event-time expression and its source text.
    pub(super) time: Option<(Expression, String)>,
}

impl Parser<'_> {
    /// Streams, windows over them, and joins.
    pub(super) fn sources(&mut self, from: &mut From) -> Result<(), SqlError> {
        self.source(from)?;
        loop {
            let is_natural = self.word("NATURAL");
            let is_cross = !is_natural && self.word("CROSS");
            let is_outer = !is_cross && (self.word("LEFT") || self.word("RIGHT") || self.word("FULL"));
            if is_outer {
                self.word("OUTER");
            }
            let has_kind = is_natural || is_cross || is_outer || self.word("INNER");
            if !self.word("JOIN") {
                return if has_kind { Err(self.unexpected()) } else { Ok(()) };
            }
            from.is_joined = true;
            self.source(from)?;
            if !is_natural && !is_cross {
                if self.word("ON") {
                    self.no_aggregates = Some("aggregates are not allowed in a join condition");
                    self.expression()?;
                } else {
                    self.expect_word("USING")?;
                    self.expect_symbol("(")?;
                    self.list(Self::column)?;
                    self.expect_symbol(")")?;
                }
            }
            self.expect_word("WITHIN")?;
            self.expect_symbol("(")?;
            self.interval()?;
            self.expect_symbol(")")?;
        }
    }

    fn source(&mut self, from: &mut From) -> Result<(), SqlError> {
        let offset = self.offset();
        if *self.peek() == Token::Symbol("(") {
            return Err(self.refused(
                "queries inside FROM are not supported: use CREATE STREAM … AS for the inner query",
            ));
        }
        // SLIDE is the upstream manual's name for SESSION.
        const WINDOWS: [&str; 4] = ["TUMBLE", "HOP", "SESSION", "SLIDE"];
        let window = match (self.peek(), self.peek_second()) {
            (Token::Word(word), Token::Symbol("(")) => {
                let window = WINDOWS.into_iter().find(|name| name.eq_ignore_ascii_case(word));
                let near = || nearest(word, WINDOWS);
                Some(window.ok_or_else(|| self.refused(&format!("there is no window {word}{}", near())))?)
            }
            _ => None,
        };
        if window.is_some() {
            self.advance();
            self.advance();
        }
        let stream = self.name("a stream")?;
        if let Some(name) = window {
            let windowed = self.windowed(name, offset)?;
            from.window.get_or_insert(windowed);
        }
        let alias = if self.word("AS") { Some(self.name("a name")?) } else { None };
        if from.streams.len() == MAX_SOURCES {
            return Err(self.refused_at(offset, &format!("a query reads at most {MAX_SOURCES} streams")));
        }
        from.streams.push((stream, alias));
        Ok(())
    }

    /// `, [time,] INTERVAL …)`
    fn windowed(&mut self, name: &'static str, offset: usize) -> Result<Windowed, SqlError> {
        self.expect_symbol(",")?;
        let mut time = None;
        if !(Self::is_word(self.peek(), "INTERVAL")
            && matches!(self.peek_second(), Token::Number(_) | Token::Text(_)))
        {
            self.no_aggregates = Some("aggregates are not allowed in the time expression of a window");
            let first = self.next;
            let expression = self.expression()?;
            time = Some((expression, self.written(first..self.next)));
            self.no_aggregates = None;
            self.expect_symbol(",")?;
        }
        let length = self.length("a window", 1)?;
        let window = match name {
            "TUMBLE" => Window::Hop { size: length, step: length },
            "HOP" => {
                self.expect_symbol(",")?;
                Window::Hop { size: length, step: self.length("a window", 1)? }
            }
            _ => Window::Session { gap: length },
        };
        if window.per_row() > MAX_WINDOWS {
            let message = format!(
                "a record would belong to {} windows, but the limit is {MAX_WINDOWS}: use a longer step",
                window.per_row()
            );
            return Err(self.refused_at(offset, &message));
        }
        self.expect_symbol(")")?;
        Ok(Windowed { name, offset, window, time })
    }

    /// An interval in milliseconds.
    pub(super) fn length(&mut self, what: &str, least: i64) -> Result<i64, SqlError> {
        let offset = self.offset();
        let interval = self.interval()?;
        let length = i64::try_from(interval.length_micros() / 1000).ok().filter(|length| *length >= least);
        match length {
            _ if interval.months != 0 => {
                Err(self
                    .refused_at(offset, &format!("{what} cannot use months or years, whose length varies")))
            }
            Some(length) => Ok(length),
            None => Err(self.refused_at(offset, &format!("{what} needs a positive duration"))),
        }
    }

    /// Checks column qualifiers against the streams, which are known only after `FROM` is parsed.
    pub(super) fn check_qualifiers(&self, from: &From) -> Result<(), SqlError> {
        let known = || from.streams.iter().flat_map(|(stream, alias)| alias.iter().chain([stream]));
        match self.qualifiers.iter().find(|(name, _)| !known().any(|known| known == name)) {
            None => Ok(()),
            Some((name, offset)) => {
                let near = nearest(name, known().map(String::as_str));
                let hint =
                    if near.is_empty() { format!("; members of {name} are {name}->'…'") } else { near };
                let message = format!("FROM names no stream {name}{hint}");
                Err(SqlError { class: "Bind", ..self.refused_at(*offset, &message) })
            }
        }
    }
}
