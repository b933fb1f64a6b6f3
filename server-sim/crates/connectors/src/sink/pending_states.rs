//! Tracks the states sent to a destination, and advances offsets when they are echoed.
//!
//! Each state carries a sequence number in `stream_state`, the only part that all destinations echo
//! intact. Echoes are cumulative, because destinations may echo late, twice, out of order, or only
//! the last state. Offsets advance only on echoes and never go back.

use hstream_store::{Lsn, ShardId};
use hstreamdb_proto::api::RecordId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use tokio::time::Instant;

/// The last delivered record of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ShardOffset {
    /// The batch of the record.
    pub lsn: Lsn,
    /// The record's index in the batch.
    pub index: u32,
    /// Whether the record is the last of its batch.
    pub whole: bool,
    /// The highest append time up to this record, or 0 if it was not stored. Later records sort
    /// after it, even if a clock was set back and their own time is lower.
    #[serde(default)]
    pub latest_ms: u64,
}

impl ShardOffset {
    /// Returns the offset that covers a whole batch.
    pub fn after(lsn: Lsn) -> ShardOffset {
        ShardOffset { lsn, index: 0, whole: true, latest_ms: 0 }
    }

    /// Returns the LSN at which reading resumes, and the number of its records to skip.
    pub fn next(self) -> (Lsn, u32) {
        if self.whole { (self.lsn.saturating_add(1), 0) } else { (self.lsn, self.index.saturating_add(1)) }
    }

    /// Returns the record id.
    pub fn record(self, shard_id: ShardId) -> RecordId {
        RecordId { shard_id, batch_id: self.lsn, batch_index: self.index }
    }
}

/// The delivered offsets of a stream, by shard.
pub(super) type Offsets = BTreeMap<ShardId, ShardOffset>;

/// The id that matches an echo to its state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StateId {
    /// The run of the connector that sent it.
    pub run: u32,
    /// The sequence number within the run, starting at 1.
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

/// The progress of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ShardProgress {
    /// The offset reached.
    pub to: ShardOffset,
    pub amount: Amount,
}

/// The progress of a stream, by shard.
pub(super) type StreamProgress = BTreeMap<ShardId, ShardProgress>;

/// Adds later progress of a shard.
pub(super) fn add(movement: &mut StreamProgress, shard: ShardId, later: ShardProgress) {
    let moved = movement.entry(shard).or_insert(ShardProgress { to: later.to, amount: Amount::default() });
    moved.to = moved.to.max(later.to);
    moved.amount.add(later.amount);
}

/// A state that has not been echoed.
#[derive(Debug)]
struct Sent {
    state: u64,
    at: Instant,
    moved: StreamProgress,
}

/// The unconfirmed states and confirmed offsets of one run.
#[derive(Debug)]
pub(super) struct PendingStates {
    run: u32,
    newest: u64,
    /// The unconfirmed states, oldest first.
    open: VecDeque<Sent>,
    /// The amount that the unconfirmed states cover.
    unconfirmed: Amount,
    offsets: Offsets,
    /// Progress that is confirmed but not yet stored.
    unsaved: StreamProgress,
}

impl PendingStates {
    /// Creates an empty tracker that starts from the `offsets` of earlier runs.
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

    /// Registers a state before it is sent. `moved` is the progress since the previous state.
    pub fn send(&mut self, moved: StreamProgress) -> StateId {
        self.newest += 1;
        moved.values().for_each(|moved| self.unconfirmed.add(moved.amount));
        self.open.push_back(Sent { state: self.newest, at: Instant::now(), moved });
        StateId { run: self.run, state: self.newest }
    }

    /// Returns the number that the next state will have.
    pub fn next_number(&self) -> u64 {
        self.newest + 1
    }

    /// Applies an echo. Returns false if it confirms nothing new.
    ///
    /// # Errors
    /// [`NeverSent`]. Nothing is changed.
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

    /// Discards the unconfirmed states after the destination has exited. Their records are sent
    /// again.
    pub fn forget_open(&mut self) {
        self.open.clear();
        self.unconfirmed = Amount::default();
    }

    /// Returns the number of unconfirmed states.
    pub fn open(&self) -> usize {
        self.open.len()
    }

    /// Returns when the oldest unconfirmed state was sent.
    pub fn oldest(&self) -> Option<Instant> {
        self.open.front().map(|sent| sent.at)
    }

    /// Returns the amount that the unconfirmed states cover.
    pub fn unconfirmed(&self) -> Amount {
        self.unconfirmed
    }

    /// Returns the confirmed offsets.
    pub fn offsets(&self) -> &Offsets {
        &self.offsets
    }

    /// Takes the progress confirmed since the last call, for the writer of
    /// [`PendingStates::offsets`].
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

    /// A step of a test script. `Send` advances one of three shards by some one-record batches.
    /// `Echo` names a state relative to the newest, and may name one that was never sent.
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
        fn offsets_follow_the_newest_echoed_state(
            steps in proptest::collection::vec(step(), 0..200),
        ) {
            let mut pending_states = PendingStates::new(7, Offsets::new());
            let mut sent: BTreeMap<ShardId, Lsn> = BTreeMap::new();
            // The model: the offsets sent with each state of the current process, and those
            // confirmed.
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
    fn echoes_of_earlier_runs_are_ignored_and_of_later_runs_refused() {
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
    fn next_position_follows_the_reached_offset() {
        let part = ShardOffset { lsn: 5, index: 3, whole: false, latest_ms: 0 };
        let whole = ShardOffset { whole: true, ..part };
        assert_eq!((part.next(), whole.next()), ((5, 4), (6, 0)));
        assert!(part < whole);
        assert_eq!(whole.record(7).to_string(), "7-5-3");
    }
}
