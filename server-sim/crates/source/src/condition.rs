//! The condition of a table, as the source reports it to the runtime.

use serde::Serialize;
use std::fmt::Display;

/// The runtime keeps it across runs, until the table's next condition or snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    InSync,
    /// It waits for its snapshot.
    Copying,
    /// The source has to read more of the log to know whether copies are right.
    CatchingUp,
    /// Its changes are captured, but copies have wrong rows.
    Stale,
    /// Its changes are not captured.
    Failed,
    /// It no longer exists.
    Dropped,
    /// It matches the pattern, but cannot be captured. It has no stream, and each run reports it again.
    Skipped,
}

/// Returns the reason of [`Condition::Dropped`] for a table that has a new name.
pub fn renaming(old: impl Display, new: impl Display) -> String {
    format!(
        "the table {old} was renamed to {new}, and its copies no longer change; move views and foreign keys to a copy \
         of {new}, and drop the old copies"
    )
}
