//! The states that a destination was sent, and how far its echoes confirm them.
//!
//! Every state has a number of ours inside `stream_state`, the only part that every destination passes back whole. An echo
//! confirms the records before its state, so also those of all earlier states: destinations may echo late, twice, out of order
//! or only the last one. Offsets follow echoes and nothing else, and never go back.

use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::RecordId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use tokio::time::Instant;

/// How far a shard was delivered: every record up to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ShardOffset {
    /// The batch of the record.
    pub lsn: Lsn,
    /// The record's place in it.
    pub index: u32,
    /// It is the last one of its batch.
    pub whole: bool,
    /// The highest append time up to here; 0 if it was not kept. What comes later is ordered behind it, also if its own time is lower
    /// because a clock had been ahead.
    #[serde(default)]
    pub latest_ms: u64,
}

impl ShardOffset {
    /// Where reading goes on: at this batch, without so many records of it.
    pub fn next(self) -> (Lsn, u32) {
        if self.whole { (self.lsn.saturating_add(1), 0) } else { (self.lsn, self.index.saturating_add(1)) }
    }

    /// The record as clients name it.
    pub fn record(self, shard_id: ShardId) -> RecordId {
        RecordId { shard_id, batch_id: self.lsn, batch_index: self.index }
    }
}

/// How far a stream was delivered, by shard.
pub(super) type Offsets = BTreeMap<ShardId, ShardOffset>;

/// What a state of ours is known by when it comes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StateId {
    /// The run of the connector that sent it.
    pub run: u32,
    /// Its number among the states of that run, from 1 on.
    pub state: u64,
}

/// An echo of a state that was never sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NeverSent;

/// Records and their bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Amount {
    pub records: u64,
    pub bytes: u64,
}

impl Amount {
    pub fn add(&mut self, more: Amount) {
        self.records += more.records;
        self.bytes += more.bytes;
    }

    fn remove(&mut self, some: Amount) {
        self.records = self.records.saturating_sub(some.records);
        self.bytes = self.bytes.saturating_sub(some.bytes);
    }
}

/// What was delivered of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShardProgress {
    /// Up to here.
    pub to: ShardOffset,
    pub amount: Amount,
}

/// The same, by shard.
pub(super) type StreamProgress = BTreeMap<ShardId, ShardProgress>;

/// Adds what was delivered later.
pub(super) fn add(movement: &mut StreamProgress, shard: ShardId, later: ShardProgress) {
    let moved = movement.entry(shard).or_insert(ShardProgress { to: later.to, amount: Amount::default() });
    moved.to = moved.to.max(later.to);
    moved.amount.add(later.amount);
}

/// A state that has not come back.
#[derive(Debug)]
struct Sent {
    state: u64,
    at: Instant,
    moved: StreamProgress,
}

/// The states of one run and what came back of them.
#[derive(Debug)]
pub(super) struct PendingStates {
    run: u32,
    newest: u64,
    /// In the order in which they were sent.
    open: VecDeque<Sent>,
    /// What the open ones cover.
    unconfirmed: Amount,
    offsets: Offsets,
    /// What was confirmed and is not saved.
    unsaved: StreamProgress,
}

impl PendingStates {
    /// Nothing was sent yet; earlier runs came as far as `offsets`.
    pub fn new(run: u32, offsets: Offsets) -> Self {
        PendingStates {
            run,
            newest: 0,
            open: VecDeque::new(),
            unconfirmed: Amount::default(),
            offsets,
            unsaved: StreamProgress::new(),
        }
    }

    /// Notes a state before it is sent; it covers what was delivered since the one before.
    pub fn send(&mut self, moved: StreamProgress) -> StateId {
        self.newest += 1;
        moved.values().for_each(|moved| self.unconfirmed.add(moved.amount));
        self.open.push_back(Sent { state: self.newest, at: Instant::now(), moved });
        StateId { run: self.run, state: self.newest }
    }

    /// Takes an echo; false if it confirms nothing that was not confirmed before.
    ///
    /// # Errors
    /// [`NeverSent`]; nothing has changed then.
    pub fn echo(&mut self, mark: StateId) -> Result<bool, NeverSent> {
        if mark.run > self.run || (mark.run == self.run && mark.state > self.newest) || mark.state == 0 {
            return Err(NeverSent);
        }
        let mut news = false;
        while mark.run == self.run && self.open.front().is_some_and(|sent| sent.state <= mark.state) {
            let Some(sent) = self.open.pop_front() else { break };
            for (shard, moved) in sent.moved {
                self.unconfirmed.remove(moved.amount);
                let offset = self.offsets.entry(shard).or_insert(moved.to);
                *offset = moved.to.max(*offset);
                add(&mut self.unsaved, shard, moved);
            }
            news = true;
        }
        Ok(news)
    }

    /// Forgets the states of a destination that has ended: what they cover is sent again.
    pub fn forget_open(&mut self) {
        self.open.clear();
        self.unconfirmed = Amount::default();
    }

    /// States that have not come back.
    pub fn open(&self) -> usize {
        self.open.len()
    }

    /// When the oldest of them was sent.
    pub fn oldest(&self) -> Option<Instant> {
        self.open.front().map(|sent| sent.at)
    }

    /// What these states cover.
    pub fn unconfirmed(&self) -> Amount {
        self.unconfirmed
    }

    /// How far the destination has confirmed.
    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// What was confirmed since the last call, for the one who saves [`PendingStates::offsets`].
    pub fn take_unsaved(&mut self) -> StreamProgress {
        std::mem::take(&mut self.unsaved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn moved(shard: ShardId, lsn: Lsn, records: u64) -> StreamProgress {
        let to = ShardOffset { lsn, index: 0, whole: true, latest_ms: 0 };
        [(shard, ShardProgress { to, amount: Amount { records, bytes: 10 * records } })].into()
    }

    /// Each state of a script moves one of three shards by some batches of one record; each echo names a state by its distance
    /// from the newest one, which may be one that was never sent.
    #[derive(Debug, Clone, Copy)]
    enum Step {
        Send(ShardId, u64),
        Echo(i64),
        /// The destination ended.
        Forget,
        Save,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..3u64, 1..4u64).prop_map(|(shard, by)| Step::Send(shard, by)),
            4 => (-1..12i64).prop_map(Step::Echo),
            1 => Just(Step::Forget),
            1 => Just(Step::Save),
        ]
    }

    proptest! {
        #[test]
        fn offsets_are_those_of_the_newest_state_that_came_back(
            steps in proptest::collection::vec(step(), 0..200),
        ) {
            let mut pending_states = PendingStates::new(7, Offsets::new());
            let mut sent: BTreeMap<ShardId, Lsn> = BTreeMap::new();
            // What was sent up to each state of the destination that runs, and what came back.
            let mut states: BTreeMap<u64, BTreeMap<ShardId, Lsn>> = BTreeMap::new();
            let mut confirmed: BTreeMap<ShardId, Lsn> = BTreeMap::new();
            let mut saved: BTreeMap<ShardId, u64> = BTreeMap::new();
            let mut newest = 0;
            for step in steps {
                match step {
                    Step::Send(shard, by) => {
                        let to = sent.entry(shard).or_default();
                        *to += by;
                        newest = pending_states.send(moved(shard, *to, by)).state;
                        states.insert(newest, sent.clone());
                    }
                    Step::Echo(back) => {
                        let state = newest.saturating_add_signed(-back);
                        let answer = pending_states.echo(StateId { run: 7, state });
                        let known = (1..=newest).contains(&state);
                        prop_assert_eq!(answer.is_err(), !known, "state {} of {}", state, newest);
                        prop_assert_eq!(answer == Ok(true), states.contains_key(&state));
                        if let Some(reached) = states.get(&state) {
                            confirmed = reached.clone();
                            states.retain(|other, _| *other > state);
                        }
                    }
                    Step::Forget => {
                        pending_states.forget_open();
                        states.clear();
                        sent = confirmed.clone();
                    }
                    Step::Save => {
                        for (shard, moved) in pending_states.take_unsaved() {
                            *saved.entry(shard).or_default() += moved.amount.records;
                            prop_assert_eq!(moved.to.lsn, confirmed[&shard]);
                        }
                        prop_assert_eq!(&saved, &confirmed, "each record counts once");
                    }
                }
                let offsets = pending_states.offsets().iter().map(|(shard, reached)| (*shard, reached.lsn));
                prop_assert_eq!(&offsets.collect::<BTreeMap<_, _>>(), &confirmed);
                prop_assert_eq!(pending_states.open(), states.len());
                let open = sent.values().sum::<u64>() - confirmed.values().sum::<u64>();
                prop_assert_eq!(pending_states.unconfirmed(), Amount { records: open, bytes: 10 * open });
            }
        }
    }

    #[test]
    fn echoes_of_earlier_runs_move_nothing_and_those_of_later_ones_are_refused() {
        let mut pending_states = PendingStates::new(7, Offsets::new());
        pending_states.send(moved(1, 5, 5));
        assert_eq!(pending_states.echo(StateId { run: 6, state: 900 }), Ok(false));
        assert_eq!(pending_states.echo(StateId { run: 8, state: 1 }), Err(NeverSent));
        assert_eq!(pending_states.echo(StateId { run: 7, state: 0 }), Err(NeverSent));
        assert!(pending_states.offsets().is_empty());
        assert_eq!(pending_states.echo(StateId { run: 7, state: 1 }), Ok(true));
        assert_eq!(pending_states.echo(StateId { run: 7, state: 1 }), Ok(false));
    }

    #[test]
    fn reading_goes_on_behind_what_was_reached() {
        let part = ShardOffset { lsn: 5, index: 3, whole: false, latest_ms: 0 };
        let whole = ShardOffset { whole: true, ..part };
        assert_eq!((part.next(), whole.next()), ((5, 4), (6, 0)));
        assert!(part < whole);
        assert_eq!(whole.record(7).to_string(), "7-5-3");
    }
}
