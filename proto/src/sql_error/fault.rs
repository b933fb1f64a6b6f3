//! A message with its kind.

use super::state::SqlState;
use std::fmt;

/// The reason why a value, an expression or a clause is invalid. It has no position yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// `None` leaves the kind to the stage that reports the fault, such as a syntax error to the parser.
    pub state: Option<SqlState>,
    text: Box<str>,
}

impl SqlState {
    /// Creates a fault of this kind.
    pub fn fault(self, text: impl Into<Box<str>>) -> Fault {
        Fault::new(Some(self), text)
    }
}

impl Fault {
    pub fn new(state: Option<SqlState>, text: impl Into<Box<str>>) -> Fault {
        Fault { state, text: text.into() }
    }

    /// Begins the message with its subject, such as a column or a function.
    #[must_use]
    pub fn about(&self, subject: impl fmt::Display) -> Fault {
        self.reworded(format!("{subject}: {self}"))
    }

    /// Replaces the message, and keeps the kind.
    #[must_use]
    pub fn reworded(&self, text: impl Into<Box<str>>) -> Fault {
        Fault::new(self.state, text)
    }
}

impl std::ops::Deref for Fault {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl From<String> for Fault {
    fn from(text: String) -> Fault {
        Fault::new(None, text)
    }
}

impl From<&str> for Fault {
    fn from(text: &str) -> Fault {
        Fault::new(None, text)
    }
}

impl From<Fault> for String {
    fn from(fault: Fault) -> String {
        fault.text.into()
    }
}
