//! The entries for the sessions of the PostgreSQL port.

use super::{Entry, Scope};

pub(super) static E2028: &[Entry] = &[
    Entry {
        scope: Scope::Session,
        option: "DURATION",
        value: "UNLIMITED",
        with: "A stream from `CREATE STREAM`, also with `AS SELECT`, keeps its records until you set a limit.",
        without: "Records expire after seven days.",
    },
];
