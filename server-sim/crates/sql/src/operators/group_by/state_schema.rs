//! The stored format of groups. It lets a replacement statement keep the state that is still compatible.
//!
//! | key | state |
//! | --- | --- |
//! | 0 | the [`StateSchema`] |
//! | 1, generation | the time entry, which `clock` describes |
//! | 1, generation, aggregate number, page key | a page of a large aggregate state; only in format 2 |
//! | 2, generation, window start, `GROUP BY` values | numbered states: [`SPAN`], the aggregates, [`CHANGED_AT`] or [`CLOSED_AT`] |
//!
//! Numbers are varints. States are length-prefixed, and each aggregate's state starts with a format byte. A generation
//! comprises all groups of one `GROUP BY` clause. Changing the clause starts a new, empty generation under different
//! keys.
//!
//! Format 1 identifies the grouping and the aggregates by their text, and format 2 by their identity.
//! Release 0.6 Views ignores unknown state numbers and the end of the time entry, but fails on unknown keys.

use super::identity::{GroupingIdentity, IdentityOf};
use crate::logical::select::Grouping;
use crate::state::changes::Changes;
use crate::state::state_codec::{signed, sized, text, write_sized};
use crate::values::struct_codec::{self, varint, write_varint};
use hstream_query::engine::StateFormat;

/// First bytes of keys.
pub(super) const SCHEMA: u8 = 0;
pub(super) const TIME: u8 = 1;
pub(super) const GROUP: u8 = 2;
/// The keys of groups over an updating input, which `updating` describes.
pub(super) const INPUT_ROW: u8 = 3;
pub(super) const GROUP_TIME: u8 = 4;

/// The number of the state with the end of a span that rows can extend.
pub(super) const SPAN: u64 = 0;
/// The numbers of the states with the wall-clock time at which a view's group last changed, or at which its window
/// closed.
pub(super) const CHANGED_AT: u64 = (1 << 28) - 1;
pub(super) const CLOSED_AT: u64 = (1 << 28) - 2;

/// An aggregate of the query.
#[derive(Debug)]
pub(super) struct StoredAggregate {
    pub(super) number: u64,
    pub(super) text: String,
    identity: String,
}

/// Describes the stored state of the groups.
#[derive(Debug)]
pub(super) struct StateSchema {
    /// The format that this query writes, which is the first byte of the stored schema.
    format: u8,
    generation: u64,
    grouping: GroupingIdentity,
    pub(super) aggregates: Vec<StoredAggregate>,
    /// The next aggregate number. Numbers are never reused, because stored groups may still hold states of removed
    /// aggregates.
    next: u64,
    identity_of: IdentityOf,
    /// Whether a schema is stored, possibly that of an earlier statement.
    is_known: bool,
    /// Whether the stored schema is up to date.
    is_stored: bool,
}

impl StateSchema {
    pub(super) fn new(grouping: &Grouping, format: StateFormat, identity_of: IdentityOf) -> StateSchema {
        let aggregates = (SPAN + 1..).zip(&grouping.aggregates).map(|(number, aggregate)| StoredAggregate {
            number,
            text: aggregate.text.clone(),
            identity: aggregate.identity.clone(),
        });
        StateSchema {
            format: if format.identifies_by_text() { 1 } else { 2 },
            generation: 1,
            grouping: GroupingIdentity::new(grouping),
            aggregates: aggregates.collect(),
            next: grouping.aggregates.len() as u64 + 1,
            identity_of,
            is_known: false,
            is_stored: false,
        }
    }

    /// Number of `GROUP BY` values.
    pub(super) fn key_count(&self) -> usize {
        self.grouping.key_count()
    }

    /// The key prefix of this generation's groups, or the key of its time entry.
    pub(super) fn key(&self, first: u8) -> Vec<u8> {
        let mut key = vec![first];
        write_varint(&mut key, self.generation);
        key
    }

    pub(super) fn write_page_key(&self, number: u64, page_key: &[u8], out: &mut Vec<u8>) {
        out.push(TIME);
        write_varint(out, self.generation);
        write_varint(out, number);
        out.extend_from_slice(page_key);
    }

    /// Splits a key into whether it belongs to this generation, its first byte, and the remainder. Returns `None` if
    /// the key is corrupt or no schema has been restored.
    pub(super) fn split<'k>(&self, key: &'k [u8]) -> Option<(bool, u8, &'k [u8])> {
        let (first, mut rest) = key.split_first()?;
        let generation = varint(&mut rest)?;
        self.is_known.then_some((generation == self.generation, *first, rest))
    }

    /// Returns the index of the aggregate with this number. The search starts at `likely`.
    pub(super) fn position(&self, number: u64, likely: usize) -> Option<usize> {
        let mut indexes = (likely..self.aggregates.len()).chain(0..likely);
        indexes.find(|index| self.aggregates.get(*index).is_some_and(|aggregate| aggregate.number == number))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let is_by_text = self.format == 1;
        out.push(self.format);
        write_varint(out, self.generation);
        write_sized(out, if is_by_text { self.grouping.text() } else { self.grouping.identity() }.as_bytes());
        write_varint(out, self.next);
        for StoredAggregate { number, text, identity } in &self.aggregates {
            write_varint(out, *number);
            write_sized(out, if is_by_text { text } else { identity }.as_bytes());
        }
    }

    /// Whether no step of this statement has stored the schema.
    pub(super) fn is_unstored(&self) -> bool {
        !self.is_stored
    }

    /// Whether an earlier statement has stored a different schema.
    pub(super) fn is_outdated(&self) -> bool {
        self.is_known && !self.is_stored
    }

    /// Stores the schema if it has changed.
    pub(super) fn store(&mut self, changes: &mut Changes) {
        if !self.is_stored {
            (self.is_known, self.is_stored) = (true, true);
            changes.set(|out| out.push(SCHEMA), |out| self.write(out));
        }
    }

    /// Restores the schema of an earlier run or statement. Aggregates with the same identity keep their numbers.
    pub(super) fn restore(&mut self, stored: &[u8]) -> Option<()> {
        let (format @ (1 | 2), mut rest) = stored.split_first().map(|(format, rest)| (*format, rest))? else {
            return None;
        };
        let generation = varint(&mut rest)?;
        let grouping = text(&mut rest)?;
        let next = varint(&mut rest)?;
        let mut known = Vec::new();
        while !rest.is_empty() {
            known.push((varint(&mut rest)?, text(&mut rest)?));
        }
        let is_same = match format {
            1 => self.grouping.matches_text(grouping, self.identity_of),
            _ => grouping == self.grouping.identity(),
        };
        if is_same {
            (self.generation, self.next) = (generation, next);
            self.renumber(known, format == 1)?;
        } else {
            self.generation = generation.checked_add(1)?;
        }
        let mut own = Vec::new();
        self.write(&mut own);
        (self.is_known, self.is_stored) = (true, own == stored);
        Some(())
    }

    /// Gives each aggregate the number of its stored state, or a new number.
    fn renumber(&mut self, mut known: Vec<(u64, &str)>, is_by_text: bool) -> Option<()> {
        let mut numbers = vec![None; self.aggregates.len()];
        let mut claim = |stored: u64, is_match: &dyn Fn(&StoredAggregate) -> bool| {
            let mut candidates = numbers.iter_mut().zip(&self.aggregates);
            let found = candidates.find(|(number, aggregate)| number.is_none() && is_match(aggregate));
            found.map(|(number, _)| *number = Some(stored)).is_some()
        };
        if is_by_text {
            known.retain(|(number, text)| !claim(*number, &|aggregate| aggregate.text == *text));
        }
        for (number, stored) in known {
            let identity = if is_by_text { (self.identity_of)(stored) } else { Some(stored.to_owned()) };
            claim(number, &|aggregate| Some(&aggregate.identity) == identity.as_ref());
        }
        for (aggregate, number) in self.aggregates.iter_mut().zip(numbers) {
            aggregate.number = number.unwrap_or(self.next);
            self.next = self.next.checked_add(number.is_none().into())?;
        }
        Some(())
    }
}

/// Returns the id of a group from its stored key.
pub(super) fn group_id(key: &[u8]) -> Option<&[u8]> {
    let mut id = key.strip_prefix(&[GROUP])?;
    varint(&mut id).map(|_| id)
}

/// Returns the time at which the window of a stored group closed, if the state has it.
pub(super) fn closed_at(state: &[u8]) -> Option<i64> {
    states(state)
        .flatten()
        .find(|(number, _)| *number == CLOSED_AT)
        .and_then(|(_, mut time)| signed(&mut time))
}

/// Writes a numbered state, unless the state is empty.
pub(super) fn write_state(out: &mut Vec<u8>, number: u64, write: impl FnOnce(&mut Vec<u8>)) {
    let before = out.len();
    write_varint(out, number);
    let start = out.len();
    struct_codec::sized(out, write);
    // Only the length was written, so the state is empty.
    if out.len() == start + 1 {
        out.truncate(before);
    }
}

/// Iterates over a group's aggregate numbers and states. Yields `None` for corrupt data.
pub(super) fn states(mut rest: &[u8]) -> impl Iterator<Item = Option<(u64, &[u8])>> {
    std::iter::from_fn(move || {
        (!rest.is_empty()).then(|| {
            let state = varint(&mut rest).zip(sized(&mut rest));
            if state.is_none() {
                rest = &[];
            }
            state
        })
    })
}
