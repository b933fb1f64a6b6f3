//! Contract tests that every [`LogStore`](super::LogStore) implementation must pass.
//!
//! An engine's tests invoke [`contract!`] with a function that opens an empty log with a controllable clock.
//! The macro generates one test per guarantee.

#![allow(missing_docs, reason = "each test's name states the guarantee")]

mod appends;
mod clocks;
mod conditions;
mod reads;
mod shards;
mod stamps;

pub use {appends::*, clocks::*, conditions::*, reads::*, shards::*, stamps::*};

use super::{
    Appended, FIRST_LSN, Gap, Lag, LogStore, Lsn, NewBatch, ProducerStamp, ReadLimits, Result, ShardId,
    ShardSpec, StoreError, StoredBatch,
};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The deadline of the test kit, which a library cannot depend on. It only detects a hang.
const HANG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);

/// An empty log under test, and the clock that supplies its append times.
#[derive(Debug)]
pub struct Subject {
    pub log: Arc<dyn LogStore>,
    pub clock: Arc<AtomicU64>,
    /// Resources that must live as long as the log.
    pub _keep: Box<dyn std::any::Any + Send + Sync>,
}

impl Subject {
    fn at(&self, ms: u64) {
        self.clock.store(ms, Ordering::Relaxed);
    }
}

/// Generates the contract tests for an engine.
#[macro_export]
macro_rules! contract {
    ($open:path) => {
        $crate::contract!(@ $open:
            a_key_after_the_checked_position_is_a_conflict
            one_of_concurrent_batches_with_a_key_is_stored
            a_repeated_stamp_takes_precedence_over_the_keys
            skipped_sequences_need_no_batch_and_stay_closed
            batches_are_read_back_unchanged_and_in_order
            lsns_have_nineteen_digits_and_grow
            append_times_never_step_back
            futures_that_are_polled_first_are_stored_first
            dropping_an_append_future_does_not_cancel_the_append
            many_appends_at_once_are_all_stored_once
            large_batches_are_stored
            reads_respect_their_limits
            a_read_can_begin_and_end_anywhere
            an_empty_shard_has_a_tail_below_the_first_lsn
            tail_watch_reports_each_append
            trim_removes_a_prefix_and_never_moves_back
            fully_trimmed_shard_continues_after_its_tail
            trimmed_batches_are_reported_as_a_leading_gap
            find_time_returns_the_first_batch_at_or_after_the_time
            lag_counts_the_records_after_a_position
            fast_clock_does_not_affect_the_times_of_later_batches
            slow_clock_does_not_make_earlier_batches_look_older
            shards_are_created_all_or_none
            deleting_a_shard_ends_its_watches_and_fails_later_calls
            shards_do_not_disturb_each_other
            a_shorter_retention_removes_stored_batches_and_a_stale_change_is_ignored
            duplicate_append_returns_the_original_ids
            repeats_that_arrive_together_are_stored_once
            out_of_sequence_stamps_are_refused
            a_higher_epoch_fences_lower_ones
            stamps_outlive_their_batches
            a_named_producer_keeps_its_last_sequence_number
            a_position_after_a_fence_includes_the_batches_in_flight
            fence_refuses_lower_epochs_and_is_invisible_to_readers
        );
    };
    (@ $open:path: $($promise:ident)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $promise() {
                $crate::contract::$promise($open().await).await;
            }
        )*
    };
}
/// Limits large enough for any test to read everything at once.
pub const ALL: ReadLimits = ReadLimits { max_batches: 1000, max_bytes: 64 << 20 };

pub fn spec(shard: ShardId) -> ShardSpec {
    ShardSpec { shard, retention_secs: 0, replicas: 1 }
}

pub fn batch(text: impl Into<Vec<u8>>) -> NewBatch {
    NewBatch { bytes: Bytes::from(text.into()), records: 1, producer: None }
}

pub fn stamped(text: impl Into<Vec<u8>>, id: u128, epoch: u32, sequence: u64) -> NewBatch {
    NewBatch { producer: Some(ProducerStamp { id, epoch, sequence }), records: 2, ..batch(text) }
}

/// Reads all gaps and batches of a shard.
pub async fn read_all(log: &dyn LogStore, shard: ShardId) -> (Vec<Gap>, Vec<StoredBatch>) {
    read_from(log, shard, FIRST_LSN, ALL).await
}

pub async fn read_from(
    log: &dyn LogStore,
    shard: ShardId,
    from: Lsn,
    limits: ReadLimits,
) -> (Vec<Gap>, Vec<StoredBatch>) {
    let (mut gaps, mut batches, mut from) = (Vec::new(), Vec::new(), from);
    loop {
        let chunk = log.read(shard, from, limits).await.expect("reads");
        if chunk.next == from {
            return (gaps, batches);
        }
        assert!(chunk.next > from, "a read goes forward: {} after {from}", chunk.next);
        from = chunk.next;
        gaps.extend(chunk.gap);
        batches.extend(chunk.batches);
    }
}

pub fn texts(batches: &[StoredBatch]) -> Vec<String> {
    batches.iter().map(|batch| String::from_utf8_lossy(&batch.bytes).into_owned()).collect()
}

async fn with_shard(subject: &Subject) -> Arc<dyn LogStore> {
    subject.log.create_shards(&[spec(1)]).await.expect("creates");
    Arc::clone(&subject.log)
}

/// Appends the texts sequentially.
async fn append_all(log: &Arc<dyn LogStore>, texts: impl IntoIterator<Item = &'static str>) -> Vec<Appended> {
    let mut appended = Vec::new();
    for text in texts {
        appended.push(log.append(1, batch(text)).await.expect("appends"));
    }
    appended
}

fn not_found<T: std::fmt::Debug>(outcome: Result<T>) {
    assert!(matches!(outcome, Err(StoreError::ShardNotFound(1))), "{outcome:?}");
}
