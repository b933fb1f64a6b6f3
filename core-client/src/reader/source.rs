//! The retry loop that drives a reader's sources and reports their end.

use super::prefetch::Prefetch;
use crate::cluster::Cluster;
use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::api::ErrorCode;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::Instrument as _;

/// Maximum number of attempts without progress for errors that may not be transient, such as internal errors.
const MAX_UNEXPECTED_ERRORS: u32 = 3;
/// The error class, in a NOT_FOUND status, of a lookup in a cluster without available nodes.
const NO_NODES: &str = "NodesNotFound";

/// How one call of a source ended.
pub(super) enum Step {
    /// All requested records were delivered, or the buffer is closed.
    Done,
    /// The call failed or ended too early.
    Lost(Error),
}

/// A source of batches that can resume with a new call.
pub(super) trait Source: Send {
    /// Makes a call that resumes after the last delivered record. Sets `progress` if it delivers records or
    /// stays healthy for a while.
    fn read(&mut self, progress: &mut bool) -> impl Future<Output = Step> + Send;
    /// Whether conflicting bounds mean that nothing is left to read.
    fn conflict_is_end(&self) -> bool;
    /// Returns the resource name for errors.
    fn resource(&self) -> String;
    /// Returns the stream and shard that are read.
    fn shard(&self) -> (&str, u64);
}

/// Runs a source to its end in lane `queue_index` of `queue`.
pub(super) async fn run(mut source: impl Source, cluster: Cluster, queue: Arc<Prefetch>, queue_index: usize) {
    let ending = Ending::new(queue, queue_index, source.resource());
    ending.with(drive(&mut source, &cluster).await);
}

async fn drive(source: &mut impl Source, cluster: &Cluster) -> Result<()> {
    let policy = cluster.retry_policy().unlimited();
    let mut delays = policy.backoff(rand::random::<f64>);
    let mut since = Instant::now();
    let mut tries = 0;
    loop {
        let mut progress = false;
        let (stream, shard) = source.shard();
        let span =
            tracing::debug_span!("hstreamdb.read", stream = %stream, shard, node = tracing::field::Empty);
        let error = match source.read(&mut progress).instrument(span).await {
            Step::Done => return Ok(()),
            Step::Lost(error) => error,
        };
        if error.code() == Some(ErrorCode::ShardReaderConflictOffset as i32) && source.conflict_is_end() {
            return Ok(());
        }
        if progress {
            delays = policy.backoff(rand::random::<f64>);
            since = Instant::now();
            tries = 0;
        }
        tries += 1;
        let hopeless = match RetryClass::of(&error) {
            RetryClass::Final => true,
            RetryClass::Unexpected => tries >= MAX_UNEXPECTED_ERRORS,
            RetryClass::Transient => cluster.settings().max_outage.is_some_and(|max| since.elapsed() >= max),
        };
        if hopeless {
            return Err(error.with_resource(source.resource()).with_tries(tries, since.elapsed()));
        }
        let delay = delays.next().unwrap_or(policy.max);
        tracing::debug!(resource = %source.resource(), %error, pause = ?delay, "reader resumes");
        cluster.metrics().reader_reconnects.add(1);
        tokio::time::sleep(delay).await;
    }
}

/// Whether an error is worth retrying.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetryClass {
    /// The error is permanent.
    Final,
    /// The error is unexpected, but may be transient.
    Unexpected,
    /// The error is transient.
    Transient,
}

impl RetryClass {
    pub(super) fn of(error: &Error) -> RetryClass {
        match error.kind() {
            ErrorKind::NotFound if error.message() == NO_NODES => RetryClass::Transient,
            ErrorKind::Unauthenticated if error.is_retryable() => RetryClass::Transient,
            ErrorKind::NotFound
            | ErrorKind::InvalidArgument
            | ErrorKind::Unauthenticated
            | ErrorKind::PermissionDenied
            | ErrorKind::Unimplemented
            | ErrorKind::AlreadyExists
            | ErrorKind::Closed
            | ErrorKind::Codec => RetryClass::Final,
            ErrorKind::FailedPrecondition if !error.is_retryable() => RetryClass::Final,
            ErrorKind::Internal | ErrorKind::Overloaded => RetryClass::Unexpected,
            _ => RetryClass::Transient,
        }
    }
}

/// Ends a lane when it is dropped. A task that is dropped with its runtime must not leave a reader waiting.
pub(super) struct Ending {
    queue: Arc<Prefetch>,
    queue_index: usize,
    resource: String,
    outcome: Option<Result<()>>,
}

impl Ending {
    pub(super) fn new(queue: Arc<Prefetch>, queue_index: usize, resource: String) -> Self {
        Ending { queue, queue_index, resource, outcome: None }
    }

    /// Ends the lane with the outcome of its source.
    pub(super) fn with(mut self, outcome: Result<()>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        match self.outcome.take() {
            Some(Ok(())) => self.queue.finish(self.queue_index),
            Some(Err(error)) => self.queue.fail(error),
            None => self.queue.fail(
                Error::new(ErrorKind::Closed, "read")
                    .with_resource(self.resource.clone())
                    .with_message("the client's runtime was shut down"),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::{Code, Status};

    #[test]
    fn lost_connection_is_transient_and_missing_shard_is_final() {
        let class_of = |code| RetryClass::of(&Error::from_status("read", &Status::new(code, "x")));
        for code in [Code::Unavailable, Code::Cancelled, Code::Aborted, Code::DeadlineExceeded] {
            assert_eq!(class_of(code), RetryClass::Transient, "{code:?}");
        }
        for code in [Code::NotFound, Code::InvalidArgument, Code::Unauthenticated, Code::FailedPrecondition] {
            assert_eq!(class_of(code), RetryClass::Final, "{code:?}");
        }
        assert_eq!(class_of(Code::Internal), RetryClass::Unexpected);
    }
}
