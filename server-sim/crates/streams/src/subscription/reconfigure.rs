//! Changes the policy and the back-off of a subscription.

use super::dead_letter_target::Makers;
use super::definition::Definition;
use super::entries::Phase;
use super::policy::{Policy, PolicyChange};
use super::queue_settings::QueueSettings;
use super::registry::{Subscriptions, in_task};
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use std::sync::Arc;

impl Subscriptions {
    /// Changes a subscription's policy. The change is durable and in effect on return.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`], [`Class::SubscriptionIsDeleting`], [`Class::WrongServer`], an
    /// error for an invalid [`PolicyChange`], or any store error.
    pub async fn set_policy(self: &Arc<Self>, id: &str, change: PolicyChange) -> Result<Policy> {
        self.set_policy_as(&Principal::anonymous(), id, change).await
    }

    /// Like [`Subscriptions::set_policy`]. After a change of the delivery limit or the dead-letter stream, dead letters
    /// are written with the rights of `caller`.
    ///
    /// # Errors
    /// Also [`Class::PermissionDenied`], unless the caller may write to the old and the new dead-letter stream.
    #[doc(hidden)]
    pub async fn set_policy_as(
        self: &Arc<Self>,
        caller: &Principal,
        id: &str,
        change: PolicyChange,
    ) -> Result<Policy> {
        let (entry, claim) = self.to_change(id).await?;
        let (this, caller) = (self.clone(), caller.clone());
        in_task(async move {
            let _guard = entry.operation_lock.lock().await;
            let definition = entry.definition();
            if matches!(*entry.phase(), Phase::Deleting) {
                return Err(ServerError::new(Class::SubscriptionIsDeleting, definition.id.clone()));
            }
            let old = definition.policy.dead_letter.as_ref();
            let affects_dead_letters = change.max_deliveries.is_some() || change.dead_letter_stream.is_some();
            if affects_dead_letters {
                let mut streams = old.map(|old| &old.name).into_iter().chain(&change.dead_letter_stream);
                streams.try_for_each(|stream| caller.check(Right::Write, stream))?;
            }
            let policy = definition.policy.changed(change, definition.stream, &this.streams)?;
            if affects_dead_letters && let Some(new) = &policy.dead_letter {
                this.ownership.settle(&claim).await?;
                let makers = Makers::read(&definition, &*this.meta).await?.changed(old, new, &caller);
                this.ownership.write(&claim, &*this.meta, vec![makers.encode(&definition)?]).await?;
                if let Some(live) = entry.live() {
                    live.set_makers(makers);
                }
            }
            let changed = Definition { policy: policy.clone(), ..(*definition).clone() };
            entry.redefine(changed.clone(), &[], &*this.meta, &this.ownership, &claim).await?;
            if let Some(live) = entry.live() {
                live.redefine(&changed);
            }
            Ok(policy)
        })
        .await
    }

    /// Changes the given back-off settings. A base of 0 also removes the maximum. The change is durable on return.
    ///
    /// # Errors
    /// Those of [`Subscriptions::set_policy`].
    pub async fn set_backoff(
        self: &Arc<Self>,
        id: &str,
        base_ms: Option<u64>,
        max_ms: Option<u64>,
    ) -> Result<QueueSettings> {
        let (entry, claim) = self.to_change(id).await?;
        let this = self.clone();
        in_task(async move {
            let _guard = entry.operation_lock.lock().await;
            let definition = entry.definition();
            if matches!(*entry.phase(), Phase::Deleting) {
                return Err(ServerError::new(Class::SubscriptionIsDeleting, definition.id.clone()));
            }
            this.ownership.settle(&claim).await?;
            let mut settings = this.queue_settings(&definition).await?;
            settings.backoff_base_ms = base_ms.unwrap_or(settings.backoff_base_ms);
            settings.backoff_max_ms =
                max_ms.or(base_ms.filter(|ms| *ms == 0)).unwrap_or(settings.backoff_max_ms);
            settings.check()?;
            let value = (QueueSettings::key(&definition), settings.encode()?);
            this.ownership.write(&claim, &*this.meta, vec![value]).await?;
            if let Some(live) = entry.live() {
                live.state().set_backoff(settings);
            }
            Ok(settings)
        })
        .await
    }
}
