//! The indexes of a grouped view. Groups change in place, so each index remembers the entries that it has to remove.

use super::closed_windows::{ClosedWindows, PartId};
use super::output::GroupColumns;
use super::state_schema::{StateSchema, group_id};
use super::table::Table;
use crate::expressions::Expression;
use crate::operators::clock_filter::is_volatile;
use crate::state::growth::reserve_gradually;
use crate::state::index::{BUILD_BYTES, BUILD_ROW_BYTES, Index, write_entry};
use crate::state::state_codec::{sized, write_sized};
use crate::values::Value;
use hstream_query::engine::IndexKey;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};

/// The entry of an open group. It is empty if the group has none.
type Entry = SmallVec<[u8; 16]>;

/// The groups of a view between two steps.
pub(super) struct ViewGroups<'a> {
    pub(super) table: &'a mut Table,
    pub(super) closed: Option<&'a mut ClosedWindows>,
    pub(super) schema: &'a StateSchema,
}

/// Returns the number of an open group from its id in an index.
pub(super) fn open_group(id: &[u8]) -> Option<u32> {
    id.try_into().ok().map(u32::from_be_bytes)
}

/// The id of a closed group has its part, and its offset in that part.
fn closed_id((second, part): PartId, offset: usize) -> [u8; 16] {
    (i128::from(second) << 64 | i128::from(part) << 32 | offset as i128).to_be_bytes()
}

/// Decodes the closed group with this id into a table of its own.
pub(super) fn closed_group(
    id: &[u8],
    closed: &ClosedWindows,
    like: &Table,
    schema: &StateSchema,
) -> Option<Table> {
    let id = i128::from_be_bytes(id.try_into().ok()?);
    let mut rest = closed.parts.get(&((id >> 64) as i64, (id >> 32) as u32))?.get(id as u32 as usize..)?;
    decoded(sized(&mut rest).zip(sized(&mut rest))?, like, schema)
}

fn decoded((key, state): (&[u8], &[u8]), like: &Table, schema: &StateSchema) -> Option<Table> {
    let mut table = like.another();
    table.restore(group_id(key)?, state, schema).map(|_| table)
}

/// Computes the entries of groups.
#[derive(Debug)]
pub(super) struct EntryWriter {
    group_columns: GroupColumns,
    /// The columns of a group that the expressions use.
    wanted: Vec<bool>,
    having: Option<Expression>,
    columns: Vec<Expression>,
    /// The value of an expression that fails.
    failed: Value<'static>,
}

impl EntryWriter {
    /// Returns `None` if a column can change while its group does not.
    pub(super) fn new(
        group_columns: GroupColumns,
        having: Option<&Expression>,
        columns: Vec<Expression>,
        is_strict: bool,
    ) -> Option<EntryWriter> {
        // Reads evaluate the condition again.
        let having = having.filter(|condition| !is_volatile(condition)).cloned();
        let mut wanted = vec![false; group_columns.count];
        having.iter().chain(&columns).for_each(|expression| expression.mark(&mut wanted));
        // A value without an order makes reads scan the view, and so report the failure.
        let failed = if is_strict { Value::Json("{}".into()) } else { Value::Null };
        (!columns.iter().any(is_volatile)).then_some(EntryWriter {
            group_columns,
            wanted,
            having,
            columns,
            failed,
        })
    }

    /// Replaces `out` with the entry of a group. `values` is a buffer.
    fn write<'t>(&self, table: &'t Table, group: u32, values: &mut Vec<Value<'t>>, out: &mut Vec<u8>) {
        out.clear();
        if !table.has(group) {
            return;
        }
        self.group_columns.read(table, group, &self.wanted, values);
        let holds = self.having.as_ref().map_or(Some(true), |condition| condition.holds(values).ok());
        if holds != Some(false) {
            let results = self.columns.iter().map(|column| holds.and_then(|_| column.evaluate(values).ok()));
            write_entry(out, results.map(|result| result.unwrap_or_else(|| self.failed.clone())));
        }
    }
}

/// The entries of one index, by group.
#[derive(Debug)]
struct GroupEntries {
    writer: EntryWriter,
    /// By group number. Later groups are yet to be indexed.
    open: Vec<Entry>,
    /// For each part of the closed windows, its indexed size, and the length-prefixed ids and entries.
    closed: BTreeMap<PartId, (usize, Vec<u8>)>,
    /// The parts that may have further groups.
    unread: BTreeSet<PartId>,
    /// The memory of `closed`, and of the entries of `open` that are not inline.
    heap_bytes: usize,
}

fn heap_bytes(entry: &Entry) -> usize {
    if entry.spilled() { entry.capacity() } else { 0 }
}

impl GroupEntries {
    /// Follows the `changed` groups and the expired windows, and adds about `budget` bytes of new groups.
    fn update(&mut self, index: &mut Index, groups: &ViewGroups<'_>, changed: &[u32], mut budget: usize) {
        let table = &*groups.table;
        let known = self.open.len() as u32;
        let mut values = Vec::new();
        let mut entry = Vec::new();
        let mut buffer = Vec::new();
        for group in changed.iter().copied().filter(|group| *group < known).chain(known..table.end()) {
            if group >= known {
                if budget == 0 {
                    break;
                }
                reserve_gradually(&mut self.open, 1);
                self.open.push(Entry::new());
            }
            self.writer.write(table, group, &mut values, &mut entry);
            budget = budget.saturating_sub(entry.len() + BUILD_ROW_BYTES);
            let old = &mut self.open[group as usize];
            if old[..] != entry[..] {
                index.replace(&group.to_be_bytes(), old, &entry, &mut buffer);
                self.heap_bytes -= heap_bytes(old);
                *old = Entry::from_slice(&entry);
                self.heap_bytes += heap_bytes(old);
            }
        }
        if let Some(closed) = groups.closed.as_deref() {
            self.remove_expired(index, closed);
            self.add_closed(index, closed, groups, budget);
        }
        index.is_complete = self.open.len() as u32 == table.end() && self.unread.is_empty();
    }

    /// A step adds closed groups before it removes the oldest parts, so no part can have been replaced.
    fn remove_expired(&mut self, index: &mut Index, closed: &ClosedWindows) {
        while let Some(first) =
            self.closed.first_entry().filter(|first| !closed.parts.contains_key(first.key()))
        {
            let (_, entries) = first.remove();
            let mut buffer = Vec::new();
            let mut rest = &entries[..];
            while let Some((id, entry)) = sized(&mut rest).zip(sized(&mut rest)) {
                index.replace(id, entry, &[], &mut buffer);
            }
            self.heap_bytes -= entries.len();
        }
    }

    fn add_closed(
        &mut self,
        index: &mut Index,
        closed: &ClosedWindows,
        groups: &ViewGroups<'_>,
        mut budget: usize,
    ) {
        let mut entry = Vec::new();
        let mut buffer = Vec::new();
        while let Some(part) = self.unread.pop_first() {
            let Some(stored) = closed.parts.get(&part) else { continue };
            let (offset, entries) = self.closed.entry(part).or_default();
            let mut rest = stored.get(*offset..).unwrap_or_default();
            while let Some(group) = sized(&mut rest).zip(sized(&mut rest)) {
                if budget == 0 {
                    self.unread.insert(part);
                    return;
                }
                let id = closed_id(part, std::mem::replace(offset, stored.len() - rest.len()));
                // Scans report a damaged group.
                let Some(table) = decoded(group, groups.table, groups.schema) else { continue };
                self.writer.write(&table, 0, &mut Vec::new(), &mut entry);
                index.replace(&id, &[], &entry, &mut buffer);
                self.heap_bytes -= entries.len();
                write_sized(entries, &id);
                write_sized(entries, &entry);
                self.heap_bytes += entries.len();
                budget = budget.saturating_sub(group.1.len() + entry.len() + BUILD_ROW_BYTES);
            }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct GroupIndexes {
    pub(super) indexes: Vec<Index>,
    /// One for each index.
    entries: Vec<GroupEntries>,
}

impl GroupIndexes {
    /// See [`Operator::build_indexes`](hstream_query::engine::Operator::build_indexes).
    pub(super) fn build(
        &mut self,
        mut wanted: Vec<(&IndexKey, EntryWriter)>,
        mut groups: ViewGroups<'_>,
    ) -> bool {
        let all = self.indexes.drain(..).zip(self.entries.drain(..));
        (self.indexes, self.entries) =
            all.filter(|(index, _)| wanted.iter().any(|(key, _)| ***key == *index.columns)).unzip();
        wanted.retain(|(key, _)| self.indexes.iter().all(|index| ***key != *index.columns));
        for (key, writer) in wanted {
            let unread = groups.closed.iter().flat_map(|closed| closed.parts.keys().copied()).collect();
            self.indexes.push(Index::new(key));
            self.entries.push(GroupEntries {
                writer,
                open: Vec::new(),
                closed: BTreeMap::new(),
                unread,
                heap_bytes: 0,
            });
        }
        let has_indexes = !self.indexes.is_empty();
        groups.table.unindexed = has_indexes.then(Vec::new);
        groups.closed.iter_mut().for_each(|closed| closed.unindexed = has_indexes.then(BTreeSet::new));
        if let Some(next) = self.indexes.iter().position(|index| !index.is_complete) {
            self.entries[next].update(&mut self.indexes[next], &groups, &[], BUILD_BYTES);
        }
        self.indexes.iter().all(|index| index.is_complete)
    }

    /// Applies the changes of a step that has ended.
    pub(super) fn follow(&mut self, mut groups: ViewGroups<'_>) {
        let Some(changed) = groups.table.unindexed.as_mut().map(std::mem::take) else { return };
        let grown = groups.closed.as_mut().and_then(|closed| closed.unindexed.as_mut()).map(std::mem::take);
        for (index, entries) in self.indexes.iter_mut().zip(&mut self.entries) {
            entries.unread.extend(grown.iter().flatten());
            let budget = if index.is_complete { usize::MAX } else { 0 };
            entries.update(index, &groups, &changed, budget);
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        let entries = self.entries.iter().map(|entries| size_of_val(&entries.open[..]) + entries.heap_bytes);
        self.indexes.iter().map(Index::held_bytes).chain(entries).sum()
    }
}
