//! Reads of views. A view is what a query with groups knows at the moment.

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

/// Longest wait for a view that begins, or that has not read yet what its reader may have appended.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause before a view that does not run yet is looked for again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Most bytes of an answer: what our clients take unless they are told otherwise, with some room.
const MAX_RESPONSE_BYTES: usize = 30 << 20;

impl Queries {
    /// The query that fills a view; the store is asked before it is said that there is none.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`]; what the store reports.
    pub async fn view(&self, name: &str) -> Result<Arc<Definition>> {
        let known = || self.context.catalog.read().view(name).cloned();
        if let Some(known) = known() {
            return Ok(known);
        }
        self.context.catalog.fresh().await?;
        known().ok_or_else(|| ServerError::new(Class::ViewNotFound, name))
    }

    /// The rows of a view that this node serves, each an encoded `Struct`, once it has read all that was appended before this call.
    ///
    /// # Errors
    /// [`Class::ViewNotFound`], [`Class::InvalidQuerySql`]; [`Class::ServerNotAvailable`] if the view does not come that far in time.
    pub async fn select(&self, view: &str, select: &Query) -> Result<Vec<Bytes>> {
        let definition = self.view(view).await?;
        let read = self.appended(&definition).await?;
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            if let Some(view_reads) = self.manager.known(&definition.id).and_then(|query| query.view_reads())
            {
                let (answer, answered) = oneshot::channel();
                let view_read = ViewRead { select: select.clone(), read: read.clone(), answer };
                // It is dropped if the run ends. The next one answers.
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
                let why = why.unwrap_or_else(|| "it has not read yet what was appended before".to_owned());
                let text = format!("view {view} is not ready: {why}; try again");
                return Err(ServerError::new(Class::ServerNotAvailable, text));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The last batch of each shard that a query reads.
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
