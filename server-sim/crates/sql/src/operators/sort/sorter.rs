//! Sorts encoded rows. With `LIMIT` or `DISTINCT ON`, it keeps only the rows that can still be in the result.

use crate::expressions::aggregates::exact_codec;
use crate::expressions::sort_key::{Direction, SortKey, compare_rows};
use crate::state::growth::reserve_gradually;
use crate::state::state_codec::{sized, write_sized};
use crate::values::Value;
use std::cmp::Ordering;

/// The sorter collects at least this many surplus rows before it drops them, unless memory is short.
const MIN_SURPLUS_ROWS: usize = 256;

/// A stable sort of rows by their keys.
#[derive(Debug)]
pub(crate) struct Sorter {
    directions: Vec<Direction>,
    /// The number of leading rows that the result needs.
    wanted: usize,
    /// Of the rows that agree in this many leading keys, only the first counts. 0 keeps all rows.
    distinct_keys: usize,
    /// The number of rows at which the surplus begins.
    kept: usize,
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
    /// `wanted` is `OFFSET` plus `LIMIT`.
    pub(crate) fn new(order: &[SortKey], distinct_keys: usize, wanted: u64) -> Sorter {
        let wanted = wanted.try_into().unwrap_or(usize::MAX);
        Sorter {
            directions: order.iter().map(SortKey::direction).collect(),
            wanted,
            distinct_keys: distinct_keys.min(order.len()),
            kept: if distinct_keys == 0 { wanted } else { 0 },
            bytes: Vec::new(),
            entries: Vec::new(),
            cutoff: None,
        }
    }

    /// Whether a row with these keys cannot be in the result.
    pub(crate) fn excludes(&self, keys: &[Value<'_>]) -> bool {
        self.cutoff.as_ref().is_some_and(|cutoff| compare_rows(&self.directions, keys, cutoff).is_ge())
    }

    /// Adds a row. Beyond `max_bytes`, the sorter drops surplus rows sooner.
    pub(crate) fn add(&mut self, keys: &[Value<'_>], row: &[u8], max_bytes: usize) {
        reserve_gradually(&mut self.entries, 1);
        reserve_gradually(&mut self.bytes, row.len() + keys.iter().map(Value::text_bytes).sum::<usize>());
        self.entries
            .push(Entry { abbreviation: keys.first().map_or(0, abbreviation), offset: self.bytes.len() });
        keys.iter().for_each(|key| exact_codec::write(&mut self.bytes, key));
        write_sized(&mut self.bytes, row);
        // Dropping rows takes time in proportion to the kept rows, so the surplus must be in proportion too.
        let is_short = self.held_bytes() > max_bytes;
        let allowed = if is_short { self.kept / 8 } else { self.kept.max(MIN_SURPLUS_ROWS) };
        if self.entries.len().saturating_sub(self.kept) > allowed {
            self.drop_surplus();
        }
    }

    fn drop_surplus(&mut self) {
        let last = self.wanted.saturating_sub(1);
        if self.distinct_keys > 0 {
            self.sort();
        } else {
            let order = |left: &Entry, right: &Entry| compare(&self.directions, &self.bytes, left, right);
            self.entries.select_nth_unstable_by(last, order);
        }
        let Sorter { directions, bytes, entries, .. } = self;
        if let Some(last) = entries.get(last) {
            let mut keys = &bytes[last.offset..];
            self.cutoff = Some(directions.iter().map(|_| next(&mut keys).into_owned()).collect());
        }
        entries.truncate(self.wanted);
        self.kept = entries.len();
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

    /// Sorts the rows, and keeps the wanted ones.
    pub(crate) fn sort(&mut self) {
        self.entries.sort_unstable_by(|left, right| compare(&self.directions, &self.bytes, left, right));
        if let leading @ [_, ..] = &self.directions[..self.distinct_keys] {
            self.entries.dedup_by(|left, right| compare_keys(leading, &self.bytes, left, right).is_eq());
        }
        self.entries.truncate(self.wanted);
    }

    /// The rows from an index on. They are in order after [`Sorter::sort`].
    pub(crate) fn rows(&self, first: u64) -> impl Iterator<Item = &[u8]> {
        let entries = usize::try_from(first).ok().and_then(|first| self.entries.get(first..));
        let row = |entry: &Entry| row_at(&self.bytes, entry.offset, self.directions.len()).0;
        entries.unwrap_or_default().iter().map(row)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes.len() + self.entries.len() * size_of::<Entry>()
    }

    /// The memory together with a sorted copy of the rows.
    pub(crate) fn peak_bytes(&self) -> usize {
        self.held_bytes() + self.bytes.len()
    }
}

/// Returns the row of the entry at an offset, and the end of that entry.
fn row_at(bytes: &[u8], offset: usize, keys: usize) -> (&[u8], usize) {
    let mut rest = &bytes[offset..];
    (0..keys).for_each(|_| drop(next(&mut rest)));
    (sized(&mut rest).unwrap_or_default(), bytes.len() - rest.len())
}
