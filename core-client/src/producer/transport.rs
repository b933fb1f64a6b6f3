//! The pipeline's interface to the cluster: single append attempts and shard lookups.

use super::batch_progress::BatchProgress;
use crate::{
    cluster::{Sending, UplinkPermit},
    error::{Error, Result},
    metrics::Metrics,
    record::RecordId,
    routing::ShardMap,
};
use futures::future::BoxFuture;
use hstreamdb_proto::{
    annotations::{BatchAnnotations, DuplicateRecord},
    api::AppendRequest,
};

/// Identifies a batch and its position among its producer's batches for one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct SequenceStamp {
    /// Random identity of the producer, never 0.
    pub producer: u128,
    /// A higher epoch fences all lower ones.
    pub epoch: u32,
    /// Starts at 0 in each epoch and increases by one per batch.
    pub sequence: u64,
}

/// The content of one append call.
#[derive(Debug)]
pub(super) struct Attempt {
    pub request: AppendRequest,
    pub annotations: BatchAnnotations,
    /// `None` if the server does not support sequence stamps.
    pub stamp: Option<SequenceStamp>,
    /// The number of sequence numbers before the stamp's whose batches held only duplicates.
    pub skipped_sequences: u32,
}

/// The server's answer to an attempt.
#[derive(Debug)]
pub(super) enum Answer {
    Stored(AppendAck),
    /// Nothing is stored, because these records are duplicates.
    Duplicates(Vec<DuplicateRecord>),
    /// Nothing is stored, because of the records at these ascending indexes.
    Refused(Vec<u32>, Error),
}

/// The acknowledgement of a stored batch.
#[derive(Debug, Clone)]
pub(super) struct AppendAck {
    /// One id per record.
    pub ids: Vec<RecordId>,
    /// Whether the node that answered honours stamps.
    pub honours_stamps: bool,
}

/// Access to the cluster. Each call is one attempt with its own deadline. The transport chooses another node
/// after a failure.
pub(super) trait Transport: Send + Sync + 'static {
    /// Waits until the link to the shard's node can take a batch of `bytes`. Without a permit, the first attempt waits
    /// instead.
    fn reserve(
        &self,
        _shard_id: u64,
        _bytes: usize,
        _sending: Sending,
    ) -> BoxFuture<'_, Option<UplinkPermit>> {
        Box::pin(std::future::ready(None))
    }

    /// Sends a batch once, and marks it as sent in `batch_progress`. A `repeatable` attempt may be abandoned
    /// if its node is unresponsive.
    fn append<'a>(
        &'a self,
        attempt: Attempt,
        repeatable: bool,
        batch_progress: &'a BatchProgress,
    ) -> BoxFuture<'a, Result<Answer>>;

    /// Fetches the stream's current shards.
    fn shards(&self) -> BoxFuture<'_, Result<ShardMap>>;

    /// Returns the client's metrics.
    fn metrics(&self) -> &Metrics;
}
