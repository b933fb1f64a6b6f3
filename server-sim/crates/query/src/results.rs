//! Results on their way into their stream, each once.
//!
//! A result is in the journal before it leaves, under a stamp that it keeps: a run that sends it again, now or after a restart, is told
//! that it is there. Shards of results are never fenced, as an earlier run can only send what the journal holds.

use crate::engine::Output;
use crate::failure::Failure;
use crate::journal::{Change, Entry, ResultBatch};
use crate::state_table::KeyKind;
use crate::status::{QueryStats, Retry};
use bytes::Bytes;
use futures::future::join_all;
use hstream_records::encoder::{Batch, added_len};
use hstream_store::{
    FIRST_LSN, LogStore, Lsn, NewBatch, ProducerStamp, ReadLimits, ShardId, StampError, StoreError,
};
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::partition::key_hash;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// What a batch needs besides its records, the mark included.
const BATCH_OVERHEAD_BYTES: usize = 64;
/// How much is looked at for results that may be stored.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 4 << 20 };

/// What was sent to a shard, as the journal has it.
#[derive(Clone, PartialEq, prost::Message)]
struct Sent {
    /// Of the results from now on. It grows only if the store has forgotten the query.
    #[prost(uint32, tag = "1")]
    epoch: u32,
    /// Sequence of the next result.
    #[prost(uint64, tag = "2")]
    next: u64,
    /// All results of the epoch below this one are stored.
    #[prost(uint64, tag = "3")]
    stored: u64,
    /// Place of the last one that is stored, as far as that is known.
    #[prost(uint64, tag = "4")]
    last: Lsn,
}

/// Results that are not known to be stored.
#[derive(Debug)]
struct Open {
    /// Where the journal has it.
    entry: Lsn,
    batch: ResultBatch,
    /// Whether it may have been sent.
    tried: bool,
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

/// The shards of a stream with the last points of the key space that they take, in key order.
pub type Shards = Vec<(u128, ShardId)>;

/// What is written.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Results,
    DeadLetters,
}

/// Where the results of a query go.
#[derive(Debug)]
pub(crate) struct Results {
    log: Arc<dyn LogStore>,
    query: u128,
    shards: Shards,
    /// Those for records with which something went wrong.
    dead_letters: Shards,
    /// Most bytes of a stored batch.
    most: usize,
    lanes: BTreeMap<ShardId, ResultWriter>,
    stats: QueryStats,
}

impl Results {
    pub fn new(
        log: Arc<dyn LogStore>,
        query: u128,
        (shards, dead_letters): (Shards, Shards),
        most: usize,
        stats: QueryStats,
    ) -> Results {
        Results { log, query, shards, dead_letters, most, lanes: BTreeMap::new(), stats }
    }

    /// Batches of these results under their stamps, and what the journal has to know besides. Results that no batch can take are given
    /// back.
    pub fn prepare(
        &mut self,
        kind: Kind,
        outputs: Vec<Output>,
    ) -> (Vec<ResultBatch>, Vec<Change>, Vec<Output>) {
        let shards = match kind {
            Kind::Results => &self.shards,
            Kind::DeadLetters => &self.dead_letters,
        };
        let (mut ready, mut too_large) = (Vec::new(), Vec::new());
        let mut growing: BTreeMap<ShardId, Batch> = BTreeMap::new();
        let most = self.most.saturating_sub(BATCH_OVERHEAD_BYTES);
        for output in outputs {
            let place = match &shards[..] {
                // It takes every key.
                [_] => 0,
                shards => {
                    let point = key_hash(&output.key);
                    shards.partition_point(|(end, _)| *end < point)
                }
            };
            let Some((_, shard)) = shards.get(place) else { continue };
            let record = output.record.as_ref();
            let len = added_len(&record);
            if Batch::len_alone(len) > most {
                too_large.push(output);
                continue;
            }
            let batch = growing.entry(*shard).or_default();
            if !batch.has_room(len, most) {
                ready.push((*shard, std::mem::take(batch)));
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
            batches.push(ResultBatch { shard, epoch, sequence, records, batch });
        }
        let shards: BTreeSet<ShardId> = batches.iter().map(|batch| batch.shard).collect();
        let changes = shards.into_iter().filter_map(|shard| self.change(shard)).collect();
        (batches, changes, too_large)
    }

    fn change(&self, shard: ShardId) -> Option<Change> {
        let sent = &self.lanes.get(&shard)?.sent;
        Some(Change { key: KeyKind::Results.shard(shard), value: Some(sent.encode_to_vec().into()) })
    }

    /// These batches are in the journal, and may leave.
    pub fn add(&mut self, entry: Lsn, batches: Vec<ResultBatch>) {
        for batch in batches {
            let lane = self.lanes.entry(batch.shard).or_default();
            lane.open.push_back(Open { entry, batch, tried: false });
        }
    }

    /// Takes an entry in that an earlier run has written.
    pub fn replay(&mut self, entry: Lsn, renumbered: &[ShardId], batches: Vec<ResultBatch>) {
        for shard in renumbered {
            self.lanes.entry(*shard).or_default().open.clear();
        }
        self.add(entry, batches);
    }

    /// Goes on where the journal says that the last run was.
    ///
    /// # Errors
    /// [`Failure::Damaged`].
    pub fn restore<'a>(&mut self, sent: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Result<(), Failure> {
        for (key, value) in sent {
            let Some(shard) = KeyKind::Results.shard_of(key) else { continue };
            let sent = Sent::decode(value.clone()).map_err(|error| Failure::Damaged(error.to_string()))?;
            self.lanes.entry(shard).or_default().sent = sent;
        }
        // The result stream may be another one than in earlier runs.
        let there: BTreeSet<ShardId> =
            self.shards.iter().chain(&self.dead_letters).map(|(_, shard)| *shard).collect();
        self.lanes.retain(|shard, _| there.contains(shard));
        for ResultWriter { sent, open } in self.lanes.values_mut() {
            open.retain(|open| (open.batch.epoch, open.batch.sequence) >= (sent.epoch, sent.stored));
            open.iter_mut().for_each(|open| open.tried = true);
        }
        Ok(())
    }

    /// Where the journal has the oldest result that is not known to be stored.
    pub fn oldest(&self) -> Option<Lsn> {
        self.lanes.values().filter_map(|lane| Some(lane.open.front()?.entry)).min()
    }

    /// Sends all that is open, in the order of each shard. Gives the shards back where the store has forgotten this query.
    ///
    /// # Errors
    /// [`Failure::NoResultStream`]; what the store reports.
    pub async fn send(&mut self) -> Result<Vec<ShardId>, Failure> {
        let (log, query, stats) = (&*self.log, self.query, &self.stats);
        let lanes = self.lanes.iter_mut().filter(|(_, lane)| !lane.open.is_empty());
        let sent = join_all(lanes.map(|(shard, lane)| async move {
            lane.send(log, *shard, query, stats).await.map(|known| (!known).then_some(*shard))
        }));
        sent.await.into_iter().filter_map(Result::transpose).collect()
    }

    /// Gives the open results of a shard new stamps, as the store has forgotten the old ones. What is stored already is looked for first.
    /// The entry has to be in the journal before they leave.
    ///
    /// # Errors
    /// What the store reports.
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

    /// Renumbered results are in the journal at this place.
    pub fn renumbered(&mut self, shard: ShardId, entry: Lsn) {
        let lane = self.lanes.entry(shard).or_default();
        lane.open.iter_mut().for_each(|open| open.entry = entry);
    }
}

impl ResultWriter {
    /// Sends what is open; false if the store has forgotten the query.
    async fn send(
        &mut self,
        log: &dyn LogStore,
        shard: ShardId,
        query: u128,
        stats: &QueryStats,
    ) -> Result<bool, Failure> {
        let mut tries = Retry::new(stats);
        loop {
            // A store that has forgotten the query altogether would take this for its first result.
            if self.open.front().is_some_and(|open| open.tried && open.batch.sequence == 0) {
                self.find_stored(log, shard).await?;
            }
            let Some(open) = self.open.front_mut() else { break };
            let ResultBatch { epoch, sequence, records, batch, .. } = &open.batch;
            let stamp = ProducerStamp { id: query, epoch: *epoch, sequence: *sequence };
            let new = NewBatch { bytes: batch.clone(), records: *records, producer: Some(stamp) };
            match log.append(shard, new).await {
                Ok(appended) => self.sent.last = self.sent.last.max(appended.lsn),
                // An earlier try has stored it.
                Err(StoreError::Stamp(StampError::TooOld { .. })) => {}
                // The store has lost its end, or has made room for others.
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

    /// Looks behind the last result that is known to be stored for those that are open, and takes them out.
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

/// The batch with a mark that no other batch has. The mark stands where a client may say when it has published a batch; readers are told the
/// append time instead.
fn marked(batch: Bytes, query: u128, epoch: u32, sequence: u64) -> Bytes {
    let seconds = (query as i64) ^ (i64::from(epoch) << 32);
    let mark = prost_types::Timestamp { seconds, nanos: (sequence % 1_000_000_000) as i32 };
    let mark = BatchedRecord { publish_time: Some(mark), ..BatchedRecord::default() };
    // One message behind the other is one with the fields of both.
    [&batch[..], &mark.encode_to_vec()].concat().into()
}
