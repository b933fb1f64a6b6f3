//! Fetches the frames of several shards at once for a reader that visits them in turn.
//!
//! A prefetch only fills the cache. After a failure, the reader fetches the frames itself and handles errors and gaps.

use super::engine::Engine;
use super::lsn;
use super::reader::{MAX_BYTES, message_bytes, widen};
use super::shard::Shard;
use super::shard_state::ShardState;
use hstream_store::{Lsn, ReadLimits, background};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Maximum number of prefetches that a node has in flight.
pub const MAX_CONCURRENT_PREFETCHES: usize = 64;
/// Maximum number of shards with unread data by which prefetches run ahead of one reader.
const MAX_SHARDS_AHEAD: usize = 32;
/// Maximum number of announced reads that one call examines.
const MAX_EXAMINED_READS: usize = 1024;
/// The prefetches for one reader take at most the cache size divided by this.
const CACHE_DIVISOR: usize = 4;

/// A read that will find data.
struct UpcomingRead {
    shard: Arc<Shard>,
    from: Lsn,
    known: ShardState,
}

impl UpcomingRead {
    fn of((shard, from): (Arc<Shard>, Lsn)) -> Option<UpcomingRead> {
        let known = shard.known().ok()?;
        let from = from.max(known.trimmed + 1);
        (from <= known.tail).then_some(UpcomingRead { shard, from, known })
    }
}

impl Engine {
    /// Starts to fetch the frames of the reads after the first one, unless the cache can serve the first one.
    pub fn prefetch(
        self: &Arc<Self>,
        mut reads: impl Iterator<Item = (Arc<Shard>, Lsn)>,
        limits: ReadLimits,
    ) {
        if reads.next().and_then(UpcomingRead::of).is_none_or(|first| self.is_cached(&first)) {
            return;
        }
        let mut room = self.settings.cache_bytes / CACHE_DIVISOR;
        for read in reads.take(MAX_EXAMINED_READS).filter_map(UpcomingRead::of).take(MAX_SHARDS_AHEAD) {
            let widened = widen(limits, &read.known);
            let each = message_bytes(&read.known);
            let expected =
                widened.max_batches.saturating_mul(each).min(widened.max_bytes.min(MAX_BYTES) + each);
            let expected =
                read.shard.since(lsn::seq(read.from)).map_or(expected, |there| there.bytes.min(expected));
            let Some(left) = room.checked_sub(expected) else { return };
            room = left;
            if !self.is_cached(&read) {
                self.start_prefetch(read, limits);
            }
        }
    }

    fn is_cached(&self, read: &UpcomingRead) -> bool {
        self.cache.next(read.shard.cache_key, lsn::seq(read.from)).is_some_and(|part| part.follows(read.from))
    }

    /// Starts a prefetch, unless the shard has one in flight or its last one had the same position.
    fn start_prefetch(self: &Arc<Self>, UpcomingRead { shard, from, .. }: UpcomingRead, limits: ReadLimits) {
        let Ok(permit) = Arc::clone(&self.prefetch_permits).try_acquire_owned() else { return };
        let done = CancellationToken::new();
        {
            let mut state = shard.state();
            if state
                .prefetch
                .as_ref()
                .is_some_and(|(position, done)| *position == from || !done.is_cancelled())
            {
                return;
            }
            state.prefetch = Some((from, done.clone()));
        }
        let engine = Arc::clone(self);
        let guards = (permit, done.drop_guard());
        background::spawn(async move {
            let _guards = guards;
            if let Some(Err(error)) = engine.end.run_until_cancelled(engine.load(&shard, from, limits)).await
            {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot prefetch");
            }
        });
    }
}
