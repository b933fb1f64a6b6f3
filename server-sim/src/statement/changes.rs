//! `SELECT … EMIT CHANGES`.

use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::warnings::LiveWarnings;
use crate::query::{SqlText, Transient, invalid_sql};
use futures::future::BoxFuture;
use hstream_query::engine::{Context, Options, Query};
use hstream_query::{Failure, TransientQuery};

/// A query that runs on this node while its results are taken, and leaves no state behind.
pub(crate) struct Changes {
    pub query: TransientQuery,
    pub warnings: LiveWarnings,
    /// Resolves when the results must end: the caller has lost a right, a view has changed, or this node stops.
    pub ended: BoxFuture<'static, ServerError>,
}

impl Changes {
    pub(super) async fn open(
        node: &Access,
        query: &Query,
        context: &Context,
        options: &Options,
    ) -> Result<Changes> {
        let Transient { query, warnings, streams, view_change } =
            queries(node)?.open_transient(node.caller(), query, context, options).await?;
        let denied = node.ends_read(move |node| {
            streams.iter().try_for_each(|name| node.stream(Right::Read, name).map(drop))
        });
        let ended = async move {
            tokio::select! {
                error = denied => error,
                error = view_change => error,
            }
        };
        Ok(Changes { query, warnings, ended: Box::pin(ended) })
    }
}

/// Converts the failure of a running query for its client.
pub(crate) fn failure_to_error(failure: &Failure) -> ServerError {
    match failure {
        Failure::NoSource(_) => ServerError::explained(Class::StreamNotFound, failure.to_string()),
        Failure::Engine(error) => invalid_sql(error),
        _ => ServerError::new(Class::ServerNotAvailable, failure.to_string()),
    }
}

/// Whether a `SELECT` follows streams, for a client that may leave out `EMIT CHANGES`.
///
/// A stream hides a view of the same name here, because earlier releases of the client read only streams.
pub(crate) async fn follows_streams(node: &Access, sql: SqlText<'_>) -> Result<bool> {
    let queries = queries(node)?;
    for name in &queries.push_sources(node.caller(), sql.text, sql.parameters).unwrap_or_default() {
        let is_stream = node.as_server().streams.by_name(name).is_some()
            && node.can_see(name)
            && queries.view_as_source(name).is_none();
        if is_stream
            || queries.view(name).await.is_err_and(|error| error.class() == Some(Class::ViewNotFound))
        {
            return Ok(true);
        }
    }
    Ok(false)
}
