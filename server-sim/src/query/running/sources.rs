//! Detects the deletion of a query's source streams.

use super::context::QueryContext;
use super::manager::Queries;
use crate::error::{Class, ServerError};
use crate::query::definitions::definition::{Definition, Source};
use crate::store::ShardId;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Interval at which a query checks that its sources exist. After a deletion it waits this long again, for appends that
/// other nodes had already accepted.
const DELETION_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Queries {
    /// Returns the error for a query whose source stream was deleted, according to this node's catalog.
    pub fn deleted_source(&self, definition: &Definition) -> Option<ServerError> {
        let source = self.context.deleted_source(&definition.sources)?;
        let stream = &source.name;
        let view = &definition.result.name;
        let id = &definition.id;
        let text = match definition.is_view {
            true => format!(
                "stream {stream}, the source of view {view}, was deleted; read the last rows after TERMINATE QUERY {id}, or \
                 give the view a new source with CREATE OR REPLACE VIEW"
            ),
            false => format!("stream {stream} was deleted, and the query has read all that was left of it"),
        };
        Some(ServerError::explained(Class::StreamNotFound, text))
    }
}

impl QueryContext {
    /// Returns a source that was deleted, according to this node's catalog.
    pub(in crate::query) fn deleted_source<'s>(&self, sources: &'s [Source]) -> Option<&'s Source> {
        sources.iter().find(|source| self.streams.by_id(source.stream).is_none_or(|stream| stream.archived))
    }

    /// Resolves with the shards of a deleted source, once their tails are final.
    pub(in crate::query) async fn source_deletion(self: Arc<Self>, sources: Vec<Source>) -> Vec<ShardId> {
        loop {
            let deleted = self.deleted_source(&sources);
            sleep(DELETION_POLL_INTERVAL).await;
            let shards: Vec<ShardId> = deleted.into_iter().flat_map(Source::shards).collect();
            if !shards.is_empty() && self.records.catch_up(&shards).await.is_ok() {
                return shards;
            }
        }
    }
}
