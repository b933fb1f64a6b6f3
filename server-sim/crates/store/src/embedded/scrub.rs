//! Scrubbing: verifies the checksums of stored batches in the background.
//!
//! Recovery does not read older segments, so the scrubber reads them once, at a limited rate. A damaged batch
//! becomes a gap and is logged as an error, ideally while a backup still has it.

use super::entry::Entry;
use super::frame::Header;
use super::log::end_of;
use super::segments::{SegmentUse, frame_len};
use super::shared::Shared;
use crate::ShardId;
use std::io;

/// Bytes verified per step, unless a single batch is larger.
const CHUNK_BYTES: u64 = 1 << 20;

/// The progress of scrubbing one segment.
#[derive(Debug)]
pub struct Scrub {
    slot: u32,
    batches: Vec<(ShardId, Entry)>,
    done: usize,
}

impl Scrub {
    /// Starts scrubbing a segment.
    pub fn new(shared: &Shared, segment: &SegmentUse) -> Scrub {
        let number = segment.id.number;
        Scrub { slot: segment.slot, batches: shared.entries_in(number..=number), done: 0 }
    }

    /// Verifies one chunk and returns its size, or 0 at the end of the segment.
    ///
    /// # Errors
    /// Fails if the disk cannot be read. This does not mean that the data is damaged.
    pub fn piece(&mut self, shared: &Shared) -> io::Result<u64> {
        let Some(segment) = shared.segments.get(&*shared.disk, self.slot)? else {
            // If the segment had live batches, a read will report the loss.
            shared.segments.mark_verified(self.slot);
            return Ok(0);
        };
        let mut bytes = 0;
        let mut buffer = Vec::new();
        while let Some((id, entry)) = self.batches.get(self.done)
            && bytes < CHUNK_BYTES
        {
            buffer.resize(frame_len(entry) as usize, 0);
            let intact = match segment.file.read_at(u64::from(entry.offset), &mut buffer) {
                Ok(()) => Header::of_batch(&buffer, segment.position(entry.offset), *id, entry.lsn).is_some(),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => false,
                Err(error) => return Err(error),
            };
            if let (false, Some(shard)) = (intact, shared.find(*id)) {
                shared.lose(&shard, entry, "the background scrub found that it does not match its checksum");
            }
            bytes += end_of(entry) - u64::from(entry.offset);
            self.done += 1;
        }
        if self.done == self.batches.len() {
            shared.segments.mark_verified(self.slot);
        }
        Ok(bytes)
    }
}
