//! The parts of a snapshot that replaces rows without emptying the table, for any database.
//!
//! At its beginning, the keys of all rows go into a table of *candidates*. Writing a row removes its key there. After
//! the end, a *sweep* deletes the rows of the remaining keys.

use crate::bookkeeping::connector_name;
use hstream_airbyte::{failure::Result, output};
use serde::Deserialize;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_64;

/// The pause after a sweep that foreign keys have blocked: at least this time, and this multiple of its duration.
const SWEEP_PAUSE: (Duration, u32) = (Duration::from_secs(1), 10);

/// Why rows remain after a sweep.
pub const STILL_REFERENCED: &str = "rows that the source no longer has remain, because other rows refer to them; the sink deletes them once those are gone";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Bound {
    Begin,
    End,
}

/// The name of the table of candidates stores the phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Phase {
    Copying,
    Sweeping,
}

impl Phase {
    pub const ALL: [Phase; 2] = [Phase::Copying, Phase::Sweeping];

    /// Returns the name of the table that has the candidates of `table`. It needs no quotes.
    pub fn table_for(self, table: &str) -> String {
        let word = if self == Phase::Copying { "snapshot" } else { "sweep" };
        format!("_hstream_{word}_{:016x}", xxh3_64(format!("{}\0{table}", connector_name()).as_bytes()))
    }
}

/// Spaces and reports the sweeps of one table while foreign keys block them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sweeps {
    retry_at: Option<Instant>,
    has_warned: bool,
}

impl Sweeps {
    pub fn is_due(&self) -> bool {
        self.retry_at.is_none_or(|time| time <= Instant::now())
    }

    /// Ends the pause.
    pub fn hasten(&mut self) {
        self.retry_at = None;
    }

    /// Notes that the sweep which began at `start` has left rows.
    pub fn blocked(&mut self, start: Instant) {
        let (shortest, factor) = SWEEP_PAUSE;
        self.retry_at = Some(Instant::now() + shortest.max(start.elapsed() * factor));
    }

    /// Keeps a warning in the connector's status for as long as rows remain.
    pub fn report(&mut self, table: &str, has_leftovers: bool) -> Result<()> {
        let subject = || format!("leftovers of {table}");
        match (std::mem::replace(&mut self.has_warned, has_leftovers), has_leftovers) {
            (false, true) => output::warn(&subject(), &format!("in {table}, {STILL_REFERENCED}")),
            (true, false) => output::resolved(&subject(), &format!("{table} has no more rows to delete")),
            _ => Ok(()),
        }
    }
}
