//! How groups are stored, so that a later statement of the query can go on with those that still fit.
//!
//! | key | state |
//! | --- | --- |
//! | 0 | the [`StateSchema`] |
//! | 1, generation | up to when windows have closed, and how far their time is behind the clock |
//! | 2, generation, beginning of the window, values of `GROUP BY` | 0 and the end of a span that rows can move, then number and state of each aggregate |
//!
//! Numbers are varints; the end and the states have their length before them, and states begin with a byte that says their form. A generation
//! is all groups of one `GROUP BY`: with another one all begin anew, under other keys.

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

/// The first byte of a stored layout.
const FORMAT: u8 = 1;

/// What the states of groups mean.
#[derive(Debug)]
pub(super) struct StateSchema {
    generation: u64,
    /// What divides rows into groups.
    grouping: String,
    /// Number and text of each aggregate of the query.
    pub(super) aggregates: Vec<(u64, String)>,
    /// The next aggregate gets this number. None is given again, as stored groups may still have states of aggregates that are gone.
    next: u64,
    /// Whether a store has it, perhaps as an earlier statement has written it.
    is_known: bool,
    /// Whether a store has it as it is.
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
            // 0 stands for the end of a span.
            aggregates: (1..).zip(texts).collect(),
            next: grouping.aggregates.len() as u64 + 1,
            is_known: false,
            is_stored: false,
        }
    }

    /// What the keys of its groups begin with, or the key of its time.
    pub(super) fn key(&self, first: u8) -> Vec<u8> {
        let mut key = vec![first];
        write_varint(&mut key, self.generation);
        key
    }

    /// Whether a key is one of these groups, with its first byte and what stands behind the generation. Nothing if the key is damaged, or came
    /// before the layout.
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

    /// Writes it if the store does not have it.
    pub(super) fn store(&mut self, changes: &mut Changes) {
        if !self.is_stored {
            (self.is_known, self.is_stored) = (true, true);
            changes.set(|out| out.push(SCHEMA), |out| self.write(out));
        }
    }

    /// Takes in that of an earlier run, perhaps of another statement. Aggregates with the same text keep their numbers.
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
    /// Keys and states, one behind another.
    bytes: Vec<u8>,
    /// The ends of a key and its state; nothing for a state that is gone.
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

    /// Key and state of the last change, if it was no removal.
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

/// Writes a state of a group behind its number, unless it is empty.
pub(super) fn write_state(out: &mut Vec<u8>, number: u64, write: impl FnOnce(&mut Vec<u8>)) {
    let before = out.len();
    write_varint(out, number);
    let start = out.len();
    struct_codec::sized(out, write);
    // The length alone.
    if out.len() == start + 1 {
        out.truncate(before);
    }
}

/// Reads the states of a group with their numbers. `None` where they are damaged.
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
