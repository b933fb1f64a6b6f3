//! Fetches frames into the cache before a sequential reader needs them, so that NATS and the node work concurrently.
//!
//! A failed read-ahead is not reported. The reader then fetches the frames itself and handles errors and gaps.

use super::engine::Engine;
use super::lsn;
use super::reader::{MAX_BYTES, MAX_FRAMES};
use super::shard::Shard;
use hstream_store::{Lsn, ReadChunk, ReadLimits, background};
use std::sync::Arc;

/// A read of at least this many bytes counts as part of a sequential scan.
const MIN_SEQUENTIAL_BYTES: usize = 128 << 10;

impl Engine {
    /// Starts to fetch the frames after `chunk`, unless the cache already holds enough of them.
    pub fn fetch_ahead(self: &Arc<Self>, shard: &Arc<Shard>, chunk: &ReadChunk) {
        if chunk.batches.iter().map(|batch| batch.bytes.len()).sum::<usize>() < MIN_SEQUENTIAL_BYTES {
            return;
        }
        let Some(from) = self.first_uncached(shard, chunk.next) else { return };
        let Some(guard) = self.read_ahead.begin(shard.cache_key, from) else { return };
        // Most of the read budget stays free for readers that are waiting.
        let limits = ReadLimits { max_batches: MAX_FRAMES, max_bytes: self.settings.read_bytes / 8 };
        let engine = Arc::clone(self);
        let shard = Arc::clone(shard);
        background::spawn(async move {
            let _guard = guard;
            if let Some(Err(error)) = engine.end.run_until_cancelled(engine.load(&shard, from, limits)).await
            {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot read ahead");
            }
        });
    }

    /// Returns the first position from `from` on that is not cached, unless it is beyond the tail or far ahead.
    fn first_uncached(&self, shard: &Shard, mut from: Lsn) -> Option<Lsn> {
        let tail = shard.known().ok()?.tail;
        let mut bytes = 0;
        for _ in 0..MAX_FRAMES {
            if from > tail || bytes > 2 * MAX_BYTES {
                break;
            }
            let cached = self.cache.next(shard.cache_key, lsn::seq(from));
            let Some(frame) = cached.filter(|frame| frame.follows(from)) else { return Some(from) };
            bytes += frame.body_len();
            from = lsn::lsn(frame.seq + 1, 0);
        }
        None
    }
}
