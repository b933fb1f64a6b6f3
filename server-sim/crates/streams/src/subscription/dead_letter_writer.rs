//! Moves rejected records to the dead-letter stream in bulk, while the dispatcher continues to deliver.
//!
//! A record is settled after its dead letter is durable. A crash or a change of owner between the two appends it twice.

use super::dead_letter::{DeadLetters, Output, RejectedBatch};
use super::dispatch::MAX_REREAD_BYTES;
use super::live::LiveSubscription;
use futures::future::{OptionFuture, join_all};
use hstream_records::read_bytes;
use hstream_store::condition::Priority;
use hstream_store::{Lsn, ReadLimits, ShardId, StoreError, StoredBatch};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Minimum interval between two log lines that count dead letters.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between two warnings that dead letters cannot be written.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// A read covers up to this many batches for each further rejected batch of its shard.
const READ_PER_REJECTED: u64 = 16;

/// The result of one job.
#[derive(Debug, Default)]
struct Written {
    records: u64,
    /// Why other records stay rejected.
    failure: Option<String>,
}

impl LiveSubscription {
    /// Runs each [`Job::Reject`](super::state::Job::Reject) that the dispatcher sends.
    pub(super) async fn write_dead_letters(&self, mut jobs: mpsc::Receiver<Vec<RejectedBatch>>) {
        let subscription = &self.definition.id;
        let mut records = 0;
        let mut count_at = Instant::now();
        let mut warn_at = Instant::now();
        loop {
            let batches = tokio::select! {
                biased;
                () = tokio::time::sleep_until(count_at), if records > 0 => {
                    tracing::warn!(subscription, records, "records went to the dead-letter stream");
                    (records, count_at) = (0, Instant::now() + COUNT_INTERVAL);
                    continue;
                }
                batches = jobs.recv() => batches,
            };
            let (Some(batches), mut written) = (batches, Written::default()) else { return };
            let failure = self.write_batches(batches.into(), &mut written).await.err().or(written.failure);
            records += written.records;
            let now = Instant::now();
            match &failure {
                None => warn_at = now,
                Some(reason) if now >= warn_at => {
                    warn_at = now + WARNING_INTERVAL;
                    tracing::warn!(
                        subscription,
                        reason,
                        "cannot move records to the dead-letter stream; they stay unacknowledged, and the server retries"
                    );
                }
                Some(_) => {}
            }
            self.state().end_rejections(now);
            self.rejected.notify_waiters();
            self.wake.notify_one();
        }
    }

    /// Continues after the failure of one shard, so that it does not hold back the records of others.
    async fn write_batches(
        &self,
        mut unread: VecDeque<RejectedBatch>,
        written: &mut Written,
    ) -> Result<(), String> {
        let mut letters = DeadLetters::new(self.definition.id.clone(), self.dead_letter()?);
        let pool = self.state().memory_pool();
        let _memory = OptionFuture::from(pool.map(|pool| pool.reserve(2 * read_bytes()))).await;
        while let Some(&RejectedBatch { shard, lsn, .. }) = unread.front() {
            let mut read = self.read_rejected(shard, lsn, &mut unread).await.unwrap_or_else(|error| {
                written.failure = Some(error.to_string());
                unread.retain(|batch| batch.shard != shard);
                VecDeque::new()
            });
            let is_last = unread.is_empty();
            while !read.is_empty() || (is_last && !letters.is_empty()) {
                // Unpacking can decompress megabytes.
                let convert = tokio::task::spawn_blocking(move || {
                    while !letters.is_full()
                        && let Some((rejected, stored)) = read.pop_front()
                    {
                        letters.add(&rejected, &stored)?;
                    }
                    let outputs = if is_last || letters.is_full() { letters.take()? } else { Vec::new() };
                    Ok::<_, String>((letters, read, outputs))
                });
                let outputs;
                (letters, read, outputs) = convert.await.map_err(|error| error.to_string())??;
                // The next owner dead-letters whatever is still unacknowledged.
                if !self.owned() {
                    return Err("the subscription moves to another node".to_owned());
                }
                for appended in join_all(outputs.into_iter().map(|output| self.append_output(output))).await {
                    match appended {
                        Ok(records) => written.records += records,
                        Err(error) => written.failure = Some(error.to_string()),
                    }
                }
            }
        }
        Ok(())
    }

    /// Takes the first batch from `unread`, and those that the same read returns. Settles it if it is no longer stored.
    async fn read_rejected(
        &self,
        shard: ShardId,
        first: Lsn,
        unread: &mut VecDeque<RejectedBatch>,
    ) -> Result<VecDeque<(RejectedBatch, StoredBatch)>, StoreError> {
        let later = unread.partition_point(|batch| batch.shard == shard).saturating_sub(1);
        // A store may skip LSNs, so their distance is only an upper bound.
        let distance = unread.get(later).map_or(0, |last| last.lsn - first);
        let max_batches = 1 + distance.min(later as u64 * READ_PER_REJECTED) as usize;
        let stored = match self
            .read_again(shard, first, ReadLimits { max_batches, max_bytes: MAX_REREAD_BYTES })
            .await
        {
            Err(StoreError::ShardNotFound(_)) => Vec::new(),
            chunk => chunk?.batches,
        };
        if stored.first().is_none_or(|batch| batch.lsn != first) {
            let parts = unread.pop_front().into_iter().flat_map(|batch| batch.parts);
            let records = parts.map(|part| self.state().gone(shard, first, part.indexes)).sum();
            self.count_if_removed(shard, first, records);
        }
        let mut read = VecDeque::new();
        for batch in stored {
            if unread.front().is_some_and(|next| (next.shard, next.lsn) == (shard, batch.lsn)) {
                read.extend(unread.pop_front().map(|rejected| (rejected, batch)));
            }
        }
        Ok(read)
    }

    /// Appends a batch of dead letters, settles their originals and returns their number.
    async fn append_output(&self, Output { shard, batch, origins }: Output) -> Result<u64, StoreError> {
        // The originals hold all later records, so a full store must take their dead letters.
        self.log.append_if(shard, batch, Priority::Progress.into()).await?;
        let mut state = self.state();
        let records = origins.into_iter().map(|(shard, lsn, indexes)| state.gone(shard, lsn, indexes)).sum();
        self.stats.count_dead_letters(records);
        Ok(records)
    }
}
