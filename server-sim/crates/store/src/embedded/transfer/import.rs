//! Writes the content of a store into an empty directory, with the same LSNs, times and versions. New batches
//! get LSNs that the original store has not assigned.
//!
//! Every segment starts with the final snapshot of all shards, like a compacted one. The last segment has no batches,
//! so the first start reads only the indexes. A marker file keeps the store from opening until all files are durable.

use super::super::entry::Entry;
use super::super::frame::{FramePosition, HEADER_LEN, Header, Kind};
use super::super::meta::RedbMeta;
use super::super::recovery::RESTORE_MARKER;
use super::super::segment_id::SegmentId;
use super::super::segment_index::{self, ShardEntries};
use super::super::snapshot::encode_snapshot;
use super::super::writer::{segment_start, segment_start_len, segment_target_len};
use super::item::StoreState;
use crate::disk::Disk;
use crate::id_jumps::IdJumps;
use crate::{Result, ShardId, StoreError, StoredBatch, Versioned, now_ms};
use std::io;

/// An import in progress. If it is dropped, the next import replaces its files. All calls block.
#[derive(Debug)]
pub struct Import<'a> {
    disk: &'a dyn Disk,
    snapshot: Vec<u8>,
    /// A segment is full at this length.
    full: u64,
    /// The segment under construction: its id, its content and its index.
    id: SegmentId,
    content: Vec<u8>,
    index: Vec<ShardEntries>,
}

impl<'a> Import<'a> {
    /// Writes the metadata. `segment_bytes` is the target size of a segment.
    ///
    /// # Errors
    /// [`StoreError::Io`] if the directory has data, which is left unchanged, or if it cannot be written.
    pub fn begin(disk: &'a dyn Disk, state: &StoreState, segment_bytes: u32) -> Result<Import<'a>> {
        let mut values = state.values.clone();
        let jumps = IdJumps::parse(values.iter().map(|(key, found)| (key.as_str(), &found.value[..])))?;
        let tails = Vec::from_iter(state.shards.iter().map(|shard| (shard.spec.shard, shard.tail)));
        let mut version = state.last_version;
        for (key, value) in jumps.next_entries(&tails, now_ms()) {
            version += 1;
            values.push((key, Versioned { value, version }));
        }
        let mut names = disk.list().map_err(failed)?;
        names.retain(|name| name != "lost+found");
        if names.iter().any(|name| name == RESTORE_MARKER) {
            let mut leftovers = names.iter().filter(|name| *name != RESTORE_MARKER);
            leftovers.try_for_each(|name| disk.remove(name)).map_err(failed)?;
        } else if names.is_empty() {
            disk.create(RESTORE_MARKER).and_then(|_| disk.sync_dir()).map_err(failed)?;
        } else {
            return Err(StoreError::Io("it has data, and nothing was restored; name a new directory".into()));
        }
        disk.mark_restored().map_err(failed)?;
        RedbMeta::create(disk, version, &values)?;
        let snapshot = encode_snapshot(state.shards.iter());
        let full = segment_target_len(segment_bytes, segment_start_len(&snapshot));
        let id = SegmentId::appended(1);
        let content = segment_start(&id, &snapshot).map_err(failed)?;
        Ok(Import { disk, snapshot, full, id, content, index: Vec::new() })
    }

    /// Adds a batch. The batches of a shard must be consecutive and in LSN order.
    ///
    /// # Errors
    /// [`StoreError::Io`] if a segment cannot be written.
    pub fn add(&mut self, shard: ShardId, batch: &StoredBatch) -> Result<()> {
        let StoredBatch { lsn, time_ms, records, ref bytes } = *batch;
        if !self.index.is_empty() && (self.content.len() + HEADER_LEN + bytes.len()) as u64 > self.full {
            self.write_segment().map_err(failed)?;
        }
        let offset = u32::try_from(self.content.len()).map_err(|error| failed(io::Error::other(error)))?;
        // The producer tables are in the snapshot, so the frames need no stamps.
        let header = Header { records, shard, lsn, time_ms, ..Header::control(Kind::Batch, offset, bytes) };
        self.content.extend(header.encode(FramePosition {
            segment: self.id.number,
            salt: self.id.salt,
            offset,
        }));
        self.content.extend_from_slice(bytes);
        let entry = Entry { lsn, time_ms, segment: 0, offset, body_len: header.body_len, records };
        match self.index.last_mut() {
            Some((last, entries)) if *last == shard => entries.push(entry),
            _ => self.index.push((shard, vec![entry])),
        }
        Ok(())
    }

    /// Makes the store durable and lets it open.
    ///
    /// # Errors
    /// [`StoreError::Io`] if a file cannot be written.
    pub fn finish(mut self) -> Result<()> {
        if !self.index.is_empty() {
            self.write_segment().map_err(failed)?;
        }
        self.write_segment().map_err(failed)?;
        let disk = self.disk;
        disk.sync_dir()
            .and_then(|()| disk.remove(RESTORE_MARKER))
            .and_then(|()| disk.sync_dir())
            .map_err(failed)
    }

    /// Writes the current segment and starts the next one.
    fn write_segment(&mut self) -> io::Result<()> {
        let file = self.disk.create(&self.id.name())?;
        file.write_at(0, &self.content)?;
        file.sync_data()?;
        if !self.index.is_empty() {
            segment_index::write(self.disk, &self.id, self.content.len() as u64, &self.index)?;
        }
        self.id = SegmentId::appended(self.id.number + 1);
        self.content = segment_start(&self.id, &self.snapshot)?;
        self.index.clear();
        Ok(())
    }
}

fn failed(error: io::Error) -> StoreError {
    StoreError::Io(format!("cannot write the store: {error}; remove the cause and restore again"))
}
