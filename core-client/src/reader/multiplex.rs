//! Multiplexes the reads of many shards onto one call.
//!
//! With thousands of shards, starting one call per shard often takes longer than the read itself.

use super::connections::ReadConnection;
use super::incoming::{Incoming, request_with_extensions};
use super::pending_reads::{Added, Arrived, Part, PendingRead};
use super::source::RetryClass;
use crate::error::{Error, ErrorKind, Result};
use crate::runtime::spawn_on;
use futures::future::join_all;
use hstreamdb_proto::api::{ReadShardStreamRequest, ReadStreamResponse, ReceivedRecord};
use hstreamdb_proto::extension::{READ_SHARDS, ReadShardsRequest};
use http::uri::PathAndQuery;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tonic::{Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// Readers of fewer shards use one call per shard.
pub(super) const MULTIPLEX_MIN_SHARDS: usize = 32;

/// Maximum time that a read waits for others to join its call.
const MAX_LINGER: Duration = Duration::from_millis(2);

/// One shard's part of a call.
pub(super) struct MultiplexedRead {
    parts: mpsc::Receiver<Arrived>,
    /// Whether the server reports gaps explicitly.
    pub reports_gaps: bool,
    /// Whether the call was rejected. A call for this shard alone then succeeds or returns the reason.
    pub is_refused: bool,
}

impl MultiplexedRead {
    /// Waits for the next batches. Returns `None` at the end.
    ///
    /// # Errors
    /// The error of the multiplexed call.
    pub async fn next(&mut self) -> Result<Option<Vec<ReceivedRecord>>> {
        match self.parts.recv().await {
            Some(Arrived::Part(part)) => {
                self.reports_gaps = part.reports_gaps;
                Ok(Some(part.received))
            }
            Some(Arrived::End) => Ok(None),
            Some(Arrived::Refused(error)) => {
                self.is_refused = true;
                Err(error)
            }
            Some(Arrived::Lost(error)) => Err(error),
            None => Err(Error::new(ErrorKind::Unavailable, "read")
                .with_message("the multiplexed call ended unexpectedly")),
        }
    }
}

/// Adds a shard's read to the next multiplexed call.
pub(super) fn read(connection: &Arc<ReadConnection>, read: ReadShardStreamRequest) -> MultiplexedRead {
    let (parts, received) = mpsc::channel(1);
    match connection.pending_reads.add(PendingRead { read, parts }) {
        Added::Full(reads) => drop(spawn_on(&Handle::current(), serve(connection.clone(), reads))),
        Added::First => {
            let connection = connection.clone();
            drop(spawn_on(&Handle::current(), async move {
                sleep(MAX_LINGER).await;
                let reads = connection.pending_reads.take();
                serve(connection, reads).await;
            }));
        }
        Added::Waits => {}
    }
    MultiplexedRead { parts: received, reports_gaps: false, is_refused: false }
}

/// Makes the call and routes its responses to the shards, until it ends or all receivers are dropped.
async fn serve(connection: Arc<ReadConnection>, waiting: Vec<PendingRead>) {
    if waiting.is_empty() {
        return;
    }
    let (reads, shards): (Vec<_>, HashMap<u64, _>) = waiting
        .into_iter()
        .map(|PendingRead { read, parts }| {
            let shard = read.shard_id;
            (read, (shard, parts))
        })
        .unzip();
    let mut incoming = Incoming::new(connection.clone(), call(connection, reads));
    let unwanted = join_all(shards.values().map(mpsc::Sender::closed));
    tokio::pin!(unwanted);
    loop {
        let message = tokio::select! {
            message = incoming.next() => message,
            _ = &mut unwanted => return,
        };
        let end = match message {
            Ok(Some(response)) => {
                for (shard, received) in by_shard(response.received_records) {
                    let part = Part { received, reports_gaps: incoming.reports_gaps };
                    if let Some(parts) = shards.get(&shard) {
                        // The source may have ended.
                        let _ = parts.send(Arrived::Part(part)).await;
                    }
                }
                continue;
            }
            Ok(None) => Arrived::End,
            Err(error) if error.is_transport() => Arrived::Lost(error),
            Err(error) if incoming.is_open() && RetryClass::of(&error) == RetryClass::Transient => {
                Arrived::Lost(error)
            }
            Err(error) => Arrived::Refused(error),
        };
        join_all(shards.values().map(|parts| parts.send(end.clone()))).await;
        return;
    }
}

async fn call(
    connection: Arc<ReadConnection>,
    reads: Vec<ReadShardStreamRequest>,
) -> Result<Response<Streaming<ReadStreamResponse>>, Status> {
    let mut calls = tonic::client::Grpc::new(connection.node_client.channel.clone());
    calls.ready().await.map_err(Status::from_error)?;
    let codec = ProstCodec::<ReadShardsRequest, ReadStreamResponse>::default();
    let path = PathAndQuery::from_static(READ_SHARDS);
    calls.server_streaming(request_with_extensions(ReadShardsRequest { reads }), path, codec).await
}

/// Groups consecutive batches by shard.
fn by_shard(received: Vec<ReceivedRecord>) -> Vec<(u64, Vec<ReceivedRecord>)> {
    let mut parts: Vec<(u64, Vec<ReceivedRecord>)> = Vec::new();
    for record in received {
        let Some(shard) = record.record_ids.first().map(|id| id.shard_id) else { continue };
        match parts.last_mut() {
            Some((last, records)) if *last == shard => records.push(record),
            _ => parts.push((shard, vec![record])),
        }
    }
    parts
}
