//! Assembles frames into read results: ordered batches and the gaps between them. It performs no I/O.
//!
//! Every frame names the batch before it, so a missing frame is always detected. Unused LSNs between two consecutive
//! frames are not a gap.

use super::frame_header::Frame;
use super::lsn;
use bytes::Bytes;
use hstream_store::{FIRST_LSN, Gap, GapKind, Lsn, ReadChunk, ReadLimits, StoredBatch};
use std::sync::Arc;

/// A frame with its verified batch data.
#[derive(Debug, Clone)]
pub struct LoadedFrame {
    /// Its sequence.
    pub seq: u64,
    pub frame: Arc<Frame>,
    /// Bytes of each batch; `None` where they do not match their checksum.
    pub bodies: Arc<[Option<Bytes>]>,
}

impl LoadedFrame {
    /// Returns a copy without the batch data.
    pub fn without_bodies(&self) -> LoadedFrame {
        LoadedFrame { seq: self.seq, frame: Arc::clone(&self.frame), bodies: Arc::new([]) }
    }

    /// Splits a payload into batches and verifies their checksums. Returns `None` if its length is wrong.
    pub fn cut(seq: u64, frame: Frame, payload: &Bytes) -> Option<LoadedFrame> {
        if frame.body_len() != payload.len() {
            return None;
        }
        let mut at = 0;
        let mut bodies = Vec::with_capacity(frame.batches.len());
        for batch in &frame.batches {
            let end = at + batch.len as usize;
            let body = payload.get(at..end).map(|_| payload.slice(at..end))?;
            at = end;
            bodies.push(Some(body).filter(|body| crc32c::crc32c(body) == batch.crc));
        }
        Some(LoadedFrame { seq, frame: Arc::new(frame), bodies: bodies.into() })
    }

    /// Creates the frame from batches that were just stored.
    pub fn of(seq: u64, frame: Frame, bodies: Vec<Bytes>) -> LoadedFrame {
        LoadedFrame { seq, frame: Arc::new(frame), bodies: bodies.into_iter().map(Some).collect() }
    }

    pub fn body_len(&self) -> usize {
        self.frame.body_len()
    }

    /// Whether all batches match their checksums.
    pub fn is_whole(&self) -> bool {
        self.bodies.iter().all(Option::is_some)
    }

    /// Whether a read from `at` starts in this frame: it holds `at`, or is the next frame with no batch missing.
    pub fn follows(&self, at: Lsn) -> bool {
        self.seq == lsn::seq(at) || (self.seq > lsn::seq(at) && self.frame.prev < at)
    }
}

/// A read result under construction.
#[derive(Debug)]
pub struct Chunk {
    chunk: ReadChunk,
    limits: ReadLimits,
    bytes: usize,
    full: bool,
}

/// The result of adding a frame to a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddOutcome {
    /// There may be room for more.
    More,
    /// The chunk is complete.
    Full,
    /// Batches up to this LSN are missing before the frame.
    Missing(Lsn),
}

impl Chunk {
    /// Creates an empty chunk that starts at `from`.
    pub fn new(from: Lsn, limits: ReadLimits) -> Self {
        let chunk = ReadChunk { gap: None, batches: Vec::new(), next: from };
        Chunk { chunk, limits, bytes: 0, full: limits.max_batches == 0 }
    }

    /// Returns the first LSN that the chunk does not cover.
    pub fn next(&self) -> Lsn {
        self.chunk.next.max(FIRST_LSN)
    }

    pub fn is_full(&self) -> bool {
        self.full
    }

    /// Whether the chunk has neither batches nor a gap.
    pub fn is_empty(&self) -> bool {
        self.chunk.gap.is_none() && self.chunk.batches.is_empty()
    }

    /// Records a gap from [`Chunk::next`] to `to`. Returns false if the gap must go into the next chunk.
    pub fn miss(&mut self, kind: GapKind, to: Lsn) -> bool {
        let from = self.next();
        if to < from {
            return true;
        }
        if !self.chunk.batches.is_empty() {
            self.full = true;
            return false;
        }
        match &mut self.chunk.gap {
            None => self.chunk.gap = Some(Gap { kind, from, to }),
            Some(gap) if gap.kind == kind => gap.to = to,
            Some(_) => {
                self.full = true;
                return false;
            }
        }
        self.chunk.next = to + 1;
        true
    }

    /// Adds the batches of the next frame, up to `tail`.
    pub fn add(&mut self, part: &LoadedFrame, tail: Lsn) -> AddOutcome {
        if self.full {
            return AddOutcome::Full;
        }
        let at = self.next();
        if part.seq < lsn::seq(at) {
            return AddOutcome::More;
        }
        if !part.follows(at) {
            return AddOutcome::Missing(part.frame.prev);
        }
        let skip = if part.seq == lsn::seq(at) { lsn::index(at) } else { 0 };
        let batches = part.frame.batches.iter().zip(part.bodies.iter()).enumerate();
        for (index, (batch, body)) in batches.skip(skip) {
            let lsn = lsn::lsn(part.seq, index);
            if lsn > tail {
                self.full = true;
                return AddOutcome::Full;
            }
            let Some(body) = body else {
                // The unused LSNs before the batch are not part of the loss.
                if self.chunk.gap.is_none() && self.chunk.batches.is_empty() {
                    self.chunk.next = lsn;
                }
                if self.miss(GapKind::DataLoss, lsn) {
                    continue;
                }
                return AddOutcome::Full;
            };
            let bytes = self.bytes + body.len();
            let enough = self.chunk.batches.len() >= self.limits.max_batches
                || (!self.chunk.batches.is_empty() && bytes > self.limits.max_bytes);
            if enough {
                self.full = true;
                return AddOutcome::Full;
            }
            self.bytes = bytes;
            let time_ms = part.frame.time_ms;
            let records = batch.records;
            self.chunk.batches.push(StoredBatch { lsn, time_ms, records, bytes: body.clone() });
            self.chunk.next = lsn + 1;
        }
        // Skip the frame's unused LSNs, so that the next read does not fetch it again.
        self.chunk.next = self.chunk.next.max(lsn::lsn(part.seq + 1, 0));
        AddOutcome::More
    }

    /// Returns the finished chunk.
    pub fn finish(self) -> ReadChunk {
        self.chunk
    }
}

#[cfg(test)]
pub mod tests {
    use super::super::frame_header::Batch;
    use super::super::lsn::EMPTY_TAIL;
    use super::*;

    const ALL: ReadLimits = ReadLimits { max_batches: 100, max_bytes: 1 << 20 };

    /// Returns a frame of `count` batches of `len` bytes that follows the one-batch frame `prev_seq`, or nothing if
    /// that is 0.
    pub fn part(seq: u64, prev_seq: u64, count: usize, len: usize) -> LoadedFrame {
        let prev = if prev_seq == 0 { EMPTY_TAIL } else { lsn::lsn(prev_seq, 0) };
        let body = Bytes::from(vec![7; len]);
        let batch = Batch { len: len as u32, crc: crc32c::crc32c(&body), records: 1, stamp: None };
        let frame = Frame {
            id: 1,
            first: false,
            totals: None,
            keys: Default::default(),
            prev,
            prev_ms: 0,
            time_ms: seq,
            stamped: 0,
            batches: vec![batch; count],
        };
        LoadedFrame::of(seq, frame, vec![body; count])
    }

    fn lsns(chunk: &ReadChunk) -> Vec<(u64, usize)> {
        chunk.batches.iter().map(|batch| (lsn::seq(batch.lsn), lsn::index(batch.lsn))).collect()
    }

    #[test]
    fn unused_numbers_between_frames_are_no_gap() {
        let mut chunk = Chunk::new(FIRST_LSN, ALL);
        assert_eq!(chunk.add(&part(3, 0, 2, 10), u64::MAX), AddOutcome::More);
        assert_eq!(
            chunk.add(
                &LoadedFrame {
                    frame: Arc::new(Frame { prev: lsn::lsn(3, 1), ..(*part(9, 3, 1, 10).frame).clone() }),
                    ..part(9, 3, 1, 10)
                },
                u64::MAX
            ),
            AddOutcome::More
        );
        let chunk = chunk.finish();
        assert_eq!(lsns(&chunk), [(3, 0), (3, 1), (9, 0)]);
        assert_eq!((chunk.gap, chunk.next), (None, lsn::lsn(10, 0)));
    }

    #[test]
    fn a_read_begins_inside_a_frame_and_ends_there() {
        let mut chunk = Chunk::new(lsn::lsn(3, 1), ReadLimits { max_batches: 2, ..ALL });
        assert_eq!(chunk.add(&part(3, 0, 5, 10), u64::MAX), AddOutcome::Full);
        let chunk = chunk.finish();
        assert_eq!((lsns(&chunk), chunk.next), (vec![(3, 1), (3, 2)], lsn::lsn(3, 3)));
    }

    #[test]
    fn first_batch_is_returned_even_if_it_exceeds_the_byte_limit() {
        let limits = ReadLimits { max_batches: 9, max_bytes: 0 };
        let mut chunk = Chunk::new(FIRST_LSN, limits);
        assert_eq!(chunk.add(&part(3, 0, 2, 10), u64::MAX), AddOutcome::Full);
        assert_eq!(lsns(&chunk.finish()), [(3, 0)]);
    }

    #[test]
    fn frame_is_added_only_after_its_missing_predecessor_is_reported() {
        let mut chunk = Chunk::new(lsn::lsn(3, 1), ALL);
        assert_eq!(chunk.add(&part(9, 5, 1, 10), u64::MAX), AddOutcome::Missing(lsn::lsn(5, 0)));
        assert!(chunk.miss(GapKind::DataLoss, lsn::lsn(5, 0)));
        assert_eq!(chunk.add(&part(9, 5, 1, 10), u64::MAX), AddOutcome::More);
        let chunk = chunk.finish();
        let gap = Gap { kind: GapKind::DataLoss, from: lsn::lsn(3, 1), to: lsn::lsn(5, 0) };
        assert_eq!((chunk.gap, lsns(&chunk)), (Some(gap), vec![(9, 0)]));
    }

    #[test]
    fn damaged_batches_form_a_leading_gap_or_end_the_chunk() {
        let mut damaged = part(3, 0, 4, 10);
        let body = |index: usize| damaged.bodies[index].clone();
        damaged.bodies = vec![None, None, body(2), None].into();
        let mut chunk = Chunk::new(FIRST_LSN, ALL);
        assert_eq!(chunk.add(&damaged, u64::MAX), AddOutcome::Full);
        let first = chunk.finish();
        let gap = Gap { kind: GapKind::DataLoss, from: lsn::lsn(3, 0), to: lsn::lsn(3, 1) };
        assert_eq!((first.gap, lsns(&first), first.next), (Some(gap), vec![(3, 2)], lsn::lsn(3, 3)));
        let mut chunk = Chunk::new(first.next, ALL);
        assert_eq!(chunk.add(&damaged, u64::MAX), AddOutcome::More);
        let second = chunk.finish();
        let gap = Gap { kind: GapKind::DataLoss, from: lsn::lsn(3, 3), to: lsn::lsn(3, 3) };
        assert_eq!((second.gap, second.batches.len()), (Some(gap), 0));
    }

    #[test]
    fn batches_beyond_the_tail_are_not_returned() {
        let mut chunk = Chunk::new(FIRST_LSN, ALL);
        assert_eq!(chunk.add(&part(3, 0, 4, 10), lsn::lsn(3, 1)), AddOutcome::Full);
        let chunk = chunk.finish();
        assert_eq!((lsns(&chunk), chunk.next), (vec![(3, 0), (3, 1)], lsn::lsn(3, 2)));
    }

    #[test]
    fn gaps_of_different_kinds_are_reported_separately() {
        let mut chunk = Chunk::new(FIRST_LSN, ALL);
        assert!(chunk.miss(GapKind::Trimmed, lsn::lsn(4, 0)));
        assert!(chunk.miss(GapKind::Trimmed, lsn::lsn(5, 0)));
        assert!(!chunk.miss(GapKind::DataLoss, lsn::lsn(6, 0)));
        let chunk = chunk.finish();
        let gap = Gap { kind: GapKind::Trimmed, from: FIRST_LSN, to: lsn::lsn(5, 0) };
        assert_eq!((chunk.gap, chunk.next), (Some(gap), lsn::lsn(5, 0) + 1));
    }

    #[test]
    fn a_flipped_bit_costs_one_batch_and_a_wrong_length_the_frame() {
        let whole = part(3, 0, 3, 10);
        let mut payload = vec![7; 30];
        payload[15] ^= 1;
        let frame = (*whole.frame).clone();
        let cut = LoadedFrame::cut(3, frame.clone(), &Bytes::from(payload)).unwrap();
        assert_eq!(cut.bodies.iter().map(Option::is_some).collect::<Vec<_>>(), [true, false, true]);
        assert!(LoadedFrame::cut(3, frame, &Bytes::from(vec![7; 29])).is_none());
    }
}
