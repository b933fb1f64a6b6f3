//! Reads the shards of a stream in the order of their append times.
//!
//! A capture source appends truncations and the ends of snapshots strictly between its earlier and its later records,
//! so this order applies them correctly to a table.

use futures::future::select_all;
use hstream_records::tailer::{TailEvent, Tailer};
use hstream_store::{LogStore, Lsn, ReadLimits, Result, ShardId};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug)]
struct Shard {
    id: ShardId,
    tailer: Tailer,
    /// The append time of the next batch, or 0 if that is unknown.
    next_ms: u64,
}

/// Has the methods of a [`Tailer`] that a sink uses.
#[derive(Debug)]
pub(super) struct TimeOrder {
    log: Arc<dyn LogStore>,
    shards: Vec<Shard>,
    max_bytes: usize,
    /// Events with the times by which they are sorted.
    found: VecDeque<(u64, TailEvent)>,
}

impl TimeOrder {
    pub fn open(
        log: Arc<dyn LogStore>,
        starts: impl ExactSizeIterator<Item = (ShardId, Option<(Lsn, u32)>)>,
        limits: ReadLimits,
    ) -> Result<TimeOrder> {
        let share = ReadLimits { max_bytes: (limits.max_bytes / starts.len().max(1)).max(1), ..limits };
        let open = |(id, start)| {
            Ok(Shard { id, tailer: Tailer::open(log.clone(), [(id, start)].into_iter(), share)?, next_ms: 0 })
        };
        let shards = starts.map(open).collect::<Result<_>>()?;
        Ok(TimeOrder { log, shards, max_bytes: limits.max_bytes, found: VecDeque::new() })
    }

    pub async fn try_next(&mut self) -> Result<Option<TailEvent>> {
        if self.found.is_empty() {
            self.read().await?;
        }
        Ok(self.found.pop_front().map(|(_, event)| event))
    }

    /// Reads each shard once, and keeps the batches that no unread one precedes.
    async fn read(&mut self) -> Result<()> {
        self.shards.sort_by_key(|shard| shard.next_ms);
        let ids: Vec<ShardId> = self.shards.iter().map(|shard| shard.id).collect();
        let tails = ids.iter().map(|id| self.log.tail(*id)).collect::<Result<Vec<_>>>()?;
        // This node then sees the predecessors of all batches up to these tails.
        self.log.catch_up(&ids).await?;
        let mut horizon = u64::MAX;
        for (index, tail) in tails.into_iter().enumerate() {
            let Some(shard) = self.shards.get_mut(index).filter(|shard| shard.next_ms <= horizon) else {
                continue;
            };
            horizon = horizon.min(shard.read(tail, &mut self.found).await?);
            self.found.make_contiguous().sort_by_key(|(time_ms, _)| *time_ms);
            let mut bytes = 0;
            let excess = self.found.iter().enumerate().find(|(_, (time_ms, event))| {
                let is_full = bytes >= self.max_bytes;
                bytes += event.stored_bytes();
                is_full || *time_ms > horizon
            });
            if let Some((kept, (time_ms, _))) = excess {
                horizon = horizon.min(*time_ms);
                self.keep(kept);
            }
        }
        Ok(())
    }

    /// Frees the batches after the first `count` events.
    fn keep(&mut self, count: usize) {
        for (time_ms, event) in self.found.split_off(count).into_iter().rev() {
            match event {
                TailEvent::Batch { shard, batch, skip } => {
                    self.go_back(shard, (batch.lsn, skip), batch.time_ms)
                }
                gap @ TailEvent::Missing { .. } => self.found.push_front((time_ms, gap)),
            }
        }
    }

    fn go_back(&mut self, id: ShardId, (lsn, skip): (Lsn, u32), time_ms: u64) {
        if let Some(shard) = self.shards.iter_mut().find(|shard| shard.id == id) {
            shard.tailer.rewind(id, lsn, skip);
            shard.next_ms = time_ms;
        }
    }

    pub fn has_found(&self) -> bool {
        !self.found.is_empty()
    }

    pub fn has_unread(&mut self) -> bool {
        self.has_found() || self.shards.iter_mut().any(|shard| shard.tailer.has_unread())
    }

    /// The stream must have a shard.
    pub async fn readable(&mut self) -> Result<()> {
        if self.has_found() {
            return Ok(());
        }
        select_all(self.shards.iter_mut().map(|shard| Box::pin(shard.tailer.readable()))).await.0
    }

    pub fn buffered_bytes(&self) -> usize {
        self.found.iter().map(|(_, event)| event.stored_bytes()).sum()
    }

    pub fn unread(&mut self) {
        self.keep(0);
    }

    pub fn rewind(&mut self, shard: ShardId, lsn: Lsn, skip: u32) {
        self.go_back(shard, (lsn, skip), 0);
    }
}

impl Shard {
    /// Adds the events of one read, up to `tail`. Returns a lower bound for the time of the shard's next batch.
    async fn read(&mut self, tail: Lsn, found: &mut VecDeque<(u64, TailEvent)>) -> Result<u64> {
        let mut latest_ms = 0;
        self.next_ms = 0;
        while let Some(event) = self.tailer.try_next().await? {
            if let TailEvent::Batch { batch, skip, .. } = &event {
                // The order within a shard holds even if a clock was set back.
                latest_ms = batch.time_ms.max(latest_ms);
                if batch.lsn > tail {
                    self.tailer.unread();
                    self.tailer.rewind(self.id, batch.lsn, *skip);
                    return Ok(latest_ms);
                }
            }
            found.push_back((latest_ms, event));
            if !self.tailer.has_found() {
                break;
            }
        }
        Ok(if self.tailer.has_unread() { latest_ms } else { u64::MAX })
    }
}
