//! The operator of a table: it applies change records in order, and keeps the newest row of each key.
//!
//! Its state is that of [`TableRows`]. [`Truncation`] and [`IncompleteChanges`] add entries of their own.

use super::clauses::{Clauses, FAILED_CHANGE};
use super::former_names::{rename_fields, with_former_fields};
use super::incomplete::{INCOMPLETE, IncompleteChanges};
use super::source_check::SourceCheck;
use super::table_rows::{TableRows, set_state_key};
use super::truncation::{GUARD, TRUNCATION, Truncation};
use crate::logical::table::{TablePlan, field, partition_key, write_id};
use crate::operators::flow::{END, Input, Origin};
use crate::operators::node::{Node, Outcome};
use crate::operators::results::{NO_ROW, Refusal, write_field};
use crate::state::changes::Changes;
use crate::state::ordered_key;
use crate::state::row_store::{RowStore, StoredRow};
use crate::values::Value;
use crate::values::change::{Action, Change, Fields, is_truncation};
use crate::values::record::{Records, WRONG_TYPE};
use chrono::DateTime;
use hstream_query::engine::{Cause, IndexKey, Lineage, Rows, SqlError};
use hstream_query::{ChangeBuffer, StateLimit, scaled, step_limit};
use hstreamdb_proto::change::{Attributes, SnapshotMark};
use hstreamdb_proto::sql_error::Fault;
use smallvec::SmallVec;
use std::borrow::Cow;

/// Maximum size of a row. Updates could otherwise double it each time.
pub(crate) const MAX_ROW_BYTES: usize = 8 << 20;
/// The size of the rows that one step should change at most. A small record can change a large row.
const STEP_BYTES: usize = 64 << 20;
/// The range of the growth at which a step of the table itself fails, before it exhausts the memory. Its run then
/// repeats the step in smaller ones. It follows the memory limit.
const OWN_STEP_GROWTH: (usize, usize) = (2 * MAX_ROW_BYTES, 256 << 20);

/// An attribute of all records of a source, also on a node of release 0.7.
const SOURCE_STREAM: &str = "airbyte_stream";

type Values<'a> = SmallVec<[Value<'a>; 16]>;

/// What a change does to its row.
enum Effect {
    None,
    /// The new fields are in [`Table::fields`].
    Set,
    Remove,
    /// The change keeps columns of a row that does not exist.
    Incomplete,
}

pub(crate) struct Table {
    pub(crate) plan: TablePlan,
    /// Only the owner of a table that follows a stream has one.
    pub(crate) check: Option<SourceCheck>,
    /// Whether it has no room to keep the earlier rows during a snapshot.
    pub(crate) is_full: bool,
    /// Whether its parts lack the rows that a truncation has yet to remove.
    pub(crate) omits_truncated: bool,
    /// Whether the next step removes none of those rows.
    pub(crate) skips_sweep: bool,
    has_json: bool,
    /// Whether it emits its changes. The id of an emitted row is its state key.
    is_copy: bool,
    rows: TableRows,
    truncation: Truncation,
    incomplete: IncompleteChanges,
    /// The watermark of the last step.
    watermark_ms: u64,
    clauses: Clauses,
    /// Buffers for the id, the ordered key and the fields of a row.
    id: Vec<u8>,
    key: Vec<u8>,
    fields: Vec<u8>,
}

impl Table {
    pub(crate) fn new(plan: TablePlan, is_copy: bool, check: Option<SourceCheck>) -> Table {
        let (rows, truncation, incomplete, watermark_ms, clauses, id, key, fields) = Default::default();
        let has_json = plan.json_columns().next().is_some();
        Table {
            plan,
            check,
            is_full: false,
            omits_truncated: false,
            skips_sweep: false,
            has_json,
            is_copy,
            rows,
            truncation,
            incomplete,
            watermark_ms,
            clauses,
            id,
            key,
            fields,
        }
    }

    /// The rows. While the table is busy, they include those that a truncation has yet to remove.
    pub(crate) fn store(&self) -> &RowStore {
        self.rows.store()
    }

    /// Sets whether steps return their changes. No row may have changed since the last step.
    pub(crate) fn record_changes(&mut self, records: bool) {
        self.rows.keeps_old_rows = records;
    }

    pub(crate) fn records_changes(&self) -> bool {
        self.rows.keeps_old_rows
    }

    /// Sets or deletes a row for a statement, while the table is not busy. The next step journals the row.
    pub(crate) fn write(&mut self, key: &[u8], fields: Option<&[u8]>, time_ms: u64, journal: &mut Changes) {
        self.incomplete.resolve(set_state_key(&mut self.id, key), journal);
        self.truncation.spare(key, journal);
        self.rows.write(key, fields, Origin { time_ms, ..Origin::at(0) });
    }

    /// Begins to remove all rows.
    pub(crate) fn truncate(&mut self, time_ms: u64, journal: &mut Changes) {
        self.truncation.begin(time_ms, journal);
        self.incomplete.resolve_all(journal);
    }

    pub(crate) fn is_truncating(&self) -> bool {
        self.truncation.hides_any()
    }

    pub(crate) fn is_current_row(&self, key: &[u8], state: &[u8]) -> bool {
        self.rows.has_entry(&self.plan, key, state)
    }

    /// Takes the rows out of a table that takes no further step, unless its journal lacks some of them.
    pub(crate) fn take_rows(&mut self) -> Option<TableRows> {
        (!self.omits_truncated && !self.is_busy()).then(|| std::mem::take(&mut self.rows))
    }

    /// Continues with the rows of a table with an earlier plan. Returns `false` if they need a replay.
    pub(crate) fn adopt_rows(&mut self, rows: TableRows, earlier: &TablePlan) -> bool {
        let Some(rows) = rows.with_appended_columns(earlier, &self.plan) else { return false };
        self.rows = rows;
        true
    }

    pub(crate) fn part_without_rows(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.truncation.part(part, each);
        self.incomplete.part(part, each);
    }

    /// Runs a step. Returns the changes since the last one, if they are recorded.
    ///
    /// # Errors
    /// The rows grow too much.
    pub(crate) fn apply_all(
        &mut self,
        batches: &[Rows<'_>],
        watermark_ms: u64,
        outcome: &mut Outcome,
    ) -> Result<ChangeBuffer, SqlError> {
        self.rows.rewrite_outdated(&mut outcome.changes);
        let records = Records::read(batches, None, |place, why| outcome.errors.leave_out(NO_ROW, place, why));
        let own_growth = (step_limit(usize::MAX) / 2).clamp(OWN_STEP_GROWTH.0, OWN_STEP_GROWTH.1);
        let max_bytes = self.held_bytes() + if self.is_copy { StateLimit::current().0 } else { own_growth };
        let lineage = self.plan.source.lineage.clone();
        let mut rows = (0..records.len()).peekable();
        let all =
            batches.iter().flat_map(|batch| (batch.first..).zip(batch.records).map(move |one| (batch, one)));
        for (batch, (index, record)) in all {
            let was_busy = self.truncation.is_busy();
            match rows.next_if(|row| records.place(*row) == (batch.shard, batch.lsn, index)) {
                Some(row) => self.apply_record(&records, row, &lineage, outcome),
                None => self.skip_record(record, batch.time_ms, &mut outcome.changes),
            }
            // A step with records removes a bounded number of earlier rows, however many truncations it has.
            if !was_busy {
                self.truncation.advance(&mut self.rows, &mut outcome.changes);
            }
            if self.held_bytes() > max_bytes {
                let name = &self.plan.name;
                let advice = self.memory_advice();
                return Err(match self.is_copy {
                    true => {
                        let limit = StateLimit::current().with_advice(&advice);
                        Cause::Limit.error(format!("the rows of table {name} take more than {limit}"))
                    }
                    false => Cause::Memory.error(format!(
                        "one step enlarges table {name} by more than {} MiB",
                        own_growth >> 20
                    )),
                });
            }
        }
        if self.truncation.must_end_deferral(self.is_full) {
            self.truncation.end_deferral(watermark_ms, &mut outcome.changes);
        }
        if !std::mem::take(&mut self.skips_sweep) && batches.is_empty() {
            self.truncation.advance(&mut self.rows, &mut outcome.changes);
        }
        let changes = self.rows.publish(&mut outcome.changes, self.is_copy.then_some(&mut outcome.rows));
        self.watermark_ms = watermark_ms;
        self.incomplete.report_due(watermark_ms, outcome);
        Ok(if self.rows.keeps_old_rows {
            with_former_fields(&lineage, changes)
        } else {
            ChangeBuffer::default()
        })
    }

    /// Sets or deletes a state entry, in any order of keys. Returns whether it existed.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    pub(crate) fn replay(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError> {
        match key {
            [TRUNCATION, ..] | [GUARD] => self.truncation.replay(key, state),
            [INCOMPLETE, id @ ..] => self.incomplete.replay(id, state),
            _ => self.rows.replay(&self.plan, key, state),
        }
    }

    /// Applies a record, and the bound of a snapshot that it marks.
    fn apply_record(&mut self, records: &Records<'_>, row: usize, lineage: &Lineage, outcome: &mut Outcome) {
        let origin = Origin { position: records.place(row), time_ms: records.time_ms(row) };
        let fields = change_fields(&self.plan, records, row);
        let captured = Attributes::of(records.record(row));
        let is_checked = captured.position.is_some()
            || (self.plan.source.is_followed
                && Attributes::find(records.record(row), SOURCE_STREAM).is_some());
        if is_truncation(&self.plan, &fields) {
            self.check.iter_mut().for_each(|check| check.restart(origin.position.0));
            if captured.snapshot == Some(SnapshotMark::Begin) && !self.store().is_empty() {
                self.incomplete.resolve_all(&mut outcome.changes);
                return self.truncation.defer(&mut outcome.changes);
            }
            return self.truncate(origin.time_ms, &mut outcome.changes);
        }
        let applied =
            Change::parse(&self.plan, &fields).map_err(|why| (WRONG_TYPE, why)).and_then(|mut change| {
                rename_fields(lineage, &mut change);
                if let Some(check) = self.check.as_mut().filter(|_| is_checked) {
                    check.observe(&self.plan, &fields, &change, captured.position);
                    if let Some((json, has_long_number)) = self.has_json.then(|| records.json(row)).flatten()
                    {
                        check.observe_json(&self.plan, json, has_long_number);
                    }
                }
                self.apply(&change, origin, outcome)
            });
        if let Err((reason, why)) = applied {
            self.check.iter_mut().filter(|_| is_checked).for_each(|check| check.count_dropped(reason));
            outcome.errors.leave_out(reason, origin.position, why);
        }
        if captured.snapshot.is_some_and(SnapshotMark::ends) {
            self.truncation.end_deferral(origin.time_ms, &mut outcome.changes);
        }
    }

    /// Notes a record whose payload cannot be read. It can still end a snapshot.
    fn skip_record(&mut self, record: &[u8], time_ms: u64, journal: &mut Changes) {
        let captured = Attributes::of(record);
        if let Some(check) = self.check.as_mut().filter(|_| captured.position.is_some()) {
            check.count_dropped(NO_ROW);
        }
        if captured.snapshot.is_some_and(SnapshotMark::ends) {
            self.truncation.end_deferral(time_ms, journal);
        }
    }

    /// Applies a change in memory.
    fn apply(&mut self, change: &Change<'_>, origin: Origin, outcome: &mut Outcome) -> Result<(), Refusal> {
        let misfit = |why| (WRONG_TYPE, why);
        let time_ms = origin.time_ms;
        set_row_id(&mut self.id, &self.plan, change, time_ms).map_err(misfit)?;
        self.key.clear();
        ordered_key::of_id(&mut self.key, &self.id).ok_or_else(|| misfit("the key is damaged".into()))?;
        let fields = match self.effect(change, time_ms)? {
            Effect::Set if self.fields.len() > MAX_ROW_BYTES => {
                return Err((
                    FAILED_CHANGE,
                    format!("the row would have more than {} MiB", MAX_ROW_BYTES >> 20).into(),
                ));
            }
            Effect::Set => {
                self.truncation.spare(&self.key, &mut outcome.changes);
                Some(&self.fields[..])
            }
            Effect::Remove => None,
            Effect::Incomplete => {
                self.incomplete.add(&self.id, origin, outcome);
                return Ok(());
            }
            Effect::None => return Ok(()),
        };
        self.incomplete.resolve(&self.id, &mut outcome.changes);
        self.rows.write(&self.key, fields, origin);
        Ok(())
    }

    fn effect(&mut self, change: &Change<'_>, time_ms: u64) -> Result<Effect, Refusal> {
        let Table { plan, rows, clauses, truncation, key, fields: out, .. } = self;
        let reads_row = match &change.action {
            Action::Upsert { unchanged } => !unchanged.is_empty(),
            Action::Update { .. } => true,
            Action::Delete { clauses } => !clauses.is_empty(),
        };
        let known = if reads_row && !truncation.hides(key) { rows.store().get(key) } else { None };
        let old = known.map(|row| decoded(plan, row));
        out.clear();
        let unchanged: &[String] = match (&change.action, &old) {
            (Action::Upsert { unchanged }, _) => unchanged,
            (Action::Update { inserts: true, .. }, None) => &[],
            (Action::Delete { clauses: [] }, _) => return Ok(Effect::Remove),
            (Action::Update { .. } | Action::Delete { .. }, None) => return Ok(Effect::None),
            (Action::Update { clauses: encoded, .. } | Action::Delete { clauses: encoded }, Some(old)) => {
                clauses.load(plan, encoded)?;
                if !clauses.hold(old)? {
                    return Ok(Effect::None);
                } else if matches!(change.action, Action::Delete { .. }) {
                    return Ok(Effect::Remove);
                }
                for (index, column) in plan.kept() {
                    write_field(out, &column.declared.name, &clauses.value(plan, index, old)?)?;
                }
                return Ok(Effect::Set);
            }
        };
        for (index, column) in plan.columns.iter().enumerate() {
            let is_unchanged = unchanged.iter().any(|name| column.declared.accepts_name(name.as_bytes()))
                && !plan.key.contains(&index);
            let value = match (is_unchanged, &old) {
                (true, Some(old)) => old[index].borrowed(),
                (true, None) => return Ok(Effect::Incomplete),
                (false, _) => column_value(plan, index, &change.fields, time_ms, &change.action)
                    .map_err(|why| (WRONG_TYPE, why))?,
            };
            if column.is_kept {
                write_field(out, &column.declared.name, &value)?;
            }
        }
        Ok(Effect::Set)
    }
}

/// The fields of a change record, with all digits that the columns keep.
pub(super) fn change_fields<'r>(plan: &TablePlan, records: &'r Records<'_>, row: usize) -> Cow<'r, [u8]> {
    records.exact_fields(row, plan.record_columns(), &[field::KEY, field::VALUE])
}

/// Replaces `id` with the id of the row that a change is for.
pub(super) fn set_row_id(
    id: &mut Vec<u8>,
    plan: &TablePlan,
    change: &Change<'_>,
    time_ms: u64,
) -> Result<(), Fault> {
    let key =
        plan.key.iter().map(|column| column_value(plan, *column, &change.fields, time_ms, &change.action));
    let key = key.collect::<Result<Values<'_>, _>>()?;
    id.clear();
    write_id(id, &key);
    Ok(())
}

/// The value that a change gives a column. `NOW()` in a default is the append time.
pub(super) fn column_value<'r>(
    plan: &TablePlan,
    column: usize,
    fields: &Fields<'r>,
    time_ms: u64,
    action: &Action<'_>,
) -> Result<Value<'r>, Fault> {
    let is_key = plan.key.contains(&column);
    let column = &plan.columns[column];
    let is_new_row = matches!(action, Action::Upsert { .. } | Action::Update { inserts: true, .. });
    if column.default.is_some()
        && is_new_row
        && !fields.iter().any(|(name, _)| column.declared.accepts_name(name))
    {
        let time = i64::try_from(time_ms).ok().and_then(DateTime::from_timestamp_millis);
        return column.default_at(time.unwrap_or_default());
    }
    let declared = &column.declared;
    let fields = || fields.iter().copied();
    declared.read(fields()).or_else(|why| declared.read_non_finite(fields()).filter(|_| !is_key).ok_or(why))
}

/// The values of a stored row, with NULL for the columns that are not kept.
fn decoded<'r>(plan: &TablePlan, row: StoredRow<'r>) -> Values<'r> {
    let mut values: Values<'r> = smallvec::smallvec![Value::Null; plan.columns.len()];
    plan.kept().zip(row.values()).for_each(|((index, _), value)| values[index] = value);
    values
}

impl Node for Table {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some(input) = inputs.first() else { return Ok(END) };
        self.apply_all(input.batches, input.watermark.try_into().unwrap_or(0), outcome)?;
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        let TablePlan { name, schema, .. } = &self.plan;
        let key = schema.primary_key.join(", ");
        vec![format!(
            "Applies it as a change of the table {name}, which keeps the newest row for each value of {key}."
        )]
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        self.replay(key, Some(state)).map(|_| true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if !(self.omits_truncated && self.truncation.hides_all()) {
            self.rows.part(part, |key| self.omits_truncated && self.truncation.hides(key), each);
        }
        self.part_without_rows(part, each);
    }

    fn is_busy(&self) -> bool {
        self.rows.has_outdated()
            || self.truncation.is_busy()
            || self.truncation.must_end_deferral(self.is_full)
    }

    fn wait_ms(&self) -> Option<u64> {
        self.incomplete.due_ms().map(|due_ms| due_ms.saturating_sub(self.watermark_ms))
    }

    fn max_step_rows(&self) -> usize {
        (scaled(STEP_BYTES) / self.rows.largest_row.max(1)).max(1)
    }

    fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.rows.build_indexes(keys)
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes() + self.truncation.held_bytes()
    }

    fn memory_advice(&self) -> String {
        "delete rows, or declare fewer columns".to_owned()
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        let mut key = Vec::new();
        for row in self.store().part(part) {
            let partition = partition_key(set_state_key(&mut key, row.key));
            outcome.rows.push(Some(&key), Origin::at(time_ms), &partition, |out| row.write_fields(out));
        }
        Ok(())
    }
}
