//! The changes that wait for a later step of `UNNEST`, and their stored form. The format must never change.

use crate::operators::flow::Origin;
use crate::state::changes::Changes;
use crate::state::state_codec::{self, sized, write_sized};
use crate::values::struct_codec::{varint, write_varint};
use hstream_query::part_of;
use std::collections::{BTreeMap, VecDeque};

/// The key of the number of emitted elements of the first change.
pub(super) const PROGRESS: u8 = 0;
/// The first byte of the key of a change. Its sequence number follows.
pub(super) const CHANGE: u8 = 1;

/// A row of the input.
#[derive(Debug, Clone, Copy)]
pub(super) struct ArrayRow<'a> {
    pub(super) origin: Origin,
    pub(super) key: &'a str,
    pub(super) fields: &'a [u8],
    /// Canonical JSON.
    pub(super) array: &'a str,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Action<'a> {
    Upsert(ArrayRow<'a>),
    Delete,
    Settle,
}

/// A change of the input. The id is empty if the input is append-only.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) id: &'a [u8],
    pub(super) action: Action<'a>,
}

impl<'a> Change<'a> {
    fn encoded(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_sized(&mut out, self.id);
        match self.action {
            Action::Upsert(ArrayRow { origin: Origin { position, time_ms }, key, fields, array }) => {
                let numbers = [0, position.0, position.1, position.2.into(), time_ms];
                numbers.into_iter().for_each(|number| write_varint(&mut out, number));
                [key.as_bytes(), fields, array.as_bytes()]
                    .iter()
                    .for_each(|part| write_sized(&mut out, part));
            }
            Action::Delete => out.push(1),
            Action::Settle => out.push(2),
        }
        out
    }

    /// Returns `None` if the change is malformed.
    pub(super) fn decode(mut stored: &'a [u8]) -> Option<Change<'a>> {
        let rest = &mut stored;
        let id = sized(rest)?;
        let action = match varint(rest)? {
            0 => {
                let position = (varint(rest)?, varint(rest)?, u32::try_from(varint(rest)?).ok()?);
                let origin = Origin { position, time_ms: varint(rest)? };
                let key = state_codec::text(rest)?;
                let fields = sized(rest)?;
                Action::Upsert(ArrayRow { origin, key, fields, array: state_codec::text(rest)? })
            }
            1 => Action::Delete,
            2 => Action::Settle,
            _ => return None,
        };
        Some(Change { id, action })
    }

    fn time_ms(&self) -> Option<u64> {
        if let Action::Upsert(row) = self.action { Some(row.origin.time_ms) } else { None }
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The encoded changes in order of arrival.
    changes: VecDeque<Vec<u8>>,
    /// The sequence number of the first change.
    first: u64,
    /// The number of emitted elements of the first change.
    emitted: u64,
    /// The number of queued rows for each time.
    times: BTreeMap<u64, usize>,
    bytes: usize,
}

fn write_key(out: &mut Vec<u8>, number: u64) {
    out.push(CHANGE);
    out.extend_from_slice(&number.to_be_bytes());
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The first encoded change, and the number of its emitted elements.
    pub(super) fn front(&self) -> Option<(&[u8], u64)> {
        self.changes.front().map(|change| (&change[..], self.emitted))
    }

    pub(super) fn earliest_ms(&self) -> Option<u64> {
        self.times.keys().next().copied()
    }

    pub(super) fn push(&mut self, change: Change<'_>, changes: &mut Changes) {
        let number = self.first + self.changes.len() as u64;
        let encoded = change.encoded();
        changes.set(|out| write_key(out, number), |out| out.extend_from_slice(&encoded));
        self.append(change.time_ms(), encoded);
    }

    fn append(&mut self, time_ms: Option<u64>, encoded: Vec<u8>) {
        time_ms.into_iter().for_each(|time| *self.times.entry(time).or_default() += 1);
        self.bytes += encoded.len();
        self.changes.push_back(encoded);
    }

    pub(super) fn set_emitted(&mut self, emitted: u64, changes: &mut Changes) {
        match emitted {
            _ if emitted == self.emitted => {}
            0 => changes.remove(|out| out.push(PROGRESS)),
            _ => changes.set(|out| out.push(PROGRESS), |out| write_varint(out, emitted)),
        }
        self.emitted = emitted;
    }

    pub(super) fn pop(&mut self, changes: &mut Changes) {
        let Some(encoded) = self.changes.pop_front() else { return };
        if let Some(time) = Change::decode(&encoded).and_then(|change| change.time_ms())
            && let Some(count) = self.times.remove(&time).filter(|count| *count > 1)
        {
            self.times.insert(time, count - 1);
        }
        changes.remove(|out| write_key(out, self.first));
        self.set_emitted(0, changes);
        self.bytes -= encoded.len();
        self.first += 1;
    }

    /// Returns `None` if the entry is malformed.
    pub(super) fn restore(&mut self, key: &[u8], mut state: &[u8]) -> Option<()> {
        if key == [PROGRESS] {
            self.emitted = varint(&mut state)?;
            return Some(());
        }
        let number = u64::from_be_bytes(key.strip_prefix(&[CHANGE])?.try_into().ok()?);
        if self.is_empty() {
            self.first = number;
        }
        let change = Change::decode(state)
            .filter(|_| number.checked_sub(self.first) == Some(self.changes.len() as u64))?;
        self.append(change.time_ms(), state.to_vec());
        Some(())
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut bytes = Vec::new();
        if self.emitted > 0 && part_of(&[PROGRESS]) == part {
            write_varint(&mut bytes, self.emitted);
            each(&[PROGRESS], &bytes);
        }
        for (number, change) in (self.first..).zip(&self.changes) {
            bytes.clear();
            write_key(&mut bytes, number);
            if part_of(&bytes) == part {
                each(&bytes, change);
            }
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + self.changes.len() * 2 * size_of::<Vec<u8>>()
    }
}
