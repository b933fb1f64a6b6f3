//! The rows of a table, and their changes in the current step.
//!
//! | key | state |
//! | --- | --- |
//! | 1, row id | the byte 0, and the columns in order as a Struct |

use crate::logical::table::{TableColumn, TablePlan, partition_key};
use crate::operators::flow::{Origin, Output};
use crate::operators::node::MAX_OUTPUT_BYTES;
use crate::operators::results::{unreadable_state, write_field};
use crate::state::changes::Changes;
use crate::state::ordered_key;
use crate::state::row_store::{RowStore, StoredRow};
use crate::values::change::{Fields, fields_of, find};
use crate::values::declared::DeclaredColumn;
use crate::values::{Type, Value, struct_codec};
use chrono::DateTime;
use hashbrown::HashSet;
use hstream_query::engine::{IndexKey, SqlError};
use hstream_query::{ChangeBuffer, RowChange, part_of, step_limit};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The first byte of a state key.
const ROW: u8 = 1;
/// The first byte of a state: an empty partition key, as in the row of a view.
const NO_PARTITION_KEY: u8 = 0;
/// Beyond this size, a step keeps one further change for each key. Many small records can change one large row.
static MAX_LISTED_BYTES: LazyLock<usize> =
    LazyLock::new(|| if cfg!(test) { 4 << 10 } else { step_limit(128 << 20) });

/// Rows by their [ordered keys](ordered_key).
#[derive(Debug, Default)]
pub(crate) struct TableRows {
    store: RowStore,
    /// Whether changes have their old rows.
    pub(super) keeps_old_rows: bool,
    /// The changes of this step in order, and the origin of each.
    listed: ChangeBuffer,
    origins: Vec<Origin>,
    /// The later changes: for each key, its row before them and their last origin.
    netted: BTreeMap<Vec<u8>, (Option<Vec<u8>>, Origin)>,
    /// The keys of the restored rows whose stored entries have other columns or types.
    outdated: RowStore,
    pub(super) largest_row: usize,
    /// Buffers.
    key: Vec<u8>,
    fields: Vec<u8>,
}

/// Replaces `out` with the state key for an ordered key, and returns the row id in it.
pub(super) fn set_state_key<'o>(out: &'o mut Vec<u8>, key: &[u8]) -> &'o [u8] {
    out.clear();
    out.push(ROW);
    let _ = ordered_key::to_id(out, key);
    &out[1..]
}

fn write_state(out: &mut Vec<u8>, row: StoredRow<'_>) {
    out.push(NO_PARTITION_KEY);
    row.write_fields(out);
}

impl TableRows {
    pub(super) fn store(&self) -> &RowStore {
        &self.store
    }

    pub(super) fn build_indexes(&mut self, keys: &[IndexKey]) -> bool {
        self.store.build_indexes(keys)
    }

    /// Sets or deletes a row in memory.
    pub(super) fn write(&mut self, key: &[u8], new: Option<&[u8]>, origin: Origin) {
        self.fields.clear();
        let old = self.keeps_old_rows.then(|| self.store.get(key)).flatten();
        let old = old.map(|row| row.write_fields(&mut self.fields)).map(|()| &self.fields[..]);
        let has_changed = match new {
            None => self.store.remove(key),
            Some(fields) => {
                set_state_key(&mut self.key, key);
                self.largest_row = self.largest_row.max(fields.len());
                self.store.insert(key, part_of(&self.key), fields)
            }
        };
        if has_changed && self.listed.bytes() < *MAX_LISTED_BYTES {
            self.listed.push_from(origin.time_ms, RowChange { key, old, new }, self.logged_input(origin));
            self.origins.push(origin);
        } else if has_changed {
            self.netted.entry(key.to_vec()).or_insert_with(|| (old.map(<[u8]>::to_vec), origin)).1 = origin;
        }
    }

    /// Returns the record that the change log names. The early deletions of a full table have neither a time nor their
    /// index.
    fn logged_input(&self, Origin { position, time_ms }: Origin) -> Option<(u64, u64, u32)> {
        (self.keeps_old_rows && position.0 != 0 && time_ms > 0).then_some(position)
    }

    /// Ends a step, and returns its changes. The last state of each changed row goes to the journal and to `flow`.
    pub(super) fn publish(&mut self, journal: &mut Changes, mut flow: Option<&mut Output>) -> ChangeBuffer {
        let mut listed = std::mem::take(&mut self.listed);
        let mut origins = std::mem::take(&mut self.origins);
        let mut netted = Vec::from_iter(std::mem::take(&mut self.netted));
        netted.sort_by_key(|(_, (_, origin))| (origin.time_ms, origin.position));
        for (key, (old, origin)) in netted {
            let new = self.store.get(&key).map(StoredRow::fields);
            if !self.keeps_old_rows || old != new {
                listed.push_from(
                    origin.time_ms,
                    RowChange { key: &key, old: old.as_deref(), new: new.as_deref() },
                    self.logged_input(origin),
                );
                origins.push(origin);
            }
        }
        let mut seen = HashSet::with_capacity(listed.len());
        let newest_first = listed.iter().rev().zip(origins.into_iter().rev());
        let last: Vec<_> = newest_first.filter(move |(change, _)| seen.insert(change.key)).collect();
        for (RowChange { key, new, .. }, origin) in last.into_iter().rev() {
            set_state_key(&mut self.key, key);
            let key = |out: &mut Vec<u8>| out.extend_from_slice(&self.key);
            let Some(fields) = new else {
                journal.remove(key);
                flow.iter_mut().for_each(|flow| flow.delete(&self.key));
                continue;
            };
            journal.set(key, |out| {
                out.push(NO_PARTITION_KEY);
                out.extend_from_slice(fields);
            });
            if let Some(flow) = &mut flow {
                flow.push(Some(&self.key), origin, &partition_key(&self.key[1..]), |out| {
                    out.extend_from_slice(fields)
                });
            }
        }
        listed
    }

    /// Sets or deletes a row from the journal, and gives it the current columns. Returns whether it existed.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    pub(super) fn replay(
        &mut self,
        plan: &TablePlan,
        state_key: &[u8],
        state: Option<&[u8]>,
    ) -> Result<bool, SqlError> {
        let id = state_key.strip_prefix(&[ROW]).ok_or_else(unreadable_state)?;
        self.key.clear();
        ordered_key::of_id(&mut self.key, id).ok_or_else(unreadable_state)?;
        if self.has_outdated() {
            self.outdated.remove(&self.key);
        }
        let Some(state) = state else { return Ok(self.store.remove(&self.key)) };
        let mut fields = state.strip_prefix(&[NO_PARTITION_KEY]).ok_or_else(unreadable_state)?;
        let stored = fields_of(fields).map_err(|_| unreadable_state())?;
        if !is_current(plan, &stored) {
            reshape(&mut self.fields, plan, &stored).ok_or_else(unreadable_state)?;
            if self.fields != fields {
                self.outdated.insert(&self.key, 0, &[]);
                fields = &self.fields;
            }
        }
        let before = self.store.len();
        self.largest_row = self.largest_row.max(fields.len());
        self.store.insert(&self.key, part_of(state_key), fields);
        Ok(self.store.len() == before)
    }

    /// Whether the replay of an entry would give a row that the table has. No row may be outdated.
    pub(super) fn has_entry(&self, plan: &TablePlan, state_key: &[u8], state: &[u8]) -> bool {
        let ([ROW, id @ ..], [NO_PARTITION_KEY, fields @ ..]) = (state_key, state) else { return false };
        let mut key = Vec::new();
        let Some(current) =
            ordered_key::of_id(&mut key, id).and_then(|_| self.store.get(&key)).map(StoredRow::fields)
        else {
            return false;
        };
        if current == fields {
            return true;
        }
        // An entry lacks the columns that were appended in memory since it was written.
        let mut completed = fields.to_vec();
        for (_, column) in plan.kept().skip(struct_codec::entries(fields).count()) {
            write_default(&mut completed, column);
        }
        // An earlier release may have encoded the same values differently.
        let mut replayed = RowStore::default();
        replayed.insert(&key, 0, &completed);
        replayed.get(&key).map(StoredRow::fields) == Some(current)
    }

    /// Gives the rows the columns that `new` has after those of `old`. Returns `None` if the plans differ otherwise.
    pub(super) fn with_appended_columns(mut self, old: &TablePlan, new: &TablePlan) -> Option<TableRows> {
        let default = |column: &TableColumn| {
            let mut field = Vec::new();
            write_default(&mut field, column).map(|()| field)
        };
        // The default counts, because a replay would give it to the entries that lack the column.
        let is_same = |(old, new): (&TableColumn, &TableColumn)| {
            old.declared.data_type == new.declared.data_type && default(old) == default(new)
        };
        let appended = new.columns.get(old.columns.len()..)?;
        let only_appends = old.columns.iter().zip(&new.columns).all(is_same)
            && old.key == new.key
            && old.source.lineage.former_names == new.source.lineage.former_names
            && old.source.lineage.revisions == new.source.lineage.revisions;
        if !only_appends {
            return None;
        }
        for (position, column) in (old.columns.len()..).zip(appended) {
            let field = default(column)?;
            self.largest_row += field.len();
            self.store.append_default(position, &field);
        }
        self.keeps_old_rows = false;
        Some(self)
    }

    pub(super) fn has_outdated(&self) -> bool {
        !self.outdated.is_empty()
    }

    /// Journals some of the outdated rows again.
    pub(super) fn rewrite_outdated(&mut self, journal: &mut Changes) {
        let mut bytes = 0;
        while bytes < *MAX_OUTPUT_BYTES {
            let Some(key) = self.outdated.iter().next_back().map(|row| row.key.to_vec()) else { return };
            self.outdated.remove(&key);
            if let Some(row) = self.store.get(&key) {
                set_state_key(&mut self.key, &key);
                journal.set(|out| out.extend_from_slice(&self.key), |out| write_state(out, row));
                bytes += journal.last().map_or(0, |(_, state)| state.len());
            }
        }
    }

    pub(super) fn part(&self, part: u32, omits: impl Fn(&[u8]) -> bool, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut key = Vec::new();
        let mut state = Vec::new();
        for row in self.store.part(part).filter(|row| !omits(row.key)) {
            set_state_key(&mut key, row.key);
            state.clear();
            write_state(&mut state, row);
            each(&key, &state);
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.store.held_bytes() + self.outdated.held_bytes()
    }
}

/// Converts a value that was stored before its column got another type. Integers and floats have one encoding.
///
/// A source can choose any type. A value that does not fit it is NULL until the snapshot that such a change needs.
fn converted<'v>(plan: &TablePlan, column: &'v DeclaredColumn, stored: &'v [u8]) -> Option<Value<'v>> {
    let is_migrated = !plan.source.lineage.revisions.is_empty();
    let to = column.data_type.filter(|to| {
        is_migrated || (to.levels == 0 && matches!(to.scalar.kind(), Type::Decimal | Type::Timestamp))
    })?;
    let value = struct_codec::read(stored).filter(|value| !value.is_null() && !to.holds(value))?;
    let is_finite = || column.read_non_finite([(column.name.as_bytes(), stored)].into_iter()).is_none();
    to.convert(value).ok().or_else(|| (is_migrated && is_finite()).then_some(Value::Null))
}

fn is_current(plan: &TablePlan, stored: &Fields<'_>) -> bool {
    plan.kept().count() == stored.len()
        && plan.kept().zip(stored).all(|((_, column), (name, value))| {
            column.declared.name.as_bytes() == *name && converted(plan, &column.declared, value).is_none()
        })
}

/// Replaces `out` with a stored row in the current columns. A new column has its default or NULL, also in a new key.
fn reshape(out: &mut Vec<u8>, plan: &TablePlan, stored: &Fields<'_>) -> Option<()> {
    out.clear();
    for (_, column) in plan.kept() {
        let name = &column.declared.name;
        let value = find(stored, name)
            .or_else(|| plan.source.lineage.formers(name).find_map(|name| find(stored, name)));
        match value.map(|value| (value, converted(plan, &column.declared, value))) {
            Some((value, None)) => struct_codec::copy_member(out, name, value),
            Some((_, Some(value))) => write_field(out, name, &value).ok()?,
            None => write_default(out, column)?,
        }
    }
    Some(())
}

/// Appends the field that a column has in the rows that are older than it.
fn write_default(out: &mut Vec<u8>, column: &TableColumn) -> Option<()> {
    let value = column.default_at(DateTime::UNIX_EPOCH).unwrap_or(Value::Null);
    write_field(out, &column.declared.name, &value).ok()
}
