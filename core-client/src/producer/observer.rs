//! Per-batch reports for the `on_batch` callback.

use crate::{
    error::{Error, Result},
    record::RecordId,
};
use std::{
    collections::VecDeque,
    fmt,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

/// The records that one append call contributed to a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BatchPart {
    /// The call's [`tag`](crate::RecordBatch::tag), or 0 for a single-record append.
    pub tag: u64,
    /// The positions of the records in the call.
    pub positions: Range<usize>,
}

impl BatchPart {
    /// Removes and returns the parts that cover the first `records` records.
    pub(super) fn take_first(parts: &mut VecDeque<BatchPart>, mut records: usize) -> Vec<BatchPart> {
        let mut first = Vec::new();
        while records > 0
            && let Some(BatchPart { tag, positions }) = parts.pop_front()
        {
            let end = positions.end.min(positions.start + records);
            if end < positions.end {
                parts.push_front(BatchPart { tag, positions: end..positions.end });
            }
            records -= end - positions.start;
            first.push(BatchPart { tag, positions: positions.start..end });
        }
        first
    }
}

/// The result of one batch, passed to [`on_batch`](super::ProducerBuilder::on_batch).
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct BatchReport<'a> {
    /// The stream's name.
    pub stream: &'a str,
    /// The destination shard.
    pub shard_id: u64,
    /// Number of records.
    pub records: usize,
    /// Encoded size in bytes; after compression if the batch was sent.
    pub bytes: usize,
    /// Time since the batch's first record was accepted.
    pub took: Duration,
    /// One id per record, in order, or the error that failed the batch.
    pub result: Result<&'a [RecordId], &'a Error>,
    /// The calls that the records came from, in batch order. The parts cover every record exactly once.
    pub parts: &'a [BatchPart],
}

/// The application's callback.
#[derive(Clone)]
pub(super) struct Observer {
    stream: Arc<str>,
    callback: Arc<dyn Fn(&BatchReport<'_>) + Send + Sync>,
}

impl Observer {
    pub fn new(stream: &str, callback: Arc<dyn Fn(&BatchReport<'_>) + Send + Sync>) -> Self {
        Observer { stream: stream.into(), callback }
    }

    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// Calls the callback, catching a panic so that the shard's pipeline survives.
    pub fn notify(&self, report: &BatchReport<'_>) {
        if catch_unwind(AssertUnwindSafe(|| (self.callback)(report))).is_err() {
            tracing::error!(stream = &*self.stream, "the callback given to on_batch panicked");
        }
    }
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").field("stream", &self.stream).finish_non_exhaustive()
    }
}
