//! Scans a segment and distinguishes data loss from a torn write.
//!
//! Writes do not overlap, so damaged bytes were once durable if a later write is intact. Such damage is data
//! loss: it stays on disk and its LSNs read as a gap. So is damage before the recorded end of the log. Any other
//! damage is a torn write. It was never acknowledged, so the log is truncated before it.

use super::super::entry::Entry;
use super::super::frame::{HEADER_LEN, Header, Kind, find_header};
use super::super::segment_index::ShardEntries;
use super::super::segments::Segment;
use super::super::snapshot::{ShardSnapshot, decode_snapshot};
use super::state::RecoveryState;
use std::collections::BTreeMap;

/// A segment in memory.
pub struct Scan<'a> {
    pub segment: &'a Segment,
    pub bytes: &'a [u8],
    /// The bytes before this offset are known to have been durable. Only the last segment can have a torn write.
    pub durable_len: usize,
}

/// The result of a scan.
pub struct End {
    /// Bytes to keep.
    pub len: usize,
    /// Start of the last write, or `len` if that is known to be durable.
    pub rewrite_from: usize,
    /// Durable bytes at the end cannot be read.
    pub damaged_end: bool,
}

enum Step {
    /// An intact frame and the offset of the next one.
    Frame(Header, usize),
    /// The header is intact, the body is not.
    BadBody(Header, usize),
    BadHeader,
}

impl<'a> Scan<'a> {
    /// Prepares the scan of a segment that has no torn write.
    pub fn complete(segment: &'a Segment, bytes: &'a [u8]) -> Scan<'a> {
        Scan { segment, bytes, durable_len: usize::MAX }
    }

    /// Applies all frames to `state`.
    pub fn run(&self, state: &mut RecoveryState) -> End {
        let name = self.segment.id.name();
        // Once older segments are removed, the initial snapshot is the only source of shard state.
        let mut start_len = state.start_len();
        let mut end = End { len: 0, rewrite_from: 0, damaged_end: false };
        let mut proof = None;
        let mut at = 0;
        while at < self.bytes.len() {
            let step = self.step(at);
            if let Step::Frame(header, next) = step {
                state.frames += 1;
                let body = self.bytes.get(at + HEADER_LEN..next);
                state.apply(&header, body, self.segment.position(at as u32), self.segment.slot);
                let closing = header.kind.is_snapshot() && header.group_start > 0;
                if header.kind.is_snapshot() && !closing {
                    // The snapshot is written twice. Its real length replaces the estimate, which may be
                    // larger.
                    start_len = if at == 0 { 2 * next } else { next } as u64;
                }
                end = End {
                    len: next,
                    rewrite_from: if closing { next } else { header.group_start as usize },
                    damaged_end: false,
                };
                at = next;
                continue;
            }
            let next = self.next_header(at, &step);
            let first_write = next.is_some_and(|(_, header)| header.group_start == 0);
            if let Some((second, _)) = next
                && first_write
                && matches!(self.step(second as usize), Step::Frame(..))
            {
                tracing::warn!(
                    segment = name,
                    "the segment's initial snapshot is damaged; using its second copy"
                );
                at = second as usize;
                continue;
            }
            let proven = at < self.durable_len
                || *proof.get_or_insert_with(|| self.newest_write(at)) > at
                || (at as u64) < start_len && self.bytes.len() as u64 > start_len;
            if !proven {
                tracing::warn!(
                    segment = name,
                    offset = at,
                    bytes = self.bytes.len() - at,
                    "an unfinished write at the end of the log is removed"
                );
                break;
            }
            let until = next.map_or(self.bytes.len(), |(offset, _)| offset as usize);
            tracing::error!(
                segment = name,
                offset = at,
                bytes = until - at,
                "the log is damaged here; what was stored there is lost"
            );
            state.add_damage(self.segment.slot, || {
                format!(
                    "{name} is damaged at byte {at}: {} bytes that were once durable cannot be read",
                    until - at
                )
            });
            let mut unknown = at;
            if let Step::BadBody(header, next) = step {
                state.apply(&header, None, self.segment.position(at as u32), self.segment.slot);
                unknown = next;
            }
            // The first write holds only snapshots, so damage in it hides no batches.
            if unknown < until && !first_write {
                state.add_hole(((until - unknown) / HEADER_LEN).max(1) as u64);
            }
            at = until;
            end = End { len: until, rewrite_from: until, damaged_end: next.is_none() };
        }
        end
    }

    /// Returns the segment's initial snapshot, or `None` if the first frame is damaged.
    pub fn start(&self) -> Option<Vec<ShardSnapshot>> {
        match self.step(0) {
            Step::Frame(header, next) if header.kind.is_snapshot() => {
                decode_snapshot(header.kind, self.bytes.get(HEADER_LEN..next)?)
            }
            _ => None,
        }
    }

    /// Returns the batches in the segment, or `None` if any frame is damaged.
    pub fn batches(&self) -> Option<Vec<ShardEntries>> {
        let mut shards: BTreeMap<_, Vec<Entry>> = BTreeMap::new();
        let mut at = 0;
        while at < self.bytes.len() {
            let Step::Frame(header, next) = self.step(at) else { return None };
            if header.kind == Kind::Batch {
                shards.entry(header.shard).or_default().push(Entry {
                    lsn: header.lsn,
                    time_ms: header.time_ms,
                    segment: self.segment.slot,
                    offset: u32::try_from(at).ok()?,
                    body_len: header.body_len,
                    records: header.records,
                });
            }
            at = next;
        }
        Some(shards.into_iter().collect())
    }

    fn step(&self, at: usize) -> Step {
        let position = self.segment.position(at as u32);
        let Some(header) = self.bytes.get(at..).and_then(|rest| Header::decode(rest, position)) else {
            return Step::BadHeader;
        };
        let next = at + HEADER_LEN + header.body_len as usize;
        match self.bytes.get(at + HEADER_LEN..next) {
            Some(body) if header.body_is_intact(body) => Step::Frame(header, next),
            _ => Step::BadBody(header, next),
        }
    }

    /// Finds the next valid header after a damaged frame.
    fn next_header(&self, at: usize, damaged: &Step) -> Option<(u32, Header)> {
        if let Step::BadBody(_, next) = damaged
            && let Ok(offset) = u32::try_from(*next)
            && let Some(header) =
                self.bytes.get(*next..).and_then(|rest| Header::decode(rest, self.segment.position(offset)))
        {
            return Some((offset, header));
        }
        find_header(self.bytes, at + 1, self.segment.position(0))
    }

    /// Returns the start of the newest write that has an intact header after `at`.
    fn newest_write(&self, at: usize) -> usize {
        let mut newest = 0;
        let mut from = at + 1;
        while let Some((offset, header)) = find_header(self.bytes, from, self.segment.position(0)) {
            newest = newest.max(header.group_start as usize);
            let next = offset as usize + HEADER_LEN + header.body_len as usize;
            from = if next <= self.bytes.len() { next } else { offset as usize + 1 };
        }
        newest
    }
}
