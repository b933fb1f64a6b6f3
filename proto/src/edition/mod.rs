//! Editions: tables of values for options that can also be set alone. See decision 0102.
//!
//! An entrance turns the caller's edition into options. No other code knows it, and no resource stores it.

mod client;
mod server;

use std::{fmt, str::FromStr};

/// A set of defaults, named after its year.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edition {
    /// The edition of release 0.9.
    E2027 = 2027,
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
    /// An option of a SQL statement.
    Statement,
    /// An option of a database sink.
    Sink,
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
    /// The behaviour without an edition, for the manual.
    pub without: &'static str,
}

impl Edition {
    /// Returns the year.
    pub const fn year(self) -> u16 {
        self as u16
    }

    /// Returns all entries.
    pub fn entries(self) -> impl Iterator<Item = &'static Entry> {
        match self {
            Edition::E2027 => client::E2027.iter().chain(server::E2027),
        }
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
            _ => Err("unknown edition; this release has the edition 2027".to_owned()),
        }
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.year().fmt(f)
    }
}
