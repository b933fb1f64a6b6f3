//! The reader source for one shard, selected by id or as the only shard of its stream.

use super::bound::{Bounds, start_to_wire, to_wire};
use super::connections::{Connections, ReadConnection};
use super::incoming::{Incoming, reported_gap, request_with_extensions};
use super::multiplex::{self, MultiplexedRead};
use super::position::Start;
use super::prefetch::Prefetch;
use super::progress::Progress;
use super::source::{Source, Step};
use crate::error::{Error, ErrorKind, Result};
use crate::record::ReceivedBatch;
use hstreamdb_proto::api::{
    ReadShardStreamRequest, ReadShardStreamResponse, ReadSingleShardStreamRequest,
    ReadSingleShardStreamResponse, ReceivedRecord,
};
use hstreamdb_proto::id_runs;
use std::sync::Arc;
use tokio::time::Instant;

/// Reads one shard and tracks its progress.
pub(super) struct ShardSource {
    pub connections: Arc<Connections>,
    pub queue: Arc<Prefetch>,
    pub queue_index: usize,
    pub stream: String,
    pub shard: u64,
    /// Whether the shard is requested by the name of its single-shard stream.
    pub by_name: bool,
    /// Whether the reader has enough shards to multiplex its calls.
    pub is_one_of_many: bool,
    pub bounds: Bounds,
    /// Remaining batches under `max_batches`, if it is set.
    pub left: Option<u64>,
    pub progress: Progress,
}

/// The response stream of a call.
enum Batches {
    ById(Incoming<ReadShardStreamResponse>),
    ByName(Incoming<ReadSingleShardStreamResponse>),
    /// This shard's part of a multiplexed call.
    Shared(MultiplexedRead),
}

impl Batches {
    async fn next(&mut self) -> Result<Option<Vec<ReceivedRecord>>> {
        Ok(match self {
            Batches::ById(incoming) => incoming.next().await?.map(|response| response.received_records),
            Batches::ByName(incoming) => incoming.next().await?.map(|response| response.received_records),
            Batches::Shared(read) => read.next().await?,
        })
    }

    fn reports_gaps(&self) -> bool {
        match self {
            Batches::ById(incoming) => incoming.reports_gaps,
            Batches::ByName(incoming) => incoming.reports_gaps,
            Batches::Shared(read) => read.reports_gaps,
        }
    }
}

impl ShardSource {
    /// Whether to use a multiplexed call. Such a call silently skips a shard whose end precedes its start, so
    /// a shard for which that is an error needs its own call.
    fn shares_calls(&self) -> bool {
        let conflict_is_no_error = self.bounds.until.is_none() || self.bounds.frozen;
        self.is_one_of_many && self.left.is_none() && conflict_is_no_error && self.connections.reads_shards()
    }

    fn call(&self, connection: &Arc<ReadConnection>, is_shared: bool) -> Batches {
        let from = Some(start_to_wire(self.progress.start()));
        let until = self.bounds.until.map(to_wire);
        // Allow one extra batch if the first may contain only duplicates or skipped records.
        let again = u64::from(self.progress.begins_inside());
        let max_read_batches = self.left.map_or(0, |left| left.saturating_add(again));
        // Servers use this id only for logging.
        let reader_id = format!("reader-{:016x}", rand::random::<u64>());
        let stream_name = self.stream.clone();
        let mut client = connection.node_client.client.clone();
        if self.by_name {
            let message =
                ReadSingleShardStreamRequest { reader_id, stream_name, from, until, max_read_batches };
            let call = async move { client.read_single_shard_stream(request_with_extensions(message)).await };
            return Batches::ByName(Incoming::new(connection.clone(), call));
        }
        let shard_id = self.shard;
        let message =
            ReadShardStreamRequest { reader_id, shard_id, from, max_read_batches, until, stream_name };
        if is_shared {
            return Batches::Shared(multiplex::read(connection, message));
        }
        let call = async move { client.read_shard_stream(request_with_extensions(message)).await };
        Batches::ById(Incoming::new(connection.clone(), call))
    }

    /// Whether a batch predates the start time. Servers resolve the time when the call arrives, so a future
    /// start time also yields records appended before it.
    fn is_too_old(&self, batch: &ReceivedBatch) -> bool {
        match self.progress.start() {
            Start::Time(ms) => batch.publish_time_ms() > 0 && batch.publish_time_ms() < ms,
            _ => false,
        }
    }

    /// Buffers the new records of a batch. Returns true once `max_batches` is reached.
    fn deliver(&mut self, mut received: ReceivedRecord, reports_gaps: bool) -> Result<bool> {
        let gaps = &self.connections.gaps;
        if reports_gaps && let Some((kind, first, last)) = reported_gap(&received) {
            self.progress.gap(kind, first, last, gaps);
            return Ok(false);
        }
        received.record_ids = id_runs::expanded(received.record_ids);
        if received.record_ids.iter().any(|id| id.shard_id != self.shard) {
            return Err(Error::new(ErrorKind::NotFound, "read").with_message(format!(
                "shard {} no longer exists: the stream was deleted and created again; open a new reader",
                self.shard
            )));
        }
        self.progress.check_repeat(&received)?;
        if !self.progress.take(&mut received, reports_gaps, gaps) {
            return Ok(false);
        }
        let batch = ReceivedBatch::from_wire(received, self.connections.decoded_limit())?;
        if self.is_too_old(&batch) {
            return Ok(false);
        }
        let Some(last) = batch.ids().last() else { return Ok(false) };
        self.progress.advance(*last);
        self.connections.count(&batch);
        self.queue.push(self.queue_index, batch);
        if let Some(left) = &mut self.left {
            *left = left.saturating_sub(1);
            return Ok(*left == 0);
        }
        Ok(false)
    }
}

impl Source for ShardSource {
    async fn read(&mut self, progress: &mut bool) -> Step {
        if self.left == Some(0) {
            return Step::Done;
        }
        let connection = match self.connections.for_shard(self.shard).await {
            Ok(connection) => connection,
            Err(error) => return Step::Lost(error),
        };
        self.progress.begin_call();
        let mut batches = self.call(&connection, self.shares_calls());
        let began = Instant::now();
        loop {
            if !connection.room(&self.queue, self.queue_index).await {
                return Step::Done;
            }
            let next = batches.next().await;
            *progress |= connection.has_served_since(began);
            let received = match next {
                Ok(Some(received)) => received,
                Ok(None) if self.bounds.until.is_some() => return Step::Done,
                Err(_) if matches!(&batches, Batches::Shared(read) if read.is_refused) => {
                    self.progress.begin_call();
                    batches = self.call(&connection, false);
                    continue;
                }
                // An unbounded read ends only if the server goes away. `max_batches` is handled below.
                Ok(None) => {
                    let error = Error::new(ErrorKind::Unavailable, "read")
                        .with_node(&connection.node)
                        .with_message("the server ended the read");
                    return self.connections.lost(self.shard, &connection, error).await;
                }
                Err(error) => return self.connections.lost(self.shard, &connection, error).await,
            };
            let before = self.progress.start();
            for received in received {
                match self.deliver(received, batches.reports_gaps()) {
                    Ok(false) => {}
                    Ok(true) => return Step::Done,
                    Err(error) => return Step::Lost(error.with_node(&connection.node)),
                }
            }
            *progress |= self.progress.start() != before;
        }
    }

    fn conflict_is_end(&self) -> bool {
        // When reading by name, a conflict at a previously valid position means that the stream was
        // recreated.
        self.bounds.frozen && !(self.by_name && self.progress.start() != self.bounds.from)
    }

    fn resource(&self) -> String {
        format!("stream {:?} shard {}", self.stream, self.shard)
    }

    fn shard(&self) -> (&str, u64) {
        (&self.stream, self.shard)
    }
}
