//! Reads many shards record by record, within the memory that all sinks share.

use crate::sink::pending_states::ShardOffset;
use crate::sink::reader::{pool, reclaimed};
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_records::tailer::{TailEvent, Tailer};
use hstream_records::{ReadMemory, read_bytes};
use hstream_store::{FIRST_LSN, LogStore, Lsn, ReadLimits, Result, ShardId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::time::Instant;

const LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 256 << 10 };

/// The reader of one shard, with the next records of its current batch.
#[derive(Debug)]
pub(in crate::sink) struct Lane {
    tailer: Tailer,
    records: VecDeque<Bytes>,
    /// The memory behind `records`.
    bytes: usize,
    pub lsn: Lsn,
    pub time_ms: u64,
    /// The index of the first of `records`.
    index: u32,
    /// The number of records in the whole batch.
    count: u32,
}

impl Lane {
    pub fn peek(&self) -> Option<&Bytes> {
        self.records.front()
    }

    /// Takes the next record, with the offset that covers it.
    pub fn pop(&mut self) -> Option<(Bytes, ShardOffset)> {
        let record = self.records.pop_front()?;
        let index = self.index;
        self.index += 1;
        if self.records.is_empty() {
            (self.records, self.bytes) = (VecDeque::new(), 0);
        }
        Some((record, ShardOffset { lsn: self.lsn, index, whole: self.index == self.count, latest_ms: 0 }))
    }

    fn kept_bytes(&self) -> usize {
        self.bytes + self.tailer.buffered_bytes()
    }

    /// Keeps a copy of the next records up to `max_bytes`. The others are read again later.
    fn shrink(&mut self, shard: ShardId, max_bytes: usize) {
        self.tailer.unread();
        if self.bytes <= max_bytes {
            return;
        }
        self.bytes = 0;
        for record in std::mem::take(&mut self.records) {
            let bytes = self.bytes + record.len() + size_of::<Bytes>();
            if bytes > max_bytes {
                return self.tailer.rewind(shard, self.lsn, self.index + self.records.len() as u32);
            }
            self.records.push_back(Bytes::copy_from_slice(&record));
            self.bytes = bytes;
        }
    }
}

/// The result of [`Lanes::load`].
#[derive(Debug, PartialEq, Eq)]
pub(in crate::sink) enum Loaded {
    /// The lane has advanced to its next batch.
    Batch,
    /// The records up to this LSN cannot be read.
    Gap(Lsn),
    /// This node knows no further batch.
    Nothing,
}

/// The lanes of a mirror.
#[derive(Debug)]
pub(in crate::sink) struct Lanes {
    pub log: Arc<dyn LogStore>,
    lanes: BTreeMap<ShardId, Lane>,
    memory: ReadMemory,
    pub max_bytes: usize,
    read_at: Instant,
}

impl Lanes {
    pub fn new(log: Arc<dyn LogStore>) -> Lanes {
        let memory = ReadMemory::new(pool());
        let max_bytes = pool().total() / 2;
        Lanes { log, lanes: BTreeMap::new(), memory, max_bytes, read_at: Instant::now() }
    }

    pub fn get(&mut self, shard: ShardId) -> Option<&mut Lane> {
        self.lanes.get_mut(&shard)
    }

    pub fn close(&mut self, shard: ShardId) {
        self.lanes.remove(&shard);
    }

    /// Reads the next batch of a lane that has no record. A new lane starts after `offset`.
    pub async fn load(&mut self, shard: ShardId, offset: Option<ShardOffset>) -> Result<Loaded> {
        let mut tailer = match self.lanes.remove(&shard) {
            Some(lane) => lane.tailer,
            None => {
                let start = offset.map_or((FIRST_LSN, 0), ShardOffset::next);
                Tailer::open(self.log.clone(), [(shard, Some(start))].into_iter(), LIMITS)?
            }
        };
        let reads = !tailer.has_found();
        if reads {
            self.take_turn().await;
        }
        let event = tailer.try_next().await?;
        let mut lane =
            Lane { tailer, records: VecDeque::new(), bytes: 0, lsn: 0, time_ms: 0, index: 0, count: 0 };
        let loaded = match event {
            None => Loaded::Nothing,
            Some(TailEvent::Missing { gap, .. }) => Loaded::Gap(gap.to),
            Some(TailEvent::Batch { batch, skip, .. }) => {
                (lane.lsn, lane.time_ms, lane.index, lane.count) =
                    (batch.lsn, batch.time_ms, skip, batch.records);
                Unpacked::open_aside(batch).await.map_or(Loaded::Gap(lane.lsn), |batch| {
                    lane.records = batch.records().iter().skip(skip as usize).cloned().collect();
                    lane.bytes = batch.bytes();
                    Loaded::Batch
                })
            }
        };
        self.lanes.insert(shard, lane);
        if reads {
            self.charge();
            self.memory.end_turn();
            self.read_at = Instant::now();
        }
        Ok(loaded)
    }

    async fn take_turn(&mut self) {
        if self.charge() > self.max_bytes {
            // Each lane keeps some records. Interleaved tables would otherwise need one read for each record.
            let busy = self.lanes.values().filter(|lane| lane.kept_bytes() > 0).count();
            self.shrink(self.max_bytes / 2 / busy.max(1));
        }
        if !self.memory.try_turn(read_bytes()) {
            self.release();
            self.memory.granted().await;
        }
    }

    fn charge(&mut self) -> usize {
        let bytes = self.lanes.values().map(Lane::kept_bytes).sum();
        self.memory.keep(bytes);
        bytes
    }

    fn shrink(&mut self, max_bytes: usize) {
        self.lanes.iter_mut().for_each(|(shard, lane)| lane.shrink(*shard, max_bytes));
        self.charge();
    }

    /// Frees all records.
    pub fn release(&mut self) {
        self.shrink(0);
    }

    /// Resolves when a mirror that waits must call [`Lanes::release`].
    pub async fn reclaimed(&self) {
        reclaimed(self.read_at).await;
    }
}
