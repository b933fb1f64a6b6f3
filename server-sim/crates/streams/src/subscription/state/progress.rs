//! Reports the positions of the shards.

use super::State;
use crate::stream::holds::ReadCursor;
use crate::subscription::record_state::Stage;
use crate::subscription::schedule::DueTally;
use crate::subscription::shard::Shard;
use hstream_store::{Lsn, ShardId};

/// The progress of one shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::subscription) struct Progress {
    pub(in crate::subscription) shard: ShardId,
    /// Everything up to here is acknowledged.
    pub(in crate::subscription) committed: Lsn,
    /// Everything up to this LSN was delivered. The next batch may be partly delivered.
    pub(in crate::subscription) delivered: Lsn,
    /// Number of records after `delivered` that are already delivered or acknowledged.
    pub(in crate::subscription) begun: u64,
    /// The records in the ack window.
    pub(in crate::subscription) unacked: u64,
    /// Those of them that are known not to have been delivered.
    pub(in crate::subscription) undelivered: u64,
    /// The batch of the last unacknowledged record.
    pub(in crate::subscription) open: Option<Lsn>,
    /// The records of the schedule, which `unacked` does not include.
    pub(in crate::subscription) scheduled: DueTally,
    /// The batch of the first record in the ack window that was not scheduled.
    pub(in crate::subscription) first_unscheduled: Option<Lsn>,
    /// The cancelled records that are stored and unread. [`State::progress`] does not count them.
    pub(in crate::subscription) cancelled: DueTally,
}

impl State {
    /// Returns the read position of every shard.
    pub(in crate::subscription) fn read_cursors(&self) -> Vec<ReadCursor> {
        let cursor = |(id, shard): (&ShardId, &Shard)| ReadCursor {
            shard: *id,
            position: shard.next.saturating_sub(1),
            reads: shard.reads,
            acked: if shard.reads.records == 0 {
                self.early.records(*id) + u64::from(shard.begun())
            } else {
                0
            },
        };
        self.shards.iter().map(cursor).collect()
    }

    /// Returns the progress of every shard.
    pub(in crate::subscription) fn progress(&self) -> Vec<Progress> {
        let progress = |(id, shard): (&ShardId, &Shard)| Progress {
            shard: *id,
            committed: shard.window.committed(),
            delivered: shard.window.position(),
            begun: u64::from(shard.begun()) + self.early.records(*id),
            unacked: shard.window.unacked(),
            undelivered: shard.window.records_in(Stage::Blocked),
            open: shard.window.last_open(),
            scheduled: shard.window.due_tally(),
            first_unscheduled: shard.window.unscheduled_batches(0).next(),
            cancelled: DueTally::default(),
        };
        self.shards.iter().map(progress).collect()
    }
}
