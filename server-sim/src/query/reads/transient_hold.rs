//! Holds the logs that a transient query follows. The query has no definition, so it stores and renews a pending hold.

use crate::error::Result;
use crate::query::definitions::definition::Source;
use crate::query::definitions::pending_holds::PendingHold;
use crate::query::running::context::QueryContext;
use crate::store::{Expect, background, now_ms};
use crate::task::new_task;
use hstream_query::QueryStats;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Interval at which the hold moves to the query's positions.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// A hold that ends when this is dropped.
#[derive(Debug)]
pub(super) struct TransientHold(watch::Sender<QueryStats>);

impl TransientHold {
    /// Holds all batches of some logs.
    pub async fn begin(context: Arc<QueryContext>, logs: &[Source]) -> Result<TransientHold> {
        let (sender, mut stats) = watch::channel(QueryStats::default());
        if logs.is_empty() {
            return Ok(TransientHold(sender));
        }
        let key = PendingHold::key(&format!(".transient-{}", new_task()));
        let mut hold =
            PendingHold::new(logs.iter().map(|log| log.stream).collect(), context.ownership.me().0);
        context.catalog.put(&key, hold.encode()?, Expect::Any).await?;
        background::spawn(async move {
            while !matches!(timeout(RENEWAL_INTERVAL, stats.changed()).await, Ok(Err(_))) {
                hold.positions = stats.borrow().now().positions.into_iter().collect();
                hold.created_ms = now_ms();
                if let Err(error) =
                    async { context.catalog.put(&key, hold.encode()?, Expect::Any).await }.await
                {
                    tracing::debug!(%error, "cannot renew the hold of a transient query, retrying");
                }
            }
            if let Err(error) = context.catalog.delete(&key, Expect::Any).await {
                tracing::debug!(%error, "cannot remove the hold of a transient query; it expires by itself");
            }
        });
        Ok(TransientHold(sender))
    }

    /// Makes the hold follow the positions of a query.
    pub fn follow(&self, stats: QueryStats) {
        self.0.send_replace(stats);
    }
}
