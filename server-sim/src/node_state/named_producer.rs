//! Opens, lists and deletes named producers for a caller.

use super::access::Access;
use super::resources::Resources;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::stream::{Streams, is_hidden};
use hstream_store::ShardId;
use hstream_streams::named_producer::{Instance, ProducerName};

/// Starts an instance of a named producer, and fences the earlier ones.
///
/// # Errors
/// Fails without the right to write the stream, if the stream does not exist, or if the cluster has a node that is
/// too old. Otherwise as [`NamedProducers::open`](hstream_streams::named_producer::NamedProducers::open).
pub(crate) async fn open(node: &Access, stream: &str, name: &str, instance: u64) -> Result<Instance> {
    let Resources { streams, producers, .. } = node.stream(Right::Write, stream)?;
    node.check_no_older_node()?;
    let (id, shards) = find(streams, stream).await?;
    producers.open(id, &shards, name, instance).await
}

/// Lists the producer names of a stream.
///
/// # Errors
/// Fails if the caller may not see the stream, or if it does not exist. Returns any store error.
pub(crate) async fn list(node: &Access, stream: &str) -> Result<Vec<ProducerName>> {
    let Resources { streams, producers, .. } = node.stream(Right::Describe, stream)?;
    let (id, shards) = find(streams, stream).await?;
    producers.list(id, &shards).await
}

/// Deletes a producer name. This needs the right to manage the stream, because it ends another program's
/// protection from duplicates.
///
/// # Errors
/// Fails without that right, or if the stream or the name does not exist. Returns any store error.
pub(crate) async fn delete(node: &Access, stream: &str, name: &str) -> Result<()> {
    let Resources { streams, producers, .. } = node.stream(Right::Manage, stream)?;
    let (id, shards) = find(streams, stream).await?;
    producers.delete(id, &shards, name).await
}

/// Returns the id and the shards of a stream.
async fn find(streams: &Streams, stream: &str) -> Result<(u64, Vec<ShardId>)> {
    let found = streams.find(stream).await?.filter(|_| !is_hidden(stream));
    let found = found.ok_or_else(|| ServerError::new(Class::StreamNotFound, stream))?;
    Ok((found.id.0, found.shards.iter().map(|shard| shard.id).collect()))
}
