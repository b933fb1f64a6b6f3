//! Reduces the changes of an updating join to one for each id in a step.

use super::row::Row;
use crate::operators::flow::{Origin, Output};
use crate::state::state_codec::write_sized;
use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher as _;
use std::ops::Range;

/// The first byte of the id of a pair. The id of a single row starts with its side.
const PAIR: u8 = 2;

/// The rows that a result consists of.
#[derive(Debug, Clone, Copy)]
pub(super) enum Joined<'a> {
    /// The left and the right row.
    Pair((&'a Row<'a>, &'a Row<'a>)),
    /// A side and its row.
    Alone(usize, &'a Row<'a>),
}

impl Joined<'_> {
    /// Later operators store these ids, so their encoding must never change.
    pub(super) fn write_id(self, out: &mut Vec<u8>) {
        match self {
            Joined::Pair((left, right)) => {
                out.push(PAIR);
                write_sized(out, left.id);
                out.extend_from_slice(right.id);
            }
            Joined::Alone(side, row) => {
                out.push(side as u8);
                out.extend_from_slice(row.id);
            }
        }
    }
}

#[derive(Debug)]
struct Change {
    id: Range<usize>,
    /// `None` withdraws the result.
    content: Option<Content>,
    /// The result before the step, if there was one and the flow has old rows.
    old: Option<Content>,
}

#[derive(Debug)]
struct Content {
    origin: Origin,
    partition_key: Range<usize>,
    fields: Range<usize>,
}

/// The last change of each result, in order of the first.
#[derive(Debug, Default)]
pub(super) struct NetChanges {
    bytes: Vec<u8>,
    changes: Vec<Change>,
    /// The hash of each id, and the index of its change.
    ids: HashTable<(u64, usize)>,
    hasher: DefaultHashBuilder,
    has_old_rows: bool,
}

impl NetChanges {
    pub(super) fn for_output(out: &Output) -> NetChanges {
        NetChanges { has_old_rows: out.has_old_rows(), ..NetChanges::default() }
    }

    /// Changes a result, given its rows before and after a change of an input.
    #[inline]
    pub(super) fn update(&mut self, before: Option<Joined<'_>>, after: Option<Joined<'_>>, origin: Origin) {
        let Some(result) = after.or(before) else { return };
        let known = self.changes.len();
        let index = self.change(result);
        if self.has_old_rows && index == known {
            self.changes[index].old = before.map(|before| self.content(before, origin));
        }
        self.changes[index].content = after.map(|after| self.content(after, origin));
    }

    fn content(&mut self, result: Joined<'_>, origin: Origin) -> Content {
        let (row, right) = match result {
            Joined::Pair((left, right)) => (left, right.fields),
            Joined::Alone(_, row) => (row, &[][..]),
        };
        let start = self.bytes.len();
        [row.partition_key, row.fields, right].iter().for_each(|bytes| self.bytes.extend_from_slice(bytes));
        let middle = start + row.partition_key.len();
        Content { origin, partition_key: start..middle, fields: middle..self.bytes.len() }
    }

    /// Returns the index of the change of a result, which it adds if there is none.
    fn change(&mut self, result: Joined<'_>) -> usize {
        let start = self.bytes.len();
        result.write_id(&mut self.bytes);
        let id = &self.bytes[start..];
        let hash = self.hasher.hash_one(id);
        let is_same = |(_, index): &(u64, usize)| self.bytes[self.changes[*index].id.clone()] == *id;
        let (_, index) =
            *self.ids.entry(hash, is_same, |(hash, _)| *hash).or_insert((hash, self.changes.len())).get();
        if index == self.changes.len() {
            self.changes.push(Change { id: start..self.bytes.len(), content: None, old: None });
        }
        index
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + self.changes.len() * size_of::<Change>()
    }

    pub(super) fn emit(self, out: &mut Output) {
        for Change { id, content, old } in self.changes {
            let id = &self.bytes[id];
            if let Some(Content { partition_key, fields, .. }) = old {
                let key = std::str::from_utf8(&self.bytes[partition_key]).unwrap_or_default();
                out.push_old(id, key, |out| out.extend_from_slice(&self.bytes[fields]));
            }
            match content {
                None => out.delete(id),
                Some(Content { origin, partition_key, fields }) => {
                    let partition_key = &self.bytes[partition_key];
                    let fields = &self.bytes[fields];
                    Row { partition_key, fields, ..Row::EMPTY }.emit(&[], Some(id), origin, out);
                }
            }
        }
    }
}
