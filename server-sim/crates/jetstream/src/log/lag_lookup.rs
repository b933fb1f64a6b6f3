//! Measures the lag of a position, and looks up positions that the shard's index does not have.

use super::engine::Engine;
use super::frame_header::FrameHeader;
use super::lag_count::Count;
use super::lag_index::Point;
use super::lsn;
use super::reader::{MAX_BYTES, MAX_FRAMES};
use super::reads::ReadRequest;
use super::shard::Shard;
use super::shard_state::ShardState;
use hstream_store::{Lag, Lsn, Measured, Result, background};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Maximum number of concurrent lookups of a node.
pub const MAX_CONCURRENT_LOOKUPS: usize = 8;
/// Maximum number of running and waiting lookups of a shard.
const MAX_PENDING_LOOKUPS: usize = 256;
/// Maximum wait for a lookup. It continues afterwards, for the next call.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

impl Engine {
    /// Returns the lag after `after` from memory. If that is an estimate, starts a lookup for later calls.
    pub fn lag(self: &Arc<Self>, shard: &Arc<Shard>, after: Lsn) -> Result<Lag> {
        Ok(self.measure_or_look_up(shard, after)?.0.lag)
    }

    /// Returns the lag after `after`, and waits briefly for a lookup if it needs one.
    pub async fn measure(self: &Arc<Self>, shard: &Arc<Shard>, after: Lsn) -> Result<Measured> {
        let (measured, lookup) = self.measure_or_look_up(shard, after)?;
        let Some(lookup) = lookup else { return Ok(measured) };
        let _ = timeout(LOOKUP_TIMEOUT, lookup.cancelled()).await;
        let state = shard.live()?;
        Ok(state.lag_index.behind(after, &state.known, |point| self.is_current(shard, point)).0)
    }

    /// Returns the number of observed records minus those that are readable after `after`, if that is known exactly.
    pub async fn record_offset(self: &Arc<Self>, shard: &Arc<Shard>, after: Lsn) -> Result<Option<i64>> {
        self.measure(shard, after).await?;
        // Take both numbers under one lock, because an append changes both.
        let state = shard.live()?;
        // Another node has read further than this one has observed. The records in between would later seem removed.
        if lsn::seq(after) > state.known.last {
            return Ok(None);
        }
        let (measured, _) =
            state.lag_index.behind(after, &state.known, |point| self.is_current(shard, point));
        Ok((!measured.is_estimate)
            .then(|| state.observed_records.saturating_sub_unsigned(measured.lag.records)))
    }

    /// Returns the index's answer, and the lookup that will improve it, if any.
    fn measure_or_look_up(
        self: &Arc<Self>,
        shard: &Arc<Shard>,
        after: Lsn,
    ) -> Result<(Measured, Option<CancellationToken>)> {
        let mut state = shard.live()?;
        let after = after.max(state.known.trimmed);
        let (measured, is_indexed) =
            state.lag_index.behind(after, &state.known, |point| self.is_current(shard, point));
        if is_indexed {
            return Ok((measured, None));
        }
        state.lookups.retain(|(_, ended)| !ended.is_cancelled());
        if let Some((_, ended)) = state.lookups.iter().find(|(position, _)| *position == after) {
            return Ok((measured, Some(ended.clone())));
        }
        if state.lookups.len() >= MAX_PENDING_LOOKUPS {
            return Ok((measured, None));
        }
        let ended = CancellationToken::new();
        state.lookups.push((after, ended.clone()));
        drop(state);
        let engine = Arc::clone(self);
        let shard = Arc::clone(shard);
        let guard = ended.clone().drop_guard();
        background::spawn(async move {
            let _guard = guard;
            if let Some(Err(error)) = engine.end.run_until_cancelled(engine.look_up(&shard, after)).await {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot look up a position for its lag");
            }
        });
        Ok((measured, Some(ended)))
    }

    /// Whether a point still holds. The servers may remove its frame at any time after it has expired.
    fn is_current(&self, shard: &Shard, point: &Point) -> bool {
        (self.settings.clock)() < point.trusted_until_ms || !self.is_expired(shard, point.time_ms)
    }

    async fn look_up(&self, shard: &Shard, after: Lsn) -> Result<()> {
        let known = shard.known()?;
        let count = match self.count_cached(shard, after, known) {
            Some(count) => count,
            None => self.count_stored(shard, after).await?,
        };
        if let Some((point, since)) = count.finish((self.settings.clock)()) {
            shard.state().lag_index.insert(point, since);
        }
        Ok(())
    }

    /// Counts without a request. The frames at the position of an active reader are usually cached.
    fn count_cached(&self, shard: &Shard, after: Lsn, known: ShardState) -> Option<Count> {
        let mut count = Count::new(after, known);
        let mut seq = lsn::seq(after);
        let mut position = after;
        while !count.is_complete() {
            let part = self.cache.next(shard.cache_key, seq)?;
            let is_next = part.frame.prev <= position;
            // The cache may still hold a frame that the servers have removed.
            if !is_next || self.is_expired(shard, part.frame.time_ms) || count.is_at_limit() {
                return None;
            }
            count.add(part.seq, &part.frame);
            (seq, position) = (part.seq + 1, position.max(part.frame.last(part.seq)));
        }
        Some(count)
    }

    async fn count_stored(&self, shard: &Shard, after: Lsn) -> Result<Count> {
        // The semaphore is never closed.
        let _permit = self.lookup_permits.acquire().await;
        let mut count = Count::new(after, shard.known()?);
        // With totals, the frame that holds the position and the next one are enough.
        let mut from = lsn::seq(after);
        let mut max_messages = 2;
        while !count.is_complete() && !count.is_at_limit() {
            let wanted = ReadRequest { from, max_messages, bytes: MAX_BYTES / 4, known: None };
            let found =
                shard.lane.jetstream.reads.batch(&shard.lane.stream, &shard.subject(), wanted).await?;
            max_messages = MAX_FRAMES;
            let known = shard.known()?;
            let mut has_hole = found.is_empty();
            for stored in &found {
                if let Some(FrameHeader::Frame(frame)) = stored.frame_header(shard.spec.shard) {
                    has_hole = !self.skips_nothing(shard, &known, &frame, from);
                    if has_hole {
                        break;
                    }
                    count.add(stored.seq, &frame);
                }
                from = stored.seq + 1;
                count.frames_left = stored.behind;
            }
            // The responding replica may lack frames that others have.
            if has_hole && !count.is_complete() {
                if from > known.last {
                    break;
                }
                let Some(part) = self.next_frame(shard, from).await? else { break };
                count.add(part.seq, &part.frame);
                from = part.seq + 1;
            }
        }
        Ok(count)
    }
}
