//! Writes query results to their stream exactly once.
//!
//! Each result is journalled with a fixed producer stamp before it is sent, so the store deduplicates a resend, even after a
//! restart. Result shards need no fencing, because an earlier run can only send results that are in the journal.

use crate::engine::Output;
use crate::engine::table::Partitioner;
use crate::failure::Failure;
use crate::journal::{Change, Entry, ResultBatch};
use crate::state_table::KeyKind;
use crate::status::{QueryStats, Retry};
use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use hstream_records::encoder::{Batch, MAX_BATCH_BYTES, added_len};
use hstream_store::{
    FIRST_LSN, LogStore, Lsn, NewBatch, ProducerStamp, ReadLimits, ShardId, StampError, StoreError,
};
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::partition::key_hash;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Encoding overhead of a batch, including the marker.
const BATCH_OVERHEAD_BYTES: usize = 64;
/// Limits of one read in the search for results that are already stored.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 4 << 20 };
/// Delay before and after a barrier. Readers order the batches of different shards by their append time in milliseconds.
const BARRIER_DELAY: Duration = Duration::from_millis(2);

/// The journalled producer state for one shard.
#[derive(Clone, PartialEq, prost::Message)]
struct Sent {
    /// The epoch for new results. It increases only when the store has lost the query's producer state.
    #[prost(uint32, tag = "1")]
    epoch: u32,
    /// Sequence number of the next result.
    #[prost(uint64, tag = "2")]
    next: u64,
    /// All results of this epoch with a lower sequence number are stored.
    #[prost(uint64, tag = "3")]
    stored: u64,
    /// LSN of the last result that is known to be stored.
    #[prost(uint64, tag = "4")]
    last: Lsn,
}

impl Sent {
    /// Whether the store may not have this batch.
    fn may_lack(&self, batch: &ResultBatch) -> bool {
        (batch.epoch, batch.sequence) >= (self.epoch, self.stored)
    }
}

/// A batch of results that the store has not acknowledged.
#[derive(Debug)]
struct Open {
    /// LSN of its journal entry.
    entry: Lsn,
    batch: ResultBatch,
    /// Whether it may have been sent.
    tried: bool,
    /// It is sent after all batches of earlier phases. A barrier has a phase of its own.
    phase: u64,
}

#[derive(Debug)]
struct ResultWriter {
    sent: Sent,
    open: VecDeque<Open>,
}

impl Default for ResultWriter {
    fn default() -> Self {
        ResultWriter {
            sent: Sent { epoch: 1, next: 0, stored: 0, last: FIRST_LSN - 1 },
            open: VecDeque::new(),
        }
    }
}

/// The shards of a stream in key order, each with the inclusive end of its hash range.
pub type Shards = Vec<(u128, ShardId)>;

/// Distinguishes results from dead letters.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Results,
    /// One result that keeps its order relative to those of all shards.
    Barrier,
    DeadLetters,
}

/// Partitions the changes of a table, and splits them at those that change all rows.
pub(crate) fn partitioned(mut outputs: Vec<Output>, partitioner: &Partitioner) -> Vec<(Kind, Vec<Output>)> {
    let mut parts = Vec::new();
    for barrier in partitioner(&mut outputs).into_iter().rev() {
        parts.push((Kind::Results, outputs.split_off((barrier + 1).min(outputs.len()))));
        parts.push((Kind::Barrier, Vec::from_iter(outputs.pop())));
    }
    parts.push((Kind::Results, outputs));
    parts.reverse();
    parts
}

/// Routes a query's results to shards and tracks unacknowledged batches.
#[derive(Debug)]
pub(crate) struct Results {
    log: Arc<dyn LogStore>,
    query: u128,
    shards: Shards,
    /// The shards of the dead-letter stream.
    dead_letters: Shards,
    /// Maximum size of a stored batch in bytes.
    max_bytes: usize,
    lanes: BTreeMap<ShardId, ResultWriter>,
    /// The phase of the next queued batch, and that of the last sent one.
    phase: u64,
    sent_phase: u64,
    stats: QueryStats,
}

impl Results {
    pub fn new(
        log: Arc<dyn LogStore>,
        query: u128,
        (shards, dead_letters): (Shards, Shards),
        max_bytes: usize,
        stats: QueryStats,
    ) -> Results {
        Results {
            log,
            query,
            shards,
            dead_letters,
            max_bytes,
            lanes: BTreeMap::new(),
            phase: 0,
            sent_phase: 0,
            stats,
        }
    }

    /// Builds stamped batches and the matching journal changes. Also returns the results that are too large for a batch.
    pub fn prepare(
        &mut self,
        kind: Kind,
        outputs: Vec<Output>,
    ) -> (Vec<ResultBatch>, Vec<Change>, Vec<Output>) {
        let shards = match kind {
            Kind::Results | Kind::Barrier => &self.shards,
            Kind::DeadLetters => &self.dead_letters,
        };
        let (mut ready, mut too_large) = (Vec::new(), Vec::new());
        let mut growing: BTreeMap<ShardId, Batch> = BTreeMap::new();
        let max_bytes = self.max_bytes.saturating_sub(BATCH_OVERHEAD_BYTES);
        let mut remaining: usize = outputs.iter().map(|output| added_len(&output.record.as_ref())).sum();
        for output in outputs {
            let index = match &shards[..] {
                // A single shard covers every key.
                [_] => 0,
                shards => {
                    let point = key_hash(&output.key);
                    shards.partition_point(|(end, _)| *end < point)
                }
            };
            let Some((_, shard)) = shards.get(index) else { continue };
            let record = output.record.as_ref();
            let len = added_len(&record);
            let expected = (remaining / shards.len()).min(max_bytes).min(MAX_BATCH_BYTES);
            let new_batch = || Batch::with_capacity(expected + BATCH_OVERHEAD_BYTES);
            remaining -= len;
            if Batch::len_alone(len) > max_bytes {
                too_large.push(output);
                continue;
            }
            let batch = growing.entry(*shard).or_insert_with(new_batch);
            if !batch.has_room(len, max_bytes) {
                ready.push((*shard, std::mem::replace(batch, new_batch())));
            }
            batch.push(&record);
        }
        ready.extend(growing);
        let mut batches = Vec::with_capacity(ready.len());
        for (shard, batch) in ready {
            let lane = self.lanes.entry(shard).or_default();
            let (epoch, sequence) = (lane.sent.epoch, lane.sent.next);
            lane.sent.next += 1;
            let NewBatch { bytes, records, .. } = batch.finish();
            let batch = marked(bytes, self.query, epoch, sequence);
            batches.push(ResultBatch {
                shard,
                epoch,
                sequence,
                records,
                batch,
                is_barrier: matches!(kind, Kind::Barrier),
            });
        }
        let shards: BTreeSet<ShardId> = batches.iter().map(|batch| batch.shard).collect();
        let changes = shards.into_iter().filter_map(|shard| self.change(shard)).collect();
        (batches, changes, too_large)
    }

    fn change(&self, shard: ShardId) -> Option<Change> {
        let sent = &self.lanes.get(&shard)?.sent;
        Some(Change { key: KeyKind::Results.shard(shard), value: Some(sent.encode_to_vec().into()) })
    }

    /// Queues batches for sending, after they have been journalled.
    pub fn add(&mut self, entry: Lsn, batches: Vec<ResultBatch>) {
        for batch in batches {
            let lane = self.lanes.entry(batch.shard).or_default();
            let phase = self.phase + u64::from(batch.is_barrier);
            self.phase = phase + u64::from(batch.is_barrier);
            lane.open.push_back(Open { entry, batch, tried: false, phase });
        }
    }

    /// Applies a journal entry from an earlier run.
    pub fn replay(&mut self, lsn: Lsn, entry: Entry) {
        for shard in &entry.renumbered {
            self.lanes.entry(*shard).or_default().open.clear();
        }
        self.add(lsn, entry.results);
        // A journal can hold far more results than fit in memory, but only the last ones are unacknowledged.
        for Change { key, value } in entry.changes {
            if let Some(lane) = KeyKind::Results.shard_of(&key).and_then(|shard| self.lanes.get_mut(&shard))
                && let Some(Ok(sent)) = value.map(Sent::decode)
            {
                lane.open.retain(|open| sent.may_lack(&open.batch));
            }
        }
    }

    /// Restores the journalled producer state of each shard.
    ///
    /// # Errors
    /// [`Failure::Damaged`].
    pub fn restore<'a>(&mut self, sent: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Result<(), Failure> {
        for (key, value) in sent {
            let Some(shard) = KeyKind::Results.shard_of(key) else { continue };
            let sent = Sent::decode(value.clone()).map_err(|error| Failure::Damaged(error.to_string()))?;
            self.lanes.entry(shard).or_default().sent = sent;
        }
        // The result stream may have changed since an earlier run.
        let there: BTreeSet<ShardId> =
            self.shards.iter().chain(&self.dead_letters).map(|(_, shard)| *shard).collect();
        self.lanes.retain(|shard, _| there.contains(shard));
        for ResultWriter { sent, open } in self.lanes.values_mut() {
            open.retain(|open| sent.may_lack(&open.batch));
            open.iter_mut().for_each(|open| open.tried = true);
        }
        Ok(())
    }

    /// LSN of the journal entry with the oldest unacknowledged result.
    pub fn oldest(&self) -> Option<Lsn> {
        self.lanes.values().filter_map(|lane| Some(lane.open.front()?.entry)).min()
    }

    /// Sends all pending batches, in order per shard. Returns the shards for which the store has lost the query's producer state.
    ///
    /// # Errors
    /// [`Failure::NoResultStream`], or a store error.
    pub async fn send(&mut self) -> Result<Vec<ShardId>, Failure> {
        while let Some(phase) = self.lanes.values().filter_map(|lane| Some(lane.open.front()?.phase)).min() {
            if phase != self.sent_phase {
                tokio::time::sleep(BARRIER_DELAY).await;
                self.sent_phase = phase;
            }
            let forgotten = self.send_phase(phase).await?;
            if !forgotten.is_empty() {
                return Ok(forgotten);
            }
        }
        Ok(Vec::new())
    }

    async fn send_phase(&mut self, phase: u64) -> Result<Vec<ShardId>, Failure> {
        let (log, query, stats) = (&*self.log, self.query, &self.stats);
        let lanes = self.lanes.iter_mut().filter(|(_, lane)| !lane.open.is_empty());
        let sent = join_all(lanes.map(|(shard, lane)| async move {
            lane.send(log, *shard, query, phase, stats).await.map(|known| (!known).then_some(*shard))
        }));
        sent.await.into_iter().filter_map(Result::transpose).collect()
    }

    /// Assigns new stamps to a shard's pending results after the store has lost the producer state. Results that are already
    /// stored are removed first. The caller must journal the returned entry before sending.
    ///
    /// # Errors
    /// The store failed.
    pub async fn renumber(&mut self, shard: ShardId) -> Result<Entry, Failure> {
        let log = self.log.clone();
        let Some(lane) = self.lanes.get_mut(&shard) else { return Ok(Entry::default()) };
        if lane.open.iter().any(|open| open.tried) {
            lane.find_stored(&*log, shard).await?;
        }
        lane.sent.epoch += 1;
        (lane.sent.next, lane.sent.stored) = (0, 0);
        for open in &mut lane.open {
            (open.batch.epoch, open.batch.sequence, open.tried) = (lane.sent.epoch, lane.sent.next, false);
            lane.sent.next += 1;
        }
        let results = lane.open.iter().map(|open| open.batch.clone()).collect();
        let changes = self.change(shard).into_iter().collect();
        Ok(Entry { renumbered: vec![shard], results, changes, ..Entry::default() })
    }

    /// Records the LSN of the journal entry with the renumbered results.
    pub fn renumbered(&mut self, shard: ShardId, entry: Lsn) {
        let lane = self.lanes.entry(shard).or_default();
        lane.open.iter_mut().for_each(|open| open.entry = entry);
    }
}

impl ResultWriter {
    /// Sends the pending batches of a phase. Returns `false` if the store has lost the query's producer state.
    async fn send(
        &mut self,
        log: &dyn LogStore,
        shard: ShardId,
        query: u128,
        phase: u64,
        stats: &QueryStats,
    ) -> Result<bool, Failure> {
        let mut tries = Retry::new(stats);
        loop {
            // A store without any producer state would accept sequence 0 again as a new result.
            if self.open.front().is_some_and(|open| open.tried && open.batch.sequence == 0) {
                self.find_stored(log, shard).await?;
            }
            let Some(open) = self.open.front_mut().filter(|open| open.phase == phase) else { break };
            let ResultBatch { epoch, sequence, records, batch, .. } = &open.batch;
            let stamp = ProducerStamp { id: query, epoch: *epoch, sequence: *sequence };
            let new = NewBatch { bytes: batch.clone(), records: *records, producer: Some(stamp) };
            match log.append(shard, new).await {
                Ok(appended) => self.sent.last = self.sent.last.max(appended.lsn),
                // An earlier attempt stored it.
                Err(StoreError::Stamp(StampError::TooOld { .. })) => {}
                // The store has lost the tail of the shard, or has evicted this producer.
                Err(StoreError::Stamp(StampError::Expired | StampError::Gap { .. })) => return Ok(false),
                Err(StoreError::Stamp(StampError::Fenced { .. })) => return Err(Failure::Lost),
                Err(StoreError::ShardNotFound(_)) => return Err(Failure::NoResultStream(shard)),
                Err(
                    error @ (StoreError::Unreachable(_)
                    | StoreError::DiskFull(_)
                    | StoreError::Stamp(StampError::TableFull)),
                ) => {
                    open.tried = true;
                    tries.again(format!("its results cannot be written: {error}")).await;
                    continue;
                }
                Err(error) => return Err(error.into()),
            }
            self.sent.stored = open.batch.sequence + 1;
            self.open.pop_front();
        }
        Ok(true)
    }

    /// Scans the shard after the last acknowledged result, and removes the pending batches that it finds there.
    async fn find_stored(&mut self, log: &dyn LogStore, shard: ShardId) -> Result<(), Failure> {
        log.catch_up(&[shard]).await?;
        let (mut next, tail) = (self.sent.last + 1, log.tail(shard)?);
        while next <= tail && !self.open.is_empty() {
            let chunk = log.read(shard, next, READ_LIMITS).await?;
            if chunk.next <= next {
                break;
            }
            next = chunk.next;
            for stored in chunk.batches {
                if let Some(open) = self.open.front()
                    && open.batch.batch == stored.bytes
                {
                    (self.sent.stored, self.sent.last) = (open.batch.sequence + 1, stored.lsn);
                    self.open.pop_front();
                }
            }
        }
        Ok(())
    }
}

/// Adds a unique marker to a batch. The marker uses the publish time field, which readers receive as the append time instead.
fn marked(batch: Bytes, query: u128, epoch: u32, sequence: u64) -> Bytes {
    let seconds = (query as i64) ^ (i64::from(epoch) << 32);
    let mark = prost_types::Timestamp { seconds, nanos: (sequence % 1_000_000_000) as i32 };
    let mark = BatchedRecord { publish_time: Some(mark), ..BatchedRecord::default() };
    // Concatenating two protobuf messages merges their fields.
    let mut batch = BytesMut::from(batch);
    batch.extend_from_slice(&mark.encode_to_vec());
    batch.freeze()
}
