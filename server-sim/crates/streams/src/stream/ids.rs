//! Allocates ids for streams and shards.

use super::index::{decode, encode};
use crate::error::{Result, ServerError};
use hstream_store::{Expect, MetaStore, StoreError};
use std::sync::Arc;
use tonic::Code;

/// The key of the high-water mark. Any id below it may have been allocated.
const IDS_BELOW: &str = "stream-ids-below";
/// Ids reserved per write: one minute's range, so that a creation rarely needs a second sync.
const IDS_PER_RESERVATION: u64 = 60_000 << 20;

/// Allocates ids that are unique across all nodes.
///
/// A node reserves a range by compare-and-set on the high-water mark, and allocates from it. Unused ids of a
/// range are never reused.
#[derive(Debug)]
pub(super) struct Ids {
    meta: Arc<dyn MetaStore>,
    /// Returns milliseconds since the Unix epoch.
    clock: fn() -> u64,
    range: tokio::sync::Mutex<Range>,
}

#[derive(Debug)]
struct Range {
    /// The next free id. It starts above all existing ids, for stores that predate the high-water mark.
    next: u64,
    /// The exclusive end of the reserved range.
    end: u64,
}

impl Ids {
    /// Creates an allocator whose ids are at least `next`.
    pub(super) fn above(meta: Arc<dyn MetaStore>, clock: fn() -> u64, next: u64) -> Self {
        Ids { meta, clock, range: tokio::sync::Mutex::new(Range { next, end: 0 }) }
    }

    /// Allocates `count` consecutive ids and returns the first.
    ///
    /// An id is the time in milliseconds times 2^20, plus a random part. It is above all earlier ids, even if
    /// the clock steps back across a restart. Ids stay below 2^63 until the year 2248.
    pub(super) async fn take(&self, count: u64) -> Result<u64> {
        let by_clock = ((self.clock)() << 20) | u64::from(rand::random::<u32>() & 0xf_ffff);
        let mut range = self.range.lock().await;
        let first = by_clock.max(range.next);
        let end = end_of(first, count)?;
        if end <= range.end {
            range.next = end;
            return Ok(first);
        }
        loop {
            let (below, expect) = match self.meta.get(IDS_BELOW).await? {
                Some(found) => (decode(IDS_BELOW, &found.value)?, Expect::Version(found.version)),
                None => (0, Expect::Absent),
            };
            // The random part keeps two restores of one backup from continuing with the same ids.
            let first =
                if first < below { below.saturating_add(rand::random::<u32>().into()) } else { first };
            let end = end_of(first, count)?;
            let set_aside = end.saturating_add(IDS_PER_RESERVATION);
            match self.meta.put(IDS_BELOW, encode(&set_aside)?, expect).await {
                Ok(_) => {
                    *range = Range { next: end, end: set_aside };
                    return Ok(first);
                }
                // Another node reserved a range first. Retry above it.
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn end_of(first: u64, count: u64) -> Result<u64> {
    first.checked_add(count).filter(|end| i64::try_from(*end).is_ok()).ok_or_else(|| {
        ServerError::plain(Code::Internal, "no ids are left for new streams; check the system clock")
    })
}
