//! The operator of a table: it applies change records in order, and keeps the newest row of each key.
//!
//! Its state is that of [`StoredRows`]. The id of a row is its primary key, and its fields are the columns in order.
//! [`Truncation`] and [`IncompleteChanges`] add entries of their own.

use super::clauses::{Clauses, FAILED_CHANGE};
use super::current_rows::{CurrentRows, Lookup};
use super::incomplete::{INCOMPLETE, IncompleteChanges};
use super::rows::{Row, StoredRows};
use super::truncation::{TRUNCATION, Truncation};
use crate::logical::table::{TablePlan, field, partition_key, write_id};
use crate::operators::flow::{END, Input, Origin};
use crate::operators::node::{MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::results::{NO_ROW, Refusal, unreadable_state, write_field};
use crate::operators::view_rows::Source;
use crate::values::change::{Action, Change, Fields, is_truncation};
use crate::values::record::{Records, WRONG_TYPE};
use crate::values::{Value, struct_codec};
use chrono::DateTime;
use hashbrown::HashSet;
use hstream_query::engine::SqlError;
use hstream_query::internal::Cause;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::ops::Range;

/// Maximum size of a row. Updates could otherwise double it each time.
const MAX_ROW_BYTES: usize = 8 << 20;
/// The size of the rows that one step should change at most. A small record can change a large row.
const STEP_BYTES: usize = 64 << 20;
/// A step that writes more than this fails, before it exhausts the memory.
const MAX_STEP_GROWTH: usize = 2 << 30;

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

pub(super) struct Table {
    plan: TablePlan,
    /// Whether it emits its changes. The id of an emitted row is its state key.
    is_copy: bool,
    rows: StoredRows,
    /// The restored rows whose stored entries have other columns.
    outdated: Vec<u32>,
    truncation: Truncation,
    incomplete: IncompleteChanges,
    /// The watermark of the last step.
    watermark_ms: u64,
    largest_row: usize,
    clauses: Clauses,
    /// Buffers for the id and the fields of a row.
    id: Vec<u8>,
    fields: Vec<u8>,
}

impl Table {
    pub(super) fn new(plan: TablePlan, is_copy: bool) -> Table {
        let (rows, outdated, truncation, incomplete, watermark_ms, clauses, id, fields) = Default::default();
        Table {
            plan,
            is_copy,
            rows,
            outdated,
            truncation,
            incomplete,
            watermark_ms,
            largest_row: 1,
            clauses,
            id,
            fields,
        }
    }

    /// Applies a change in memory, and makes its row the current one. Returns whether the row has changed.
    fn apply(&mut self, record: &[u8], origin: Origin, outcome: &mut Outcome) -> Result<bool, Refusal> {
        let (misfit, time_ms) = (|why| (WRONG_TYPE, why), origin.time_ms);
        let change = Change::parse(&self.plan, record).map_err(misfit)?;
        set_row_id(&mut self.id, &self.plan, &change, time_ms).map_err(misfit)?;
        let stored = self.rows.seek(&self.id);
        let known = stored.filter(|_| !self.truncation.hides(&self.id));
        let effect = self.effect(&change, known, time_ms)?;
        match effect {
            Effect::Set if self.fields.len() > MAX_ROW_BYTES => {
                return Err((
                    FAILED_CHANGE,
                    format!("the row would have more than {} MiB", MAX_ROW_BYTES >> 20),
                ));
            }
            Effect::Set | Effect::Remove => self.incomplete.resolve(&self.id, &mut outcome.changes),
            Effect::Incomplete => self.incomplete.add(&self.id, origin, outcome),
            Effect::None => {}
        }
        match (effect, known) {
            (Effect::Set, _) if known.is_none_or(|known| self.rows.row(known).fields != self.fields) => {
                self.largest_row = self.largest_row.max(self.fields.len());
                self.rows.store(stored, Row { key: "", fields: &self.fields });
                self.truncation.spare(&self.id, &mut outcome.changes);
            }
            (Effect::Remove, Some(known)) => self.rows.forget(known),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn effect(&mut self, change: &Change<'_>, known: Option<u32>, time_ms: u64) -> Result<Effect, Refusal> {
        let Table { plan, rows, clauses, fields: out, .. } = self;
        let old = || known.map(|known| decoded(plan, rows.row(known).fields));
        out.clear();
        let unchanged: &[String] = match (&change.action, known) {
            (Action::Upsert { unchanged }, _) => unchanged,
            (Action::Update { inserts: true, .. }, None) => &[],
            (Action::Delete { clauses: [] }, _) => return Ok(Effect::Remove),
            (Action::Update { .. } | Action::Delete { .. }, None) => return Ok(Effect::None),
            (Action::Update { clauses: encoded, .. } | Action::Delete { clauses: encoded }, Some(_)) => {
                clauses.load(plan, encoded)?;
                let old = old().unwrap_or_default();
                if !clauses.hold(&old)? {
                    return Ok(Effect::None);
                } else if matches!(change.action, Action::Delete { .. }) {
                    return Ok(Effect::Remove);
                }
                for (index, column) in plan.kept() {
                    write_field(out, &column.declared.name, &clauses.value(plan, index, &old)?)?;
                }
                return Ok(Effect::Set);
            }
        };
        let old = if unchanged.is_empty() { None } else { old() };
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

    /// Journals and emits the last state of each changed row, in the order of the last changes.
    fn publish(&mut self, ids: &[u8], changed: &[(Range<usize>, Origin)], outcome: &mut Outcome) {
        let mut seen = HashSet::with_capacity(changed.len());
        let last: Vec<_> = changed.iter().rev().filter(|(id, _)| seen.insert(&ids[id.clone()])).collect();
        for (id, origin) in last.into_iter().rev() {
            let id = &ids[id.clone()];
            let known = self.rows.seek(id);
            match known {
                Some(known) => self.rows.journal(known, &mut outcome.changes),
                None => outcome.changes.remove(|out| out.extend_from_slice(self.rows.current_key())),
            }
            match known {
                _ if !self.is_copy => {}
                Some(known) => {
                    outcome.rows.push(Some(self.rows.current_key()), *origin, &partition_key(id), |out| {
                        out.extend_from_slice(self.rows.row(known).fields);
                    })
                }
                None => outcome.rows.delete(self.rows.current_key()),
            }
        }
    }

    /// Gives a stored row the current columns. A new column has its default.
    fn reshape(&mut self, number: u32) -> Option<()> {
        let stored: Fields<'_> =
            struct_codec::entries(self.rows.row(number).fields).collect::<Option<_>>()?;
        let names = self.plan.kept().map(|(_, column)| column.declared.name.as_bytes());
        if names.eq(stored.iter().map(|(name, _)| *name)) {
            return Some(());
        }
        self.fields.clear();
        for (_, column) in self.plan.kept() {
            let name = &column.declared.name;
            match stored.iter().find(|(known, _)| *known == name.as_bytes()) {
                Some((_, value)) => struct_codec::copy_member(&mut self.fields, name, value),
                None => write_field(&mut self.fields, name, &column.default_at(DateTime::UNIX_EPOCH).ok()?)
                    .ok()?,
            }
        }
        drop(stored);
        self.rows.store(Some(number), Row { key: "", fields: &self.fields });
        self.outdated.push(number);
        Some(())
    }
}

/// The fields of a change record, with all digits that the columns keep.
pub(super) fn change_fields<'r>(plan: &TablePlan, records: &'r Records<'_>, row: usize) -> Cow<'r, [u8]> {
    let columns = plan.columns.iter().map(|column| &column.declared);
    records.exact_fields(row, columns, &[field::KEY, field::VALUE])
}

/// Replaces `id` with the id of the row that a change is for.
pub(super) fn set_row_id(
    id: &mut Vec<u8>,
    plan: &TablePlan,
    change: &Change<'_>,
    time_ms: u64,
) -> Result<(), String> {
    let key =
        plan.key.iter().map(|column| column_value(plan, *column, &change.fields, time_ms, &change.action));
    let key = key.collect::<Result<Values<'_>, _>>()?;
    id.clear();
    write_id(id, &key);
    Ok(())
}

/// The value that a change gives a column. `NOW()` in a default is the append time.
fn column_value<'r>(
    plan: &TablePlan,
    column: usize,
    fields: &Fields<'r>,
    time_ms: u64,
    action: &Action<'_>,
) -> Result<Value<'r>, String> {
    let (is_key, column) = (plan.key.contains(&column), &plan.columns[column]);
    let is_new_row = matches!(action, Action::Upsert { .. } | Action::Update { inserts: true, .. });
    if column.default.is_some()
        && is_new_row
        && !fields.iter().any(|(name, _)| column.declared.accepts_name(name))
    {
        let time = i64::try_from(time_ms).ok().and_then(DateTime::from_timestamp_millis);
        return column.default_at(time.unwrap_or_default());
    }
    let (declared, fields) = (&column.declared, || fields.iter().copied());
    declared.read(fields()).or_else(|why| declared.read_non_finite(fields()).filter(|_| !is_key).ok_or(why))
}

/// The values of a stored row, with NULL for the columns that are not kept.
fn decoded<'r>(plan: &TablePlan, fields: &'r [u8]) -> Values<'r> {
    let mut values: Values<'r> = smallvec::smallvec![Value::Null; plan.columns.len()];
    for ((index, _), (_, value)) in plan.kept().zip(struct_codec::entries(fields).map_while(|entry| entry)) {
        values[index] = struct_codec::read(value).unwrap_or(Value::Null);
    }
    values
}

impl Node for Table {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let Some(input) = inputs.first() else { return Ok(END) };
        let mut rewritten = 0;
        while rewritten < *MAX_OUTPUT_BYTES
            && let Some(number) = self.outdated.pop()
        {
            rewritten += self.rows.row(number).fields.len();
            self.rows.journal(number, &mut outcome.changes);
        }
        let errors = &mut outcome.errors;
        let records = Records::read(input.batches, None, |place, why| errors.leave_out(NO_ROW, place, why));
        let (mut ids, mut changed, max_bytes) = (Vec::new(), Vec::new(), self.held_bytes() + MAX_STEP_GROWTH);
        // A step can have many passes with records, which must not all remove rows.
        let mut removes_rows = input.batches.is_empty();
        for row in 0..records.len() {
            let origin = Origin { position: records.place(row), time_ms: records.time_ms(row) };
            let fields = change_fields(&self.plan, &records, row);
            if is_truncation(&self.plan, &fields) {
                removes_rows |= !self.truncation.is_active();
                self.truncation.begin(&mut outcome.changes);
                self.incomplete.resolve_all(&mut outcome.changes);
                continue;
            }
            match self.apply(&fields, origin, outcome) {
                Ok(false) => {}
                Ok(true) => {
                    ids.extend_from_slice(&self.id);
                    changed.push((ids.len() - self.id.len()..ids.len(), origin));
                }
                Err((reason, why)) => outcome.errors.leave_out(reason, origin.position, why),
            }
            if self.held_bytes() > max_bytes {
                return Err(Cause::Limit.error(format!(
                    "the rows of table {} take more than 2 GiB: {}",
                    self.plan.name,
                    self.memory_advice()
                )));
            }
        }
        if removes_rows && self.truncation.is_active() {
            self.truncation.advance(&mut self.rows, &mut outcome.changes, |id| {
                ids.extend_from_slice(id);
                changed.push((ids.len() - id.len()..ids.len(), Origin::at(input.watermark)));
            });
        }
        self.publish(&ids, &changed, outcome);
        self.watermark_ms = input.watermark.try_into().unwrap_or(0);
        self.incomplete.report_due(self.watermark_ms, outcome);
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
        match key {
            [TRUNCATION, id @ ..] => self.truncation.restore(id),
            [INCOMPLETE, id @ ..] => self.incomplete.restore(id, state)?,
            _ => {
                let number = self.rows.restore(key, state)?;
                self.reshape(number).ok_or_else(unreadable_state)?;
                self.largest_row = self.largest_row.max(self.rows.row(number).fields.len());
            }
        }
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.rows.part(part, each);
        self.truncation.part(part, each);
        self.incomplete.part(part, each);
    }

    fn is_busy(&self) -> bool {
        !self.outdated.is_empty() || self.truncation.is_active()
    }

    fn wait_ms(&self) -> Option<u64> {
        self.incomplete.due_ms().map(|due_ms| due_ms.saturating_sub(self.watermark_ms))
    }

    fn max_step_rows(&self) -> usize {
        (STEP_BYTES / self.largest_row).max(1)
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes() + self.outdated.len() * size_of::<u32>()
    }

    fn memory_advice(&self) -> String {
        "delete rows, or declare fewer columns".to_owned()
    }

    fn view_rows(&self) -> Option<Box<dyn Source + '_>> {
        let columns = self.plan.columns.iter().map(|column| column.declared.name.as_str()).collect();
        let key = self.plan.key.iter().map(|column| (*column, self.plan.columns[*column].declared.types()));
        let lookup = Some((Lookup::ById, key.collect()));
        Some(Box::new(CurrentRows { columns, has_all: false, rows: &self.rows, lookup, order: &[] }))
    }

    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        for (key, row) in self.rows.rows_in(part) {
            let partition = partition_key(StoredRows::id_in(key));
            outcome
                .rows
                .push(Some(key), Origin::at(time_ms), &partition, |out| out.extend_from_slice(row.fields));
        }
        Ok(())
    }
}
