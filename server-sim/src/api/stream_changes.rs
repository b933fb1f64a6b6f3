//! Changes of existing streams, for admin commands and SQL statements.

use super::detached::run_detached;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::node::resources::Resources;
use crate::stream::{AlteredStream, RetentionChange, StreamStorage, check_name};

/// Maximum retention in seconds, as for a new stream.
const MAX_BACKLOG_SECS: u32 = i32::MAX as u32;
/// Maximum size limit. JSON numbers are exact up to it.
const MAX_RETENTION_BYTES: u64 = (1 << 53) - 1;

pub(super) async fn alter(node: &Access, name: String, change: RetentionChange) -> Result<AlteredStream> {
    check_name(Class::InvalidStreamName, &name)?;
    node.stream(Right::Manage, &name)?;
    let problem = if change == RetentionChange::default() {
        Some("give a retention time, a size limit or both".to_owned())
    } else if change.backlog_secs > Some(MAX_BACKLOG_SECS) {
        Some(format!("the retention can be at most {MAX_BACKLOG_SECS} seconds; 0 is unlimited"))
    } else if change.retention_bytes > Some(MAX_RETENTION_BYTES) {
        Some(format!("the size limit can be at most {MAX_RETENTION_BYTES} bytes; 0 is unlimited"))
    } else {
        None
    };
    if let Some(problem) = problem {
        return Err(ServerError::new(Class::InvalidRequest, problem));
    }
    run_detached(node, move |node| async move {
        let Resources { streams, queries, .. } = node.stream(Right::Manage, &name)?;
        // Such a node reads a stream's retention only when it starts.
        let check_extension = || match queries.possibly_earlier_node() {
            None => Ok(()),
            Some(earlier) => {
                let text = format!(
                    "node {earlier} is starting or runs an earlier release, which would still delete records by the shorter \
                     retention; nothing was changed: try again when all nodes are upgraded and running"
                );
                Err(ServerError::new(Class::Unimplemented, text))
            }
        };
        streams.alter(&name, change, check_extension).await
    })
    .await
}

pub(super) async fn storage(node: &Access, name: &str) -> Result<StreamStorage> {
    check_name(Class::InvalidStreamName, name)?;
    node.stream(Right::Describe, name)?.streams.current_storage(name).await
}

/// Needs the right to manage all streams, because other streams can get replicas too.
pub(super) async fn raise_replicas(
    node: &Access,
    name: Option<String>,
    replicas: Option<u32>,
) -> Result<Vec<(String, u32)>> {
    if let Some(name) = &name {
        check_name(Class::InvalidStreamName, name)?;
    }
    run_detached(node, move |node| async move {
        node.everything(Right::Manage)?.streams.raise_replicas(name.as_deref(), replicas).await
    })
    .await
}

/// Needs the right to manage all streams, because other streams can lose replicas too.
pub(super) async fn lower_replicas(
    node: &Access,
    name: Option<String>,
    replicas: Option<u32>,
) -> Result<Vec<(String, u32)>> {
    if let Some(name) = &name {
        check_name(Class::InvalidStreamName, name)?;
    }
    run_detached(node, move |node| async move {
        node.everything(Right::Manage)?.streams.lower_replicas(name.as_deref(), replicas).await
    })
    .await
}
