//! The producer transport that appends through the cluster's connections.

use super::{
    append_body::{annotated_body, append_body},
    batch_progress::BatchProgress,
    transport::{Answer, AppendAck, Attempt, SequenceStamp, Transport},
};
use crate::{
    cluster::{
        AdmissionKind, Cluster, CoalesceOutcome, MAX_COALESCED_BATCH_BYTES, NodeAddress, Resource, Sending,
        SilencePolicy, Target, UplinkPermit, announces_extensions, outcome_to_result,
    },
    error::{Error, ErrorKind, Result},
    metrics::Metrics,
    record::RecordId,
    retry::Operation,
    routing::ShardMap,
};
use bytes::Bytes;
use futures::future::BoxFuture;
use hstreamdb_proto::{
    annotations::{APPEND_ANNOTATED, AnnotatedOutcome, AppendAnnotatedResponse},
    api::{AppendRequest, ListShardsRequest},
    extension::{AppendOutcome, ShardBatch},
    id_runs, metadata,
};
use http::uri::PathAndQuery;
use prost::Message as _;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Request, Status, client::Grpc, metadata::MetadataValue};
use tonic_prost::ProstCodec;

const LIST_SHARDS: Operation = Operation::read("list shards");

/// Sends the batches of one stream to the cluster.
#[derive(Debug)]
pub(super) struct ClusterTransport {
    pub cluster: Cluster,
    pub stream: String,
    /// Timeout of one append call.
    pub request_timeout: Duration,
}

/// Fetches the shards of a stream without a producer.
///
/// # Errors
/// `NotFound` when the stream does not exist, `Unavailable`, `Closed`.
pub(crate) async fn shard_map(cluster: &Cluster, stream: &str) -> Result<ShardMap> {
    let request_timeout = cluster.settings().request_timeout;
    let transport = ClusterTransport { cluster: cluster.clone(), stream: stream.to_owned(), request_timeout };
    transport.list_shards().await
}

impl ClusterTransport {
    /// Returns the stream's current shards.
    pub async fn list_shards(&self) -> Result<ShardMap> {
        let request = ListShardsRequest { stream_name: self.stream.clone() };
        let response = self
            .cluster
            .call(LIST_SHARDS, Some(&self.stream), Target::Any, |mut client| {
                let request = request.clone();
                async move { client.list_shards(request).await.map_err(missing_is_final) }
            })
            .await?;
        ShardMap::from_wire(&self.stream, &response.shards)
    }

    async fn permit(&self, shard: u64, bytes: usize, sending: Sending) -> Result<UplinkPermit> {
        loop {
            let node = self.cluster.node_for_shard(shard).await?;
            if let Some(permit) = self.cluster.reserve_uplink(&node, bytes, sending).await? {
                return Ok(permit);
            }
        }
    }

    async fn append_once(
        &self,
        attempt: Attempt,
        repeatable: bool,
        batch_progress: &BatchProgress,
    ) -> Result<Answer> {
        let shard = attempt.request.shard_id;
        let bytes = attempt.request.records.as_ref().map_or(0, |records| records.payload.len());
        let mut permit =
            match batch_progress.take_permit().filter(|permit| !self.cluster.is_suspect(permit.node())) {
                Some(permit) => permit,
                None => self.permit(shard, bytes, Sending::Again).await?,
            };
        permit.shrink_to(bytes);
        let node = permit.node().clone();
        let started = Instant::now();
        tracing::Span::current().record("node", tracing::field::display(&node));
        let policy = if repeatable { SilencePolicy::FailOver } else { SilencePolicy::WaitForDeadline };
        let answer = if !attempt.annotations.is_empty() || attempt.skipped_sequences > 0 {
            Box::pin(self.append_annotated(&node, attempt, policy, batch_progress)).await
        } else if let Some(stamp) = attempt.stamp.filter(|_| repeatable) {
            self.append_maybe_coalesced(&node, attempt.request, stamp, batch_progress)
                .await
                .map(Answer::Stored)
        } else {
            self.append_alone(&node, attempt.request, attempt.stamp, policy, batch_progress)
                .await
                .map(Answer::Stored)
        };
        let Err(error) = &answer else {
            permit.acknowledged(started.elapsed());
            return answer;
        };
        self.cluster.note_failure(&node, error);
        if error.is_transport() {
            permit.failed();
        } else if error.kind() == ErrorKind::Unavailable {
            // The node is reachable but cannot store the batch. Another node may be able to.
            self.cluster.reroute(&Resource::Shard(shard));
        }
        answer
    }

    /// Appends a batch, coalescing it with others if that saves a call.
    async fn append_maybe_coalesced(
        &self,
        node: &NodeAddress,
        request: AppendRequest,
        stamp: SequenceStamp,
        batch_progress: &BatchProgress,
    ) -> Result<AppendAck> {
        let small = request
            .records
            .as_ref()
            .is_some_and(|records| records.payload.len() <= MAX_COALESCED_BATCH_BYTES);
        let mut call_permit = None;
        if small && self.cluster.has_seen_extensions() {
            let batch = || {
                batch_progress.mark_sent()?;
                let records = request.records.as_ref().map(|records| records.encode_to_vec().into());
                Ok(ShardBatch {
                    records: records.unwrap_or_default(),
                    ..target(request.shard_id, Some(stamp))
                })
            };
            match self.cluster.coalesce(node, self.request_timeout, batch).await {
                CoalesceOutcome::Alone(free) => call_permit = free,
                CoalesceOutcome::Together(outcome) => {
                    return Ok(self.answer_of(request.shard_id, &outcome?, batch_progress));
                }
            }
        }
        let answer =
            self.append_alone(node, request, Some(stamp), SilencePolicy::FailOver, batch_progress).await;
        drop(call_permit);
        answer
    }

    /// Appends a batch in its own call. The future is boxed, because coalesced batches do not need its large state.
    fn append_alone<'a>(
        &'a self,
        node: &'a NodeAddress,
        request: AppendRequest,
        stamp: Option<SequenceStamp>,
        policy: SilencePolicy,
        batch_progress: &'a BatchProgress,
    ) -> BoxFuture<'a, Result<AppendAck>> {
        Box::pin(async move {
            let _permit = self.cluster.admission_permit(node, AdmissionKind::Append).await?;
            let node_client = self.cluster.channel_for_append(node, self.request_timeout).await?;
            let mut client = node_client.client.clone();
            // The zero-copy body replaces the message.
            let body = append_body(request);
            let mut request = Request::new(AppendRequest::default());
            request.extensions_mut().insert(body);
            request.metadata_mut().insert(metadata::ID_RUNS, MetadataValue::from_static("1"));
            if let Some(stamp) = stamp {
                put_stamp(&mut request, stamp)?;
            }
            batch_progress.mark_sent()?;
            let call = client.append(request);
            let response =
                self.cluster.await_append(node, &node_client, policy, self.request_timeout, call).await?;
            self.cluster.note_capabilities(node, response.metadata());
            let honours_stamps = announces_extensions(response.metadata());
            if response.metadata().contains_key(metadata::PRODUCER_REPEAT) {
                self.cluster.metrics().append_repeats.add(1);
            }
            let ids =
                id_runs::expanded(response.into_inner().record_ids).into_iter().map(RecordId::from).collect();
            Ok(AppendAck { ids, honours_stamps })
        })
    }

    /// Appends a batch with `AppendAnnotated`. A server that does not know annotations refuses that call.
    async fn append_annotated(
        &self,
        node: &NodeAddress,
        attempt: Attempt,
        policy: SilencePolicy,
        batch_progress: &BatchProgress,
    ) -> Result<Answer> {
        let Attempt { request, annotations, stamp, skipped_sequences } = attempt;
        let _permit = self.cluster.admission_permit(node, AdmissionKind::Append).await?;
        let node_client = self.cluster.channel_for_append(node, self.request_timeout).await?;
        let target = target(request.shard_id, stamp);
        let records = request.records.clone().unwrap_or_default();
        let mut message = Request::new(());
        message.extensions_mut().insert(annotated_body(&target, skipped_sequences, records, &annotations));
        let mut calls = Grpc::new(node_client.channel.clone());
        batch_progress.mark_sent()?;
        let call = async {
            calls.ready().await.map_err(Status::from_error)?;
            let codec = ProstCodec::<(), AppendAnnotatedResponse>::default();
            let response =
                calls.server_streaming(message, PathAndQuery::from_static(APPEND_ANNOTATED), codec).await?;
            self.cluster.note_capabilities(node, response.metadata());
            let mut messages = response.into_inner();
            let mut first = None;
            while let Some(AppendAnnotatedResponse { outcomes }) = messages.message().await? {
                first = first.or(outcomes.into_iter().next());
            }
            match first {
                Some(AnnotatedOutcome { outcome: Some(outcome), duplicates, refused, warning }) => {
                    if let Some(text) = warning {
                        self.cluster.warn_once("idempotency window", &text);
                    }
                    Ok((outcome, duplicates, refused))
                }
                _ => Err(Status::unavailable("the response ended without an outcome for the batch")),
            }
        };
        let answer = self.cluster.await_append(node, &node_client, policy, self.request_timeout, call).await;
        let (outcome, duplicates, refused) = answer.map_err(explain_unimplemented)?;
        match outcome_to_result(node, outcome) {
            Err(error) if refused.is_empty() => Err(error),
            Err(error) => Ok(Answer::Refused(refused, error)),
            Ok(_) if !duplicates.is_empty() => Ok(Answer::Duplicates(duplicates)),
            Ok(outcome) => {
                let ack = self.answer_of(request.shard_id, &outcome, batch_progress);
                Ok(Answer::Stored(AppendAck { honours_stamps: stamp.is_some(), ..ack }))
            }
        }
    }

    fn answer_of(&self, shard_id: u64, outcome: &AppendOutcome, batch_progress: &BatchProgress) -> AppendAck {
        if outcome.is_repeat {
            self.cluster.metrics().append_repeats.add(1);
        }
        let batch_id = outcome.batch_id;
        // Cap the count: one extra id is enough for the pipeline to detect a mismatch.
        let sent = batch_progress.outgoing.lock().encoded.batch_size;
        let named = 0..outcome.records.min(sent.saturating_add(1));
        let ids = named.map(|batch_index| RecordId { shard_id, batch_id, batch_index }).collect();
        AppendAck { ids, honours_stamps: true }
    }
}

impl Transport for ClusterTransport {
    fn reserve(&self, shard_id: u64, bytes: usize, sending: Sending) -> BoxFuture<'_, Option<UplinkPermit>> {
        // The first attempt meets the same error, and reports it.
        Box::pin(async move { self.permit(shard_id, bytes, sending).await.ok() })
    }

    fn append<'a>(
        &'a self,
        attempt: Attempt,
        repeatable: bool,
        batch_progress: &'a BatchProgress,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            self.cluster.write_barriers().pass().await;
            self.append_once(attempt, repeatable, batch_progress).await
        })
    }

    fn shards(&self) -> BoxFuture<'_, Result<ShardMap>> {
        Box::pin(self.list_shards())
    }

    fn metrics(&self) -> &Metrics {
        self.cluster.metrics()
    }
}

/// Returns a `ShardBatch` without records.
fn target(shard_id: u64, stamp: Option<SequenceStamp>) -> ShardBatch {
    let unstamped = ShardBatch { shard_id, ..ShardBatch::default() };
    let Some(SequenceStamp { producer, epoch, sequence }) = stamp else { return unstamped };
    ShardBatch { producer_id: Bytes::copy_from_slice(&producer.to_be_bytes()), epoch, sequence, ..unstamped }
}

/// Names the features if the server does not know `AppendAnnotated`.
fn explain_unimplemented(error: Error) -> Error {
    match (error.kind(), error.code()) {
        (ErrorKind::Unimplemented, None) => {
            error.with_message("the server has no idempotency keys and no scheduled delivery")
        }
        _ => error,
    }
}

fn put_stamp(request: &mut Request<AppendRequest>, stamp: SequenceStamp) -> Result<()> {
    let pairs = [
        (metadata::PRODUCER_ID, format!("{:032x}", stamp.producer)),
        (metadata::PRODUCER_EPOCH, stamp.epoch.to_string()),
        (metadata::PRODUCER_SEQUENCE, stamp.sequence.to_string()),
    ];
    for (name, text) in pairs {
        let value = MetadataValue::try_from(text).map_err(|error| {
            Error::new(ErrorKind::Internal, "append")
                .with_message(format!("{name} is not a valid header: {error}"))
        })?;
        request.metadata_mut().insert(name, value);
    }
    Ok(())
}

/// Maps `UNAVAILABLE` with "not found", which servers return for a missing stream, to `NOT_FOUND` so that it
/// is not retried.
fn missing_is_final(status: Status) -> Status {
    if status.code() == Code::Unavailable && status.message().to_ascii_lowercase().contains("not found") {
        return Status::new(Code::NotFound, status.message());
    }
    status
}
