//! A log in memory, without retention or fencing. The embedded one has a thread, which simulated time would not
//! wait for.

use async_trait::async_trait;
use hstream_server::store::{
    Appended, FIRST_LSN, Gap, GapKind, Lag, LogStats, LogStore, Lsn, NewBatch, ReadChunk, ReadLimits, Result,
    ShardId, ShardSpec, StoreError, StoredBatch, TailWatch, now_ms,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::watch;

#[derive(Debug, Default)]
pub struct MemoryLog(Mutex<BTreeMap<ShardId, Shard>>);

#[derive(Debug)]
struct Shard {
    spec: ShardSpec,
    /// The untrimmed batches.
    batches: Vec<StoredBatch>,
    tail: watch::Sender<Lsn>,
    /// The appends by producer, epoch and sequence number.
    stamps: BTreeMap<(u128, u32, u64), Appended>,
}

impl Shard {
    fn end(&self) -> Lsn {
        *self.tail.borrow() + 1
    }

    fn first(&self) -> Lsn {
        self.batches.first().map_or(self.end(), |batch| batch.lsn)
    }

    fn since(&self, lsn: Lsn) -> impl Iterator<Item = &StoredBatch> {
        self.batches.iter().filter(move |batch| batch.lsn >= lsn)
    }
}

impl MemoryLog {
    fn with<T>(&self, shard: ShardId, call: impl FnOnce(&mut Shard) -> T) -> Result<T> {
        self.0.lock().get_mut(&shard).map(call).ok_or(StoreError::ShardNotFound(shard))
    }
}

#[async_trait]
impl LogStore for MemoryLog {
    async fn create_shards(&self, shards: &[ShardSpec]) -> Result<()> {
        for spec in shards {
            let tail = watch::Sender::new(FIRST_LSN - 1);
            let shard = Shard { spec: spec.clone(), batches: Vec::new(), tail, stamps: BTreeMap::new() };
            self.0.lock().insert(spec.shard, shard);
        }
        Ok(())
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        self.0.lock().retain(|id, _| !shards.contains(id));
        Ok(())
    }

    fn shards(&self) -> Vec<ShardSpec> {
        self.0.lock().values().map(|shard| shard.spec.clone()).collect()
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.with(shard, |shard| {
            let stamp = batch.producer.map(|stamp| (stamp.id, stamp.epoch, stamp.sequence));
            if let Some(original) = stamp.and_then(|stamp| shard.stamps.get(&stamp)) {
                return Appended { repeat: true, ..*original };
            }
            let (lsn, records, time_ms) = (shard.end(), batch.records, now_ms());
            let appended = Appended { lsn, records, time_ms, repeat: false };
            shard.stamps.extend(stamp.map(|stamp| (stamp, appended)));
            shard.batches.push(StoredBatch { lsn, time_ms, records, bytes: batch.bytes });
            shard.tail.send_replace(lsn);
            appended
        })
    }

    async fn fence(&self, shard: ShardId, _producer: u128, _epoch: u32) -> Result<()> {
        self.with(shard, |_| ())
    }

    async fn read(&self, shard: ShardId, from: Lsn, limits: ReadLimits) -> Result<ReadChunk> {
        self.with(shard, |shard| {
            let (start, first) = (from.max(FIRST_LSN), shard.first());
            let gap = (start < first).then(|| Gap { kind: GapKind::Trimmed, from: start, to: first - 1 });
            let (mut batches, mut bytes) = (Vec::new(), 0);
            for batch in shard.since(from).take(limits.max_batches) {
                bytes += batch.bytes.len();
                if bytes > limits.max_bytes && !batches.is_empty() {
                    break;
                }
                batches.push(batch.clone());
            }
            let last = batches.last().map(|batch| batch.lsn).or(gap.map(|gap| gap.to));
            ReadChunk { gap, batches, next: last.map_or(from, |last| last + 1) }
        })
    }

    fn tail(&self, shard: ShardId) -> Result<Lsn> {
        self.with(shard, |shard| shard.end() - 1)
    }

    fn watch_tail(&self, shard: ShardId) -> Result<TailWatch> {
        self.with(shard, |shard| shard.tail.subscribe().into())
    }

    fn trim_point(&self, shard: ShardId) -> Result<Lsn> {
        self.with(shard, |shard| shard.first())
    }

    async fn trim(&self, shard: ShardId, up_to: Lsn) -> Result<()> {
        self.with(shard, |shard| shard.batches.retain(|batch| batch.lsn > up_to))
    }

    async fn find_time(&self, shard: ShardId, time_ms: u64) -> Result<Lsn> {
        self.with(shard, |shard| {
            shard.batches.iter().find(|batch| batch.time_ms >= time_ms).map_or(shard.end(), |batch| batch.lsn)
        })
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        self.with(shard, |shard| {
            let lag =
                |batch: &StoredBatch| Lag { records: batch.records.into(), oldest_ms: Some(batch.time_ms) };
            shard.since(after.saturating_add(1)).map(lag).sum()
        })
    }

    fn figures(&self) -> LogStats {
        LogStats { is_writable: true, ..LogStats::default() }
    }
}
