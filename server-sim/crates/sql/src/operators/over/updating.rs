//! The operator whose results change: a Top-N, and any function over updating input or in another order than time.
//!
//! A step first applies its changes to the sorted rows. It then evaluates the rows that these changes can affect, and
//! emits those that differ from the output. Function values are not stored: the first step after a restore computes
//! them again.

use super::frame::Rows;
use super::functions::Functions;
use super::ranks::{Ranking, Ranks, Top};
use super::reach::Reach;
use super::reader::{Reader, Timing};
use super::sorted_table::{Change, SortedTable};
use super::store::unreadable;
use super::{describe_ttl, wait_until};
use crate::logical::operator_plans::OverPlan;
use crate::operators::flow::Input;
use crate::operators::node::{Node, Outcome};
use hashbrown::HashSet;
use hstream_query::engine::{Cause, SqlError};
use std::collections::VecDeque;

/// Maximum size of a partition that is evaluated in full after every change.
pub(super) const MAX_RECOMPUTED_ROWS: usize = if cfg!(test) { 1000 } else { 100_000 };
/// A step aims to emit at most this many rows.
const MAX_STEP_RESULTS: u64 = 256 << 10;
/// Steps are not made smaller for rows that change more results than this, because each step evaluates those results
/// again.
const MAX_RESULTS_PER_ROW: u64 = 64;

#[derive(Debug)]
pub(super) struct Updating {
    reader: Reader,
    functions: Functions,
    table: SortedTable,
    reach: Reach,
    is_restored: bool,
    is_busy: bool,
    /// The watermark of the previous step. A row that is emitted again gets at least this time.
    watermark: i64,
    /// The rows that are being evaluated.
    slots: VecDeque<u32>,
    added: Vec<u8>,
    text: String,
}

impl Updating {
    pub(super) fn new(plan: &OverPlan) -> Updating {
        let reach = Reach::of(plan);
        let top = Top::of(plan);
        // The only row of a partition always has the same rank, so its successor can replace it.
        let has_rank_ids =
            top.is_some_and(|top| top.ranking == Ranking::RowNumber && (plan.is_rank_used || top.limit == 1));
        let timing = if reach.preceding_ms.is_some() { Timing::Optional } else { Timing::Untimed };
        Updating {
            reader: Reader::new(plan, timing),
            functions: Functions::new(plan, true, !reach.is_local()),
            table: SortedTable::new(plan, top, has_rank_ids, reach.is_local()),
            reach,
            is_restored: false,
            is_busy: false,
            watermark: i64::MIN,
            slots: VecDeque::new(),
            added: Vec::new(),
            text: plan.text.clone(),
        }
    }

    /// Evaluates the row of `slots` that `ranks` has counted last, and emits it if it has changed.
    fn show(&mut self, partition: u32, ranks: &Ranks, outcome: &mut Outcome) {
        let store = &mut self.table.store;
        let number = ranks.row_number - 1;
        let rows = Rows { slab: &store.rows, slots: &self.slots, first: 0, partition };
        self.added.clear();
        self.functions.write_values(&rows, number, &mut self.added, &mut outcome.errors);
        let slot = self.slots[number as usize];
        let fingerprint = self.functions.fingerprint(ranks, &self.added);
        let row = &mut store.rows[slot];
        if row.is_shown && row.fingerprint == fingerprint {
            return;
        }
        store.partitions[partition].state.shown += u32::from(!row.is_shown);
        (row.is_shown, row.fingerprint) = (true, fingerprint);
        if self.is_restored {
            return;
        }
        self.functions.write_ranks(ranks, &mut self.added);
        let id = self.table.output_id(slot, ranks.row_number);
        self.table.store.rows[slot].emit(Some(&id), self.watermark, &self.added, &mut outcome.rows);
    }

    /// Evaluates a partition from its first row, up to the limit of a Top-N.
    fn evaluate_partition(&mut self, change: Change, outcome: &mut Outcome) -> Result<(), SqlError> {
        let store = &self.table.store;
        let partition = change.partition;
        let sorted = &store.partitions[partition].state.sorted;
        let count = self.table.top.map_or(sorted.len(), |top| top.count(&store.rows, sorted.iter()));
        if count > MAX_RECOMPUTED_ROWS && self.table.top.is_none() && !self.reach.is_local() {
            return Err(Cause::Limit.error(format!(
                "{} is computed again after every change, and a partition has more than {MAX_RECOMPUTED_ROWS} rows: \
                 limit a rank with QUALIFY, use a frame such as ROWS 9 PRECEDING, or use smaller partitions",
                self.text
            )));
        }
        self.slots.clear();
        self.slots.extend(sorted.iter().take(count));
        self.functions.reset(partition);
        let mut ranks = Ranks::default();
        for number in 0..count as u64 {
            let rows = Rows { slab: &self.table.store.rows, slots: &self.slots, first: 0, partition };
            ranks.advance(self.reach.has_ties && rows.is_peer_of_previous(number));
            self.show(partition, &ranks, outcome);
        }
        self.functions.reset(partition);
        self.table.hide_beyond(partition, count, &mut outcome.rows);
        self.table.delete_ranks(change, count, &mut outcome.rows);
        Ok(())
    }

    /// Evaluates the rows whose frames contain the position of a sort key. `done` has the rows that this step has
    /// evaluated.
    fn evaluate_around(
        &mut self,
        partition: u32,
        key: &[u8],
        done: &mut HashSet<u32>,
        outcome: &mut Outcome,
    ) {
        let preceding = self.reach.preceding as usize;
        let following = self.reach.following as usize;
        let store = &self.table.store;
        let (before, after) = store.partitions[partition].state.sorted.around(&store.rows, key);
        self.slots.clear();
        before.take(preceding + following).for_each(|slot| self.slots.push_front(slot));
        let position = self.slots.len();
        self.slots.extend(after.take(preceding + following + 1));
        self.functions.reset(partition);
        for index in position.saturating_sub(following)..self.slots.len().min(position + preceding + 1) {
            if done.insert(self.slots[index]) {
                self.show(partition, &Ranks { row_number: index as u64 + 1, ..Ranks::default() }, outcome);
            }
        }
    }

    /// Emits the net effect of the changes since the last call.
    fn evaluate(&mut self, outcome: &mut Outcome) -> Result<(), SqlError> {
        let mut done = HashSet::new();
        for (partition, key) in self.table.take_positions() {
            self.evaluate_around(partition, &key, &mut done, outcome);
        }
        for change in self.table.take_changes() {
            if self.is_restored || !self.reach.is_local() {
                self.evaluate_partition(change, outcome)?;
            }
            self.table.finish(change.partition);
        }
        self.table.delete_replaced(&mut outcome.rows);
        Ok(())
    }
}

impl Node for Updating {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        if self.is_restored {
            self.evaluate(&mut Outcome::default())?;
            self.is_restored = false;
        }
        let mut watermark = self.watermark;
        for input in inputs {
            self.table.store.date(input.watermark);
            input.deleted.iter().for_each(|id| self.table.delete(id, &mut outcome.rows));
            self.reader.read(input, &mut self.functions, &mut outcome.errors, |row, _| {
                match row.is_valid() {
                    true => self.table.upsert(row, input.watermark, &mut outcome.rows),
                    false => self.table.delete(row.id, &mut outcome.rows),
                }
            })?;
            input.settled.iter().for_each(|id| self.table.settle(id));
            watermark = input.watermark;
        }
        self.is_busy = self.table.expire(watermark, &mut outcome.rows);
        self.evaluate(outcome)?;
        self.table.store.commit(&mut outcome.changes, |_| {}, |_, _, _| {});
        self.watermark = watermark;
        Ok(watermark)
    }

    fn describe(&self) -> Vec<String> {
        let kept = match self.table.top.filter(|_| !self.table.has_updating_input) {
            Some(top) => {
                format!("Keeps the rows of each partition up to rank {}.", top.limit)
            }
            None => "Keeps all rows in order.".to_owned(),
        };
        vec![
            format!("Computes {}, and emits the rows that change.", self.text),
            kept,
            describe_ttl(self.table.ttl),
        ]
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.is_restored = true;
        self.table.restore(key, state).ok_or_else(unreadable)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.table.store.part(part, |_, _, _| {}, each);
    }

    fn narrow(&mut self, fields: &[String]) {
        self.table.store.kept_fields = Some(fields.to_vec());
    }

    fn is_busy(&self) -> bool {
        self.is_busy
    }

    fn wait_ms(&self) -> Option<u64> {
        let expiry = self.table.store.earliest()?.saturating_add(self.table.ttl?);
        Some(wait_until(expiry, self.watermark))
    }

    fn max_step_rows(&self) -> usize {
        let per_row = match self.table.top {
            Some(top) => top.limit.min(MAX_RESULTS_PER_ROW),
            None => self.reach.preceding.saturating_add(self.reach.following).min(MAX_RESULTS_PER_ROW),
        };
        (MAX_STEP_RESULTS / per_row.max(1)) as usize
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes() + self.functions.held_bytes()
    }

    fn memory_advice(&self) -> String {
        format!("expire the partitions of {} using WITH (TTL = …), or select fewer columns", self.text)
    }
}
