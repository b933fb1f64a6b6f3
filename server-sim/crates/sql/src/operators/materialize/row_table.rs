//! A hash table of the rows of an updating flow, by their state keys.

use hashbrown::{DefaultHashBuilder, HashTable};
use hstream_query::part_of;
use std::hash::BuildHasher as _;

/// The allocator's overhead per row.
const ALLOCATION_BYTES: usize = 16;

#[derive(Debug)]
struct Row<T> {
    /// The key, followed by the state.
    bytes: Box<[u8]>,
    key_bytes: u32,
    part: u8,
    extra: T,
}

impl<T> Row<T> {
    fn split(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at_checked(self.key_bytes as usize).unwrap_or_default()
    }
}

/// Numbered rows, each a state entry and an `extra` value that is not stored. The numbers of removed rows are reused.
#[derive(Debug)]
pub(crate) struct RowTable<T = ()> {
    rows: Vec<Option<Row<T>>>,
    free: Vec<u32>,
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
    bytes: usize,
}

impl<T> Default for RowTable<T> {
    fn default() -> Self {
        let (index, hasher) = Default::default();
        RowTable { rows: Vec::new(), free: Vec::new(), index, hasher, bytes: 0 }
    }
}

fn entry_of<T>(rows: &[Option<Row<T>>], row: u32) -> (&[u8], &[u8]) {
    rows.get(row as usize).and_then(Option::as_ref).map(Row::split).unwrap_or_default()
}

impl<T> RowTable<T> {
    pub(crate) fn find(&self, key: &[u8]) -> Option<u32> {
        self.index.find(self.hasher.hash_one(key), |row| self.entry(*row).0 == key).copied()
    }

    /// The key and the state of a row.
    pub(crate) fn entry(&self, row: u32) -> (&[u8], &[u8]) {
        entry_of(&self.rows, row)
    }

    pub(crate) fn extra(&self, row: u32) -> Option<&T> {
        Some(&self.rows.get(row as usize)?.as_ref()?.extra)
    }

    /// Adds a row whose key the table does not have, and returns its number.
    pub(crate) fn insert(&mut self, key: &[u8], state: &[u8], extra: T) -> u32 {
        let bytes = [key, state].concat().into_boxed_slice();
        self.bytes += bytes.len();
        let row = Some(Row { bytes, key_bytes: key.len() as u32, part: part_of(key) as u8, extra });
        let number = self.free.pop().unwrap_or(self.rows.len() as u32);
        match self.rows.get_mut(number as usize) {
            Some(unused) => *unused = row,
            None => self.rows.push(row),
        }
        let rehash = |row: &u32| self.hasher.hash_one(entry_of(&self.rows, *row).0);
        self.index.insert_unique(self.hasher.hash_one(key), number, rehash);
        number
    }

    /// Replaces the state and the extra value of a row.
    pub(crate) fn replace(&mut self, row: u32, state: &[u8], extra: T) {
        let Some(Some(row)) = self.rows.get_mut(row as usize) else { return };
        self.bytes = self.bytes + state.len() - row.split().1.len();
        match row.bytes.get_mut(row.key_bytes as usize..) {
            Some(old) if old.len() == state.len() => old.copy_from_slice(state),
            _ => row.bytes = [row.split().0, state].concat().into_boxed_slice(),
        }
        row.extra = extra;
    }

    pub(crate) fn remove(&mut self, number: u32) {
        let Some(row) = self.rows.get_mut(number as usize).and_then(Option::take) else { return };
        if let Ok(entry) = self.index.find_entry(self.hasher.hash_one(row.split().0), |row| *row == number) {
            entry.remove();
        }
        self.bytes -= row.bytes.len();
        self.free.push(number);
    }

    /// The key and the state of every row.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.rows.iter().flatten().map(Row::split)
    }

    /// The key and the state of every row in one state part.
    pub(crate) fn part(&self, part: u32) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.rows.iter().flatten().filter(move |row| u32::from(row.part) == part).map(Row::split)
    }

    pub(crate) fn len(&self) -> usize {
        self.index.len()
    }

    /// The memory of the current rows. New rows reuse that of removed rows.
    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes + self.len() * (size_of::<Option<Row<T>>>() + ALLOCATION_BYTES + 2 * size_of::<u32>())
    }
}
