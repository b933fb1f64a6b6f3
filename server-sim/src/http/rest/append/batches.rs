//! Appends the records of an HTTP request to the shards of a stream.
//!
//! [`ShardBatcher`] groups the records into batches. This module bounds the memory in use and reports which lines
//! were stored.

use super::outcome::{AppendFailure, Span, Stored};
use crate::auth::Right;
use crate::error::{Class, ServerError};
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::http::rest::grpc_status::status_to_problem;
use crate::node::access::Access;
use crate::node::append::append;
use crate::records::lanes::{ReadyBatch, ShardBatcher, ShardQueueId};
use crate::store::memory::scaled;
use crate::store::{Appended, ShardId, background};
use crate::stream::Stream;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hstream_streams::status::status;
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;
use tonic::Code;

/// Maximum bytes of records that were read but are not yet durable.
pub(super) static MAX_PENDING_BYTES: LazyLock<usize> = LazyLock::new(|| scaled(8 << 20));
/// Batches are sent after this many bytes were read without a delay.
const FLUSH_BYTES: usize = 512 * 1024;
/// Maximum concurrent appends.
const MAX_CONCURRENT_APPENDS: usize = 16;
/// Timeout of one append.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);

/// The outcome of appending one batch.
type Outcome = (ShardQueueId, ShardId, Result<Appended, ServerError>);

/// The batches of one append request, queued or in flight.
#[derive(Debug)]
pub(super) struct Batches {
    node: Access,
    stream: Arc<Stream>,
    batcher: ShardBatcher<()>,
    /// Bytes read since batches were last sent.
    read: usize,
    /// Appends run as separate tasks, so they complete even if the client disconnects.
    appends: FuturesUnordered<JoinHandle<Outcome>>,
    stored: u64,
    spans: BTreeMap<ShardId, (RecordId, RecordId)>,
    /// `None` if the number of records is unbounded.
    ids: Option<Ids>,
}

/// Restores the request order of record ids, because batches are stored in any order.
#[derive(Debug, Default)]
struct Ids {
    /// The shard queue of each record.
    queues: Vec<ShardQueueId>,
    /// The stored ids of each shard queue.
    stored: HashMap<ShardQueueId, VecDeque<RecordId>>,
}

impl Ids {
    /// Returns the ids in request order.
    fn in_order(mut self) -> Vec<RecordId> {
        self.queues.iter().filter_map(|queue| self.stored.get_mut(queue)?.pop_front()).collect()
    }
}

impl Batches {
    /// Starts appending to a stream.
    ///
    /// # Errors
    /// 404 if the stream does not exist; 403 if the caller may not write to it.
    pub(super) async fn open(calls: &Calls, name: &str) -> Result<Batches, Problem> {
        let node = calls.access()?;
        let stream = find(&node, name).await.map_err(problem)?;
        let max_record_bytes = usize::try_from(node.config.max_record_size).unwrap_or(usize::MAX);
        let (batcher, ids) = (ShardBatcher::new(max_record_bytes, None), Some(Ids::default()));
        let (appends, spans) = (FuturesUnordered::new(), BTreeMap::new());
        Ok(Batches { node, stream, batcher, read: 0, appends, stored: 0, spans, ids })
    }

    /// Disables collecting record ids, for requests of unbounded size.
    pub(super) fn without_ids(self) -> Batches {
        Batches { ids: None, ..self }
    }

    /// Adds the record of a line.
    ///
    /// # Errors
    /// Fails if this record is too large or an earlier append has failed.
    pub(super) async fn push(&mut self, line: u64, record: HStreamRecord) -> Result<(), AppendFailure> {
        let key = record.header.as_ref().map_or("", |header| header.key.as_str());
        let Some(shard) = self.stream.shard_of_key(key).map(|shard| shard.id) else {
            return Err(self.refused(no_shard(&self.stream)).await);
        };
        let queue = self.batcher.queue(&(), shard);
        let before = self.batcher.pending_bytes();
        self.batcher.skip(line - 1);
        if let Err(too_large) = self.batcher.push(queue, &record) {
            self.settle().await?;
            let error = problem(ServerError::new(Class::InvalidRecordSize, too_large.bytes));
            return Err(AppendFailure { problem: error, stored: self.stored, line: Some(line) });
        }
        if let Some(ids) = &mut self.ids {
            ids.queues.push(queue);
        }
        self.read += self.batcher.pending_bytes() - before;
        if self.read >= FLUSH_BYTES {
            self.read = 0;
            while let Some(Some(outcome)) = self.appends.next().now_or_never() {
                self.record_outcome(outcome).await?;
            }
            self.send_ready();
        }
        while self.batcher.pending_bytes() > *MAX_PENDING_BYTES {
            self.wait().await?;
        }
        Ok(())
    }

    /// Starts appending the batches that are ready.
    fn send_ready(&mut self) {
        while self.appends.len() < MAX_CONCURRENT_APPENDS
            && let Some(ReadyBatch { lane: queue, shard, batch, .. }) = self.batcher.next_ready()
        {
            let node = self.node.clone();
            self.appends.push(background::spawn(async move {
                let appended =
                    timeout(APPEND_TIMEOUT, append(&node, shard, Some(batch.bytes), Ok(None))).await;
                (queue, shard, appended.unwrap_or_else(|_| Err(late())))
            }));
        }
    }

    /// Waits until a batch is stored.
    async fn wait(&mut self) -> Result<(), AppendFailure> {
        self.send_ready();
        match self.appends.next().await {
            Some(outcome) => self.record_outcome(outcome).await,
            None => Ok(()),
        }
    }

    async fn record_outcome(&mut self, outcome: Result<Outcome, JoinError>) -> Result<(), AppendFailure> {
        match self.count(outcome) {
            Ok(()) => Ok(()),
            Err(error) => Err(self.refused(error).await),
        }
    }

    fn count(&mut self, outcome: Result<Outcome, JoinError>) -> Result<(), ServerError> {
        let (queue, shard_id, appended) = outcome.map_err(|error| {
            let text =
                format!("the append failed inside the server, and some records may be stored: {error}");
            ServerError::plain(Code::Internal, text)
        })?;
        let Appended { lsn, records, .. } = appended?;
        let id = |batch_index| RecordId { shard_id, batch_id: lsn, batch_index };
        self.batcher.stored(queue);
        self.stored += u64::from(records);
        let last = id(records.saturating_sub(1));
        self.spans.entry(shard_id).or_insert((id(0), last)).1 = last;
        if let Some(ids) = &mut self.ids {
            ids.stored.entry(queue).or_default().extend((0..records).map(id));
        }
        Ok(())
    }

    /// Builds the failure response. Sends no more batches and waits for those in flight, so that the reported
    /// line is correct.
    async fn refused(&mut self, error: ServerError) -> AppendFailure {
        while let Some(outcome) = self.appends.next().await {
            // Only the first failure is reported.
            let _ = self.count(outcome);
        }
        // An append to a deleted stream fails with the upstream "shard not found" error. Report the stream
        // instead.
        let error = find(&self.node, &self.stream.name).await.err().unwrap_or(error);
        AppendFailure {
            problem: problem(error),
            stored: self.stored,
            line: Some(self.batcher.watermark().durable() + 1),
        }
    }

    /// Waits until all records are stored.
    ///
    /// # Errors
    /// The first failed append.
    pub(super) async fn settle(&mut self) -> Result<(), AppendFailure> {
        while self.batcher.pending_bytes() > 0 {
            self.wait().await?;
        }
        Ok(())
    }

    /// Stores all records, and returns a summary and the ids in request order.
    ///
    /// # Errors
    /// The first failed append.
    pub(super) async fn finish(mut self) -> Result<(Stored, Vec<RecordId>), AppendFailure> {
        self.settle().await?;
        let span = |(shard, (first, last)): (ShardId, (RecordId, RecordId))| {
            (shard.to_string(), Span { first: first.to_string(), last: last.to_string() })
        };
        let shards = self.spans.into_iter().map(span).collect();
        let ids = self.ids.unwrap_or_default().in_order();
        Ok((Stored { stored: self.stored, ids: Vec::new(), shards }, ids))
    }

    /// Stores the records before an invalid line, and reports their number with the error.
    pub(super) async fn stop(self, line: u64, problem: Problem) -> AppendFailure {
        match self.finish().await {
            Ok((Stored { stored, .. }, _)) => AppendFailure { problem, stored, line: Some(line) },
            Err(refused) => refused,
        }
    }
}

async fn find(node: &Access, name: &str) -> Result<Arc<Stream>, ServerError> {
    let found = node.stream(Right::Write, name)?.streams.find(name).await?;
    found.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))
}

fn no_shard(stream: &Stream) -> ServerError {
    ServerError::plain(Code::Internal, format!("no shard of stream {} takes this key", stream.name))
}

fn late() -> ServerError {
    let text = format!("the store did not answer within {APPEND_TIMEOUT:?}; the records may be stored");
    ServerError::plain(Code::Unavailable, text)
}

fn problem(error: ServerError) -> Problem {
    status_to_problem(status(error))
}
