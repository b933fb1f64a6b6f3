//! Opens a named producer for a caller.

use super::access::Access;
use super::resources::Resources;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::stream::is_hidden;
use hstream_streams::named_producer::Instance;

/// Starts an instance of a named producer, and fences the earlier ones.
///
/// # Errors
/// Fails without the right to write the stream, if the stream does not exist, or if the cluster has a node of an
/// earlier release. Otherwise as [`NamedProducers::open`](hstream_streams::named_producer::NamedProducers::open).
pub(crate) async fn open(node: &Access, stream: &str, name: &str, instance: u64) -> Result<Instance> {
    let Resources { streams, producers, queries, .. } = node.stream(Right::Write, stream)?;
    // Such a node would take each batch for a new producer, and fill its producer table.
    let earlier = queries.earlier_node().map(|earlier| format!("node {earlier}"));
    if let Some(earlier) = earlier.or_else(|| node.ownership.have_earlier_release().then(|| "a node".into()))
    {
        let text = format!("{earlier} runs an earlier release, which has no named producers; upgrade it");
        return Err(ServerError::new(Class::Unimplemented, text));
    }
    let found = streams.find(stream).await?.filter(|_| !is_hidden(stream));
    let found = found.ok_or_else(|| ServerError::new(Class::StreamNotFound, stream))?;
    let shards: Vec<_> = found.shards.iter().map(|shard| shard.id).collect();
    producers.open(found.id.0, &shards, name, instance).await
}
