//! Recovery at startup: rebuilds the shards from the log, removes torn writes and detects data loss.
//!
//! Normally only the newest segment is read. It starts with a snapshot of all shards, and index files supply
//! the batch positions in older segments. Checksums in those segments are verified on every read and by the
//! scrub. The whole log is scanned on request, or if recovery finds damage, a missing LSN or a missing end.

mod scan;
mod state;

use super::frame::HEADER_LEN;
use super::log_end::LogEnd;
use super::options::EmbeddedOptions;
use super::segment_id::SegmentId;
use super::segment_index;
use super::segments::{Segment, SegmentUse, Segments, TEMP_SUFFIX};
use super::shard::Shard;
use super::snapshot::encode_snapshot;
use super::writer::{MAX_OFFSET, create_segment, empty_snapshot};
use crate::disk::Disk;
use crate::{Result, ShardId, StoreError};
use scan::{End, Scan};
use state::RecoveryState;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;

/// A recovered log, ready for appends.
#[derive(Debug)]
pub struct Recovered {
    pub shards: HashMap<ShardId, Arc<Shard>>,
    pub segments: Segments,
    /// The segment to append to.
    pub active: Segment,
    /// The offset of the next write.
    pub len: u64,
}

/// The file that exists while an import writes the directory.
pub const RESTORE_MARKER: &str = "restoring";

/// An offset beyond any segment, which forces the next write to start a new segment.
const NOT_CONTINUED: u64 = u32::MAX as u64 + 1;

/// The most batches that one segment can hold.
const MAX_SEGMENT_BATCHES: u64 = MAX_OFFSET / HEADER_LEN as u64;

/// Fails if an import into the directory was interrupted.
pub fn check_restore_has_finished(disk: &dyn Disk) -> Result<()> {
    let names = disk.list().map_err(|error| failed("list", error))?;
    if names.iter().any(|name| name == RESTORE_MARKER) {
        return Err(StoreError::Io("a restore into it did not finish; restore the backup again".into()));
    }
    Ok(())
}

/// Recovers the log and makes the result durable. A log that is rejected is not modified.
pub fn recover(disk: &dyn Disk, options: &EmbeddedOptions, recorded: Option<&LogEnd>) -> Result<Recovered> {
    let files = Files::list(disk)?;
    let segments = Segments::default();
    for id in &files.segments {
        let len = disk.open(&id.name()).and_then(|file| file.len()).map_err(|error| failed("open", error))?;
        segments.add(*id, None, len);
    }
    let reader = Reader { disk, options, recorded, segments: &segments, known: segments.in_order() };
    let indexed = if options.verify_log { None } else { reader.read_indexed()? };
    let read = match indexed {
        Some(read) => read,
        None => reader.read_all()?,
    };
    if let (false, Some(damage)) = (options.serve_damaged, &read.state.damage) {
        return Err(StoreError::Corrupt(format!(
            "{damage}; restore the directory from a backup, or start with --serve-damaged-log, which tells readers \
             what is lost"
        )));
    }
    let from_the_start = files.segments.first().is_some_and(|id| id.number == 1 && !id.is_compacted());
    let torn_start = read.last.as_ref().is_some_and(|last| last.end.len == 0);
    if torn_start && read.previous.is_none() && !from_the_start {
        return Err(StoreError::Corrupt(
            "nothing in the only segment of the log can be read; restore the directory from a backup".into(),
        ));
    }
    let has_content = read.previous.is_some() || read.last.is_some() && !torn_start;
    let lacks_snapshot = read.state.frames == 0 || (!from_the_start && read.state.snapshots == 0);
    let lost_end = reader.lost_end(&read);
    if lacks_snapshot && (has_content || lost_end.is_some_and(|end| end.shards.is_none())) {
        return Err(StoreError::Corrupt(
            "the log is damaged so badly that its shards are not known; restore the directory from a backup"
                .into(),
        ));
    }

    // Nothing was changed up to here.
    disk.settle_format().map_err(|error| failed("upgrade", error))?;
    files.clean(disk).map_err(|error| failed("clean", error))?;
    for slot in &read.indexed {
        segments.mark_indexed(*slot);
    }
    for slot in &read.state.damaged {
        segments.mark_damaged(*slot);
    }
    let active = match (read.last, read.previous) {
        (Some(torn), previous) if torn_start => {
            // A crash interrupted the creation of this segment. The earlier segments have all its state.
            disk.remove(&torn.segment.id.name())
                .and_then(|()| disk.sync_dir())
                .map_err(|error| failed("clean", error))?;
            segments.seal(torn.segment.slot, 0);
            previous
        }
        (Some(last), _) => Some(last.settle(disk).map_err(|error| failed("repair", error))?),
        (None, _) => None,
    };
    let shards = read.state.finish(&segments);
    let create = |number, snapshot: Vec<u8>| {
        create_segment(disk, &segments, number, &snapshot).map_err(|(error, _)| failed("create", error))
    };
    let (active, len) = match (lost_end, active) {
        // The advanced tails must be durable before the recorded end is replaced.
        (Some(end), _) => {
            let snapshots = Vec::from_iter(shards.values().map(|shard| shard.snapshot()));
            create(end.segment.saturating_add(1), encode_snapshot(snapshots.iter()))?
        }
        (None, Some(active)) => active,
        (None, None) => create(1, empty_snapshot())?,
    };
    for known in &reader.known {
        if known.slot != active.slot {
            segments.seal(known.slot, known.len);
        }
    }
    Ok(Recovered { shards, segments, active, len })
}

fn failed(what: &str, error: io::Error) -> StoreError {
    StoreError::Io(format!("cannot {what} the log: {error}"))
}

/// The log's files in the directory.
#[derive(Debug, Default)]
struct Files {
    /// In log order; none replaces another.
    segments: Vec<SegmentId>,
    /// Obsolete files left by a crash.
    leftovers: Vec<String>,
}

impl Files {
    fn list(disk: &dyn Disk) -> Result<Files> {
        let names = disk.list().map_err(|error| failed("list", error))?;
        let mut found: Vec<SegmentId> = names.iter().filter_map(|name| SegmentId::parse(name)).collect();
        found.sort();
        let mut files = Files::default();
        for id in &found {
            // What a segment replaces has the same number or a smaller one.
            if found.iter().any(|other| other.replaces(id)) {
                files.leftovers.push(id.name());
            } else {
                files.segments.push(*id);
            }
        }
        for pair in files.segments.windows(2) {
            if let [before, after] = pair
                && after.first <= before.number
            {
                return Err(StoreError::Corrupt(format!(
                    "the log holds {} and {}, whose segment numbers overlap",
                    before.name(),
                    after.name()
                )));
            }
        }
        for name in names {
            let orphan = SegmentId::parse_index(&name).is_some_and(|id| !files.segments.contains(&id));
            let unfinished =
                name.strip_suffix(TEMP_SUFFIX).is_some_and(|name| SegmentId::parse(name).is_some());
            if orphan || unfinished {
                files.leftovers.push(name);
            }
        }
        Ok(files)
    }

    /// Removes the obsolete files.
    fn clean(&self, disk: &dyn Disk) -> io::Result<()> {
        for name in &self.leftovers {
            match disk.remove(name) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// The result of reading the log.
struct Read {
    state: RecoveryState,
    /// The last segment.
    last: Option<LastSegment>,
    /// The previous segment and its append offset, used if the start of the last segment is torn.
    previous: Option<(Segment, u64)>,
    /// Slots of the segments with a valid index.
    indexed: Vec<u32>,
}

/// The last segment of the log.
struct LastSegment {
    segment: Segment,
    bytes: Vec<u8>,
    end: End,
}

impl LastSegment {
    /// Truncates the segment after its last complete write. Returns the segment and its append offset.
    fn settle(self, disk: &dyn Disk) -> io::Result<(Segment, u64)> {
        let LastSegment { segment, bytes, end } = self;
        if !segment.id.is_compacted() {
            // The last write may exist only in the page cache, even if a sync succeeds now. Rewrite it.
            let rewrite = bytes.get(end.rewrite_from..end.len).unwrap_or_default();
            if end.len < bytes.len() {
                segment.file.truncate(end.len as u64)?;
            }
            if !rewrite.is_empty() {
                segment.file.write_at(end.rewrite_from as u64, rewrite)?;
            }
            segment.file.sync_data()?;
            disk.sync_dir()?;
        }
        let len = continued_at(&segment, &end);
        Ok((segment, len))
    }
}

/// Returns the append offset. A compacted segment, or one with a damaged end, takes no more appends.
fn continued_at(segment: &Segment, end: &End) -> u64 {
    if end.damaged_end || segment.id.is_compacted() { NOT_CONTINUED } else { end.len as u64 }
}

struct Reader<'a> {
    disk: &'a dyn Disk,
    options: &'a EmbeddedOptions,
    recorded: Option<&'a LogEnd>,
    segments: &'a Segments,
    /// In log order.
    known: Vec<SegmentUse>,
}

impl<'a> Reader<'a> {
    /// Returns the last segment, unless a crash has interrupted its creation, and otherwise the one before it.
    fn newest(&self, read: &Read) -> Option<&SegmentUse> {
        let is_torn = read.last.as_ref().is_some_and(|last| last.end.len == 0);
        self.known.iter().nth_back(is_torn.into())
    }

    /// Returns the recorded end if the log does not reach it.
    fn lost_end(&self, read: &Read) -> Option<&'a LogEnd> {
        let recorded = self.recorded?;
        let reaches = |newest: &SegmentUse| {
            // Compaction shortens a segment.
            let len = if newest.id.is_compacted() { u64::MAX } else { newest.len };
            (newest.id.number, len) >= (recorded.segment, recorded.len.into())
        };
        if self.newest(read).is_some_and(reaches) { None } else { Some(recorded) }
    }

    /// Counts everything between the end of the files and the recorded end as lost.
    fn add_lost_end(&self, recorded: &LogEnd, read: &mut Read) {
        let newest = self.newest(read);
        let number = newest.map_or(0, |newest| newest.id.number);
        let what = match newest {
            Some(newest) if number == recorded.segment => {
                format!("{} has {} bytes, but had at least {}", newest.id.name(), newest.len, recorded.len)
            }
            _ => format!("its newest segment, {:010}-*.log, is missing or empty", recorded.segment),
        };
        let damage = format!("the end of the log is lost: {what}");
        tracing::error!("{damage}");
        read.state.damage = Some(damage);
        match &recorded.shards {
            Some(shards) => read.state.apply_final_state(shards),
            None => read.state.add_hole(u64::from(recorded.segment - number + 1) * MAX_SEGMENT_BATCHES),
        }
    }

    /// Returns the length up to which a segment is known to have been durable.
    fn durable_len(&self, known: &SegmentUse, is_last: bool) -> usize {
        match self.recorded {
            _ if !is_last || known.id.is_compacted() => usize::MAX,
            Some(recorded) if known.id.number < recorded.segment => usize::MAX,
            Some(recorded) if known.id.number == recorded.segment => recorded.len as usize,
            _ => 0,
        }
    }

    /// Opens a segment and reads it into memory.
    fn content(&self, known: &SegmentUse) -> Result<(Segment, Vec<u8>)> {
        let found = self.segments.get(self.disk, known.slot).map_err(|error| failed("open", error))?;
        let gone = || failed("open", io::ErrorKind::NotFound.into());
        let segment = found.ok_or_else(gone)?;
        let len = usize::try_from(known.len).map_err(|_| StoreError::Io("segment too long".into()))?;
        let mut bytes = vec![0; len];
        segment.file.read_at(0, &mut bytes).map_err(|error| failed("read", error))?;
        Ok((segment, bytes))
    }

    /// Scans and verifies the whole log.
    fn read_all(&self) -> Result<Read> {
        let mut read = self.nothing();
        for (at, known) in self.known.iter().enumerate() {
            self.scan(known, at, &mut read)?;
        }
        if let Some(recorded) = self.lost_end(&read) {
            self.add_lost_end(recorded, &mut read);
        }
        read.state.settle_holes();
        if read.state.damage.is_none() {
            read.state.damage = read.state.missing();
        }
        Ok(read)
    }

    fn nothing(&self) -> Read {
        let state = RecoveryState::new(&self.options.producers);
        Read { state, last: None, previous: None, indexed: Vec::new() }
    }

    /// Scans a segment and applies its frames to `read`.
    fn scan(&self, known: &SegmentUse, at: usize, read: &mut Read) -> Result<()> {
        let (segment, bytes) = self.content(known)?;
        let last = at + 1 == self.known.len();
        let scan = Scan { segment: &segment, bytes: &bytes, durable_len: self.durable_len(known, last) };
        let end = scan.run(&mut read.state);
        if last {
            read.last = Some(LastSegment { segment, bytes, end });
        } else {
            let len = continued_at(&segment, &end);
            read.previous = Some((segment, len));
        }
        Ok(())
    }

    /// Scans the newest segment and reads the indexes of the others. Returns `None` on any inconsistency.
    ///
    /// Scans the newest two segments if the last one has no intact initial snapshot.
    fn read_indexed(&self) -> Result<Option<Read>> {
        let Some(newest) = self.known.len().checked_sub(1) else { return Ok(None) };
        for base in [Some(newest), newest.checked_sub(1)].into_iter().flatten() {
            let Some(known) = self.known.get(base).filter(|known| !known.id.is_compacted()) else {
                return Ok(None);
            };
            let (segment, bytes) = self.content(known)?;
            if let Some(start) = Scan::complete(&segment, &bytes).start() {
                drop(bytes);
                let mut read = self.nothing();
                read.state.apply_snapshot(start);
                return Ok(self.read_from(base, &mut read)?.then_some(read));
            }
        }
        Ok(None)
    }

    /// Reads the log, starting from the snapshot of the segment at `base`. Returns false on any
    /// inconsistency.
    fn read_from(&self, base: usize, read: &mut Read) -> Result<bool> {
        for known in self.known.get(..base).unwrap_or_default() {
            let entries = match segment_index::read(self.disk, &known.id, known.len, known.slot) {
                Some(entries) => {
                    read.indexed.push(known.slot);
                    entries
                }
                None => {
                    let (segment, bytes) = self.content(known)?;
                    let Some(entries) = Scan::complete(&segment, &bytes).batches() else { return Ok(false) };
                    entries
                }
            };
            if !read.state.load(entries) {
                return Ok(false);
            }
        }
        for (at, known) in self.known.iter().enumerate().skip(base) {
            self.scan(known, at, read)?;
            if read.state.damage.is_some() {
                return Ok(false);
            }
        }
        if let Some(what) = read.state.missing() {
            tracing::warn!("{what}; scanning the whole log for the cause");
            return Ok(false);
        }
        Ok(self.lost_end(read).is_none())
    }
}
