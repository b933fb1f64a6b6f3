//! Deletes a job queue.

use super::parts::{conflict, dead_letter_name, find_subscription};
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::dead_letter_users::DeadLetterUsers;
use crate::node_state::resources::Resources;
use crate::operations::stream;
use crate::operations::subscriptions::check_deletable_here;
use crate::stream::Stream;
use crate::subscription::{Definition, StatusRequest};
use hstreamdb_proto::api::DeleteStreamRequest;
use hstreamdb_proto::management::DeleteQueueRequest;
use std::sync::Arc;

/// Fails with `WrongServer`, before any change, on any node but the subscription's owner.
pub(crate) async fn delete(node: &Access, request: &DeleteQueueRequest) -> Result<()> {
    let name = &request.name;
    let dead_letter_name = dead_letter_name(&request.name)?;
    node.consuming(name)?;
    let resources = node.stream(Right::Manage, name)?;
    let Some(definition) = find_subscription(resources, name).await? else {
        return Err(ServerError::new(Class::SubscriptionNotFound, name.as_str()));
    };
    resources.queries.context().catalog.catch_up().await?;
    let streams = own_streams(node, &definition, &dead_letter_name);
    for stream in &streams {
        node.stream(Right::Manage, &stream.name)?;
        resources.queries.check_not_table_stream(node.caller(), &stream.name).await?;
    }
    check_deletable_here(node, name).await?;
    if !request.force {
        check_unused(node, &definition, &streams).await?;
    }
    for own in &streams {
        let request =
            DeleteStreamRequest { stream_name: own.name.clone(), ignore_non_exist: true, force: true };
        stream::delete(node, request).await?;
    }
    // A subscription without a lag has ended with its stream, and a new queue may have the name by now.
    if !resources.subscriptions.get(name).is_ok_and(|current| current.stream == definition.stream) {
        return Ok(());
    }
    match resources.subscriptions.delete(name, true).await {
        Err(error) if error.class() == Some(Class::SubscriptionNotFound) => Ok(()),
        deleted => deleted,
    }
}

/// Returns the streams to delete, in that order. A dead-letter stream stays if it was replaced, or has other users.
fn own_streams(node: &Access, definition: &Definition, dead_letter_name: &str) -> Vec<Arc<Stream>> {
    let streams = &node.as_server().streams;
    let is_in_use = definition.policy.dead_letter.as_ref().is_some_and(|used| used.name == dead_letter_name);
    let is_own =
        |stream: &Arc<Stream>| is_in_use && DeadLetterUsers::of(node, &stream.name, stream.id).count() <= 1;
    let jobs = streams.by_id(definition.stream).filter(|jobs| !jobs.archived);
    streams.by_name(dead_letter_name).filter(is_own).into_iter().chain(jobs).collect()
}

async fn check_unused(node: &Access, definition: &Definition, streams: &[Arc<Stream>]) -> Result<()> {
    let Resources { log, subscriptions, .. } = node.as_server();
    let name = &definition.id;
    DeadLetterUsers::check_none(node, name, definition.stream).await?;
    let shards: Vec<_> =
        streams.iter().flat_map(|stream| stream.shards.iter()).map(|shard| shard.id).collect();
    log.catch_up(&shards).await?;
    let lag: u64 = subscriptions.measured_lag(name).await?.iter().map(|shard| shard.value.lag.records).sum();
    let status =
        subscriptions.status(name, StatusRequest { may_read: false, is_owner_missing: false }).await?;
    let mut others = subscriptions.with_prefix("");
    others.retain(|other| other.id != *name && streams.iter().any(|stream| stream.id == other.stream));
    let uses = [
        ("unfinished jobs", lag.max(status.waiting_records)),
        ("scheduled jobs", status.scheduled_records),
        ("dead letters", status.dead_letters),
        ("workers", status.consumers.into()),
        ("other subscriptions", others.len() as u64),
    ];
    let uses: Vec<_> =
        uses.iter().filter(|(_, count)| *count > 0).map(|(kind, count)| format!("{kind}: {count}")).collect();
    if uses.is_empty() {
        return Ok(());
    }
    Err(conflict(format!("queue {name:?} is in use ({}); to delete it anyway, use force", uses.join(", "))))
}
