//! Expires the temporary queries that clients create to display live results.
//!
//! A temporary query is in use while a consumer is attached to its result stream. Each node records that use
//! for the consumers that it serves. Once a query has been unused for a while, its owner deletes it with its
//! stream and subscriptions.

use crate::cluster::ownership::Kind;
use crate::error::{Class, Result};
use crate::query::definitions::catalog::use_key;
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use crate::store::{Expect, now_ms};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Interval between checks of temporary queries.
const SWEEP_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 15 });

pub(crate) async fn sweep(queries: Weak<Queries>, closed: CancellationToken) {
    loop {
        tokio::select! {
            () = closed.cancelled() => return,
            () = sleep(SWEEP_INTERVAL) => {}
        }
        let Some(queries) = queries.upgrade() else { return };
        queries.stopped_views.evict_idle();
        for definition in queries.temporary() {
            if let Err(error) = queries.maintain_temporary(&definition).await {
                tracing::debug!(query = definition.id, %error, "the maintenance of a temporary query failed");
            }
        }
    }
}

impl Queries {
    fn temporary(&self) -> Vec<Arc<Definition>> {
        let catalog = self.context.catalog.read();
        catalog.definitions().filter(|definition| definition.is_temporary()).cloned().collect()
    }

    /// Records that a temporary or push query is still in use, if the last record is old.
    pub(super) async fn renew_use(&self, definition: &Definition) -> Result<()> {
        let catalog = &self.context.catalog;
        if catalog.read().is_renewal_due(definition) {
            catalog.put(&use_key(&definition.id), now_ms().to_string().into(), Expect::Any).await?;
        }
        Ok(())
    }

    async fn maintain_temporary(&self, definition: &Definition) -> Result<()> {
        let id = &definition.id;
        let subscriptions = &self.context.subscriptions;
        let readers = subscriptions.with_prefix("");
        let readers = readers.iter().filter(|one| one.stream == definition.result.stream);
        let readers: Vec<&str> = readers.map(|one| one.id.as_str()).collect();
        let is_read =
            |reader: &&str| subscriptions.consumers(reader).is_ok_and(|consumers| !consumers.is_empty());
        if readers.iter().any(is_read) {
            return self.renew_use(definition).await;
        }
        if !self.context.catalog.read().is_over(definition) {
            return Ok(());
        }
        let ownership = &self.context.ownership;
        for reader in readers {
            if ownership.is_here(Kind::Subscription, reader) {
                subscriptions.delete(reader, true).await?;
            }
        }
        // Wait until other nodes have deleted their subscriptions.
        if ownership.is_here(Kind::Query, id) && !subscriptions.is_read(definition.result.stream).await? {
            match self.terminate(id).await {
                Err(error) if error.class() != Some(Class::QueryNotRunning) => return Err(error),
                _ => {}
            }
            self.drop_stream(&definition.result.name).await?;
            self.delete_if(id, true).await?;
            tracing::info!(query = id, "a temporary query was no longer in use and was removed");
        }
        Ok(())
    }
}
