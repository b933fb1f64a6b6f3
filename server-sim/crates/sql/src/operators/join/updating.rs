//! Joins two updating inputs, and keeps the results up to date.
//!
//! The changes of the inputs wait in logs. Each is compared with the table of the other side, and then enters its own
//! table.

use super::action::{DELETE, SET};
use super::condition::Condition;
use super::description;
use super::keys::KeyHasher;
use super::log::Log;
use super::net_changes::{Joined, NetChanges};
use super::probe::{Budget, ON_FAILED, Probe};
use super::reader::Reader;
use super::row::{Row, ordered};
use super::side_table::SideTable;
use super::stored::{PROGRESS, Progress, TABLE_ROW, restored};
use crate::logical::operator_plans::{JoinKind, JoinPlan};
use crate::operators::failed_rows::FailedRows;
use crate::operators::flow::{END, Input, Origin};
use crate::operators::node::{InterimRows, Node, Outcome};
use crate::operators::results::{Results, check_step_bytes};
use crate::state::state_codec::{signed, write_signed};
use hstream_query::PARTS;
use hstream_query::engine::SqlError;
use hstreamdb_proto::sql_error::Fault;

/// A symmetric hash join with retractions.
#[derive(Debug)]
pub(super) struct UpdatingJoin<T> {
    plan: JoinPlan,
    hasher: KeyHasher,
    readers: [Reader; 2],
    condition: Condition,
    tables: [T; 2],
    pending: [Log; 2],
    /// The search that the last step has interrupted.
    probe: Option<Probe>,
    /// The watermark of the output.
    output: i64,
    progress: Progress,
}

impl<T: SideTable> UpdatingJoin<T> {
    pub(super) fn new(plan: JoinPlan) -> Self {
        let hasher = KeyHasher::default();
        UpdatingJoin {
            readers: [0, 1].map(|side| Reader::new(&plan, side, &hasher)),
            tables: [0, 1].map(|side| T::new(side, &hasher)),
            hasher,
            condition: Condition::new(&plan),
            pending: [0, 1].map(|side| Log::new(side, i64::MAX)),
            probe: None,
            output: i64::MIN,
            progress: Progress::default(),
            plan,
        }
    }

    /// Appends the changes of an input to its log.
    fn read(&mut self, side: usize, input: &Input<'_>, outcome: &mut Outcome) -> Result<(), SqlError> {
        let log = &mut self.pending[side];
        let now = Origin::at(if input.watermark == END { self.output } else { input.watermark });
        self.readers[side]
            .read_changes((input, now), &mut outcome.errors, |hash, change| log.push(hash, change))?;
        log.seal();
        Ok(())
    }

    /// Compares the first pending change of a side with its partners. Returns `false` if the step ends before the last
    /// one.
    ///
    /// `counts` receives the partners whose number of matches changes.
    fn compare(&self, probe: &mut Probe, work: &mut Work<'_>, counts: &mut Vec<(usize, u64)>) -> bool {
        let side = probe.side;
        let kind = self.plan.kind;
        let own = &self.tables[side];
        let other = &self.tables[1 - side];
        let Some((hash, change)) = self.pending[side].get(self.pending[side].head()) else { return true };
        let old = own.find(change.id);
        let [old_fields, partner_fields] = &mut work.fields;
        let (old_row, old_matches) = old.map_or((Row::EMPTY, 0), |slot| own.row(slot, old_fields));
        let old_hash = old.and_then(|slot| own.key_hash(slot));
        let new_hash = (change.time == SET).then_some(hash);
        // A subquery often emits its row again without a change. Comparing it with every left row would change no
        // result.
        let is_repeat = old_hash.is_some()
            && old_hash == new_hash
            && (old_row.key, old_row.fields) == (change.key, change.fields);
        if is_repeat && side == 1 && !kind.tracks_matches(1) && (!kind.emits_pairs() || change.key.is_empty())
        {
            return true;
        }
        // A row that keeps its key needs one pass, and its results are never withdrawn in between.
        let passes = [old_hash.filter(|_| old_hash != new_hash), new_hash];
        for hash in passes.into_iter().skip(probe.is_second_pass.into()) {
            let first = probe.next;
            for (entry, slot) in hash.into_iter().flat_map(|hash| other.partners(hash, first)) {
                if !work.budget.take(work.net.bytes()) {
                    probe.next = entry;
                    return false;
                }
                let (partner, matches) = other.row(slot, partner_fields);
                let old_pair = ordered(side, &old_row, &partner);
                let pair = ordered(side, &change, &partner);
                let held = if hash == old_hash { self.condition.holds(old_pair) } else { Ok(false) };
                let holds = if hash == new_hash { self.condition.holds(pair) } else { Ok(false) };
                if let Some(failed) = work.failed.as_mut().filter(|_| held.is_err() || holds.is_err()) {
                    note_failure(failed, Joined::Pair(pair), holds.as_ref().err());
                }
                let was_match = held == Ok(true);
                let is_match = probe.count(holds, &change, work.errors);
                if kind.emits_pairs() {
                    let (before, after) = (Joined::Pair(old_pair), Joined::Pair(pair));
                    work.net.update(was_match.then_some(before), is_match.then_some(after), change.origin);
                }
                if was_match != is_match && kind.tracks_matches(1 - side) {
                    let after = if is_match { matches + 1 } else { matches.saturating_sub(1) };
                    let [existed, exists] =
                        [matches, after].map(|count| kind.emits_alone(1 - side, count > 0));
                    if existed != exists {
                        let alone = Joined::Alone(1 - side, &partner);
                        work.net.update(existed.then_some(alone), exists.then_some(alone), change.origin);
                    }
                    counts.push((slot, after));
                }
            }
            (probe.is_second_pass, probe.next) = (true, Probe::FIRST_ENTRY);
        }
        let existed = old.is_some() && kind.emits_alone(side, old_matches > 0);
        let exists = change.time != DELETE && kind.emits_alone(side, probe.matches > 0);
        let (before, after) = (Joined::Alone(side, &old_row), Joined::Alone(side, &change));
        work.net.update(existed.then_some(before), exists.then_some(after), change.origin);
        true
    }

    /// Applies the pending changes, until the step ends.
    fn apply_pending(&mut self, outcome: &mut Outcome) {
        let mut work = Work {
            budget: Budget::default(),
            net: NetChanges::for_output(&outcome.rows),
            failed: outcome.errors.failed.take(),
            errors: &mut outcome.errors,
            fields: Default::default(),
        };
        let mut counts = Vec::new();
        while let Some(side) = self.pending.iter().position(Log::has_pending) {
            let mut probe = self.probe.take().unwrap_or(Probe::new(side));
            let side = probe.side;
            let is_complete =
                work.budget.take(work.net.bytes()) && self.compare(&mut probe, &mut work, &mut counts);
            counts.drain(..).for_each(|(slot, matches)| self.tables[1 - side].set_matches(slot, matches));
            if !is_complete {
                self.probe = Some(probe);
                break;
            }
            if let Some((hash, change)) = self.pending[side].get(self.pending[side].head()) {
                let matches = if self.plan.kind.tracks_matches(side) { probe.matches } else { 0 };
                self.tables[side].apply((hash, &change), matches, &mut outcome.changes);
            }
            self.pending[side].pop();
        }
        work.net.emit(&mut outcome.rows);
        work.errors.failed = work.failed;
    }

    fn restore_entry(&mut self, key: &[u8], state: &[u8]) -> Option<()> {
        match *key {
            [PROGRESS] => {
                let rest = &mut self.progress.restore(state)?;
                self.pending.iter_mut().try_for_each(|log| log.restore_position(rest))?;
                self.tables.iter_mut().try_for_each(|table| table.restore_position(rest))?;
                (self.probe, self.output) = (Probe::read(rest)?, signed(rest)?);
                rest.is_empty().then_some(())
            }
            [TABLE_ROW, side, ref id @ ..] => {
                self.tables.get_mut(usize::from(side))?.restore(id, state, &self.hasher)
            }
            [kind, side, ref number @ ..] => {
                self.pending.get_mut(usize::from(side))?.restore(kind, number, state, &self.hasher)
            }
            _ => None,
        }
    }
}

/// The outcome of a step so far.
struct Work<'a> {
    budget: Budget,
    net: NetChanges,
    errors: &'a mut Results,
    /// It is taken out of `errors`, because a failure of the condition belongs to a pair and not to one row.
    failed: Option<Box<FailedRows>>,
    /// Buffers for the fields of a replaced row and of a partner.
    fields: [Vec<u8>; 2],
}

/// Sets or ends the failure of the condition for a pair.
#[cold]
fn note_failure(failed: &mut FailedRows, pair: Joined<'_>, why: Option<&Fault>) {
    let mut id = Vec::new();
    pair.write_id(&mut id);
    match why {
        Some(why) => failed.fail_result(&id, ON_FAILED, why),
        None => failed.clear_result(&id),
    }
}

impl<T: SideTable> Node for UpdatingJoin<T> {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let was_busy = self.is_busy();
        let before = outcome.changes.len();
        for (side, input) in inputs.iter().enumerate() {
            self.read(side, input, outcome)?;
        }
        self.apply_pending(outcome);
        if !self.is_busy() {
            self.output = self.output.max(inputs[0].watermark.min(inputs[1].watermark));
        }

        let changes = &mut outcome.changes;
        self.tables.iter_mut().for_each(|table| table.save(changes));
        self.pending.iter_mut().for_each(|log| log.save(changes));
        if was_busy || changes.len() > before {
            self.progress.save(changes, |out| {
                self.pending.iter().for_each(|log| log.write_position(out));
                self.tables.iter().for_each(|table| table.write_position(out));
                Probe::write(self.probe, out);
                write_signed(out, self.output);
            });
        }
        Ok(self.output)
    }

    fn describe(&self) -> Vec<String> {
        description::updating(&self.plan)
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        restored(self.restore_entry(key, state))
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.progress.part(part, each);
        self.pending.iter().for_each(|log| log.part(part, each));
        self.tables.iter().for_each(|table| table.part(part, each));
    }

    /// The slot of a row decides its part here, so no change may come between the calls.
    fn emit_current(&self, part: u32, time_ms: i64, outcome: &mut Outcome) -> Result<(), SqlError> {
        let kind = self.plan.kind;
        let origin = Origin::at(time_ms);
        let mut net = NetChanges::default();
        let mut fields = Vec::new();
        let mut partner_fields = Vec::new();
        for (side, own) in self.tables.iter().enumerate() {
            for slot in own.slots().filter(|slot| slot % PARTS as usize == part as usize) {
                let (row, matches) = own.row(slot, &mut fields);
                net.update(
                    None,
                    kind.emits_alone(side, matches > 0).then_some(Joined::Alone(side, &row)),
                    origin,
                );
                let Some(hash) = own.key_hash(slot).filter(|_| side == 0 && kind.emits_pairs()) else {
                    continue;
                };
                for (_, slot) in self.tables[1].partners(hash, Probe::FIRST_ENTRY) {
                    let pair = (&row, &self.tables[1].row(slot, &mut partner_fields).0);
                    net.update(
                        None,
                        (self.condition.holds(pair) == Ok(true)).then_some(Joined::Pair(pair)),
                        origin,
                    );
                    check_step_bytes(net.bytes())?;
                }
            }
        }
        net.emit(&mut outcome.rows);
        Ok(())
    }

    fn emits_old_rows(&self) -> bool {
        true
    }

    fn interim_rows(&self, of_inputs: InterimRows) -> InterimRows {
        // Further rows withdraw no result of these joins.
        let only_grows = matches!(self.plan.kind, JoinKind::Inner | JoinKind::Semi);
        of_inputs.max(if only_grows { InterimRows::AfterBuild } else { InterimRows::Always })
    }

    fn is_busy(&self) -> bool {
        self.pending.iter().any(Log::has_pending)
    }

    fn held_bytes(&self) -> usize {
        self.tables.iter().map(T::held_bytes).chain(self.pending.iter().map(Log::held_bytes)).sum()
    }

    fn memory_advice(&self) -> String {
        format!("join fewer rows or columns of {} and {}", self.plan.sides[0].name, self.plan.sides[1].name)
    }
}
