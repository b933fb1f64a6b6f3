//! Removes subscriptions, on request or after they have drained a deleted stream.

use super::definition::Definition;
use super::entries::{Entry, Phase};
use super::live::LiveSubscription;
use super::registry::{Subscriptions, in_task};
use super::serving::Claiming;
use super::settings_keys;
use crate::error::{Class, Result, ServerError};
use crate::stream::StreamId;
use hstream_cluster::ownership::Claim;
use hstream_store::{Expect, ShardId, StoreError};
use std::sync::Arc;
use tonic::Code;

/// Maximum attempts to remove a definition that is changed concurrently.
const MAX_REMOVAL_ATTEMPTS: usize = 32;

/// The reason for removing a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// A client deleted it. With `force`, attached consumers do not prevent that.
    Deleted { force: bool },
    /// Its stream was deleted. It is removed only if all remaining records are acknowledged.
    Finished,
}

impl Subscriptions {
    /// Removes subscriptions that a crashed node failed to withdraw.
    ///
    /// A subscription whose shards still exist is kept, because its stream's catalog entry may be lost.
    pub(super) async fn withdraw_orphans(&self) -> Result<()> {
        self.streams.catch_up().await?;
        for entry in self.entries() {
            let definition = entry.definition();
            let gone = |shard: &ShardId| matches!(self.log.tail(*shard), Err(StoreError::ShardNotFound(_)));
            if self.streams.by_id(definition.stream).is_none() && definition.start.keys().all(gone) {
                let subscription = &definition.id;
                tracing::warn!(
                    subscription,
                    "removing a subscription whose stream was deleted during its creation"
                );
                self.remove(&definition).await?;
            }
        }
        Ok(())
    }

    /// Removes a definition, unless another subscription has its name by now.
    pub(super) async fn remove(&self, definition: &Definition) -> Result<()> {
        let key = Definition::key(&definition.id);
        for _ in 0..MAX_REMOVAL_ATTEMPTS {
            let Some(found) = self.entries.fetch(&key).await? else { return Ok(()) };
            // Compare without the incarnation, which a seek changes.
            let there = Definition::decode(&key, &found.value)?;
            if !there.is_same(definition) {
                return Ok(());
            }
            match self.entries.delete(&key, Expect::Version(found.version)).await {
                Ok(()) => {
                    settings_keys::forget(&settings_keys::keys(definition), &*self.meta).await;
                    return Ok(());
                }
                // Its policy was changed.
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let text = format!("subscription {} is being changed concurrently; try again", definition.id);
        Err(ServerError::plain(Code::Aborted, text))
    }

    /// Deletes a subscription and its checkpoints.
    ///
    /// If it was the last reader of a deleted stream, the stream's data is deleted too. Attached consumers
    /// are disconnected with `force`, and otherwise make the call fail.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`], [`Class::FoundActiveConsumers`],
    /// [`Class::SubscriptionIsDeleting`], [`Class::WrongServer`] or any store error. After a store error, the
    /// deletion may have been applied.
    pub async fn delete(self: &Arc<Self>, id: &str, force: bool) -> Result<()> {
        let entry = self.find(id).await?;
        let claim = self.claim(id, Claiming::Anyhow).await?;
        self.delete_claimed(entry, claim, Reason::Deleted { force }).await.map(|_| ())
    }

    /// Deletes a subscription that this node has claimed. Returns false if it remains.
    pub(super) async fn delete_claimed(
        self: &Arc<Self>,
        entry: Arc<Entry>,
        claim: Claim,
        reason: Reason,
    ) -> Result<bool> {
        let this = self.clone();
        in_task(async move {
            let is_gone = this.delete_now(&entry, &claim, reason).await?;
            if is_gone && let Err(error) = this.ownership.forget(&claim).await {
                let subscription = &entry.definition().id;
                tracing::warn!(subscription, %error, "cannot remove the ownership entry of a deleted subscription");
            }
            Ok(is_gone)
        })
        .await
    }

    async fn delete_now(&self, entry: &Entry, claim: &Claim, reason: Reason) -> Result<bool> {
        let id = &entry.definition().id;
        let deleting = || ServerError::new(Class::SubscriptionIsDeleting, id.clone());
        let deleted = || match self.entry(id) {
            Ok(there) if std::ptr::eq(&*there, entry) => deleting(),
            _ => ServerError::new(Class::SubscriptionNotFound, id.clone()),
        };
        if matches!(*entry.phase(), Phase::Deleting) {
            return Err(deleted());
        }
        let _guard = entry.operation_lock.lock().await;
        if reason == Reason::Finished && self.has_left(entry).await? {
            return Ok(false);
        }
        let live = {
            let mut phase = entry.phase();
            let live = match &*phase {
                Phase::Deleting => return Err(deleted()),
                Phase::Running(live) => Some(live.clone()),
                Phase::Idle => None,
            };
            if let Some(live) = &live {
                match reason {
                    Reason::Deleted { force: true } => live.end(deleting()),
                    Reason::Deleted { force: false } if !live.end_if_idle(deleting()) => {
                        return Err(ServerError::new(Class::FoundActiveConsumers, id.clone()));
                    }
                    Reason::Deleted { force: false } => {}
                    Reason::Finished => live.end(finished(&entry.definition())),
                }
            }
            // For a drained subscription, concurrent calls wait instead of failing.
            if reason != Reason::Finished {
                *phase = Phase::Deleting;
            }
            live
        };
        if let Some(live) = live {
            // Save the checkpoints, in case the removal fails.
            if let Err(error) = live.flush().await {
                tracing::warn!(subscription = id, %error, "last checkpoint not written");
            }
            live.seal().await;
        }
        let definition = entry.definition();
        let removed = async {
            // Check that no other node has taken over, and fence earlier writes that could restore the
            // definition.
            self.ownership.settle(claim).await?;
            self.remove(&definition).await
        };
        if let Err(error) = removed.await {
            *entry.phase() = Phase::Idle;
            return Err(error);
        }
        *entry.phase() = Phase::Deleting;
        LiveSubscription::forget_checkpoints(&definition, &*self.meta).await;
        if let Err(error) = self.release(definition.stream).await {
            tracing::warn!(subscription = id, %error, "data of its deleted stream remains until the next start");
        }
        Ok(true)
    }

    /// Deletes the data of an archived stream if it has no readers.
    pub async fn release(&self, stream: StreamId) -> Result<()> {
        if self.is_read(stream).await? { Ok(()) } else { self.streams.drop_archived(stream).await }
    }
}

/// Returns the error that tells consumers that a deleted stream is drained.
fn finished(definition: &Definition) -> ServerError {
    let Definition { id, stream_name, .. } = definition;
    let text = format!(
        "stream {stream_name} was deleted, and subscription {id} has delivered all that was left of it"
    );
    ServerError::explained(Class::StreamNotFound, text)
}
