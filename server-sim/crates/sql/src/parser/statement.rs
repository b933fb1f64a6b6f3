//! Parses statements and their `WITH` options.

use super::ast::{Grouping, Select};
use super::cursor::{Parser, listed, nearest};
use super::lexer::Token;
use crate::record;
use crate::value::Value;
use hstream_query::engine::{Kind, Options, Output, SqlError, Statement};
use std::time::Duration;

const KINDS: [(&str, Kind); 4] =
    [("STREAM", Kind::Stream), ("QUERY", Kind::Query), ("VIEW", Kind::View), ("CONNECTOR", Kind::Connector)];

/// The kinds of resources that can be paused.
const PAUSABLE_KINDS: [(&str, Kind); 2] = [("QUERY", Kind::Query), ("CONNECTOR", Kind::Connector)];

const OPTIONS: [&str; 8] =
    ["REPLICATE", "DURATION", "SHARDS", "START", "DEAD_LETTER_STREAM", "GRACE", "KEEP", "TTL"];

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Result<Statement, SqlError> {
        if Self::is_word(self.peek(), "SELECT") {
            let Select { query, emits, options, .. } = self.select(Options::default())?;
            if options.dead_letters.is_some() {
                return Err(self.refused("DEAD_LETTER_STREAM is for queries that fill a stream or a view"));
            }
            return Ok(Statement::Select { query, emits, options });
        }
        if self.word("CREATE") {
            return self.create();
        }
        if self.word("INSERT") {
            return self.insert();
        }
        if self.word("EXPLAIN") {
            return self.explain();
        }
        if self.word("SHOW") {
            let kinds = [
                ("STREAMS", Kind::Stream),
                ("QUERIES", Kind::Query),
                ("VIEWS", Kind::View),
                ("CONNECTORS", Kind::Connector),
            ];
            return Ok(Statement::Show(self.one_of(&kinds)?));
        }
        if self.word("DROP") {
            let kind = self.one_of(&KINDS)?;
            let before = self.existence(false)?;
            let name = self.name("a name")?;
            return Ok(Statement::Drop { kind, name, if_exists: before || self.existence(false)? });
        }
        if self.word("TERMINATE") {
            self.expect_word("QUERY")?;
            return Ok(Statement::Terminate(self.name("a query")?));
        }
        if self.word("PAUSE") {
            return Ok(Statement::Pause(self.one_of(&PAUSABLE_KINDS)?, self.name("a name")?));
        }
        if self.word("RESUME") {
            return Ok(Statement::Resume(self.one_of(&PAUSABLE_KINDS)?, self.name("a name")?));
        }
        // SELECT was tried first, but was not recorded as an expected token.
        self.expected.insert(0, "SELECT");
        Err(self.unexpected())
    }

    /// `IF EXISTS` or `IF NOT EXISTS`, also as `EXIST`.
    fn existence(&mut self, is_negated: bool) -> Result<bool, SqlError> {
        if !self.word("IF") {
            return Ok(false);
        }
        if is_negated {
            self.expect_word("NOT")?;
        }
        if self.word("EXISTS") || self.word("EXIST") { Ok(true) } else { Err(self.unexpected()) }
    }

    fn create(&mut self) -> Result<Statement, SqlError> {
        let or_replace = self.word("OR");
        if or_replace {
            self.expect_word("REPLACE")?;
        }
        if self.word("STREAM") {
            let name = self.name("a stream")?;
            if *self.peek() == Token::Symbol("(") {
                return Err(self.refused("a stream needs no columns: its records are JSON objects"));
            }
            let mut options = Options::default();
            self.options(&mut options, None)?;
            if !self.word("AS") {
                if or_replace {
                    return Err(self.unexpected());
                }
                let for_queries = [
                    ("START", options.from_earliest),
                    ("DEAD_LETTER_STREAM", options.dead_letters.is_some()),
                ];
                return match for_queries.iter().find(|(_, is_there)| *is_there) {
                    None => Ok(Statement::CreateStream { name, options }),
                    Some((name, _)) => {
                        Err(self.refused(&format!("{name} is for streams that a query fills")))
                    }
                };
            }
            let Select { query, options, .. } = self.select(options)?;
            return Ok(Statement::CreateStreamAs { name, query, options, or_replace });
        }
        if self.word("VIEW") {
            let name = self.name("a view")?;
            self.expect_word("AS")?;
            let offset = self.offset();
            self.is_view = true;
            let Select { query, options, .. } = self.select(Options::default())?;
            if !query.is_grouped {
                let message = "a view needs a GROUP BY; CREATE STREAM … AS keeps every row";
                return Err(self.refused_at(offset, message));
            }
            return Ok(Statement::CreateView { name, query, options, or_replace });
        }
        if or_replace {
            return Err(self.unexpected());
        }
        let is_source = self.one_of(&[("SOURCE", true), ("SINK", false)])?;
        self.expect_word("CONNECTOR")?;
        let before = self.existence(true)?;
        let name = self.name("a connector")?;
        self.expect_word(if is_source { "FROM" } else { "TO" })?;
        let target = self.name("a connector type")?;
        let if_not_exists = before || self.existence(true)?;
        self.expect_word("WITH")?;
        self.expect_symbol("(")?;
        let members = self.list(|parser| {
            let name = parser.name("an option")?;
            parser.expect_symbol("=")?;
            // The upstream manual also writes strings in double quotes.
            let value = match parser.peek().clone() {
                Token::Quoted(text) => {
                    parser.advance();
                    Value::text(text)
                }
                _ => parser.evaluated()?,
            };
            Ok((name, value))
        })?;
        self.expect_symbol(")")?;
        let config = Value::object(members.iter().map(|(name, value)| (name.as_str(), value.to_json())));
        let config = config.to_text().into_owned();
        Ok(Statement::CreateConnector { name, is_source, target, if_not_exists, config })
    }

    fn explain(&mut self) -> Result<Statement, SqlError> {
        if Self::is_word(self.peek(), "SELECT") {
            return Ok(Statement::Explain(self.select(Options::default())?.query));
        }
        self.expected.push("SELECT");
        self.expect_word("CREATE")?;
        match self.create()? {
            Statement::CreateStreamAs { query, .. } | Statement::CreateView { query, .. } => {
                Ok(Statement::Explain(query))
            }
            _ => Err(self.refused("EXPLAIN is for queries: SELECT …, CREATE STREAM … AS …, CREATE VIEW …")),
        }
    }

    fn insert(&mut self) -> Result<Statement, SqlError> {
        self.expect_word("INTO")?;
        let stream = self.name("a stream")?;
        if Self::is_word(self.peek(), "SELECT") {
            let Select { query, options, .. } = self.select(Options::default())?;
            return Ok(Statement::InsertSelect { stream, query, options });
        }
        let offset = self.offset();
        let record = if self.word("VALUES") { self.inserted_object()? } else { self.inserted_columns()? };
        let record = record.map_err(|error| self.refused_at(offset, &error.to_string()))?;
        Ok(Statement::Insert { stream, record })
    }

    /// `CAST ('…' AS JSONB)` or `CAST ('…' AS BYTEA)`
    fn inserted_object(&mut self) -> Result<serde_json::Result<Output>, SqlError> {
        let offset = self.offset();
        match self.evaluated()? {
            Value::Bytes(bytes) => Ok(Ok(record::raw(&bytes))),
            Value::Json(json) if json.starts_with('{') => Ok(record::of_object(&json)),
            _ => {
                let message =
                    "expected (columns) VALUES (values), or a text as JSONB with an object, or as BYTEA";
                Err(self.refused_at(offset, message))
            }
        }
    }

    /// `(…) VALUES (…)`
    fn inserted_columns(&mut self) -> Result<serde_json::Result<Output>, SqlError> {
        self.expected.push("SELECT");
        self.expect_symbol("(")?;
        // `None` stands for `@key`.
        let names = self.list(|parser| match parser.peek() {
            Token::Word(word) if word.eq_ignore_ascii_case("@key") => {
                parser.advance();
                Ok(None)
            }
            Token::Word(word) if word.starts_with('@') => {
                Err(parser.refused("INSERT can set only @key and fields"))
            }
            _ => parser.name("a column").map(Some),
        })?;
        self.expect_symbol(")")?;
        self.expect_word("VALUES")?;
        let offset = self.offset();
        self.expect_symbol("(")?;
        let values = self.list(Self::evaluated)?;
        self.expect_symbol(")")?;
        if names.len() != values.len() {
            let message = format!("there are {} columns and {} values", names.len(), values.len());
            return Err(self.refused_at(offset, &message));
        }
        let (mut key, mut members) = (String::new(), Vec::new());
        for (name, value) in names.into_iter().zip(values) {
            match name {
                Some(name) => members.push((name, value)),
                None => key = record::key_of(&value),
            }
        }
        Ok(record::of_members(&key, &members))
    }

    /// The value of a constant expression.
    fn evaluated(&mut self) -> Result<Value<'static>, SqlError> {
        let offset = self.offset();
        self.constant()?.evaluate(&[]).map(Value::into_owned).map_err(|error| self.refused_at(offset, &error))
    }

    /// Parses an optional `WITH (name = value, …)`. Some options apply to the query's grouping.
    pub(super) fn options(
        &mut self,
        options: &mut Options,
        mut grouping: Option<&mut Grouping>,
    ) -> Result<(), SqlError> {
        if !self.word("WITH") {
            return Ok(());
        }
        self.expect_symbol("(")?;
        self.list(|parser| parser.option(options, grouping.as_deref_mut()))?;
        self.expect_symbol(")")
    }

    fn option(&mut self, options: &mut Options, grouping: Option<&mut Grouping>) -> Result<(), SqlError> {
        let offset = self.offset();
        let name = self.name("an option")?.to_ascii_uppercase();
        if !OPTIONS.contains(&name.as_str()) {
            let known = listed(&OPTIONS);
            let near = nearest(&name, OPTIONS);
            return Err(
                self.refused_at(offset, &format!("there is no option {name}: expected {known}{near}"))
            );
        }
        if let "GRACE" | "KEEP" | "TTL" = name.as_str() {
            return self.lasting(&name, offset, grouping);
        }
        self.expect_symbol("=")?;
        let offset = self.offset();
        match name.as_str() {
            "DEAD_LETTER_STREAM" => options.dead_letters = Some(self.name("a stream")?),
            "START" => options.from_earliest = self.one_of(&[("EARLIEST", true), ("LATEST", false)])?,
            "DURATION" => {
                let micros =
                    u64::try_from(self.interval()?.length_micros()).ok().filter(|micros| *micros > 0);
                let micros = micros.ok_or_else(|| self.refused_at(offset, "DURATION must be positive"))?;
                options.duration = Some(Duration::from_micros(micros));
            }
            _ => {
                let Value::Integer(number) = self.evaluated()? else {
                    return Err(self.refused_at(offset, &format!("{name} must be a whole number")));
                };
                let number = u32::try_from(number).ok().filter(|number| *number > 0);
                let number =
                    number.ok_or_else(|| self.refused_at(offset, &format!("{name} must be 1 or more")))?;
                *(if name == "SHARDS" { &mut options.shards } else { &mut options.replicate }) = Some(number);
            }
        }
        Ok(())
    }

    /// Parses the `GRACE`, `KEEP` or `TTL` option.
    fn lasting(
        &mut self,
        name: &str,
        offset: usize,
        grouping: Option<&mut Grouping>,
    ) -> Result<(), SqlError> {
        let has_window = grouping.as_ref().map(|grouping| grouping.window.is_some());
        let refused = match (name, has_window) {
            (_, None) => "needs a query with GROUP BY",
            ("KEEP", _) if !self.is_view => "is for views",
            ("GRACE" | "KEEP", Some(false)) => "is for time windows; TTL is for other groups",
            ("TTL", Some(true)) => "is for groups without a time window; GRACE is for windows",
            _ => "",
        };
        let Some(grouping) = grouping.filter(|_| refused.is_empty()) else {
            return Err(self.refused_at(offset, &format!("{name} {refused}")));
        };
        self.expect_symbol("=")?;
        let length = self.length(name, i64::from(name == "TTL"))?;
        let known = match name {
            "GRACE" => &mut grouping.grace,
            "KEEP" => &mut grouping.keep,
            _ => &mut grouping.ttl,
        };
        *known = Some(length);
        Ok(())
    }
}
