//! Changes the ack timeout, the window, the policy and the back-off of a subscription.

use super::dead_letter_target::Makers;
use super::definition::Definition;
use super::policy::{Policy, PolicyChange};
use super::queue_settings::QueueSettings;
use super::registry::{Subscriptions, in_task};
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::stream::Streams;
use std::sync::Arc;

/// A partial update of a subscription's settings. Fields that are `None` stay unchanged.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SettingsChange {
    pub ack_timeout_secs: Option<u32>,
    pub max_unacked: Option<u32>,
    pub policy: PolicyChange,
    /// 0 also removes the maximum.
    pub backoff_base_ms: Option<u64>,
    pub backoff_max_ms: Option<u64>,
}

impl SettingsChange {
    fn sets_dead_letters(&self) -> bool {
        self.policy.max_deliveries.is_some() || self.policy.dead_letter_stream.is_some()
    }

    fn sets_backoff(&self) -> bool {
        self.backoff_base_ms.or(self.backoff_max_ms).is_some()
    }

    /// Checks the caller's right to write to the old and the new dead-letter stream, if the change affects them.
    fn authorise(&self, caller: &Principal, policy: &Policy) -> Result<()> {
        // The back-off and the ack timeout decide how soon a record becomes a dead letter.
        if !self.sets_dead_letters() && !self.sets_backoff() && self.ack_timeout_secs.is_none() {
            return Ok(());
        }
        let old = policy.dead_letter.iter().map(|old| &old.name);
        old.chain(&self.policy.dead_letter_stream).try_for_each(|stream| caller.check(Right::Write, stream))
    }

    fn applied_to_definition(&self, old: &Definition, streams: &Streams) -> Result<Definition> {
        let number = |name: &str, given: Option<u32>, least: i32, old: i32| {
            let Some(given) = given else { return Ok(old) };
            i32::try_from(given).ok().filter(|given| *given >= least).ok_or_else(|| {
                let text = format!("{name} is {given}; it must be from {least} to {}", i32::MAX);
                ServerError::new(Class::InvalidRequest, text)
            })
        };
        Ok(Definition {
            ack_timeout_secs: number("ack_timeout_secs", self.ack_timeout_secs, 1, old.ack_timeout_secs)?,
            max_unacked: number("max_unacked_records", self.max_unacked, 0, old.max_unacked)?,
            policy: old.policy.changed(self.policy.clone(), old.stream, streams)?,
            ..old.clone()
        })
    }

    fn applied_to_queue(&self, old: QueueSettings) -> Result<QueueSettings> {
        let max_ms = self.backoff_max_ms.or(self.backoff_base_ms.filter(|ms| *ms == 0));
        let queue = QueueSettings {
            backoff_base_ms: self.backoff_base_ms.unwrap_or(old.backoff_base_ms),
            backoff_max_ms: max_ms.unwrap_or(old.backoff_max_ms),
            ..old
        };
        queue.check().map(|()| queue)
    }
}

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
        let change = SettingsChange { policy: change, ..SettingsChange::default() };
        Ok(self.alter_as(caller, id, change).await?.0.policy)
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
        let change =
            SettingsChange { backoff_base_ms: base_ms, backoff_max_ms: max_ms, ..SettingsChange::default() };
        Ok(self.alter_as(&Principal::anonymous(), id, change).await?.1)
    }

    /// Changes settings of a subscription, and returns all of them. Nothing is written unless the whole change is
    /// valid.
    ///
    /// # Errors
    /// Those of [`Subscriptions::set_policy_as`].
    #[doc(hidden)]
    pub async fn alter_as(
        self: &Arc<Self>,
        caller: &Principal,
        id: &str,
        change: SettingsChange,
    ) -> Result<(Definition, QueueSettings)> {
        let (entry, claim) = self.to_change(id).await?;
        let (this, caller) = (self.clone(), caller.clone());
        in_task(async move {
            let _guard = entry.operation_lock.lock().await;
            let old = this.settled_definition(&entry, &claim).await?;
            change.authorise(&caller, &old.policy)?;
            let new = change.applied_to_definition(&old, &this.streams)?;
            let queue = change.applied_to_queue(this.queue_settings(&old).await?)?;

            if let Some(stream) = new.policy.dead_letter.as_ref().filter(|_| change.sets_dead_letters()) {
                let makers = Makers::read(&old, &*this.meta).await?;
                let makers = makers.changed(old.policy.dead_letter.as_ref(), stream, &caller);
                this.ownership.write(&claim, &*this.meta, vec![makers.encode(&old)?]).await?;
                if let Some(live) = entry.live() {
                    live.set_makers(makers);
                }
            }
            if change.sets_backoff() {
                this.ownership
                    .write(&claim, &*this.meta, vec![(QueueSettings::key(&old), queue.encode()?)])
                    .await?;
                if let Some(live) = entry.live() {
                    live.state().set_backoff(queue);
                }
            }
            if new != *old {
                entry.redefine(new.clone(), &[], &*this.meta, &this.ownership, &claim).await?;
            }
            if let Some(live) = entry.live() {
                live.redefine(&new);
            }
            Ok((new, queue))
        })
        .await
    }
}
