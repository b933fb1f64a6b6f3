//! The texts that are also identifiers, because releases up to 0.9 store nothing else, and look for them.
//!
//! They are part of the formats of journals, change logs and status reports. Never reword them.

/// The start of the reason for which a strict query has stopped at a row.
pub const STOPPED: &str = "a row has failed in strict mode: ";

/// The notice of a table that its siblings have passed.
pub(crate) const LEFT_BEHIND: &str =
    "it has stopped, and lacks transactions that other tables of its source have";
/// The notice of a table that applies deletions ahead of their entries.
pub(crate) const FULL: &str = "it does not apply its source's transactions whole while it is full";
/// The notice of a table that waits for a change of its columns.
pub(crate) const OLD_COLUMNS: &str = "it applies no changes until it has the new columns of its source table";
/// The notice of a table whose position precedes the commit log.
pub(crate) const BEHIND: &str = "it is catching up with changes whose transactions are no longer known";
