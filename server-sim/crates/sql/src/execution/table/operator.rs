//! Runs a [`Table`] for its owner. Its state keys are those of a pipeline with that one stage, as in its copies.

use super::draft::{Draft, Limits};
use super::echo::{echo, truncation};
use super::evaluation::Evaluation;
use crate::binding::MAX_SOURCES;
use crate::logical::table::TablePlan;
use crate::logical::table_change::{ChangeAction, ChangePlan, Matches};
use crate::operators::current_rows::{CurrentRows, TableNotes};
use crate::operators::materialize::{SourceCheck, Table, TableRows};
use crate::operators::node::{Node as _, Outcome};
use crate::operators::pipeline::add_prefix;
use crate::state::row_store::RowStore;
use hstream_query::engine::{
    Applied, Cause, ChangeError, Context, Effects, Execution, IndexKey, Operator, Output, Query, RowSet,
    RowSnapshot, Rows, SqlError, Step, TableOperator, TableStatement,
};
use hstream_query::{PARTS, RowChange, part_of, state_prefix};
use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Minimum interval between steps that no caller waits for. Each step journals a changed row once.
const MIN_STEP_INTERVAL: Duration = Duration::from_millis(50);
/// After this time, a statement leaves its further sets of parameters to a later call, so that other callers get a
/// turn.
const MAX_BATCH_DURATION: Duration = Duration::from_millis(20);
/// The rows from which the size of a table is estimated, and the most that is kept of each.
const SAMPLED_ROWS: usize = 1024;
const SAMPLED_ROW_BYTES: usize = 4 << 10;
/// The size of a change in the log, apart from its key and its rows.
const CHANGE_OVERHEAD_BYTES: usize = 8;

pub(crate) struct OwnedTable {
    table: Table,
    prefix: [u8; 5],
    /// The state key of the [`SourceCheck`]. It belongs to no stage, so copies and release 0.7 discard it.
    check_key: [u8; 5],
    /// Computed again whenever that state changes.
    notes: Option<Arc<TableNotes>>,
    /// The outcome of the next step, to which statements add.
    outcome: Outcome,
    effects: Effects,
    uncommitted_bytes: usize,
    /// The watermark of the last step. `None` before the first.
    watermark_ms: Option<u64>,
}

/// The state that a table passes to its next operator.
struct KeptRows {
    plan: TablePlan,
    prefix: [u8; 5],
    rows: TableRows,
    /// The keys and states of all other entries.
    others: Vec<(Vec<u8>, Vec<u8>)>,
}

impl OwnedTable {
    pub(crate) fn new(plan: TablePlan, context: &Context) -> OwnedTable {
        let check = plan.follows.is_some().then(|| SourceCheck::new(context.captured.clone()));
        let table = Table::new(plan, false, check);
        let prefix = state_prefix(context.generation, MAX_SOURCES as u8);
        OwnedTable {
            table,
            prefix,
            check_key: state_prefix(context.generation, u8::MAX),
            notes: None,
            outcome: Outcome::default(),
            effects: Effects::default(),
            uncommitted_bytes: 0,
            watermark_ms: None,
        }
    }

    /// Applies one statement completely or not at all, and deducts its size from the limits.
    fn apply(&mut self, plan: &ChangePlan, remaining: &mut Execution<'_>) -> Result<Applied, ChangeError> {
        let table = &self.table.plan;
        let rows = self.table.store();
        let execution = *remaining;
        // Even an error would rest on rows that lack the waiting changes.
        execution.store.check_rows(0, true)?;
        let draft =
            Evaluation { table, rows, limits: Limits { execution: &execution, started: Instant::now() } }
                .run(plan)?;
        draft.check_space()?;
        self.uncommitted_bytes += draft.changed_bytes();
        *remaining = draft.remaining(execution);
        let Draft { rows, echoes, applied, .. } = draft;
        for (key, fields) in rows {
            self.table.write(&key, fields.as_deref(), execution.time_ms, &mut self.outcome.changes);
        }
        self.effects.echoes.extend(echoes);
        Ok(applied)
    }

    fn entries(&self, part: u32, has_rows: bool, each: &mut dyn FnMut(&[u8], &[u8])) {
        let check = self.table.check.as_ref().filter(|_| part_of(&self.check_key) == part);
        check.and_then(SourceCheck::state).into_iter().for_each(|state| each(&self.check_key, &state));
        let mut full = self.prefix.to_vec();
        let entries = if has_rows { Table::part } else { Table::part_without_rows };
        entries(&self.table, part, &mut |key, state| {
            full.splice(self.prefix.len().., key.iter().copied());
            each(&full, state);
        });
    }

    fn current_rows(&self) -> CurrentRows {
        let notes = self.notes.clone().or_else(|| self.current_notes());
        CurrentRows { notes, ..CurrentRows::of_table(&self.table.plan, self.table.store().clone()) }
    }

    fn current_notes(&self) -> Option<Arc<TableNotes>> {
        let plan = &self.table.plan;
        let check = self.table.check.as_ref()?;
        let lineage = plan.source.lineage.clone();
        Some(Arc::new(TableNotes {
            lineage,
            warnings: check.warnings(plan),
            repaired_rows: check.repaired_rows(),
        }))
    }
}

/// Estimates the size that the deletions of all rows have in a change log, and returns the content of some.
fn sample(rows: &RowStore) -> (usize, Vec<u8>) {
    let stride = rows.len().div_ceil(SAMPLED_ROWS).max(1);
    let mut bytes = 0;
    let mut content = Vec::new();
    for row in rows.iter().step_by(stride) {
        let start = content.len();
        content.extend_from_slice(row.key);
        row.write_fields(&mut content);
        bytes += stride * (CHANGE_OVERHEAD_BYTES + content.len() - start);
        content.truncate(start + SAMPLED_ROW_BYTES);
    }
    (bytes, content)
}

impl TableOperator for OwnedTable {
    fn record_changes(&mut self, records: bool) {
        self.table.record_changes(records);
    }

    fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    fn execute(
        &mut self,
        statement: &TableStatement,
        execution: &Execution<'_>,
    ) -> Result<Applied, ChangeError> {
        let plan = statement
            .bound
            .downcast_ref::<ChangePlan>()
            .filter(|_| execution.inputs.len() == statement.reads.len());
        let plan = plan.ok_or_else(|| Cause::Internal.error("the statement lacks its plan or its inputs"))?;
        let table = &self.table.plan;
        let rows = self.table.store();
        if let (ChangeAction::Delete(Matches::Where(None)), []) = (&plan.action, &plan.returning[..])
            && let Some(record) = truncation(table)
        {
            execution.store.check_truncation(|| sample(rows))?;
            let row_count = rows.len() as u64;
            // The run can then shrink the journal before it stores the deleted keys.
            self.table.skips_sweep = execution.store.growth <= rows.held_bytes();
            self.table.truncate(execution.time_ms, &mut self.outcome.changes);
            self.effects.truncations.push(self.effects.echoes.len());
            self.effects.echoes.push(record);
            return Ok(Applied { row_count, is_truncation: true, ..Applied::default() });
        }
        let mut execution = *execution;
        let begun = Instant::now();
        let mut applied = self.apply(plan, &mut execution)?;
        applied.counts.extend((!plan.further.is_empty()).then_some(applied.row_count));
        for plan in plan.further.iter().take_while(|_| begun.elapsed() < MAX_BATCH_DURATION) {
            // The caller sends a failed statement again, and then gets its error.
            let Ok(Applied { row_count, rows, .. }) = self.apply(plan, &mut execution) else { break };
            applied.row_count += row_count;
            applied.counts.push(row_count);
            applied.rows.extend(rows);
        }
        Ok(applied)
    }

    fn has_unfinished_change(&self) -> bool {
        self.table.is_busy()
    }

    fn is_truncating(&self) -> bool {
        self.table.is_truncating()
    }

    fn omit_truncated_rows(&mut self) {
        self.table.omits_truncated = true;
    }

    fn is_current_row(&self, key: &[u8], state: &[u8]) -> bool {
        key.strip_prefix(&self.prefix).is_some_and(|own| self.table.is_current_row(own, state))
    }

    fn part_without_rows(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.entries(part, false, each);
    }

    fn observe_fullness(&mut self, is_full: bool) {
        self.table.is_full = is_full;
    }

    fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    fn echo(&self, change: RowChange<'_>) -> Result<Output, SqlError> {
        echo(&self.table.plan, change)
    }

    fn take_rows(&mut self) -> Option<Box<dyn Any + Send>> {
        let mut others = Vec::new();
        for part in 0..PARTS {
            self.entries(part, false, &mut |key, state| others.push((key.to_vec(), state.to_vec())));
        }
        let rows = self.table.take_rows()?;
        Some(Box::new(KeptRows { plan: self.table.plan.clone(), prefix: self.prefix, rows, others }))
    }

    fn adopt_rows(&mut self, rows: Box<dyn Any + Send>) -> Result<bool, SqlError> {
        let Ok(kept) = rows.downcast::<KeptRows>() else { return Ok(false) };
        if kept.prefix != self.prefix || !self.table.adopt_rows(kept.rows, &kept.plan) {
            return Ok(false);
        }
        for (key, state) in &kept.others {
            self.replay(key, Some(state))?;
        }
        Ok(true)
    }

    fn replay(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        if let Some(check) = self.table.check.as_mut().filter(|_| key == self.check_key) {
            return check.replay(&self.table.plan, state);
        }
        key.strip_prefix(&self.prefix).map_or(Ok(false), |own| self.table.replay(own, state))
    }
}

impl Operator for OwnedTable {
    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.replay(key, Some(state)).map(|_| key.starts_with(&self.prefix) || key == self.check_key)
    }

    fn step(&mut self, batches: &[Rows<'_>], watermark_ms: u64) -> Result<Step, SqlError> {
        let mut outcome = std::mem::take(&mut self.outcome);
        let mut changes = Vec::new();
        (self.watermark_ms, self.uncommitted_bytes) = (Some(watermark_ms), 0);
        self.effects.changes.append(self.table.apply_all(batches, watermark_ms, &mut outcome)?);
        add_prefix(&self.prefix, outcome.changes.finish(), &mut changes);
        let findings = self.table.check.as_mut().and_then(SourceCheck::take_state);
        if findings.is_some() || self.notes.is_none() {
            self.notes = self.current_notes();
        }
        changes.extend(findings.map(|state| (self.check_key.to_vec().into(), Some(state.into()))));
        let step = outcome.errors.into_step(changes);
        if self.table.records_changes() {
            self.effects.changes.push_dropped(batches, &step.dropped);
        }
        Ok(step)
    }

    fn due_ms(&self) -> Option<u64> {
        let Some(now) = self.watermark_ms else { return Some(0) };
        self.table.wait_ms().map(|wait| now.saturating_add(wait))
    }

    fn pace(&self) -> Duration {
        MIN_STEP_INTERVAL
    }

    fn snapshot(
        &self,
        select: &Query,
        context: &Context,
        max_bytes: usize,
    ) -> Result<Box<dyn RowSet>, SqlError> {
        self.current_rows().select(select, context, max_bytes)
    }

    fn rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        Some(Arc::new(self.current_rows()))
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.table.build_indexes(keys)
    }

    fn table(&mut self) -> Option<&mut dyn TableOperator> {
        Some(self)
    }

    fn max_step_rows(&self) -> usize {
        self.table.max_step_rows()
    }

    fn is_busy(&self) -> bool {
        self.watermark_ms.is_none() || self.table.is_busy()
    }

    /// The changes of one key may be in several shards.
    fn needs_time_order(&self) -> bool {
        true
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.entries(part, true, each);
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes()
    }
}
