//! The producer names of a stream.

use super::detached::run_detached;
use crate::error::{Class, Result};
use crate::node_state::access::Access;
use crate::node_state::named_producer;
use crate::stream::check_name;
use hstreamdb_proto::management as wire;

pub(crate) async fn list(
    node: &Access,
    request: wire::ListProducerNamesRequest,
) -> Result<wire::ListProducerNamesResponse> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    let names = named_producer::list(node, &request.stream_name).await?.into_iter().map(|listed| {
        wire::ProducerName {
            name: listed.name,
            last_sequence: listed.last_sequence,
            last_used_ms: i64::try_from(listed.last_used_ms).unwrap_or(i64::MAX),
            is_expired: listed.is_expired,
        }
    });
    Ok(wire::ListProducerNamesResponse { names: names.collect() })
}

pub(crate) async fn delete(node: &Access, request: wire::DeleteProducerNameRequest) -> Result<()> {
    check_name(Class::InvalidStreamName, &request.stream_name)?;
    run_detached(node, move |node| async move {
        named_producer::delete(&node, &request.stream_name, &request.producer_name).await
    })
    .await
}
