//! Retries one batch until it is stored, rejected or timed out.

use super::{
    batch_progress::BatchProgress,
    lookup::{Fetched, ShardLookup},
    transport::{AppendAck, SequenceStamp, Transport},
};
use crate::{
    error::{Error, ErrorKind},
    retry::{ExactBackoff, RetryPolicy},
    spelling::typed,
};
use hstreamdb_proto::{
    api::{AppendRequest, ErrorCode},
    metadata::producer_error,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

/// Maximum delay before resending a batch that arrived ahead of its predecessor.
const MAX_GAP_DELAY: Duration = Duration::from_millis(250);
/// Initial delay before resending such a batch.
const MIN_GAP_DELAY: Duration = Duration::from_millis(4);

/// The message of a server that has reached its call or memory limit. A full disk has a different message.
const BUSY: &str = "ResourceExhausted";

/// The final outcome of a batch.
#[derive(Debug)]
pub(super) enum Delivered {
    /// The batch is stored.
    Stored(AppendAck),
    /// The server has expired the producer or lost its earlier batches, and stored nothing. The batch can be resent
    /// under a new epoch.
    Forgotten(Error),
    /// The shard no longer exists, as confirmed by a shard lookup.
    ShardGone(Error, Gone),
    /// The batch was rejected, or ran out of attempts or time.
    Failed(Error),
}

/// The reason why a shard no longer exists.
#[derive(Debug)]
pub(super) enum Gone {
    /// The stream was recreated and has these shards.
    Shards(Fetched),
    /// The stream does not exist.
    Stream(Error),
}

/// The classification of a failed attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FailureClass {
    /// Not stored; a retry may succeed.
    NotStored,
    /// Not stored; the previous batch must arrive first.
    Gap,
    /// The connection or node failed; the outcome is unknown.
    Unclear,
    /// An internal error that is likely to persist. If the batch was sent, the outcome is unknown.
    Broken,
    /// Not stored; the server has expired the producer.
    Forgotten,
    /// Not stored; the shard does not exist.
    ShardMissing,
    /// Stored or possibly stored, but the record ids cannot be recovered.
    Lost,
    /// Not stored; a retry would fail too.
    Refused,
}

fn classify(error: &Error) -> FailureClass {
    match error.message() {
        producer_error::SEQUENCE_GAP => return FailureClass::Gap,
        producer_error::EXPIRED => return FailureClass::Forgotten,
        producer_error::SEQUENCE_TOO_OLD => return FailureClass::Lost,
        producer_error::TABLE_FULL | BUSY => return FailureClass::NotStored,
        _ => {}
    }
    if says_shard_is_missing(error) {
        return FailureClass::ShardMissing;
    }
    match error.kind() {
        ErrorKind::Internal => FailureClass::Broken,
        ErrorKind::Closed if error.may_have_been_applied() => FailureClass::Lost,
        _ if error.may_have_been_applied() => FailureClass::Unclear,
        _ if error.is_retryable() => FailureClass::NotStored,
        _ => FailureClass::Refused,
    }
}

/// Upstream servers report a missing shard as `UNAVAILABLE` with a storage message. `hstream-server` uses an
/// error code.
fn says_shard_is_missing(error: &Error) -> bool {
    let gone = [ErrorCode::StreamShardNotExists as i32, ErrorCode::StreamNotFound as i32];
    if error.code().is_some_and(|code| gone.contains(&code)) || error.kind() == ErrorKind::NotFound {
        return true;
    }
    // Match only messages from a server: DNS resolvers also say "not found".
    error.kind() == ErrorKind::Unavailable && error.status().is_some() && !error.is_transport() && {
        let words = error.message().to_ascii_lowercase();
        ["not found", "notfound", "does not exist", "not in server config"]
            .iter()
            .any(|phrase| words.contains(phrase))
    }
}

/// A batch to deliver.
pub(super) struct Delivery {
    pub transport: Arc<dyn Transport>,
    pub lookup: Arc<ShardLookup>,
    pub request: AppendRequest,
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
    /// Number of batches that the pipeline has settled.
    pub progress: watch::Receiver<u64>,
    /// The value of `progress` once all earlier batches are settled.
    pub progress_when_next: u64,
    /// Cleared when a node that ignores stamps responds. A retry could then store the batch twice.
    pub honoured: Arc<AtomicBool>,
}

impl Delivery {
    /// Retries until the outcome is final or the deadline passes.
    pub async fn run(mut self) -> Delivered {
        self.deadline = self.callers_end.map_or(self.deadline, |end| end.min(self.deadline));
        let mut tries = 0;
        let delivered = self.attempt(&mut tries).await;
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
            let is_next = *self.progress.borrow() >= self.progress_when_next;
            let attempt =
                self.transport.append(self.request.clone(), self.stamp, repeatable, &self.batch_progress);
            let error = match timeout_at(self.deadline, attempt).await {
                Ok(Ok(answer)) => return Delivered::Stored(answer),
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
            let (so_far, since, error_kind) = (*tries, self.since, error.kind());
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

    /// Logs that the store lacks acknowledged batches, and returns the error for a producer that cannot continue.
    fn store_went_back(&self, gap: Error) -> Error {
        let text =
            "the store was restored or replaced, and lacks records that it had acknowledged to this producer";
        tracing::warn!(stream = self.request.stream_name, shard = self.request.shard_id, "{text}");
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
            Ok(shards) if shards.map.has_shard(self.request.shard_id) => None,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_classified_by_whether_the_batch_may_be_stored() {
        let status = |code, message: &str| Error::from_status("append", &tonic::Status::new(code, message));
        let body =
            |code, class: &str| status(code, &format!(r#"{{"error":0,"message":"{class}","extra":null}}"#));
        use tonic::Code;
        for (error, class) in [
            (body(Code::Aborted, producer_error::SEQUENCE_GAP), FailureClass::Gap),
            (body(Code::FailedPrecondition, producer_error::EXPIRED), FailureClass::Forgotten),
            (body(Code::FailedPrecondition, producer_error::FENCED), FailureClass::Refused),
            (body(Code::FailedPrecondition, producer_error::SEQUENCE_TOO_OLD), FailureClass::Lost),
            (body(Code::ResourceExhausted, producer_error::TABLE_FULL), FailureClass::NotStored),
            (body(Code::ResourceExhausted, "ResourceExhausted"), FailureClass::NotStored),
            (status(Code::ResourceExhausted, "No space left on device"), FailureClass::Refused),
            (status(Code::Unavailable, "broken pipe"), FailureClass::Unclear),
            (status(Code::Unavailable, "log not found"), FailureClass::ShardMissing),
            (status(Code::DeadlineExceeded, ""), FailureClass::Unclear),
            (status(Code::Cancelled, ""), FailureClass::Unclear),
            (status(Code::Internal, "disk"), FailureClass::Broken),
            (status(Code::InvalidArgument, ""), FailureClass::Refused),
            (status(Code::Unauthenticated, ""), FailureClass::Refused),
            (Error::new(ErrorKind::Unavailable, "append"), FailureClass::NotStored),
        ] {
            assert_eq!(classify(&error), class, "{error}");
        }
    }
}
