//! Sorts encoded rows. With a `LIMIT`, it keeps only the rows that can still be in the result.

use crate::aggregates::exact_codec;
use crate::sort_key::{Direction, compare_rows};
use crate::state_codec::{sized, write_sized};
use crate::value::Value;
use std::cmp::Ordering;

/// The sorter collects at least this many surplus rows before it drops them, unless memory is short.
const MIN_SURPLUS_ROWS: usize = 256;

/// A stable sort of rows by their keys.
#[derive(Debug)]
pub(super) struct Sorter {
    directions: Vec<Direction>,
    /// The number of leading rows that the result needs.
    wanted: usize,
    /// For each row, in order of arrival: its keys, and then the length-prefixed row.
    bytes: Vec<u8>,
    entries: Vec<Entry>,
    /// The keys of the last wanted row, when surplus rows were last dropped.
    cutoff: Option<Vec<Value<'static>>>,
}

#[derive(Debug, Clone, Copy)]
struct Entry {
    /// An [`abbreviation`] of the first key, which decides most comparisons.
    abbreviation: u64,
    offset: usize,
}

/// The low bits of an abbreviation identify the kind of value. 0 means that the value has no abbreviation.
const KIND_MASK: u64 = 0b11;

/// Of two values of the same kind, the one with the smaller abbreviation is smaller.
fn abbreviation(value: &Value<'_>) -> u64 {
    let of_float = |number: f64| if number < 0.0 { !number.to_bits() } else { number.to_bits() | 1 << 63 };
    let (bits, kind) = match value {
        Value::Integer(number) => (of_float(*number as f64), 1),
        Value::Float(number) => (of_float(*number), 1),
        Value::Text(text) => {
            let byte = |index| text.as_bytes().get(index).copied().unwrap_or(0);
            (u64::from_be_bytes(std::array::from_fn(byte)), 2)
        }
        Value::Timestamp(time) => (time.timestamp_micros() as u64 ^ 1 << 63, 3),
        _ => (0, 0),
    };
    bits & !KIND_MASK | kind
}

fn compare(directions: &[Direction], bytes: &[u8], left: &Entry, right: &Entry) -> Ordering {
    let difference = left.abbreviation ^ right.abbreviation;
    if difference != 0 && difference & KIND_MASK == 0 {
        let order = left.abbreviation.cmp(&right.abbreviation);
        return if directions.first().is_some_and(|first| first.is_descending) {
            order.reverse()
        } else {
            order
        };
    }
    compare_keys(directions, bytes, left, right).then(left.offset.cmp(&right.offset))
}

fn compare_keys(directions: &[Direction], bytes: &[u8], left: &Entry, right: &Entry) -> Ordering {
    let (mut left_keys, mut right_keys) = (&bytes[left.offset..], &bytes[right.offset..]);
    let mut orders =
        directions.iter().map(|direction| direction.compare(&next(&mut left_keys), &next(&mut right_keys)));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn next<'b>(keys: &mut &'b [u8]) -> Value<'b> {
    exact_codec::read(keys).unwrap_or(Value::Null)
}

impl Sorter {
    pub(super) fn new(directions: Vec<Direction>, wanted: usize) -> Sorter {
        Sorter { directions, wanted, bytes: Vec::new(), entries: Vec::new(), cutoff: None }
    }

    /// Whether a row with these keys cannot be in the result.
    pub(super) fn excludes(&self, keys: &[Value<'_>]) -> bool {
        self.cutoff.as_ref().is_some_and(|cutoff| compare_rows(&self.directions, keys, cutoff).is_ge())
    }

    pub(super) fn add(&mut self, keys: &[Value<'_>], row: &[u8], max_bytes: usize) {
        self.entries
            .push(Entry { abbreviation: keys.first().map_or(0, abbreviation), offset: self.bytes.len() });
        keys.iter().for_each(|key| exact_codec::write(&mut self.bytes, key));
        write_sized(&mut self.bytes, row);
        // Dropping rows takes time in proportion to the wanted rows, so the surplus must be in proportion too.
        let is_short = self.held_bytes() > max_bytes;
        let allowed = if is_short { self.wanted / 8 } else { self.wanted.max(MIN_SURPLUS_ROWS) };
        if self.entries.len().saturating_sub(self.wanted) > allowed {
            self.drop_surplus();
        }
    }

    fn drop_surplus(&mut self) {
        let Sorter { directions, bytes, entries, .. } = self;
        let order = |left: &Entry, right: &Entry| compare(directions, bytes, left, right);
        let (_, last, _) = entries.select_nth_unstable_by(self.wanted.saturating_sub(1), order);
        let mut keys = &bytes[last.offset..];
        self.cutoff = Some(directions.iter().map(|_| next(&mut keys).into_owned()).collect());
        entries.truncate(self.wanted);
        // Offsets break ties, so the rows must stay in order of arrival.
        entries.sort_unstable_by_key(|entry| entry.offset);
        let mut end = 0;
        for entry in entries {
            let (_, entry_end) = row_at(bytes, entry.offset, directions.len());
            bytes.copy_within(entry.offset..entry_end, end);
            (entry.offset, end) = (end, end + entry_end - entry.offset);
        }
        bytes.truncate(end);
    }

    /// Sorts the rows, and returns the wanted ones. Of rows that agree in `distinct_keys` leading keys, only the first counts.
    pub(super) fn sorted(&mut self, distinct_keys: usize) -> impl Iterator<Item = &[u8]> {
        self.entries.sort_unstable_by(|left, right| compare(&self.directions, &self.bytes, left, right));
        if let Some(leading @ [_, ..]) = self.directions.get(..distinct_keys) {
            self.entries.dedup_by(|left, right| compare_keys(leading, &self.bytes, left, right).is_eq());
        }
        self.entries
            .iter()
            .take(self.wanted)
            .map(|entry| row_at(&self.bytes, entry.offset, self.directions.len()).0)
    }

    /// The peak memory, which includes the sorted copy of the rows.
    pub(super) fn held_bytes(&self) -> usize {
        2 * self.bytes.len() + self.entries.len() * size_of::<Entry>()
    }
}

/// Returns the row of the entry at an offset, and the end of that entry.
fn row_at(bytes: &[u8], offset: usize, keys: usize) -> (&[u8], usize) {
    let mut rest = &bytes[offset..];
    (0..keys).for_each(|_| drop(next(&mut rest)));
    (sized(&mut rest).unwrap_or_default(), bytes.len() - rest.len())
}
