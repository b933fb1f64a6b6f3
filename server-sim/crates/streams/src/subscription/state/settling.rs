//! Settles records: by acknowledgement, as dead letters, or because they are no longer stored.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::key_order::KeyRule;
use crate::subscription::part::Part;
use crate::subscription::record_state::{RecordState, Stage};
use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::id_runs::{self, Run};
use std::ops::Range;

/// The origin of acknowledgements.
#[derive(Debug, Clone, Copy)]
pub(in crate::subscription) struct Sender {
    /// Whether it knows the subscription's incarnation.
    pub(in crate::subscription) is_informed: bool,
    /// Its call, if it has a lease.
    pub(in crate::subscription) with_lease: Option<ConsumerId>,
    /// Whether they are for the records of an earlier call with a record limit.
    pub(in crate::subscription) follows_fetch: bool,
}

impl State {
    /// Acknowledges records, and returns true if any were in the window. Unknown and duplicate ids are ignored.
    ///
    /// If the sender is informed, acknowledgements of undelivered records are kept, and applied when delivery reaches
    /// them.
    pub(in crate::subscription) fn ack(&mut self, ids: &[RecordId], sender: Sender) -> bool {
        let fenced = sender.with_lease.filter(|id| self.is_fenced(*id));
        if fenced.is_some_and(|id| !self.accepts_outcomes(id) || !self.consumers.contains_key(&id)) {
            return false;
        }
        let keeps_key_order = fenced.is_some_and(|id| self.keeps_key_order(id));
        let may_be_early = sender.is_informed && (fenced.is_none() || keeps_key_order);
        let mut changed = 0;
        for runs in id_runs::runs(ids).chunk_by(|one, next| one.shard_id == next.shard_id) {
            let Some(id) = runs.first().map(|run| run.shard_id) else { continue };
            for &run in runs {
                changed += if (keeps_key_order || sender.follows_fetch) && self.has_key_runs(id) {
                    self.ack_in_turn(run, fenced)
                } else {
                    self.change_run(run, |state, current| match fenced {
                        Some(sender) if !state.may_settle(sender, run, current) => Change::Keep,
                        _ => Change::Settle,
                    })
                };
                let Some(shard) = self.shards.get_mut(&id).filter(|_| may_be_early) else {
                    continue;
                };
                shard.window.schedule.ack(run.batch_id, run.first..run.last.saturating_add(1));
                let Part { lsn, first } = shard.first_new();
                if run.batch_id >= lsn {
                    let from = if run.batch_id == lsn { first.max(run.first) } else { run.first };
                    (from..=run.last).for_each(|index| self.early.note(id, run.batch_id, index));
                }
            }
            self.note(id);
        }
        changed > 0
    }

    /// Returns whether a shard knows the keys of its records, and several of one key can be on their way.
    fn has_key_runs(&self, id: ShardId) -> bool {
        let Some(shard) = self.shards.get(&id).filter(|shard| shard.unkeyed.is_none()) else { return false };
        shard.window.key_order().is_some_and(|order| order.rule != KeyRule::Single)
    }

    /// Acknowledges records as far as no earlier record of their keys has run or will run after them. Returns the
    /// number of changed records.
    ///
    /// A consumer with a lease sends the acknowledgements of the records that it holds in the order of their keys.
    fn ack_in_turn(&mut self, run: Run, with_lease: Option<ConsumerId>) -> u64 {
        let mut changed = 0;
        if let Some(sender) = with_lease {
            changed += self.change_run(run, |state, current| {
                let settles = current.stage.is_held() && state.may_settle(sender, run, current);
                if settles { Change::Settle } else { Change::Keep }
            });
        }
        let Some(shard) = self.shards.get_mut(&run.shard_id) else { return changed };
        let has_successor =
            with_lease.is_some() && shard.last_receiver.is_some_and(|last| Some(last) != with_lease);
        let parts = shard.window.among(run.batch_id, run.first..run.last.saturating_add(1));
        let parts = parts.filter(|(_, state)| with_lease.is_none() || !state.stage.is_held());
        for first in parts.flat_map(|(indexes, _)| indexes).collect::<Vec<_>>() {
            let record = Part { lsn: run.batch_id, first };
            let has_key = shard.window.key_order().is_some_and(|order| order.key_of(record).is_some());
            if !has_key || !has_successor {
                changed += shard.window.ack_in_turn(record);
            }
        }
        self.account(run.shard_id);
        changed
    }

    /// Returns whether a [fenced](State::is_fenced) consumer may settle records.
    ///
    /// A late outcome must not release the next record of a key while another consumer has this one, or while an
    /// earlier one is going to run again.
    pub(super) fn may_settle(&self, sender: ConsumerId, run: Run, state: RecordState) -> bool {
        match state.stage {
            Stage::Blocked => self.is_unkeyed(run, state),
            Stage::Sent | Stage::Started => {
                state.holder == sender || state.deliveries <= 1 || !self.leases.is_running(state.holder)
            }
            Stage::Waiting | Stage::Delayed | Stage::Rejected => true,
        }
    }

    /// Returns whether restored records are blocked only because their keys have not been read yet.
    pub(super) fn is_unkeyed(&self, run: Run, state: RecordState) -> bool {
        self.shards
            .get(&run.shard_id)
            .and_then(|shard| shard.unkeyed)
            .is_some_and(|first| run.batch_id >= first || state.was_scheduled)
    }

    /// Applies a consumer's statement about records, and returns the number that changed. Call [`State::note`]
    /// afterwards.
    pub(super) fn change_run(&mut self, run: Run, change: impl Fn(&State, RecordState) -> Change) -> u64 {
        let id = run.shard_id;
        let lsn = run.batch_id;
        let mut rest = run.first..run.last.saturating_add(1);
        let mut changed = 0;
        while let Some(window) = self.shards.get(&id).map(|shard| &shard.window)
            && let Some((indexes, state)) = { window.among(lsn, rest.clone()).next() }
        {
            rest.start = indexes.end;
            // Without memory for more parts, the ack timeout applies instead.
            if !self.memory.has_room_to_split() && window.continues_before(lsn, indexes.start) {
                continue;
            }
            let change = change(self, state);
            changed +=
                self.shards.get_mut(&id).map_or(0, |shard| shard.window.change(lsn, indexes, |_, _| change));
        }
        self.account(id);
        changed
    }

    /// Settles records that were dead-lettered or can no longer be read, except those that a consumer holds. Returns
    /// their number.
    pub(in crate::subscription) fn gone(&mut self, id: ShardId, lsn: Lsn, indexes: Range<u32>) -> u64 {
        self.must_save = true;
        self.change_window(id, |window| {
            window.change(
                lsn,
                indexes,
                |_, state| if state.stage.is_held() { Change::Keep } else { Change::Settle },
            )
        })
    }

    /// Settles the records before the batch `first`, which are no longer stored. If there were any, returns how many
    /// of them no application had.
    ///
    /// Records that a consumer may yet start stay. So do running ones under strict order, which still block their keys.
    pub(in crate::subscription) fn trim(&mut self, id: ShardId, first: Lsn) -> Option<u64> {
        let shard = self.shards.get_mut(&id).filter(|shard| shard.window.committed() < first)?;
        let scheduled = shard.window.schedule.trim(first);
        if scheduled > 0 {
            shard.window.note_history(shard.window.position());
        }
        if shard.upcoming().is_some_and(|next| next.lsn < first) {
            self.ahead_bytes -= shard.ahead_bytes();
            shard.drop_ahead();
        }
        let next = shard.upcoming().map_or(shard.first_new().lsn, |next| next.lsn);
        let skipped = if next < first { self.pass_over(id, next) } else { 0 };
        let is_strict = self.queue.strict_order;
        let [unread, started] = [false, true].map(|started| {
            let selects = |state: RecordState| match started {
                false => !state.stage.is_held(),
                true => state.stage == Stage::Started && !is_strict,
            };
            self.change_window(id, |window| window.change_all(first, selects, |_| Change::Settle))
        });
        let unread = unread + scheduled + u64::from(skipped);
        (unread + started > 0).then_some(unread)
    }
}
