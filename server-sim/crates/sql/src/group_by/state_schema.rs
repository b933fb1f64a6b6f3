//! The stored format of groups. It lets a replacement statement keep the state that is still compatible.
//!
//! | key | state |
//! | --- | --- |
//! | 0 | the [`StateSchema`] |
//! | 1, generation | the time up to which windows are closed, and the lag of event time behind append time |
//! | 2, generation, window start, `GROUP BY` values | 0 and the span's end if rows can extend it, then each aggregate's number and state |
//!
//! Numbers are varints. The span's end and the states are length-prefixed, and each state starts with a format byte. A generation
//! comprises all groups of one `GROUP BY` clause. Changing the clause starts a new, empty generation under different keys.

use crate::expression::Expression;
use crate::parser::Grouping;
use crate::state_codec::{sized, text, write_sized};
use crate::struct_codec::{self, varint, write_varint};
use crate::value::quoted;
use crate::window::Window;
use bytes::Bytes;

/// First bytes of keys.
pub(super) const SCHEMA: u8 = 0;
pub(super) const TIME: u8 = 1;
pub(super) const GROUP: u8 = 2;

/// Format version, the first byte of a stored schema.
const FORMAT: u8 = 1;

/// Describes the stored state of the groups.
#[derive(Debug)]
pub(super) struct StateSchema {
    generation: u64,
    /// The text that identifies the grouping.
    grouping: String,
    /// Number and text of each aggregate of the query.
    pub(super) aggregates: Vec<(u64, String)>,
    /// The next aggregate number. Numbers are never reused, because stored groups may still hold states of removed aggregates.
    next: u64,
    /// Whether a schema is stored, possibly that of an earlier statement.
    is_known: bool,
    /// Whether the stored schema is up to date.
    is_stored: bool,
}

impl StateSchema {
    pub(super) fn new(grouping: &Grouping) -> StateSchema {
        let by = grouping.by.iter().map(|(expression, text)| match expression {
            Expression::Column(_) => quoted(text),
            _ => text.clone(),
        });
        let by = by.collect::<Vec<_>>().join(",");
        let time = grouping.time.as_ref().map_or("", |(_, text)| text);
        let texts = grouping.aggregates.iter().map(|aggregate| aggregate.text.clone());
        StateSchema {
            generation: 1,
            grouping: match grouping.window {
                None => by,
                Some(Window::Hop { size, step }) => format!("{by}/{size}/{step}/{time}"),
                Some(Window::Session { gap }) => format!("{by}/{gap}/{time}"),
            },
            // Number 0 is reserved for the end of a span.
            aggregates: (1..).zip(texts).collect(),
            next: grouping.aggregates.len() as u64 + 1,
            is_known: false,
            is_stored: false,
        }
    }

    /// The key prefix of this generation's groups, or the key of its time entry.
    pub(super) fn key(&self, first: u8) -> Vec<u8> {
        let mut key = vec![first];
        write_varint(&mut key, self.generation);
        key
    }

    /// Splits a key into whether it belongs to this generation, its first byte, and the remainder. Returns `None` if the key is
    /// corrupt or no schema has been restored.
    pub(super) fn has<'k>(&self, key: &'k [u8]) -> Option<(bool, u8, &'k [u8])> {
        let (first, mut rest) = key.split_first()?;
        let generation = varint(&mut rest)?;
        self.is_known.then_some((generation == self.generation, *first, rest))
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        write_varint(out, self.generation);
        write_sized(out, self.grouping.as_bytes());
        write_varint(out, self.next);
        for (number, text) in &self.aggregates {
            write_varint(out, *number);
            write_sized(out, text.as_bytes());
        }
    }

    /// Stores the schema if it has changed.
    pub(super) fn store(&mut self, changes: &mut Changes) {
        if !self.is_stored {
            (self.is_known, self.is_stored) = (true, true);
            changes.set(|out| out.push(SCHEMA), |out| self.write(out));
        }
    }

    /// Restores the schema of an earlier run or statement. Aggregates with the same text keep their numbers.
    pub(super) fn restore(&mut self, stored: &[u8]) -> Option<()> {
        let (FORMAT, mut rest) = stored.split_first().map(|(format, rest)| (*format, rest))? else {
            return None;
        };
        let (generation, grouping, mut next) = (varint(&mut rest)?, text(&mut rest)?, varint(&mut rest)?);
        let mut known = Vec::new();
        while !rest.is_empty() {
            known.push((varint(&mut rest)?, text(&mut rest)?));
        }
        self.is_known = true;
        if grouping != self.grouping {
            self.generation = generation + 1;
            return Some(());
        }
        self.generation = generation;
        self.is_stored = known.len() == self.aggregates.len();
        for (number, text) in &mut self.aggregates {
            match known.iter().find(|(_, known)| known == text) {
                Some((known, _)) => *number = *known,
                None => {
                    (*number, next) = (next, next + 1);
                    self.is_stored = false;
                }
            }
        }
        self.next = next;
        Some(())
    }
}

/// Changes of states in the order in which they were made.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The concatenated keys and states.
    bytes: Vec<u8>,
    /// End offsets of each key and its state. `None` marks a deletion.
    ends: Vec<(usize, Option<usize>)>,
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(super) fn remove(&mut self, key: impl FnOnce(&mut Vec<u8>)) {
        key(&mut self.bytes);
        self.ends.push((self.bytes.len(), None));
    }

    pub(super) fn set(&mut self, key: impl FnOnce(&mut Vec<u8>), state: impl FnOnce(&mut Vec<u8>)) {
        key(&mut self.bytes);
        let end = self.bytes.len();
        state(&mut self.bytes);
        self.ends.push((end, Some(self.bytes.len())));
    }

    /// Key and state of the last change, unless it was a deletion.
    pub(super) fn last(&self) -> Option<(&[u8], &[u8])> {
        let (last, before) = self.ends.split_last()?;
        let start = before.last().map_or(0, |(key, state)| state.unwrap_or(*key));
        let (key, state) = (last.0, last.1?);
        Some((self.bytes.get(start..key)?, self.bytes.get(key..state)?))
    }

    pub(super) fn finish(self) -> Vec<(Bytes, Option<Bytes>)> {
        let (bytes, mut start) = (Bytes::from(self.bytes), 0);
        let changes = self.ends.into_iter().map(|(key, state)| {
            let change = (bytes.slice(start..key), state.map(|state| bytes.slice(key..state)));
            start = state.unwrap_or(key);
            change
        });
        changes.collect()
    }
}

/// Writes an aggregate's number and state, unless the state is empty.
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
