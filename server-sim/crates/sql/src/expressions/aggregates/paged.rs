//! The column for aggregates whose state grows with their input, which includes every `DISTINCT` aggregate.
//!
//! Each group logs the rows that its accumulator accepted. Restoring or merging a group replays its log. A log entry is
//! two length-prefixed byte strings:
//!
//! 1. The key: with `DISTINCT`, the argument in `state_codec`; otherwise empty.
//! 2. The row in `exact_codec`. It is empty if it equals the key, or if the aggregate only counts.

use super::accumulator::{Accumulator, LeftOut, argument, check_size};
use super::column::{Column, Inputs, PageChanges};
use super::page_log::{Log, PageStore};
use super::{distinct, exact_codec};
use crate::expressions::evaluator::Evaluated;
use crate::state::growth::reserve_gradually;
use crate::state::state_codec::{self, signed, sized, write_signed, write_sized};
use crate::values::Value;
use hashbrown::{DefaultHashBuilder, HashTable};
use hstream_query::check_restored_bytes;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::Fault;
use std::hash::BuildHasher as _;
use std::ops::Range;

/// The first byte of a stored state. `HASHES` and `FINISHED_INTEGER` come from format 1 of `COUNT(DISTINCT …)`.
const HASHES: u8 = 1;
const FINISHED_INTEGER: u8 = 2;
const LOG: u8 = 3;
const FINISHED: u8 = 4;
const EXCEEDED: u8 = 5;

/// The first byte of a key that holds a format-1 hash instead of a value. No value starts with it.
const HASH_TAG: u8 = 0xff;

/// While a group is rebuilt from its log, memory is checked each time that the group has grown by this much.
const CHECK_INTERVAL_BYTES: usize = 1 << 20;

/// The treatment of equal arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Duplicates {
    Kept,
    Skipped,
    /// They are skipped, and the accumulator does not read the row.
    SkippedAndCounted,
}

#[derive(Debug, Default)]
enum Group<S> {
    #[default]
    Empty,
    Open(Box<Open<S>>),
    Finished(Value<'static>),
    /// The state outgrew a limit. The result is NULL.
    Exceeded,
}

#[derive(Debug, Default)]
struct Open<S> {
    log: Log,
    /// With `DISTINCT`: the offset of each log entry, by the hash of its key.
    index: HashTable<u32>,
    /// Whether some keys are format-1 hashes.
    has_hashes: bool,
    state: S,
}

/// Applies log entries to groups.
#[derive(Debug)]
struct Logger<A> {
    accumulator: A,
    duplicates: Duplicates,
    hasher: DefaultHashBuilder,
}

/// Iterates over the key and row of each log entry. Yields `None` for corrupt data.
fn entries(mut log: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
    std::iter::from_fn(move || (!log.is_empty()).then(|| sized(&mut log).zip(sized(&mut log))))
}

fn key_at(log: &[u8], offset: u32) -> &[u8] {
    log.get(offset as usize..).and_then(|mut entry| sized(&mut entry)).unwrap_or_default()
}

fn hash_key(hash: [u8; 8]) -> [u8; 9] {
    let mut key = [HASH_TAG; 9];
    key[1..].copy_from_slice(&hash);
    key
}

impl<A: Accumulator> Logger<A> {
    /// Whether the group has already seen the value with this key.
    fn is_duplicate(&self, open: &Open<A::State>, key: &[u8]) -> bool {
        let has = |key: &[u8]| {
            let is_key = |offset: &u32| key_at(&open.log.bytes, *offset) == key;
            open.index.find(self.hasher.hash_one(key), is_key).is_some()
        };
        let has_hash = |value: Value<'_>| has(&hash_key(distinct::hash(&value).to_le_bytes()));
        self.duplicates != Duplicates::Kept
            && (has(key) || open.has_hashes && state_codec::read(&mut &*key).is_some_and(has_hash))
    }

    /// Adds a row to the accumulator, and logs it unless it is rejected.
    fn append(
        &self,
        open: &mut Open<A::State>,
        (key, row): (&[u8], &[u8]),
        values: &[Value<'_>],
    ) -> Result<(), LeftOut> {
        let offset = u32::try_from(open.log.bytes.len()).map_err(|_| LeftOut::All)?;
        let added = self.accumulator.add(&mut open.state, values);
        if let Ok(()) | Err(LeftOut::Earlier(_)) = added {
            reserve_gradually(&mut open.log.bytes, key.len() + row.len());
            write_sized(&mut open.log.bytes, key);
            write_sized(&mut open.log.bytes, row);
            self.add_to_index(open, offset);
        }
        added
    }

    fn add_to_index(&self, open: &mut Open<A::State>, offset: u32) {
        if self.duplicates != Duplicates::Kept {
            let hash = |offset: &u32| self.hasher.hash_one(key_at(&open.log.bytes, *offset));
            open.index.insert_unique(hash(&offset), offset, hash);
            open.has_hashes |= key_at(&open.log.bytes, offset).first() == Some(&HASH_TAG);
        }
    }

    fn values_of<'e>(&self, key: &'e [u8], row: &'e [u8]) -> Option<Vec<Value<'e>>> {
        match self.duplicates {
            Duplicates::SkippedAndCounted => Some(Vec::new()),
            _ => exact_codec::read_all(if row.is_empty() { key } else { row }),
        }
    }

    /// Rebuilds the index and the state of a group from its log. `check` receives their size as they grow. Returns
    /// `None` if the log is corrupt, or if `check` does.
    fn rebuild(&self, open: &mut Open<A::State>, mut check: impl FnMut(usize) -> Option<()>) -> Option<()> {
        let mut offset = 0;
        let mut checked_bytes = 0;
        while let Some(mut rest @ [_, ..]) = open.log.bytes.get(offset..) {
            let key = sized(&mut rest)?;
            let row = sized(&mut rest)?;
            let start = std::mem::replace(&mut offset, open.log.bytes.len() - rest.len());
            // A log holds only entries that were accepted.
            if self.is_duplicate(open, key) {
                return None;
            }
            if let Err(LeftOut::Row(_) | LeftOut::All) =
                self.accumulator.add(&mut open.state, &self.values_of(key, row)?)
            {
                return None;
            }
            self.add_to_index(open, start.try_into().ok()?);
            let bytes = open.index.allocation_size() + A::held_bytes(&open.state);
            if bytes >= checked_bytes + CHECK_INTERVAL_BYTES {
                checked_bytes = bytes;
                check(bytes)?;
            }
        }
        Some(())
    }

    /// Adds logged entries to a group. Returns `None` if they are corrupt or exceed a limit.
    fn replay<'e>(
        &self,
        open: &mut Open<A::State>,
        entries: impl Iterator<Item = Option<(&'e [u8], &'e [u8])>>,
    ) -> Option<()> {
        for entry in entries {
            let (key, row) = entry?;
            if self.is_duplicate(open, key) {
                continue;
            }
            if let Err(LeftOut::All) = self.append(open, (key, row), &self.values_of(key, row)?) {
                return None;
            }
        }
        Some(())
    }
}

/// The states of one aggregate for all groups of a table.
#[derive(Debug)]
pub(super) struct Paged<A: Accumulator> {
    logger: Logger<A>,
    inputs: Inputs,
    groups: Vec<Group<A::State>>,
    /// The state of every group without rows.
    empty: A::State,
    store: PageStore,
    /// The groups that have filled a page since the last [`Column::take_pages`].
    filled: hashbrown::HashSet<usize>,
    held_bytes: usize,
    /// A buffer for encoding one entry.
    entry: Vec<u8>,
    /// See [`Column::take_shortage`].
    shortage: Option<SqlError>,
}

impl<A: Accumulator> Paged<A> {
    pub(super) fn of(accumulator: A, inputs: Inputs, duplicates: Duplicates) -> Box<dyn Column> {
        Box::new(Paged {
            logger: Logger { accumulator, duplicates, hasher: DefaultHashBuilder::default() },
            inputs,
            groups: Vec::new(),
            empty: A::State::default(),
            store: PageStore::default(),
            filled: hashbrown::HashSet::new(),
            held_bytes: 0,
            entry: Vec::new(),
            shortage: None,
        })
    }

    fn bytes_of(group: &Group<A::State>) -> usize {
        match group {
            Group::Empty | Group::Exceeded => 0,
            Group::Open(open) => {
                let log = open.log.bytes.capacity() + open.index.allocation_size();
                size_of::<Open<A::State>>() + log + A::held_bytes(&open.state)
            }
            Group::Finished(value) => value.text_bytes(),
        }
    }

    /// Replaces a group's state, and deletes its pages.
    fn replace(&mut self, group: usize, new: Group<A::State>) -> Option<Group<A::State>> {
        let new_bytes = Self::bytes_of(&new);
        let old = std::mem::replace(self.groups.get_mut(group)?, new);
        self.held_bytes = self.held_bytes + new_bytes - Self::bytes_of(&old);
        if let Group::Open(open) = &old {
            self.store.discard(&open.log);
        }
        Some(old)
    }

    /// Lets `change` append to a group's log, and accounts for the memory and the pages.
    fn update(
        &mut self,
        number: usize,
        change: impl FnOnce(&Logger<A>, &mut Open<A::State>) -> Result<(), LeftOut>,
    ) -> Result<(), LeftOut> {
        let Some(group) = self.groups.get_mut(number) else { return Ok(()) };
        let before = Self::bytes_of(group);
        if let Group::Empty = group {
            *group = Group::Open(Box::default());
        }
        let open = match group {
            Group::Open(open) => open,
            Group::Exceeded => return Err(LeftOut::All),
            Group::Empty | Group::Finished(_) => return Ok(()),
        };
        let changed = change(&self.logger, open);
        if let Some(rows) = A::compacted(&open.state, open.log.bytes.len()) {
            self.store.discard(&std::mem::take(&mut open.log));
            let mut encoded = Vec::new();
            for row in rows {
                encoded.clear();
                row.iter().for_each(|value| exact_codec::write(&mut encoded, value));
                write_sized(&mut open.log.bytes, &[]);
                write_sized(&mut open.log.bytes, &encoded);
            }
        }
        if open.log.has_new_page() {
            self.filled.insert(number);
        }
        self.held_bytes = self.held_bytes + Self::bytes_of(group) - before;
        if let Err(LeftOut::All) = changed {
            self.replace(number, Group::Exceeded);
        }
        changed
    }

    fn add_values(&mut self, group: usize, values: &[Value<'_>]) -> Result<(), LeftOut> {
        self.entry.clear();
        if self.logger.duplicates != Duplicates::Kept {
            state_codec::write(&mut self.entry, argument(values));
            // A duplicate changes nothing, so it skips the accounting.
            if let Some(Group::Open(open)) = self.groups.get(group)
                && self.logger.is_duplicate(open, &self.entry)
            {
                return Ok(());
            }
        }
        let mut entry = std::mem::take(&mut self.entry);
        let added = self.update(group, |logger, open| {
            let key_bytes = entry.len();
            if logger.duplicates != Duplicates::SkippedAndCounted {
                values.iter().skip(1).try_for_each(check_size)?;
                values.iter().for_each(|value| exact_codec::write(&mut entry, value));
            }
            let (key, row) = entry.split_at(key_bytes);
            logger.append(open, (key, if row == key { &[] } else { row }), values)
        });
        self.entry = entry;
        added
    }

    /// Adds the entries of a log to a group. The next row of the group reports an exceeded limit.
    fn merge<'e>(&mut self, group: usize, entries: impl Iterator<Item = Option<(&'e [u8], &'e [u8])>>) {
        let _ = self.update(group, |logger, open| logger.replay(open, entries).ok_or(LeftOut::All));
    }

    fn log_bytes(&self, group: usize) -> usize {
        match self.groups.get(group) {
            Some(Group::Open(open)) => open.log.bytes.len(),
            _ => 0,
        }
    }

    fn decode(&mut self, form: u8, mut stored: &[u8]) -> Option<Group<A::State>> {
        let mut open = Box::<Open<A::State>>::default();
        match (form, stored.as_chunks()) {
            (HASHES, (hashes, [])) if self.logger.duplicates == Duplicates::SkippedAndCounted => {
                let keys: Vec<_> = hashes.iter().copied().map(hash_key).collect();
                self.logger.replay(&mut open, keys.iter().map(|key| Some((&key[..], &[][..]))))?;
            }
            (LOG, _) => {
                let mut check =
                    |bytes| check_restored_bytes(bytes).map_err(|error| self.shortage = Some(error)).ok();
                check(self.store.paged_bytes(stored)?)?;
                open.log = self.store.restore_log(stored)?;
                self.logger.rebuild(&mut open, check)?;
            }
            (FINISHED_INTEGER, _) => return Some(Group::Finished(Value::Integer(signed(&mut stored)?))),
            (FINISHED, _) => return Some(Group::Finished(exact_codec::read(&mut stored)?.into_owned())),
            (EXCEEDED, _) => return Some(Group::Exceeded),
            _ => return None,
        }
        Some(Group::Open(open))
    }
}

impl<A: Accumulator> Column for Paged<A> {
    fn begin(&mut self, group: usize) {
        if self.replace(group, Group::Empty).is_none() {
            self.groups.resize_with(group + 1, Group::default);
        }
    }

    fn add(
        &mut self,
        values: (&Evaluated<'_>, usize),
        rows: Range<usize>,
        groups: &[u32],
        failed: &mut dyn FnMut(usize, Fault),
    ) {
        self.inputs.each(values, (rows, groups), failed, |group, values| self.add_values(group, values));
    }

    fn add_row(&mut self, group: usize, inputs: &[Value<'_>]) -> Result<(), Fault> {
        let Some(values) = self.inputs.accepted(inputs) else { return Ok(()) };
        self.add_values(group, values).map_err(LeftOut::message)
    }

    fn join(&mut self, group: usize, other: usize) {
        let (log, has_hashes) = match self.groups.get(other) {
            Some(Group::Open(open)) => (open.log.bytes.clone(), open.has_hashes),
            Some(Group::Exceeded) => return drop(self.replace(group, Group::Exceeded)),
            _ => return,
        };
        if has_hashes
            && let Some(Group::Open(_)) = self.groups.get(group)
            && let Some(Group::Open(own)) = self.replace(group, Group::Empty)
        {
            // A value is recognised by its hash, but not the reverse, so all hashes must come first.
            let both = || entries(&own.log.bytes).chain(entries(&log));
            self.merge(group, both().filter(|entry| matches!(entry, Some(([HASH_TAG, ..], _)))));
            self.merge(group, both());
        } else {
            self.merge(group, entries(&log));
        }
    }

    fn absorb(&mut self, group: usize, other: usize) {
        if group < self.groups.len() && self.log_bytes(other) > self.log_bytes(group) {
            self.groups.swap(group, other);
            self.filled.insert(group);
        }
        self.join(group, other);
        self.begin(other);
    }

    fn value(&self, group: usize) -> Value<'_> {
        match self.groups.get(group) {
            Some(Group::Empty) => self.logger.accumulator.value(&self.empty),
            Some(Group::Open(open)) => self.logger.accumulator.value(&open.state),
            Some(Group::Finished(value)) => value.borrowed(),
            Some(Group::Exceeded) | None => Value::Null,
        }
    }

    fn finish(&mut self, group: usize) {
        if let Some(Group::Open(_)) = self.groups.get(group) {
            self.replace(group, Group::Finished(self.value(group).into_owned()));
        }
    }

    fn write(&self, group: usize, out: &mut Vec<u8>) {
        match self.groups.get(group) {
            Some(Group::Open(open)) if !open.log.bytes.is_empty() => {
                out.push(LOG);
                open.log.write_reference(out);
            }
            Some(Group::Finished(Value::Integer(number))) => {
                out.push(FINISHED_INTEGER);
                write_signed(out, *number);
            }
            Some(Group::Finished(value)) => {
                out.push(FINISHED);
                exact_codec::write(out, value);
            }
            Some(Group::Exceeded) => out.push(EXCEEDED),
            Some(Group::Empty | Group::Open(_)) | None => {}
        }
    }

    fn read(&mut self, group: usize, stored: &[u8]) -> Option<()> {
        let (form, stored) = stored.split_first()?;
        let state = self.decode(*form, stored)?;
        self.replace(group, state).map(drop)
    }

    fn take_shortage(&mut self) -> Option<SqlError> {
        self.shortage.take()
    }

    fn take_pages(&mut self, each: &mut PageChanges<'_>) {
        self.store.take_deletions(each);
        let mut filled: Vec<usize> = std::mem::take(&mut self.filled).into_iter().collect();
        // Log ids must not depend on the order of a hash table.
        filled.sort_unstable();
        for group in filled {
            if let Some(Group::Open(open)) = self.groups.get_mut(group) {
                self.store.store(&mut open.log, each);
            }
        }
    }

    fn pages(&self, each: &mut dyn FnMut(&[u8], &[u8])) {
        for group in &self.groups {
            if let Group::Open(open) = group {
                open.log.visit_pages(0, &mut *each);
            }
        }
    }

    fn restore_page(&mut self, key: &[u8], page: &[u8]) -> Option<()> {
        self.store.restore_page(key, page)
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes + self.store.held_bytes() + self.groups.len() * size_of::<Group<A::State>>()
    }
}
