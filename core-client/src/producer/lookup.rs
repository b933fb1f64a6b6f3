//! Refreshes a stream's shard map, sharing one request among concurrent callers.

use super::transport::Transport;
use crate::{error::Result, routing::ShardMap};
use std::sync::Arc;
use tokio::{sync::Mutex, time::Instant};

/// A snapshot of the stream's shards.
#[derive(Debug, Clone)]
pub(super) struct Fetched {
    /// When the request was made. The map reflects all earlier changes.
    pub asked: Instant,
    pub map: Arc<ShardMap>,
}

/// Shared by all pipelines of a producer, so a deleted stream costs one request instead of one per shard.
pub(super) struct ShardLookup {
    transport: Arc<dyn Transport>,
    last: Mutex<Option<(Instant, Result<Fetched>)>>,
}

impl ShardLookup {
    pub fn new(transport: Arc<dyn Transport>) -> Self {
        ShardLookup { transport, last: Mutex::new(None) }
    }

    /// Returns a shard map that was requested after `moment`.
    ///
    /// # Errors
    /// `NotFound` if the stream does not exist, or any other error of the request.
    pub async fn after(&self, moment: Instant) -> Result<Fetched> {
        let mut last = self.last.lock().await;
        if let Some((asked, answer)) = &*last
            && *asked > moment
        {
            return answer.clone();
        }
        let asked = Instant::now();
        let answer = self.transport.shards().await.map(|map| Fetched { asked, map: Arc::new(map) });
        *last = Some((asked, answer.clone()));
        answer
    }
}
