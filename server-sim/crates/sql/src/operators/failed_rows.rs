//! Tracks the failures that affect the current rows of a view.
//!
//! A failure of a row that can change ends with the row's next change. Any other failure lasts.
//!
//! | key | state |
//! | --- | --- |
//! | stage (2 bytes), [`Subject`], id | for each reason: the reason, the number of rows and the last message; then one text with their SQLSTATEs |
//!
//! Release 0.8 neither writes nor reads the SQLSTATEs.

use crate::operators::flow::Input;
use crate::operators::materialize::RowTable;
use crate::state::changes::Changes;
use crate::state::state_codec::{text, write_sized};
use crate::values::record::RecordPosition;
use crate::values::struct_codec::{varint, write_varint};
use hashbrown::HashMap;
use hstreamdb_proto::sql_error::{Fault, SqlState, released};
use std::collections::BTreeMap;

/// A message can quote a value of any size.
const MAX_MESSAGE_CHARS: usize = 400;

/// The row that an id belongs to.
#[derive(Debug, Clone, Copy)]
enum Subject {
    /// The failure lasts, and has no id.
    None,
    Result,
    Input(usize),
}

/// The way in which an operator names an input row that has failed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RowReference {
    /// Its index in the [current input](FailedRows::input).
    Index(usize),
    Position(RecordPosition),
    Unknown,
}

/// The rows that fail for one reason.
#[derive(Debug, Default)]
struct Tally {
    rows: u64,
    /// The entry whose message is shown.
    example: Option<u32>,
}

/// The failed rows of all stages of a pipeline.
#[derive(Debug, Default)]
pub(crate) struct FailedRows {
    entries: RowTable,
    tallies: BTreeMap<String, Tally>,
    stage: u16,
    /// The index of the input that the operator is reading.
    pub(crate) input: usize,
    /// The input, the row, the reason and the message of each failure in the current stage.
    reported: Vec<(usize, RowReference, &'static str, Fault)>,
    changes: Changes,
    key: Vec<u8>,
}

fn failures(mut state: &[u8]) -> impl Iterator<Item = (&str, u64, &str)> {
    std::iter::from_fn(move || Some((text(&mut state)?, varint(&mut state)?, text(&mut state)?)))
}

/// Like [`failures`], with the kind of each.
fn faults(mut state: &[u8]) -> Vec<(&str, u64, Fault)> {
    let all = failures(state);
    let mut codes = None;
    while let Some(first) = text(&mut state) {
        if varint(&mut state).and_then(|_| text(&mut state)).is_none() {
            codes = Some(first.split(','));
            break;
        }
    }
    let faults = all.map(|(reason, rows, why)| {
        let code = codes.as_mut().and_then(Iterator::next);
        (reason, rows, Fault::new(code.map_or_else(|| released::row_failure(why), SqlState::of_code), why))
    });
    faults.collect()
}

fn encoded(faults: &[(&str, u64, Fault)]) -> Vec<u8> {
    let mut out = Vec::new();
    for (reason, rows, why) in faults {
        write_sized(&mut out, reason.as_bytes());
        write_varint(&mut out, *rows);
        write_sized(&mut out, why.as_bytes());
    }
    let codes = Vec::from_iter(faults.iter().map(|(_, _, why)| why.state.map_or("", SqlState::code)));
    write_sized(&mut out, codes.join(",").as_bytes());
    out
}

impl FailedRows {
    /// Begins the step of a stage, and ends the failures of the input rows that change.
    pub(crate) fn begin_stage(&mut self, stage: usize, inputs: &[Input<'_>]) {
        (self.stage, self.input) = (stage as u16, 0);
        if self.tallies.is_empty() {
            return;
        }
        for (number, input) in inputs.iter().enumerate() {
            input.ids.iter().chain(input.deleted).for_each(|id| self.clear(Subject::Input(number), id));
        }
    }

    pub(crate) fn report(&mut self, row: RowReference, reason: &'static str, why: &Fault) {
        self.reported.push((self.input, row, reason, why.clone()));
    }

    /// Stores the reported failures under the ids of their rows.
    pub(crate) fn end_stage(&mut self, inputs: &[Input<'_>]) {
        let mut positions = HashMap::new();
        if self.reported.iter().any(|(_, row, ..)| matches!(row, RowReference::Position(_))) {
            for (number, input) in inputs.iter().enumerate() {
                let rows = input.batches.iter().zip(input.ids);
                positions.extend(rows.map(|(row, id)| ((row.shard, row.lsn, row.first), (number, id))));
            }
        }
        for (input, row, reason, why) in std::mem::take(&mut self.reported) {
            let found = match row {
                RowReference::Index(row) => {
                    inputs.get(input).and_then(|rows| rows.ids.get(row)).map(|id| (input, id))
                }
                RowReference::Position(position) => positions.get(&position).copied(),
                RowReference::Unknown => None,
            };
            match found {
                Some((input, id)) => self.add(Subject::Input(input), id, reason, &why),
                None => self.add(Subject::None, &[], reason, &why),
            }
        }
    }

    /// Ends the failures of a result of the current stage, such as a group.
    pub(crate) fn clear_result(&mut self, id: &[u8]) {
        self.clear(Subject::Result, id);
    }

    pub(crate) fn fail_result(&mut self, id: &[u8], reason: &str, why: &Fault) {
        self.add(Subject::Result, id, reason, why);
    }

    fn seek(&mut self, subject: Subject, id: &[u8]) -> Option<u32> {
        self.key.clear();
        self.key.extend(self.stage.to_be_bytes());
        self.key.push(match subject {
            Subject::None => 0,
            Subject::Result => 1,
            Subject::Input(number) => (number as u8).saturating_add(2),
        });
        self.key.extend_from_slice(id);
        self.entries.find(&self.key)
    }

    fn clear(&mut self, subject: Subject, id: &[u8]) {
        if !self.tallies.is_empty()
            && let Some(entry) = self.seek(subject, id)
        {
            self.remove(entry);
            self.changes.remove(|out| out.extend_from_slice(&self.key));
        }
    }

    fn add(&mut self, subject: Subject, id: &[u8], reason: &str, why: &Fault) {
        let entry = self.seek(subject, id);
        let mut all = entry.map(|entry| faults(self.entries.entry(entry).1)).unwrap_or_default();
        let earlier: u64 = all.extract_if(.., |one| one.0 == reason).map(|one| one.1).sum();
        let rows = if matches!(subject, Subject::None) { earlier + 1 } else { 1 };
        all.push((reason, rows, why.reworded(format!("{why:.MAX_MESSAGE_CHARS$}"))));
        let state = encoded(&all);
        entry.into_iter().for_each(|entry| self.remove(entry));
        let key = std::mem::take(&mut self.key);
        self.insert(&key, &state);
        self.changes.set(|out| out.extend_from_slice(&key), |out| out.extend_from_slice(&state));
        self.key = key;
    }

    /// Adds an entry in memory.
    pub(crate) fn insert(&mut self, key: &[u8], state: &[u8]) {
        let entry = self.entries.insert(key, state, ());
        for (reason, rows, _) in failures(state) {
            let tally = self.tallies.entry(reason.to_owned()).or_default();
            *tally = Tally { rows: tally.rows.saturating_add(rows), example: Some(entry) };
        }
    }

    fn remove(&mut self, entry: u32) {
        for (reason, rows, _) in failures(self.entries.entry(entry).1) {
            let Some(tally) = self.tallies.get_mut(reason) else { continue };
            tally.rows = tally.rows.saturating_sub(rows);
            tally.example.take_if(|example| *example == entry);
            if tally.rows == 0 {
                self.tallies.remove(reason);
            }
        }
        self.entries.remove(entry);
    }

    /// Ends a step, and returns its state changes.
    pub(crate) fn finish(&mut self) -> Changes {
        for (reason, tally) in self.tallies.iter_mut().filter(|(_, tally)| tally.example.is_none()) {
            let found = self.entries.entries().find(|(_, state)| failures(state).any(|one| one.0 == reason));
            tally.example = found.and_then(|(key, _)| self.entries.find(key));
        }
        std::mem::take(&mut self.changes)
    }

    /// Each reason, its number of rows, and the message for one of them.
    pub(crate) fn current(&self) -> Vec<(String, u64, Fault)> {
        let tallies = self.tallies.iter().map(|(reason, tally)| {
            let state = tally.example.map(|entry| self.entries.entry(entry).1).unwrap_or_default();
            let why =
                faults(state).into_iter().find(|one| one.0 == reason).map_or_else(|| "".into(), |one| one.2);
            (reason.clone(), tally.rows, why)
        });
        tallies.collect()
    }

    pub(crate) fn part(&self, part: u32) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.entries.part(part)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.entries.held_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_keeps_its_kinds_and_has_the_failures_that_release_0_8_reads() {
        let all =
            [("a", 2, SqlState::InvalidText.fault("x: division by zero")), ("b", 1, "y is too large".into())];
        let state = encoded(&all);
        assert_eq!(faults(&state), all);
        assert_eq!(
            Vec::from_iter(failures(&state)),
            [("a", 2, "x: division by zero"), ("b", 1, "y is too large")]
        );
        let released = faults(state.strip_suffix(b"\x0622P02,").unwrap());
        assert_eq!(
            [released[0].2.state, released[1].2.state],
            [SqlState::DivisionByZero, SqlState::OutOfRange].map(Some)
        );
    }
}
