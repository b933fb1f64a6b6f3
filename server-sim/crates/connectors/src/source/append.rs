//! Appends the batches of a source to the log.

use crate::run::{Failure, Run};
use hstream_cluster::ownership::Claim;
use hstream_records::shard_batcher::{ReadyBatch, ShardBatcher, ShardQueueId};
use hstream_store::append_time::MAX_CLOCK_SKEW_MS;
use hstream_store::{Appended, LogStore, Lsn, NewBatch, Retry, ShardId, StampError, StoreError, now_ms};
use hstream_streams::stream::Stream;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// A batch that is durable.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stored {
    /// The number of its first record in this run.
    pub first: u64,
    pub shard: ShardId,
    pub lsn: Lsn,
    /// Its append time, or a later time.
    pub time_ms: u64,
}

/// The records of a run that are not durable yet.
pub(super) struct Appender<'r> {
    run: &'r Run,
    pub batcher: ShardBatcher<Arc<Stream>>,
    appends: JoinSet<Result<(ShardQueueId, Stored), Failure>>,
    /// The latest append time of this run.
    appended_ms: u64,
    /// The batches that have become durable. The owner drains it.
    pub stored: Vec<Stored>,
}

impl<'r> Appender<'r> {
    pub fn new(run: &'r Run) -> Appender<'r> {
        let batcher = ShardBatcher::new(run.max_record_size, Some((run.producer, run.number)));
        Appender { run, batcher, appends: JoinSet::new(), appended_ms: 0, stored: Vec::new() }
    }

    /// Starts the appends of all batches that are ready.
    pub fn start(&mut self) {
        while let Some(ReadyBatch { lane, owner: stream, shard, batch }) = self.batcher.next_ready() {
            let first = self.batcher.first_in_flight(lane).unwrap_or_default();
            let log = self.run.records.clone();
            let claim = self.run.claim.clone();
            let progress = self.run.progress.clone();
            self.appends.spawn(async move {
                let Appended { lsn, time_ms, .. } =
                    append(&*log, &claim, &stream.name, shard, &batch).await?;
                progress.stored(&stream.name, u64::from(batch.records), batch.bytes.len() as u64);
                Ok((lane, Stored { first, shard, lsn, time_ms }))
            });
        }
    }

    /// Returns whether no append is in flight.
    pub fn is_idle(&self) -> bool {
        self.appends.is_empty()
    }

    /// Waits for the end of an append. Cancel safe. Never resolves if none is in flight.
    pub async fn work(&mut self) -> Result<(), Failure> {
        let Some(ended) = self.appends.join_next().await else { return std::future::pending().await };
        let (queue, stored) =
            ended.map_err(|error| Failure::passing(format!("a batch was not stored: {error}")))??;
        self.appended_ms = self.appended_ms.max(stored.time_ms);
        self.batcher.stored(queue);
        self.stored.push(stored);
        Ok(())
    }

    /// Waits until all records are durable.
    pub async fn flush(&mut self) -> Result<(), Failure> {
        self.start();
        while !self.is_idle() {
            self.work().await?;
            self.start();
        }
        Ok(())
    }

    /// Waits until the stream's later records get a later append time than all so far. Tables order shards by that
    /// time.
    pub async fn barrier(&mut self, stream: &Stream) -> Result<(), Failure> {
        if stream.shards.len() > 1 {
            self.flush().await?;
            // The store may use its own clock, so wait at least one whole millisecond even if this clock is ahead.
            let ahead_ms = self.appended_ms.saturating_sub(now_ms()).min(MAX_CLOCK_SKEW_MS);
            tokio::time::sleep(Duration::from_millis(ahead_ms + 2)).await;
        }
        Ok(())
    }
}

/// Appends a batch and returns once it is durable. Retries reuse the producer stamp, so the log stores the batch only
/// once.
///
/// # Errors
/// The batch was not stored, or the outcome is unknown.
pub(super) async fn append(
    log: &dyn LogStore,
    claim: &Claim,
    stream: &str,
    shard: ShardId,
    batch: &NewBatch,
) -> Result<Appended, Failure> {
    let mut tries = Retry::default();
    while claim.is_valid() {
        match log.append(shard, batch.clone()).await {
            Ok(appended) => return Ok(appended),
            // An earlier attempt has stored the batch, and this run has no later one in the shard.
            Err(StoreError::Stamp(StampError::TooOld { .. })) => {
                log.catch_up(&[shard]).await?;
                return Ok(Appended {
                    lsn: log.tail(shard)?,
                    records: batch.records,
                    time_ms: now_ms(),
                    repeat: true,
                });
            }
            Err(StoreError::Stamp(StampError::Fenced { .. })) => break,
            Err(StoreError::ShardNotFound(_)) => {
                return Err(Failure::passing(format!(
                    "the stream {stream:?} was deleted while the source wrote to it; the next run creates it anew"
                )));
            }
            Err(
                StoreError::Unreachable(_)
                | StoreError::DiskFull(_)
                | StoreError::Stamp(StampError::TableFull),
            ) if tries.again().await => {}
            Err(error) => {
                return Err(Failure::passing(format!(
                    "records cannot be appended to the stream {stream:?}: {error}"
                )));
            }
        }
    }
    Err(Failure::lost())
}
