//! Resolves the source streams of a query, and detects their deletion.

use super::context::QueryContext;
use super::definition::{Definition, Source};
use super::manager::Queries;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::store::{FIRST_LSN, Lsn, ShardId};
use crate::stream::Stream;
use hstream_query::TransientQuery;
use hstream_query::engine::{Context, Options, Query};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Interval at which a query checks that its sources exist. After a deletion it waits this long again, for appends that other
/// nodes had already accepted.
const DELETION_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Queries {
    /// Resolves the sources of a query and their start positions. Sources in `before` keep theirs.
    pub(super) async fn sources(
        &self,
        caller: &Principal,
        query: &Query,
        options: &Options,
        before: &[Source],
    ) -> Result<Vec<Source>> {
        let mut sources = Vec::with_capacity(query.sources.len());
        for name in &query.sources {
            caller.check(Right::Read, name)?;
            let Some(stream) = self.context.streams.find(name).await? else {
                return Err(self.no_stream(caller, name));
            };
            let start = match before.iter().find(|source| source.stream == stream.id) {
                Some(known) => known.start.clone(),
                None => self.start_of(&stream, options.from_earliest).await?,
            };
            sources.push(Source { name: name.clone(), stream: stream.id, start });
        }
        Ok(sources)
    }

    /// Returns the error for a source that is not a stream. It says so if the source is a view that the caller may see.
    pub fn no_stream(&self, caller: &Principal, name: &str) -> ServerError {
        if self.context.catalog.read().view(name).is_none_or(|view| view.check_see(caller).is_err()) {
            return ServerError::new(Class::StreamNotFound, name);
        }
        let text = format!(
            "{name} is a view, and a continuous query reads only streams; read the view with a SELECT without EMIT CHANGES"
        );
        ServerError::new(Class::InvalidSqlStatement, text)
    }

    /// Returns the first batch to read in each shard.
    async fn start_of(&self, stream: &Stream, from_earliest: bool) -> Result<Vec<(ShardId, Lsn)>> {
        let log = &self.context.records;
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        log.catch_up(&shards).await?;
        let first = |shard: ShardId| match from_earliest {
            true => log.trim_point(shard),
            false => Ok(log.tail(shard)?.saturating_add(1)),
        };
        let starts = shards.into_iter().map(|shard| Ok((shard, first(shard)?)));
        starts.collect()
    }

    /// Starts a query that runs on this node and leaves no state behind when it is dropped.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::InvalidSqlStatement`], [`Class::StreamNotFound`],
    /// [`Class::PermissionDenied`]; store errors.
    pub async fn open_transient(
        &self,
        caller: &Principal,
        query: &Query,
        context: &Context,
        options: &Options,
    ) -> Result<TransientQuery> {
        let operator = self.context.engine()?.plan(query, context).map_err(|error| self.sql_error(&error))?;
        let sources = self.sources(caller, query, options, &[]).await?;
        let opened = TransientQuery::open(self.context.records.clone(), start_positions(&sources), operator);
        let opened =
            opened.map_err(|failure| ServerError::new(Class::ServerNotAvailable, failure.to_string()))?;
        Ok(opened.until(Box::pin(self.context.clone().source_deletion(sources))))
    }

    /// Returns the error for a query whose source stream was deleted, according to this node's catalog.
    pub fn deleted_source(&self, definition: &Definition) -> Option<ServerError> {
        let source = self.context.deleted_source(&definition.sources)?;
        let (stream, view, id) = (&source.name, &definition.result.name, &definition.id);
        let text = match definition.is_view {
            true => format!(
                "stream {stream}, the source of view {view}, was deleted; read the last rows after TERMINATE QUERY {id}, or \
                 give the view a new source with CREATE OR REPLACE VIEW"
            ),
            false => format!("stream {stream} was deleted, and the query has read all that was left of it"),
        };
        Some(ServerError::new(Class::StreamNotFound, text))
    }
}

impl QueryContext {
    fn deleted_source<'s>(&self, sources: &'s [Source]) -> Option<&'s Source> {
        sources.iter().find(|source| self.streams.by_id(source.stream).is_none_or(|stream| stream.archived))
    }

    /// Resolves with the shards of a deleted source, once their tails are final.
    pub(super) async fn source_deletion(self: Arc<Self>, sources: Vec<Source>) -> Vec<ShardId> {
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

/// Returns the start LSN of each shard, and the index of its stream in the query.
pub(super) fn start_positions(sources: &[Source]) -> BTreeMap<ShardId, (Lsn, usize)> {
    let mut positions = BTreeMap::new();
    for (index, source) in sources.iter().enumerate() {
        let start = |(shard, next): &(ShardId, Lsn)| (*shard, ((*next).max(FIRST_LSN), index));
        positions.extend(source.start.iter().map(start));
    }
    positions
}
