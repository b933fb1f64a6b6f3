//! The read path. It tries the cache, then any replica, then the leader, and asks a majority before it reports a gap.

use super::chunk::{AddOutcome, Chunk, LoadedFrame};
use super::engine::Engine;
use super::frame_header::{Frame, FrameHeader};
use super::lsn;
use super::read_ahead_slots::MAX_WAIT;
use super::reads::ReadRequest;
use super::recent::MESSAGE_OVERHEAD;
use super::responses::Stored;
use super::shard::Shard;
use super::shard_state::ShardState;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use hstream_store::{Backoff, GapKind, Lsn, ReadChunk, ReadLimits, Result};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum bytes and frames per fetch.
pub const MAX_BYTES: usize = 4 << 20;
pub const MAX_FRAMES: usize = 256;
/// A fetch covers about this many bytes, even if its read needs fewer. Later reads find the rest in the cache.
const MIN_FETCH_BYTES: usize = 64 << 10;
/// Maximum number of reads from a random replica before the leader is asked.
const MAX_REPLICA_READS: usize = 3;
/// How long missing data is retried before it counts as lost. The responding server may lag or be a deposed leader.
const REPLICA_LAG_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the search for missing batches.
#[derive(Debug, Default)]
enum Missing {
    #[default]
    Nothing,
    /// The lane has been caught up. The search continues until this time, with this back-off.
    Since { until: Instant, backoff: Backoff },
}

/// A fetched message.
#[derive(Debug, Clone)]
pub(super) enum Found {
    Part(LoadedFrame),
    /// A message without batches.
    Nothing(u64),
    /// An unreadable message.
    Damaged(u64),
}

impl Found {
    fn seq(&self) -> u64 {
        match self {
            Found::Part(part) => part.seq,
            Found::Nothing(seq) | Found::Damaged(seq) => *seq,
        }
    }

    pub(super) fn is_sound(&self) -> bool {
        match self {
            Found::Part(part) => part.is_whole(),
            Found::Nothing(_) => true,
            Found::Damaged(_) => false,
        }
    }

    pub(super) fn of(shard: &Shard, stored: Stored) -> Found {
        let seq = stored.seq;
        match stored.frame_header(shard.spec.shard) {
            Some(FrameHeader::Frame(frame)) => match LoadedFrame::cut(seq, frame, &stored.payload) {
                Some(part) => Found::Part(part),
                None => Found::Damaged(seq),
            },
            Some(FrameHeader::Mark(_) | FrameHeader::Trim(_) | FrameHeader::Fence { .. }) => {
                Found::Nothing(seq)
            }
            None => Found::Damaged(seq),
        }
    }
}

impl Engine {
    pub async fn read(&self, shard: &Shard, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let mut chunk = Chunk::new(from, limits);
        let mut missing = Missing::default();
        let mut waited = false;
        loop {
            let known = shard.known()?;
            if chunk.next() > known.tail || chunk.is_full() {
                return Ok(chunk.finish());
            }
            let is_removed = chunk.next() <= known.trimmed;
            if (is_removed && !chunk.miss(self.leading_gap(shard), known.trimmed))
                || chunk.next() > known.tail
            {
                return Ok(chunk.finish());
            }
            if self.read_cached(shard, &known, &mut chunk) {
                return Ok(chunk.finish());
            }
            if !waited && self.wait_for_fetch(shard, chunk.next()).await {
                waited = true;
                continue;
            }
            let found = self.fetch_widened(shard, chunk.next(), limits).await?;
            if self.fill(shard, &known, found, &mut chunk, &mut missing).await? {
                return Ok(chunk.finish());
            }
        }
    }

    /// Waits for a read-ahead or a prefetch that starts at `from`. Returns whether there is one.
    async fn wait_for_fetch(&self, shard: &Shard, from: Lsn) -> bool {
        let prefetch = shard.state().prefetch.clone().filter(|(position, _)| *position == from);
        let Some((_, done)) = prefetch else { return self.read_ahead.wait(shard.cache_key, from).await };
        let _ = tokio::time::timeout(MAX_WAIT, done.cancelled()).await;
        true
    }

    /// Adds cached frames. Returns true if the chunk is ready to be returned.
    fn read_cached(&self, shard: &Shard, known: &ShardState, chunk: &mut Chunk) -> bool {
        let mut added = false;
        while let Some(part) = self.cache.next(shard.cache_key, lsn::seq(chunk.next())) {
            if !part.follows(chunk.next()) || chunk.next() > known.tail {
                break;
            }
            added = true;
            if chunk.add(&part, known.tail) != AddOutcome::More {
                break;
            }
        }
        added && !chunk.is_empty()
    }

    /// Adds fetched frames. Returns true if the chunk is ready to be returned, or false to fetch again.
    async fn fill(
        &self,
        shard: &Shard,
        known: &ShardState,
        found: Vec<Found>,
        chunk: &mut Chunk,
        missing: &mut Missing,
    ) -> Result<bool> {
        let before = chunk.next();
        for found in found {
            match found {
                Found::Nothing(seq) if lsn::lsn(seq, 0) > known.tail => break,
                Found::Nothing(_) => continue,
                Found::Part(part) => match chunk.add(&part, known.tail) {
                    AddOutcome::More => {}
                    AddOutcome::Full => return Ok(true),
                    // Return the data so far; the next read handles the gap.
                    AddOutcome::Missing(_) if !chunk.is_empty() && chunk.next() > before => return Ok(true),
                    AddOutcome::Missing(to) => {
                        return self
                            .missing(shard, to.min(known.tail), Some(&part.frame), chunk, missing)
                            .await;
                    }
                },
                Found::Damaged(seq) => {
                    if !chunk.is_empty() && chunk.next() > before {
                        return Ok(true);
                    }
                    let to = self.end_of_damaged(shard, seq, known).await?;
                    tracing::error!(
                        shard = shard.spec.shard,
                        seq,
                        "a stored frame is lost: it does not match its checksum"
                    );
                    chunk.miss(GapKind::DataLoss, to);
                    return Ok(true);
                }
            }
        }
        if chunk.next() > before || chunk.next() > known.tail {
            return Ok(!chunk.is_empty() || chunk.next() > known.tail);
        }
        self.missing(shard, known.tail, None, chunk, missing).await
    }

    /// Handles batches up to `to` that even the leader lacks. Reports a gap only once its cause is certain.
    async fn missing(
        &self,
        shard: &Shard,
        to: Lsn,
        next: Option<&Frame>,
        chunk: &mut Chunk,
        missing: &mut Missing,
    ) -> Result<bool> {
        let Missing::Since { until, backoff } = missing else {
            // Another node may have trimmed the shard, or the replicas may lag.
            shard.lane.catch_up().await?;
            *missing =
                Missing::Since { until: Instant::now() + REPLICA_LAG_TIMEOUT, backoff: REQUEST_BACKOFF };
            return Ok(false);
        };
        let known = shard.known()?;
        if known.trimmed >= to {
            return Ok(false);
        }
        // If the newest missing batch has expired, so have all earlier ones.
        let went_by_age = match next {
            Some(next) if next.first => true,
            Some(next) if next.prev_ms == 0 => self.is_oldest(shard, to).await?,
            _ => self.may_have_expired(shard, next.map_or(known.time_ms, |next| next.prev_ms)),
        };
        if !went_by_age && back_off(backoff, *until).await.is_ok() {
            return Ok(false);
        }
        let is_removed = match next {
            Some(next) => self.skips_nothing(shard, &known, next, lsn::seq(chunk.next())),
            None => self.is_expired(shard, known.time_ms),
        };
        let mut to = to;
        if !is_removed
            && shard.lane.replicas() > 1
            && let Some(Found::Part(part)) = self.next_on_replicas(shard, lsn::seq(chunk.next())).await?
        {
            match chunk.add(&part, known.tail) {
                AddOutcome::Missing(before) => to = to.min(before),
                AddOutcome::More => return Ok(!chunk.is_empty()),
                AddOutcome::Full => return Ok(true),
            }
        }
        let kind = if went_by_age {
            shard.found_trimmed(to);
            self.leading_gap(shard)
        } else {
            let from = chunk.next();
            tracing::error!(
                shard = shard.spec.shard,
                from,
                to,
                "stored batches are lost: no server has them"
            );
            GapKind::DataLoss
        };
        chunk.miss(kind, to);
        Ok(chunk.is_full() || kind == GapKind::DataLoss || chunk.next() > known.tail)
    }

    /// Whether batches up to `lsn`, whose time is unknown, may have expired: no earlier message remains.
    async fn is_oldest(&self, shard: &Shard, lsn: Lsn) -> Result<bool> {
        if shard.retention().is_unlimited() {
            return Ok(false);
        }
        let first = self.next(shard, 1).await?;
        Ok(first.is_none_or(|first| lsn::lsn(first.seq(), 0) > lsn))
    }

    /// Whether expiry can explain that a batch appended at `time_ms` is missing.
    pub fn may_have_expired(&self, shard: &Shard, time_ms: u64) -> bool {
        shard.retention().may_have_expired(time_ms, (self.settings.clock)())
    }

    /// Whether a batch appended at `time_ms` is past its retention.
    pub fn is_expired(&self, shard: &Shard, time_ms: u64) -> bool {
        shard.is_expired(time_ms, (self.settings.clock)())
    }

    /// Returns the last LSN of an unreadable frame, as recorded in the next readable one.
    async fn end_of_damaged(&self, shard: &Shard, seq: u64, known: &ShardState) -> Result<Lsn> {
        let mut at = seq + 1;
        while let Some(found) = self.next(shard, at).await? {
            match found {
                Found::Part(part) => return Ok(part.frame.prev),
                other => at = other.seq() + 1,
            }
        }
        Ok(known.tail)
    }

    /// Fetches the frames from `from` on into the cache.
    pub async fn load(&self, shard: &Shard, from: Lsn, limits: ReadLimits) -> Result<()> {
        self.fetch_widened(shard, from, limits).await.map(|_| ())
    }

    /// Like [`Engine::fetch`], with raised limits. They stay as they are if the cache has evicted the frames of the
    /// last such fetch, which would probably happen again.
    async fn fetch_widened(&self, shard: &Shard, from: Lsn, limits: ReadLimits) -> Result<Vec<Found>> {
        let seq = lsn::seq(from);
        if shard.state().widened.contains(&seq) {
            return self.fetch(shard, from, limits).await;
        }
        let found = self.fetch(shard, from, widen(limits, &shard.known()?)).await?;
        shard.state().widened = seq..found.last().map_or(seq, Found::seq);
        Ok(found)
    }

    /// Fetches the frames from `from` on, in order. Asks the leader if the first one is missing or damaged.
    async fn fetch(&self, shard: &Shard, from: Lsn, limits: ReadLimits) -> Result<Vec<Found>> {
        let stream = &shard.lane.stream;
        let subject = shard.subject();
        let frames = limits.max_batches.clamp(1, MAX_FRAMES);
        let bytes = limits.max_bytes.clamp(1, MAX_BYTES);
        let seq = lsn::seq(from);
        let there = shard.since(seq).filter(|there| there.frames <= frames && there.bytes <= bytes);
        let wanted = ReadRequest {
            from: seq,
            max_messages: there.map_or(frames, |there| there.frames),
            bytes,
            known: there.map(|there| there.bytes),
        };
        let reads = &shard.lane.jetstream.reads;
        let mut best: Vec<Found> = Vec::new();
        for _ in 0..MAX_REPLICA_READS {
            let stored = reads.batch(stream, &subject, wanted).await?;
            let found: Vec<Found> = stored.into_iter().map(|stored| Found::of(shard, stored)).collect();
            for found in &found {
                if let Found::Part(part) = found
                    && part.is_whole()
                {
                    self.cache.put(shard.cache_key, part.clone());
                }
            }
            let settled = match found.first() {
                Some(Found::Part(part)) => part.is_whole() && part.follows(from),
                Some(Found::Nothing(_)) => found.len() > 1,
                Some(Found::Damaged(_)) | None => false,
            };
            if settled {
                return Ok(found);
            }
            if found.first().is_some_and(|first| best.first().is_none_or(|best| better(first, best))) {
                best = found;
            }
            // Another replica is unlikely to have more.
            if best.is_empty() {
                break;
            }
        }
        let leader = self.next_at_leader(shard, seq).await?;
        if let Some(leader) = leader
            && best.first().is_none_or(|best| better(&leader, best))
        {
            return Ok(vec![leader]);
        }
        Ok(best)
    }

    pub(super) async fn next_at_leader(&self, shard: &Shard, seq: u64) -> Result<Option<Found>> {
        let stored =
            shard.lane.jetstream.reads.next_at_leader(&shard.lane.stream, &shard.subject(), seq).await?;
        Ok(stored.map(|stored| Found::of(shard, stored)))
    }

    /// The frame with this sequence, if it can be read.
    pub async fn frame_at(&self, shard: &Shard, seq: u64) -> Result<Option<LoadedFrame>> {
        let found = self.next_frame(shard, seq).await?;
        Ok(found.filter(|part| part.seq == seq))
    }

    /// Calls `each` for the readable frames from `from` up to the sequence `below`, in order.
    pub async fn frames(
        &self,
        shard: &Shard,
        from: Lsn,
        below: u64,
        mut each: impl FnMut(&LoadedFrame),
    ) -> Result<()> {
        let limits = ReadLimits { max_batches: MAX_FRAMES, max_bytes: MAX_BYTES };
        let mut at = lsn::seq(from);
        while at < below {
            let found = self.fetch(shard, lsn::lsn(at, 0), limits).await?;
            let Some(last) = found.last().map(Found::seq) else { return Ok(()) };
            for found in &found {
                if let Found::Part(part) = found
                    && (at..below).contains(&part.seq)
                {
                    each(part);
                }
            }
            at = last + 1;
        }
        Ok(())
    }

    /// Returns the LSN of the first readable batch whose time is at least `time_ms`.
    ///
    /// The server timestamps, which are close to the append times, give a starting point for a binary search. Each
    /// frame also records its predecessor's time. [`dated`](super::frame_header::dated) keeps the times ascending.
    pub async fn find_time(&self, shard: &Shard, time_ms: u64) -> Result<Lsn> {
        let known = shard.known()?;
        let none = known.tail + 1;
        if known.marked || !known.is_initialised() || known.time_ms < time_ms {
            return Ok(none);
        }
        // All frames below `low` are older or trimmed, all from `high` on are not.
        let mut low = lsn::seq(known.trimmed);
        let mut high = known.last + 1;
        let mut answer = None;
        let hint = time_ms.saturating_sub(self.settings.clock_skew_ms);
        let since =
            shard.lane.jetstream.reads.first_since(&shard.lane.stream, &shard.subject(), hint).await?;
        let mut probe = since.map_or(low, |stored| stored.seq).min(known.last).max(low);
        while low < high {
            match self.next(shard, probe).await? {
                Some(found) if found.seq() < high => match found {
                    Found::Part(part)
                        if part.frame.time_ms >= time_ms && part.frame.last(part.seq) > known.trimmed =>
                    {
                        answer = Some(part.seq);
                        high = probe;
                        if (1..time_ms).contains(&part.frame.prev_ms) || part.frame.prev <= known.trimmed {
                            break;
                        }
                    }
                    other => low = other.seq() + 1,
                },
                _ => high = probe,
            }
            probe = low + (high.saturating_sub(low)) / 2;
        }
        Ok(answer.map_or(none, |seq| lsn::lsn(seq, 0).max(known.trimmed + 1)))
    }
}

/// Returns the average message size of a shard.
pub fn message_bytes(known: &ShardState) -> usize {
    let bytes = known.totals.amount.bytes.unsigned_abs() / known.totals.frames.max(1);
    usize::try_from(bytes).unwrap_or(MAX_BYTES) + MESSAGE_OVERHEAD
}

/// Raises the limits of a read to those of its fetch.
pub fn widen(limits: ReadLimits, known: &ShardState) -> ReadLimits {
    ReadLimits {
        max_batches: limits.max_batches.max(MIN_FETCH_BYTES / message_bytes(known)),
        max_bytes: limits.max_bytes.max(MIN_FETCH_BYTES),
    }
}

/// Whether `one` is the more informative message: it is earlier, or is readable where `other` is not.
fn better(one: &Found, other: &Found) -> bool {
    (one.seq(), !one.is_sound()) < (other.seq(), !other.is_sound())
}
