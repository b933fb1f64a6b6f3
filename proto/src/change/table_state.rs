//! The state of a captured table or of its copy.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Says whether a copy of a table can be trusted. A greater value is worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableState {
    /// The rows equal a state that the source has had.
    #[default]
    InSync,
    /// A snapshot is due or in progress.
    Copying,
    /// The rows may mix older and newer states until more of the log is applied.
    CatchingUp,
    /// Changes arrive, but some rows are wrong.
    Stale,
    /// No changes arrive.
    Failed,
}

impl TableState {
    /// All states. Stored data refers to them by their index.
    pub const ALL: [Self; 5] = [Self::InSync, Self::Copying, Self::CatchingUp, Self::Stale, Self::Failed];

    /// Returns the name that statuses and messages use.
    pub fn name(self) -> &'static str {
        match self {
            Self::InSync => "in_sync",
            Self::Copying => "copying",
            Self::CatchingUp => "catching_up",
            Self::Stale => "stale",
            Self::Failed => "failed",
        }
    }

    /// Parses the result of [`TableState::name`].
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.name() == name)
    }
}

impl fmt::Display for TableState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
