//! Holds back the records of keys on which an application still works, after a crash or during its stop.

use super::{AckWindow, Change};
use crate::subscription::key_order::KeyHash;
use crate::subscription::part::Part;
use crate::subscription::record_state::Stage;
use hstream_store::Lsn;
use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::ops::Range;

#[derive(Debug, Default)]
pub(super) struct OccupiedKey {
    calls: usize,
    /// The records that it has held back. Under strict order, only the first of the key can be due.
    heads: BTreeSet<Part>,
}

impl AckWindow {
    pub(in crate::subscription) fn occupied_keys(&self) -> u64 {
        self.occupied.len() as u64
    }

    /// Holds back the records of a key as they become due. See [`AckWindow::block_all_occupied`] for those that are.
    pub(in crate::subscription) fn occupy(&mut self, key: KeyHash) {
        self.occupied.entry(key).or_default().calls += 1;
    }

    /// Undoes one [`AckWindow::occupy`]. Returns the number of records that have become due.
    pub(in crate::subscription) fn vacate(&mut self, key: KeyHash) -> u64 {
        let Entry::Occupied(mut entry) = self.occupied.entry(key) else { return 0 };
        entry.get_mut().calls -= 1;
        let heads = if entry.get().calls == 0 { entry.remove().heads } else { BTreeSet::new() };
        heads.into_iter().map(|head| self.unblock(head)).sum()
    }

    pub(in crate::subscription) fn block_all_occupied(&mut self) {
        let due = self
            .waiting
            .iter()
            .chain(&self.retries)
            .chain(self.joined.waiting())
            .filter_map(|part| self.part_at(*part));
        for (lsn, indexes, _) in due.collect::<Vec<_>>() {
            self.block_occupied(lsn, indexes);
        }
    }

    /// Holds back those of some records that are due and have an occupied key.
    pub(super) fn block_occupied(&mut self, lsn: Lsn, indexes: Range<u32>) {
        if self.occupied.is_empty() {
            return;
        }
        for head in indexes.map(|first| Part { lsn, first }) {
            let Some(key) = self.order.key_of_head(head).and_then(|key| self.occupied.get_mut(&key)) else {
                continue;
            };
            key.heads.insert(head);
            self.change(lsn, head.first..head.first + 1, |_, state| {
                if state.stage == Stage::Waiting { Change::To(state.blocked()) } else { Change::Keep }
            });
        }
    }

    /// Makes a record due if it is held back. Returns the number of changed records.
    pub(in crate::subscription) fn unblock(&mut self, record: Part) -> u64 {
        self.change(record.lsn, record.first..record.first + 1, |_, state| {
            if state.stage == Stage::Blocked { Change::To(state.waiting()) } else { Change::Keep }
        })
    }
}
