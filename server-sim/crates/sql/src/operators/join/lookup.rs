//! Joins each row of an append-only input with the current rows of an updating input.

use super::action::{LOOKUP, LOOKUP_WITHOUT_KEY};
use super::condition::Condition;
use super::description;
use super::keys::KeyHasher;
use super::log::Log;
use super::probe::{Budget, Probe};
use super::reader::{Arrival, Reader};
use super::row::{Row, ordered};
use super::side_table::SideTable;
use super::stored::{PROGRESS, Progress, TABLE_ROW, restored};
use crate::logical::operator_plans::JoinPlan;
use crate::operators::flow::{Input, Origin};
use crate::operators::node::{CommitProgress, MAX_OUTPUT_BYTES, Node, Outcome};
use crate::state::state_codec::{signed, write_signed};
use hstream_query::engine::SqlError;

/// A step has at least this many rows, however many partners each has.
const MIN_STEP_ROWS: usize = 64;

/// A hash join whose results never change.
#[derive(Debug)]
pub(super) struct LookupJoin<T> {
    plan: JoinPlan,
    /// The append-only side.
    side: usize,
    hasher: KeyHasher,
    readers: [Reader; 2],
    condition: Condition,
    table: T,
    /// A buffer for the fields of a partner.
    partner: Vec<u8>,
    /// The rows that have not been joined yet, and the later changes of the table, which they must not see.
    pending: Log,
    /// In a query that follows a table: the rows that have arrived while the table had only a part of a commit.
    deferred: Option<Log>,
    commit: CommitProgress,
    /// The search that the last step has interrupted.
    probe: Option<Probe>,
    /// The watermark of the output.
    output: i64,
    progress: Progress,
}

impl<T: SideTable> LookupJoin<T> {
    pub(super) fn new(plan: JoinPlan, side: usize, awaits_commits: bool) -> Self {
        let hasher = KeyHasher::default();
        LookupJoin {
            side,
            readers: [0, 1].map(|side| Reader::new(&plan, side, &hasher)),
            table: T::new(1 - side, &hasher),
            partner: Vec::new(),
            hasher,
            condition: Condition::new(&plan),
            pending: Log::new(side, i64::MAX),
            deferred: awaits_commits.then(|| Log::new(1 - side, i64::MAX)),
            commit: CommitProgress::default(),
            probe: None,
            output: i64::MIN,
            progress: Progress::default(),
            plan,
        }
    }

    fn has_deferred_rows(&self) -> bool {
        self.deferred.as_ref().is_some_and(Log::has_pending)
    }

    /// Takes the changes of the table, and then the rows to look up.
    fn read(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<(), SqlError> {
        let side = self.side;
        let must_wait = self.is_busy();
        let take = |hash: u64, change: &Row<'_>| match must_wait {
            true => self.pending.push(hash, change),
            false => self.table.apply((hash, change), 0, &mut outcome.changes),
        };
        self.readers[1 - side].read_changes((&inputs[1 - side], Origin::at(0)), &mut outcome.errors, take)?;
        let defers = self.commit.has_work_left[1 - side] || (self.commit.is_open && self.has_deferred_rows());
        if let Some(deferred) = self.deferred.as_mut().filter(|_| !defers) {
            while let Some((hash, row)) = deferred.get(deferred.head()) {
                self.pending.push(hash, &row);
                deferred.pop();
            }
        }
        let log = self.deferred.as_mut().filter(|_| defers).unwrap_or(&mut self.pending);
        self.readers[side].read(&inputs[side], &mut outcome.errors, |Arrival { row, hash, .. }, _| {
            let time = hash.map_or(LOOKUP_WITHOUT_KEY, |_| LOOKUP);
            log.push(hash.unwrap_or(0), &Row { time, ..row });
        })?;
        log.seal();
        self.pending.seal();
        Ok(())
    }

    /// Processes the first pending row. Returns `false` if the step ends before the row is complete.
    #[inline]
    fn process(&mut self, probe: &mut Probe, budget: &mut Budget, outcome: &mut Outcome) -> bool {
        let Some((hash, row)) = self.pending.get(self.pending.head()) else { return true };
        if !matches!(row.time, LOOKUP | LOOKUP_WITHOUT_KEY) {
            self.table.apply((hash, &row), 0, &mut outcome.changes);
            return true;
        }
        let kind = self.plan.kind;
        for (entry, slot) in self.table.partners(hash, probe.next).take_while(|_| row.time == LOOKUP) {
            if !budget.take(outcome.rows.bytes()) {
                probe.next = entry;
                return false;
            }
            let (partner, _) = self.table.row(slot, &mut self.partner);
            if probe.test(&self.condition, (&row, &partner), &mut outcome.errors) {
                if !kind.emits_pairs() {
                    break;
                }
                let (left, right) = ordered(self.side, &row, &partner);
                left.emit(right.fields, None, row.origin, &mut outcome.rows);
            }
        }
        if kind.emits_alone(self.side, probe.matches > 0) {
            row.emit(&[], None, row.origin, &mut outcome.rows);
        }
        true
    }

    fn restore_entry(&mut self, key: &[u8], state: &[u8]) -> Option<()> {
        match key {
            [PROGRESS] => {
                let rest = &mut self.progress.restore(state)?;
                self.pending.restore_position(rest)?;
                self.deferred.iter_mut().try_for_each(|log| log.restore_position(rest))?;
                self.table.restore_position(rest)?;
                (self.probe, self.output) = (Probe::read(rest)?, signed(rest)?);
                rest.is_empty().then_some(())
            }
            [TABLE_ROW, _, id @ ..] => self.table.restore(id, state, &self.hasher),
            [kind, side, number @ ..] => {
                let deferred = self.deferred.as_mut().filter(|_| usize::from(*side) != self.side);
                deferred.unwrap_or(&mut self.pending).restore(*kind, number, state, &self.hasher)
            }
            _ => None,
        }
    }
}

impl<T: SideTable> Node for LookupJoin<T> {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let side = self.side;
        let was_busy = self.is_busy();
        let before = outcome.changes.len();
        self.condition.refresh_now();
        self.read(inputs, outcome)?;

        let budget = &mut Budget::default();
        while self.pending.has_pending() {
            let mut probe = self.probe.take().unwrap_or(Probe::new(side));
            if !(budget.take(outcome.rows.bytes()) && self.process(&mut probe, budget, outcome)) {
                self.probe = Some(probe);
                break;
            }
            self.pending.pop();
        }
        if !self.is_busy() && !self.has_deferred_rows() {
            self.output = self.output.max(inputs[side].watermark);
        }

        self.table.save(&mut outcome.changes);
        self.pending.save(&mut outcome.changes);
        self.deferred.iter_mut().for_each(|log| log.save(&mut outcome.changes));
        if was_busy || outcome.changes.len() > before {
            self.progress.save(&mut outcome.changes, |out| {
                self.pending.write_position(out);
                self.deferred.iter().for_each(|log| log.write_position(out));
                self.table.write_position(out);
                Probe::write(self.probe, out);
                write_signed(out, self.output);
            });
        }
        Ok(self.output)
    }

    fn describe(&self) -> Vec<String> {
        description::lookup(&self.plan, self.side)
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        restored(self.restore_entry(key, state))
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.progress.part(part, each);
        self.pending.part(part, each);
        self.deferred.iter().for_each(|log| log.part(part, each));
        self.table.part(part, each);
    }

    fn observe_commit(&mut self, progress: CommitProgress) {
        self.commit = progress;
    }

    fn is_busy(&self) -> bool {
        self.pending.has_pending()
    }

    fn max_step_rows(&self) -> usize {
        (*MAX_OUTPUT_BYTES / self.table.bytes_per_key().max(1)).max(MIN_STEP_ROWS)
    }

    fn held_bytes(&self) -> usize {
        self.table.held_bytes()
            + self.pending.held_bytes()
            + self.deferred.as_ref().map_or(0, Log::held_bytes)
    }

    fn memory_advice(&self) -> String {
        format!("join fewer rows or columns of {}", self.plan.sides[1 - self.side].name)
    }
}
