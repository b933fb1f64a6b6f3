//! The sorted partitions of the updating operator. The table applies changes of the input, and withdraws the rows that
//! it removes.

use super::ranks::Top;
use super::reader::Incoming;
use super::row::{Stage, millis};
use super::slot_index::SlotIndex;
use super::sorted_rows::SortedRows;
use super::store::{Journal, MAX_EXPIRED, Restored, Store};
use crate::logical::operator_plans::OverPlan;
use crate::operators::flow::{END, Output};
use crate::operators::node::MAX_OUTPUT_BYTES;
use smallvec::SmallVec;

/// A short key or id.
pub(super) type Key = SmallVec<[u8; 32]>;

#[derive(Debug, Default)]
pub(super) struct PartitionRows {
    pub(super) sorted: SortedRows,
    /// The number of its rows that are in the output.
    pub(super) shown: u32,
    /// The number of rows that have settled since settled rows were last dropped.
    settled: u32,
    is_changed: bool,
}

/// A partition that has changed in this step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    pub(super) partition: u32,
    shown_before: u32,
}

#[derive(Debug)]
pub(super) struct SortedTable {
    pub(super) store: Store<PartitionRows>,
    /// The rows that an updating input can still change.
    ids: SlotIndex,
    pub(super) has_updating_input: bool,
    pub(super) top: Option<Top>,
    /// Whether an output id is the partition key and the row number. Otherwise it is the row's arrival number.
    has_rank_ids: bool,
    pub(super) ttl: Option<i64>,
    changes: Vec<Change>,
    /// The rows whose earlier versions are in the output under their own ids.
    replaced: Vec<u32>,
    /// The partition and the sort key of each inserted or removed row, if only the rows around them are evaluated.
    positions: Option<Vec<(u32, Key)>>,
}

fn rank_id(partition_key: &[u8], row_number: u64) -> Key {
    let mut id = Key::from_slice(partition_key);
    id.extend_from_slice(&(row_number as u32).to_be_bytes());
    id
}

impl SortedTable {
    pub(super) fn new(plan: &OverPlan, top: Option<Top>, has_rank_ids: bool, is_local: bool) -> Self {
        let ttl = plan.options.ttl;
        let journal = if ttl.is_some() { Journal::RowsAndPartitions } else { Journal::Rows };
        SortedTable {
            store: Store::new(journal, ttl.is_some()),
            ids: SlotIndex::default(),
            has_updating_input: plan.has_updating_input,
            top,
            has_rank_ids,
            ttl,
            changes: Vec::new(),
            replaced: Vec::new(),
            positions: is_local.then(Vec::new),
        }
    }

    pub(super) fn output_id(&self, slot: u32, row_number: u64) -> Key {
        let row = &self.store.rows[slot];
        if self.has_rank_ids {
            rank_id(row.partition_key(), row_number)
        } else {
            Key::from_slice(&row.arrival())
        }
    }

    fn find(&self, id: &[u8]) -> Option<u32> {
        self.has_updating_input.then(|| self.ids.find(id, |slot| self.store.rows[slot].id()))?
    }

    fn mark(&mut self, partition: u32) {
        let state = &mut self.store.partitions[partition].state;
        if !std::mem::replace(&mut state.is_changed, true) {
            self.changes.push(Change { partition, shown_before: state.shown });
        }
    }

    /// Notes that a row enters or leaves its partition.
    fn mark_row(&mut self, slot: u32) -> u32 {
        let row = &self.store.rows[slot];
        let partition = row.partition;
        if let Some(positions) = &mut self.positions {
            positions.push((partition, Key::from_slice(row.sort_key())));
        }
        self.mark(partition);
        partition
    }

    fn link(&mut self, slot: u32) {
        let partition = self.mark_row(slot);
        self.store.partitions[partition].state.sorted.insert(&self.store.rows, slot);
    }

    fn unlink(&mut self, slot: u32) {
        let partition = self.mark_row(slot);
        let state = &mut self.store.partitions[partition].state;
        state.sorted.remove(&self.store.rows, slot);
        state.shown -= u32::from(self.store.rows[slot].is_shown);
    }

    /// Takes a row that no partition counts out of the output. With rank ids, another row replaces it or its rank is
    /// deleted later.
    fn withdraw(&mut self, slot: u32, output: &mut Output) {
        let row = &mut self.store.rows[slot];
        if std::mem::take(&mut row.is_shown) && !self.has_rank_ids {
            output.delete(&row.arrival());
        }
    }

    /// Frees a row that has left its partition.
    fn release(&mut self, slot: u32) {
        if self.has_updating_input {
            self.ids.remove(self.store.rows[slot].id(), slot);
        }
        self.store.rows.release(slot);
    }

    /// Removes all but the first rows of a partition.
    fn truncate(&mut self, partition: u32, kept: usize, output: &mut Output) {
        self.mark(partition);
        while let Some(slot) = self.store.partitions[partition].state.sorted.pop_beyond(kept) {
            self.store.partitions[partition].state.shown -= u32::from(self.store.rows[slot].is_shown);
            self.withdraw(slot, output);
            self.release(slot);
        }
    }

    pub(super) fn upsert(&mut self, row: &mut Incoming<'_>, watermark: i64, output: &mut Output) {
        let mut time = millis(row.origin());
        let key = &row.partition_key;
        // An updating input can emit an old row again.
        if self.has_updating_input && watermark < END {
            time = time.max(watermark);
        }
        let partition = self.store.find(key).unwrap_or_else(|| self.store.add_partition(key, time));
        // A record has the same effect whether or not an earlier step has expired its partition.
        let age = time.saturating_sub(self.store.partitions[partition].time);
        if !self.has_updating_input && self.ttl.is_some_and(|ttl| age >= ttl) {
            self.truncate(partition, 0, output);
        }
        self.store.refresh(partition, time);
        if let Some(slot) = self.find(row.id) {
            return self.replace(slot, row, partition);
        }
        row.number(self.store.arrivals);
        let top = self.top.filter(|_| !self.has_updating_input);
        let sorted = &self.store.partitions[partition].state.sorted;
        if top.is_some_and(|top| top.rejects(&self.store.rows, sorted, &row.sort_key)) {
            return;
        }
        let capacity = top.and_then(Top::capacity);
        // The new row reuses the slot and the buffer of the row that it displaces.
        capacity
            .into_iter()
            .for_each(|capacity| self.truncate(partition, capacity.saturating_sub(1), output));
        let slot = self.store.add_row(Stage::Joined, &row.parts(), partition);
        if self.has_updating_input {
            self.ids.insert(row.id, slot);
        }
        self.link(slot);
    }

    /// Replaces a row with its new version, which keeps the arrival number.
    fn replace(&mut self, slot: u32, row: &mut Incoming<'_>, partition: u32) {
        row.set_arrival(self.store.rows[slot].arrival());
        if self.store.rows[slot].equals(&row.parts()) {
            return;
        }
        self.unlink(slot);
        if self.store.rows[slot].is_shown && !self.has_rank_ids {
            self.replaced.push(slot);
        }
        self.store.replace_row(slot, Stage::Joined, &row.parts(), partition);
        self.link(slot);
    }

    /// Deletes the replaced rows whose new versions are not in the output.
    pub(super) fn delete_replaced(&mut self, output: &mut Output) {
        // A row that the step has released keeps its content until the commit.
        let rows = self.replaced.drain(..).map(|slot| &self.store.rows[slot]);
        rows.filter(|row| !row.is_shown).for_each(|row| output.delete(&row.arrival()));
    }

    pub(super) fn delete(&mut self, id: &[u8], output: &mut Output) {
        if let Some(slot) = self.find(id) {
            self.unlink(slot);
            self.withdraw(slot, output);
            self.release(slot);
        }
    }

    pub(super) fn settle(&mut self, id: &[u8]) {
        let Some(slot) = self.find(id) else { return };
        self.ids.remove(id, slot);
        self.store.set_stage(slot, Stage::Settled);
        if self.top.is_some() {
            let partition = self.store.rows[slot].partition;
            self.store.partitions[partition].state.settled += 1;
            self.mark(partition);
        }
    }

    /// Empties the partitions that have expired. Returns whether others remain for the next step.
    pub(super) fn expire(&mut self, watermark: i64, output: &mut Output) -> bool {
        let latest = self.ttl.filter(|_| watermark < END).and_then(|ttl| watermark.checked_sub(ttl));
        let mut count = 0;
        while let Some(partition) = latest.and_then(|latest| self.store.oldest(latest)) {
            if count == MAX_EXPIRED || count > 0 && output.bytes() >= *MAX_OUTPUT_BYTES {
                return true;
            }
            self.truncate(partition, 0, output);
            self.store.dequeue(partition);
            count += 1;
        }
        false
    }

    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    pub(super) fn take_positions(&mut self) -> Vec<(u32, Key)> {
        self.positions.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Withdraws the rows after the first `count`, which are all in the output.
    pub(super) fn hide_beyond(&mut self, partition: u32, count: usize, output: &mut Output) {
        let PartitionRows { sorted, shown, .. } = &mut self.store.partitions[partition].state;
        let surplus = std::mem::replace(shown, count as u32) as usize - count;
        if surplus > 0 {
            let displaced = sorted.iter().skip(count).filter(|slot| self.store.rows[*slot].is_shown);
            let displaced: SmallVec<[u32; 8]> = displaced.take(surplus).collect();
            displaced.into_iter().for_each(|slot| self.withdraw(slot, output));
        }
        if !self.has_updating_input {
            self.truncate(partition, count, output);
        }
    }

    /// Deletes the rank ids that no longer have a row.
    pub(super) fn delete_ranks(&self, change: Change, count: usize, output: &mut Output) {
        for rank in (count as u64..change.shown_before.into()).filter(|_| self.has_rank_ids) {
            output.delete(&rank_id(&self.store.partitions[change.partition].key, rank + 1));
        }
    }

    /// Ends the step for a changed partition.
    pub(super) fn finish(&mut self, partition: u32) {
        let PartitionRows { sorted, settled, .. } = &self.store.partitions[partition].state;
        // A search for needless rows reads the whole partition, so it waits for a proportional number of settled rows.
        if *settled as usize > sorted.len() / 4 {
            self.drop_settled(partition);
        }
        let state = &mut self.store.partitions[partition].state;
        state.is_changed = false;
        if state.sorted.len() == 0 {
            self.store.remove_partition(partition);
        }
    }

    /// Drops the settled rows that other settled rows keep out of a Top-N for good.
    fn drop_settled(&mut self, partition: u32) {
        let (Some(top), rows) = (self.top, &self.store.rows) else { return };
        let PartitionRows { sorted, settled: count, .. } = &mut self.store.partitions[partition].state;
        let settled: Vec<u32> = sorted.iter().filter(|slot| rows[*slot].is(Stage::Settled)).collect();
        let needless = &settled[top.count(rows, settled.iter().copied())..];
        needless.iter().for_each(|slot| sorted.remove(rows, *slot));
        *count = 0;
        needless.iter().for_each(|slot| self.store.rows.release(*slot));
    }

    /// Returns whether the entry is still needed, or `None` if it is malformed.
    pub(super) fn restore(&mut self, key: &[u8], state: &[u8]) -> Option<bool> {
        match self.store.restore(key, state)? {
            Restored::Header(_) => {}
            Restored::Partition(partition, _) => self.mark(partition),
            Restored::Row(slot) => {
                let time = millis(self.store.rows[slot].origin());
                let (partition, _) = self.store.assign(slot, time);
                self.store.refresh(partition, time);
                self.mark(partition);
                let row = &self.store.rows[slot];
                let state = &mut self.store.partitions[partition].state;
                state.sorted.insert(&self.store.rows, slot);
                if row.is(Stage::Settled) {
                    state.settled += 1;
                } else if self.has_updating_input {
                    self.ids.insert(row.id(), slot);
                }
            }
            Restored::Obsolete => return Some(false),
            Restored::Page(_) => return None,
        }
        Some(true)
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.store.held_bytes() + self.ids.held_bytes()
    }
}
