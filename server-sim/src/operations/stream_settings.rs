//! The retention and replicas of existing streams.

use super::detached::run_detached;
use super::stream::check_size_limit;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::stream::{RetentionChange, check_name};
use hstreamdb_proto::management as wire;

/// Maximum retention in seconds, as for a new stream.
const MAX_BACKLOG_SECS: u32 = i32::MAX as u32;

pub(crate) async fn alter(node: &Access, request: wire::AlterStreamRequest) -> Result<wire::StreamRetention> {
    let wire::AlterStreamRequest {
        stream_name: name,
        backlog_duration_secs,
        retention_bytes,
        idempotency_window_secs,
    } = request;
    let change = RetentionChange { backlog_secs: backlog_duration_secs, retention_bytes };
    check_name(Class::InvalidStreamName, &name)?;
    node.stream(Right::Manage, &name)?;
    let problem = if change == RetentionChange::default() && idempotency_window_secs.is_none() {
        Some("give a retention time, a size limit or both, or an idempotency window".to_owned())
    } else if change.backlog_secs > Some(MAX_BACKLOG_SECS) {
        Some(format!("the retention can be at most {MAX_BACKLOG_SECS} seconds; 0 is unlimited"))
    } else {
        None
    };
    if let Some(problem) = problem {
        return Err(ServerError::new(Class::InvalidRequest, problem));
    }
    check_size_limit(retention_bytes.unwrap_or(0))?;
    run_detached(node, move |node| async move {
        let Resources { streams, .. } = node.stream(Right::Manage, &name)?;
        // An older node may still delete records by the shorter retention.
        let check_extension = || node.check_no_older_node();
        let altered =
            streams.alter_with_window(&name, change, idempotency_window_secs, check_extension).await?;
        Ok(wire::StreamRetention {
            backlog_duration_secs: altered.stream.backlog_secs,
            retention_bytes: altered.retention_bytes,
            new_records_only: altered.earlier_secs.is_some(),
            notice: altered.notice(),
            idempotency_window_secs: Some(streams.idempotency_window_secs(&altered.stream)),
        })
    })
    .await
}

/// Needs the right to manage all streams, because other streams can get replicas too.
pub(crate) async fn raise_replicas(
    node: &Access,
    request: wire::RaiseReplicasRequest,
) -> Result<wire::ChangedReplicas> {
    let wire::RaiseReplicasRequest { stream_name: name, replication_factor } = request;
    name.iter().try_for_each(|name| check_name(Class::InvalidStreamName, name))?;
    let changed = run_detached(node, move |node| async move {
        node.everything(Right::Manage)?.streams.raise_replicas(name.as_deref(), replication_factor).await
    });
    changed.await.map(changed_replicas)
}

/// Needs the right to manage all streams, because other streams can lose replicas too.
pub(crate) async fn lower_replicas(
    node: &Access,
    request: wire::LowerReplicasRequest,
) -> Result<wire::ChangedReplicas> {
    let wire::LowerReplicasRequest { stream_name: name, replication_factor } = request;
    name.iter().try_for_each(|name| check_name(Class::InvalidStreamName, name))?;
    let changed = run_detached(node, move |node| async move {
        node.everything(Right::Manage)?.streams.lower_replicas(name.as_deref(), replication_factor).await
    });
    changed.await.map(changed_replicas)
}

fn changed_replicas(streams: Vec<(String, u32)>) -> wire::ChangedReplicas {
    let stream = |(stream_name, replication_factor)| wire::StreamReplicas { stream_name, replication_factor };
    wire::ChangedReplicas { streams: streams.into_iter().map(stream).collect() }
}

/// Reports the unreachable and under-replicated streams that the caller may see.
pub(crate) fn check(node: &Access) -> Result<wire::CheckStreamsResponse> {
    node.cluster()?;
    let notices = node.replica_warnings().into_iter().map(|warning| wire::ReplicaNotice {
        is_reachable: warning.is_reachable,
        streams: warning.streams.len() as u64,
        text: warning.text,
    });
    Ok(wire::CheckStreamsResponse { notices: notices.collect() })
}
