//! The response stream of one read call.

use super::connections::ReadConnection;
use crate::cluster::{Cluster, NodeClient};
use crate::error::{Error, Result};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use hstreamdb_proto::api::ReceivedRecord;
use hstreamdb_proto::metadata::{GAP_TRIMMED, ID_RUNS, READ_GAPS};
use http::uri::PathAndQuery;
use prost::Message;
use std::sync::Arc;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// A call whose response side some servers open only with the first message.
pub(super) struct Incoming<T> {
    connection: Arc<ReadConnection>,
    call: Call<T>,
    /// Whether the server reports gaps explicitly.
    pub reports_gaps: bool,
}

enum Call<T> {
    Opening(BoxFuture<'static, Result<Response<Streaming<T>>, Status>>),
    Open(Box<Streaming<T>>),
}

impl<T> Incoming<T> {
    pub fn new(
        connection: Arc<ReadConnection>,
        call: impl Future<Output = Result<Response<Streaming<T>>, Status>> + Send + 'static,
    ) -> Self {
        Incoming { connection, call: Call::Opening(Box::pin(call)), reports_gaps: false }
    }

    /// Whether the server has accepted the call.
    pub fn is_open(&self) -> bool {
        matches!(self.call, Call::Open(_))
    }

    /// Waits for the next message. Returns `None` at the end.
    ///
    /// # Errors
    /// The error of the server or the connection, including a failed liveness probe.
    pub async fn next(&mut self) -> Result<Option<T>> {
        loop {
            let connection = self.connection.clone();
            let arrival = tokio::select! {
                biased;
                arrival = self.arrival() => arrival,
                error = connection.silence() => return Err(error),
            };
            self.connection.mark_received();
            match arrival {
                Ok(Some(Arrival::Opened(stream))) => self.call = Call::Open(stream),
                Ok(Some(Arrival::Message(message))) => return Ok(Some(message)),
                Ok(None) => return Ok(None),
                Err(status) => {
                    return Err(Error::from_status("read", &status)
                        .with_node(&self.connection.node)
                        .with_may_have_been_applied(false));
                }
            }
        }
    }

    async fn arrival(&mut self) -> Result<Option<Arrival<T>>, Status> {
        match &mut self.call {
            Call::Opening(call) => {
                let (keys, stream, _) = call.as_mut().await?.into_parts();
                self.reports_gaps = keys.get(READ_GAPS).is_some_and(|value| value == "1");
                Ok(Some(Arrival::Opened(Box::new(stream))))
            }
            Call::Open(stream) => Ok(stream.message().await?.map(Arrival::Message)),
        }
    }
}

enum Arrival<T> {
    Opened(Box<Streaming<T>>),
    Message(T),
}

/// Wraps a message in a request that asks for gap reports and run-encoded ids.
pub(super) fn request_with_extensions<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(READ_GAPS, MetadataValue::from_static("1"));
    request.metadata_mut().insert(ID_RUNS, MetadataValue::from_static("1"));
    request
}

/// Starts a bidirectional call that the generated client does not have.
pub(super) fn streaming_call<Q: Message + 'static, R: Message + Default + 'static>(
    cluster: &Cluster,
    node_client: &NodeClient,
    path: &'static str,
    requests: BoxStream<'static, Q>,
) -> BoxFuture<'static, Result<Response<Streaming<R>>, Status>> {
    let max_bytes = cluster.settings().connection.max_receive_bytes;
    let mut grpc = tonic::client::Grpc::new(node_client.channel.clone()).max_decoding_message_size(max_bytes);
    Box::pin(async move {
        grpc.ready().await.map_err(Status::from_error)?;
        let path = PathAndQuery::from_static(path);
        grpc.streaming(request_with_extensions(requests), path, ProstCodec::default()).await
    })
}

/// Parses a gap report, which has ids but no batch, into its kind and its first and last batch id.
pub(super) fn reported_gap(received: &ReceivedRecord) -> Option<(super::GapKind, u64, u64)> {
    let [first, last] = &received.record_ids[..] else { return None };
    if received.record.is_some() || last.batch_id < first.batch_id {
        return None;
    }
    let kind = if first.batch_index == GAP_TRIMMED { super::GapKind::Trimmed } else { super::GapKind::Lost };
    Some((kind, first.batch_id, last.batch_id))
}
