//! Reads the durable positions of a query from the end of its journal, without restoring its state.

use crate::failure::Failure;
use crate::journal::Journal;
use crate::positions::Positions;
use crate::state_table::StateTable;
use hstream_store::{LogStore, Lsn, ShardId};
use std::sync::Arc;

/// The factor by which the search widens while the position of a shard is missing.
const WIDENING: Lsn = 8;

/// The positions at which a query would resume. It writes nothing, so the query may be running on any node.
#[derive(Debug)]
pub struct JournalPositions {
    journal: ShardId,
    positions: Positions,
    /// `positions` reflects the entries that begin before this LSN.
    next: Lsn,
    /// The tail of the journal at the last refresh.
    tail: Lsn,
}

impl JournalPositions {
    /// `starts` has the position of each source shard before the first journal entry.
    pub fn new(journal: ShardId, starts: Positions) -> JournalPositions {
        JournalPositions { journal, positions: starts, next: 0, tail: 0 }
    }

    /// Returns the positions of the last refresh. They are never ahead of the journal.
    pub fn known(&self) -> &Positions {
        &self.positions
    }

    /// Reads back from the end of the journal, until it has the last position of each shard that can have moved.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn refresh(&mut self, log: &Arc<dyn LogStore>) -> Result<(), Failure> {
        log.catch_up(&[self.journal]).await?;
        let tail = log.tail(self.journal)?;
        if tail == self.tail {
            return Ok(());
        }
        // This follows the journal's tail, so no entry up to there is ahead of these shards.
        log.catch_up(&Vec::from_iter(self.positions.keys().copied())).await?;
        let behind =
            self.positions.iter().filter(|(shard, next)| log.tail(**shard).is_ok_and(|last| last >= next.0));
        let mut missing: Vec<ShardId> = behind.map(|(shard, _)| *shard).collect();
        let first = log.trim_point(self.journal)?.max(self.next);
        let mut length = 1;
        while !missing.is_empty() {
            let from = tail.saturating_add(1).saturating_sub(length).max(first);
            let (found, next) = positions_in(log, self.journal, from, tail).await?;
            missing.retain(|shard| !found.contains_key(shard));
            advance(&mut self.positions, &found);
            if missing.is_empty() || from == first {
                self.next = self.next.max(next);
                break;
            }
            length = length.saturating_mul(WIDENING);
        }
        self.tail = tail;
        Ok(())
    }
}

/// Gives each shard of `positions` its journalled position, if it has one.
pub(crate) fn advance(positions: &mut Positions, journalled: &Positions) {
    for (shard, position) in positions {
        *position = journalled.get(shard).copied().unwrap_or(*position);
    }
}

/// Returns the last positions in a range of the journal, and the LSN after the beginning of its last complete entry.
async fn positions_in(
    log: &Arc<dyn LogStore>,
    shard: ShardId,
    from: Lsn,
    up_to: Lsn,
) -> Result<(Positions, Lsn), Failure> {
    let mut journal = Journal::read_only(log.clone(), shard);
    let mut table = StateTable::default();
    let mut next = 0;
    let mut replay = journal.begin_replay(up_to)?;
    replay.skip_to(from);
    while !replay.is_complete() {
        for packed in journal.continue_replay(&mut replay).await? {
            next = packed.lsn + 1;
            table.apply(&journal.unpack(packed).await?);
        }
    }
    Ok((table.positions(), next))
}
