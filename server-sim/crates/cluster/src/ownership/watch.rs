//! Watches the leases and owner records in the store.

use super::claim::Claim;
use super::owners::OwnershipState;
use super::record::{Holder, OwnerRecord};
use super::resource::Resource;
use hstream_store::{Expect, MetaChange, MetaWatch, StoreError, WatchEvent, background, concurrently};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Delay after a store error.
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl OwnershipState {
    /// Processes changes to leases and owner records until the node stops.
    pub(super) async fn follow(self: Arc<Self>, mut leases: MetaWatch, mut owners: MetaWatch) {
        let mut terms = self.session.terms();
        let mut members = self.members.clone();
        let mut notified = true;
        self.leases.note_members(&members.borrow_and_update());
        loop {
            tokio::select! {
                seen = leases.next() => match seen {
                    Some(WatchEvent::Change(MetaChange { key, value, version })) => {
                        self.leases.note(&key, value.as_deref(), version);
                        self.note_leases();
                    }
                    Some(WatchEvent::Missed) => {
                        while let Err(error) = self.leases.list(&*self.meta).await {
                            tracing::debug!(%error, "cannot list the leases, trying again");
                            tokio::time::sleep(RETRY_DELAY).await;
                        }
                    }
                    None => return,
                },
                seen = owners.next() => match seen {
                    Some(WatchEvent::Change(change)) => self.changed(&change),
                    Some(WatchEvent::Missed) => self.compare_all().await,
                    None => return,
                },
                changed = members.changed(), if notified => match changed {
                    Ok(()) => {
                        self.leases.note_members(&members.borrow_and_update());
                        self.look();
                    }
                    Err(_) => notified = false,
                },
                changed = terms.changed() => match changed {
                    // Drop the claims of the term that ended.
                    Ok(()) => self.claims().retain(|_, claim| claim.is_valid()),
                    Err(_) => return,
                },
            }
        }
    }

    fn changed(self: &Arc<Self>, change: &MetaChange) {
        let Some(resource) = Resource::parse(&change.key) else { return };
        let record = match change.value.as_ref().map(|value| OwnerRecord::decode(&change.key, value)) {
            Some(Ok(record)) => Some(record),
            Some(Err(_)) | None => None,
        };
        self.compare_one(&resource, record.as_ref(), change.version);
        if record.is_some_and(|record| record.node == self.me() && record.session.is_none())
            && let Some(handler) = self.handler(resource.kind)
        {
            handler.look();
        }
        if let Some(write_lock) = self.write_locks().get(&resource) {
            write_lock.news.notify_one();
        }
    }

    fn compare_one(self: &Arc<Self>, resource: &Resource, record: Option<&OwnerRecord>, version: u64) {
        let held = self.claims().get(resource).cloned();
        if let Some(claim) = held
            && !self.compare(&claim, record, version)
        {
            tracing::info!(%resource, "another node takes over");
        }
        let previous = record.and_then(|record| record.previous);
        if previous.is_some_and(|previous| self.is_ours(&previous, &self.session.term())) {
            background::spawn(self.clone().let_go(resource.clone()));
        }
    }

    /// Confirms in the owner record that this node has released a reassigned resource.
    async fn let_go(self: Arc<Self>, resource: Resource) {
        let key = resource.key();
        loop {
            let term = self.session.term();
            let done = self
                .with_write_lock(&resource, async |_: &Notify| {
                    let Some((record, version)) = self.stored(&key).await? else { return Ok(()) };
                    let ours = |previous: &Holder| self.is_ours(previous, &term);
                    if !record.previous.as_ref().is_some_and(ours) || self.held(&resource).is_some() {
                        return Ok(());
                    }
                    let free = OwnerRecord::assigned(record.epoch + 1, record.node, None);
                    match self.write(&key, &free, Expect::Version(version)).await {
                        Ok(_) | Err(StoreError::Conflict { .. }) => Ok(()),
                        Err(error) => Err(error),
                    }
                })
                .await;
            match done {
                Err(error) if term.is_valid() => {
                    tracing::debug!(%resource, %error, "cannot record the release of the resource, trying again");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Ok(()) | Err(_) => return,
            }
        }
    }

    /// Compares all claims with the store after changes were missed.
    async fn compare_all(self: &Arc<Self>) {
        while let Err(error) = self.table.catch_up().await {
            tracing::debug!(%error, "cannot list the owner records, trying again");
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let known = self.table().records().clone();
        let mut held: HashMap<Resource, Claim> = self.claims().clone();
        for (resource, (record, version)) in &known {
            self.compare_one(resource, Some(record), *version);
            held.remove(resource);
        }
        // The remaining claims have no cached record. Check the store, because one may have just been written.
        let checks = held.into_iter().map(|(resource, claim)| async move {
            if let Ok(None) = self.stored(&resource.key()).await {
                self.end(&claim);
            }
        });
        concurrently::all(checks).await;
        for write_lock in self.write_locks().values() {
            write_lock.news.notify_one();
        }
    }
}
