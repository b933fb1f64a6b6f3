//! Loads and snapshots a shard's producer stamps on the nodes that append to it.
//!
//! Stamps are stored in the frames. To avoid replaying a whole shard, appending nodes write snapshots to a separate
//! stream, periodically and always before frames are removed. Each frame names the last earlier frame with stamps,
//! which shows whether a snapshot and the later frames are complete.

use super::chunk::LoadedFrame;
use super::engine::Engine;
use super::lsn::{self, EMPTY_TAIL};
use super::responses::{Stored, unreachable};
use super::shard::Shard;
use super::snapshots::{MAX_MESSAGE_BYTES, Snapshots, decode_part};
use super::stamp_chain::StampChain;
use crate::agreement::{Selection, Start};
use crate::backoff::{REQUEST_BACKOFF, back_off};
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::producer_table::ProducerTable;
use hstream_store::{Lsn, Result, ShardId, StoreError, background};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// A snapshot is due after this many stamped frames, or this many bytes.
const SNAPSHOT_AFTER_FRAMES: u64 = 256;
const SNAPSHOT_AFTER_BYTES: usize = 32 << 20;
/// Idle time after which a shard's remaining stamps are snapshotted.
pub const SNAPSHOT_AFTER_IDLE: Duration = Duration::from_secs(10);
/// Maximum number of snapshot messages read per shard.
const MAX_PARTS: usize = 1000;
/// Number of snapshot messages in the first request. A shard usually has one.
const FIRST_PARTS: usize = 2;
/// How long missing stamps are retried before they count as lost. The responding replica may lag.
const REPLICA_LAG_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of attempts to load the stamps while other nodes append.
const MAX_LOAD_ATTEMPTS: usize = 4;

/// Ends the collection started by [`Writer::gather`](super::append_queue::Writer::gather), even if the load fails or is
/// cancelled.
struct GatherGuard<'a>(&'a Shard);

impl Drop for GatherGuard<'_> {
    fn drop(&mut self) {
        if let Some(writer) = &mut self.0.state().writer {
            writer.stop_gathering();
        }
    }
}

impl Engine {
    /// Loads the stamps of a shard, unless they are loaded.
    ///
    /// All callers share one task, which continues if they give up.
    pub async fn load_stamps(self: &Arc<Self>, shard: &Arc<Shard>) -> Result<()> {
        let mut may_retry = true;
        loop {
            let (mut load, was_running) = {
                let mut state = shard.live()?;
                if state.writer().is_loaded() {
                    return Ok(());
                }
                let running = state.stamp_load.clone().filter(|load| load.has_changed().is_ok());
                let was_running = running.is_some();
                let load = running.unwrap_or_else(|| self.start_stamp_load(shard));
                state.stamp_load = Some(load.clone());
                (load, was_running)
            };
            let outcome = load.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
            match outcome.unwrap_or(Err(StoreError::Closed)) {
                // The cause may have ended before this call began.
                Err(_) if was_running && std::mem::take(&mut may_retry) => {}
                outcome => return outcome,
            }
        }
    }

    fn start_stamp_load(self: &Arc<Self>, shard: &Arc<Shard>) -> watch::Receiver<Option<Result<()>>> {
        let (done, load) = watch::channel(None);
        let engine = Arc::clone(self);
        let shard = Arc::clone(shard);
        background::spawn(async move {
            let began = Instant::now();
            let Some(outcome) = engine.end.run_until_cancelled(engine.read_stamps(&shard)).await else {
                return;
            };
            engine.log_stamp_load(shard.spec.shard, began.elapsed(), &outcome);
            shard.state().stamp_load = None;
            done.send_replace(Some(outcome));
        });
        load
    }

    /// Logs a load that has made appends fail.
    fn log_stamp_load(&self, shard: ShardId, took: Duration, outcome: &Result<()>) {
        let problem = match outcome {
            Ok(()) if took < self.settings.timeout => return,
            Err(StoreError::ShardNotFound(_) | StoreError::Closed) => return,
            Ok(()) => format!("loading its producer stamps took {took:.1?}"),
            Err(error) => format!("its producer stamps cannot be loaded: {error}"),
        };
        if let Some(times) = self.stamp_warnings.due() {
            tracing::warn!(shard, "appends to a shard are delayed{times}: {problem}");
        }
    }

    async fn read_stamps(&self, shard: &Shard) -> Result<()> {
        let _gathering = GatherGuard(shard);
        let lags_until = Instant::now() + REPLICA_LAG_TIMEOUT;
        let mut backoff = REQUEST_BACKOFF;
        let mut asks_all = false;
        let mut tries = 0;
        while tries < MAX_LOAD_ATTEMPTS {
            self.hear(shard).await?;
            let known = {
                let mut state = shard.live()?;
                if state.writer().is_loaded() {
                    return Ok(());
                }
                state.writer().gather();
                state.known
            };
            let mut table = ProducerTable::default();
            let mut whole = true;
            let mut read_back = 0;
            if known.stamped > 0 {
                let id = shard.spec.shard;
                let found = if asks_all {
                    self.snapshots_on_all_replicas(id).await?
                } else {
                    self.snapshots_of(id).await?
                };
                shard.live()?.writer().snapshots = found.keys().copied().collect();
                let covers;
                (covers, table) = found.into_iter().next_back().unwrap_or((EMPTY_TAIL, table));
                // Sequence of the last frame with stamps that is in the table.
                let mut last = lsn::seq(covers);
                let StampChain { frames: parts, broken_at } =
                    self.stamp_chain(shard, last, known.stamped).await?;
                let mut before = Vec::new();
                whole = broken_at.is_none();
                if let Some(at) = broken_at.filter(|_| asks_all) {
                    // No link leads to the earlier frames, so scan for them.
                    let stamped = |part: &LoadedFrame| part.frame.is_stamped().then(|| part.without_bodies());
                    self.frames(shard, lsn::lsn(last + 1, 0), at, |part| before.extend(stamped(part)))
                        .await?;
                }
                read_back = (before.len() + parts.len()) as u64;
                for part in before.iter().chain(parts.iter().rev()) {
                    record(part, covers, &mut table, &mut last, &mut whole);
                }
            }
            if !whole && back_off(&mut backoff, lags_until).await.is_ok() {
                // The frame may have just been snapshotted or removed.
                shard.lane.catch_up().await?;
                continue;
            }
            // A replica may lag for longer, or lack the snapshot.
            if !whole && !std::mem::replace(&mut asks_all, true) {
                continue;
            }
            let now_ms = (self.settings.clock)();
            if !whole {
                let shard = shard.spec.shard;
                tracing::warn!(shard, "producer stamps are missing: their batches have expired or are lost");
                self.directory.record_lost_stamps(shard, now_ms).await?;
                // A new snapshot keeps other nodes from finding the same loss.
                read_back += 1;
            }
            table.shrink(&self.settings.producers, now_ms);
            let loaded = {
                let mut state = shard.live()?;
                let writer = state.writer();
                let loaded = writer.load(table);
                if loaded && read_back > 0 {
                    // The node that appended these frames has not snapshotted them and may have failed.
                    writer.uncovered.frames += read_back;
                    writer.uncovered.since = Some(Instant::now());
                }
                loaded
            };
            if loaded {
                return Ok(());
            }
            tries += 1;
        }
        Err(unreachable(
            "loading the producer stamps",
            "other nodes append faster than the stamps can be read",
        ))
    }

    /// Starts a background snapshot if enough was appended since the last one.
    pub fn snapshot_if_due(self: &Arc<Self>, shard: &Arc<Shard>) {
        {
            let mut state = shard.state();
            let uncovered = &mut state.writer().uncovered;
            let due = uncovered.frames > 0
                && (uncovered.frames >= SNAPSHOT_AFTER_FRAMES || uncovered.bytes >= SNAPSHOT_AFTER_BYTES);
            if !due || std::mem::replace(&mut uncovered.writing, true) {
                return;
            }
        }
        let engine = Arc::clone(self);
        let shard = Arc::clone(shard);
        background::spawn(async move {
            if let Err(error) = engine.snapshot(&shard).await {
                tracing::debug!(shard = shard.spec.shard, %error, "cannot snapshot the producer stamps");
            }
        });
    }

    /// Ensures that a snapshot covers the stamps of all stored frames.
    pub async fn snapshot_stamps(self: &Arc<Self>, shard: &Arc<Shard>) -> Result<()> {
        if shard.known()?.stamped == 0 {
            return Ok(());
        }
        self.load_stamps(shard).await?;
        let covered = {
            let mut state = shard.live()?;
            let stamped = state.known.stamped;
            let writer = state.writer();
            let covered = writer.snapshots.iter().any(|covers| lsn::seq(*covers) >= stamped);
            if covered {
                writer.uncovered.frames = 0;
            }
            covered
        };
        if covered { Ok(()) } else { self.snapshot(shard).await }
    }

    /// Writes a snapshot of a shard's stamps.
    pub async fn snapshot(&self, shard: &Shard) -> Result<()> {
        let outcome = self.write_snapshot(shard).await;
        if let Ok(mut state) = shard.live() {
            state.writer().uncovered.writing = false;
        }
        outcome
    }

    async fn write_snapshot(&self, shard: &Shard) -> Result<()> {
        let (table, covers, before) = {
            let mut state = shard.live()?;
            let covers = state.known.tail;
            let writer = state.writer();
            let Some(table) = writer.table() else {
                return Err(unreachable(
                    "writing a snapshot of the producer stamps",
                    "other nodes have appended meanwhile",
                ));
            };
            (table, covers, writer.uncovered)
        };
        let id = shard.spec.shard;
        for (subject, payload) in self.snapshots.messages(id, covers, &table) {
            self.store_part(&subject, payload).await?;
        }
        let old = {
            let mut state = shard.live()?;
            let writer = state.writer();
            let uncovered = &mut writer.uncovered;
            uncovered.frames = uncovered.frames.saturating_sub(before.frames);
            uncovered.bytes = uncovered.bytes.saturating_sub(before.bytes);
            let snapshots = &mut writer.snapshots;
            let old: Vec<Lsn> = snapshots.iter().copied().filter(|old| *old < covers).collect();
            snapshots.retain(|old| *old > covers);
            snapshots.push(covers);
            old
        };
        for old in old {
            // If this fails, the next node that loads the snapshots removes the old ones.
            self.jetstream.purge(&self.snapshots.stream, &self.snapshots.of(id, old), None).await?;
        }
        Ok(())
    }

    pub async fn store_part(&self, subject: &str, payload: Bytes) -> Result<()> {
        let deadline = Instant::now() + self.settings.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let written =
                self.jetstream.publish_until(subject, HeaderMap::new(), payload.clone(), deadline).await;
            let Err(error) = written else { return Ok(()) };
            let reason = error.passing()?;
            let failed = || unreachable("writing a snapshot of the producer stamps", &reason);
            back_off(&mut backoff, deadline).await.map_err(|()| failed())?;
        }
    }

    /// Reads a shard's complete snapshots from any replica, keyed by the LSN that they cover.
    pub async fn snapshots_of(&self, shard: ShardId) -> Result<BTreeMap<Lsn, ProducerTable>> {
        let Snapshots { stream, .. } = &self.snapshots;
        let reads = &self.jetstream.reads;
        let subjects = self.snapshots.all(shard);
        // A small request takes little of the read budget, so that many shards can load at once.
        let mut stored = reads.last_of_each(stream, &subjects, FIRST_PARTS, MAX_MESSAGE_BYTES).await?;
        if stored.len() >= FIRST_PARTS {
            stored = reads.last_of_each(stream, &subjects, MAX_PARTS, MAX_MESSAGE_BYTES).await?;
        }
        Ok(assemble(shard, stored))
    }

    /// Reads the snapshots that any replica has.
    async fn snapshots_on_all_replicas(&self, shard: ShardId) -> Result<BTreeMap<Lsn, ProducerTable>> {
        if self.settings.replicas == 1 {
            return self.snapshots_at_leader(shard).await;
        }
        let selection = Selection::with_payloads(&self.snapshots.all(shard), Start::LastOfEachSubject);
        let listing = self.snapshot_replicas.last_of_each_on_all(&selection).await?;
        Ok(assemble(shard, listing.into_newest().into_iter().map(Stored::of).collect()))
    }

    /// Reads the snapshots from the leader, one message at a time.
    pub async fn snapshots_at_leader(&self, shard: ShardId) -> Result<BTreeMap<Lsn, ProducerTable>> {
        let stream = &self.snapshots.stream;
        let subjects = self.snapshots.all(shard);
        let mut found = Vec::new();
        let mut from = 1;
        while found.len() < MAX_PARTS
            && let Some(stored) = self.jetstream.reads.next_at_leader(stream, &subjects, from).await?
        {
            from = stored.seq + 1;
            found.push(stored);
        }
        Ok(assemble(shard, found))
    }

    /// Returns the shard and covered LSN of every snapshot message.
    pub async fn covered(&self) -> Result<Vec<(ShardId, Lsn)>> {
        let subjects = self.jetstream.subjects(&self.snapshots.stream).await?;
        Ok(subjects.iter().filter_map(|subject| self.snapshots.about(subject)).collect())
    }

    /// Removes the snapshots of a deleted shard.
    pub async fn purge_snapshots(&self, shard: ShardId) -> Result<()> {
        self.jetstream.purge(&self.snapshots.stream, &self.snapshots.all(shard), None).await
    }
}

/// Assembles the complete snapshots from their parts.
fn assemble(shard: ShardId, stored: Vec<Stored>) -> BTreeMap<Lsn, ProducerTable> {
    let mut parts: BTreeMap<(Lsn, u32), BTreeMap<usize, (usize, Bytes)>> = BTreeMap::new();
    for stored in stored {
        if let Some((covers, by, part, count, chunk)) = decode_part(shard, &stored.payload) {
            parts.entry((covers, by)).or_default().insert(part, (count, chunk));
        }
    }
    let whole = parts.into_iter().filter_map(|((covers, _), parts)| {
        let count = parts.values().next()?.0;
        let bytes: Vec<u8> = parts.values().flat_map(|(_, chunk)| chunk.iter().copied()).collect();
        let whole = parts.len() == count && parts.keys().copied().eq(0..count);
        let mut input = bytes.as_slice();
        // Trailing bytes come from a later release.
        Some((covers, whole.then(|| ProducerTable::decode(&mut input)).flatten()?))
    });
    whole.collect()
}

/// Adds a frame's stamps to a table that covers the LSNs up to `covers`. `last` is the last stamped frame in the table.
/// If the frame names a later one, stamps are missing and `whole` is cleared.
fn record(part: &LoadedFrame, covers: Lsn, table: &mut ProducerTable, last: &mut u64, whole: &mut bool) {
    let frame = &part.frame;
    if part.seq <= lsn::seq(covers) {
        return;
    }
    *whole &= frame.stamped <= *last;
    for (at, batch) in frame.batches.iter().enumerate() {
        if let Some(stamp) = &batch.stamp {
            table.record(stamp, lsn::lsn(part.seq, at), batch.records, frame.time_ms);
            *last = part.seq;
        }
    }
}
