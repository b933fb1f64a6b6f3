//! Editions: tables of values for options that can also be set alone. See decision 0102.
//!
//! An entrance turns the caller's edition into options. No other code knows it, and no resource stores it.

mod client;
mod erlang;
mod server;
mod session;

use crate::metadata::{CAPABILITY_EDITION_2027, CAPABILITY_EDITION_2028};
use std::{fmt, str::FromStr};

/// The only edition that is accepted. It has no effect, except that nodes of 1.0 need it with each request.
pub const YEAR: &str = "2028";

/// Checks the edition that a program, a flag or a request names.
///
/// # Errors
/// It is not [`YEAR`]. The message has the upgrade step.
pub fn check(year: &str) -> Result<(), String> {
    if year.trim() == YEAR {
        return Ok(());
    }
    Err(REFUSAL.to_owned())
}

const REFUSAL: &str = "this edition is not supported, because the defaults of edition 2028 are the only ones; \
    read the changes of 2.0 in CHANGELOG.md, and then remove the edition";

/// A set of defaults, named after its year. It has all entries of the earlier editions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Edition {
    /// The first edition.
    E2027 = 2027,
    /// It also has entries for the PostgreSQL port.
    E2028 = 2028,
}

/// The kind of option that an entry sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// An option of `connect`.
    Client,
    /// An option of a new stream.
    Stream,
    /// An option of a new subscription.
    Subscription,
    /// An option of a new job queue.
    Queue,
    /// An option of a producer.
    Producer,
    /// An option of a consumer.
    Consumer,
    /// An option of handlers.
    Handler,
    /// An option that only the Erlang binding has.
    Erlang,
    /// An option of a SQL statement.
    Statement,
    /// An option of a database sink.
    Sink,
    /// An option of the statements and sinks of a session on the PostgreSQL port, or one of its settings.
    Session,
    /// A flag of the server.
    Server,
}

/// The value of one option in an edition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry {
    /// The kind of option.
    pub scope: Scope,
    /// The name with which a user sets the option alone.
    pub option: &'static str,
    /// The value, as a user writes it.
    pub value: &'static str,
    /// The behaviour with this value, for the manual.
    pub with: &'static str,
    /// The behaviour without this entry, for the manual.
    pub without: &'static str,
}

impl Edition {
    /// All editions, from the oldest.
    pub const ALL: [Edition; 2] = [Edition::E2027, Edition::E2028];

    /// The edition for new programs.
    pub const NEWEST: Edition = Edition::E2028;

    /// Returns the year.
    pub const fn year(self) -> u16 {
        self as u16
    }

    /// Returns the first release that has this edition.
    pub const fn release(self) -> &'static str {
        match self {
            Edition::E2027 => "0.9",
            Edition::E2028 => "1.0",
        }
    }

    /// Returns the capability with which a server announces that it applies this edition.
    pub const fn capability(self) -> &'static str {
        match self {
            Edition::E2027 => CAPABILITY_EDITION_2027,
            Edition::E2028 => CAPABILITY_EDITION_2028,
        }
    }

    /// Returns the entries that this edition added.
    pub fn added_entries(self) -> impl Iterator<Item = &'static Entry> {
        let tables = match self {
            Edition::E2027 => [client::E2027, &[], server::E2027, &[]],
            Edition::E2028 => [client::E2028, erlang::E2028, server::E2028, session::E2028],
        };
        tables.into_iter().flatten()
    }

    /// Returns all entries.
    pub fn entries(self) -> impl Iterator<Item = &'static Entry> {
        let included = Edition::ALL.into_iter().filter(move |edition| *edition <= self);
        included.flat_map(Edition::added_entries)
    }

    /// Whether the edition has an entry in this scope.
    pub fn has_scope(self, scope: Scope) -> bool {
        self.values(scope).next().is_some()
    }

    /// Returns the names and values of the options in one scope.
    pub fn values(self, scope: Scope) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.entries().filter(move |entry| entry.scope == scope).map(|entry| (entry.option, entry.value))
    }
}

impl FromStr for Edition {
    type Err = String;

    fn from_str(year: &str) -> Result<Self, String> {
        match year.trim() {
            "2027" => Ok(Edition::E2027),
            "2028" => Ok(Edition::E2028),
            _ => Err("unknown edition; this release has the editions 2027 and 2028".to_owned()),
        }
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.year().fmt(f)
    }
}
