//! The position of a mirror, from the state that carries it to the checkpoint.

use super::table::Condition;
use crate::run::{Failure, Run};
use crate::sink::offsets::{self, ALL_STREAMS, SAVE_INTERVAL};
use crate::sink::pending_states::{NeverSent, Offsets, StreamProgress, add};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Not;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::sleep;

const CHECKPOINT: &str = "mirror";
/// A destination may hold states back. The echo of an older state than these is ignored.
const MAX_UNCONFIRMED: usize = 16;

/// The progress of one table. The destination stores it with the rows, so it also describes them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TablePosition {
    pub stream_id: u64,
    /// The number of resets before this position.
    pub resets: u64,
    pub offsets: Offsets,
    /// Whether the current snapshot has arrived without a gap so far.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_in_snapshot: bool,
    /// Whether a snapshot or a truncation has replaced all rows.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_replaced: bool,
    /// Whether the table had rows before its first record.
    #[serde(skip_serializing_if = "Not::not")]
    pub had_rows: bool,
    /// Whether records are missing since the rows were last replaced.
    #[serde(skip_serializing_if = "Not::not")]
    pub has_gap: bool,
    /// Whether the source dropped the table before the mirror met it, or is a copy and has dropped it since.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_omitted: bool,
}

/// The `shared_state` of a mirror's STATE, and its checkpoint.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MirrorPosition {
    pub run: u32,
    pub state: u64,
    /// The timeline of the destination, for a mirror without `keep_position`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeline: Option<String>,
    /// The time in Unix microseconds of the source's last commit that the tables in sync have.
    pub commit_time_us: i64,
    /// By the name in the source.
    pub tables: BTreeMap<String, TablePosition>,
}

impl MirrorPosition {
    /// Reads a state that the destination has stored. Without one, all tables start at their earliest record.
    pub fn of_state(state: &Value) -> MirrorPosition {
        MirrorPosition::deserialize(&state["global"]["shared_state"]).unwrap_or_default()
    }

    /// # Errors
    /// The store fails.
    pub async fn load(run: &Run) -> Result<MirrorPosition, Failure> {
        let stored = run.saved.get(CHECKPOINT).await?;
        Ok(stored.and_then(|stored| serde_json::from_slice(&stored).ok()).unwrap_or_default())
    }

    /// Returns the offsets of all tables.
    pub fn offsets(&self) -> Offsets {
        self.tables.values().flat_map(|table| table.offsets.clone()).collect()
    }
}

/// A state that was sent.
#[derive(Debug)]
pub(super) struct SentState {
    pub position: MirrorPosition,
    /// The condition of each table, by its index.
    pub conditions: Vec<Condition>,
    pub moved: StreamProgress,
}

/// The states that the destination has not echoed, oldest first.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    pub states: VecDeque<SentState>,
    /// The number of the last state that was sent.
    pub newest: u64,
}

impl Unconfirmed {
    pub fn push(&mut self, state: SentState) {
        self.newest = state.position.state;
        self.states.push_back(state);
        // The oldest stays, so that a slow destination still advances the checkpoint.
        if self.states.len() > MAX_UNCONFIRMED {
            self.merge_into_next(self.states.len() - 2);
        }
    }

    /// Returns the newest state that an echo confirms, with the progress of all earlier ones.
    pub fn echo(&mut self, number: u64) -> Result<Option<SentState>, NeverSent> {
        if number == 0 || number > self.newest {
            return Err(NeverSent);
        }
        let count = self.states.partition_point(|state| state.position.state <= number);
        (1..count).for_each(|_| self.merge_into_next(0));
        Ok(if count > 0 { self.states.pop_front() } else { None })
    }

    fn merge_into_next(&mut self, index: usize) {
        if let Some((earlier, later)) = self.states.remove(index).zip(self.states.get_mut(index)) {
            earlier.moved.into_iter().for_each(|(shard, moved)| add(&mut later.moved, shard, moved));
        }
    }
}

/// Stores the confirmed position beside the delivery.
#[derive(Debug, Default)]
pub(super) struct Saver {
    unsaved: Mutex<Option<Arc<MirrorPosition>>>,
    changed: Notify,
}

impl Saver {
    pub fn set(&self, position: MirrorPosition) {
        *self.unsaved.lock() = Some(Arc::new(position));
        self.changed.notify_one();
    }

    /// Stores each new position, until that fails.
    pub async fn keep(&self, run: &Run) -> Failure {
        loop {
            self.changed.notified().await;
            if let Err(failure) = self.save(run).await {
                return failure;
            }
            sleep(SAVE_INTERVAL).await;
        }
    }

    /// Cancel-safe.
    pub async fn save(&self, run: &Run) -> Result<(), Failure> {
        let Some(position) = self.unsaved.lock().clone() else { return Ok(()) };
        // Serialising maps with text and numeric keys cannot fail.
        let mut values =
            vec![(CHECKPOINT.to_owned(), serde_json::to_vec(&*position).unwrap_or_default().into())];
        // Holds, the lag and a starting node read these, as for any sink.
        values.extend(offsets::change(ALL_STREAMS, &position.offsets()));
        run.saved.put_with_retry(values).await?;
        self.unsaved.lock().take_if(|newest| Arc::ptr_eq(newest, &position));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::pending_states::{Amount, ShardOffset, ShardProgress};

    #[test]
    fn held_states_are_bounded_and_each_record_is_counted_once() {
        let mut unconfirmed = Unconfirmed::default();
        for state in 1..=100 {
            let moved =
                ShardProgress { to: ShardOffset::after(state), amount: Amount { records: 1, bytes: 1 } };
            let position = MirrorPosition { state, ..MirrorPosition::default() };
            unconfirmed.push(SentState { position, conditions: Vec::new(), moved: [(7, moved)].into() });
        }
        assert_eq!(unconfirmed.states.len(), MAX_UNCONFIRMED);
        let mut echo = |number| {
            unconfirmed
                .echo(number)
                .map(|sent| sent.map(|sent| (sent.position.state, sent.moved[&7].amount.records)))
        };
        assert_eq!(
            [2, 2, 50, 101, 100].map(&mut echo),
            [Ok(Some((2, 2))), Ok(None), Ok(Some((15, 13))), Err(NeverSent), Ok(Some((100, 85)))]
        );
    }
}
