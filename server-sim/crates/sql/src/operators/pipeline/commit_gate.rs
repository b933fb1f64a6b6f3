//! Holds changed results until the commit that causes them is complete.
//!
//! | key | state |
//! | --- | --- |
//! | 0 | empty; the first rows of the result have passed |
//! | 1 for a deletion or else 2, row id | the time, whether the row is settled, the length-prefixed old record, the new record |
//!
//! An empty record stands for no row.

use crate::operators::flow::{Input, Origin, Output};
use crate::operators::node::{CommitProgress, InterimRows, MAX_OUTPUT_BYTES, Node, Outcome};
use crate::operators::results::unreadable_state;
use crate::state::changes::Changes;
use crate::state::state_codec::{sized, write_sized};
use crate::values::record::key_and_fields;
use crate::values::struct_codec::{varint, write_varint};
use hashbrown::HashSet;
use hstream_query::engine::SqlError;
use hstream_query::part_of;
use std::collections::BTreeMap;

const STARTED: &[u8] = &[0];
/// Deletions leave first, because another row may take over their partition key.
const DELETION: u8 = 1;
const UPSERT: u8 = 2;
/// The memory of an entry besides its key and its state.
const ENTRY_BYTES: usize = 112;

/// The net change of one result.
#[derive(Debug, Clone, Copy)]
struct Change<'a> {
    origin: Origin,
    is_settled: bool,
    old: &'a [u8],
    new: &'a [u8],
}

impl Change<'_> {
    fn parse(mut state: &[u8]) -> Option<Change<'_>> {
        let origin = Origin::at(varint(&mut state)?.cast_signed());
        Some(Change { origin, is_settled: varint(&mut state)? == 1, old: sized(&mut state)?, new: state })
    }

    fn encode(self) -> Vec<u8> {
        let mut state = Vec::with_capacity(12 + self.old.len() + self.new.len());
        write_varint(&mut state, self.origin.time_ms);
        state.push(self.is_settled.into());
        write_sized(&mut state, self.old);
        state.extend_from_slice(self.new);
        state
    }

    fn emit(self, id: &[u8], rows: &mut Output) {
        if !self.old.is_empty() {
            let (key, fields) = key_and_fields(self.old);
            rows.push_old(id, key, |out| out.extend_from_slice(fields));
        }
        match key_and_fields(self.new) {
            _ if self.new.is_empty() => rows.delete(id),
            (key, fields) => rows.push(Some(id), self.origin, key, |out| out.extend_from_slice(fields)),
        }
        if self.is_settled {
            rows.settle(id);
        }
    }
}

/// It has state only while a commit takes several steps.
#[derive(Debug)]
pub(crate) struct CommitGate {
    of_input: InterimRows,
    has_old_rows: bool,
    /// Whether all rows so far belong to the first complete result, and so need not wait.
    is_initial: bool,
    progress: CommitProgress,
    /// The part and the state of each entry.
    held: BTreeMap<Vec<u8>, (u32, Vec<u8>)>,
    bytes: usize,
}

impl CommitGate {
    pub(crate) fn new(of_input: InterimRows, has_old_rows: bool) -> CommitGate {
        let progress = CommitProgress { is_open: true, ..CommitProgress::default() };
        CommitGate { of_input, has_old_rows, is_initial: true, progress, held: BTreeMap::new(), bytes: 0 }
    }

    fn must_wait(&self) -> bool {
        !self.is_initial && (self.progress.is_open || self.progress.has_work_left[0])
    }

    fn insert(&mut self, key: Vec<u8>, state: Vec<u8>) {
        self.bytes += ENTRY_BYTES + key.len() + state.len();
        let part = part_of(&key);
        self.held.insert(key, (part, state));
    }

    fn note_removed(&mut self, key: &[u8], state: &[u8], changes: &mut Changes) {
        self.bytes -= ENTRY_BYTES + key.len() + state.len();
        changes.remove(|out| out.extend_from_slice(key));
    }

    fn take(&mut self, id: &[u8], changes: &mut Changes) -> Option<Vec<u8>> {
        let mut key = [&[UPSERT], id].concat();
        let (_, state) = self.held.remove(&key).or_else(|| {
            key[0] = DELETION;
            self.held.remove(&key)
        })?;
        self.note_removed(&key, &state, changes);
        Some(state)
    }

    fn hold(&mut self, id: &[u8], change: Change<'_>, changes: &mut Changes) {
        let earlier = self.take(id, changes);
        let old = earlier.as_deref().and_then(Change::parse).map_or(change.old, |earlier| earlier.old);
        if self.has_old_rows && earlier.is_some() && old == change.new {
            return;
        }
        let key = [&[if change.new.is_empty() { DELETION } else { UPSERT }], id].concat();
        let state = Change { old, ..change }.encode();
        changes.set(|out| out.extend_from_slice(&key), |out| out.extend_from_slice(&state));
        self.insert(key, state);
    }
}

impl Node for CommitGate {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let input = &inputs[0];
        let Outcome { rows, changes, .. } = outcome;
        let has_final_rows = match self.of_input {
            InterimRows::Never | InterimRows::AfterBuild => true,
            InterimRows::AfterCopy => !self.progress.is_open,
            InterimRows::Always => false,
        };
        if self.is_initial && (self.progress.has_changes || !has_final_rows) {
            self.is_initial = false;
            changes.set(|out| out.extend_from_slice(STARTED), |_| ());
        }
        let passes = self.held.is_empty() && !self.must_wait();
        let old_records = input.old_records();
        let mut settled = input.settled.iter().collect::<HashSet<_>>();
        let deleted = input.deleted.iter().map(|id| (id, Origin::at(input.watermark), &[][..]));
        let upserts =
            input.ids.iter().zip(input.batches).map(|(id, row)| (id, Origin::of(row), &row.records[0][..]));
        for (id, origin, new) in deleted.chain(upserts) {
            let old = old_records.get(&id[..]).copied().unwrap_or_default();
            let change = Change { origin, is_settled: settled.remove(id), old, new };
            if passes { change.emit(id, rows) } else { self.hold(id, change, changes) }
        }
        for id in input.settled.iter().filter(|id| settled.contains(id)) {
            match self.take(id, changes).as_deref().and_then(Change::parse) {
                Some(change) => self.hold(id, Change { is_settled: true, ..change }, changes),
                None => rows.settle(id),
            }
        }
        while !self.must_wait()
            && rows.bytes() < *MAX_OUTPUT_BYTES
            && let Some((key, (_, state))) = self.held.pop_first()
        {
            self.note_removed(&key, &state, changes);
            Change::parse(&state).ok_or_else(unreadable_state)?.emit(&key[1..], rows);
        }
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        vec!["Holds the changed results until a commit of a table is complete.".to_owned()]
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        match key {
            STARTED => self.is_initial = false,
            [DELETION | UPSERT, ..] => self.insert(key.to_vec(), state.to_vec()),
            _ => return Err(unreadable_state()),
        }
        Ok(true)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        if !self.is_initial && part_of(STARTED) == part {
            each(STARTED, &[]);
        }
        self.held.iter().filter(|(_, (own, _))| *own == part).for_each(|(key, (_, state))| each(key, state));
    }

    fn observe_commit(&mut self, progress: CommitProgress) {
        self.progress = progress;
    }

    fn is_busy(&self) -> bool {
        !self.held.is_empty() && !self.must_wait()
    }

    fn passes_rows(&self) -> bool {
        true
    }

    fn emits_old_rows(&self) -> bool {
        self.has_old_rows
    }

    fn held_bytes(&self) -> usize {
        self.bytes
    }

    fn memory_advice(&self) -> String {
        "change fewer rows in one statement, or select fewer rows or columns".to_owned()
    }
}
