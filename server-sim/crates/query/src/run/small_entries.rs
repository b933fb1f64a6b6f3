//! Runs the steps of a table for several small entries of a commit log in one task.
//!
//! A task for each entry would wait for a permit each time, so a busy node could not catch up with its source.

use super::Run;
use super::table::{LARGE_STEP_ROWS, notices_of};
use crate::change_log::ChangeBuffer;
use crate::compute::{Computed, ErrorPolicy, compute_now, run_short, step_cancelled};
use crate::engine::{Operator, SqlError, Step};
use crate::failure::Failure;
use crate::input::Input;
use crate::journal::Entry;
use std::collections::BTreeSet;

/// The maximum number of entries in one task, and the size of their batches.
const MAX_ENTRIES: usize = 256;
const MAX_BYTES: usize = 256 << 10;

impl Run {
    /// Whether the next entry is small. Echoes need the run between two steps.
    pub(super) fn has_small_entry(&self) -> bool {
        small_entry_bytes(&self.input).is_some()
            && !self.is_busy()
            && !self.positions().any(|(shard, _)| self.results.has_written(shard))
    }

    /// Like [`Run::add_step`], for such entries.
    pub(super) async fn add_small_entries(&mut self, entry: &mut Entry) -> Result<usize, Failure> {
        self.choose_recording();
        let before = BTreeSet::from_iter(self.positions());
        let operator = self.operator.take().ok_or_else(step_cancelled)?;
        let errors = self.errors.clone();
        let mut input = self.input.lend();
        let ((computed, changes, watermark_ms), input) =
            run_short(move || Ok((apply(operator, &mut input, &errors)?, input))).await?;
        self.input = input;
        let bytes = changes.bytes();
        self.log_input_changes(changes, watermark_ms);
        let moved = self
            .input
            .positions()
            .iter()
            .filter(|(shard, next)| next.offset > 0 || !before.contains(&(**shard, next.batch)));
        let shards = moved.map(|(shard, _)| *shard).collect();
        Ok(bytes + self.add_computed(computed, shards, watermark_ms, entry).await?)
    }
}

fn small_entry_bytes(input: &Input) -> Option<usize> {
    input
        .next_entry_size()
        .filter(|(rows, bytes)| *rows < LARGE_STEP_ROWS && *bytes < MAX_BYTES)
        .map(|(_, bytes)| bytes)
}

/// Stops after a step that changes the notices or leaves work. Also returns the changes for the log, and the last
/// watermark.
fn apply(
    operator: Box<dyn Operator>,
    input: &mut Input,
    errors: &ErrorPolicy,
) -> Result<(Computed, ChangeBuffer, u64), SqlError> {
    let notices = notices_of(input, &*operator);
    let mut all = Computed { operator, read: 0, step: Step::default(), dead_letters: Vec::new() };
    let mut changes = ChangeBuffer::default();
    let mut watermark_ms = 0;
    let mut bytes = 0;
    for _ in 0..MAX_ENTRIES {
        let Some(more) = small_entry_bytes(input).filter(|_| bytes < MAX_BYTES) else { break };
        let taken = input.take(&*all.operator);
        (watermark_ms, bytes) = (taken.watermark_ms, bytes + more);
        let Computed { operator, read, step, dead_letters } = compute_now(all.operator, &taken, errors)?;
        input.adapt(read, &step);
        (all.operator, all.read) = (operator, all.read + read);
        all.step.changes.extend(step.changes);
        all.step.dropped.extend(step.dropped);
        all.dead_letters.extend(dead_letters);
        let mut changed = all.operator.table().map(|table| table.take_effects().changes).unwrap_or_default();
        input.entry_ms().into_iter().for_each(|time_ms| changed.set_time(time_ms));
        changes.append(changed);
        if all.operator.is_busy() || notices_of(input, &*all.operator) != notices {
            break;
        }
    }
    Ok((all, changes, watermark_ms))
}
