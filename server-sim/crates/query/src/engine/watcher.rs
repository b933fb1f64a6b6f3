//! Observations that explain a surprising result: fields that no record has, and shards that delay the watermark.

use super::step::Rows;
use super::warning::Warning;

/// The records that a [`Watcher`] has seen. A warning claims no more than that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coverage {
    /// All records that the query can get so far.
    All,
    /// The newest stored records.
    Newest,
}

/// Compares the fields that a statement names with those of its records.
pub trait Watcher: Send {
    /// Examines records.
    fn observe(&mut self, batches: &[Rows<'_>]);

    /// Returns the warnings that the records so far justify.
    fn warnings(&self, coverage: Coverage) -> Vec<Warning>;

    /// Whether a named field has not occurred yet.
    fn awaits_fields(&self) -> bool;

    /// Returns the state to store, if it or the warnings have changed since the last call.
    fn take_state(&mut self) -> Option<Vec<u8>>;

    /// Continues from a stored state.
    fn restore(&mut self, state: &[u8]);

    /// Notes that the query has read records that no watcher saw. They may have had any field.
    fn assume_fields(&mut self);
}

/// The reason why the event-time watermark of a query does not advance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holdup {
    /// The cause, as a clause.
    pub cause: String,
    /// The append-time watermark at which the wait ends without further rows, if it does.
    pub until_ms: Option<u64>,
}
