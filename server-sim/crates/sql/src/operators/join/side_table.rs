//! The interface of the two stores for the current rows of an updating side.

use super::index::Entry;
use super::keys::KeyHasher;
use super::row::Row;
use crate::state::changes::Changes;
use std::fmt::Debug;

/// Rows in numbered slots, by id and by join key.
pub(super) trait SideTable: Debug + Send + 'static {
    fn new(side: usize, hasher: &KeyHasher) -> Self;

    /// Returns the slots of all rows.
    fn slots(&self) -> impl Iterator<Item = usize>;

    /// Returns the slot of an id.
    fn find(&self, id: &[u8]) -> Option<usize>;

    /// Returns a row, and its number of partners if the join tracks them. `buffer` may receive its fields.
    fn row<'a>(&'a self, slot: usize, buffer: &'a mut Vec<u8>) -> (Row<'a>, u64);

    /// Returns the hash of a row's key, or `None` if the row cannot match.
    fn key_hash(&self, slot: usize) -> Option<u64>;

    /// Returns the slots of a hash, starting at `first`. Each comes with the value of `first` that starts at it. A
    /// restore keeps their order.
    fn partners(&self, hash: u64, first: Entry) -> impl Iterator<Item = (Entry, usize)>;

    /// Sets or deletes a row.
    fn apply(&mut self, change: (u64, &Row<'_>), matches: u64, changes: &mut Changes);

    fn set_matches(&mut self, slot: usize, matches: u64);

    /// The average size of the rows of one key.
    fn bytes_per_key(&self) -> usize;

    fn held_bytes(&self) -> usize;

    /// Journals the changes of a step.
    fn save(&mut self, changes: &mut Changes);

    /// Restores an entry whose key continues with `key` after the side. Returns `None` if it is malformed.
    fn restore(&mut self, key: &[u8], value: &[u8], hasher: &KeyHasher) -> Option<()>;

    fn write_position(&self, _out: &mut Vec<u8>) {}

    fn restore_position(&mut self, _rest: &mut &[u8]) -> Option<()> {
        Some(())
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8]));
}
