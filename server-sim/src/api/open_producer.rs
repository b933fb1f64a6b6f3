//! The `OpenProducer` RPC, which starts an instance of a named producer.

use super::capabilities::with_capabilities;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::node_state::named_producer;
use hstreamdb_proto::extension::{OpenProducerRequest, OpenProducerResponse, ShardSequence};
use tonic::{Request, Response};

pub(super) async fn open_producer(
    node: &Access,
    request: Request<OpenProducerRequest>,
) -> Result<Response<OpenProducerResponse>> {
    let OpenProducerRequest { stream_name, producer_name, instance } = request.into_inner();
    let opened = named_producer::open(node, &stream_name, &producer_name, instance).await?;
    let shards = opened.shards.into_iter().map(|(shard_id, sequence)| ShardSequence { shard_id, sequence });
    let id_prefix = (opened.id >> u64::BITS) as u64;
    let response = OpenProducerResponse { id_prefix, epoch: opened.epoch, shards: shards.collect() };
    Ok(with_capabilities(Response::new(response)))
}
