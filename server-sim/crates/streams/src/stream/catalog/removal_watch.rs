//! Counts and logs the records that retention or a trim removes before a reader has read them.
//!
//! The node that owns a reader, or would own it, counts for it, whether it is running or not.

use super::super::holds::read_counter::ReadCounter;
use super::super::holds::reader::{
    ListedReader, Positions, Reader, ReaderCatalog, ReaderId, ReaderKind, cursor_at,
};
use super::super::holds::removals::{ReadCursor, RemovedUnread, Sample, Span};
use super::super::holds::tally::Tally;
use super::super::{Stream, StreamId};
use super::Streams;
use super::holding::ONE_BATCH;
use crate::error::Result;
use futures::StreamExt as _;
use futures::future::join_all;
use hstream_store::{
    FIRST_LSN, Layer, Layered, LogStore, Lsn, ReadChunk, ReadLimits, ShardId, StoreError, background,
};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// Interval between two samples of a reader.
const INTERVAL: Duration = Duration::from_secs(5);
/// Minimum interval between two searches for new readers.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// Maximum time that a trim, a read or a status waits for samples.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between two warnings about a reader.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of readers sampled concurrently.
const MAX_CONCURRENT_READERS: usize = 8;

/// A sample that shows removed batches.
struct Finding {
    cursor: ReadCursor,
    earlier: Option<Sample>,
    sample: Option<Sample>,
    /// `None` if the number is unknown.
    records: Option<u64>,
    span: Option<Span>,
}

impl Streams {
    /// Starts the task that samples the readers. It runs until `stop` is cancelled or the catalog is dropped.
    pub fn watch_removals(self: &Arc<Self>, stop: CancellationToken) {
        let streams = Arc::downgrade(self);
        let changed = self.reader_changes();
        let rounds = async move {
            let mut due = Instant::now();
            while let Some(streams) = streams.upgrade() {
                if Instant::now() >= due {
                    streams.count_removals().await;
                    due = Instant::now() + INTERVAL;
                } else {
                    streams.sample_readers(&|reader| streams.needs_sample(reader)).await;
                }
                drop(streams);
                sleep(MIN_PAUSE).await;
                // A new position needs its first sample before any of its records is removed.
                let _ = timeout_at(due, changed.notified()).await;
            }
        };
        background::spawn(async move { stop.run_until_cancelled(rounds).await });
    }

    /// Returns the signal that a reader was created or moved, or that this node may own other readers.
    pub(crate) fn reader_changes(&self) -> Arc<Notify> {
        self.tallies.changed.clone()
    }

    /// Requests a sample of a reader that has skipped removed records, before its next checkpoint hides the gap.
    pub(crate) fn sample_soon(&self, reader: &ReaderId) {
        self.tallies.get_or_create(reader).state().is_due = true;
        self.tallies.changed.notify_one();
    }

    /// Returns the log through which one run of a reader must read its streams. Dropping it ends the run.
    pub async fn count_reads(
        self: &Arc<Self>,
        reader: &Reader,
        from: &Positions,
        log: Arc<dyn LogStore>,
    ) -> Arc<dyn LogStore> {
        let run = Arc::new(ReadCounter::new(reader.generation, self.cursors_at(reader, from)));
        let streams = Arc::downgrade(self);
        let tally = self.tallies.get_or_create(&reader.id);
        let earlier = tally.state().run.replace(run.clone());
        let counted = CountedReads { log, streams, reader: reader.id.clone(), tally, run };
        if let Some(earlier) = earlier.filter(|earlier| earlier.generation == reader.generation) {
            counted.sample(&earlier, None).await;
        }
        counted.sample(&counted.run, None).await;
        Arc::new(Layered(counted))
    }

    /// Returns the records that a reader has lost since its creation. Its owner takes a sample first.
    pub async fn removed_unread(&self, reader: &ReaderId) -> RemovedUnread {
        let _ = timeout(SAMPLE_TIMEOUT, self.sample_readers(&|other| other.id == *reader)).await;
        self.known_removed_unread(reader)
    }

    /// Like [`Streams::removed_unread`], as of the last sample.
    pub fn known_removed_unread(&self, reader: &ReaderId) -> RemovedUnread {
        self.tallies.losses(reader).total
    }

    /// Samples one reader. The periodic task logs and stores the result, and repeats a sample that fails.
    pub(crate) async fn sample_now(&self, reader: Reader, catalog: Arc<dyn ReaderCatalog>) {
        let tally = self.tallies.get_or_create(&reader.id);
        let _ = self.sample_reader(&ListedReader { reader, catalog }, &tally).await;
    }

    /// Returns the number of lost records of which a reader's application has not been told, and marks them as told.
    ///
    /// That mark is not stored. The losses from before this node's start count unless `positions` are beyond them.
    pub(crate) fn take_untold_losses(
        &self,
        reader: &ReaderId,
        positions: impl FnOnce() -> Vec<(ShardId, Lsn)>,
    ) -> u64 {
        let tally = self.tallies.get_or_create(reader);
        let mut state = tally.state();
        let counted = state.counted;
        if let Some(told) = state.told.replace(counted) {
            return counted - told;
        }
        drop(state);
        let losses = self.tallies.losses(reader);
        let is_recent = positions().into_iter().any(|(shard, position)| losses.is_at_loss(shard, position));
        if is_recent { losses.total.records } else { counted }
    }

    /// Returns the number of records that were removed unread since this node started, for the readers that it counts
    /// for or has counted a record for.
    pub fn removed_unread_here(&self) -> Vec<(Reader, u64)> {
        let counted = |ListedReader { reader, .. }| {
            let tally = self.tallies.get(&reader.id)?;
            let state = tally.state();
            (state.counted > 0 || state.generation.is_some()).then_some((reader, state.counted))
        };
        self.readers.known().into_iter().filter_map(counted).collect()
    }

    /// Returns the time until the oldest unread record of each stream expires, for the readers that this node counts
    /// for.
    pub async fn unread_expiries(&self) -> Vec<(ReaderId, Arc<Stream>, Duration)> {
        let mut expiries = Vec::new();
        for ListedReader { reader, .. } in self.readers.known() {
            let Some(tally) = self.tallies.get(&reader.id) else { continue };
            for stream in self.streams_of(&reader) {
                let oldest = stream.shards.iter().filter_map(|shard| {
                    let position = tally.state().samples.get(&shard.id)?.cursor.position;
                    self.log.lag(shard.id, position).ok()?.oldest_ms
                });
                let is_held = reader.held.contains(&stream.id);
                if let Some(ms) =
                    oldest.min().and_then(|oldest_ms| self.expiry_ms(&stream, oldest_ms, is_held))
                {
                    let left = Duration::from_millis(ms.saturating_sub((self.clock)()));
                    expiries.push((reader.id.clone(), stream, left));
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        expiries
    }

    /// Samples all readers of this node, and forgets the deleted ones.
    pub(crate) async fn count_removals(&self) {
        self.sample_readers(&|_| true).await;
        let ids = |all: Vec<ListedReader>| Vec::from_iter(all.into_iter().map(|listed| listed.reader.id));
        let current = async { self.readers.current().await.map(ids) };
        if let Err(error) = self.tallies.remove_orphans(ids(self.readers.known()), current).await {
            tracing::debug!(%error, "cannot remove the counts of deleted readers yet");
        }
    }

    /// Samples this node's readers of a stream. Around a trim, this makes their counts exact and durable.
    pub(super) async fn sample_readers_of(&self, stream: StreamId, only_stopped: bool) {
        let is_stopped =
            |reader: &Reader| self.tallies.get(&reader.id).is_some_and(|tally| tally.state().is_stopped());
        let selects =
            |reader: &Reader| reader.streams.contains(&stream) && (!only_stopped || is_stopped(reader));
        let _ = timeout(SAMPLE_TIMEOUT, self.sample_readers(&selects)).await;
    }

    fn needs_sample(&self, reader: &Reader) -> bool {
        self.tallies.get(&reader.id).is_none_or(|tally| {
            let state = tally.state();
            state.is_due
                || state.generation != Some(reader.generation)
                || state.run.as_ref().is_some_and(|run| run.has_ended())
        })
    }

    async fn sample_readers(&self, selects: &(dyn Fn(&Reader) -> bool + Sync)) {
        let mut readers = self.readers.known();
        readers.retain(|listed| selects(&listed.reader));
        let rounds = futures::stream::iter(readers).map(|listed| async move {
            let id = &listed.reader.id;
            let tally = self.tallies.get_or_create(&listed.reader.id);
            let sampled = self.sample_reader(&listed, &tally).await;
            self.warn(&listed.reader, &tally);
            if let Err(error) = sampled.and(self.tallies.save(id, &tally).await) {
                tracing::debug!(reader = %id, %error, "cannot count removed records yet");
            }
            // A sample can cover many shards without suspending.
            tokio::task::yield_now().await;
        });
        rounds.buffer_unordered(MAX_CONCURRENT_READERS).collect().await
    }

    async fn sample_reader(&self, listed: &ListedReader, tally: &Tally) -> Result<()> {
        let ListedReader { reader, catalog } = listed;
        let _guard = tally.sampling.lock().await;
        tally.state().is_due = false;
        if let records @ 1.. = catalog.take_removed(&reader.id) {
            self.tallies.count(&reader.id, tally, |losses| losses.total.add(records));
        }
        let run = tally.state().run.clone();
        if let Some(run) = run {
            let has_ended = run.has_ended();
            if reader.is_here && run.generation == reader.generation {
                self.sample_run(&reader.id, tally, &run, None).await;
            }
            let mut state = tally.state();
            if state.run.take_if(|now| has_ended && Arc::ptr_eq(now, &run)).is_none() {
                return Ok(());
            }
            (state.stored, state.stopped_at) = (None, Some(Instant::now()));
        }
        if !reader.is_here {
            tally.state().restart(None);
            return Ok(());
        }
        let has_moved = tally.state().restart(Some(reader.generation));
        let cursors = self.cursors(listed, tally).await?;
        let findings = self.sample(&reader.id, tally, cursors, has_moved).await;
        if !findings.is_empty() {
            // Another node may have run the reader since its cursors were read.
            tally.state().stored = None;
            let now = self.cursors(listed, tally).await?;
            self.count_confirmed(&reader.id, tally, findings, now);
        }
        Ok(())
    }

    async fn sample_run(&self, reader: &ReaderId, tally: &Tally, run: &ReadCounter, only: Option<ShardId>) {
        let has_moved = tally.state().restart(Some(run.generation));
        let findings = self.sample(reader, tally, run.cursors(only), has_moved).await;
        if !findings.is_empty() {
            self.count_confirmed(reader, tally, findings, run.cursors(only));
        }
    }

    /// Returns the cursors of a reader that counts its own reads, or else its stored ones.
    async fn cursors(&self, listed: &ListedReader, tally: &Tally) -> Result<Vec<ReadCursor>> {
        if let Some(cursors) = listed.catalog.cursors(&listed.reader) {
            tally.state().stored = None;
            return Ok(cursors);
        }
        {
            let mut state = tally.state();
            // A run may publish its last positions after it has ended.
            if let (Some(cursors), None) = (&state.stored, state.stopped_at) {
                return Ok(cursors.clone());
            }
            state.stopped_at.take_if(|at| at.elapsed() >= INTERVAL);
        }
        let positions = listed.catalog.read_positions(&listed.reader.id).await?;
        let cursors = self.cursors_at(&listed.reader, &positions);
        tally.state().stored = Some(cursors.clone());
        Ok(cursors)
    }

    fn streams_of(&self, reader: &Reader) -> Vec<Arc<Stream>> {
        let mut streams: Vec<_> = reader.streams.iter().filter_map(|id| self.by_id(*id)).collect();
        streams.sort_unstable_by_key(|stream| stream.id);
        streams.dedup_by_key(|stream| stream.id);
        streams
    }

    fn cursors_at(&self, reader: &Reader, positions: &Positions) -> Vec<ReadCursor> {
        let streams = self.streams_of(reader);
        streams.iter().flat_map(|stream| &stream.shards).map(|shard| cursor_at(positions, shard.id)).collect()
    }

    /// Samples the cursors. Returns the samples that show removed batches, and keeps the others.
    ///
    /// A reader that `has_moved` has not lost the records that were already gone.
    async fn sample(
        &self,
        reader: &ReaderId,
        tally: &Tally,
        cursors: Vec<ReadCursor>,
        has_moved: bool,
    ) -> Vec<Finding> {
        let offsets = join_all(cursors.iter().map(|at| self.log.record_offset(at.shard, at.position))).await;
        let losses = self.tallies.losses(reader);
        let mut findings = Vec::new();
        for (cursor, offset) in cursors.into_iter().zip(offsets) {
            let earlier = tally.state().samples.get(&cursor.shard).copied();
            let earlier = earlier.filter(|earlier| earlier.is_comparable(&cursor));
            // The next sample of an unavailable shard covers this interval too.
            let Some(offset) = offset.ok().filter(|offset| offset.is_some() || earlier.is_none()) else {
                continue;
            };
            let (sample, removed) =
                offset.map(|offset| Sample::next(earlier.as_ref(), cursor, offset)).unzip();
            let is_exact = earlier.is_some() || has_moved || cursor.reads.is_from_oldest();
            let records = is_exact.then(|| removed.unwrap_or(0));
            let span = match records {
                Some(0) if cursor.reads.is_from_oldest() => None,
                _ => self.removed_span(&cursor, records != Some(0)).await,
            };
            if records > Some(0) || span.is_some_and(|span| !losses.covers(cursor.shard, span)) {
                findings.push(Finding { cursor, earlier, sample, records, span });
            } else if let Some(sample) = sample {
                tally.state().samples.insert(cursor.shard, sample);
            }
        }
        findings
    }

    /// Returns the removed LSNs that follow a cursor, or else those that it has skipped last.
    async fn removed_span(&self, cursor: &ReadCursor, may_read: bool) -> Option<Span> {
        let shard = cursor.shard;
        let after = cursor.position;
        let has_expired = |stream: Arc<Stream>| {
            self.expiry_ms(&stream, stream.created_ms, false).is_some_and(|ms| ms <= (self.clock)())
        };
        if may_read && self.by_shard(shard).is_some_and(has_expired) {
            // The trim point includes the batches that a TTL has removed only after a read has missed them.
            let _ = self.log.read(shard, after.saturating_add(1), ONE_BATCH).await;
        }
        let up_to = self.log.trim_point(shard).ok()?.saturating_sub(1);
        let ahead = (up_to > after && up_to >= FIRST_LSN).then_some(Span { after, up_to });
        ahead.or(cursor.reads.last_gap)
    }

    /// Counts the findings that still hold, given the cursors `now`.
    fn count_confirmed(
        &self,
        reader: &ReaderId,
        tally: &Tally,
        mut findings: Vec<Finding>,
        now: Vec<ReadCursor>,
    ) {
        let now: HashMap<_, _> = now.into_iter().map(|cursor| (cursor.shard, cursor)).collect();
        findings.retain(|Finding { cursor, earlier, .. }| {
            now.get(&cursor.shard).is_some_and(|now| cursor.confirms_loss(earlier.as_ref(), now))
        });
        self.tallies.count(reader, tally, |losses| {
            findings.iter().for_each(|found| losses.add(found.cursor.shard, found.span, found.records));
        });
        tally
            .state()
            .samples
            .extend(findings.iter().filter_map(|found| Some((found.cursor.shard, found.sample?))));
    }

    /// Logs the records that were counted since the last warning, unless that was recent.
    fn warn(&self, reader: &Reader, tally: &Tally) {
        let mut state = tally.state();
        let records = state.counted - state.logged.map_or(0, |(_, logged)| logged);
        if records == 0 || state.logged.is_some_and(|(at, _)| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        state.logged = Some((Instant::now(), state.counted));
        drop(state);
        let ReaderId { kind, name, .. } = &reader.id;
        let [subscription, table, view, query, connector] = [
            ReaderKind::Subscription,
            ReaderKind::Table,
            ReaderKind::View,
            ReaderKind::Query,
            ReaderKind::Connector,
        ]
        .map(|wanted| (*kind == wanted).then_some(name.as_str()));
        let stream =
            Vec::from_iter(self.streams_of(reader).iter().map(|stream| stream.name.as_str())).join(", ");
        let is_lower_bound = self.known_removed_unread(&reader.id).is_lower_bound.then_some(true);
        let verb = if *kind == ReaderKind::Subscription { "deliver" } else { "read" };
        tracing::warn!(
            subscription,
            table,
            view,
            query,
            connector,
            stream,
            records,
            is_lower_bound,
            "retention or a trim removed records before the {kind} could {verb} them"
        );
    }
}

/// The `LogStore` decorator of one run of a reader.
#[derive(Debug)]
struct CountedReads {
    log: Arc<dyn LogStore>,
    streams: Weak<Streams>,
    reader: ReaderId,
    tally: Arc<Tally>,
    run: Arc<ReadCounter>,
}

impl CountedReads {
    async fn sample(&self, run: &ReadCounter, only: Option<ShardId>) {
        let Some(streams) = self.streams.upgrade() else { return };
        let sampled = async {
            let _guard = self.tally.sampling.lock().await;
            streams.sample_run(&self.reader, &self.tally, run, only).await;
            // Once the reader has stored a position after a gap, no later owner could detect the loss.
            streams.tallies.save(&self.reader, &self.tally).await
        };
        // The periodic task does what this leaves undone.
        let _ = timeout(SAMPLE_TIMEOUT, Box::pin(sampled)).await;
    }
}

impl Layer for CountedReads {
    fn log(&self) -> &Arc<dyn LogStore> {
        &self.log
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk, StoreError> {
        let pending = self.run.begin_read(shard);
        let chunk = self.log.read(shard, from, limits).await?;
        let has_jumped = pending.finish(from, &chunk);
        if has_jumped || chunk.gap.is_some() {
            self.sample(&self.run, Some(shard)).await;
        }
        Ok(chunk)
    }
}

impl Drop for CountedReads {
    fn drop(&mut self) {
        self.run.end();
        if let Some(streams) = self.streams.upgrade() {
            streams.tallies.changed.notify_one();
        }
    }
}
