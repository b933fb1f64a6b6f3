//! The in-memory table of groups and their aggregate states.

use super::rows::Row;
use super::state_schema::{Changes, states, write_state};
use crate::aggregates::{Column, Function};
use crate::evaluator::Evaluated;
use crate::parser::Grouping;
use crate::results::refused;
use crate::state_codec::{self, signed, write_signed};
use crate::value::Value;
use crate::window::{Span, Window};
use hashbrown::{DefaultHashBuilder, HashTable};
use hstream_query::engine::SqlError;
use hstream_query::part_of;
use std::hash::BuildHasher as _;

/// Memory limit for the groups of one query.
const MAX_HELD_BYTES: usize = 2 << 30;
/// The group number of a row that belongs to no group.
pub(super) const NO_GROUP: u32 = u32::MAX;

/// A hash table of numbered groups. The numbers of removed groups are reused.
#[derive(Debug)]
pub(super) struct Table {
    /// Group numbers by hash.
    index: HashTable<u32>,
    hasher: DefaultHashBuilder,
    /// The key of each group. `None` for an unused number.
    keys: Vec<Option<Box<[u8]>>>,
    key_bytes: usize,
    free: Vec<u32>,
    /// Empty if groups have no window and never expire.
    spans: Vec<Span>,
    window: Option<Window>,
    has_spans: bool,
    functions: Vec<Function>,
    columns: Vec<Box<dyn Column>>,
    /// Groups changed since the last [`Table::take_changed`]. May include unchanged groups.
    changed: Vec<u32>,
    is_changed: Vec<bool>,
    /// Prefix of the stored keys.
    first: Vec<u8>,
    /// The state part of each group.
    parts: Vec<u8>,
    /// Deletions since the last [`Table::take_gone`].
    gone: Changes,
    /// Whether some groups were restored without a last-row time, because they were stored without a TTL.
    has_undated: bool,
}

impl Table {
    pub(super) fn new(grouping: &Grouping, hasher: DefaultHashBuilder) -> Table {
        let functions = grouping.aggregates.iter().map(|aggregate| aggregate.function).collect();
        let has_spans = grouping.window.is_some() || grouping.ttl.is_some();
        Table::empty(functions, grouping.window, has_spans, hasher)
    }

    fn empty(
        functions: Vec<Function>,
        window: Option<Window>,
        has_spans: bool,
        hasher: DefaultHashBuilder,
    ) -> Table {
        Table {
            index: HashTable::new(),
            hasher,
            keys: Vec::new(),
            key_bytes: 0,
            free: Vec::new(),
            spans: Vec::new(),
            window,
            has_spans,
            columns: functions.iter().map(|function| function.column()).collect(),
            functions,
            changed: Vec::new(),
            is_changed: Vec::new(),
            first: Vec::new(),
            parts: Vec::new(),
            gone: Changes::default(),
            has_undated: false,
        }
    }

    /// Creates an empty table with the same configuration.
    pub(super) fn another(&self) -> Table {
        Table::empty(self.functions.clone(), self.window, self.has_spans, self.hasher.clone())
    }

    /// Whether the window start is part of a group's identity.
    fn is_by_window(&self) -> bool {
        matches!(self.window, Some(Window::Hop { .. }))
    }

    /// Finds or creates the group of a row in the given window.
    pub(super) fn group(&mut self, row: Row<'_>, span: Span) -> u32 {
        let is_it = |group: &u32| {
            self.key(*group) == Some(row.key)
                && (!self.is_by_window() || self.span(*group).first == span.first)
        };
        match self.index.find(self.hash(row.hash, span), is_it) {
            Some(group) => {
                let group = *group;
                self.widen(group, span);
                group
            }
            None => self.begin(row, span),
        }
    }

    /// All sessions of the key of a row.
    pub(super) fn sessions(&self, row: Row<'_>) -> impl Iterator<Item = (u32, Span)> {
        let groups = self.index.iter_hash(row.hash).copied();
        groups.filter(move |group| self.key(*group) == Some(row.key)).map(|group| (group, self.span(group)))
    }

    /// Adds an empty group.
    pub(super) fn begin(&mut self, row: Row<'_>, span: Span) -> u32 {
        if self.free.is_empty() && self.index.len() == self.index.capacity() {
            self.grow_index();
        }
        let group = self.free.pop().unwrap_or_else(|| {
            let group = self.keys.len();
            self.keys.push(None);
            self.is_changed.push(false);
            self.parts.push(0);
            if self.has_spans {
                self.spans.push(span);
            }
            self.columns.iter_mut().for_each(|column| column.begin(group));
            group as u32
        });
        let hash = self.hash(row.hash, span);
        self.key_bytes += row.key.len();
        if let Some(key) = self.keys.get_mut(group as usize) {
            *key = Some(row.key.into());
        }
        if let Some(known) = self.spans.get_mut(group as usize) {
            *known = span;
        }
        // Growing the index rehashes the keys, which borrows the rest of the table.
        let mut index = std::mem::take(&mut self.index);
        index.insert_unique(hash, group, |group| self.hash_of(*group));
        self.index = index;
        self.find_part(group);
        self.touch(group);
        group
    }

    /// Doubles the index while every number is in use. Its built-in resize would read the keys in a cache-unfriendly order.
    fn grow_index(&mut self) {
        let mut index = HashTable::with_capacity(2 * self.keys.len());
        for group in 0..self.keys.len() as u32 {
            index.insert_unique(self.hash_of(group), group, |group| self.hash_of(*group));
        }
        self.index = index;
    }

    fn hash(&self, key: u64, span: Span) -> u64 {
        // The multiplication spreads values that have many trailing zeros.
        key ^ if self.is_by_window() { (span.first as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) } else { 0 }
    }

    fn hash_of(&self, group: u32) -> u64 {
        self.hash(self.hasher.hash_one(self.key(group).unwrap_or_default()), self.span(group))
    }

    fn touch(&mut self, group: u32) {
        if let Some(is_changed @ false) = self.is_changed.get_mut(group as usize) {
            *is_changed = true;
            self.changed.push(group);
        }
    }

    /// Marks a group as changed and extends its span to include this one.
    pub(super) fn widen(&mut self, group: u32, span: Span) {
        self.touch(group);
        let known = self.span(group);
        let wider = Span { first: known.first.min(span.first), last: known.last.max(span.last) };
        if wider == known || !self.has_spans {
            return;
        }
        // The stored key of a windowed group includes the window start.
        let has_moved = wider.first < known.first && self.window.is_some();
        if has_moved {
            self.forget(group);
        }
        if let Some(known) = self.spans.get_mut(group as usize) {
            *known = wider;
        }
        if has_moved {
            self.find_part(group);
        }
    }

    /// Merges two sessions.
    pub(super) fn join(&mut self, group: u32, other: u32) {
        self.columns.iter_mut().for_each(|column| column.join(group as usize, other as usize));
        self.widen(group, self.span(other));
        self.remove(other);
    }

    /// Removes a group and its stored state.
    pub(super) fn remove(&mut self, group: u32) {
        self.forget(group);
        self.take_out(group);
    }

    /// Removes a group from memory but keeps its stored state.
    pub(super) fn take_out(&mut self, group: u32) {
        if let Ok(entry) = self.index.find_entry(self.hash_of(group), |other| *other == group) {
            entry.remove();
            self.free.push(group);
            self.key_bytes -= self.key(group).map_or(0, <[u8]>::len);
            self.columns.iter_mut().for_each(|column| column.begin(group as usize));
        }
        if let (Some(key), Some(is_changed)) =
            (self.keys.get_mut(group as usize), self.is_changed.get_mut(group as usize))
        {
            (*key, *is_changed) = (None, false);
        }
    }

    /// Frees the state that a group only needs to add more rows.
    pub(super) fn finish(&mut self, group: u32) {
        self.columns.iter_mut().for_each(|column| column.finish(group as usize));
    }

    /// Adds rows to their groups. The expressions from `first` onwards are the aggregate arguments. Rows that an aggregate
    /// rejects are reported to `failed`.
    pub(super) fn add(
        &mut self,
        evaluated: &Evaluated<'_>,
        first: usize,
        groups: &[u32],
        mut failed: impl FnMut(usize, usize, String),
    ) {
        for (aggregate, column) in self.columns.iter_mut().enumerate() {
            let mut failed = |place, why| failed(place, aggregate, why);
            column.add((evaluated, first + aggregate), 0..groups.len(), groups, &mut failed);
        }
    }

    /// Takes the changed groups, in order of change.
    pub(super) fn take_changed(&mut self) -> Vec<u32> {
        let mut changed = std::mem::take(&mut self.changed);
        changed.retain(|group| self.is_changed.get_mut(*group as usize).is_some_and(std::mem::take));
        changed
    }

    pub(super) fn span(&self, group: u32) -> Span {
        self.spans.get(group as usize).copied().unwrap_or_default()
    }

    /// Assigns a time to groups that were restored without one.
    pub(super) fn date(&mut self, time: i64) {
        if std::mem::take(&mut self.has_undated) {
            let undated = self.spans.iter_mut().filter(|span| **span == Span::default());
            undated.for_each(|span| *span = Span { first: time, last: time });
        }
    }

    /// All groups, or those with these values of `GROUP BY`.
    pub(super) fn with_key(&self, key: Option<&[u8]>) -> Vec<u32> {
        match key {
            Some(key) if !self.is_by_window() => {
                let groups = self.index.iter_hash(self.hasher.hash_one(key)).copied();
                groups.filter(|group| self.key(*group) == Some(key)).collect()
            }
            _ => {
                let groups = (0..).zip(&self.keys);
                let is_wanted = |known: &Option<Box<[u8]>>| match (known, key) {
                    (Some(known), Some(key)) => **known == *key,
                    (known, _) => known.is_some(),
                };
                groups.filter(|(_, known)| is_wanted(known)).map(|(group, _)| group).collect()
            }
        }
    }

    /// All groups that have a span, with that span.
    pub(super) fn spans(&self) -> impl Iterator<Item = (u32, Span)> {
        let groups = (0..).zip(&self.spans).zip(&self.keys);
        groups.filter(|(_, key)| key.is_some()).map(|((group, span), _)| (group, *span))
    }

    fn key(&self, group: u32) -> Option<&[u8]> {
        self.keys.get(group as usize)?.as_deref()
    }

    /// The values of `GROUP BY` of a group.
    pub(super) fn by(&self, group: u32) -> impl Iterator<Item = Value<'_>> {
        let mut rest = self.key(group).unwrap_or_default();
        std::iter::from_fn(move || state_codec::read(&mut rest))
    }

    /// The value of an aggregate for a group.
    pub(super) fn value(&self, group: u32, aggregate: usize) -> Value<'_> {
        self.columns.get(aggregate).map_or(Value::Null, |column| column.value(group as usize))
    }

    /// Number of groups.
    pub(super) fn len(&self) -> usize {
        self.index.len()
    }

    /// # Errors
    /// The groups plus `others` bytes exceed the memory limit.
    pub(super) fn check(&self, others: usize) -> Result<(), SqlError> {
        match self.held_bytes() + others {
            ..=MAX_HELD_BYTES => Ok(()),
            _ => Err(refused(
                "the groups of this query take more than 2 GiB: expire old groups using WITH (TTL = …), or group by fewer distinct values",
            )),
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        // Allow for allocator overhead per key.
        let keys = self.key_bytes + self.keys.len() * (size_of::<Option<Box<[u8]>>>() + 16);
        let spans = self.spans.len() * size_of::<Span>();
        let columns: usize = self.columns.iter().map(|column| column.held_bytes()).sum();
        keys + spans + self.index.allocation_size() + columns
    }
}

/// Encoding and decoding of groups. `state_schema` documents the format.
impl Table {
    /// Sets the key prefix. The table must be empty.
    pub(super) fn begin_keys(&mut self, first: Vec<u8>) {
        self.first = first;
    }

    fn write_key(&self, group: u32, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.first);
        if self.window.is_some() {
            write_signed(out, self.span(group).first);
        }
        out.extend_from_slice(self.key(group).unwrap_or_default());
    }

    fn find_part(&mut self, group: u32) {
        let mut key = Vec::with_capacity(64);
        self.write_key(group, &mut key);
        if let Some(part) = self.parts.get_mut(group as usize) {
            *part = part_of(&key) as u8;
        }
    }

    /// Records the deletion of a group's stored state.
    fn forget(&mut self, group: u32) {
        let mut gone = std::mem::take(&mut self.gone);
        gone.remove(|out| self.write_key(group, out));
        self.gone = gone;
    }

    /// Takes the deletions since the last call.
    pub(super) fn take_gone(&mut self) -> Changes {
        std::mem::take(&mut self.gone)
    }

    /// Encodes a group's key and state, if the group exists. `aggregates` supplies the aggregate numbers.
    pub(super) fn write(&self, group: u32, aggregates: &[(u64, String)], out: &mut Changes) {
        if self.key(group).is_none() {
            return;
        }
        let state = |out: &mut Vec<u8>| {
            let Span { first, last } = self.span(group);
            match self.window {
                Some(Window::Hop { .. }) => {}
                Some(Window::Session { .. }) => {
                    write_state(out, 0, |out| write_signed(out, last.saturating_sub(first)))
                }
                None if self.has_spans => write_state(out, 0, |out| write_signed(out, last)),
                None => {}
            }
            for (column, (number, _)) in self.columns.iter().zip(aggregates) {
                write_state(out, *number, |out| column.write(group as usize, out));
            }
        };
        out.set(|out| self.write_key(group, out), state);
    }

    /// The groups in one state part.
    pub(super) fn part(&self, part: u32) -> impl Iterator<Item = u32> {
        let groups = (0..).zip(&self.parts);
        groups.filter(move |(_, of)| u32::from(**of) == part).map(|(group, _)| group)
    }

    /// Splits a stored key, without its prefix, into the window start and the `GROUP BY` values.
    pub(super) fn take_apart<'k>(&self, mut key: &'k [u8]) -> Option<(i64, &'k [u8])> {
        let first = if self.window.is_some() { signed(&mut key)? } else { 0 };
        Some((first, key))
    }

    /// The span of a stored group.
    pub(super) fn stored_span(&self, key: &[u8], state: &[u8]) -> Option<Span> {
        let (first, _) = self.take_apart(key)?;
        if let Some(Window::Hop { size, .. }) = self.window {
            return Some(Span { first, last: first.checked_add(size)? });
        }
        let length = match states(state).next() {
            Some(Some((0, mut length))) => signed(&mut length)?,
            _ => 0,
        };
        let last = first.checked_add(length)?;
        Some(if self.window.is_some() { Span { first, last } } else { Span { first: last, last } })
    }

    /// Restores a stored group. Returns `None` if it cannot be decoded.
    pub(super) fn restore(
        &mut self,
        key: &[u8],
        by: usize,
        state: &[u8],
        aggregates: &[(u64, String)],
    ) -> Option<Span> {
        let span = self.stored_span(key, state)?;
        let (_, key) = self.take_apart(key)?;
        let mut values = key;
        (0..by).try_for_each(|_| state_codec::read(&mut values).map(drop))?;
        if !values.is_empty() {
            return None;
        }
        let group = self.begin(Row { hash: self.hasher.hash_one(key), key, time: span.first }, span);
        let mut next = 0;
        for state in states(state) {
            let (number, state) = state?;
            // States are usually in this order. Those of removed aggregates remain stored until the group changes.
            let mut places = (next..aggregates.len()).chain(0..next);
            if let Some(place) =
                places.find(|place| aggregates.get(*place).is_some_and(|(known, _)| *known == number))
            {
                self.columns.get_mut(place)?.read(group as usize, state)?;
                next = place + 1;
            }
        }
        self.has_undated |= self.window.is_none() && self.has_spans && span == Span::default();
        // A restored group is unchanged.
        self.changed.pop();
        *self.is_changed.get_mut(group as usize)? = false;
        Some(span)
    }
}
