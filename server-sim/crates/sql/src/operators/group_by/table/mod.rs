//! The in-memory table of groups and their aggregate states.

mod codec;
mod sessions;

use super::rows::Row;
use crate::expressions::aggregates::{Column, Function};
use crate::expressions::evaluator::Evaluated;
use crate::expressions::window::{Shape, Span};
use crate::logical::select::Grouping;
use crate::state::changes::Changes;
use crate::state::state_codec::{self, write_signed};
use crate::values::Value;
use crate::values::declared::ColumnType;
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use hstream_query::engine::StateFormat;
use hstream_query::part_of;
use hstreamdb_proto::sql_error::Fault;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::BuildHasher as _;

/// The group number of a row that belongs to no group.
pub(super) const NO_GROUP: u32 = u32::MAX;
/// Memory per group number for the key's pointer and its allocator overhead.
const KEY_BYTES: usize = size_of::<Option<Box<[u8]>>>() + 16;
/// Approximate memory of an entry of [`Table::windows`] and of [`Table::earlier_sessions`].
const WINDOW_BYTES: usize = 128;
const SESSION_BYTES: usize = 40;

/// What a table stores for each group.
#[derive(Debug, Clone)]
struct Layout {
    format: StateFormat,
    shape: Option<Shape>,
    has_spans: bool,
    has_stamps: bool,
    /// The type that each `GROUP BY` value gets back, if its key does not keep it.
    number_types: Vec<Option<ColumnType>>,
    /// Each aggregate, and the index of its first input after the `GROUP BY` values.
    functions: Vec<(Function, usize)>,
    /// Memory that a group number takes even while it is unused.
    slot_bytes: usize,
}

/// What has happened to a group in this step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Status {
    #[default]
    Unchanged,
    Changed,
    Created,
}

/// The groups of one tumbling or hopping window.
#[derive(Debug)]
struct WindowGroups {
    end: i64,
    /// The newest stamp of its groups.
    stamp: i64,
    /// In order of creation.
    groups: VecDeque<u32>,
}

/// A hash table of numbered groups. The numbers of removed groups are reused.
#[derive(Debug)]
pub(super) struct Table {
    layout: Layout,
    /// Group numbers by hash. Of the sessions of a key, it has only the latest.
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
    /// Key hash, start and number of the other sessions.
    earlier_sessions: BTreeSet<(u64, i64, u32)>,
    /// The session that absorbed each merged session, until [`Table::resolve_merged`].
    merged: HashMap<u32, u32>,
    /// Tumbling and hopping windows by start.
    windows: BTreeMap<i64, WindowGroups>,
    /// The key of each group. `None` for an unused number.
    keys: Vec<Option<Box<[u8]>>>,
    key_bytes: usize,
    free: Vec<u32>,
    /// Empty if groups have no window and never expire.
    spans: Vec<Span>,
    /// The wall-clock time of each group's last change, or 0 if it is unknown. Empty if the table has no stamps.
    stamps: Vec<i64>,
    columns: Vec<Box<dyn Column>>,
    /// Groups changed since the last [`Table::take_changed`]. May include removed groups.
    changed: Vec<u32>,
    statuses: Vec<Status>,
    /// While a view has indexes, the changed and the removed groups that they have yet to follow.
    pub(super) unindexed: Option<Vec<u32>>,
    /// Prefix of the stored keys. Empty if the groups are not stored.
    prefix: Vec<u8>,
    /// The state part of each group.
    parts: Vec<u8>,
    /// Deletions since the last [`Table::take_deletions`].
    deletions: Changes,
    /// Whether some groups were restored without a last-row time, because they were stored without a TTL.
    has_undated: bool,
}

impl Table {
    pub(super) fn new(
        grouping: &Grouping,
        format: StateFormat,
        has_stamps: bool,
        hasher: DefaultHashBuilder,
    ) -> Table {
        let mut functions = Vec::new();
        let mut inputs = 0;
        let has_spans = grouping.window.is_some() || grouping.ttl.is_some();
        let mut slot_bytes = KEY_BYTES + if has_spans { size_of::<Span>() } else { 0 };
        for aggregate in &grouping.aggregates {
            functions.push((aggregate.function.clone(), inputs));
            inputs += aggregate.inputs.len();
            let mut column = aggregate.function.column(format);
            (0..64).for_each(|group| column.begin(group));
            slot_bytes += column.held_bytes() / 64;
        }
        let shape = grouping.window.as_ref().map(|window| window.shape);
        let number_types = grouping.by.iter().map(|key| key.number_type).collect();
        Table::empty(
            Layout { format, shape, has_spans, has_stamps, number_types, functions, slot_bytes },
            hasher,
        )
    }

    fn empty(layout: Layout, hasher: DefaultHashBuilder) -> Table {
        Table {
            columns: layout.functions.iter().map(|(function, _)| function.column(layout.format)).collect(),
            layout,
            index: HashTable::new(),
            hasher,
            earlier_sessions: BTreeSet::new(),
            merged: HashMap::new(),
            windows: BTreeMap::new(),
            keys: Vec::new(),
            key_bytes: 0,
            free: Vec::new(),
            spans: Vec::new(),
            stamps: Vec::new(),
            changed: Vec::new(),
            statuses: Vec::new(),
            unindexed: None,
            prefix: Vec::new(),
            parts: Vec::new(),
            deletions: Changes::default(),
            has_undated: false,
        }
    }

    /// Creates an empty table with the same configuration.
    pub(super) fn another(&self) -> Table {
        Table::empty(self.layout.clone(), self.hasher.clone())
    }

    /// Whether the window start is part of a group's identity.
    fn is_by_window(&self) -> bool {
        matches!(self.layout.shape, Some(Shape::Fixed { .. } | Shape::Calendar(_)))
    }

    fn has_sessions(&self) -> bool {
        matches!(self.layout.shape, Some(Shape::Session { .. }))
    }

    /// A row with these encoded `GROUP BY` values.
    pub(super) fn row<'k>(&self, key: &'k [u8]) -> Row<'k> {
        Row { hash: self.hasher.hash_one(key), key, time: 0 }
    }

    /// Finds the group of a row in the window that starts at `start`, or its latest session.
    #[inline]
    fn find(&self, row: Row<'_>, start: i64) -> Option<u32> {
        let is_match = |group: &u32| {
            self.key(*group).is_some_and(|key| is_same_key(key, row.key))
                && (!self.is_by_window() || self.span(*group).first == start)
        };
        self.index.find(self.hash(row.hash, start), is_match).copied()
    }

    /// Finds or creates the group of a row in the given window.
    #[inline]
    pub(super) fn group(&mut self, row: Row<'_>, span: Span) -> u32 {
        match self.find(row, span.first) {
            Some(group) if !self.layout.has_spans && self.has_changed(group) => group,
            Some(group) => {
                self.widen(group, span);
                group
            }
            None => self.begin(row, span),
        }
    }

    #[inline]
    fn has_changed(&self, group: u32) -> bool {
        self.statuses.get(group as usize) != Some(&Status::Unchanged)
    }

    /// Adds an empty group.
    pub(super) fn begin(&mut self, row: Row<'_>, span: Span) -> u32 {
        if self.index.len() == self.keys.len() && self.index.len() == self.index.capacity() {
            self.grow_index();
        }
        let group = self.free.pop().unwrap_or_else(|| {
            let group = self.keys.len();
            self.keys.push(None);
            self.statuses.push(Status::Unchanged);
            self.parts.push(0);
            self.spans.extend(self.layout.has_spans.then_some(span));
            self.stamps.extend(self.layout.has_stamps.then_some(0));
            self.columns.iter_mut().for_each(|column| column.begin(group));
            group as u32
        });
        self.key_bytes += row.key.len();
        set(&mut self.keys, group, Some(row.key.into()));
        set(&mut self.spans, group, span);
        set(&mut self.stamps, group, 0);
        set(&mut self.statuses, group, Status::Created);
        self.changed.push(group);
        if self.has_sessions() {
            self.link_session(group);
        } else {
            self.insert(self.hash(row.hash, span.first), group);
        }
        if self.is_by_window() {
            let empty = || WindowGroups { end: span.last, stamp: 0, groups: VecDeque::new() };
            self.windows.entry(span.first).or_insert_with(empty).groups.push_back(group);
        }
        self.find_part(group);
        group
    }

    fn insert(&mut self, hash: u64, group: u32) {
        // Growing the index rehashes the keys, which borrows the rest of the table.
        let mut index = std::mem::take(&mut self.index);
        index.insert_unique(hash, group, |group| self.hash_of(*group));
        self.index = index;
    }

    /// Doubles the index while it has every number. Its built-in resize would read the keys in a cache-unfriendly
    /// order.
    fn grow_index(&mut self) {
        let mut index = HashTable::with_capacity(2 * self.keys.len());
        for group in 0..self.keys.len() as u32 {
            index.insert_unique(self.hash_of(group), group, |group| self.hash_of(*group));
        }
        self.index = index;
    }

    fn hash(&self, key: u64, start: i64) -> u64 {
        // The multiplication spreads values that have many trailing zeros.
        key ^ if self.is_by_window() { (start as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { 0 }
    }

    fn hash_of(&self, group: u32) -> u64 {
        self.hash(self.hasher.hash_one(self.key(group).unwrap_or_default()), self.span(group).first)
    }

    fn remove_from_index(&mut self, group: u32) {
        if let Ok(entry) = self.index.find_entry(self.hash_of(group), |other| *other == group) {
            entry.remove();
        }
    }

    /// Marks a group as changed and extends its span to include this one.
    pub(super) fn widen(&mut self, group: u32, span: Span) {
        if let Some(status @ Status::Unchanged) = self.statuses.get_mut(group as usize) {
            *status = Status::Changed;
            self.changed.push(group);
        }
        let known = self.span(group);
        let wider = Span { first: known.first.min(span.first), last: known.last.max(span.last) };
        if wider == known || !self.layout.has_spans {
            return;
        }
        // The stored key of a session includes its start.
        let has_moved = wider.first < known.first && self.has_sessions();
        if has_moved {
            self.delete(group);
            self.unlink_session(group);
        }
        set(&mut self.spans, group, wider);
        if has_moved {
            self.link_session(group);
            self.find_part(group);
        }
    }

    /// Removes a group and its stored state.
    pub(super) fn remove(&mut self, group: u32) {
        self.delete(group);
        self.take_out(group);
    }

    /// Removes a group from memory but keeps its stored state.
    pub(super) fn take_out(&mut self, group: u32) {
        if self.key(group).is_some() {
            self.clear(group);
            self.free.push(group);
        }
    }

    /// Removes a group from memory, without releasing its number.
    fn clear(&mut self, group: u32) {
        self.unindexed.iter_mut().for_each(|groups| groups.push(group));
        if self.has_sessions() {
            self.unlink_session(group);
        } else {
            self.remove_from_index(group);
        }
        let start = self.span(group).first;
        if let Some(window) = self.windows.get_mut(&start) {
            // Groups are removed in order, so the search ends at once.
            window.groups.iter().position(|other| *other == group).map(|index| window.groups.remove(index));
            if window.groups.is_empty() {
                self.windows.remove(&start);
            }
        }
        self.key_bytes -= self.key(group).map_or(0, <[u8]>::len);
        self.columns.iter_mut().for_each(|column| column.begin(group as usize));
        set(&mut self.keys, group, None);
        set(&mut self.statuses, group, Status::Unchanged);
    }

    /// Frees the state that a group only needs to add more rows.
    pub(super) fn finish(&mut self, group: u32) {
        self.columns.iter_mut().for_each(|column| column.finish(group as usize));
    }

    /// Adds rows to their groups. The expressions from `first` onwards are the aggregate inputs. Rows that an aggregate
    /// rejects are reported to `failed`.
    pub(super) fn add(
        &mut self,
        evaluated: &Evaluated<'_>,
        first: usize,
        groups: &[u32],
        mut failed: impl FnMut(usize, usize, Fault),
    ) {
        for (aggregate, (column, (_, input))) in
            self.columns.iter_mut().zip(&self.layout.functions).enumerate()
        {
            let mut failed = |index, why| failed(index, aggregate, why);
            column.add((evaluated, first + input), 0..groups.len(), groups, &mut failed);
        }
    }

    /// Takes the changed groups in order of change, and those of them that are new.
    pub(super) fn take_changed(&mut self) -> (Vec<u32>, Vec<u32>) {
        let mut changed = std::mem::take(&mut self.changed);
        let mut created = Vec::new();
        changed.retain(|group| {
            let status = self.statuses.get_mut(*group as usize).map(std::mem::take).unwrap_or_default();
            created.extend((status == Status::Created).then_some(*group));
            status != Status::Unchanged
        });
        self.unindexed.iter_mut().for_each(|groups| groups.extend(&changed));
        (changed, created)
    }

    pub(super) fn span(&self, group: u32) -> Span {
        self.spans.get(group as usize).copied().unwrap_or_default()
    }

    /// Sets the time of the last change of a group and of its window.
    pub(super) fn stamp(&mut self, group: u32, time: i64) {
        set(&mut self.stamps, group, time);
        if let Some(window) = self.windows.get_mut(&self.span(group).first) {
            window.stamp = window.stamp.max(time);
        }
    }

    pub(super) fn stamp_of(&self, group: u32) -> i64 {
        self.stamps.get(group as usize).copied().unwrap_or(0)
    }

    /// Assigns a time to groups that were restored without one.
    pub(super) fn date(&mut self, time: i64) {
        if std::mem::take(&mut self.has_undated) {
            self.spans
                .iter_mut()
                .filter(|span| **span == Span::default())
                .for_each(|span| *span = Span::at(time));
        }
    }

    /// All groups.
    pub(super) fn groups(&self) -> impl Iterator<Item = u32> {
        (0..).zip(&self.keys).filter(|(_, key)| key.is_some()).map(|(group, _)| group)
    }

    /// The groups with these encoded `GROUP BY` values.
    pub(super) fn with_key(&self, key: &[u8]) -> Vec<u32> {
        let row = self.row(key);
        match self.is_by_window() {
            true => self.windows.keys().filter_map(|start| self.find(row, *start)).collect(),
            false => self.find(row, 0).into_iter().chain(self.earlier(row, i64::MAX)).collect(),
        }
    }

    /// All groups, with their spans.
    pub(super) fn spans(&self) -> impl Iterator<Item = (u32, Span)> {
        self.groups().map(|group| (group, self.span(group)))
    }

    /// The bounds and the stamp of each tumbling or hopping window, in order.
    pub(super) fn windows(&self) -> impl Iterator<Item = (Span, i64)> {
        self.windows.iter().map(|(start, window)| (Span { first: *start, last: window.end }, window.stamp))
    }

    pub(super) fn has_window(&self, start: i64) -> bool {
        self.windows.contains_key(&start)
    }

    pub(super) fn window_groups(&self, start: i64) -> impl Iterator<Item = u32> {
        self.windows.get(&start).into_iter().flat_map(|window| window.groups.iter().copied())
    }

    /// Whether a group number is in use.
    pub(super) fn has(&self, group: u32) -> bool {
        self.key(group).is_some()
    }

    pub(super) fn columns(&self) -> &[Box<dyn Column>] {
        &self.columns
    }

    /// The states of each aggregate.
    pub(super) fn columns_mut(&mut self) -> &mut [Box<dyn Column>] {
        &mut self.columns
    }

    fn key(&self, group: u32) -> Option<&[u8]> {
        self.keys.get(group as usize)?.as_deref()
    }

    /// The values of `GROUP BY` of a group.
    pub(super) fn by(&self, group: u32) -> impl Iterator<Item = Value<'_>> {
        let mut rest = self.key(group).unwrap_or_default();
        self.layout.number_types.iter().map_while(move |number_type| {
            let value = state_codec::read(&mut rest)?;
            Some(number_type.and_then(|to| to.convert(value.clone()).ok()).unwrap_or(value))
        })
    }

    /// The value of an aggregate for a group.
    pub(super) fn value(&self, group: u32, aggregate: usize) -> Value<'_> {
        self.columns.get(aggregate).map_or(Value::Null, |column| column.value(group as usize))
    }

    /// Number of groups.
    pub(super) fn len(&self) -> usize {
        self.keys.len() - self.free.len()
    }

    /// All group numbers are below this.
    pub(super) fn end(&self) -> u32 {
        self.keys.len() as u32
    }

    /// Minimum memory of a group.
    pub(super) fn slot_bytes(&self) -> usize {
        self.layout.slot_bytes
    }

    pub(super) fn held_bytes(&self) -> usize {
        let slots =
            self.keys.len() * KEY_BYTES + size_of_val(&self.spans[..]) + size_of_val(&self.stamps[..]);
        let windows = self.windows.len() * WINDOW_BYTES + usize::from(self.is_by_window()) * 4 * self.len();
        let indexes = self.index.allocation_size() + self.earlier_sessions.len() * SESSION_BYTES + windows;
        let columns: usize = self.columns.iter().map(|column| column.held_bytes()).sum();
        self.key_bytes + slots + indexes + columns
    }

    /// The part of [`Table::held_bytes`] that new groups will reuse.
    pub(super) fn free_bytes(&self) -> usize {
        self.free.len() * self.layout.slot_bytes
    }

    /// Sets the prefix of the stored keys. The table must be empty.
    pub(super) fn set_prefix(&mut self, prefix: Vec<u8>) {
        self.prefix = prefix;
    }

    /// Writes the key of a group's stored state.
    pub(super) fn write_key(&self, group: u32, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.prefix);
        self.write_id(group, out);
    }

    /// Writes the window start and the `GROUP BY` values, which identify a group.
    pub(super) fn write_id(&self, group: u32, out: &mut Vec<u8>) {
        if self.layout.shape.is_some() {
            write_signed(out, self.span(group).first);
        }
        out.extend_from_slice(self.key(group).unwrap_or_default());
    }

    fn find_part(&mut self, group: u32) {
        if self.prefix.is_empty() {
            return;
        }
        let mut key = Vec::with_capacity(64);
        self.write_key(group, &mut key);
        set(&mut self.parts, group, part_of(&key) as u8);
    }

    /// Records the deletion of a group's stored state.
    fn delete(&mut self, group: u32) {
        if self.prefix.is_empty() {
            return;
        }
        let mut deletions = std::mem::take(&mut self.deletions);
        deletions.remove(|out| self.write_key(group, out));
        self.deletions = deletions;
    }

    /// Takes the deletions since the last call.
    pub(super) fn take_deletions(&mut self) -> Changes {
        std::mem::take(&mut self.deletions)
    }
}

/// Compares two keys. Most are short, and then this is faster than a call of `memcmp`.
#[inline(always)]
fn is_same_key(left: &[u8], right: &[u8]) -> bool {
    fn has_same_ends<const N: usize>(left: &[u8], right: &[u8]) -> bool {
        left.first_chunk::<N>() == right.first_chunk() && left.last_chunk::<N>() == right.last_chunk()
    }
    left.len() == right.len()
        && match left.len() {
            0 => true,
            2..=4 => has_same_ends::<2>(left, right),
            5..=8 => has_same_ends::<4>(left, right),
            9..=16 => has_same_ends::<8>(left, right),
            _ => left == right,
        }
}

/// Sets the value of a group, unless the table does not keep such values.
fn set<T>(values: &mut [T], group: u32, value: T) {
    if let Some(known) = values.get_mut(group as usize) {
        *known = value;
    }
}
