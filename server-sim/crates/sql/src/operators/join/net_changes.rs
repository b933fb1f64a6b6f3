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

#[derive(Debug)]
struct Change {
    id: Range<usize>,
    /// `None` withdraws the result.
    content: Option<Content>,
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
}

impl NetChanges {
    /// Changes a result, given whether it exists before and after a change of an input.
    pub(super) fn update(&mut self, result: Joined<'_>, (existed, exists): (bool, bool), origin: Origin) {
        if existed || exists {
            let content = exists.then(|| self.content(result, origin));
            self.change(result).content = content;
        }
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

    /// Later operators store these ids, so their encoding must never change.
    fn change(&mut self, result: Joined<'_>) -> &mut Change {
        let start = self.bytes.len();
        match result {
            Joined::Pair((left, right)) => {
                self.bytes.push(PAIR);
                write_sized(&mut self.bytes, left.id);
                self.bytes.extend_from_slice(right.id);
            }
            Joined::Alone(side, row) => {
                self.bytes.push(side as u8);
                self.bytes.extend_from_slice(row.id);
            }
        }
        let id = &self.bytes[start..];
        let hash = self.hasher.hash_one(id);
        let is_same = |(_, index): &(u64, usize)| self.bytes[self.changes[*index].id.clone()] == *id;
        let (_, index) =
            *self.ids.entry(hash, is_same, |(hash, _)| *hash).or_insert((hash, self.changes.len())).get();
        if index == self.changes.len() {
            self.changes.push(Change { id: start..self.bytes.len(), content: None });
        }
        &mut self.changes[index]
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + self.changes.len() * size_of::<Change>()
    }

    pub(super) fn emit(self, out: &mut Output) {
        for Change { id, content } in self.changes {
            let id = &self.bytes[id];
            match content {
                None => out.delete(id),
                Some(Content { origin, partition_key, fields }) => {
                    let (partition_key, fields) = (&self.bytes[partition_key], &self.bytes[fields]);
                    Row { partition_key, fields, ..Row::EMPTY }.emit(&[], Some(id), origin, out);
                }
            }
        }
    }
}
