//! Reads of views. A view is the current state of a grouping query.

use super::definition::Definition;
use super::manager::Queries;
use super::statement::invalid_sql;
use crate::error::{Class, Result, ServerError};
use crate::store::{Lsn, ShardId};
use bytes::Bytes;
use hstream_query::ViewRead;
use hstream_query::engine::Query;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// Maximum wait for a view to start and to catch up with earlier appends.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Poll interval while a view's query is not running yet.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum response size: slightly less than the default limit of our clients.
const MAX_RESPONSE_BYTES: usize = 30 << 20;

impl Queries {
    /// Returns the query that maintains a view. Refreshes the catalog before reporting it missing.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`]; store errors.
    pub async fn view(&self, name: &str) -> Result<Arc<Definition>> {
        let known = || self.context.catalog.read().view(name).cloned();
        if let Some(known) = known() {
            return Ok(known);
        }
        self.context.catalog.catch_up().await?;
        known().ok_or_else(|| ServerError::new(Class::ViewNotFound, name))
    }

    /// Reads the rows of a view that this node serves, each an encoded `Struct`. The rows reflect all earlier
    /// appends.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::InvalidQuerySql`]; [`Class::ServerNotAvailable`] if the view does
    /// not catch up in time.
    pub async fn select(&self, view: &str, select: &Query) -> Result<Vec<Bytes>> {
        let definition = self.view(view).await?;
        let read = self.appended(&definition).await?;
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            if let Some(view_reads) = self.manager.known(&definition.id).and_then(|query| query.view_reads())
            {
                let (answer, answered) = oneshot::channel();
                let view_read = ViewRead { select: select.clone(), read: read.clone(), answer };
                // The read is dropped if the run ends, and is retried with the next run.
                if let Ok(Ok(Ok(rows))) = timeout_at(deadline, async {
                    view_reads.send(view_read).await.map_err(drop)?;
                    Ok::<_, ()>(answered.await)
                })
                .await
                {
                    let rows = rows.map_err(|error| invalid_sql(&error))?;
                    return check_size(rows);
                }
            }
            if Instant::now() >= deadline {
                let why = self.report_of(&definition.id).trouble();
                let why = why.unwrap_or_else(|| "it has not caught up with earlier appends yet".to_owned());
                let text = format!("view {view} is not ready: {why}; try again");
                return Err(ServerError::new(Class::ServerNotAvailable, text));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the last batch of each source shard.
    async fn appended(&self, definition: &Definition) -> Result<Vec<(ShardId, Lsn)>> {
        let log = &self.context.records;
        let shards =
            definition.sources.iter().flat_map(|source| source.start.iter().map(|(shard, _)| *shard));
        let shards: Vec<ShardId> = shards.collect();
        log.catch_up(&shards).await?;
        Ok(shards.into_iter().filter_map(|shard| Some((shard, log.tail(shard).ok()?))).collect())
    }
}

fn check_size(rows: Vec<Bytes>) -> Result<Vec<Bytes>> {
    let bytes: usize = rows.iter().map(Bytes::len).sum();
    if bytes > MAX_RESPONSE_BYTES {
        let text = format!(
            "the answer has {} rows and {bytes} bytes, at most {MAX_RESPONSE_BYTES} are sent: ask for fewer with WHERE",
            rows.len()
        );
        return Err(ServerError::new(Class::ResourceExhausted, text));
    }
    Ok(rows)
}
