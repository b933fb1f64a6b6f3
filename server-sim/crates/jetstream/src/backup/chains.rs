//! Follows the frames of each shard by `prev`, and finds the batches that are missing. It performs no I/O.

use super::archive::Stored;
use super::check::header;
use super::part::{Part, shard_of};
use crate::log::directory;
use crate::log::expiry::Retention;
use crate::log::frame_header::{FrameHeader, HEADER, dated};
use crate::log::lsn::{self, EMPTY_TAIL};
use hstream_store::{Lsn, ShardId, ShardSpec, StoreError};
use std::collections::HashMap;

/// The shards that the metadata of a backup lists.
#[derive(Debug, Default)]
pub(super) struct ShardList {
    pub shards: Vec<(ShardSpec, Retention)>,
    /// The number of lanes per replica count. `None` if the log was never opened.
    pub lanes: Option<u32>,
}

impl ShardList {
    /// Adds an entry of the metadata.
    pub fn add(&mut self, key: &str, value: &[u8]) -> Result<(), StoreError> {
        self.shards.extend(directory::shards_in(key, value)?);
        if key == directory::LANES {
            self.lanes = Some(directory::lane_count(value)?);
        }
        Ok(())
    }

    /// Returns the shards whose messages belong in a part.
    pub fn in_part(&self, part: Part) -> impl Iterator<Item = (ShardId, Retention)> {
        let lanes = self.lanes.unwrap_or(1);
        let belongs = move |spec: &ShardSpec| match part {
            Part::Lane(id) => directory::lane(spec, lanes) == id,
            Part::Producers | Part::Metadata => true,
        };
        self.shards
            .iter()
            .filter(move |(spec, _)| belongs(spec))
            .map(|(spec, retention)| (spec.shard, *retention))
    }
}

/// Consecutive batches that are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Gap {
    /// Sequence of the shard's message before them; 0 if there is none.
    pub after_seq: u64,
    /// LSN of the last one.
    pub last: Lsn,
    /// Its append time, or an earlier time if that is unknown.
    time_ms: u64,
}

/// The state of one shard after its messages.
#[derive(Debug, Clone)]
pub(super) struct Chain {
    /// Sequence of its last frame or mark; 0 if there is none.
    seq: u64,
    tail: Lsn,
    time_ms: u64,
    /// Trims and marks have removed everything up to this LSN.
    pub removed: Lsn,
    gaps: Vec<Gap>,
}

static EMPTY: Chain = Chain { seq: 0, tail: EMPTY_TAIL, time_ms: 0, removed: EMPTY_TAIL, gaps: Vec::new() };

impl Chain {
    /// Whether the shard has no frame and no mark. Only expiry leaves a shard so.
    pub fn is_empty(&self) -> bool {
        self.seq == 0
    }

    /// Returns the gaps that no trim, mark or expiry explains.
    pub fn gaps(&self, retention: Retention, now_ms: u64) -> impl Iterator<Item = Gap> {
        let is_lost =
            move |gap: &Gap| gap.last > self.removed && !retention.may_have_expired(gap.time_ms, now_ms);
        self.gaps.iter().copied().filter(is_lost)
    }

    /// Whether any batch is missing without an explanation.
    pub fn is_broken(&self, retention: Retention, now_ms: u64) -> bool {
        (self.is_empty() && retention.is_unlimited()) || self.gaps(retention, now_ms).next().is_some()
    }

    /// Notes that a batch with this LSN was stored. `time_ms` is 0 if it is unknown.
    fn expect(&mut self, last: Lsn, time_ms: u64) {
        if last > self.tail {
            let time_ms = if time_ms == 0 { self.time_ms } else { time_ms };
            self.gaps.push(Gap { after_seq: self.seq, last, time_ms });
            self.tail = last;
        }
    }
}

/// The chains of all shards.
#[derive(Debug, Clone, Default)]
pub(super) struct Chains {
    shards: HashMap<ShardId, Chain>,
    /// The latest server timestamp, in Unix milliseconds.
    pub time_ms: u64,
}

impl Chains {
    pub fn of(&self, shard: ShardId) -> &Chain {
        self.shards.get(&shard).unwrap_or(&EMPTY)
    }

    /// Adds a message of a lane. Frames and marks that are not after their shard's last one are ignored.
    pub fn add(&mut self, message: &Stored) {
        let Some(shard) = shard_of(&message.subject) else { return };
        let stored_ms = message.time_ms();
        self.time_ms = self.time_ms.max(stored_ms);
        let chain = self.chain(shard);
        let found = header(&message.headers, HEADER).and_then(|value| FrameHeader::decode(value, shard));
        if let Some(FrameHeader::Trim(up_to)) = found {
            chain.removed = chain.removed.max(up_to);
        }
        let seq = message.seq;
        if message.subject.contains('.') || seq <= chain.seq {
            return;
        }
        match found.map(|found| dated(found, stored_ms)) {
            Some(FrameHeader::Frame(frame)) => {
                if frame.first {
                    chain.removed = chain.removed.max(frame.prev);
                }
                chain.expect(frame.prev, frame.prev_ms);
                chain.tail = frame.last(seq);
                chain.time_ms = frame.time_ms;
            }
            Some(FrameHeader::Mark(mark)) => {
                chain.tail = chain.tail.max(mark.tail.unwrap_or_else(|| lsn::lsn(seq, 0)));
                chain.removed = chain.removed.max(chain.tail);
            }
            // Readers report an unreadable frame as lost.
            _ => chain.expect(lsn::lsn(seq, 0), stored_ms),
        }
        chain.seq = seq;
    }

    /// After the last message of a shard, notes that it had a batch with this LSN.
    pub fn expect(&mut self, shard: ShardId, last: Lsn) {
        self.chain(shard).expect(last, 0);
    }

    fn chain(&mut self, shard: ShardId) -> &mut Chain {
        self.shards.entry(shard).or_insert_with(|| EMPTY.clone())
    }
}
