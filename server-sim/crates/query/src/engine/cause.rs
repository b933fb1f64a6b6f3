//! The causes for which a statement fails after it has been parsed and bound.

use super::error::SqlError;

/// The cause of a [`SqlError`]. It is stored as the error's class, and decides the code that a client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The statement asks for something that cannot be run.
    Plan,
    /// An expression has no value, and there is no row to drop instead.
    Evaluation,
    /// The table that the statement changes does not exist.
    NoTable,
    /// A new row has the primary key of an existing one.
    DuplicateKey,
    /// A `NOT NULL` column would be NULL.
    NotNull,
    /// `ON CONFLICT DO UPDATE` would change a row twice.
    Cardinality,
    /// The node has too little memory left.
    Memory,
    /// The rows or the state exceed a limit.
    Limit,
    /// Stored state cannot be decoded.
    State,
    /// The query needs a later release.
    Release,
    /// A fault of the engine.
    Internal,
}

impl Cause {
    /// Creates an error without a position.
    pub fn error(self, text: impl Into<String>) -> SqlError {
        SqlError { class: self.class(), at: None, text: text.into() }
    }

    /// Returns `None` for an error of an earlier stage, or with the class of another engine.
    pub fn of(error: &SqlError) -> Option<Cause> {
        use Cause::{Evaluation, Internal, Limit, Memory, Plan, Release, State};
        [
            Plan,
            Evaluation,
            Memory,
            Limit,
            State,
            Release,
            Internal,
            Cause::NoTable,
            Cause::DuplicateKey,
            Cause::NotNull,
            Cause::Cardinality,
        ]
        .into_iter()
        .find(|cause| cause.class() == error.class)
    }

    fn class(self) -> &'static str {
        match self {
            Cause::Plan => "Plan",
            Cause::Evaluation => "Evaluation",
            Cause::NoTable => "NoTable",
            Cause::DuplicateKey => "DuplicateKey",
            Cause::NotNull => "NotNull",
            Cause::Cardinality => "Cardinality",
            Cause::Memory => "Memory",
            Cause::Limit => "Limit",
            Cause::State => "State",
            Cause::Release => "Release",
            Cause::Internal => "Internal",
        }
    }
}
