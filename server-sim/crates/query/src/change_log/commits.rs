//! Finds the last commit of a change log.

use super::batches::{Header, Joiner};
use crate::failure::Failure;
use hstream_store::{LogStore, Lsn, ReadLimits, ShardId};

/// The factor by which the search widens. LSNs can have gaps, so it cannot count batches.
const WIDENING: Lsn = 8;
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 4 << 20 };

/// The end of a commit.
#[derive(Debug, Clone, PartialEq)]
pub struct Commit {
    /// The header of its last batch.
    pub header: Header,
    /// The LSN of that batch, or of its first piece.
    pub lsn: Lsn,
    /// The position after the commit.
    pub next: Lsn,
}

/// Returns the last complete commit up to this node's tail of the log, or a later one. There is one once the table has
/// run with the log, because a trim keeps it.
///
/// # Errors
/// The store failed, or the log is malformed.
pub async fn last_commit(log: &dyn LogStore, shard: ShardId) -> Result<Option<Commit>, Failure> {
    let mut length: Lsn = 1;
    loop {
        let first = log.trim_point(shard)?;
        let tail = log.tail(shard)?;
        let from = tail.saturating_add(1).saturating_sub(length).max(first);
        let found = last_commit_in(log, shard, from, tail).await?;
        if found.is_some() || (from == first && log.trim_point(shard)? == first) {
            return Ok(found);
        }
        length = length.saturating_mul(WIDENING);
    }
}

async fn last_commit_in(
    log: &dyn LogStore,
    shard: ShardId,
    mut next: Lsn,
    tail: Lsn,
) -> Result<Option<Commit>, Failure> {
    let mut joiner = Joiner::default();
    let mut begun = None;
    let mut last = None;
    while next <= tail {
        let chunk = log.read(shard, next, READ_LIMITS).await?;
        if chunk.next <= next {
            break;
        }
        next = chunk.next;
        begun = begun.filter(|_| chunk.gap.is_none());
        for batch in chunk.batches {
            begun = if Header::of(&batch)?.piece == 0 { Some(batch.lsn) } else { begun };
            if let Some(lsn) = begun
                && let Some((header, batch)) = joiner.push(batch)?
                && header.ends_commit
            {
                last = Some(Commit { header, lsn, next: batch.lsn + 1 });
            }
        }
    }
    Ok(last)
}
