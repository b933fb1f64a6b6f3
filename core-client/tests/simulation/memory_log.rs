//! A log in memory. The embedded one has a thread, which simulated time would not wait for.

use async_trait::async_trait;
use hstream_server::store::{
    Appended, FIRST_LSN, Gap, GapKind, Lag, LogStats, LogStore, Lsn, Measured, NewBatch, ReadChunk,
    ReadLimits, Result, ShardId, ShardSpec, StampError, StoreError, StoredBatch, TailWatch,
    append_time::{append_time, is_ahead},
    condition::{AppendCondition, RecentKeys},
    named_producer::NamedPosition,
    producer_table::{KnownBatch, ProducerLimits, ProducerTable, StampOutcome},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
};
use tokio::sync::watch;

pub struct MemoryLog {
    shards: Mutex<BTreeMap<ShardId, Shard>>,
    /// Returns the time in Unix milliseconds.
    clock: Box<dyn Fn() -> u64 + Send + Sync>,
}

struct Shard {
    spec: ShardSpec,
    retention_revision: u64,
    /// The untrimmed batches.
    batches: VecDeque<StoredBatch>,
    tail: watch::Sender<Lsn>,
    last_append_ms: u64,
    producers: ProducerTable,
    recent_keys: RecentKeys,
    /// The highest epoch that each producer has claimed.
    fences: BTreeMap<u128, u32>,
}

impl Shard {
    fn new(spec: ShardSpec) -> Shard {
        Shard {
            spec,
            retention_revision: 0,
            batches: VecDeque::new(),
            tail: watch::Sender::new(FIRST_LSN - 1),
            last_append_ms: 0,
            producers: ProducerTable::default(),
            recent_keys: RecentKeys::after(FIRST_LSN - 1),
            fences: BTreeMap::new(),
        }
    }

    fn end(&self) -> Lsn {
        *self.tail.borrow() + 1
    }

    fn first(&self) -> Lsn {
        self.batches.front().map_or(self.end(), |batch| batch.lsn)
    }

    fn since(&self, lsn: Lsn) -> impl Iterator<Item = &StoredBatch> {
        self.batches.range(self.batches.partition_point(|batch| batch.lsn < lsn)..)
    }

    /// Returns the time of a batch. A batch from a clock that was ahead counts as appended with the next one.
    fn time_of(&self, batch: &StoredBatch, now_ms: u64) -> u64 {
        self.since(batch.lsn)
            .map(|batch| batch.time_ms)
            .find(|time_ms| !is_ahead(*time_ms, now_ms))
            .unwrap_or(now_ms)
    }

    fn apply_retention(&mut self, now_ms: u64) {
        let retention_ms = u64::from(self.spec.retention_secs) * 1000;
        while retention_ms > 0
            && self.batches.front().is_some_and(|batch| self.time_of(batch, now_ms) + retention_ms < now_ms)
        {
            self.batches.pop_front();
        }
    }

    fn check_fence(&self, producer: u128, epoch: u32) -> Result<()> {
        match self.fences.get(&producer) {
            Some(&current) if current > epoch => Err(StampError::Fenced { current, got: epoch }.into()),
            _ => Ok(()),
        }
    }

    fn append(&mut self, batch: NewBatch, condition: &AppendCondition, now_ms: u64) -> Result<Appended> {
        let (lsn, records, time_ms) =
            (self.end(), batch.records, append_time(self.last_append_ms, now_ms, now_ms));
        let limits = ProducerLimits::default();
        if let Some(stamp) = &batch.producer {
            self.check_fence(stamp.producer(), stamp.epoch)?;
            if let StampOutcome::Repeat(original) =
                self.producers.check_skipping(stamp, condition.skipped_sequences, &limits, now_ms)?
            {
                let KnownBatch { lsn, records, time_ms, .. } = original;
                return Ok(Appended { lsn, records, time_ms, repeat: true });
            }
        }
        self.recent_keys.check(condition, [])?;
        if let Some(fingerprints) = condition.fingerprints() {
            self.recent_keys.push(lsn..=lsn, fingerprints);
        }
        if let Some(stamp) = &batch.producer {
            self.producers.record(stamp, lsn, records, time_ms);
            self.producers.shrink(&limits, now_ms);
        }
        self.last_append_ms = time_ms;
        self.batches.push_back(StoredBatch { lsn, time_ms, records, bytes: batch.bytes });
        self.tail.send_replace(lsn);
        Ok(Appended { lsn, records, time_ms, repeat: false })
    }
}

impl MemoryLog {
    pub fn new(clock: impl Fn() -> u64 + Send + Sync + 'static) -> MemoryLog {
        MemoryLog { shards: Mutex::default(), clock: Box::new(clock) }
    }

    fn with<T>(&self, shard: ShardId, call: impl FnOnce(&mut Shard) -> T) -> Result<T> {
        let mut shards = self.shards.lock();
        let shard = shards.get_mut(&shard).ok_or(StoreError::ShardNotFound(shard))?;
        shard.apply_retention((self.clock)());
        Ok(call(shard))
    }
}

impl fmt::Debug for MemoryLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLog").finish_non_exhaustive()
    }
}

#[async_trait]
impl LogStore for MemoryLog {
    async fn create_shards(&self, specs: &[ShardSpec]) -> Result<()> {
        let (mut shards, mut new) = (self.shards.lock(), BTreeMap::new());
        for spec in specs {
            if shards.contains_key(&spec.shard) || new.insert(spec.shard, Shard::new(spec.clone())).is_some()
            {
                return Err(StoreError::ShardExists(spec.shard));
            }
        }
        shards.extend(new);
        Ok(())
    }

    async fn delete_shards(&self, shards: &[ShardId]) -> Result<()> {
        self.shards.lock().retain(|id, _| !shards.contains(id));
        Ok(())
    }

    fn shards(&self) -> Vec<ShardSpec> {
        self.shards.lock().values().map(|shard| shard.spec.clone()).collect()
    }

    async fn set_retention(&self, shards: &[ShardId], secs: u32, revision: u64) -> Result<Option<u32>> {
        for (id, shard) in &mut *self.shards.lock() {
            if shards.contains(id) && revision >= shard.retention_revision {
                (shard.spec.retention_secs, shard.retention_revision) = (secs, revision);
            }
        }
        Ok(None)
    }

    async fn append(&self, shard: ShardId, batch: NewBatch) -> Result<Appended> {
        self.append_if(shard, batch, AppendCondition::default()).await
    }

    async fn append_if(
        &self,
        shard: ShardId,
        batch: NewBatch,
        condition: AppendCondition,
    ) -> Result<Appended> {
        self.with(shard, |shard| shard.append(batch, &condition, (self.clock)()))?
    }

    fn keyless_through(&self, shard: ShardId, after: Lsn) -> Result<Lsn> {
        self.with(shard, |shard| shard.recent_keys.keyless_through(after, shard.end() - 1))
    }

    async fn fence(&self, shard: ShardId, producer: u128, epoch: u32) -> Result<()> {
        self.with(shard, |shard| {
            shard.check_fence(producer, epoch)?;
            shard.fences.insert(producer, epoch);
            Ok(())
        })?
    }

    async fn named_positions(&self, shard: ShardId) -> Result<Vec<NamedPosition>> {
        self.with(shard, |shard| shard.producers.named_positions())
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
            let now_ms = (self.clock)();
            let found = shard.batches.iter().find(|batch| shard.time_of(batch, now_ms) >= time_ms);
            found.map_or(shard.end(), |batch| batch.lsn)
        })
    }

    fn lag(&self, shard: ShardId, after: Lsn) -> Result<Lag> {
        self.with(shard, |shard| {
            let unread = || shard.since(after.saturating_add(1));
            let oldest_ms = unread().next().map(|batch| shard.time_of(batch, (self.clock)()));
            Lag { records: unread().map(|batch| u64::from(batch.records)).sum(), oldest_ms }
        })
    }

    async fn measure(&self, shard: ShardId, after: Lsn) -> Result<Measured> {
        let bytes = self.with(shard, |shard| {
            shard.since(after.saturating_add(1)).map(|batch| batch.bytes.len() as u64).sum()
        })?;
        Ok(Measured::new(self.lag(shard, after)?, bytes, false))
    }

    fn figures(&self) -> LogStats {
        LogStats { is_writable: true, ..LogStats::default() }
    }
}
