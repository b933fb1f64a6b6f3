//! Starts queries that serve one HTTP request and store nothing.

use super::scan::retention_cutoff_ms;
use super::transient_hold::TransientHold;
use super::warnings::{LiveWarnings, about_transient};
use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::{Definition, PUSH_QUERIES, Source, start_positions};
use crate::query::definitions::followed::{logs, with_logs_of_tables};
use crate::query::definitions::inputs::{Input, ViewCopy, context_sources, protected_names};
use crate::query::definitions::statement::invalid_sql;
use crate::query::running::manager::Queries;
use crate::store::ShardId;
use futures::future::BoxFuture;
use hstream_query::engine::{Context, Options, Query};
use hstream_query::{ExpiredBatches, Failure, TransientQuery};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Interval at which a query checks that its views are unchanged.
const VIEW_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A query that runs on this node and leaves no state behind when it is dropped.
pub struct Transient {
    /// The query.
    pub query: TransientQuery,
    /// Its warnings, including those about its tables.
    pub warnings: LiveWarnings,
    /// The streams and tables that it reads, including those behind views. The caller must keep the right to read them.
    pub streams: Vec<String>,
    /// Resolves with an error once one of its views is dropped or replaced.
    pub view_change: BoxFuture<'static, ServerError>,
}

impl Queries {
    /// Starts a transient query.
    ///
    /// # Errors
    /// [`Class::InvalidQuerySql`], [`Class::StreamNotFound`], [`Class::PermissionDenied`]; store errors.
    pub async fn open_transient(
        self: &Arc<Self>,
        caller: &Principal,
        query: &Query,
        context: &Context,
        options: &Options,
    ) -> Result<Transient> {
        let engine = self.context.engine();
        let mut resolved = self.resolve(caller, query, context.rules()).await?;
        let schemas = resolved.schemas("");
        let features = self.common_features(&context.features);
        let plan = |inputs: &[Input]| {
            let mut context = context.clone();
            context.schemas.clone_from(&schemas);
            context.features.clone_from(&features);
            context.sources = context_sources(engine, inputs, &features)?;
            engine.plan(query, &context)
        };
        // An invalid statement fails before its views are copied.
        plan(&resolved.inputs).map_err(|error| self.sql_error(&error))?;
        self.open_logs(&mut resolved, &features).await?;
        let hold = TransientHold::begin(self.context.clone(), &logs(&resolved.inputs)).await?;
        let views = self.load_views(&mut resolved).await?;
        self.start_streams(&mut resolved, options.from_earliest, &[]).await?;
        let cutoffs =
            if options.from_earliest { self.retention_cutoffs(&resolved.inputs) } else { Vec::new() };
        let expired = ExpiredBatches::find(&*self.context.records, cutoffs).await?;
        let operator = plan(&resolved.inputs).map_err(|error| self.sql_error(&error))?;
        let copies: Vec<ViewCopy> = resolved.inputs.iter().filter_map(Input::as_view).cloned().collect();
        self.context.confirm_copies(&copies).await?;
        let logs = logs(&resolved.inputs);
        let tables = self.context.followed_tables(&resolved.inputs);
        let log = self.context.log(logs.iter().flat_map(Source::shards).collect());
        let starts = start_positions(&[resolved.sources(), logs].concat());
        let opened =
            TransientQuery::open_following(log, starts, operator, resolved.seed(views), tables).await;
        let opened = opened.map_err(|failure| match failure {
            Failure::Engine(error) => invalid_sql(&error),
            failure => ServerError::new(Class::ServerNotAvailable, failure.to_string()),
        })?;
        hold.follow(opened.stats());
        let deletion =
            self.context.clone().source_deletion(with_logs_of_tables(resolved.sources(), &resolved.inputs));
        let deletion = async move {
            let _hold = hold;
            deletion.await
        };
        let services = self.context.clone();
        let view_change = async move {
            while !copies.is_empty() {
                sleep(VIEW_POLL_INTERVAL).await;
                if let Some(error) = services.changed_view(&copies).await {
                    return error;
                }
            }
            pending().await
        };
        let mut unstored = Definition::new(PUSH_QUERIES.to_owned(), String::new(), context, 0);
        resolved.store_in(&mut unstored);
        let queries = self.clone();
        let stats = opened.stats();
        Ok(Transient {
            warnings: Box::new(move || {
                [about_transient(&stats), queries.table_warnings(&unstored, &stats.notices())].concat()
            }),
            streams: protected_names(&resolved.inputs).into_iter().map(str::to_owned).collect(),
            query: opened.with_expired(expired).until(Box::pin(deletion)),
            view_change: Box::pin(view_change),
        })
    }

    /// Returns the shards of the streams among `inputs`, with the time before which their records have expired.
    fn retention_cutoffs(&self, inputs: &[Input]) -> Vec<(ShardId, u64)> {
        let starts = inputs.iter().filter_map(Input::as_stream).flat_map(|stream| &stream.start);
        let cutoff =
            |shard| self.context.streams.by_shard(shard).map(|stream| (shard, retention_cutoff_ms(&stream)));
        starts.filter_map(|(shard, ..)| cutoff(*shard)).collect()
    }
}
