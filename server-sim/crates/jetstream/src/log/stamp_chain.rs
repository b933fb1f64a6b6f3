//! Reads the chain of a shard's stamped frames in bulk.
//!
//! Each frame names the last earlier frame with stamps. Following these links alone would take one round trip per
//! frame, and a plain scan could read any amount of unstamped data between them. The walk therefore follows the links,
//! and scans a window before each frame that it had to request.

use super::chunk::LoadedFrame;
use super::engine::Engine;
use super::frame_header::FrameHeader;
use super::lsn;
use super::reader::{MAX_BYTES, MAX_FRAMES};
use super::reads::ReadRequest;
use super::recent::{MAX_BATCH_HEADER_BYTES, MESSAGE_OVERHEAD};
use super::shard::Shard;
use super::shard_state::ShardState;
use hstream_store::Result;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The window doubles after a complete scan, and is divided by this after a scan that has met unstamped data.
const WINDOW_DIVISOR: u64 = 4;
/// Byte limit of the first request of a scan, which may find only unstamped data.
const FIRST_REQUEST_BYTES: usize = 512 << 10;

/// The stamped frames of a shard, without their data.
#[derive(Debug, Default)]
pub struct StampChain {
    /// The frames, newest first.
    pub frames: Vec<LoadedFrame>,
    /// The sequence of the frame at which the chain breaks, because that frame is gone or corrupt.
    pub broken_at: Option<u64>,
}

impl Engine {
    /// Reads the stamped frames after the sequence `after`, up to the one at `at`.
    pub async fn stamp_chain(&self, shard: &Shard, after: u64, mut at: u64) -> Result<StampChain> {
        let mut frames = Vec::new();
        let mut scanned = BTreeMap::new();
        let mut window = u64::MAX;
        while at > after {
            let (part, was_requested) = match scanned.remove(&at) {
                Some(part) => (part, false),
                None => match self.frame_at(shard, at).await? {
                    Some(part) => (part.without_bodies(), true),
                    None => return Ok(StampChain { frames, broken_at: Some(at) }),
                },
            };
            at = part.frame.stamped.min(at - 1);
            frames.push(part);
            if was_requested && at > after && !scanned.contains_key(&at) {
                let from = at.saturating_sub(window).max(after + 1);
                let is_complete = scan(shard, from..=at, &mut scanned).await?;
                window =
                    if is_complete { window.saturating_mul(2).max(1) } else { (at - from) / WINDOW_DIVISOR };
            }
        }
        Ok(StampChain { frames, broken_at: None })
    }
}

/// Returns an upper bound of the size of the messages of a shard from the sequence `from` on, if its totals cover them.
fn size_by_totals(known: &ShardState, from: u64) -> Option<usize> {
    let totals = known.totals;
    if totals.since > known.trimmed && lsn::seq(totals.since) >= from {
        return None;
    }
    let bytes = usize::try_from(totals.amount.bytes).ok()?;
    let records = usize::try_from(totals.amount.records).ok()?;
    let overhead = records.min(MAX_FRAMES) * MESSAGE_OVERHEAD;
    Some(bytes.saturating_add(overhead).saturating_add(records.saturating_mul(MAX_BATCH_HEADER_BYTES)))
}

/// Adds the stamped frames in `range` to `scanned`. Returns false if it stops early, at a response without any.
async fn scan(
    shard: &Shard,
    range: RangeInclusive<u64>,
    scanned: &mut BTreeMap<u64, LoadedFrame>,
) -> Result<bool> {
    let mut from = *range.start();
    let mut bytes = FIRST_REQUEST_BYTES;
    while range.contains(&from) {
        let max_messages = usize::try_from(range.end() - from + 1).unwrap_or(usize::MAX).min(MAX_FRAMES);
        let known = shard
            .since(from)
            .map(|there| there.bytes)
            .or(size_by_totals(&shard.known()?, from))
            .filter(|known| *known <= bytes);
        let wanted = ReadRequest { from, max_messages, bytes, known };
        let found = shard.lane.jetstream.reads.batch(&shard.lane.stream, &shard.subject(), wanted).await?;
        let mut has_stamps = false;
        for stored in &found {
            from = stored.seq + 1;
            if range.contains(&stored.seq)
                && let Some(FrameHeader::Frame(frame)) = stored.frame_header(shard.spec.shard)
                && frame.is_stamped()
            {
                has_stamps = true;
                scanned.insert(stored.seq, LoadedFrame::of(stored.seq, frame, Vec::new()));
            }
        }
        if !has_stamps {
            return Ok(false);
        }
        bytes = MAX_BYTES;
    }
    Ok(true)
}
