//! The table of segment files, with their live bytes and cached file handles.

use super::entry::Entry;
use super::frame::{FramePosition, HEADER_LEN};
use super::segment_id::SegmentId;
use super::segment_index;
use crate::disk::{Disk, DiskFile};
use crate::{Lsn, ShardId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;

/// Suffix of incomplete files. Recovery removes them.
pub const TEMP_SUFFIX: &str = ".tmp";

/// A segment file.
#[derive(Debug, Clone)]
pub struct Segment {
    /// The in-memory id by which index entries refer to the segment. It is not stored.
    pub slot: u32,
    pub id: SegmentId,
    pub file: Arc<dyn DiskFile>,
}

impl Segment {
    /// Returns the position of a frame in this segment.
    pub fn position(&self, offset: u32) -> FramePosition {
        FramePosition { segment: self.id.number, salt: self.id.salt, offset }
    }
}

/// The size, usage and status of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentUse {
    pub slot: u32,
    pub id: SegmentId,
    /// Length of the file.
    pub len: u64,
    /// Bytes of the frames that can still be read.
    pub live: u64,
    /// True if the segment takes no more appends.
    pub sealed: bool,
    /// True if part of the segment is unreadable. Damaged segments are not compacted.
    pub damaged: bool,
}

/// Maximum number of cached file handles. Other segments are reopened on demand.
const MAX_OPEN_FILES: usize = 128;

/// All segments and how much of each can still be read.
#[derive(Debug, Default)]
pub struct Segments {
    held: Mutex<SegmentTable>,
}

#[derive(Debug, Default)]
struct SegmentTable {
    segments: BTreeMap<u32, TrackedSegment>,
    next_slot: u32,
    open: usize,
    /// A logical clock for least-recently-used eviction.
    uses: u64,
}

#[derive(Debug)]
struct TrackedSegment {
    id: SegmentId,
    file: Option<Arc<dyn DiskFile>>,
    len: u64,
    batches: u64,
    live: u64,
    /// Live batches that were found unreadable. For losses found at startup, only the last of each shard.
    lost: Vec<(ShardId, Lsn)>,
    sealed: bool,
    damaged: bool,
    indexed: bool,
    last_use: u64,
}

impl TrackedSegment {
    fn count(&mut self, entry: &Entry) {
        self.batches += 1;
        self.live += frame_len(entry);
    }

    fn discount(&mut self, entry: &Entry) {
        self.batches = self.batches.saturating_sub(1);
        self.live = self.live.saturating_sub(frame_len(entry));
    }
}

/// Returns the size of a batch's frame.
pub fn frame_len(entry: &Entry) -> u64 {
    HEADER_LEN as u64 + u64::from(entry.body_len)
}

impl SegmentTable {
    /// Closes the least recently used file.
    fn close_one(&mut self) {
        let open = self.segments.values_mut().filter(|segment| segment.file.is_some());
        if let Some(idlest) = open.min_by_key(|segment| segment.last_use) {
            idlest.file = None;
            self.open -= 1;
        }
    }

    fn keep_open(&mut self, slot: u32, file: Arc<dyn DiskFile>) {
        self.uses += 1;
        if let Some(segment) = self.segments.get_mut(&slot) {
            segment.last_use = self.uses;
            if segment.file.replace(file).is_none() {
                self.open += 1;
            }
        }
        while self.open > MAX_OPEN_FILES {
            self.close_one();
        }
    }
}

impl Segments {
    fn with(&self, slot: u32, change: impl FnOnce(&mut TrackedSegment)) {
        if let Some(segment) = self.held.lock().segments.get_mut(&slot) {
            change(segment);
        }
    }

    /// Adds a segment without live batches and returns its slot. Without `file`, it is opened on first read.
    pub fn add(&self, id: SegmentId, file: Option<Arc<dyn DiskFile>>, len: u64) -> u32 {
        let mut held = self.held.lock();
        let slot = held.next_slot;
        held.next_slot += 1;
        let segment = TrackedSegment {
            id,
            file: None,
            len,
            batches: 0,
            live: 0,
            lost: Vec::new(),
            sealed: false,
            damaged: false,
            indexed: false,
            last_use: 0,
        };
        held.segments.insert(slot, segment);
        if let Some(file) = file {
            held.keep_open(slot, file);
        }
        slot
    }

    /// Returns a segment, opening its file if necessary, or `None` if it was removed.
    pub fn get(&self, disk: &dyn Disk, slot: u32) -> io::Result<Option<Segment>> {
        let mut held = self.held.lock();
        let Some(found) = held.segments.get(&slot) else { return Ok(None) };
        let id = found.id;
        let file = match &found.file {
            Some(file) => Arc::clone(file),
            None => match disk.open(&id.name()) {
                Ok(file) => file,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(error),
            },
        };
        held.keep_open(slot, Arc::clone(&file));
        Ok(Some(Segment { slot, id, file }))
    }

    /// Returns a segment only if its file is already open.
    pub fn get_open(&self, slot: u32) -> Option<Segment> {
        let mut held = self.held.lock();
        held.uses += 1;
        let uses = held.uses;
        let found = held.segments.get_mut(&slot)?;
        let file = found.file.clone()?;
        found.last_use = uses;
        Some(Segment { slot, id: found.id, file })
    }

    /// Counts batches as live.
    pub fn hold<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) {
        let mut held = self.held.lock();
        for entry in entries {
            if let Some(segment) = held.segments.get_mut(&entry.segment) {
                segment.count(entry);
            }
        }
    }

    /// Stops counting batches as live.
    pub fn release<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) {
        let mut held = self.held.lock();
        for entry in entries {
            if let Some(segment) = held.segments.get_mut(&entry.segment) {
                segment.discount(entry);
            }
        }
    }

    /// Seals a segment at length `len`.
    pub fn seal(&self, slot: u32, len: u64) {
        self.with(slot, |segment| (segment.sealed, segment.len) = (true, len));
    }

    /// Records an unreadable batch. The file is kept for manual recovery until the batch is trimmed or
    /// deleted.
    pub fn lose(&self, shard: ShardId, entry: &Entry) {
        self.with(entry.segment, |segment| {
            segment.damaged = true;
            segment.lost.push((shard, entry.lsn));
            segment.discount(entry);
        });
    }

    /// Keeps the file, which may hold part of this batch, until the batch is trimmed or deleted.
    pub fn keep_for(&self, slot: u32, shard: ShardId, lsn: Lsn) {
        self.with(slot, |segment| segment.lost.push((shard, lsn)));
    }

    /// Marks a segment as partly unreadable.
    pub fn mark_damaged(&self, slot: u32) {
        self.with(slot, |segment| segment.damaged = true);
    }

    /// Records that the segment's index file exists.
    pub fn mark_indexed(&self, slot: u32) {
        self.with(slot, |segment| segment.indexed = true);
    }

    /// All segments in log order.
    pub fn in_order(&self) -> Vec<SegmentUse> {
        self.ordered(|_| true)
    }

    /// Returns the sealed segments that have no index file.
    pub fn without_index(&self) -> Vec<SegmentUse> {
        self.ordered(|segment| segment.sealed && !segment.indexed)
    }

    /// Whether the segment is still part of the log.
    pub fn has(&self, segment: &SegmentUse) -> bool {
        self.held.lock().segments.get(&segment.slot).is_some_and(|held| held.id == segment.id)
    }

    /// Returns the segments that are partly unreadable.
    pub fn damaged(&self) -> Vec<SegmentUse> {
        self.ordered(|segment| segment.damaged)
    }

    fn ordered(&self, wanted: impl Fn(&TrackedSegment) -> bool) -> Vec<SegmentUse> {
        let held = self.held.lock();
        let mut found: Vec<SegmentUse> = held
            .segments
            .iter()
            .filter(|(_, segment)| wanted(segment))
            .map(|(&slot, &TrackedSegment { id, len, live, sealed, damaged, .. })| SegmentUse {
                slot,
                id,
                len,
                live,
                sealed,
                damaged,
            })
            .collect();
        found.sort_by_key(|segment| segment.id);
        found
    }

    /// Number of each segment by its slot.
    pub fn numbers(&self) -> HashMap<u32, u32> {
        self.held.lock().segments.iter().map(|(&slot, segment)| (slot, segment.id.number)).collect()
    }

    /// Returns the size of the segment's live batches.
    pub fn live_bytes(&self, slot: u32) -> u64 {
        self.held.lock().segments.get(&slot).map_or(0, |segment| segment.live)
    }

    /// Removes sealed segments that have no live batches, and no lost batch for which `wanted` is true.
    ///
    /// Stops when `goes_on` returns false. A later call removes the rest, and any file that reappears after a
    /// crash.
    pub fn remove_dead(
        &self,
        disk: &dyn Disk,
        wanted: impl Fn(ShardId, Lsn) -> bool,
        goes_on: impl Fn() -> bool,
    ) -> io::Result<()> {
        let mut held = self.held.lock();
        for segment in held.segments.values_mut().filter(|segment| !segment.lost.is_empty()) {
            segment.lost.retain(|(shard, lsn)| wanted(*shard, *lsn));
        }
        let is_dead =
            |segment: &TrackedSegment| segment.sealed && segment.batches == 0 && segment.lost.is_empty();
        let dead: Vec<(u32, SegmentId)> = held
            .segments
            .iter()
            .filter(|(_, segment)| is_dead(segment))
            .map(|(slot, segment)| (*slot, segment.id))
            .collect();
        drop(held);
        for (slot, id) in dead.into_iter().take_while(|_| goes_on()) {
            segment_index::remove(disk, &id)?;
            match disk.remove(&id.name()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let mut held = self.held.lock();
            if held.segments.remove(&slot).is_some_and(|segment| segment.file.is_some()) {
                held.open -= 1;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FaultDisk;

    #[test]
    fn open_files_are_capped_and_reopened_on_demand() {
        let disk = FaultDisk::new();
        let segments = Segments::default();
        let entry = |slot| Entry { lsn: 1, time_ms: 0, segment: slot, offset: 0, body_len: 0, records: 1 };
        for number in 0..MAX_OPEN_FILES as u32 + 10 {
            let id = SegmentId::appended(number);
            let file = disk.create(&id.name()).unwrap();
            file.write_at(0, &number.to_le_bytes()).unwrap();
            let slot = segments.add(id, Some(file), 4);
            segments.hold([&entry(slot)]);
            segments.seal(slot, 4);
        }
        assert_eq!(segments.held.lock().open, MAX_OPEN_FILES);
        for slot in 0..MAX_OPEN_FILES as u32 + 10 {
            let segment = segments.get(&disk, slot).unwrap().unwrap();
            let mut content = [0; 4];
            segment.file.read_at(0, &mut content).unwrap();
            assert_eq!(u32::from_le_bytes(content), segment.id.number);
        }
        assert_eq!(segments.held.lock().open, MAX_OPEN_FILES);
        segments.release([&entry(3)]);
        segments.remove_dead(&disk, |_, _| true, || true).unwrap();
        assert!(segments.get(&disk, 3).unwrap().is_none() && segments.get(&disk, 4).unwrap().is_some());
        assert_eq!(disk.list().unwrap().len(), MAX_OPEN_FILES + 9);
    }
}
