//! The run of a table that cannot grow, for lack of memory or of space in the store. Decisions 0090 and 0107 have
//! the reasons.
//!
//! Its positions stop at the first change that could enlarge it. A second input reads on from there, and finds the
//! deletions.

use super::Run;
use crate::capacity::Capacity;
use crate::compute::{compute, run_short, step_cancelled};
use crate::engine::change_class::Classifier;
use crate::failure::Failure;
use crate::input::Input;
use crate::journal::Entry;
use crate::memory::{Holder, MemoryUsage};
use crate::status::{Fullness, QueryStats};
use crate::table::Backlog;
use hstream_store::condition::Priority;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which a full table looks for room.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The limit on the growth of a table.
pub(super) struct Growth {
    capacity: Capacity,
    classifier: Classifier,
    /// Set while the table is full.
    ahead: Option<Box<Input>>,
    backlog: Backlog,
    /// The room in the store for which the next changes wait, or 0.
    pub awaited_space: usize,
    /// Whether the status says so.
    reports_wait: bool,
    /// Whether the steps still journal the rows that an `ALTER TABLE` has changed. `None` before the first step.
    pub is_rewriting: Option<bool>,
}

impl Growth {
    pub fn new(classifier: Classifier, stats: &QueryStats) -> Growth {
        let capacity = Capacity::new(stats.fullness().map(|full| full.limit));
        Growth {
            capacity,
            classifier,
            ahead: None,
            backlog: Backlog::default(),
            awaited_space: 0,
            reports_wait: false,
            is_rewriting: None,
        }
    }
}

impl Run {
    /// Returns the input that reads the next records.
    pub(crate) fn input(&mut self) -> &mut Input {
        self.growth.as_mut().and_then(|growth| growth.ahead.as_deref_mut()).unwrap_or(&mut self.input)
    }

    /// Like [`Run::input`]. Reads and statements wait for its positions.
    pub(super) fn reader(&self) -> &Input {
        self.growth.as_ref().and_then(|growth| growth.ahead.as_deref()).unwrap_or(&self.input)
    }

    pub(super) fn is_full(&self) -> bool {
        self.growth.as_ref().is_some_and(|growth| growth.ahead.is_some())
    }

    /// Whether the run has read changes that it has no room for.
    pub(super) fn has_backlog(&self) -> bool {
        self.growth.as_ref().is_some_and(|growth| !growth.backlog.is_empty())
    }

    /// Returns the bytes by which statements may enlarge the table.
    pub(super) fn max_growth(&self) -> usize {
        self.growth.as_ref().map_or(usize::MAX, |growth| growth.capacity.max_growth())
    }

    /// Returns when a full table that has no work next looks for room.
    pub(super) fn next_poll(&self) -> Option<Instant> {
        (self.is_full() && !self.is_busy()).then(|| Instant::now() + POLL_INTERVAL)
    }

    /// Notes whether a table is full. Returns `true` if that has changed, in which case the run needs a new feed.
    pub(crate) async fn check_capacity(&mut self) -> bool {
        let is_within_batch = self.reader().is_within_batch();
        let bytes = self.growth.as_ref().and(self.operator.as_ref()).map(|operator| operator.held_bytes());
        let Some((growth, bytes)) = self.growth.as_mut().zip(bytes) else { return false };
        let was_full = growth.ahead.is_some();
        // A batch is one commit, unless it would exhaust the reserve.
        if is_within_batch && (was_full || MemoryUsage::now().room(Holder::Recovery, bytes) > 0) {
            return false;
        }
        growth.capacity.update(&mut self.memory, bytes).await;
        if growth.awaited_space > 0 && self.journal.room(Priority::Backlog) >= growth.awaited_space {
            growth.awaited_space = 0;
        }
        let lacks_memory = growth.capacity.reached().is_some();
        if let Some(table) = self.operator.as_mut().and_then(|operator| operator.table()) {
            table.observe_fullness(lacks_memory);
        }
        let has_changed = (lacks_memory || growth.awaited_space > 0) != was_full;
        if has_changed {
            growth.ahead = (!was_full).then(|| Box::new(self.input.split_off()));
            growth.backlog = Backlog::default();
            self.note_skipped_input();
        }
        self.report_fullness();
        has_changed
    }

    /// Whether the run has read changes that the store has no room for.
    pub(super) fn waits_for_space(&self) -> bool {
        self.has_backlog() && self.growth.as_ref().is_some_and(|growth| growth.awaited_space > 0)
    }

    fn report_fullness(&mut self) {
        let waits = self.waits_for_space();
        let Some(Growth { capacity, backlog, reports_wait, .. }) = &mut self.growth else { return };
        if std::mem::replace(reports_wait, waits) || waits {
            self.stats.status().waits =
                waits.then(|| "its journal cannot be written: the disk is full".to_owned());
        }
        let has_backlog = !backlog.is_empty();
        let named_columns = backlog.named_columns();
        self.stats.set_fullness(capacity.reached().map(|limit| Fullness {
            limit,
            has_backlog,
            named_columns,
        }));
    }

    /// Runs one step of a full table. Returns the number of bytes that it adds to `entry`.
    pub(super) async fn add_full_step(&mut self, entry: &mut Entry) -> Result<usize, Failure> {
        let Some(Growth { ahead: Some(ahead), backlog, classifier, .. }) = &mut self.growth else {
            return Ok(0);
        };
        let operator = self.operator.as_deref().ok_or_else(step_cancelled)?;
        // The watermark stays with the waiting changes.
        let mut input = self.input.take(operator);
        let mut slices = ahead.take(operator).slices;
        let has_read = !slices.is_empty();
        slices.retain(|slice| !self.results.is_own(slice.fetched.shard, &slice.fetched.batch));
        let mut waiting = std::mem::take(backlog);
        let classifier = classifier.clone();
        (input.slices, *backlog) =
            run_short(move || Ok((waiting.admit(slices, &classifier), waiting))).await?;
        self.report_fullness();
        // This can write the journal, which must not have the new positions yet.
        let needs_step = self.prepare_table_step(&mut input, entry).await?;
        let is_in_order = !self.has_backlog();
        if is_in_order && has_read {
            self.pass_backlog();
        }
        if !needs_step {
            return Ok(0);
        }
        let operator = self.operator.take().ok_or_else(step_cancelled)?;
        let watermark_ms = input.watermark_ms;
        let errors = if is_in_order { self.errors.clone() } else { Arc::default() };
        let mut computed = compute(operator, input, errors).await?;
        if !is_in_order {
            // The records count when their turn comes.
            (computed.read, computed.step.dropped) = (0, Vec::new());
        }
        self.add_computed(computed, BTreeSet::new(), watermark_ms, entry).await
    }

    /// Moves the positions of a full table past all records that it has read. None of them waits, or a truncation has
    /// voided them.
    pub(super) fn pass_backlog(&mut self) {
        let Some(Growth { ahead: Some(ahead), backlog, awaited_space, .. }) = &mut self.growth else {
            return;
        };
        (*backlog, *awaited_space) = (Backlog::default(), 0);
        self.input.seek(
            &ahead.positions().iter().map(|(shard, next)| (*shard, (next.batch, next.offset))).collect(),
        );
        self.pend_positions(Vec::from_iter(self.input.positions().keys().copied()));
        self.count(0, 0, Vec::new());
        self.report_fullness();
    }
}
