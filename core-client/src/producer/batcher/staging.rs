//! Collects bulk appends to many shards in arrival order, and groups them by shard later.
//!
//! Writing each record to its shard's batch would miss the CPU cache, grow thousands of small buffers, and hold the intake's lock
//! for the whole call. A call is instead hashed and encoded into one buffer before the lock is taken.

use super::super::{flow::Permit, outcome::Call};
use crate::{
    record::{
        Records,
        codec::{BatchEncoder, RecordLayout},
    },
    routing::ShardMap,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// With fewer shards, the open batches fit into the CPU cache.
const MIN_SHARDS: usize = 256;
/// Smaller calls are not worth their own buffers.
const MIN_CALL_RECORDS: usize = 32;
/// The records are grouped when there are this many per shard, or when they reach [`MAX_BYTES`].
const RECORDS_PER_SHARD: usize = 32;
const MAX_BYTES: usize = 32 << 20;
/// They are also grouped when the application pauses for this long, and at the latest after [`MAX_AGE`].
pub(in crate::producer) const PAUSE: Duration = Duration::from_millis(2);
const MAX_AGE: Duration = Duration::from_millis(200);

/// The records of one call, encoded and routed.
#[derive(Debug)]
pub(in crate::producer) struct RoutedCall {
    pub(super) map: Arc<ShardMap>,
    encoder: BatchEncoder,
    records: Vec<RoutedRecord>,
}

#[derive(Debug, Clone, Copy)]
struct RoutedRecord {
    queue: u32,
    /// The end of the record in the call's buffer.
    end: u32,
    flow_bytes: u32,
}

impl RoutedCall {
    /// Whether to stage a call of `records` records while `backlog` records are in batches. Without a backlog, most shards are
    /// idle, and staging would only delay their records.
    pub(super) fn is_worthwhile(records: usize, shards: usize, backlog: impl FnOnce() -> usize) -> bool {
        records >= MIN_CALL_RECORDS && shards >= MIN_SHARDS && backlog() >= shards / 4
    }

    /// Encodes and routes the records. Returns `None` if the call is huge, or if a record has no shard or exceeds `record_limit`.
    pub fn new(map: Arc<ShardMap>, records: &(impl Records + ?Sized), record_limit: usize) -> Option<Self> {
        if records.flow_bytes() > MAX_BYTES {
            return None;
        }
        let queues = map.indexes_for_keys(records.views().map(|view| view.key));
        let bytes = records.views().map(|view| RecordLayout::of(&view).len_in_batch()).sum();
        let (mut encoder, mut routed) =
            (BatchEncoder::with_capacity(bytes), Vec::with_capacity(queues.len()));
        for (view, queue) in records.views().zip(queues) {
            let layout = RecordLayout::of(&view);
            if BatchEncoder::default().encoded_len_with(layout) > record_limit {
                return None;
            }
            encoder.push(&view, layout);
            routed.push(RoutedRecord {
                queue: u32::try_from(queue?).ok()?,
                end: u32::try_from(encoder.content_len()).ok()?,
                flow_bytes: u32::try_from(view.flow_bytes()).ok()?,
            });
        }
        Some(RoutedCall { map, encoder, records: routed })
    }

    /// Returns the index of each record's shard.
    pub(super) fn queues(&self) -> impl Iterator<Item = usize> {
        self.records.iter().map(|record| record.queue as usize)
    }
}

#[derive(Debug)]
struct StagedCall {
    routed: RoutedCall,
    call: Arc<Call>,
    /// The position of the first record in the call.
    offset: usize,
}

/// A staged record.
#[derive(Debug, Clone, Copy)]
pub(super) struct StagedRecord<'a> {
    pub encoded: &'a [u8],
    pub call: &'a Arc<Call>,
    pub position: u32,
    pub flow_bytes: u32,
}

/// The staged calls, in arrival order.
#[derive(Debug)]
pub(super) struct Staging {
    calls: Vec<StagedCall>,
    /// The flow-control capacity of all records.
    permit: Permit,
    records: usize,
    bytes: usize,
    first_arrival: Instant,
    last_arrival: Instant,
}

impl Staging {
    /// Starts without records. `permit` is an empty permit of the producer.
    pub fn new(permit: Permit) -> Self {
        let now = Instant::now();
        Staging { calls: Vec::new(), permit, records: 0, bytes: 0, first_arrival: now, last_arrival: now }
    }

    pub fn add(&mut self, routed: RoutedCall, call: Arc<Call>, offset: usize, mut permit: Permit) {
        self.permit.absorb(&mut permit, usize::MAX, usize::MAX);
        self.records += routed.records.len();
        self.bytes += routed.encoder.content_len();
        self.last_arrival = Instant::now();
        self.calls.push(StagedCall { routed, call, offset });
    }

    pub fn records(&self) -> usize {
        self.records
    }

    pub fn first_arrival(&self) -> Instant {
        self.first_arrival
    }

    pub fn is_full(&self, shards: usize) -> bool {
        self.records >= shards * RECORDS_PER_SHARD || self.bytes >= MAX_BYTES
    }

    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.last_arrival + PAUSE || now >= self.first_arrival + MAX_AGE
    }

    /// Calls `accept` with the index of each shard that has records, its records in arrival order, and the permit to take from.
    pub fn group(mut self, shards: usize, mut accept: impl FnMut(usize, &[StagedRecord<'_>], &mut Permit)) {
        // A counting sort. `next` first holds the count of each shard, and then its next free place.
        let mut next = vec![0_usize; shards];
        for queue in self.calls.iter().flat_map(|staged| staged.routed.queues()) {
            if let Some(count) = next.get_mut(queue) {
                *count += 1;
            }
        }
        let mut total = 0;
        for count in &mut next {
            total += std::mem::replace(count, total);
        }
        let Some(first) = self.calls.first() else { return };
        let mut sorted =
            vec![StagedRecord { encoded: &[], call: &first.call, position: 0, flow_bytes: 0 }; total];
        for StagedCall { routed, call, offset } in &self.calls {
            let mut start = 0;
            for (position, record) in (*offset as u32..).zip(&routed.records) {
                let encoded = routed.encoder.content().get(start..record.end as usize).unwrap_or_default();
                start = record.end as usize;
                if let Some(place) = next.get_mut(record.queue as usize)
                    && let Some(slot) = sorted.get_mut(*place)
                {
                    *slot = StagedRecord { encoded, call, position, flow_bytes: record.flow_bytes };
                    *place += 1;
                }
            }
        }
        let mut start = 0;
        for (queue, end) in next.into_iter().enumerate() {
            if let Some(records @ [_, ..]) = sorted.get(start..end) {
                // Reading the ends of all records first lets the CPU overlap their cache misses.
                let ends = records
                    .iter()
                    .flat_map(|record| record.encoded.first().into_iter().chain(record.encoded.last()));
                std::hint::black_box(ends.fold(0_u8, |sum, byte| sum.wrapping_add(*byte)));
                accept(queue, records, &mut self.permit);
            }
            start = end;
        }
    }
}
