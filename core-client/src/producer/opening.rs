//! The `OpenProducer` call, which starts an instance of a named producer.

use super::sequencing::NamedInstance;
use crate::{
    cluster::{Cluster, NodeClient, Target},
    error::{Error, ErrorKind, Result},
    retry::Operation,
    routing::ShardMap,
};
use hstreamdb_proto::extension::{OPEN_PRODUCER, OpenProducerRequest, OpenProducerResponse};
use http::uri::PathAndQuery;
use std::time::Duration;
use tonic::{Request, Status, client::Grpc};
use tonic_prost::ProstCodec;

/// The server writes a fence to every shard.
const OPEN: Operation = Operation::repeatable("open producer").with_min_timeout(Duration::from_secs(30));

/// Fences the earlier instances of the name. Returns the producer id and the new instance.
///
/// # Errors
/// `Unimplemented` if a node does not support named producers. `FailedPrecondition` if the name has expired.
pub(super) async fn open(
    cluster: &Cluster,
    stream: &str,
    map: &ShardMap,
    name: &str,
) -> Result<(u128, NamedInstance)> {
    let request = OpenProducerRequest {
        stream_name: stream.to_owned(),
        producer_name: name.to_owned(),
        instance: cluster.random_u128() as u64,
    };
    let attempt = |node_client: &NodeClient| {
        let mut calls = Grpc::new(node_client.channel.clone());
        let request = Request::new(request.clone());
        async move {
            calls.ready().await.map_err(Status::from_error)?;
            let codec = ProstCodec::<OpenProducerRequest, OpenProducerResponse>::default();
            calls.unary(request, PathAndQuery::from_static(OPEN_PRODUCER), codec).await
        }
    };
    let (_, response) =
        cluster.call_contact(OPEN, Some(stream), Target::Any, attempt).await.map_err(explain)?;
    let OpenProducerResponse { id_prefix, epoch, shards } = response.into_inner();
    if shards.len() != map.ranges().len() || !shards.iter().all(|shard| map.has_shard(shard.shard_id)) {
        let error =
            Error::new(ErrorKind::Routing, "open producer").with_resource(stream).with_retryable(true);
        return Err(error.with_message("the stream was recreated meanwhile; open the producer again"));
    }
    let stored = shards.into_iter().filter_map(|shard| Some((shard.shard_id, shard.sequence?))).collect();
    Ok((u128::from(id_prefix) << u64::BITS, NamedInstance::new(name.to_owned(), epoch, stored)))
}

/// Names the feature if the server does not know the call.
fn explain(error: Error) -> Error {
    if error.kind() != ErrorKind::Unimplemented || error.code().is_some() {
        return error;
    }
    error.with_message("the server has no named producers; use a producer without a name")
}
