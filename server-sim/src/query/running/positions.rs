//! Caches the durable positions of the queries that do not run on this node.

use super::context::QueryContext;
use crate::error::{Class, Result, ServerError};
use crate::query::definitions::definition::{Definition, start_positions};
use crate::store::{ShardId, background};
use hstream_query::{Failure, JournalPositions, Positions};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore};

/// Limits the journals that are read at once, and so the memory for their entries.
static READ_PERMITS: Semaphore = Semaphore::const_new(4);

/// The positions of a query, and the [generation](Definition::reader_generation) to which they belong.
type Cached = (u64, Arc<Mutex<JournalPositions>>);

/// The positions by query name.
#[derive(Debug, Default)]
pub(crate) struct StoredPositions(parking_lot::Mutex<HashMap<String, Cached>>);

impl StoredPositions {
    /// Reads the positions from a query's journal. If that is unreadable, they are the last known ones.
    pub async fn read(
        &self,
        context: &QueryContext,
        query: &Definition,
        journal: ShardId,
    ) -> Result<Positions> {
        let (mut positions, log) = (self.entry(query, journal).lock_owned().await, context.journals.clone());
        let permit = READ_PERMITS.acquire().await;
        // The read outlasts a caller that times out, so that the next call finds its result.
        let read = background::spawn(async move {
            let _permit = permit;
            match positions.refresh(&log).await {
                Err(Failure::Store(error)) => return Err(ServerError::from(error)),
                Err(failure) => tracing::debug!(journal, %failure, "cannot read the position of a query"),
                Ok(()) => {}
            }
            Ok(positions.known().clone())
        });
        read.await.map_err(|error| {
            ServerError::new(
                Class::ServerNotAvailable,
                format!("cannot read the position of a query: {error}; try again"),
            )
        })?
    }

    fn entry(&self, query: &Definition, journal: ShardId) -> Arc<Mutex<JournalPositions>> {
        let (mut cache, generation) = (self.0.lock(), query.reader_generation());
        if let Some((_, known)) = cache.get(&query.id).filter(|known| known.0 == generation) {
            return known.clone();
        }
        let starts =
            start_positions(&query.read_sources()).into_iter().map(|(shard, (batch, _))| (shard, (batch, 0)));
        let new = Arc::new(Mutex::new(JournalPositions::new(journal, starts.collect())));
        cache.insert(query.id.clone(), (generation, new.clone()));
        new
    }

    /// Forgets the queries that no longer exist.
    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.0.lock().retain(|id, _| exists(id));
    }
}
