//! Turns the batches of one backup file into the messages of a lane.
//!
//! Each shard has its own range of sequences: a trim record if it was trimmed, and then one frame per batch, or a mark
//! if all were trimmed. The frames have no stamps, because a snapshot holds the producers.
//!
//! A lost batch leaves its sequence unused, and the next frame reveals the gap. A lost last batch has no such frame, so
//! it becomes an empty one with a wrong checksum. That keeps the tail, and readers report the loss.

use super::files::Batches;
use super::verified::ShardSize;
use crate::backup::archive::{Stored, now_ns};
use crate::backup::error::BackupError;
use crate::backup::stream_copy::encode_headers;
use crate::log::frame_header::{Batch, Frame, FrameHeader, HEADER, Mark};
use crate::log::imported::ImportedRange;
use crate::log::lane::TRIM;
use crate::log::lsn::{self, EMPTY_TAIL};
use crate::log::retention::ttl_secs;
use crate::log::totals::{self, Totals};
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::embedded::transfer::ShardSnapshot;
use hstream_store::{Lsn, ShardId, StoredBatch};

/// A shard and its place in a lane.
#[derive(Debug, Clone, Copy)]
pub(super) struct PlacedShard<'a> {
    pub shard: &'a ShardSnapshot,
    pub range: ImportedRange,
    pub size: ShardSize,
}

impl PlacedShard<'_> {
    /// Returns the sequence that tells nodes to load the snapshot of the producers, or 0 if there is none.
    fn stamped(&self) -> u64 {
        if self.shard.producers.is_empty() { 0 } else { self.range.seq }
    }
}

/// The messages of a lane, in sequence order.
pub(super) struct LaneMessages<'a> {
    batches: Batches,
    shards: std::vec::IntoIter<PlacedShard<'a>>,
    current: Option<Cursor<'a>>,
    /// The server timestamp of all messages. Their append times are in the frame headers.
    time_ns: i64,
}

/// The progress within a shard.
struct Cursor<'a> {
    placed: PlacedShard<'a>,
    /// The public LSN, the totals and the append time of the last frame.
    last: Lsn,
    totals: Totals,
    time_ms: u64,
}

impl<'a> LaneMessages<'a> {
    pub fn new(batches: Batches, shards: Vec<PlacedShard<'a>>) -> Self {
        LaneMessages { batches, shards: shards.into_iter(), current: None, time_ns: now_ns() }
    }

    fn try_next(&mut self) -> Result<Option<Stored>, BackupError> {
        let time_ns = self.time_ns;
        loop {
            let Some(mut cursor) = self.current.take() else {
                let Some(placed) = self.shards.next() else {
                    // Reading to the end verifies the checksum.
                    return self.batches.next()?.map_or(Ok(None), |_| Err(self.batches.changed()));
                };
                let range = placed.range;
                let trimmed = range.stored(range.trimmed);
                self.current =
                    Some(Cursor { placed, last: range.trimmed, totals: Totals::at(trimmed), time_ms: 0 });
                if trimmed == EMPTY_TAIL {
                    continue;
                }
                let record = message(range.shard, range.seq, &FrameHeader::Trim(trimmed), None);
                return Ok(Some(Stored { subject: format!("{}.{TRIM}", range.shard), time_ns, ..record }));
            };
            let PlacedShard { shard, range, size } = cursor.placed;
            if range.tail == range.trimmed {
                let tail = Some(range.stored(range.tail));
                let stamped = cursor.placed.stamped();
                let mark =
                    FrameHeader::Mark(Mark { id: rand::random(), tail, time_ms: shard.time_ms, stamped });
                return Ok(Some(Stored { time_ns, ..message(range.shard, range.mark_seq(), &mark, None) }));
            }
            let frame = if cursor.totals.frames < size.batches {
                let batch = self.batches.next()?.filter(|(id, _)| *id == range.shard);
                let (_, batch) = batch.ok_or_else(|| self.batches.changed())?;
                let crc = crc32c::crc32c(&batch.bytes);
                cursor.frame(batch, crc, time_ns)
            } else {
                let lost =
                    StoredBatch { lsn: range.tail, time_ms: shard.time_ms, records: 0, bytes: Bytes::new() };
                cursor.frame(lost, !crc32c::crc32c(&[]), time_ns)
            };
            if cursor.last < range.tail {
                self.current = Some(cursor);
            }
            return Ok(Some(frame));
        }
    }
}

impl Iterator for LaneMessages<'_> {
    type Item = Result<Stored, BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.try_next().transpose()
    }
}

impl Cursor<'_> {
    /// Returns the message for the shard's next batch.
    fn frame(&mut self, batch: StoredBatch, crc: u32, time_ns: i64) -> Stored {
        let PlacedShard { shard, range, .. } = self.placed;
        let StoredBatch { lsn: public, time_ms, records, bytes } = batch;
        let prev = public.saturating_sub(1);
        // The time of a lost batch is unknown. Its upper bound keeps readers from taking the loss for expiry.
        let prev_ms = if prev == self.last { self.time_ms } else { time_ms };
        (self.last, self.time_ms) = (public, time_ms);
        let mut frame = Frame {
            id: rand::random(),
            first: false,
            prev: range.stored(prev),
            prev_ms,
            time_ms,
            stamped: self.placed.stamped(),
            batches: vec![Batch { len: bytes.len() as u32, crc, records, stamp: None }],
            totals: None,
            keys: Default::default(),
        };
        self.totals = self.totals.after(frame.amount_from(0));
        frame.totals = Some(self.totals);
        let age_secs = (time_ns.unsigned_abs() / 1_000_000).saturating_sub(time_ms) / 1000;
        let ttl = ttl_secs(shard.spec.retention_secs, age_secs);
        let head = message(range.shard, lsn::seq(range.stored(public)), &FrameHeader::Frame(frame), ttl);
        Stored { time_ns, payload: bytes, ..head }
    }
}

/// Returns a message on the shard's subject, without timestamp and payload.
fn message(shard: ShardId, seq: u64, header: &FrameHeader, ttl_secs: Option<u64>) -> Stored {
    let mut headers = HeaderMap::new();
    headers.insert(HEADER, header.encode(shard));
    if let FrameHeader::Frame(Frame { totals: Some(totals), .. }) = header {
        headers.insert(totals::HEADER, totals.encode(shard));
    }
    if let Some(secs) = ttl_secs {
        headers.insert("Nats-TTL", format!("{secs}s"));
    }
    Stored {
        seq,
        time_ns: 0,
        subject: shard.to_string(),
        headers: encode_headers(&headers),
        payload: Bytes::new(),
    }
}
