//! The dispatcher task, which executes the jobs that [`State`](super::state::State) chooses, one at a time.

use super::ConsumerId;
use super::batch_cache::Selection;
use super::dead_letter::RejectedBatch;
use super::delivery::{self, Outgoing};
use super::key_order;
use super::live::LiveSubscription;
use super::part::{WHOLE_BATCH, count};
use super::shard::NewRecords;
use super::state::{Job, Redelivery};
use super::waiting_batches::WaitingBatches;
use crate::error::{Class, ServerError};
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use hstream_records::decoder::Unpacked;
use hstream_store::{GapKind, Lsn, ReadChunk, ReadLimits, ShardId, StoreError, StoredBatch, TailWatch};
use hstreamdb_proto::api::CompressionType;
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Interval between two checks of the clock and for trimmed records, while consumers are attached and records are
/// unsettled.
const TRIM_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Byte limit of one read of several batches that are in the ack window.
pub(super) const MAX_REREAD_BYTES: usize = 512 << 10;
/// Records are extracted on the blocking thread pool if their batch is compressed and larger than this.
const MAX_INLINE_BYTES: usize = 16 << 10;
/// The dispatcher runs several jobs of at most this many records before it yields.
const MAX_SMALL_JOB_RECORDS: u32 = 16;
const SMALL_JOBS_PER_TURN: usize = 64;

impl LiveSubscription {
    /// Delivers until the subscription ends.
    pub(super) async fn deliver(self: Arc<Self>) {
        let _end = EndOnDrop(&self);
        let (rejections, jobs) = mpsc::channel(1);
        tokio::select! {
            biased;
            () = self.stop.cancelled() => {}
            () = self.write_dead_letters(jobs) => {}
            error = self.dispatch(&rejections) => {
                tracing::error!(subscription = self.definition.id, %error, "delivery ended");
                self.end(error);
            }
        }
    }

    /// Delivers until a fatal error occurs.
    async fn dispatch(&self, rejections: &mpsc::Sender<Vec<RejectedBatch>>) -> ServerError {
        let mut tails = FuturesUnordered::new();
        let moved = |shard: ShardId, mut tail: TailWatch| async move {
            let open = tail.moved().await.is_ok();
            (shard, tail, open)
        };
        for &shard in self.definition.start.keys() {
            match self.log.watch_tail(shard) {
                Ok(mut tail) => {
                    self.state().tail(shard, tail.latest());
                    tails.push(moved(shard, tail));
                }
                Err(StoreError::ShardNotFound(_)) => self.lose_shard(shard),
                Err(error) => return error.into(),
            }
        }
        let note = |shard, mut tail: TailWatch, open: bool| {
            let last = tail.latest();
            self.state().tail(shard, last);
            if !open && matches!(self.log.tail(shard), Err(StoreError::ShardNotFound(_))) {
                self.lose_shard(shard);
            }
            open.then(|| moved(shard, tail))
        };
        let mut trims_due = Instant::now();
        let mut small_jobs = 0;
        // The batch that was admitted last. Its records are usually sent next.
        let mut admitted: Option<(ShardId, StoredBatch)> = None;
        let mut waiting = WaitingBatches::default();
        let mut losses_due = trims_due;
        loop {
            let now = Instant::now();
            if now >= trims_due {
                trims_due = now + TRIM_CHECK_INTERVAL;
                self.refresh();
                self.send_notices(&mut losses_due, now);
            }
            while let Some(Some((shard, tail, open))) = tails.next().now_or_never() {
                tails.extend(note(shard, tail, open));
            }
            let (job, must_save) = {
                let mut state = self.state();
                (state.next_job(now), state.must_save())
            };
            if must_save {
                self.dirty.notify_one();
            }
            let is_admitted =
                |shard, lsn| move |(of, batch): &(ShardId, StoredBatch)| (*of, batch.lsn) == (shard, lsn);
            let last_admitted = admitted.take();
            let is_small = match &job {
                Job::Keys { records, .. } => records.count() <= MAX_SMALL_JOB_RECORDS,
                Job::Redeliver(plan) => count(&plan.open) <= MAX_SMALL_JOB_RECORDS,
                _ => false,
            };
            let read = match job {
                Job::Read { shard, from, limits } => {
                    self.log.prefetch(&mut self.state().reads_from(shard), limits);
                    let chunk = self.log.read(shard, from, limits).await;
                    let has_gap = chunk.as_ref().is_ok_and(|chunk| chunk.gap.is_some());
                    let read = chunk.map(|chunk| self.state().arrived(shard, chunk, Instant::now()));
                    if has_gap {
                        self.report_removal(0);
                    }
                    // Skipped gaps move the checkpoint without any acknowledgement.
                    self.dirty.notify_one();
                    Some((shard, read))
                }
                Job::Part { shard, to, records, open, stored } => {
                    Some((shard, self.deliver_part(shard, to, records, open, stored).await))
                }
                Job::Redeliver(plan) => {
                    let stored =
                        last_admitted.filter(is_admitted(plan.shard, plan.lsn)).map(|(_, batch)| batch);
                    Some((plan.shard, self.redeliver(&plan, stored, &mut waiting).await))
                }
                Job::Reject(batches) => {
                    // The writer has ended its previous job, so this does not wait.
                    let _ = rejections.send(batches).await;
                    None
                }
                Job::Keys { shard, records, stored } => {
                    admitted = stored.clone().map(|batch| (shard, batch));
                    Some((shard, self.admit(shard, &records, stored).await))
                }
                Job::RestoreKeys { shard, batches } => {
                    Some((shard, self.restore_keys(shard, &batches).await))
                }
                Job::Yield => None,
                Job::Wait(until) => {
                    waiting = WaitingBatches::default();
                    drop(last_admitted);
                    // Without consumers, neither appends nor trims need to wake the dispatcher.
                    let (listened_to, is_settled, memory_event) = {
                        let state = self.state();
                        (state.has_consumers(), state.is_settled(), state.memory_event())
                    };
                    let until =
                        until.into_iter().chain((listened_to && !is_settled).then_some(trims_due)).min();
                    let timer = futures::future::OptionFuture::from(until.map(tokio::time::sleep_until));
                    tokio::select! {
                        () = self.wake.notified() => {}
                        Some((shard, tail, open)) = tails.next(), if listened_to => {
                            tails.extend(note(shard, tail, open));
                        }
                        Some(()) = timer => {}
                        () = poll_fn(|context| self.state().poll_turn(context)) => {}
                        () = memory_event => {}
                    }
                    None
                }
            };
            if let Some((shard, Err(error))) = read {
                self.state().failed(shard, Instant::now());
                if let Some(error) = self.read_failed(shard, error) {
                    return error;
                }
            }
            // Cached reads never suspend, so yield to other tasks. The messages of small jobs share a write.
            small_jobs = if is_small { (small_jobs + 1) % SMALL_JOBS_PER_TURN } else { 0 };
            if small_jobs == 0 {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Reads from a batch that this node or an earlier owner has read before.
    pub(super) async fn read_again(
        &self,
        shard: ShardId,
        lsn: Lsn,
        limits: ReadLimits,
    ) -> Result<ReadChunk, StoreError> {
        let chunk = self.log.read(shard, lsn, limits).await?;
        if chunk.gap.is_some() || !chunk.batches.is_empty() {
            return Ok(chunk);
        }
        // A restored window can be ahead of the tail that this node knows. Its records are not gone.
        self.log.catch_up(&[shard]).await?;
        self.log.read(shard, lsn, limits).await
    }

    /// Reads one batch. Returns `None` if it is gone, in which case it counts as acknowledged.
    async fn read_one(&self, shard: ShardId, lsn: Lsn) -> Result<Option<StoredBatch>, StoreError> {
        let limits = ReadLimits { max_batches: 1, max_bytes: 0 };
        let chunk = self.read_again(shard, lsn, limits).await?;
        let found = chunk.batches.into_iter().next().filter(|batch| batch.lsn == lsn);
        if found.is_none() && chunk.gap.is_some_and(|gap| gap.kind == GapKind::DataLoss) {
            tracing::error!(
                subscription = self.definition.id,
                shard,
                lsn,
                "a batch waiting to be delivered is lost; it counts as acknowledged"
            );
        }
        Ok(found)
    }

    /// Builds a message from some records of a batch.
    async fn cut(
        &self,
        shard: ShardId,
        lsn: Lsn,
        open: Vec<Range<u32>>,
        stored: Option<StoredBatch>,
    ) -> Result<Cut, StoreError> {
        let incarnation = self.incarnation();
        if let Some(stored) = stored.as_ref().filter(|stored| open.iter().eq([&(0..stored.records)])) {
            self.batch_cache.forget(shard, lsn);
            return Ok(Cut::whole(shard, stored).logged(&self.definition.id, shard, lsn));
        }
        let kept = match self.batch_cache.select(incarnation, shard, lsn, &open) {
            // It may have been trimmed since.
            Some(kept) if self.log.trim_point(shard)? <= lsn => Some(kept),
            _ => None,
        };
        let stored = match (&kept, stored) {
            (Some(_), _) => None,
            (None, Some(stored)) => Some(stored),
            (None, None) => match self.read_one(shard, lsn).await? {
                Some(stored) => Some(stored),
                None => return Ok(Cut::Gone),
            },
        };
        let unpacked = self.batch_cache.clone();
        let is_cheap = match (&kept, &stored) {
            (Some(Selection { batch, .. }), _) => {
                batch.kind() == CompressionType::None || batch.bytes() <= MAX_INLINE_BYTES
            }
            (None, stored) => stored.as_ref().is_none_or(|stored| open.iter().eq([&(0..stored.records)])),
        };
        let needed =
            if kept.is_none() && !is_cheap { self.state().remainder(shard, lsn) } else { Vec::new() };
        let extract = move || {
            let Selection { batch, positions } = match (kept, stored) {
                (Some(kept), _) => kept,
                (None, Some(stored)) if open.iter().eq([&(0..stored.records)]) => {
                    return Cut::whole(shard, &stored);
                }
                (None, Some(stored)) => match Unpacked::open(&stored) {
                    Ok(batch) => {
                        let batch = Arc::new(batch);
                        unpacked.keep_remainder(incarnation, shard, lsn, &batch, &needed);
                        Selection { batch, positions: open.clone() }
                    }
                    Err(reason) => {
                        tracing::warn!(shard, lsn, reason, "cannot unpack a batch; delivering it whole");
                        return Cut::whole(shard, &stored);
                    }
                },
                (None, None) => return Cut::Gone,
            };
            delivery::part(shard, lsn, &batch, &positions, &open).map_or_else(Cut::Never, Cut::Part)
        };
        // Unpacking can decompress megabytes.
        let cut = match is_cheap {
            true => extract(),
            false => tokio::task::spawn_blocking(extract)
                .await
                .map_err(|error| StoreError::Io(error.to_string()))?,
        };
        Ok(cut.logged(&self.definition.id, shard, lsn))
    }

    /// Sends new records from a batch that does not fit in the window whole.
    async fn deliver_part(
        &self,
        shard: ShardId,
        to: ConsumerId,
        records: NewRecords,
        open: Vec<Range<u32>>,
        stored: Option<StoredBatch>,
    ) -> Result<(), StoreError> {
        let lsn = records.lsn;
        match self.cut(shard, lsn, open, stored).await? {
            Cut::Part(outgoing) => self.state().cut_out(shard, to, &records, outgoing, Instant::now()),
            Cut::Whole(outgoing, count) => {
                let all = NewRecords { lsn, indexes: 0..count };
                self.state().cut_out(shard, to, &all, outgoing, Instant::now());
            }
            Cut::Gone | Cut::Never(_) => self.pass_over(shard, lsn),
        }
        let is_delivered = !self.state().is_in_parts(shard);
        if is_delivered
            && let Some(batch) = self.batch_cache.forget(shard, lsn)
            && self.state().has_delayed_records(shard, lsn)
        {
            let needed = self.state().remainder(shard, lsn);
            let cache = self.batch_cache.clone();
            let incarnation = self.incarnation();
            let _ = tokio::task::spawn_blocking(move || {
                cache.keep_remainder(incarnation, shard, lsn, &batch, &needed)
            })
            .await;
        }
        Ok(())
    }

    /// Adds new records to the window in the order of their keys.
    async fn admit(
        &self,
        shard: ShardId,
        records: &NewRecords,
        stored: Option<StoredBatch>,
    ) -> Result<(), StoreError> {
        let lsn = records.lsn;
        let mut batch = self.batch_cache.get(shard, lsn);
        if batch.is_none() {
            let stored = if stored.is_some() { stored } else { self.read_one(shard, lsn).await? };
            let Some(stored) = stored else {
                self.pass_over(shard, lsn);
                return Ok(());
            };
            batch = Unpacked::open_aside(stored).await.ok().map(Arc::new);
            // A batch of one record is delivered as stored.
            if let Some(batch) = batch.clone().filter(|batch| batch.records().len() > 1) {
                self.batch_cache.keep(shard, lsn, batch);
            }
        }
        match batch.and_then(|batch| key_order::keys(&batch, &records.indexes)) {
            Some(keys) => self.state().admit(shard, records, &keys),
            None => self.state().admit_whole(shard, lsn),
        }
        Ok(())
    }

    /// Reads the keys of restored records, in the first of `batches` and in those that follow it closely.
    async fn restore_keys(&self, shard: ShardId, batches: &[Lsn]) -> Result<(), StoreError> {
        let Some(&first) = batches.first() else { return Ok(()) };
        let limits = ReadLimits { max_batches: batches.len(), max_bytes: MAX_REREAD_BYTES };
        let chunk = self.read_again(shard, first, limits).await?;
        if chunk.batches.first().is_none_or(|batch| batch.lsn != first) {
            let records = self.state().keys_gone(shard, first);
            self.count_if_removed(shard, first, records);
        }
        for batch in chunk.batches.into_iter().filter(|batch| batches.binary_search(&batch.lsn).is_ok()) {
            let lsn = batch.lsn;
            let indexes = 0..batch.records;
            let keys =
                Unpacked::open_aside(batch).await.ok().and_then(|batch| key_order::keys(&batch, &indexes));
            self.state().restore_keys(shard, lsn, &keys.unwrap_or_default());
        }
        Ok(())
    }

    /// Returns the batch of a redelivery if it was read ahead, or if it is worth reading with the next ones.
    async fn read_waiting(
        &self,
        plan: &Redelivery,
        waiting: &mut WaitingBatches,
    ) -> Result<Option<StoredBatch>, StoreError> {
        let shard = plan.shard;
        let lsn = plan.lsn;
        if let Some(batch) = waiting.take(shard, lsn) {
            return Ok((self.log.trim_point(shard)? <= lsn).then_some(batch));
        }
        if !waiting.has_room()
            || self.batch_cache.select(self.incarnation(), shard, lsn, &plan.open).is_some()
        {
            return Ok(None);
        }
        let due = self.state().batches_due_with(plan);
        let Some(&last) = due.last().filter(|last| **last > lsn) else { return Ok(None) };
        let limits = ReadLimits { max_batches: (last - lsn) as usize + 1, max_bytes: MAX_REREAD_BYTES };
        let batches = self.read_again(shard, lsn, limits).await?.batches.into_iter();
        batches
            .filter(|batch| due.binary_search(&batch.lsn).is_ok())
            .for_each(|batch| waiting.keep(shard, batch));
        Ok(waiting.take(shard, lsn))
    }

    async fn redeliver(
        &self,
        plan: &Redelivery,
        stored: Option<StoredBatch>,
        waiting: &mut WaitingBatches,
    ) -> Result<(), StoreError> {
        let stored = if stored.is_some() { stored } else { self.read_waiting(plan, waiting).await? };
        match self.cut(plan.shard, plan.lsn, plan.open.clone(), stored).await? {
            Cut::Part(outgoing) | Cut::Whole(outgoing, _) => {
                self.state().again(plan, outgoing, Instant::now())
            }
            Cut::Gone | Cut::Never(_) => self.gone(plan.shard, plan.lsn),
        }
        Ok(())
    }

    fn pass_over(&self, shard: ShardId, lsn: Lsn) {
        let records = self.state().pass_over(shard, lsn);
        self.count_if_removed(shard, lsn, records.into());
    }

    /// Settles the records of a batch that can no longer be delivered.
    fn gone(&self, shard: ShardId, lsn: Lsn) {
        let records = self.state().gone(shard, lsn, WHOLE_BATCH);
        self.count_if_removed(shard, lsn, records);
    }

    /// Counts records that the subscription has given up, if retention or a trim has removed their batch.
    pub(super) fn count_if_removed(&self, shard: ShardId, lsn: Lsn, records: u64) {
        if self.log.trim_point(shard).is_ok_and(|first| first > lsn) {
            self.report_removal(records);
        }
    }

    /// Handles a failed read. The shard is retried later. Returns an error only if the store is closed.
    fn read_failed(&self, shard: ShardId, error: StoreError) -> Option<ServerError> {
        match error {
            StoreError::Closed => Some(error.into()),
            StoreError::ShardNotFound(_) => {
                self.lose_shard(shard);
                None
            }
            error => {
                tracing::warn!(subscription = self.definition.id, shard, %error, "read failed, trying again");
                None
            }
        }
    }

    fn lose_shard(&self, shard: ShardId) {
        tracing::info!(subscription = self.definition.id, shard, "the shard is gone");
        self.state().remove_shard(shard);
    }
}

/// The result of extracting records from a batch.
enum Cut {
    Part(Outgoing),
    /// The whole batch and its record count, because all records were requested or it cannot be unpacked.
    Whole(Outgoing, u32),
    /// The batch is no longer stored.
    Gone,
    /// It can never be delivered, for this reason.
    Never(String),
}

impl Cut {
    fn whole(shard: ShardId, batch: &StoredBatch) -> Self {
        delivery::whole(shard, batch).map_or_else(Cut::Never, |outgoing| Cut::Whole(outgoing, batch.records))
    }

    fn logged(self, subscription: &str, shard: ShardId, lsn: Lsn) -> Self {
        if let Cut::Never(reason) = &self {
            tracing::error!(
                subscription,
                shard,
                lsn,
                reason,
                "a batch cannot be delivered; it counts as acknowledged"
            );
        }
        self
    }
}

/// Ends the consumers' calls when the dispatcher exits or panics.
struct EndOnDrop<'a>(&'a LiveSubscription);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end(ServerError::new(Class::SubscriptionInvalidError, self.0.definition.id.clone()));
    }
}
