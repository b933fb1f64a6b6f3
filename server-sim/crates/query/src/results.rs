//! Writes query results to their stream exactly once.
//!
//! Each result is journalled with a fixed producer stamp before it is sent, so the store deduplicates a resend, even
//! after a restart. Result shards need no fencing, because an earlier run can only send results that are in the
//! journal.

use crate::engine::Output;
use crate::engine::table::Partitioner;
use crate::failure::Failure;
use crate::journal::{Change, Entry, ResultBatch};
use crate::result_writer::{Open, ResultWriter, Sent};
use crate::state_table::KeyKind;
use crate::status::QueryStats;
use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use hstream_records::encoder::{Batch, MAX_BATCH_BYTES, added_len};
use hstream_records::mark_continued;
use hstream_store::condition::Priority;
use hstream_store::{LogStore, Lsn, NewBatch, ShardId, StoredBatch};
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::partition::key_hash;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Encoding overhead of a batch, including the marker.
const BATCH_OVERHEAD_BYTES: usize = 64;
/// Delay before and after a barrier. Readers order the batches of different shards by their append time in
/// milliseconds.
const BARRIER_DELAY: Duration = Duration::from_millis(2);

/// Concurrent appends to a change log, which has a batch for each millisecond of its input.
const CHANGE_LOG_WINDOW: usize = 64;
/// A marker has the remainder of the sequence number by this.
const MARKED_SEQUENCES: u64 = 1_000_000_000;

/// The shards of a stream in key order, each with the inclusive end of its hash range.
pub type Shards = Vec<(u128, ShardId)>;

/// Distinguishes results from dead letters.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Results,
    /// One result that keeps its order relative to those of all shards.
    Barrier,
    /// Results for a sink. Each batch is marked as continued, except the last of a commit.
    Feed {
        ends_commit: bool,
    },
    DeadLetters,
}

/// Partitions the changes of a table, and splits them at those that change all rows.
pub(crate) fn partitioned(mut outputs: Vec<Output>, partitioner: &Partitioner) -> Vec<(Kind, Vec<Output>)> {
    let barriers = partitioner(&mut outputs);
    split_at_barriers(outputs, barriers)
}

/// Separates the results with these indexes from the others.
pub(crate) fn split_at_barriers(mut outputs: Vec<Output>, barriers: Vec<usize>) -> Vec<(Kind, Vec<Output>)> {
    let mut parts = Vec::new();
    for barrier in barriers.into_iter().rev() {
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
    /// The shard of a table's change log, and the store through which it is written.
    change_log: Option<(ShardId, Arc<dyn LogStore>)>,
    /// Maximum size of a stored batch in bytes.
    max_bytes: usize,
    lanes: BTreeMap<ShardId, ResultWriter>,
    /// The phase of the next queued batch, and that of the last sent one.
    phase: u64,
    sent_phase: u64,
    stats: QueryStats,
    /// The priority of the next appends.
    pub priority: Priority,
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
            change_log: None,
            max_bytes,
            lanes: BTreeMap::new(),
            phase: 0,
            sent_phase: 0,
            stats,
            priority: Priority::Backlog,
        }
    }

    /// Builds stamped batches and the matching journal changes. Also returns the results that are too large for a
    /// batch.
    pub fn prepare(
        &mut self,
        kind: Kind,
        outputs: Vec<Output>,
    ) -> (Vec<ResultBatch>, Vec<Change>, Vec<Output>) {
        let shards = match kind {
            Kind::Results | Kind::Barrier | Kind::Feed { .. } => &self.shards,
            Kind::DeadLetters => &self.dead_letters,
        };
        let mut ready = Vec::new();
        let mut too_large = Vec::new();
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
        let mut ready = Vec::from_iter(ready.into_iter().map(|(shard, batch)| (shard, batch.finish())));
        if let Kind::Feed { ends_commit } = kind {
            ready.iter_mut().rev().skip(ends_commit.into()).for_each(|(_, batch)| mark_continued(batch));
        }
        let (batches, changes) = self.stamp(ready.into_iter(), matches!(kind, Kind::Barrier));
        (batches, changes, too_large)
    }

    /// Gives finished batches their stamps. Also returns the matching journal changes.
    pub fn stamp(
        &mut self,
        batches: impl Iterator<Item = (ShardId, NewBatch)>,
        is_barrier: bool,
    ) -> (Vec<ResultBatch>, Vec<Change>) {
        let batches = Vec::from_iter(batches.map(|(shard, NewBatch { bytes, records, .. })| {
            let lane = self.lanes.entry(shard).or_default();
            let epoch = lane.sent.epoch;
            let sequence = lane.sent.next;
            lane.sent.next += 1;
            let batch = marked(bytes, self.query, epoch, sequence);
            ResultBatch { shard, epoch, sequence, records, batch, is_barrier }
        }));
        let shards: BTreeSet<ShardId> = batches.iter().map(|batch| batch.shard).collect();
        let changes = shards.into_iter().filter_map(|shard| self.change(shard)).collect();
        (batches, changes)
    }

    /// Maximum size of a stored batch in bytes.
    pub fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    /// The size up to which a record certainly fits in a batch.
    pub fn max_record_bytes(&self) -> usize {
        let framing = Batch::len_alone(self.max_bytes) - self.max_bytes;
        self.max_bytes.saturating_sub(BATCH_OVERHEAD_BYTES + 2 * framing)
    }

    /// Sets the change log. The batches for an earlier one are dropped.
    pub fn set_change_log(&mut self, log: Option<(ShardId, Arc<dyn LogStore>)>) {
        let new = log.as_ref().map(|(shard, _)| *shard);
        if let Some((old, _)) = std::mem::replace(&mut self.change_log, log).filter(|old| Some(old.0) != new)
        {
            self.lanes.remove(&old);
        }
    }

    /// Whether a shard is an output that has got results.
    pub fn has_written(&self, shard: ShardId) -> bool {
        self.lanes.contains_key(&shard)
    }

    /// Whether a batch is a result of this run or of an earlier one.
    pub fn is_own(&self, shard: ShardId, batch: &StoredBatch) -> bool {
        let Some(ResultWriter { sent, .. }) = self.lanes.get(&shard) else { return false };
        marker(batch, self.query).is_some_and(|(epoch, sequence)| {
            let age = (sent.next + MARKED_SEQUENCES - sequence) % MARKED_SEQUENCES;
            (1..sent.epoch).contains(&epoch)
                || (epoch == sent.epoch && (1..MARKED_SEQUENCES / 2).contains(&age))
        })
    }

    /// LSN of the last acknowledged result in a shard.
    pub fn last_lsn(&self, shard: ShardId) -> Option<Lsn> {
        self.lanes.get(&shard).filter(|lane| !lane.is_last_unknown).map(|lane| lane.sent.last)
    }

    /// For each written shard, an LSN that no acknowledged result exceeds.
    pub fn ends(&self) -> Vec<(ShardId, Lsn)> {
        let end = |shard| self.last_lsn(shard).or_else(|| self.log.tail(shard).ok());
        self.lanes.keys().filter_map(|shard| Some((*shard, end(*shard)?))).collect()
    }

    /// Returns the journal changes that spare a later run from resending the results that were acknowledged since the
    /// last call.
    pub fn take_acknowledged(&mut self) -> Vec<Change> {
        let known = self.lanes.iter_mut().filter(|(_, lane)| !lane.is_last_unknown);
        let changed =
            known.filter_map(|(shard, lane)| std::mem::take(&mut lane.has_acknowledged).then_some(*shard));
        Vec::from_iter(changed).into_iter().filter_map(|shard| self.change(shard)).collect()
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
            let Some(shard) = KeyKind::Results.shard_of(&key) else { continue };
            match (self.lanes.get_mut(&shard), value.map(Sent::decode)) {
                (Some(lane), Some(Ok(sent))) => lane.open.retain(|open| sent.may_lack(&open.batch)),
                (Some(_), None) => drop(self.lanes.remove(&shard)),
                _ => {}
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
        let streams = self.shards.iter().chain(&self.dead_letters).map(|(_, shard)| *shard);
        let there: BTreeSet<ShardId> =
            streams.chain(self.change_log.iter().map(|(shard, _)| *shard)).collect();
        self.lanes.retain(|shard, _| there.contains(shard));
        for ResultWriter { sent, open, .. } in self.lanes.values_mut() {
            open.retain(|open| sent.may_lack(&open.batch));
            open.iter_mut().for_each(|open| open.tried = true);
        }
        Ok(())
    }

    /// LSN of the journal entry with the oldest unacknowledged result.
    pub fn oldest(&self) -> Option<Lsn> {
        self.lanes.values().filter_map(|lane| Some(lane.open.front()?.entry)).min()
    }

    /// Returns the size of the unacknowledged results.
    pub fn unsent_bytes(&self) -> usize {
        self.lanes.values().flat_map(|lane| &lane.open).map(|open| open.batch.batch.len()).sum()
    }

    /// Sends all pending batches, in order per shard. Returns the shards for which the store has lost the query's
    /// producer state.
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
        // The caller of a truncation must not append within its millisecond.
        if std::mem::replace(&mut self.sent_phase, self.phase) != self.phase {
            tokio::time::sleep(BARRIER_DELAY).await;
        }
        Ok(Vec::new())
    }

    async fn send_phase(&mut self, phase: u64) -> Result<Vec<ShardId>, Failure> {
        let log = &*self.log;
        let change_log = &self.change_log;
        let query = self.query;
        let stats = &self.stats;
        let priority = self.priority;
        let lanes = self.lanes.iter_mut().filter(|(_, lane)| !lane.open.is_empty());
        let sent = join_all(lanes.map(|(shard, lane)| async move {
            let through = match change_log {
                Some((logged, hidden)) if logged == shard => (&**hidden, CHANGE_LOG_WINDOW, priority),
                _ => (log, 1, priority),
            };
            lane.send(through, *shard, query, phase, stats).await.map(|known| (!known).then_some(*shard))
        }));
        sent.await.into_iter().filter_map(Result::transpose).collect()
    }

    /// Assigns new stamps to a shard's pending results after the store has lost the producer state. Results that are
    /// already stored are removed first. The caller must journal the returned entry before sending.
    ///
    /// # Errors
    /// The store failed.
    pub async fn renumber(&mut self, shard: ShardId) -> Result<Entry, Failure> {
        let log =
            self.change_log.as_ref().filter(|log| log.0 == shard).map_or(&self.log, |log| &log.1).clone();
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

/// Adds a unique marker to a batch. The marker uses the publish time field, which readers receive as the append time
/// instead.
fn marked(batch: Bytes, query: u128, epoch: u32, sequence: u64) -> Bytes {
    let seconds = (query as i64) ^ (i64::from(epoch) << 32);
    let mark = prost_types::Timestamp { seconds, nanos: (sequence % MARKED_SEQUENCES) as i32 };
    let mark = BatchedRecord { publish_time: Some(mark), ..BatchedRecord::default() };
    // Concatenating two protobuf messages merges their fields.
    let mut batch = BytesMut::from(batch);
    batch.extend_from_slice(&mark.encode_to_vec());
    batch.freeze()
}

/// Returns the epoch and the sequence number in a batch's marker, if this query has marked it.
fn marker(batch: &StoredBatch, query: u128) -> Option<(u32, u64)> {
    let mark = BatchedRecord::decode(batch.bytes.clone()).ok()?.publish_time?;
    let epoch = mark.seconds ^ (query as i64);
    let sequence = u64::try_from(mark.nanos).ok()?;
    (epoch as u32 == 0 && sequence < MARKED_SEQUENCES).then_some(((epoch >> 32) as u32, sequence))
}
