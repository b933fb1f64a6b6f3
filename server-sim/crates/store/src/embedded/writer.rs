//! The writer thread. It writes queued items as one group, syncs them, and then replies to the callers.

use super::entry::Entry;
use super::frame::{FramePosition, HEADER_LEN, Header, Kind};
use super::log_end::LogEnd;
use super::queue::{BatchItem, Control, Item, RetentionChange, fail};
use super::segment_id::SegmentId;
use super::segments::{Segment, Segments};
use super::shard::Shard;
use super::shared::Shared;
use super::snapshot::{ShardSnapshot, encode_ids, encode_snapshot, encode_specs, encode_trims};
use super::space::{SMALL_SEGMENT_DIVISOR, Space};
use super::write_buffer::WriteBuffer;
use crate::condition::Priority;
use crate::disk::{Disk, DiskFile, is_full};
use crate::disk_full_log::DiskFullLog;
use crate::producer_table::ProducerTable;
use crate::{Result, StoreError};
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Minimum ratio of a segment's size to its initial snapshots, so that snapshots do not dominate writes.
const MIN_SEGMENT_TO_SNAPSHOT_RATIO: u64 = 8;
/// Snapshots up to this size do not increase the segment size.
const SMALL_SNAPSHOT_BYTES: u64 = 1 << 20;
/// Offsets have 32 bits.
pub const MAX_OFFSET: u64 = u32::MAX as u64;
/// Upper bound on the target size of a segment.
const MAX_SEGMENT_BYTES: u64 = 3 << 30;

/// Writes the log until the queue ends.
#[derive(Debug)]
pub struct Writer {
    shared: Arc<Shared>,
    active: Segment,
    /// Offset of the next write.
    len: u64,
    /// The segment is full at this length.
    full: u64,
    /// After a failure to start a segment, the length at which an append tries again.
    retry_len: u64,
    /// Whether space was tight at the last write.
    was_tight: bool,
    /// The data of the next write.
    next: WriteBuffer,
    disk_full: DiskFullLog,
}

/// The reason a group was not written.
enum Failure {
    /// The log is unchanged and remains writable.
    Refused(StoreError),
    /// The state of the log is unknown.
    Fatal(StoreError),
}

/// A frame of the group being written.
struct PendingFrame {
    item: Item,
    offset: u32,
}

impl Writer {
    /// Creates a writer that appends to `active` at offset `len`.
    pub fn new(shared: Arc<Shared>, active: Segment, len: u64) -> Writer {
        let full = full_length(&shared, segment_start_len(&shared.encode_snapshot()));
        Writer {
            shared,
            active,
            len,
            full,
            retry_len: 0,
            was_tight: false,
            next: WriteBuffer::default(),
            disk_full: DiskFullLog::default(),
        }
    }

    /// Runs until the queue is closed or a fatal error occurs.
    pub fn run(mut self) {
        // Fail all waiters on any exit, including a panic.
        let _ending = StopOnDrop(Arc::clone(&self.shared));
        while let Some(items) = self.shared.queue.take(self.shared.options.group_bytes) {
            if let Err(error) = self.write_group(items) {
                tracing::error!(segment = self.active.id.number, offset = self.len, %error, "the log accepts no more writes until the server is restarted");
                self.shared.stop(error);
                return;
            }
        }
        if self.shared.queue.stopped().is_none() {
            // The recorded end excludes the closing snapshot, whose loss is harmless.
            let without_producers = |shard: &Arc<Shard>| ShardSnapshot {
                producers: ProducerTable::default(),
                ..shard.snapshot()
            };
            self.record_end(Some(self.shared.sorted_shards().iter().map(without_producers).collect()));
            if let Err(error) = self.write_closing_snapshot() {
                // All acknowledged data is durable. The snapshot only helps recovery to classify damage.
                tracing::warn!(%error, "the log was closed without its closing snapshot");
            }
        }
        self.shared.stop(StoreError::Closed);
    }

    /// Records the current position as the end of the log. Blocks. After a failure, the last record stays valid.
    pub fn record_end(&self, shards: Option<Vec<ShardSnapshot>>) {
        let Some(meta) = self.shared.meta.upgrade() else { return };
        // A segment that cannot be continued has no valid offset.
        let len = u32::try_from(self.len).unwrap_or(0);
        if let Err(error) = (LogEnd { segment: self.active.id.number, len, shards }).store(&meta) {
            tracing::warn!(%error, "cannot record the end of the log; a loss of its newest records may go unnoticed");
        }
    }

    /// Writes a group and replies to its callers. After an error, the log must not be written again.
    fn write_group(&mut self, items: Vec<Item>) -> Result<()> {
        let mut items: Vec<Item> = items.into_iter().filter(is_wanted).collect();
        if items.is_empty() {
            return Ok(());
        }
        let mut bytes = size_of_group(&items);
        let space = Space::of(&self.shared);
        if !std::mem::replace(&mut self.was_tight, space.is_tight()) && self.was_tight {
            self.shared.housekeeping.notify_one();
        }
        let full = if space.is_low() { self.full / SMALL_SEGMENT_DIVISOR } else { self.full };
        let is_due = self.len >= full || self.needs_compaction(space);
        // Always try to roll for a group that does not fit, or it would be rejected for ever.
        if (is_due && self.len >= self.retry_len) || self.len + bytes > MAX_OFFSET {
            match self.roll() {
                Ok(()) => {}
                // The old segment can still take the group if there is room for it.
                Err(Failure::Refused(error)) => {
                    tracing::warn!(%error, "cannot start a new segment; continuing in the current one");
                    // Postpone the next attempt, because building a snapshot is expensive.
                    self.retry_len = self.len + u64::from(self.shared.options.segment_bytes / 16);
                }
                Err(Failure::Fatal(error)) => return Err(fail(items, error)),
            }
        }
        for priority in Priority::ALL {
            let Some(error) = space.refusal(bytes, priority) else { break };
            self.refuse_batches(&mut items, priority, &error);
            if items.is_empty() {
                return Ok(());
            }
            bytes = size_of_group(&items);
        }
        match self.write_items(&items) {
            Ok(offsets) => {
                let placed =
                    items.into_iter().zip(offsets).map(|(item, offset)| PendingFrame { item, offset });
                self.apply(placed.collect())
            }
            Err(Failure::Refused(error)) => {
                self.refuse_batches(&mut items, Priority::Freeing, &error);
                fail(items, error);
                Ok(())
            }
            Err(Failure::Fatal(error)) => Err(fail(items, error)),
        }
    }

    /// Whether the active segment must be sealed, so that compaction can return the space of its dead batches.
    fn needs_compaction(&self, space: Space) -> bool {
        // Both the copy and the next segment begin with snapshots.
        let snapshots = 2 * self.shared.start_len.load(Ordering::Relaxed);
        space.is_tight()
            && space.justifies_copy(self.len, self.shared.segments.live_bytes(self.active.slot) + snapshots)
    }

    /// Fails and removes the batches up to a priority, and with them all pending batches of their shards.
    fn refuse_batches(&self, items: &mut Vec<Item>, up_to: Priority, error: &StoreError) {
        for item in items.iter() {
            if let Item::Batch(batch) = item
                && batch.priority <= up_to
            {
                self.disk_full.refused(error);
                batch.shard.fail_generation(batch.generation, error);
            }
        }
        items.retain(is_wanted);
    }

    /// Writes and syncs; returns the offset of each frame.
    fn write_items(&mut self, items: &[Item]) -> Result<Vec<u32>, Failure> {
        let group_start = self.offset(self.len)?;
        self.clear();
        let mut offsets = Vec::with_capacity(items.len());
        for item in items {
            let offset = self.offset(self.len + self.next.len())?;
            let position = self.active.position(offset);
            match item {
                Item::Batch(batch) => {
                    self.next.copy(&batch_header(batch, group_start).encode(position));
                    self.next.add(&batch.bytes);
                }
                Item::Control(item) => {
                    if let Some((header, body)) = control_frame(&item.control, group_start) {
                        self.next.copy(&header.encode(position));
                        self.next.copy(&body);
                    }
                }
            }
            offsets.push(offset);
        }
        if self.next.len() > 0 {
            self.commit()?;
        }
        // Release the batches now instead of at the next write.
        self.clear();
        Ok(offsets)
    }

    fn clear(&mut self) {
        // Release the capacity left over from a large snapshot.
        self.next.clear(self.shared.options.group_bytes.saturating_mul(2));
    }

    fn offset(&self, at: u64) -> Result<u32, Failure> {
        u32::try_from(at).map_err(|_| {
            Failure::Refused(StoreError::DiskFull(
                "the current segment is full and a new one cannot be started".into(),
            ))
        })
    }

    /// Appends the write buffer to the active segment and syncs it.
    fn commit(&mut self) -> Result<(), Failure> {
        if let Err(error) = self.active.file.write_parts_at(self.len, &mut self.next.parts()) {
            // Truncating the partial write restores the log.
            if is_full(&error) && self.active.file.truncate(self.len).is_ok() {
                return Err(Failure::Refused(StoreError::DiskFull(error.to_string())));
            }
            return Err(Failure::Fatal(StoreError::Poisoned(format!("writing the log failed: {error}"))));
        }
        let began = Instant::now();
        // Never retry a failed sync: the kernel may have marked the lost pages as clean.
        self.active.file.sync_data().map_err(|error| {
            Failure::Fatal(StoreError::Poisoned(format!("syncing the log failed: {error}")))
        })?;
        self.shared.syncs.observe(began.elapsed().as_secs_f64());
        self.len += self.next.len();
        Ok(())
    }

    /// Applies a durable group to the in-memory state.
    fn apply(&mut self, group: Vec<PendingFrame>) -> Result<()> {
        let mut done = Vec::new();
        let mut freed = false;
        let applying = self.shared.applying.lock();
        for PendingFrame { item, offset } in group {
            match item {
                Item::Batch(batch) => {
                    if batch.priority == Priority::Normal {
                        self.disk_full.stored();
                    }
                    self.apply_batch(&batch, offset);
                }
                Item::Control(item) => {
                    freed |= matches!(item.control, Control::Delete(_) | Control::Trim(_));
                    self.apply_control(&item.control);
                    done.push(item);
                }
            }
        }
        drop(applying);
        // Roll before replying, so that the caller can also remove a dead active segment.
        let mut result = if freed { self.leave_dead_segment() } else { Ok(()) };
        for item in done {
            let outcome = match &item.control {
                Control::Retention(_) if result.is_err() => result.clone(),
                Control::Retention(change) => match self.change_retention(change) {
                    Ok(()) => Ok(()),
                    Err(Failure::Refused(error)) => Err(error),
                    Err(Failure::Fatal(error)) => {
                        result = Err(error);
                        result.clone()
                    }
                },
                _ => Ok(()),
            };
            let _ = item.done.send(outcome);
        }
        result
    }

    /// Stores a new retention in the snapshot of a new segment, where earlier releases find it too.
    fn change_retention(&mut self, change: &RetentionChange) -> Result<(), Failure> {
        let shards = change.shards.iter().filter_map(|id| self.shared.find(*id));
        let shards: Vec<_> = shards.filter(|shard| shard.retention_revision() <= change.revision).collect();
        let differing =
            shards.iter().map(|shard| shard.spec()).filter(|spec| spec.retention_secs != change.secs);
        let differing: HashSet<_> = differing.map(|spec| spec.shard).collect();
        if !differing.is_empty() {
            let mut all: Vec<_> = self.shared.sorted_shards().iter().map(|shard| shard.snapshot()).collect();
            for snapshot in all.iter_mut().filter(|snapshot| differing.contains(&snapshot.spec.shard)) {
                snapshot.spec.retention_secs = change.secs;
            }
            self.roll_with(&encode_snapshot(all.iter()))?;
        }
        shards.iter().for_each(|shard| shard.set_retention(change.secs, change.revision));
        self.shared.retention_changed.notify_one();
        Ok(())
    }

    fn apply_batch(&self, batch: &BatchItem, offset: u32) {
        let entry = Entry {
            lsn: batch.lsn,
            time_ms: batch.time_ms,
            segment: self.active.slot,
            offset,
            body_len: batch.bytes.len() as u32,
            records: batch.records,
        };
        // Count the batch before it becomes visible, so that a trim cannot release it first.
        self.shared.segments.hold([&entry]);
        if !batch.shard.complete(entry, batch.producer.as_ref(), &self.shared.options.producers) {
            self.shared.segments.release([&entry]);
        }
    }

    fn apply_control(&self, control: &Control) {
        match control {
            Control::Create(specs) => {
                let mut shards = self.shared.shards_mut();
                for spec in specs {
                    shards.entry(spec.shard).or_insert_with(|| Arc::new(Shard::empty(spec.clone())));
                }
            }
            Control::Delete(gone) => {
                for shard in gone {
                    self.shared.shards_mut().remove(&shard.spec.shard);
                    self.shared.segments.release(&shard.delete());
                }
            }
            Control::Trim(trims) => {
                for (shard, up_to) in trims {
                    if let Some(shard) = self.shared.find(*shard) {
                        self.shared.segments.release(&shard.trim(*up_to));
                    }
                }
            }
            // It needs the state after the whole group.
            Control::Retention(_) => {}
        }
    }

    /// Starts a new segment if the active one is worth removing, or must be compacted.
    fn leave_dead_segment(&mut self) -> Result<()> {
        let worth = u64::from(self.shared.options.segment_bytes / 16);
        let is_dead = self.shared.segments.live_bytes(self.active.slot) == 0;
        if (self.len > worth && is_dead) || self.needs_compaction(Space::of(&self.shared)) {
            match self.roll() {
                Ok(()) => return Ok(()),
                Err(Failure::Refused(error)) => {
                    tracing::warn!(%error, "cannot start a new segment; continuing in the current one")
                }
                Err(Failure::Fatal(error)) => return Err(error),
            }
        }
        Ok(())
    }

    /// Starts a new segment. Its snapshot is written twice, because it may become the only one.
    fn roll(&mut self) -> Result<(), Failure> {
        self.roll_with(&self.shared.encode_snapshot())
    }

    fn roll_with(&mut self, snapshot: &[u8]) -> Result<(), Failure> {
        let needed = segment_start_len(snapshot);
        if self.shared.disk.free_space().is_ok_and(|free| free < needed) {
            return Err(Failure::Refused(StoreError::DiskFull(format!(
                "a new segment needs {needed} bytes"
            ))));
        }
        if needed > MAX_SEGMENT_BYTES {
            return Err(Failure::Refused(StoreError::DiskFull(format!(
                "the snapshot of all shards takes {needed} bytes, which is more than a segment may hold; delete shards, \
                 or let fewer producers write to each"
            ))));
        }
        let number =
            self.active.id.number.checked_add(1).ok_or_else(|| {
                Failure::Refused(StoreError::DiskFull("all segment numbers are used".into()))
            })?;
        match create_segment(&*self.shared.disk, &self.shared.segments, number, snapshot) {
            Ok((segment, len)) => {
                if self.len <= MAX_OFFSET {
                    release_preallocation(&*self.active.file, self.len);
                }
                self.shared.segments.seal(self.active.slot, self.len);
                self.active = segment;
                (self.len, self.retry_len) = (len, 0);
                self.full = full_length(&self.shared, needed);
                self.record_end(None);
                self.shared.housekeeping.notify_one();
                Ok(())
            }
            Err((error, harmless)) => {
                let text = format!("starting a new segment of the log failed: {error}");
                if harmless {
                    Err(Failure::Refused(StoreError::Io(text)))
                } else {
                    Err(Failure::Fatal(StoreError::Poisoned(text)))
                }
            }
        }
    }

    /// Writes the final frame of a clean shutdown, which proves that all earlier frames were durable.
    fn write_closing_snapshot(&mut self) -> Result<(), StoreError> {
        let snapshot = self.shared.encode_snapshot();
        let refused = |failure| match failure {
            Failure::Refused(error) | Failure::Fatal(error) => error,
        };
        let offset = self.offset(self.len).map_err(refused)?;
        self.clear();
        let header = Header::control(Kind::Snapshot, offset, &snapshot);
        self.next.copy(&header.encode(self.active.position(offset)));
        self.next.copy(&snapshot);
        self.commit().map_err(refused)
    }
}

/// Frees the space that XFS allocates beyond the end of a growing file, and counts as used while the file is open.
pub fn release_preallocation(file: &dyn DiskFile, len: u64) {
    if let Err(error) = file.truncate(len) {
        tracing::warn!(%error, "cannot free the unused space of a segment");
    }
}

/// Returns the target size of a segment with `start_len` bytes of snapshots. Caches `start_len` for
/// compaction.
fn full_length(shared: &Shared, start_len: u64) -> u64 {
    shared.start_len.store(start_len, Ordering::Relaxed);
    segment_target_len(shared.options.segment_bytes, start_len)
}

/// Returns the target size of a segment with `start_len` bytes of snapshots.
pub fn segment_target_len(segment_bytes: u32, start_len: u64) -> u64 {
    let wanted = u64::from(segment_bytes);
    if start_len <= SMALL_SNAPSHOT_BYTES {
        return wanted;
    }
    wanted.max(start_len.saturating_mul(MIN_SEGMENT_TO_SNAPSHOT_RATIO)).min(MAX_SEGMENT_BYTES)
}

/// Returns the size of a segment that holds only its initial snapshots.
pub fn segment_start_len(snapshot: &[u8]) -> u64 {
    2 * (snapshot.len() as u64 + HEADER_LEN as u64)
}

/// The first frames of a segment: `snapshot`, twice.
pub fn segment_start(id: &SegmentId, snapshot: &[u8]) -> io::Result<Vec<u8>> {
    let mut start = Vec::with_capacity(2 * (snapshot.len() + HEADER_LEN));
    for _ in 0..2 {
        let offset = u32::try_from(start.len()).map_err(io::Error::other)?;
        let header = Header::control(Kind::Snapshot, 0, snapshot);
        start.extend_from_slice(&header.encode(FramePosition { segment: id.number, salt: id.salt, offset }));
        start.extend_from_slice(snapshot);
    }
    Ok(start)
}

/// Creates a durable segment that holds `snapshot` twice. Returns the segment and its length.
///
/// # Errors
/// Returns the error, and whether the log can continue. It can if nothing remains on disk and the cause was a
/// lack of space or file descriptors.
pub fn create_segment(
    disk: &dyn Disk,
    segments: &Segments,
    number: u32,
    snapshot: &[u8],
) -> Result<(Segment, u64), (io::Error, bool)> {
    let id = SegmentId::appended(number);
    let name = id.name();
    let start = segment_start(&id, snapshot).map_err(|error| (error, true))?;
    // This can fail if the process is out of file descriptors.
    let file = disk.create(&name).map_err(|error| (error, true))?;
    let write = || {
        file.write_at(0, &start)?;
        file.sync_data()?;
        disk.sync_dir()
    };
    match write() {
        Ok(()) => {
            let len = start.len() as u64;
            let slot = segments.add(id, Some(Arc::clone(&file)), len);
            Ok((Segment { slot, id, file }, len))
        }
        Err(error) => {
            // If a partial segment reappeared after a crash, its snapshot would undo later writes to the old
            // one.
            let undone = file.truncate(0).and_then(|()| disk.remove(&name)).and_then(|()| disk.sync_dir());
            let harmless = is_full(&error) && undone.is_ok();
            Err((error, harmless))
        }
    }
}

/// The body of the first frame of a new log.
pub fn empty_snapshot() -> Vec<u8> {
    encode_snapshot(std::iter::empty())
}

fn size_of_group(items: &[Item]) -> u64 {
    items.iter().map(Item::bytes).sum::<usize>() as u64
}

fn is_wanted(item: &Item) -> bool {
    match item {
        Item::Batch(batch) => batch.shard.is_current(batch.generation),
        Item::Control(_) => true,
    }
}

fn batch_header(batch: &BatchItem, group_start: u32) -> Header {
    Header {
        kind: Kind::Batch,
        group_start,
        body_len: batch.bytes.len() as u32,
        body_crc: batch.body_crc,
        records: batch.records,
        shard: batch.shard.spec.shard,
        lsn: batch.lsn,
        time_ms: batch.time_ms,
        producer: batch.producer,
    }
}

fn control_frame(control: &Control, group_start: u32) -> Option<(Header, Vec<u8>)> {
    let (kind, body) = match control {
        Control::Create(specs) => (Kind::Create, encode_specs(specs)),
        Control::Delete(shards) => {
            (Kind::Delete, encode_ids(&shards.iter().map(|shard| shard.spec.shard).collect::<Vec<_>>()))
        }
        Control::Trim(trims) if trims.len() == 1 => (Kind::Trim, Vec::new()),
        Control::Trim(trims) => (Kind::Trims, encode_trims(trims)),
        Control::Retention(_) => return None,
    };
    let mut header = Header::control(kind, group_start, &body);
    if let (Kind::Trim, Control::Trim(trims)) = (kind, control)
        && let Some((shard, up_to)) = trims.first()
    {
        header.shard = *shard;
        header.lsn = *up_to;
    }
    Some((header, body))
}

/// Stops the queue when the writer exits or panics.
struct StopOnDrop(Arc<Shared>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop(StoreError::Poisoned("the writer of the log died".into()));
    }
}
