//! Follows the commits of a table from memory through the journal to their readers.

use super::link::Published;
use super::statements::Executed;
use crate::change_log::{ChangeBuffer, InputPosition, encode_batches};
use hstream_store::{Lsn, NewBatch, ShardId};

/// The snapshot and the outcomes that wait for the store.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    /// The statements whose commit is not completely journalled.
    pub executed: Vec<Executed>,
    /// Those whose echoes or log batches may be unsent.
    journalled: Vec<Executed>,
    /// The rows after the last journal entry, if that ends a commit.
    rows: Option<Published>,
}

impl Commits {
    /// Notes that the journal has all changes so far. They end a commit if there are `rows`.
    pub fn note_journalled(&mut self, rows: Option<Published>) {
        if rows.is_some() {
            self.journalled.append(&mut self.executed);
        }
        self.rows = rows;
    }

    /// Takes the journalled commits, once their results are stored.
    pub fn take(&mut self) -> Option<(Published, Vec<Executed>)> {
        Some((self.rows.take()?, std::mem::take(&mut self.journalled)))
    }
}

/// Collects the changes for a change log.
#[derive(Debug)]
pub(crate) struct LogWriter {
    pub shard: ShardId,
    pub changes: ChangeBuffer,
    /// The time of the last batch.
    pub time_ms: u64,
    /// The positions in the last batch, if this run has written it and it ends a commit.
    inputs: Option<Vec<InputPosition>>,
}

impl LogWriter {
    pub fn new(shard: ShardId, time_ms: u64) -> LogWriter {
        LogWriter { shard, changes: ChangeBuffer::default(), time_ms, inputs: None }
    }

    /// Whether the log ends with a commit at these positions.
    pub fn ends_at(&self, positions: impl Iterator<Item = (ShardId, Lsn)>) -> bool {
        self.inputs
            .as_ref()
            .is_some_and(|inputs| positions.eq(inputs.iter().map(|one| (one.shard, one.next))))
    }

    /// Takes the changes as batches. With positions, they end a commit. There are none if readers would learn nothing.
    pub fn take_batches(
        &mut self,
        positions: Option<impl Iterator<Item = (ShardId, Lsn)>>,
        max_bytes: usize,
    ) -> Vec<NewBatch> {
        let inputs =
            positions.map(|all| Vec::from_iter(all.map(|(shard, next)| InputPosition { shard, next })));
        if self.changes.is_empty() && (inputs.is_none() || inputs == self.inputs) {
            return Vec::new();
        }
        self.inputs.clone_from(&inputs);
        encode_batches(&std::mem::take(&mut self.changes), &mut self.time_ms, inputs, max_bytes)
    }
}
