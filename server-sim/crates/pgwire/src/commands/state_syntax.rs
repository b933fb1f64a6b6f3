//! Parses the commands for transactions and settings.

use super::lexer::{Token, quoted};
use super::parser::Parser;
use super::settings::definitions::{
    DEFERRABLE, ENCODING, ISOLATION, ISOLATION_LEVELS, READ_ONLY, SEARCH_PATH, TIME_ZONE, USER,
};
use super::settings::time_zone;
use super::{Assignment, StateCommand};
use crate::error::{Error, Result, code};

/// The words after `SHOW` in the engine's statements.
const SHOWN_BY_ENGINE: [&str; 8] =
    ["streams", "views", "tables", "queries", "connectors", "functions", "materialized", "create"];

/// The SQL standard's names for settings. `SET` has no `TO` after them.
const PHRASES: [(&str, &str); 7] = [
    ("time zone", TIME_ZONE),
    ("transaction isolation level", ISOLATION),
    ("session authorization", USER),
    ("names", ENCODING),
    ("xml option", "xmloption"),
    ("schema", SEARCH_PATH),
    ("role", "role"),
];

impl Parser<'_> {
    /// Parses the rest of a command that begins with `keyword`.
    pub(super) fn state_command(&mut self, keyword: &str) -> Result<Option<StateCommand>> {
        if matches!(keyword, "begin" | "commit" | "end" | "rollback" | "abort") {
            self.take_any(&["work", "transaction"]);
        }
        Ok(Some(match keyword {
            "begin" => StateCommand::Begin { tag: "BEGIN", modes: self.modes("")? },
            "start" => {
                self.expect("transaction")?;
                StateCommand::Begin { tag: "START TRANSACTION", modes: self.modes("")? }
            }
            "commit" | "end" => StateCommand::Commit { chain: self.chain() },
            "rollback" if self.take("to") => StateCommand::RollbackTo(self.savepoint()?),
            "rollback" | "abort" => StateCommand::Rollback { chain: self.chain() },
            "savepoint" => StateCommand::Savepoint(self.name()?),
            "release" => StateCommand::Release(self.savepoint()?),
            "set" => self.set()?,
            "reset" => StateCommand::Reset(self.setting_or_all()?),
            "show" if self.take_any(&SHOWN_BY_ENGINE).is_none() => StateCommand::Show(self.setting_or_all()?),
            "unlisten" => {
                if !self.take("*") {
                    self.name()?;
                }
                StateCommand::Vacuous("UNLISTEN")
            }
            _ => return Ok(None),
        }))
    }

    fn chain(&mut self) -> bool {
        self.take_any(&["and chain", "and no chain"]) == Some("and chain")
    }

    fn savepoint(&mut self) -> Result<String> {
        self.take_before_name("savepoint");
        self.name()
    }

    /// Reads transaction modes as assignments to the settings with this prefix.
    fn modes(&mut self, prefix: &str) -> Result<Vec<Assignment>> {
        let mut modes = Vec::new();
        while !self.is_done() {
            self.check_room(modes.len())?;
            if !modes.is_empty() {
                self.take(",");
            }
            let phrases = ["read only", "read write", "deferrable", "not deferrable", "isolation level"];
            let (name, value) = match self.one_of(&phrases)? {
                "read only" => (READ_ONLY, "on"),
                "read write" => (READ_ONLY, "off"),
                "deferrable" => (DEFERRABLE, "on"),
                "not deferrable" => (DEFERRABLE, "off"),
                _ => (ISOLATION, self.one_of(&ISOLATION_LEVELS)?),
            };
            modes.push((format!("{prefix}{name}"), Some(value.to_owned())));
        }
        Ok(modes)
    }

    fn setting_or_all(&mut self) -> Result<Option<String>> {
        if self.take("all") { Ok(None) } else { Ok(Some(self.setting()?.0)) }
    }

    /// Returns the name of a setting, and whether it was one of the [`PHRASES`].
    fn setting(&mut self) -> Result<(String, bool)> {
        let before = *self;
        match PHRASES.into_iter().find(|(phrase, _)| self.take(phrase)) {
            Some((phrase, name)) if phrase.contains(' ') || !self.next.is(".") => Ok((name.to_owned(), true)),
            _ => {
                *self = before;
                Ok((self.dotted_name()?, false))
            }
        }
    }

    fn set(&mut self) -> Result<StateCommand> {
        let is_local = self.take_before_name("local");
        let mut ahead = *self;
        if ahead.take_any(&["session authorization", "session characteristics"]).is_none() {
            self.take_before_name("session");
        }
        if self.take("session characteristics as transaction") {
            return Ok(StateCommand::Set { assignments: self.modes("default_")?, is_local });
        }
        // No constraint is deferrable.
        if self.take_any(&["constraints all deferred", "constraints all immediate"]).is_some() {
            return Ok(StateCommand::Vacuous("SET CONSTRAINTS"));
        }
        if let Some(phrase) = self.take_any(&["TRANSACTION SNAPSHOT", "CONSTRAINTS"]) {
            return Err(
                self.unsupported(&format!("SET {phrase} is not supported"), "Each statement commits alone.")
            );
        }
        if self.take_before_name("transaction") {
            return self.modes("").map(StateCommand::SetTransaction);
        }
        let (name, is_phrase) = self.setting()?;
        if self.take("from current") {
            return Ok(StateCommand::Keep { name, is_local });
        }
        if self.take_any(&["to", "="]).is_none() && !is_phrase {
            return Err(self.next.unexpected());
        }
        let value = self.setting_value(&name)?;
        Ok(StateCommand::Set { assignments: vec![(name, value)], is_local })
    }

    /// Parses the rest of `SET TIME ZONE INTERVAL`, and returns the name of that zone.
    fn zone_interval(&mut self) -> Result<String> {
        self.parenthesized(Parser::value)?;
        let text = self.string()?;
        let field_seconds = match self.take_any(&["hour to minute", "hour", "minute"]) {
            Some("hour") => 3600,
            Some(_) => 60,
            None => 1,
        };
        // An invalid one is refused when the command runs.
        Ok(time_zone::of_interval(&text, field_seconds).unwrap_or_else(|| format!("INTERVAL {text}")))
    }

    fn setting_value(&mut self, name: &str) -> Result<Option<String>> {
        if self.take("default") || (name == TIME_ZONE && self.take("local")) {
            return Ok(None);
        }
        if name == TIME_ZONE && self.take("interval") {
            return self.zone_interval().map(Some);
        }
        let mut values = self.list(",", Parser::value)?;
        if name.eq_ignore_ascii_case(SEARCH_PATH) {
            for schema in &mut values {
                if Token::at(schema, 0).name().as_ref() != Some(schema) {
                    *schema = quoted(schema);
                }
            }
        } else if values.len() > 1 && !name.eq_ignore_ascii_case("datestyle") {
            return Err(Error::new(
                code::INVALID_PARAMETER_VALUE,
                format!("SET {name} takes only one argument"),
            ));
        }
        Ok(Some(values.join(", ")))
    }
}
