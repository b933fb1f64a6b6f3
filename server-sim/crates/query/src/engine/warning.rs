//! Warnings about a result or a query.

use super::tagged_name::state_of;
use hstreamdb_proto::sql_error::SqlState;
use serde::{Deserialize, Serialize};

/// The meaning of a warning for the rows that it accompanies. A guard tests this, and never the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum Effect {
    /// The rows are what the statement asks for.
    Advice = 0,
    /// A source may not have applied all earlier writes yet.
    Stale = 1,
    /// The same, and the source has ended.
    Stopped = 2,
    /// A table, or a view over tables, lacks rows until it is repaired.
    Incomplete = 3,
    /// The statement itself has failed for some rows, or they were removed before it began.
    OwnFailure = 4,
    /// The statement has missed records in the middle of its input.
    Gap = 5,
    /// A view is being rebuilt, and these are its last complete rows.
    Previous = 6,
    /// A view takes dates in UTC since a column has changed its type, which is wrong for a session in another zone.
    UtcDates = 7,
}

/// A warning. On the wire it is a `QueryWarning` with further fields, and a status report stores it as JSON.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Warning {
    /// A short, stable category, such as `missing field`.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// The number of affected rows, or 0 if the warning is not about rows.
    #[prost(uint64, tag = "2")]
    pub rows: u64,
    /// A sentence for the user.
    #[prost(string, tag = "3")]
    pub message: String,
    /// An [`Effect`].
    #[prost(enumeration = "Effect", tag = "100")]
    pub effect: i32,
    /// The name of the affected table or view. It is empty if the warning is about the statement.
    #[prost(string, tag = "101")]
    pub subject: String,
    /// For [`Effect::OwnFailure`], the SQLSTATE of the last failure. It is empty if that is unknown.
    #[prost(string, tag = "102")]
    pub sqlstate: String,
    /// If the rows are late because a capture source retries, the time of its first failure in Unix milliseconds.
    #[prost(uint64, optional, tag = "103")]
    #[serde(skip)]
    pub failing_since_ms: Option<u64>,
}

impl Warning {
    /// Creates a warning with [`Effect::Advice`].
    pub fn new(reason: &str, message: String) -> Warning {
        Warning { reason: reason.to_owned(), message, ..Warning::default() }
    }

    /// Sets the effect.
    #[must_use]
    pub fn with_effect(self, effect: Effect) -> Warning {
        Warning { effect: effect.into(), ..self }
    }

    /// Marks the warning as one about the statement's own rows, which have failed for this `reason`.
    #[must_use]
    pub fn of_own_failure(self, reason: &'static str) -> Warning {
        let sqlstate = state_of(reason).map_or("", SqlState::code).to_owned();
        Warning { sqlstate, ..self.with_effect(Effect::OwnFailure) }
    }

    /// Sets the subject.
    #[must_use]
    pub fn about(self, subject: &str) -> Warning {
        Warning { subject: subject.to_owned(), ..self }
    }
}
