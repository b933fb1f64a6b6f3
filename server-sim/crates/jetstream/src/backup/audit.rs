//! Compares the copy of a stream with the last message of each subject. It performs no I/O.
//!
//! The copy ends at the snapshot point, and the store moves on. Later messages tell where each busy shard ended at that
//! point, and which batches were removed before the copy reached them.

use super::archive::Stored;
use super::chains::Chains;
use super::part::{Part, shard_of};
use super::stream_copy::encode_headers;
use crate::log::expiry::Retention;
use crate::log::frame_header::{FrameHeader, HEADER, Mark};
use crate::log::lane::{ORIGIN, TRIM};
use crate::log::lsn;
use async_nats::HeaderMap;
use hstream_store::{Lsn, ShardId};
use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

/// A summary of the messages in a file.
#[derive(Debug, Default)]
pub(super) struct Copied {
    pub messages: u64,
    pub chains: Chains,
    /// The last sequence of each subject.
    subjects: HashMap<String, u64>,
}

impl Copied {
    pub fn add(&mut self, part: Part, message: &Stored) {
        self.messages += 1;
        self.subjects.insert(message.subject.clone(), message.seq);
        if let Part::Lane(_) = part {
            self.chains.add(message);
        }
    }
}

/// The state of a stream after the snapshot point.
pub(super) struct Evidence<'a> {
    pub part: Part,
    /// The stream's last sequence at the snapshot point.
    pub last: u64,
    /// The shards of the part at that point.
    pub shards: &'a HashMap<ShardId, Retention>,
    /// The last message of each subject, as a majority of the replicas has it.
    pub listed: Vec<Stored>,
    /// The chains of the copy, continued up to the listed messages.
    pub later: Chains,
    pub now_ms: u64,
}

/// The result of the comparison.
#[derive(Debug, Default)]
pub(super) struct Audit {
    /// The sequences at which a replica may have a message that the copy lacks.
    pub wanted: Vec<RangeInclusive<u64>>,
    /// The shards of which the copy certainly lacks a message.
    pub incomplete: BTreeSet<ShardId>,
    /// The shards without any message on the servers. They are lost, unless they were deleted.
    pub vanished: Vec<ShardId>,
    /// Trims and marks for the batches that were removed before they were copied.
    pub removals: Vec<(ShardId, FrameHeader)>,
}

impl Audit {
    pub fn of(copied: &Copied, evidence: Evidence<'_>) -> Audit {
        let Evidence { part, last, shards, listed, mut later, now_ms } = evidence;
        let mut audit = Audit::default();
        for message in &listed {
            let shard = shard_of(&message.subject).filter(|shard| shards.contains_key(shard));
            if shard.is_none() && message.subject != ORIGIN {
                continue;
            }
            if message.seq <= last && copied.subjects.get(&message.subject) < Some(&message.seq) {
                audit.wanted.push(message.seq..=message.seq);
                audit.incomplete.extend(shard);
            }
            if let Part::Lane(_) = part {
                later.add(message);
            }
        }
        if let Part::Lane(_) = part {
            let now_ms = now_ms.max(later.time_ms);
            for (shard, retention) in shards {
                audit.check_shard(*shard, *retention, [&copied.chains, &later], last, now_ms);
            }
        }
        audit
    }

    fn check_shard(
        &mut self,
        shard: ShardId,
        retention: Retention,
        chains: [&Chains; 2],
        last: u64,
        now_ms: u64,
    ) {
        let [copied, later] = chains.map(|chains| chains.of(shard));
        for gap in later.gaps(retention, now_ms).filter(|gap| gap.after_seq < last) {
            let end = lsn::seq(gap.last);
            self.wanted.push(gap.after_seq + 1..=end.min(last));
            if end <= last {
                self.incomplete.insert(shard);
            }
        }
        let removed = copied.gaps(retention, now_ms).filter(|gap| gap.last <= later.removed).last();
        if let Some(gap) = removed {
            self.removals.push((shard, FrameHeader::Trim(gap.last)));
        }
        if later.is_empty() {
            if retention.is_unlimited() {
                self.vanished.push(shard);
            }
        } else if copied.is_empty() && !self.incomplete.contains(&shard) {
            let tail = if lsn::seq(later.removed) <= last { Some(later.removed) } else { None };
            self.removals.push((shard, empty_mark(tail)));
        }
    }
}

/// Returns the mark of a shard whose messages were all removed. Any of them may have had stamps.
pub(super) fn empty_mark(tail: Option<Lsn>) -> FrameHeader {
    FrameHeader::Mark(Mark { id: rand::random(), tail, time_ms: 0, stamped: tail.map_or(0, lsn::seq) })
}

/// Returns the message of a trim, a mark or a frame, without its payload.
pub(super) fn message(shard: ShardId, header: &FrameHeader, seq: u64, time_ns: i64) -> Stored {
    let subject = match header {
        FrameHeader::Trim(_) => format!("{shard}.{TRIM}"),
        _ => shard.to_string(),
    };
    let mut headers = HeaderMap::new();
    headers.insert(HEADER, header.encode(shard));
    Stored { seq, time_ns, subject, headers: encode_headers(&headers), ..Stored::default() }
}
