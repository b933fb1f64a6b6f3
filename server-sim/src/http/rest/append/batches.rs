//! Appends the records of an HTTP request to the shards of a stream.
//!
//! [`ShardBatcher`] groups the records into batches. This module bounds the memory in use and reports which lines
//! were stored.

use super::annotations::{Annotations, Prepared, of_batch};
use super::misfits::{ColumnCheck, OnMisfit};
use super::outcome::{AppendFailure, Span, Stored};
use crate::audit;
use crate::auth::Right;
use crate::error::{Class, ServerError};
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::http::rest::grpc_status::status_to_problem;
use crate::node_state::access::Access;
use crate::operations::append::{append, append_built};
use crate::records::shard_batcher::{ReadyBatch, ShardBatcher, ShardQueueId};
use crate::store::memory::scaled;
use crate::store::{Appended, ShardId, background};
use crate::stream::Stream;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hstream_streams::idempotency::Placed;
use hstream_streams::status::status;
use hstreamdb_proto::annotations::MAX_BYTES_PER_RECORD;
use hstreamdb_proto::api::RecordId;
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
type Outcome = (ShardQueueId, Result<Placement, ServerError>);

/// The ids of the records of one batch.
#[derive(Debug)]
enum Placement {
    /// A batch without annotations is stored whole.
    Whole(ShardId, Appended),
    Each(Vec<Placed>),
}

/// The batches of one append request, queued or in flight.
#[derive(Debug)]
pub(super) struct Batches {
    node: Access,
    stream: Arc<Stream>,
    columns: Option<ColumnCheck>,
    batcher: ShardBatcher<()>,
    /// Bytes read since batches were last sent.
    read: usize,
    /// Appends run as separate tasks, so they complete even if the client disconnects.
    appends: FuturesUnordered<JoinHandle<Outcome>>,
    /// The annotations of the unsent records of each queue. `None` until the first record has any.
    annotations: Option<HashMap<ShardQueueId, VecDeque<Annotations>>>,
    /// Memory for the annotations of the unsent records.
    annotations_bytes: usize,
    stored: u64,
    duplicates: u64,
    spans: BTreeMap<ShardId, (RecordId, RecordId)>,
    /// `None` if the number of records is unbounded.
    ids: Option<Ids>,
    warning: Option<String>,
}

/// Restores the request order of record ids, because batches are stored in any order.
#[derive(Debug, Default)]
struct Ids {
    /// The shard queue of each record.
    queues: Vec<ShardQueueId>,
    /// The ids of each shard queue, and whether each belongs to a duplicate.
    stored: HashMap<ShardQueueId, VecDeque<(RecordId, bool)>>,
}

impl Ids {
    /// Returns the ids in request order.
    fn in_order(mut self) -> (Vec<RecordId>, Vec<bool>) {
        self.queues.iter().filter_map(|queue| self.stored.get_mut(queue)?.pop_front()).collect()
    }
}

impl Batches {
    /// Starts appending to a stream.
    ///
    /// # Errors
    /// 404 if the stream does not exist; 403 if the caller may not write to it.
    pub(super) async fn open(
        calls: &Calls,
        name: &str,
        on_misfit: Option<OnMisfit>,
    ) -> Result<Batches, Problem> {
        let node = calls.access()?;
        let stream = find(&node, name).await.map_err(problem)?;
        let columns = match on_misfit.unwrap_or(OnMisfit::Refuse) {
            OnMisfit::Refuse => ColumnCheck::of(&node, &stream).await.map_err(problem)?,
            OnMisfit::Ignore => None,
        };
        let max_record_bytes = usize::try_from(node.config.max_record_size).unwrap_or(usize::MAX);
        let batcher = ShardBatcher::new(max_record_bytes, None);
        let ids = Some(Ids::default());
        let appends = FuturesUnordered::new();
        let spans = BTreeMap::new();
        Ok(Batches {
            node,
            stream,
            columns,
            batcher,
            read: 0,
            appends,
            annotations: None,
            annotations_bytes: 0,
            stored: 0,
            duplicates: 0,
            spans,
            ids,
            warning: None,
        })
    }

    /// Disables collecting record ids, for requests of unbounded size.
    pub(super) fn without_ids(self) -> Batches {
        Batches { ids: None, ..self }
    }

    /// Adds the record of a line.
    ///
    /// # Errors
    /// Fails if this record does not fit, is too large or is due too late, or if an earlier append has failed.
    pub(super) async fn push(
        &mut self,
        line: u64,
        Prepared { record, annotations }: Prepared,
    ) -> Result<(), AppendFailure> {
        if let Some(Err(misfit)) = self.columns.as_mut().map(|columns| columns.check(&record)) {
            return self.refuse_line(line, misfit).await;
        }
        if annotations != Annotations::NONE {
            self.admit(line, annotations).await?;
        }
        let key = record.header.as_ref().map_or("", |header| header.key.as_str());
        let Some(shard) = self.stream.shard_of_key(key).map(|shard| shard.id) else {
            return Err(self.refused(no_shard(&self.stream)).await);
        };
        let queue = self.batcher.queue(&(), shard);
        let before = self.batcher.pending_bytes();
        self.batcher.skip(line - 1);
        if let Err(too_large) = self.batcher.push(queue, &record) {
            return self.refuse_line(line, ServerError::new(Class::InvalidRecordSize, too_large.bytes)).await;
        }
        if let Some(unsent) = &mut self.annotations {
            unsent.entry(queue).or_default().push_back(annotations);
            self.annotations_bytes += size_of::<Annotations>();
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
        while self.batcher.pending_bytes() + self.annotations_bytes > *MAX_PENDING_BYTES {
            self.wait().await?;
        }
        Ok(())
    }

    /// Prepares for a record with annotations. Its time is checked here, so that a refusal names its line.
    async fn admit(
        &mut self,
        line: u64,
        Annotations { digest, due_ms }: Annotations,
    ) -> Result<(), AppendFailure> {
        if self.annotations.is_none() {
            // The earlier batches have no room for annotations.
            self.settle().await?;
            self.batcher.reserve_per_record(MAX_BYTES_PER_RECORD);
            self.annotations = Some(HashMap::new());
        }
        if due_ms != 0
            && let Err(refusal) = self.node.as_server().streams.check_schedule(&self.stream, &[due_ms])
        {
            return self.refuse_line(line, refusal.error).await;
        }
        if due_ms != 0 && self.warning.is_none() {
            self.warning =
                self.node.as_server().streams.key_expiry_warning(&self.stream, &[digest], &[due_ms]);
        }
        Ok(())
    }

    /// Stores the records before `line`, and fails.
    async fn refuse_line(&mut self, line: u64, error: ServerError) -> Result<(), AppendFailure> {
        self.settle().await?;
        Err(AppendFailure { problem: problem(error), stored: self.stored, line: Some(line) })
    }

    /// Starts appending the batches that are ready.
    fn send_ready(&mut self) {
        while self.appends.len() < MAX_CONCURRENT_APPENDS
            && let Some(ReadyBatch { lane: queue, shard, batch, .. }) = self.batcher.next_ready()
        {
            let node = self.node.clone();
            let annotations =
                self.annotations.as_mut().and_then(|annotations| annotations.get_mut(&queue)).map(|unsent| {
                    let records = unsent.len().min(batch.records as usize);
                    self.annotations_bytes -= records * size_of::<Annotations>();
                    of_batch(unsent.drain(..records))
                });
            let store = async move {
                Ok(match annotations.filter(|annotations| !annotations.is_empty()) {
                    Some(annotations) => {
                        Placement::Each(Box::pin(append_built(&node, shard, batch, annotations)).await?)
                    }
                    None => Placement::Whole(shard, append(&node, shard, Some(batch.bytes), Ok(None)).await?),
                })
            };
            self.appends.push(background::spawn(async move {
                (queue, timeout(APPEND_TIMEOUT, store).await.unwrap_or_else(|_| Err(late())))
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
        let (queue, placement) = outcome.map_err(|error| {
            let text =
                format!("the append failed inside the server, and some records may be stored: {error}");
            ServerError::plain(Code::Internal, text)
        })?;
        match placement? {
            Placement::Whole(shard_id, Appended { lsn, records, .. }) => {
                self.count_ids(
                    queue,
                    (0..records)
                        .map(|batch_index| (RecordId { shard_id, batch_id: lsn, batch_index }, false)),
                );
            }
            Placement::Each(placed) => {
                self.count_ids(queue, placed.iter().map(|one| (one.id, one.is_duplicate)))
            }
        }
        self.batcher.stored(queue);
        Ok(())
    }

    /// Counts the records of one batch. Each item is an id and whether it belongs to a duplicate.
    fn count_ids(
        &mut self,
        queue: ShardQueueId,
        all: impl DoubleEndedIterator<Item = (RecordId, bool)> + Clone,
    ) {
        let mut stored = all.clone().filter(|(_, is_duplicate)| !is_duplicate).map(|(id, _)| id);
        self.stored += stored.clone().count() as u64;
        self.duplicates += all.clone().filter(|(_, is_duplicate)| *is_duplicate).count() as u64;
        if let Some(first) = stored.next() {
            self.spans.entry(first.shard_id).or_insert((first, first)).1 =
                stored.next_back().unwrap_or(first);
        }
        if let Some(ids) = &mut self.ids {
            ids.stored.entry(queue).or_default().extend(all);
        }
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
        let (ids, is_duplicate) = self.ids.unwrap_or_default().in_order();
        let duplicates = (self.duplicates > 0).then_some(self.duplicates);
        let is_duplicate = if duplicates.is_some() { is_duplicate } else { Vec::new() };
        Ok((
            Stored {
                stored: self.stored,
                duplicates,
                is_duplicate,
                ids: Vec::new(),
                shards,
                warning: self.warning,
            },
            ids,
        ))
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
    let allowed = node
        .stream(Right::Write, name)
        .inspect_err(|error| audit::appends::refused_by_name(node, name, error));
    let found = allowed?.streams.find(name).await?;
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
