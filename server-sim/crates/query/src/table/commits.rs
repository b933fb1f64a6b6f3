//! Follows the commits of a table from memory through the journal to their readers.

use super::link::Published;
use super::statements::Executed;
use crate::change_log::{ChangeBuffer, Header, encode_batches};
use hstream_store::{NewBatch, ShardId};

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
    /// The header that this run has last written.
    last: Header,
}

impl LogWriter {
    pub fn new(shard: ShardId, time_ms: u64) -> LogWriter {
        LogWriter { shard, changes: ChangeBuffer::default(), time_ms, last: Header::default() }
    }

    /// Whether the log ends with this header.
    pub fn ends_with(&self, header: &Header) -> bool {
        self.last == *header
    }

    /// Takes the changes as batches, the last with this header. There are none if readers would learn nothing.
    pub fn take_batches(&mut self, last: Header, max_bytes: usize) -> Vec<NewBatch> {
        if self.changes.is_empty() && (!last.ends_commit || self.ends_with(&last)) {
            return Vec::new();
        }
        self.last.clone_from(&last);
        encode_batches(&std::mem::take(&mut self.changes), &mut self.time_ms, last, max_bytes)
    }
}
