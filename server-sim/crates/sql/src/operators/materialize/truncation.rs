//! Removes all rows of a table in bounded steps.
//!
//! The rows count as deleted at once, so later changes need not wait. A row that such a change writes is a survivor.
//!
//! | key | state |
//! | --- | --- |
//! | 3 | empty; rows remain to be removed |
//! | 3, row id | empty; the row is a survivor |

use super::table_rows::{TableRows, set_state_key};
use crate::operators::flow::Origin;
use crate::operators::node::MAX_OUTPUT_BYTES;
use crate::state::changes::Changes;
use hstream_query::part_of;
use std::collections::BTreeSet;

/// The first byte of the keys.
pub(super) const TRUNCATION: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Truncation {
    is_active: bool,
    /// The time of the deletions. It is 0 after a restart.
    time_ms: u64,
    /// Row ids. There are at most as many as one step has records, because a busy table gets no more.
    survivors: BTreeSet<Vec<u8>>,
}

fn key(id: &[u8]) -> impl FnOnce(&mut Vec<u8>) {
    move |out| {
        out.push(TRUNCATION);
        out.extend_from_slice(id);
    }
}

impl Truncation {
    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Makes all stored rows count as deleted.
    pub(super) fn begin(&mut self, time_ms: u64, changes: &mut Changes) {
        self.time_ms = time_ms;
        self.forget_survivors(changes);
        changes.set(key(&[]), |_| {});
        self.is_active = true;
    }

    /// Whether the stored row with this id counts as deleted.
    pub(super) fn hides(&self, id: &[u8]) -> bool {
        self.is_active && !self.survivors.contains(id)
    }

    /// Keeps a row that a later change has written.
    pub(super) fn spare(&mut self, id: &[u8], changes: &mut Changes) {
        if self.hides(id) {
            self.survivors.insert(id.to_vec());
            changes.set(key(id), |_| {});
        }
    }

    /// Removes the hidden rows with the lowest keys.
    pub(super) fn advance(&mut self, rows: &mut TableRows, changes: &mut Changes) {
        let (mut buffer, mut fields, mut keys, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
        let has_more =
            rows.store().iter().filter(|row| self.hides(set_state_key(&mut buffer, row.key))).any(|row| {
                let is_left = bytes >= *MAX_OUTPUT_BYTES;
                fields.clear();
                row.write_fields(&mut fields);
                bytes += row.key.len() + fields.len() + size_of::<Origin>();
                keys.extend((!is_left).then(|| row.key.to_vec()));
                is_left
            });
        keys.iter().for_each(|key| rows.write(key, None, Origin { time_ms: self.time_ms, ..Origin::at(0) }));
        if !has_more {
            self.forget_survivors(changes);
            changes.remove(key(&[]));
            self.is_active = false;
        }
    }

    fn forget_survivors(&mut self, changes: &mut Changes) {
        std::mem::take(&mut self.survivors).iter().for_each(|id| changes.remove(key(id)));
    }

    /// Sets or deletes an entry, and returns whether it existed. `id` is its key without the first byte.
    pub(super) fn replay(&mut self, id: &[u8], is_set: bool) -> bool {
        match (id, is_set) {
            ([], _) => std::mem::replace(&mut self.is_active, is_set),
            (_, true) => !self.survivors.insert(id.to_vec()),
            (_, false) => self.survivors.remove(id),
        }
    }

    pub(super) fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let ids =
            self.is_active.then_some(&[][..]).into_iter().chain(self.survivors.iter().map(Vec::as_slice));
        let keys = ids.map(|id| [&[TRUNCATION], id].concat());
        keys.filter(|key| part_of(key) == part).for_each(|key| each(&key, &[]));
    }
}
