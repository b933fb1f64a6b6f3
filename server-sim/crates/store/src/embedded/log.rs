//! The [`LogStore`] implementation of the embedded store.

use super::entry::Entry;
use super::frame::{HEADER_LEN, Header};
use super::queue::{BatchItem, Control, ControlItem, Item, RetentionChange};
use super::scrub;
use super::segments::{Segment, frame_len};
use super::shard::{Accepted, Shard};
use super::shared::{Shared, blocking};
use super::space::Space;
use crate::condition::{AppendCondition, Priority};
use crate::named_producer::NamedPosition;
use crate::scrub::ScrubReport;
use crate::{
    Appended, Lag, LogStats, LogStore, Lsn, Measured, NewBatch, RECLAIM_TIMEOUT, ReadChunk, ReadLimits,
    Result, ShardId, ShardSpec, StoreError, StoredBatch, TailWatch,
};
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, oneshot};
use tokio::time::timeout;

/// Maximum batch size. Offsets in a segment have 32 bits.
const MAX_BATCH_BYTES: usize = 512 << 20;
/// Maximum number of trims per write. Applying them blocks other writes.
const MAX_TRIMS_PER_WRITE: usize = 4096;
/// Contiguous frames are read in one call, up to this size.
const MAX_COALESCED_READ_BYTES: u64 = 1 << 20;
/// Reads up to this size are served inline from the page cache, which is faster than a thread switch.
const MAX_INLINE_READ_BYTES: u64 = 64 << 10;

/// A handle to the log. The writer thread ends when the last handle is dropped.
#[derive(Debug)]
pub struct SegmentLog {
    pub(super) shared: Arc<Shared>,
}

impl Drop for SegmentLog {
    fn drop(&mut self) {
        self.shared.queue.close();
        self.shared.closing.store(true, Ordering::Relaxed);
        self.shared.housekeeping.notify_one();
        self.shared.scrub.wake();
    }
}

impl SegmentLog {
    fn check_open(&self) -> Result<()> {
        match self.shared.queue.stopped() {
            Some(StoreError::Closed) => Err(StoreError::Closed),
            _ => Ok(()),
        }
    }

    fn shard(&self, id: ShardId) -> Result<Arc<Shard>> {
        self.check_open()?;
        self.shared.find(id).ok_or(StoreError::ShardNotFound(id))
    }

    /// Waits for capacity in the write queue.
    async fn queue_room(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        // An item larger than the queue takes its whole capacity.
        let wanted = bytes.saturating_add(HEADER_LEN).min(self.shared.options.queue_bytes);
        let wanted = u32::try_from(wanted).unwrap_or(u32::MAX);
        let room = Arc::clone(&self.shared.room).acquire_many_owned(wanted).await;
        room.map_err(|_| self.shared.stop_reason())
    }

    async fn reply<T>(&self, reply: oneshot::Receiver<Result<T>>) -> Result<T> {
        reply.await.unwrap_or_else(|_| Err(self.shared.stop_reason()))
    }

    async fn write(&self, shard: ShardId, batch: NewBatch, condition: AppendCondition) -> Result<Appended> {
        let shard = self.shard(shard)?;
        if batch.bytes.len() > MAX_BATCH_BYTES {
            return Err(StoreError::Io(format!(
                "a batch of {} bytes cannot be stored; the limit is {MAX_BATCH_BYTES}",
                batch.bytes.len()
            )));
        }
        // Appends queue in the order of their first poll, even if tokio's cooperative budget is used up.
        let append_lock = match shard.append_lock.try_lock() {
            Ok(append_lock) => append_lock,
            Err(_) => tokio::task::unconstrained(shard.append_lock.lock()).await,
        };
        let room = self.queue_room(batch.bytes.len()).await?;
        let body_crc = crc32c::crc32c(&batch.bytes);
        let NewBatch { bytes, records, producer } = batch;
        let enqueue = |lsn, time_ms, generation| {
            let shard = Arc::clone(&shard);
            let item = BatchItem {
                shard,
                generation,
                lsn,
                time_ms,
                records,
                producer,
                bytes,
                body_crc,
                priority: condition.priority,
                _room: room,
            };
            self.shared.queue.push(Item::Batch(item))
        };
        let now = (self.shared.options.clock)();
        let accepted = shard.accept(
            records,
            producer.as_ref(),
            &condition,
            &self.shared.options.producers,
            now,
            enqueue,
        )?;
        drop(append_lock);
        match accepted {
            Accepted::Known(appended) => Ok(appended),
            Accepted::Write(reply) | Accepted::Wait(reply) => self.reply(reply).await,
        }
    }

    async fn control(
        &self,
        control: Control,
        exclusive: Option<OwnedMutexGuard<()>>,
        bytes: usize,
    ) -> Result<()> {
        let room = self.queue_room(bytes).await?;
        self.submit(control, exclusive, room)?.await.unwrap_or_else(|_| Err(self.shared.stop_reason()))
    }

    fn submit(
        &self,
        control: Control,
        exclusive: Option<OwnedMutexGuard<()>>,
        room: OwnedSemaphorePermit,
    ) -> Result<oneshot::Receiver<Result<()>>> {
        let (done, reply) = oneshot::channel();
        self.shared.queue.push(Item::Control(ControlItem {
            control,
            done,
            _room: room,
            _exclusive: exclusive,
        }))?;
        Ok(reply)
    }

    /// Trims the batches that are older than their shard's retention, grouping many shards per write.
    pub(super) async fn enforce_retention(&self, now_ms: u64) -> Result<()> {
        let mut trims = Vec::new();
        for shard in self.shared.sorted_shards() {
            shard.state().recent_keys.shrink();
            trims.extend(shard.expired(now_ms).map(|up_to| (shard.spec.shard, up_to)));
        }
        for trims in trims.chunks(MAX_TRIMS_PER_WRITE) {
            self.control(Control::Trim(trims.to_vec()), None, trims.len() * 16).await?;
        }
        if trims.is_empty() { Ok(()) } else { self.remove_dead().await }
    }

    /// Removes the segments that no shard needs, waiting at most [`RECLAIM_TIMEOUT`].
    async fn remove_dead(&self) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let removal = blocking(move || {
            if let Some(_open) = shared.open() {
                shared.remove_dead();
            }
            // The remaining segments may now be worth compacting.
            shared.housekeeping.notify_one();
        });
        // The removal continues after the timeout.
        timeout(RECLAIM_TIMEOUT, removal).await.unwrap_or(Ok(()))
    }
}

#[async_trait]
impl LogStore for SegmentLog {
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()> {
        if shards.is_empty() {
            return Ok(());
        }
        let bytes = shards.len() * 12;
        let exclusive = Arc::clone(&self.shared.exclusive).lock_owned().await;
        let mut seen = HashSet::with_capacity(shards.len());
        for spec in shards {
            if !seen.insert(spec.shard) || self.shared.find(spec.shard).is_some() {
                return Err(StoreError::ShardExists(spec.shard));
            }
        }
        self.control(Control::Create(shards.to_vec()), Some(exclusive), bytes).await
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        let exclusive = Arc::clone(&self.shared.exclusive).lock_owned().await;
        let mut doomed: Vec<Arc<Shard>> = shards.iter().filter_map(|id| self.shared.find(*id)).collect();
        doomed.sort_by_key(|shard| shard.spec.shard);
        doomed.dedup_by_key(|shard| shard.spec.shard);
        if doomed.is_empty() {
            return Ok(());
        }
        let room = self.queue_room(doomed.len() * 8).await?;
        // There must be no await between marking and queueing. That keeps batches from following the
        // deletion, and the future from being dropped in between.
        doomed.iter().for_each(|shard| shard.state().deleting = true);
        let reply = self.submit(Control::Delete(doomed), Some(exclusive), room)?;
        self.reply(reply).await?;
        self.remove_dead().await
    }

    fn shards(&self) -> Vec<ShardSpec> {
        self.shared.sorted_shards().iter().map(|shard| shard.spec()).collect()
    }

    async fn set_retention(&self, shards: &[ShardId], secs: u32, revision: u64) -> Result<Option<u32>> {
        let change = RetentionChange { shards: shards.to_vec(), secs, revision };
        self.control(Control::Retention(change), None, shards.len() * 8).await.map(|()| None)
    }

    async fn start_scrub(&self) -> Result<()> {
        self.check_open()?;
        scrub::request(&self.shared);
        Ok(())
    }

    async fn scrub_report(&self) -> Result<ScrubReport> {
        self.check_open()?;
        Ok(scrub::report(&self.shared))
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.write(shard, batch, AppendCondition::default()).await
    }

    async fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> Result<Appended> {
        self.write(shard, batch, condition).await
    }

    fn room(&self, _shard: ShardId, priority: Priority) -> Option<u64> {
        Space::recent(&self.shared).room(priority)
    }

    fn accepted_tail(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.shard(shard)?.accepted_tail())
    }

    fn keyless_through(&self, shard: ShardId, after: Lsn) -> Result<Lsn> {
        Ok(self.shard(shard)?.keyless_through(after))
    }

    /// Fences are not persisted, because no in-flight batch outlives the process.
    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        self.shard(shard)?.fence(producer, epoch)
    }

    async fn named_positions(&self, shard: ShardId) -> Result<Vec<NamedPosition>> {
        let shard = self.shard(shard)?;
        if let Some(pending) = shard.last_pending() {
            self.reply(pending).await?;
        }
        // After a failed sync, the disk may have batches that the table lacks.
        self.shared.queue.stopped().map_or_else(|| Ok(shard.named_positions()), Err)
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        let shard = self.shard(shard)?;
        loop {
            let plan = shard.plan(from, limits)?;
            let mut chunk = ReadChunk { gap: plan.gap, batches: Vec::new(), next: plan.next };
            if plan.entries.is_empty() {
                return Ok(chunk);
            }
            let wanted = plan.entries.len();
            let first = plan.entries.first().map_or(from, |entry| entry.lsn);
            chunk.batches = match load_cached(&self.shared, &shard, &plan.entries) {
                Some(batches) => batches,
                None => {
                    let shared = Arc::clone(&self.shared);
                    let source = Arc::clone(&shard);
                    blocking(move || load(&shared, &source, &plan.entries)).await??
                }
            };
            if chunk.batches.len() < wanted {
                // The remaining batches were trimmed, moved or found damaged during the read.
                if chunk.batches.is_empty() && chunk.gap.is_none() {
                    continue;
                }
                chunk.next = chunk.batches.last().map_or(first, |batch| batch.lsn + 1);
            }
            return Ok(chunk);
        }
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        self.shard(shard)?.tail()
    }

    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        self.shard(shard)?.watch().map(TailWatch::from)
    }

    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        Ok(self.shard(shard)?.trimmed()? + 1)
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        let found = self.shard(shard)?;
        let up_to = up_to.min(found.tail()?);
        if up_to <= found.trimmed()? {
            return Ok(());
        }
        self.control(Control::Trim(vec![(shard, up_to)]), None, 0).await?;
        self.remove_dead().await
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.shard(shard)?.find_time(time_ms, (self.shared.options.clock)())
    }

    async fn find_kept(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.shard(shard)?.find_kept(time_ms, (self.shared.options.clock)())
    }

    async fn find_expired(&self, shard: ShardId, secs: u32) -> Result<Option<Lsn>> {
        Ok(self.shard(shard)?.older_than(secs, self.shared.retention_time_ms()))
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        Ok(self.shard(shard)?.behind(after, (self.shared.options.clock)())?.lag)
    }

    async fn measure(&self, shard: ShardId, after: Lsn) -> Result<Measured> {
        self.shard(shard)?.behind(after, (self.shared.options.clock)())
    }

    async fn record_offset(&self, shard: ShardId, after: Lsn) -> Result<Option<i64>> {
        Ok(i64::try_from(self.shard(shard)?.record_offset(after)?).ok())
    }

    fn figures(&self) -> LogStats {
        let shared = &*self.shared;
        let segments = shared.segments.in_order();
        let options = &shared.options;
        let queued = options.queue_bytes.saturating_sub(shared.room.available_permits());
        LogStats {
            // For the active segment, only live batches are counted.
            bytes: segments.iter().map(|segment| segment.len.max(segment.live)).sum(),
            live_bytes: segments.iter().map(|segment| segment.live).sum(),
            segments: segments.len() as u64,
            damaged_segments: segments.iter().filter(|segment| segment.damaged).count() as u64,
            queued_bytes: queued as u64,
            queue_bytes: options.queue_bytes as u64,
            free_bytes: Space::of(shared).room(Priority::Normal),
            is_writable: shared.queue.stopped().is_none(),
            syncs: Some(shared.syncs.clone()),
        }
    }

    async fn outgrow(&self, given_out: &[(ShardId, Lsn)]) -> Result<()> {
        for (id, lsn) in given_out {
            let Some(shard) = self.shared.find(*id) else { continue };
            let Some(tail) = shard.tail().ok().filter(|tail| tail < lsn) else { continue };
            let what =
                format!("the log of shard {id} ends with LSN {tail}, but LSN {lsn} was read from it before");
            if !self.shared.options.serve_damaged {
                return Err(StoreError::Corrupt(format!(
                    "{what}; restore the whole directory from a backup, or start with --serve-damaged-log, which tells \
                     readers what is lost"
                )));
            }
            tracing::error!("{what}; new batches get higher LSNs");
            shard.outgrow(*lsn);
        }
        Ok(())
    }
}

/// Reads batches from disk, stopping at the first one that is gone or has moved.
///
/// If fewer batches than requested are returned, the caller must plan the read again.
pub(super) fn load(shared: &Shared, shard: &Shard, entries: &[Entry]) -> Result<Vec<StoredBatch>> {
    let mut batches = Vec::with_capacity(entries.len());
    let mut rest = entries;
    while let Some(first) = rest.first() {
        let run = contiguous_len(rest);
        let found = shared.segments.get(&*shared.disk, first.segment);
        let found = found.map_err(|error| StoreError::Io(format!("opening a segment failed: {error}")))?;
        let Some(segment) = found else {
            // The batch may have been trimmed, deleted or compacted. The next plan will show that.
            shared.lose(shard, first, "its segment is missing");
            return Ok(batches);
        };
        let (together, after) = rest.split_at(run);
        let len = together.iter().map(frame_len).sum::<u64>();
        let mut bytes = vec![0; usize::try_from(len).map_err(|error| StoreError::Io(error.to_string()))?];
        match segment.file.read_at(u64::from(first.offset), &mut bytes) {
            Ok(()) => {}
            // The file was truncated externally. Find the first affected frame.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                if together.len() == 1 {
                    shared.lose(shard, first, "its segment file is truncated");
                    return Ok(batches);
                }
                let Some(single) = rest.get(..1) else { return Ok(batches) };
                batches.extend(load(shared, shard, single)?);
                return Ok(batches);
            }
            Err(error) => {
                return Err(StoreError::Io(format!("reading {} failed: {error}", segment.id.name())));
            }
        }
        if let Err(broken) = unframe(&segment, shard, together, bytes.into(), &mut batches) {
            shared.lose(shard, broken, "it does not match its checksum");
            return Ok(batches);
        }
        rest = after;
    }
    Ok(batches)
}

/// Reads a few batches from the page cache without blocking.
///
/// Returns `None` if that would block or a batch is damaged. The caller then falls back to [`load`].
fn load_cached(shared: &Shared, shard: &Shard, entries: &[Entry]) -> Option<Vec<StoredBatch>> {
    if entries.iter().map(frame_len).sum::<u64>() > MAX_INLINE_READ_BYTES {
        return None;
    }
    let mut batches = Vec::with_capacity(entries.len());
    let mut rest = entries;
    while let Some(first) = rest.first() {
        let (together, after) = rest.split_at(contiguous_len(rest));
        let segment = shared.segments.get_open(first.segment)?;
        let mut bytes = vec![0; together.iter().map(frame_len).sum::<u64>() as usize];
        if !segment.file.read_cached_at(u64::from(first.offset), &mut bytes) {
            return None;
        }
        unframe(&segment, shard, together, bytes.into(), &mut batches).ok()?;
        rest = after;
    }
    Some(batches)
}

/// Extracts batches from the contiguous frames in `bytes`. Fails with the first damaged entry.
fn unframe<'a>(
    segment: &Segment,
    shard: &Shard,
    entries: &'a [Entry],
    mut bytes: Bytes,
    batches: &mut Vec<StoredBatch>,
) -> Result<(), &'a Entry> {
    for entry in entries {
        let frame = bytes.split_to((frame_len(entry) as usize).min(bytes.len()));
        let position = segment.position(entry.offset);
        // Take all fields from the frame. The index file is trusted only for the position.
        let header = Header::of_batch(&frame, position, shard.spec.shard, entry.lsn).ok_or(entry)?;
        let Header { lsn, time_ms, records, .. } = header;
        batches.push(StoredBatch { lsn, time_ms, records, bytes: frame.slice(HEADER_LEN..) });
    }
    Ok(())
}

/// Returns the end offset of a batch's frame.
pub(super) fn end_of(entry: &Entry) -> u64 {
    u64::from(entry.offset) + frame_len(entry)
}

/// Returns how many leading `entries` are contiguous and fit in one read. The result is at least 1.
fn contiguous_len(entries: &[Entry]) -> usize {
    let start = entries.first().map_or(0, |entry| u64::from(entry.offset));
    let follows = |pair: &&[Entry]| match pair {
        [before, after] => {
            before.segment == after.segment
                && end_of(before) == u64::from(after.offset)
                && end_of(after) - start <= MAX_COALESCED_READ_BYTES
        }
        _ => false,
    };
    1 + entries.windows(2).take_while(follows).count()
}
