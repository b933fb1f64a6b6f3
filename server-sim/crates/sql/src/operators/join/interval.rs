//! Joins two append-only inputs: within an interval, or in a finite query.
//!
//! A step appends its rows to the logs. Each pending row then probes the index of the other side, and enters its own
//! index. Rows expire only when none is pending.

use super::buffer::{Buffer, Expired};
use super::clock::{Clock, Time};
use super::condition::Condition;
use super::description;
use super::index::Index;
use super::keys::KeyHasher;
use super::log::Address;
use super::probe::{Budget, Probe};
use super::reader::{Arrival, Reader};
use super::row::ordered;
use super::stored::{PROGRESS, Progress, restored};
use crate::logical::operator_plans::{JoinKind, JoinPlan};
use crate::operators::flow::Input;
use crate::operators::node::{Mode, Node, Outcome};
use crate::state::changes::Changes;
use crate::state::state_codec::{signed, write_signed};
use crate::state::watermark::Watermark;
use hstream_query::engine::{ShardProgress, SqlError};

/// A symmetric hash join.
#[derive(Debug)]
pub(super) struct IntervalJoin {
    plan: JoinPlan,
    mode: Mode,
    hasher: KeyHasher,
    readers: [Reader; 2],
    condition: Condition,
    clock: Clock,
    buffers: [Buffer; 2],
    /// The search that the last step has interrupted.
    probe: Option<Probe>,
    /// The watermark of the output.
    output: i64,
    progress: Progress,
    has_started: bool,
    is_busy: bool,
    /// Scratch buffer for the partners to mark.
    matched: Vec<Address>,
}

impl IntervalJoin {
    pub(super) fn new(plan: JoinPlan, mode: Mode) -> IntervalJoin {
        let hasher = KeyHasher::default();
        let clock = Clock::new(&plan, mode);
        IntervalJoin {
            mode,
            readers: [0, 1].map(|side| Reader::new(&plan, side, &hasher)),
            hasher,
            condition: Condition::new(&plan),
            buffers: [0, 1].map(|side| Buffer::new(plan.kind, side, clock.max_span(side))),
            clock,
            probe: None,
            output: i64::MIN,
            progress: Progress::default(),
            has_started: false,
            is_busy: false,
            matched: Vec::new(),
            plan,
        }
    }

    /// Appends the rows of an input to its log.
    fn read(&mut self, side: usize, input: &Input<'_>, outcome: &mut Outcome) -> Result<(), SqlError> {
        let clock = &mut self.clock;
        let log = &mut self.buffers[side].log;
        let plan = &self.plan;
        self.readers[side].read(input, &mut outcome.errors, |Arrival { row, hash, has_time }, errors| {
            if has_time {
                clock.note(side, &row);
            }
            match hash.filter(|_| has_time) {
                Some(_) if clock.is_late(side, row.time) => {
                    errors.leave_out("late", row.origin.position, description::late(plan, side).into());
                }
                Some(hash) => log.push(hash, &row),
                None if plan.kind.emits_alone(side, false) => {
                    row.emit(&[], None, row.origin, &mut outcome.rows)
                }
                None => {}
            }
        })?;
        log.seal();
        Ok(())
    }

    /// Joins the pending rows of both sides in order of their own time. Returns whether none is left.
    fn join_pending(&mut self, budget: &mut Budget, outcome: &mut Outcome) -> bool {
        let head = |Buffer { log, .. }: &Buffer| log.get(log.head()).map(|(_, row)| row.origin.time_ms);
        let mut heads = self.buffers.each_ref().map(head);
        loop {
            let mut probe = match (self.probe.take(), heads) {
                (Some(probe), _) => probe,
                (None, [None, None]) => return true,
                (None, [Some(left), Some(right)]) => Probe::new(usize::from(right < left)),
                (None, [left, _]) => Probe::new(usize::from(left.is_none())),
            };
            if !(budget.take(outcome.rows.bytes()) && self.join_row(&mut probe, budget, outcome)) {
                self.probe = Some(probe);
                return false;
            }
            let buffer = &mut self.buffers[probe.side];
            buffer.advance();
            heads[probe.side] = head(buffer);
        }
    }

    /// Joins the first pending row of a side. Returns `false` if the step ends before the row is complete.
    #[inline]
    fn join_row(&mut self, probe: &mut Probe, budget: &mut Budget, outcome: &mut Outcome) -> bool {
        let side = probe.side;
        let kind = self.plan.kind;
        let [left, right] = &mut self.buffers;
        let (own, other) = ordered(side, left, right);
        let address = own.log.head();
        let Some((hash, row)) = own.log.get(address) else { return true };
        let (first, last) = self.clock.partners(side, row.time);
        let marks_partners = kind.tracks_matches(1 - side);
        let mut is_complete = true;
        for entry in other.index.entries(hash, probe.next.max((first, 0))).take_while(|entry| entry.0 <= last)
        {
            if !budget.take(outcome.rows.bytes()) {
                (probe.next, is_complete) = (entry, false);
                break;
            }
            let Some((_, partner)) = other.log.get(entry.1) else { continue };
            if !probe.test(&self.condition, (&row, &partner), &mut outcome.errors) {
                continue;
            }
            let (left, right) = ordered(side, &row, &partner);
            let origin = if left.origin.time_ms > right.origin.time_ms { left.origin } else { right.origin };
            if kind.emits_pairs() {
                left.emit(right.fields, None, origin, &mut outcome.rows);
            } else if kind.emits_alone(0, true) {
                left.emit(&[], None, origin, &mut outcome.rows);
            }
            if marks_partners {
                self.matched.push(entry.1);
            }
            if kind.stops_at_first_match(side) {
                break;
            }
        }
        self.matched.drain(..).for_each(|partner| other.mark(partner));
        if !is_complete {
            return false;
        }
        let has_match = probe.matches > 0;
        let is_last_chance = self.clock.has_expired(side, row.time) && !other.log.has_pending();
        if !(is_last_chance || has_match && kind.stops_at_first_match(side)) {
            own.index.insert(hash, (row.time, address));
        }
        if is_last_chance && !has_match && kind.emits_alone(side, false) {
            row.emit(&[], None, self.clock.unmatched_origin(side, &row, self.output), &mut outcome.rows);
        }
        if (has_match || is_last_chance) && kind.tracks_matches(side) {
            own.log.mark(address);
        }
        true
    }

    /// Removes the rows whose partners have all arrived. Returns whether none is left.
    fn expire(&mut self, side: usize, budget: &mut Budget, outcome: &mut Outcome) -> bool {
        let buffer = &mut self.buffers[side];
        if self.clock.has_ended(1 - side) {
            buffer.index = Index::default();
        }
        while buffer.next_expiry().is_some_and(|time| self.clock.has_expired(side, time)) {
            if !budget.take(outcome.rows.bytes()) {
                return false;
            }
            match buffer.expire() {
                Expired::Unmatched(row) => {
                    row.emit(
                        &[],
                        None,
                        self.clock.unmatched_origin(side, &row, self.output),
                        &mut outcome.rows,
                    );
                }
                Expired::Rows(rows) => budget.add(rows),
            }
        }
        true
    }

    /// Whether a stored row may become a result with its own, earlier time.
    fn holds_back_output(&self) -> bool {
        (0..2).any(|side| {
            self.clock.times[side] == Time::Unordered
                && self.plan.kind.emits_alone(side, false)
                && !self.buffers[side].log.is_empty()
        })
    }

    fn save(&mut self, has_moved: bool, changes: &mut Changes) {
        if self.mode == Mode::Finite {
            return self.buffers.iter_mut().for_each(|buffer| buffer.log.discard_changes());
        }
        let before = changes.len();
        self.buffers.iter_mut().for_each(|buffer| buffer.log.save(changes));
        if has_moved || changes.len() > before {
            self.progress.save(changes, |out| {
                self.buffers.iter().for_each(|buffer| buffer.log.write_position(out));
                Probe::write(self.probe, out);
                write_signed(out, self.output);
                self.clock.write(out);
            });
        }
    }

    fn restore_entry(&mut self, key: &[u8], state: &[u8]) -> Option<()> {
        match key {
            [PROGRESS] => {
                let rest = &mut self.progress.restore(state)?;
                self.buffers.iter_mut().try_for_each(|buffer| buffer.log.restore_position(rest))?;
                (self.probe, self.output) = (Probe::read(rest)?, signed(rest)?);
                self.clock.restore(rest)
            }
            [kind, side, number @ ..] => {
                self.buffers.get_mut(usize::from(*side))?.log.restore(*kind, number, state, &self.hasher)
            }
            _ => None,
        }
    }
}

impl Node for IntervalJoin {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        if !std::mem::replace(&mut self.has_started, true) {
            self.buffers.iter_mut().for_each(Buffer::rebuild);
        }
        self.condition.refresh_now();
        for (side, input) in inputs.iter().enumerate() {
            self.read(side, input, outcome)?;
        }
        self.clock.advance([inputs[0].watermark, inputs[1].watermark]);
        let has_moved = self.buffers.iter().any(|buffer| buffer.log.has_pending())
            || self.clock.uses_event_time() && inputs.iter().any(|input| !input.batches.is_empty());

        let budget = &mut Budget::default();
        self.is_busy =
            !(self.join_pending(budget, outcome) && (0..2).all(|side| self.expire(side, budget, outcome)));
        if !self.is_busy && !self.holds_back_output() {
            self.output = self.output.max(self.clock.lowest_input());
        }
        self.save(has_moved, &mut outcome.changes);
        Ok(self.output)
    }

    fn describe(&self) -> Vec<String> {
        description::interval(&self.plan, &self.clock)
    }

    fn restore(&mut self, key: &[u8], state: &[u8]) -> Result<bool, SqlError> {
        restored(self.restore_entry(key, state))
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        self.progress.part(part, each);
        self.buffers.iter().for_each(|buffer| buffer.log.part(part, each));
    }

    fn is_busy(&self) -> bool {
        self.is_busy
    }

    fn wait_ms(&self) -> Option<u64> {
        (0..2).filter_map(|side| self.clock.wait_ms(side, self.buffers[side].next_expiry()?)).min()
    }

    fn observe_shards(&mut self, shards: &[ShardProgress]) {
        self.clock.observe(shards);
    }

    fn event_watermark(&mut self) -> Option<&mut Watermark> {
        self.clock.watermark()
    }

    fn withheld_event_time(&self) -> Option<i64> {
        let may_be_alone =
            |side: &usize| self.clock.times[*side] == Time::Event && self.plan.kind.emits_alone(*side, false);
        // Pending rows have no timer yet.
        let oldest = |side: usize| {
            let buffer = &self.buffers[side];
            if buffer.log.has_pending() { Some(0) } else { buffer.next_expiry() }
        };
        (0..2).filter(may_be_alone).filter_map(oldest).min()
    }

    fn held_bytes(&self) -> usize {
        self.buffers.iter().map(Buffer::held_bytes).sum()
    }

    fn cross_product(&self) -> Option<[&str; 2]> {
        let JoinPlan { kind, sides, interval_ms, .. } = &self.plan;
        // A left join without a condition adds the value of a subquery.
        let pairs_all = *kind == JoinKind::Inner || (kind.emits_pairs() && self.plan.condition.is_some());
        (pairs_all && sides[0].keys.is_empty() && interval_ms.is_none())
            .then(|| [&*sides[0].name, &*sides[1].name])
    }

    fn memory_advice(&self) -> String {
        let advice = match self.clock.times {
            [Time::Unordered, _] => "filter the inputs of the join",
            [Time::Row, Time::Row] => "shorten the interval of the join",
            _ => "shorten the interval of the join, set a shorter GRACE or IDLE_TIMEOUT",
        };
        format!("{advice}, or select fewer columns")
    }
}
