//! Sends the journalled results of a query to one shard.

use crate::failure::Failure;
use crate::journal::ResultBatch;
use crate::space::appender;
use crate::status::{QueryStats, Retry};
use bytes::Bytes;
use futures::future::join_all;
use hstream_store::condition::Priority;
use hstream_store::{
    FIRST_LSN, LogStore, Lsn, NewBatch, ProducerStamp, ReadLimits, ShardId, StampError, StoreError,
};
use prost::Message as _;
use std::collections::VecDeque;

/// Limits of one read in the search for results that are already stored.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 4 << 20 };

/// The journalled producer state for one shard.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Sent {
    /// The epoch for new results. It increases only when the store has lost the query's producer state.
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// Sequence number of the next result.
    #[prost(uint64, tag = "2")]
    pub next: u64,
    /// All results of this epoch with a lower sequence number are stored.
    #[prost(uint64, tag = "3")]
    pub stored: u64,
    /// LSN of the last result that is known to be stored.
    #[prost(uint64, tag = "4")]
    pub last: Lsn,
}

impl Sent {
    /// Whether the store may not have this batch.
    pub fn may_lack(&self, batch: &ResultBatch) -> bool {
        (batch.epoch, batch.sequence) >= (self.epoch, self.stored)
    }
}

/// Returns the LSN of the last result in a shard, if its journalled producer state says that all results are stored.
pub(crate) fn last_stored(sent: Bytes) -> Option<Lsn> {
    Sent::decode(sent).ok().filter(|sent| sent.stored == sent.next).map(|sent| sent.last)
}

/// A batch of results that the store has not acknowledged.
#[derive(Debug)]
pub(crate) struct Open {
    /// LSN of its journal entry.
    pub entry: Lsn,
    pub batch: ResultBatch,
    /// Whether it may have been sent.
    pub tried: bool,
    /// It is sent after all batches of earlier phases. A barrier has a phase of its own.
    pub phase: u64,
}

#[derive(Debug)]
pub(crate) struct ResultWriter {
    pub sent: Sent,
    pub open: VecDeque<Open>,
    /// Whether the store has acknowledged a batch without its LSN, which is then above `sent.last`.
    pub is_last_unknown: bool,
    /// Whether batches were acknowledged since [`Results::take_acknowledged`].
    pub has_acknowledged: bool,
}

impl Default for ResultWriter {
    fn default() -> Self {
        ResultWriter {
            sent: Sent { epoch: 1, next: 0, stored: 0, last: FIRST_LSN - 1 },
            open: VecDeque::new(),
            is_last_unknown: false,
            has_acknowledged: false,
        }
    }
}

impl ResultWriter {
    /// Sends the pending batches of a phase, up to `window` at once. Returns `false` if the store has lost the query's
    /// producer state.
    pub async fn send(
        &mut self,
        (log, window, priority): (&dyn LogStore, usize, Priority),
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
            if self.open.front().is_none_or(|open| open.phase != phase) {
                return Ok(true);
            }
            match self.append_window((log, shard, priority), query, phase, window).await {
                Ok(()) => {}
                // The store has lost the tail of the shard, or has evicted this producer.
                Err(StoreError::Stamp(StampError::Expired | StampError::Gap { .. })) => return Ok(false),
                Err(StoreError::Stamp(StampError::Fenced { .. })) => return Err(Failure::Lost),
                Err(StoreError::ShardNotFound(_)) => return Err(Failure::NoResultStream(shard)),
                Err(
                    error @ (StoreError::Unreachable(_)
                    | StoreError::DiskFull(_)
                    | StoreError::Stamp(StampError::TableFull)),
                ) => {
                    self.open.iter_mut().take(window).for_each(|open| open.tried = true);
                    tries.again(format!("its results cannot be written: {error}")).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns the error of the first batch. A later one can fail only because it has overtaken its predecessor, and
    /// stays pending.
    async fn append_window(
        &mut self,
        (log, shard, priority): (&dyn LogStore, ShardId, Priority),
        query: u128,
        phase: u64,
        window: usize,
    ) -> Result<(), StoreError> {
        let append = appender(log, shard, priority);
        let mut appends = Vec::new();
        for open in self.open.iter_mut().take(window).take_while(|open| open.phase == phase) {
            open.tried |= !appends.is_empty();
            let ResultBatch { epoch, sequence, records, batch, .. } = &open.batch;
            let stamp = ProducerStamp { id: query, epoch: *epoch, sequence: *sequence };
            appends.push(append(NewBatch { bytes: batch.clone(), records: *records, producer: Some(stamp) }));
        }
        for (index, appended) in join_all(appends).await.into_iter().enumerate() {
            match appended {
                Ok(appended) => self.acknowledge(1, Some(appended.lsn)),
                // An earlier attempt stored it.
                Err(StoreError::Stamp(StampError::TooOld { .. })) => self.acknowledge(1, None),
                Err(error) if index == 0 => return Err(error),
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// Removes the first pending batches. `lsn` belongs to the last of them.
    fn acknowledge(&mut self, count: usize, lsn: Option<Lsn>) {
        let Some(last) = self.open.drain(..count.min(self.open.len())).next_back() else { return };
        (self.sent.stored, self.sent.last) = (last.batch.sequence + 1, self.sent.last.max(lsn.unwrap_or(0)));
        (self.is_last_unknown, self.has_acknowledged) = (lsn.is_none(), true);
    }

    /// Scans the shard after the last acknowledged result, and removes the pending batches that it finds there. Those
    /// before them were stored too, even if they have been trimmed.
    pub async fn find_stored(&mut self, log: &dyn LogStore, shard: ShardId) -> Result<(), Failure> {
        log.catch_up(&[shard]).await?;
        let mut next = self.sent.last + 1;
        let tail = log.tail(shard)?;
        while next <= tail && !self.open.is_empty() {
            let chunk = log.read(shard, next, READ_LIMITS).await?;
            if chunk.next <= next {
                break;
            }
            next = chunk.next;
            for stored in chunk.batches {
                if let Some(index) = self.open.iter().position(|open| open.batch.batch == stored.bytes) {
                    self.acknowledge(index + 1, Some(stored.lsn));
                }
            }
        }
        Ok(())
    }
}
