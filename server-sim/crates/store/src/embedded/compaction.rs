//! Compaction: reclaims space by copying the live batches of sparse segments into one new segment.
//!
//! All shards share segments, so one long-lived batch would otherwise keep a whole segment on disk.
//! Compaction copies the live batches of adjacent segments, in order, into one file that replaces them. Log
//! order, LSNs and append times do not change.
//!
//! A crash at any point is safe. The output is written and synced under a temporary name, and the rename
//! commits it. Recovery removes any input segments that remain after that. The output starts with the
//! snapshot of the following segment, so it does not depend on any dropped frame.
//!
//! Checksums are verified before copying, and a mismatch aborts the compaction. A damaged segment stays on
//! disk for manual recovery until none of its batches is needed.

use super::entry::Entry;
use super::frame::{HEADER_LEN, Header};
use super::log::end_of;
use super::segment_id::SegmentId;
use super::segment_index::{self, ShardEntries};
use super::segments::{Segment, SegmentUse, TEMP_SUFFIX, frame_len};
use super::shared::{Shared, blocking};
use super::snapshot::{ShardSnapshot, decode_snapshot, encode_snapshot};
use super::writer::{release_preallocation, segment_start};
use crate::disk::{DiskFile, is_full};
use crate::{Result, ShardId, StoreError};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Approximate size of one copy step. The store can close between steps.
const CHUNK_BYTES: u64 = 1 << 20;
/// The output is synced after this many bytes, so that an append's sync never waits for much of it.
const SYNC_BYTES: u64 = 8 << 20;
/// Segments are compacted if that shrinks them by at least this factor.
const MIN_SHRINK_FACTOR: u64 = 2;
/// This many adjacent segments are merged even if that frees little space, to reduce the number of files.
const MERGE_THRESHOLD: usize = 8;
/// Maximum number of input segments in one compaction.
const MAX_INPUT_SEGMENTS: usize = 256;

/// The segments chosen for a compaction.
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    /// Adjacent input segments in log order.
    sources: Vec<SegmentUse>,
    /// The segment that follows the inputs.
    next: SegmentUse,
    /// Estimated size of the output.
    bytes: u64,
}

/// Picks the adjacent segments that free the most space per byte written.
///
/// `start` is the size of a segment's initial snapshots, `full` the size of a full segment, and `room` the
/// maximum size of the output. `is_needed` can accept a small gain, given the sizes of the input and the output.
pub fn plan(
    segments: &[SegmentUse],
    start: u64,
    full: u64,
    room: u64,
    is_needed: impl Fn(u64, u64) -> bool,
) -> Option<Plan> {
    let mut best: Option<(u64, u64, std::ops::RangeInclusive<usize>)> = None;
    for from in 0..segments.len() {
        let mut total = 0;
        let mut bytes = start;
        for (to, segment) in segments.iter().enumerate().skip(from).take(MAX_INPUT_SEGMENTS) {
            total += segment.len;
            bytes += segment.live;
            let fits = bytes <= full || to == from;
            if !segment.sealed || segment.damaged || !fits || bytes > room {
                break;
            }
            // The following segment supplies the snapshot.
            if segments.get(to + 1).is_none_or(|next| next.damaged) {
                break;
            }
            let merged = to - from + 1;
            if total < MIN_SHRINK_FACTOR * bytes
                && (merged < MERGE_THRESHOLD || total <= bytes)
                && !is_needed(total, bytes)
            {
                continue;
            }
            let freed = total.saturating_sub(bytes);
            // Compares freed / bytes without rounding.
            let better = best.as_ref().is_none_or(|(best_freed, best_bytes, _)| {
                u128::from(freed) * u128::from(*best_bytes) > u128::from(*best_freed) * u128::from(bytes)
            });
            if better {
                best = Some((freed, bytes, from..=to));
            }
        }
    }
    let (_, bytes, range) = best?;
    let next = *segments.get(range.end() + 1)?;
    Some(Plan { sources: segments.get(range)?.to_vec(), next, bytes })
}

/// The reason a compaction ended early. Either the log is unchanged or the output is in place.
#[derive(Debug)]
pub enum AbortReason {
    /// The store is closing.
    Closed,
    /// A temporary lack of disk space or file descriptors. The state on disk is known.
    NotNow(String),
    /// A checksum did not match. The segment is marked as damaged and nothing was moved.
    Damaged,
    /// The state on disk is unknown. Compaction is disabled until the next start.
    Broken(String),
}

/// Executes a plan and returns the number of bytes freed.
pub async fn run(shared: &Arc<Shared>, plan: Plan, bytes_per_sec: Option<u64>) -> Result<u64, AbortReason> {
    let total: u64 = plan.sources.iter().map(|source| source.len).sum();
    let copy = step(shared, move |shared| Compaction::begin(shared, plan)).await?;
    let Some(mut copy) = copy else { return Ok(0) };
    let written = loop {
        let at = copy.len;
        let done;
        (copy, done) = step(shared, move |shared| copy.piece(shared)).await?;
        if done {
            let written = copy.len;
            step(shared, move |shared| copy.finish(shared)).await?;
            break written;
        }
        if let Some(rate) = bytes_per_sec {
            tokio::time::sleep(Duration::from_secs_f64((copy.len - at) as f64 / rate.max(1) as f64)).await;
        }
    };
    Ok(total.saturating_sub(written))
}

/// Runs blocking work, and keeps the store from closing meanwhile.
async fn step<T: Send + 'static>(
    shared: &Arc<Shared>,
    work: impl FnOnce(&Shared) -> Result<T, AbortReason> + Send + 'static,
) -> Result<T, AbortReason> {
    let shared = Arc::clone(shared);
    let result = blocking(move || {
        let Some(_open) = shared.open() else { return Err(AbortReason::Closed) };
        work(&shared)
    });
    result.await.unwrap_or_else(|error: StoreError| Err(AbortReason::Broken(error.to_string())))
}

/// A compaction in progress. Dropping it early removes its output.
#[derive(Debug)]
struct Compaction {
    id: SegmentId,
    file: Arc<dyn DiskFile>,
    /// Bytes written.
    len: u64,
    synced: u64,
    /// The batches to copy, in log order.
    batches: Vec<(ShardId, Entry)>,
    copied: usize,
    /// The offset of each copied batch in the output.
    offsets: Vec<u32>,
    sources: HashMap<u32, Segment>,
    unfinished: TempFile,
}

/// A temporary file that is removed on drop unless it was renamed.
#[derive(Debug)]
struct TempFile {
    disk: Arc<dyn crate::disk::Disk>,
    name: String,
}

impl Drop for TempFile {
    fn drop(&mut self) {
        if !self.name.is_empty() {
            // If this fails, the next start removes the file.
            let _ = self.disk.remove(&self.name);
        }
    }
}

impl Compaction {
    /// Collects the live batches and writes the initial snapshots of the new segment.
    fn begin(shared: &Shared, plan: Plan) -> Result<Option<Compaction>, AbortReason> {
        let (Some(first), Some(last)) = (plan.sources.first(), plan.sources.last()) else { return Ok(None) };
        let numbers = first.id.number..=last.id.number;
        let batches = shared.entries_in(numbers);
        if batches.is_empty() {
            return Ok(None);
        }
        let mut sources = HashMap::new();
        for source in &plan.sources {
            let found = shared
                .segments
                .get(&*shared.disk, source.slot)
                .map_err(abort_on_io_error("open a segment"))?;
            // A segment that was already removed has nothing to copy.
            sources.extend(found.map(|segment| (source.slot, segment)));
        }
        let Some(mut state) = start_of(shared, &plan.next)? else { return Ok(None) };
        // Batches that are not copied were trimmed, possibly after the snapshot was taken.
        for snapshot in &mut state {
            if let Some(trimmed) = shared.find(snapshot.spec.shard).and_then(|shard| shard.trimmed().ok()) {
                snapshot.trimmed = snapshot.trimmed.max(trimmed);
                snapshot.tail = snapshot.tail.max(trimmed);
            }
        }
        let generation = plan.sources.iter().map(|source| source.id.generation).max().unwrap_or_default();
        let id = SegmentId {
            number: last.id.number,
            first: first.id.first,
            generation: generation.saturating_add(1),
            salt: rand::random(),
        };
        let start = segment_start(&id, &encode_snapshot(state.iter())).map_err(cannot("copy a segment"))?;
        let name = id.name() + TEMP_SUFFIX;
        let file = shared.disk.create(&name).map_err(abort_on_io_error("create a segment"))?;
        let unfinished = TempFile { disk: Arc::clone(&shared.disk), name };
        file.write_at(0, &start).map_err(cannot("write a segment"))?;
        let offsets = Vec::with_capacity(batches.len());
        let len = start.len() as u64;
        Ok(Some(Compaction { id, file, len, synced: 0, batches, copied: 0, offsets, sources, unfinished }))
    }

    /// Copies one chunk. Returns true once everything is copied.
    fn piece(mut self, shared: &Shared) -> Result<(Compaction, bool), AbortReason> {
        let until = self.len + CHUNK_BYTES;
        while self.copied < self.batches.len() && self.len < until {
            self.copy_run(shared)?;
        }
        if self.len - self.synced >= SYNC_BYTES {
            self.sync()?;
        }
        let done = self.copied == self.batches.len();
        Ok((self, done))
    }

    fn sync(&mut self) -> Result<(), AbortReason> {
        // After a failed sync the state on disk is unknown. Abandon this file and disable compaction.
        self.file
            .sync_data()
            .map_err(|error| AbortReason::Broken(format!("cannot sync a segment: {error}")))?;
        self.synced = self.len;
        Ok(())
    }

    /// Copies a run of contiguous frames.
    fn copy_run(&mut self, shared: &Shared) -> Result<(), AbortReason> {
        let rest = self.batches.get(self.copied..).unwrap_or_default();
        let Some((_, first)) = rest.first() else { return Ok(()) };
        let follows = |pair: &&[(ShardId, Entry)]| match pair {
            [(_, before), (_, after)] => {
                before.segment == after.segment
                    && end_of(before) == u64::from(after.offset)
                    && end_of(after) - u64::from(first.offset) <= CHUNK_BYTES
            }
            _ => false,
        };
        let run = rest.get(..1 + rest.windows(2).take_while(follows).count()).unwrap_or_default();
        let Some(source) = self.sources.get(&first.segment) else {
            // The file is missing although it has live batches. A read will report the loss.
            shared.segments.mark_damaged(first.segment);
            return Err(AbortReason::Damaged);
        };
        let len: u64 = run.iter().map(|(_, entry)| frame_len(entry)).sum();
        let mut bytes = vec![0; usize::try_from(len).map_err(|_| AbortReason::Damaged)?];
        match source.file.read_at(u64::from(first.offset), &mut bytes) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                shared.segments.mark_damaged(first.segment);
                return Err(AbortReason::Damaged);
            }
            Err(error) => return Err(cannot("read a segment")(error)),
        }
        let mut at = 0;
        for (shard, entry) in run {
            let end = at + frame_len(entry) as usize;
            let frame = bytes.get_mut(at..end).unwrap_or_default();
            let intact = Header::of_batch(frame, source.position(entry.offset), *shard, entry.lsn);
            let Some(header) = intact else {
                shared.segments.mark_damaged(entry.segment);
                if let Some(shard) = shared.find(*shard) {
                    shared.lose(&shard, entry, "it does not match its checksum");
                }
                return Err(AbortReason::Damaged);
            };
            let offset = u32::try_from(self.len + at as u64)
                .map_err(|_| AbortReason::NotNow("the live batches do not fit in one segment".into()))?;
            let position =
                super::frame::FramePosition { segment: self.id.number, salt: self.id.salt, offset };
            // All preceding bytes are durable by the time the output is renamed.
            let header = Header { group_start: offset, ..header };
            if let Some(space) = frame.get_mut(..HEADER_LEN) {
                space.copy_from_slice(&header.encode(position));
            }
            self.offsets.push(offset);
            at = end;
        }
        let copied = run.len();
        self.file.write_at(self.len, &bytes).map_err(cannot("write a segment"))?;
        self.len += len;
        shared.copied_bytes.store(self.len, Ordering::Relaxed);
        self.copied += copied;
        Ok(())
    }

    /// Replaces the input segments with the output.
    fn finish(mut self, shared: &Shared) -> Result<(), AbortReason> {
        // The inputs could not be removed, and two segments must not have the same number.
        if shared.is_pinned() {
            return Err(AbortReason::NotNow("a backup is reading them".into()));
        }
        release_preallocation(&*self.file, self.len);
        self.sync()?;
        let name = self.id.name();
        let disk = &*shared.disk;
        let put = disk.rename(&self.unfinished.name, &name).and_then(|()| disk.sync_dir());
        // The output may now survive a crash. That is safe, because it is equivalent to its inputs.
        self.unfinished.name.clear();
        put.map_err(|error| AbortReason::Broken(format!("cannot put a segment in place: {error}")))?;

        let slot = shared.segments.add(self.id, Some(Arc::clone(&self.file)), self.len);
        let mut moves: HashMap<ShardId, Vec<(Entry, Entry)>> = HashMap::new();
        for ((shard, from), offset) in self.batches.iter().zip(&self.offsets) {
            let to = Entry { segment: slot, offset: *offset, ..*from };
            moves.entry(*shard).or_default().push((*from, to));
        }
        // Count the batches before they become visible, so that a trim cannot release them first.
        shared.segments.hold(moves.values().flatten().map(|(_, to)| to));
        shared.segments.seal(slot, self.len);
        for (shard, moves) in &moves {
            let free = match shared.find(*shard) {
                Some(shard) => shard.relocate(moves),
                None => moves.iter().map(|(_, to)| *to).collect(),
            };
            shared.segments.release(&free);
        }
        tracing::debug!(
            segment = name,
            from = self.id.first,
            batches = self.batches.len(),
            bytes = self.len,
            "compacted segments"
        );
        let entries: Vec<ShardEntries> = moves
            .into_iter()
            .map(|(shard, moves)| (shard, moves.into_iter().map(|(_, to)| to).collect()))
            .collect();
        if segment_index::write(disk, &self.id, self.len, &entries).is_ok() {
            shared.segments.mark_indexed(slot);
        }
        shared.remove_dead();
        Ok(())
    }
}

/// Reads a segment's initial snapshot. Returns `None` if both copies are damaged.
fn start_of(shared: &Shared, next: &SegmentUse) -> Result<Option<Vec<ShardSnapshot>>, AbortReason> {
    let found = shared.segments.get(&*shared.disk, next.slot).map_err(abort_on_io_error("open a segment"))?;
    let Some(segment) = found else { return Ok(None) };
    let mut offset = 0;
    for _ in 0..2 {
        let mut bytes = [0; HEADER_LEN];
        if segment.file.read_at(u64::from(offset), &mut bytes).is_err() {
            break;
        }
        let Some(header) = Header::decode(&bytes, segment.position(offset)) else { break };
        let mut body = vec![0; header.body_len as usize];
        let read = segment.file.read_at(u64::from(offset) + HEADER_LEN as u64, &mut body);
        if read.is_ok()
            && header.kind.is_snapshot()
            && header.body_is_intact(&body)
            && let Some(state) = decode_snapshot(header.kind, &body)
        {
            return Ok(Some(state));
        }
        let Some(end) =
            offset.checked_add(HEADER_LEN as u32).and_then(|end| end.checked_add(header.body_len))
        else {
            break;
        };
        offset = end;
    }
    shared.segments.mark_damaged(next.slot);
    Ok(None)
}

fn abort_on_io_error(what: &'static str) -> impl Fn(io::Error) -> AbortReason {
    move |error| AbortReason::NotNow(format!("cannot {what}: {error}"))
}

fn cannot(what: &'static str) -> impl Fn(io::Error) -> AbortReason {
    move |error| {
        if is_full(&error) {
            abort_on_io_error(what)(error)
        } else {
            AbortReason::Broken(format!("cannot {what}: {error}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds segments from (length, live bytes). The last one is active.
    fn segments(of: &[(u64, u64)]) -> Vec<SegmentUse> {
        let number = |at: usize| u32::try_from(at).unwrap() + 1;
        let mut segments: Vec<SegmentUse> = of
            .iter()
            .enumerate()
            .map(|(at, &(len, live))| SegmentUse {
                slot: number(at) + 100,
                id: SegmentId { number: number(at), first: number(at), generation: 0, salt: 0 },
                len,
                live,
                sealed: true,
                damaged: false,
            })
            .collect();
        if let Some(last) = segments.last_mut() {
            last.sealed = false;
        }
        segments
    }

    /// Returns the numbers of the chosen segments, with 10 bytes of snapshots and 1000-byte segments.
    fn picked(segments: &[SegmentUse], room: u64) -> Vec<u32> {
        let plan = plan(segments, 10, 1000, room, |_, _| false);
        plan.map_or(vec![], |plan| plan.sources.iter().map(|source| source.id.number).collect())
    }

    #[test]
    fn mostly_live_segments_are_not_compacted() {
        assert_eq!(picked(&segments(&[(1000, 990), (1000, 600), (1000, 0)]), u64::MAX), [0; 0]);
        assert_eq!(picked(&segments(&[(1000, 0)]), u64::MAX), [0; 0]);
    }

    #[test]
    fn segments_with_the_best_gain_for_their_cost_are_picked_first() {
        assert_eq!(picked(&segments(&[(1000, 400), (1000, 990), (1000, 100), (500, 0)]), u64::MAX), [3]);
        // The merged segments share one snapshot.
        assert_eq!(picked(&segments(&[(1000, 5), (1000, 5), (1000, 5), (500, 0)]), u64::MAX), [1, 2, 3]);
    }

    #[test]
    fn compaction_output_fits_into_a_segment_and_on_the_disk() {
        let half = segments(&[(1000, 400), (1000, 400), (1000, 400), (500, 0)]);
        assert_eq!(picked(&half, u64::MAX).len(), 2);
        assert_eq!(picked(&half, 450).len(), 1);
        assert_eq!(picked(&half, 409), [0; 0]);
    }

    #[test]
    fn many_small_segments_are_merged_even_if_fully_live() {
        let mut small = [(60, 50); 9];
        small[8] = (500, 0);
        assert_eq!(picked(&segments(&small), u64::MAX), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(picked(&segments(&small[1..]), u64::MAX), [0; 0]);
    }

    #[test]
    fn damaged_and_unfinished_segments_are_never_touched() {
        let mut damaged = segments(&[(1000, 10), (1000, 10), (1000, 10), (500, 0)]);
        damaged[1].damaged = true;
        // A segment is also skipped if it needs the snapshot of a damaged one.
        assert_eq!(picked(&damaged, u64::MAX), [3]);
        damaged[2].damaged = true;
        assert_eq!(picked(&damaged, u64::MAX), [0; 0]);
    }
}
