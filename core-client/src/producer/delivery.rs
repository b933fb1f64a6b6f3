//! One batch on its way: tried until it is stored, refused, or out of time.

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

/// Longest pause before a batch is sent again that arrived before its predecessor.
const MAX_GAP_DELAY: Duration = Duration::from_millis(250);
/// The first of these delays.
const MIN_GAP_DELAY: Duration = Duration::from_millis(4);

/// What servers say when they have no place for another call, or for its bytes. A full disk has words of its own.
const BUSY: &str = "ResourceExhausted";

/// How a batch ended.
#[derive(Debug)]
pub(super) enum Delivered {
    /// It is stored.
    Stored(AppendAck),
    /// The server has forgotten the producer and stored nothing: the batch may go again under a new epoch.
    Forgotten(Error),
    /// The shard does not exist any more: the server said so, and the stream was asked.
    ShardGone(Error, Gone),
    /// Refused, or out of tries or time.
    Failed(Error),
}

/// What the stream has instead of a shard.
#[derive(Debug)]
pub(super) enum Gone {
    /// Other shards: it was deleted and created again.
    Shards(Fetched),
    /// Nothing: there is no such stream, as this error says.
    Stream(Error),
}

/// What one failed try means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FailureClass {
    /// Nothing was stored; another try may succeed.
    NotStored,
    /// Nothing was stored; the batch before this one has to arrive first.
    Gap,
    /// Nobody knows whether it was stored; the connection or the node broke.
    Unclear,
    /// The node, or what it says of others, is broken, which may well last. Whether it was stored is open if it was sent.
    Broken,
    /// Nothing was stored, the producer is unknown by now.
    Forgotten,
    /// Nothing was stored, the shard does not exist.
    ShardMissing,
    /// It is or may be stored, and nothing will tell its ids.
    Lost,
    /// Nothing was stored, nor would it be another time.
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

/// Published servers say it as `UNAVAILABLE` with the words of their storage, ours with a code.
fn says_shard_is_missing(error: &Error) -> bool {
    let gone = [ErrorCode::StreamShardNotExists as i32, ErrorCode::StreamNotFound as i32];
    if error.code().is_some_and(|code| gone.contains(&code)) || error.kind() == ErrorKind::NotFound {
        return true;
    }
    // Only a server's words count: "not found" also comes from resolvers on the way.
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
    /// Absent where the server does not honour stamps.
    pub stamp: Option<SequenceStamp>,
    /// Without a stamp: try also what may have been stored.
    pub allow_duplicates: bool,
    pub retry: RetryPolicy,
    /// Tries altogether; without it the deadline decides, except about failures that may well last.
    pub max_tries: Option<u32>,
    pub deadline: Instant,
    /// When the last caller stops waiting for the batch, if all have a time limit.
    pub callers_end: Option<Instant>,
    /// When the batch was opened.
    pub since: Instant,
    /// The pipeline reads it when it abandons the batch.
    pub batch_progress: Arc<BatchProgress>,
    /// How many batches are settled.
    pub progress: watch::Receiver<u64>,
    /// How many are when all before this one are.
    pub turn: u64,
    /// Cleared when a node answers that ignores stamps: from then on a repeat could be stored twice.
    pub honoured: Arc<AtomicBool>,
}

impl Delivery {
    /// Tries until there is a verdict. Ends by itself at the deadline.
    pub async fn run(mut self) -> Delivered {
        self.deadline = self.callers_end.map_or(self.deadline, |end| end.min(self.deadline));
        let mut tries = 0;
        let delivered = self.attempt(&mut tries).await;
        tracing::Span::current().record("tries", tries);
        delivered
    }

    async fn attempt(&mut self, tries: &mut u32) -> Delivered {
        let mut missing = 0u32;
        let mut broken = 0u32;
        let mut gaps = 0u32;
        let mut gap_backoff = ExactBackoff::doubling(MIN_GAP_DELAY, MAX_GAP_DELAY);
        let mut pauses = self.retry.unlimited().backoff(rand::random::<f64>);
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
            // Asked before it is sent: those before it may come through while the answer is on its way.
            let is_next = *self.progress.borrow() >= self.turn;
            let attempt =
                self.transport.append(self.request.clone(), self.stamp, repeatable, &self.batch_progress);
            let error = match timeout_at(self.deadline, attempt).await {
                Ok(Ok(answer)) => return Delivered::Stored(answer),
                Ok(Err(error)) => error,
                Err(_) => return Delivered::Failed(self.out_of_time(*tries)),
            };
            self.batch_progress.failed(&error);
            let verdict = match classify(&error) {
                // A producer whose first batch is still on its way is as unknown as a forgotten one.
                FailureClass::Forgotten if !is_next => FailureClass::Gap,
                verdict => verdict,
            };
            let unclear = match verdict {
                FailureClass::Broken => error.may_have_been_applied(),
                verdict => matches!(verdict, FailureClass::Unclear | FailureClass::Lost),
            };
            if !unclear && !unclear_before {
                self.batch_progress.mark_not_stored();
            }
            let (so_far, since, error_kind) = (*tries, self.since, error.kind());
            let final_error = |error: Error| error.with_tries(so_far, since.elapsed());
            match verdict {
                FailureClass::Refused | FailureClass::Lost => return Delivered::Failed(final_error(error)),
                FailureClass::Forgotten if unclear_before => return Delivered::Failed(final_error(error)),
                FailureClass::Forgotten => return Delivered::Forgotten(final_error(error)),
                FailureClass::Gap => {
                    // Resent as soon as the one before is through; the pause is for a server that restarted.
                    let pause = gap_backoff.next_delay();
                    gaps += 1;
                    // The server has answered: what failed before is no reason to wait longer next time.
                    pauses = self.retry.unlimited().backoff(rand::random::<f64>);
                    tokio::select! {
                        changed = self.progress.changed() => {
                            if changed.is_err() {
                                sleep(pause).await;
                            }
                        }
                        () = sleep(pause) => {}
                    }
                    continue;
                }
                FailureClass::ShardMissing => {
                    // The same words may come from a node that does not know the shard yet, so the stream is asked.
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
            // The first lost connection says something about one node only: the next node is tried at once. A node without room
            // is left alone for a moment.
            let at_once = *tries == 1
                && matches!(verdict, FailureClass::NotStored | FailureClass::Unclear)
                && error_kind != ErrorKind::Overloaded;
            let pause = pauses.next().unwrap_or(self.retry.max);
            if !at_once {
                let until_deadline = self.deadline.saturating_duration_since(Instant::now());
                sleep(pause.min(until_deadline)).await;
            }
        }
    }

    /// Whether sending it again stores it once.
    fn is_safe(&self) -> bool {
        self.stamp.is_some() && self.honoured.load(Ordering::Acquire)
    }

    /// What became of the shard, if it is certain that it is gone.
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
            Some(end) if end == self.deadline => "the time that the caller set".to_owned(),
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
    fn verdicts_follow_what_may_have_been_stored() {
        let status = |code, message: &str| Error::from_status("append", &tonic::Status::new(code, message));
        let body =
            |code, class: &str| status(code, &format!(r#"{{"error":0,"message":"{class}","extra":null}}"#));
        use tonic::Code;
        for (error, verdict) in [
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
            assert_eq!(classify(&error), verdict, "{error}");
        }
    }
}
