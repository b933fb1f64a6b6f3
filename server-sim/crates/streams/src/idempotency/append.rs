//! Appends batches that have idempotency keys or delivery times.

use super::keyed_batch::KeyedBatch;
use super::memory::StreamShare;
use super::registry::{ShardKeys, SharedKeys};
use crate::error::{Class, Result, ServerError};
use crate::stream::{Stream, Streams};
use futures::FutureExt as _;
use hstream_store::condition::{AppendCondition, KeyCondition};
use hstream_store::{Appended, LogStore, Lsn, NewBatch, ShardId, StoreError};
use hstreamdb_proto::annotations::{BatchAnnotations, DuplicateRecord, MAX_KEYED_RECORDS, NO_KEY};
use prost::Message as _;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::MutexGuard;
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum time for loading a shard's keys, and for waiting for other batches with the same keys.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts while such a batch is pending. If it fails, the tail does not move.
const CONFLICT_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time by which indexing a stored batch delays its acknowledgement.
const INDEX_TIMEOUT: Duration = Duration::from_millis(100);

/// The outcome of appending a batch with annotations.
#[derive(Debug, Clone, PartialEq)]
pub enum AnnotatedAppend {
    /// The whole batch is durable.
    Stored(Appended),
    /// Nothing was stored, because these records are duplicates.
    Duplicates(Vec<DuplicateRecord>),
    /// Nothing was stored, because of the records at these positions. Without any, the error concerns the whole batch.
    Refused(ServerError, Vec<u32>),
}

/// The result of looking up a batch's keys in the index.
enum Lookup {
    New,
    Duplicates(Vec<DuplicateRecord>),
    NoMemory,
}

impl Streams {
    /// Appends a batch whose bytes may include annotations to `log`, which is this catalog's log or a layer over it.
    ///
    /// # Errors
    /// Fails if the annotations are malformed or a node does not support them, and with any store error.
    pub async fn append_annotated(
        &self,
        log: &dyn LogStore,
        shard: ShardId,
        batch: NewBatch,
        skipped_sequences: u32,
    ) -> Result<AnnotatedAppend> {
        let annotations = annotations_of(&batch)?;
        let stream = self.live_stream_of(shard)?;
        if !annotations.due_ms.is_empty()
            && let Err(refusal) = self.accept_schedule(&stream, &annotations.due_ms).await
        {
            let refused = AnnotatedAppend::Refused(refusal.error, refusal.records);
            return Ok(find_repeat(log, shard, batch).await?.map_or(refused, AnnotatedAppend::Stored));
        }
        let Some(keys) = KeyedBatch::new(&annotations) else {
            let condition = AppendCondition { skipped_sequences, ..AppendCondition::default() };
            return Ok(AnnotatedAppend::Stored(log.append_if(shard, batch, condition).await?));
        };
        KeyedAppend { streams: self, stream: &stream, log, shard, batch, skipped_sequences, keys }.run().await
    }
}

/// One append of a batch with keys.
struct KeyedAppend<'a> {
    streams: &'a Streams,
    stream: &'a Stream,
    log: &'a dyn LogStore,
    shard: ShardId,
    batch: NewBatch,
    skipped_sequences: u32,
    keys: KeyedBatch,
}

impl KeyedAppend<'_> {
    async fn run(self) -> Result<AnnotatedAppend> {
        let shared = self.streams.keys.of(self.stream.id, self.shard);
        let fingerprints = self.keys.fingerprints();
        let deadline = Instant::now() + CHECK_TIMEOUT;
        let mut has_conflicted = false;
        while Instant::now() < deadline
            && let Ok(found) = timeout_at(deadline, self.look_up(&shared, has_conflicted)).await
        {
            let (known, lookup) = found?;
            if !matches!(lookup, Lookup::New) {
                let share = known.index.share.clone();
                drop(known);
                return self.decline(lookup, &share).await;
            }
            let checked = known.through();
            let keys = KeyCondition::UnusedAfter(checked, fingerprints.clone());
            let condition = AppendCondition {
                skipped_sequences: self.skipped_sequences,
                keys,
                ..AppendCondition::default()
            };
            let mut append = self.log.append_if(self.shard, self.batch.clone(), condition);
            // The first poll fixes the batch's place in the shard.
            let early = (&mut append).now_or_never();
            drop(known);
            let outcome = match early {
                Some(outcome) => outcome,
                None => append.await,
            };
            if !matches!(outcome, Err(StoreError::Conflict { .. })) {
                return Ok(self.index(&shared, outcome?).await);
            }
            has_conflicted = true;
            let mut tail = self.log.watch_tail(self.shard)?;
            if tail.latest() <= checked {
                let _ = timeout(CONFLICT_INTERVAL, tail.moved()).await;
            }
        }
        let text = format!(
            "the idempotency keys of stream {} could not be checked in time; try again",
            self.stream.name
        );
        Err(ServerError::new(Class::ResourceExhausted, text))
    }

    /// Looks up the keys. The index catches up only if it must, because the store checks the latest batches.
    async fn look_up<'k>(
        &self,
        shared: &'k SharedKeys,
        must_catch_up: bool,
    ) -> Result<(MutexGuard<'k, ShardKeys>, Lookup)> {
        let mut known = unconstrained(shared.lock()).await;
        known.last_used = Instant::now();
        known.index.expire(self.streams.window_start_ms(self.shard)?);
        let look_up = |known: &ShardKeys, is_usable: bool| match self
            .keys
            .duplicates(|digest| known.index.find(digest))
        {
            duplicates if !duplicates.is_empty() => Lookup::Duplicates(duplicates),
            _ if is_usable && known.index.share.admits_new(self.keys.memory_bytes()) => Lookup::New,
            _ => Lookup::NoMemory,
        };
        if !must_catch_up && known.through() > 0 && matches!(look_up(&known, true), Lookup::New) {
            return Ok((known, Lookup::New));
        }
        let is_complete = known.catch_up(self.streams, Lsn::MAX).await?;
        let lookup = look_up(&known, is_complete);
        Ok((known, lookup))
    }

    /// Indexes the stored batch. If that fails, the next catch-up reads it.
    async fn index(mut self, shared: &SharedKeys, appended: Appended) -> AnnotatedAppend {
        // A repeat may refer to an earlier form of the batch, which had more records.
        if !appended.repeat {
            (self.keys.lsn, self.keys.time_ms) = (appended.lsn, appended.time_ms);
            let added = async { shared.lock().await.add_stored(self.streams, self.keys).await };
            let _ = timeout(INDEX_TIMEOUT, added).await;
        }
        AnnotatedAppend::Stored(appended)
    }

    async fn decline(self, lookup: Lookup, share: &StreamShare) -> Result<AnnotatedAppend> {
        if let Some(appended) = find_repeat(self.log, self.shard, self.batch).await? {
            return Ok(AnnotatedAppend::Stored(appended));
        }
        if let Lookup::Duplicates(duplicates) = lookup {
            share.duplicates.fetch_add(duplicates.len() as u64, Relaxed);
            return Ok(AnnotatedAppend::Duplicates(duplicates));
        }
        share.refusals.fetch_add(1, Relaxed);
        let text = format!(
            "the idempotency keys of stream {} have filled their {} KiB on this node; wait until some expire, shorten \
             the idempotency window of {} s, or raise the node's memory limit",
            self.stream.name,
            share.usage().limit_bytes >> 10,
            self.streams.idempotency_window_secs(self.stream),
        );
        if let Some(times) = self.streams.keys.refusal_warnings.due() {
            tracing::warn!("an append was refused{times}: {text}");
        }
        Err(ServerError::new(Class::IdempotencyKeysFull, text))
    }
}

/// Returns the position of a batch if an earlier attempt has stored it. Such a batch must not be declined.
async fn find_repeat(log: &dyn LogStore, shard: ShardId, batch: NewBatch) -> Result<Option<Appended>> {
    if batch.producer.is_none() {
        return Ok(None);
    }
    match log.append_if(shard, batch, AppendCondition::ONLY_REPEAT).await {
        Err(StoreError::Conflict { .. }) => Ok(None),
        outcome => Ok(Some(outcome?)),
    }
}

fn annotations_of(batch: &NewBatch) -> Result<BatchAnnotations> {
    let malformed = |reason: String| {
        ServerError::new(
            Class::InvalidRequest,
            format!("the annotations of the batch are malformed: {reason}"),
        )
    };
    let annotations =
        BatchAnnotations::decode(batch.bytes.clone()).map_err(|error| malformed(error.to_string()))?;
    let records = batch.records as usize;
    let bytes = annotations.key_digests.len();
    let times = annotations.due_ms.len();
    if bytes > 0 && records > MAX_KEYED_RECORDS {
        return Err(malformed(format!(
            "a batch with idempotency keys can have at most {MAX_KEYED_RECORDS} records"
        )));
    }
    if (bytes > 0 && bytes != records * NO_KEY.len()) || (times > 0 && times != records) {
        return Err(malformed(format!("{records} records have {bytes} bytes of digests and {times} times")));
    }
    Ok(annotations)
}
