//! Retries one batch until it is stored, rejected or timed out.

use super::{
    batch_progress::BatchProgress,
    failure_class::{FailureClass, classify},
    lookup::{Fetched, ShardLookup},
    transport::{Answer, AppendAck, Attempt, SequenceStamp, Transport},
};
use crate::{
    error::{Error, ErrorKind, Result},
    retry::{ExactBackoff, RetryPolicy},
    spelling::typed,
};
use hstreamdb_proto::{api::AppendRequest, metadata::producer_error};
use std::{
    future::pending,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout_at},
};

/// Maximum delay before resending a batch that arrived ahead of its predecessor.
const MAX_GAP_DELAY: Duration = Duration::from_millis(250);
/// Initial delay before resending such a batch.
const MIN_GAP_DELAY: Duration = Duration::from_millis(4);

/// The final outcome of a batch.
#[derive(Debug)]
pub(super) enum Delivered {
    /// The batch is stored.
    Stored(AppendAck),
    /// The server has found all remaining records to be duplicates. The next batch skips the stamp.
    Duplicates,
    /// All records were withdrawn or refused, so the stamp stays unused.
    Exhausted,
    /// The server has expired the producer or lost its earlier batches, and stored nothing. The batch can be resent
    /// under a new epoch.
    Forgotten(Error),
    /// The shard no longer exists, as confirmed by a shard lookup.
    ShardGone(Error, Gone),
    /// The batch was rejected, or ran out of attempts or time.
    Failed(Error),
}

impl Delivered {
    /// Whether the following batches can be stored under the same epoch.
    pub fn is_success(&self) -> bool {
        matches!(self, Delivered::Stored(_) | Delivered::Duplicates)
    }
}

/// The reason why a shard no longer exists.
#[derive(Debug)]
pub(super) enum Gone {
    /// The stream was recreated and has these shards.
    Shards(Fetched),
    /// The stream does not exist.
    Stream(Error),
}

/// The progress of a pipeline, as its deliveries see it.
#[derive(Debug, Default)]
pub(super) struct Settled {
    /// Number of settled batches.
    pub batches: u64,
    /// The latest run of this epoch's sequence numbers whose batches held only duplicates.
    pub skipped: Range<u64>,
}

impl Settled {
    /// Counts a settled batch. `skipped` is its sequence number if it held only duplicates.
    pub fn add(&mut self, skipped: Option<u64>) {
        self.batches += 1;
        if let Some(sequence) = skipped {
            let start = if self.skipped.end == sequence { self.skipped.start } else { sequence };
            self.skipped = start..sequence + 1;
        }
    }

    fn skipped_before(&self, stamp: Option<SequenceStamp>) -> u32 {
        let follows = stamp.is_some_and(|stamp| stamp.sequence == self.skipped.end);
        if follows { u32::try_from(self.skipped.end - self.skipped.start).unwrap_or(u32::MAX) } else { 0 }
    }
}

/// The result of one call that did not fail.
enum Step {
    Done(Delivered),
    /// The batch or its stamp has changed, and is sent again at once.
    Again,
}

/// A batch to deliver.
pub(super) struct Delivery {
    pub transport: Arc<dyn Transport>,
    pub lookup: Arc<ShardLookup>,
    pub stream: String,
    pub shard_id: u64,
    /// `None` if the server does not support sequence stamps.
    pub stamp: Option<SequenceStamp>,
    /// Whether to retry an unstamped batch that may already be stored.
    pub allow_duplicates: bool,
    pub retry: RetryPolicy,
    /// Maximum number of attempts. With `None`, only the deadline limits retries of transient failures.
    pub max_tries: Option<u32>,
    pub deadline: Instant,
    /// The latest deadline of the batch's callers, if they all have one.
    pub callers_end: Option<Instant>,
    /// When the batch was opened.
    pub since: Instant,
    /// The pipeline reads it when it abandons the batch.
    pub batch_progress: Arc<BatchProgress>,
    pub progress: watch::Receiver<Settled>,
    /// Whether an earlier batch that is in flight may turn out to hold only duplicates.
    pub follows_annotated: bool,
    /// The number of settled batches once all earlier ones are settled.
    pub progress_when_next: u64,
    /// Cleared when a node that ignores stamps responds. A retry could then store the batch twice.
    pub honoured: Arc<AtomicBool>,
}

impl Delivery {
    /// Retries until the outcome is final or the deadline passes. `withdrawals` is notified after each withdrawal.
    pub async fn run(mut self, withdrawals: &Notify) -> Delivered {
        self.deadline = self.callers_end.map_or(self.deadline, |end| end.min(self.deadline));
        let mut tries = 0;
        let batch_progress = self.batch_progress.clone();
        let delivered = tokio::select! {
            biased;
            delivered = self.attempt(&mut tries) => delivered,
            () = batch_progress.withdrawn(withdrawals) => Delivered::Exhausted,
        };
        // A batch that has run out of time before its first attempt must not hold its part of the link.
        drop(self.batch_progress.take_permit());
        tracing::Span::current().record("tries", tries);
        delivered
    }

    async fn attempt(&mut self, tries: &mut u32) -> Delivered {
        let mut missing = 0u32;
        let mut broken = 0u32;
        let mut gaps = 0u32;
        let mut gap_backoff = ExactBackoff::doubling(MIN_GAP_DELAY, MAX_GAP_DELAY);
        let mut delays = self.retry.unlimited().backoff(rand::random::<f64>);
        loop {
            if self.batch_progress.outgoing.lock().is_exhausted() {
                return Delivered::Exhausted;
            }
            if Instant::now() >= self.deadline {
                return Delivered::Failed(self.out_of_time(*tries));
            }
            *tries = tries.saturating_add(1);
            if *tries > 1 {
                self.transport.metrics().append_retries.add(1);
            }
            let unclear_before = self.batch_progress.is_unclear();
            let has_more = self.max_tries.is_none_or(|most| tries.saturating_sub(gaps) < most);
            let repeatable = has_more && (self.is_safe() || self.allow_duplicates);
            // Check before sending: earlier batches may settle while the response is in flight.
            let is_next = self.progress.borrow().batches >= self.progress_when_next;
            let error = match timeout_at(self.deadline, self.send(repeatable)).await {
                Ok(Ok(Step::Done(delivered))) => return delivered,
                Ok(Ok(Step::Again)) => {
                    *tries -= 1;
                    continue;
                }
                Ok(Err(error)) => error,
                Err(_) => return Delivered::Failed(self.out_of_time(*tries)),
            };
            tracing::debug!(%error, "an attempt to append failed");
            self.batch_progress.failed(&error);
            let class = match classify(&error) {
                // The server also reports the producer as unknown while its first batch is in flight.
                FailureClass::Forgotten if !is_next => FailureClass::Gap,
                class => class,
            };
            let unclear = match class {
                FailureClass::Broken => error.may_have_been_applied(),
                class => matches!(class, FailureClass::Unclear | FailureClass::Lost),
            };
            if !unclear && !unclear_before {
                self.batch_progress.mark_not_stored();
            }
            let so_far = *tries;
            let since = self.since;
            let error_kind = error.kind();
            let final_error = |error: Error| error.with_tries(so_far, since.elapsed());
            match class {
                FailureClass::Refused | FailureClass::Lost => return Delivered::Failed(final_error(error)),
                FailureClass::Forgotten if unclear_before => return Delivered::Failed(final_error(error)),
                FailureClass::Forgotten => return Delivered::Forgotten(final_error(error)),
                // The server has acknowledged the previous batch. It lacks that one now, so it cannot have this one.
                FailureClass::Gap if is_next && self.is_safe() => {
                    return Delivered::Forgotten(final_error(self.store_went_back(error)));
                }
                FailureClass::Gap => {
                    // Resend when the previous batch settles. The delay covers a server restart.
                    let delay = gap_backoff.next_delay();
                    gaps += 1;
                    // The server responded, so reset the back-off.
                    delays = self.retry.unlimited().backoff(rand::random::<f64>);
                    tokio::select! {
                        changed = self.progress.changed() => {
                            if changed.is_err() {
                                sleep(delay).await;
                            }
                        }
                        () = sleep(delay) => {}
                    }
                    continue;
                }
                FailureClass::ShardMissing => {
                    // A node that does not know the shard yet returns the same error, so confirm it.
                    if let Some(gone) = self.confirm_shard_gone().await {
                        return Delivered::ShardGone(final_error(error), gone);
                    }
                    missing += 1;
                    if missing >= self.retry.max_attempts {
                        return Delivered::Failed(final_error(error));
                    }
                }
                FailureClass::Broken => {
                    broken += 1;
                    if broken >= self.retry.max_attempts {
                        return Delivered::Failed(final_error(error));
                    }
                }
                FailureClass::NotStored | FailureClass::Unclear => {}
            }
            if self.max_tries.is_some_and(|most| tries.saturating_sub(gaps) >= most) {
                return Delivered::Failed(final_error(error));
            }
            if unclear && !self.is_safe() && !self.allow_duplicates {
                return Delivered::Failed(final_error(error));
            }
            // The first failure concerns one node only, so try the next node immediately. Back off from an
            // overloaded node.
            let at_once = *tries == 1
                && matches!(class, FailureClass::NotStored | FailureClass::Unclear)
                && error_kind != ErrorKind::Overloaded;
            let delay = delays.next().unwrap_or(self.retry.max);
            if !at_once {
                let until_deadline = self.deadline.saturating_duration_since(Instant::now());
                sleep(delay.min(until_deadline)).await;
            }
        }
    }

    /// Sends the remaining records once, and omits those that the server objects to.
    async fn send(&self, repeatable: bool) -> Result<Step> {
        let (attempt, sent) = self.next_attempt()?;
        let was_unclear = self.batch_progress.is_unclear();
        let may_be_skipped_to = self.follows_annotated && attempt.skipped_sequences == 0 && self.is_safe();
        let answer = tokio::select! {
            biased;
            answer = self.transport.append(attempt, repeatable, &self.batch_progress) => answer,
            // The server is holding this batch back for a predecessor that will never come.
            () = self.predecessor_skipped(), if may_be_skipped_to => return Ok(Step::Again),
        };
        let mut outgoing = self.batch_progress.outgoing.lock();
        let of_stream = |error: &Error| error.clone().with_resource(format!("stream {:?}", self.stream));
        let has_duplicates = matches!(answer, Ok(Answer::Duplicates(_)));
        let error = match answer {
            Ok(Answer::Stored(ack)) => {
                outgoing.omissions.revert_to(ack.ids.len());
                return Ok(Step::Done(Delivered::Stored(ack)));
            }
            Ok(Answer::Duplicates(duplicates)) => {
                outgoing.omit_duplicates(&duplicates);
                Error::new(ErrorKind::Internal, "append")
                    .with_message("the server reported duplicates that the batch does not have")
            }
            Ok(Answer::Refused(indexes, error)) => {
                outgoing.omit_refused(&of_stream(&error), |index, _| indexes.binary_search(&index).is_ok());
                error
            }
            Err(error) if error.kind() == ErrorKind::Unimplemented => {
                outgoing.omit_refused(&of_stream(&error), |_, _| true);
                error
            }
            Err(error) if error.message() == producer_error::KEYS_FULL => {
                outgoing.omit_refused(&of_stream(&error).with_retryable(true), |_, annotation| {
                    annotation.has_key()
                });
                error
            }
            // This includes the error of `mark_sent`, which has omitted the withdrawn records.
            Err(error) => error,
        };
        let remaining = outgoing.omissions.remaining();
        if remaining == sent {
            return Err(error);
        }
        if !was_unclear {
            self.batch_progress.mark_not_stored();
        }
        Ok(if has_duplicates && remaining == 0 { Step::Done(Delivered::Duplicates) } else { Step::Again })
    }

    /// Returns the next attempt and its number of records. All versions of a batch have the same sequence number, so
    /// the server stores at most one.
    fn next_attempt(&self) -> Result<(Attempt, usize)> {
        let outgoing = self.batch_progress.outgoing.lock();
        let (records, annotations) = outgoing.current()?;
        // The id of a named producer ends with the batch's last sequence number.
        let last_sequence = u128::from(outgoing.last_sequence());
        let attempt = Attempt {
            request: AppendRequest {
                stream_name: self.stream.clone(),
                shard_id: self.shard_id,
                records: Some(records),
            },
            annotations,
            stamp: self
                .stamp
                .map(|stamp| SequenceStamp { producer: stamp.producer | last_sequence, ..stamp }),
            skipped_sequences: self.progress.borrow().skipped_before(self.stamp),
        };
        Ok((attempt, outgoing.omissions.remaining()))
    }

    async fn predecessor_skipped(&self) {
        let mut progress = self.progress.clone();
        if progress.wait_for(|settled| settled.skipped_before(self.stamp) > 0).await.is_err() {
            pending().await
        }
    }

    /// Logs that the store lacks acknowledged batches, and returns the error for a producer that cannot continue.
    fn store_went_back(&self, gap: Error) -> Error {
        let text =
            "the store was restored or replaced, and lacks records that it had acknowledged to this producer";
        tracing::warn!(stream = self.stream, shard = self.shard_id, "{text}");
        Error::new(ErrorKind::FailedPrecondition, "append")
            .with_message(format!("{text}; open the producer again, and repeat the records since the backup"))
            .with_source(gap)
    }

    /// Whether the server deduplicates a retry.
    fn is_safe(&self) -> bool {
        self.stamp.is_some() && self.honoured.load(Ordering::Acquire)
    }

    /// Looks up the stream's shards. Returns `Some` only if this shard definitely no longer exists.
    async fn confirm_shard_gone(&self) -> Option<Gone> {
        let fetched = timeout_at(self.deadline, self.lookup.after(Instant::now())).await.ok()?;
        match fetched {
            Ok(shards) if shards.map.has_shard(self.shard_id) => None,
            Ok(shards) => Some(Gone::Shards(shards)),
            Err(error) if error.kind() == ErrorKind::NotFound => Some(Gone::Stream(error)),
            Err(_) => None,
        }
    }

    fn out_of_time(&self, tries: u32) -> Error {
        let waited = self.since.elapsed();
        let limit = match self.callers_end {
            Some(end) if end == self.deadline => "the caller's timeout".to_owned(),
            _ => typed("delivery_timeout_ms"),
        };
        let cause = match self.batch_progress.last_failure() {
            Some(error) => format!("{limit} ran out; the last failure was {error}"),
            None if !self.batch_progress.is_unclear() => {
                format!("{limit} ran out before the batch could be sent")
            }
            None => format!("{limit} ran out without an answer"),
        };
        let error = Error::new(ErrorKind::Timeout, "append").with_message(cause);
        error.with_tries(tries.max(1), waited)
    }
}
