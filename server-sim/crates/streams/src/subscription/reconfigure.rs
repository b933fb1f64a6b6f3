//! Changes the ack timeout, the window, the policy, the back-off, the sharing and the order of a subscription.

use super::dead_letter_target::Makers;
use super::definition::Definition;
use super::entries::{Entry, Phase};
use super::policy::{Policy, PolicyChange};
use super::queue_settings::QueueSettings;
use super::registry::{Subscriptions, in_task};
use super::serving::Claiming;
use crate::auth::{Principal, Right};
use crate::error::{Class, Result, ServerError};
use crate::stream::Streams;
use hstreamdb_proto::management::Order;
use std::sync::Arc;
use tonic::Code;

/// The maximum of unacknowledged records after a pause, if no other is known. It is that of a new queue.
const RESUMED_MAX_UNACKED: u32 = 10_000;

/// A partial update of a subscription's settings. Fields that are `None` stay unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SettingsChange {
    /// The time after which an unacknowledged record is redelivered.
    pub ack_timeout_secs: Option<u32>,
    /// The maximum number of unacknowledged records.
    pub max_unacked: Option<u32>,
    /// Whether to end a pause. `max_unacked` then applies only if the maximum before the pause is unknown.
    pub resume: bool,
    /// The change of the redelivery policy.
    pub policy: PolicyChange,
    /// 0 also removes the maximum.
    pub backoff_base_ms: Option<u64>,
    /// The longest wait between two attempts.
    pub backoff_max_ms: Option<u64>,
    /// Whether the records of a lost worker wait for the back-off too.
    pub backoff_on_lost_worker: Option<bool>,
    /// Whether several consumers share each shard.
    pub shared: Option<bool>,
    /// See [`QueueSettings::strict_order`].
    pub strict_order: Option<bool>,
    /// Whether a record waits for the earlier ones of its key.
    pub order: Option<Order>,
}

impl SettingsChange {
    fn sets_dead_letters(&self) -> bool {
        self.policy.max_deliveries.is_some() || self.policy.dead_letter_stream.is_some()
    }

    fn sets_backoff(&self) -> bool {
        self.backoff_base_ms.or(self.backoff_max_ms).is_some() || self.backoff_on_lost_worker.is_some()
    }

    fn changes_order(&self, old: QueueSettings) -> bool {
        let changes_key_order = self.order.is_some_and(|order| order != old.order());
        self.shared == Some(!old.shared) || self.strict_order == Some(!old.strict_order) || changes_key_order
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

    /// Replaces `resume` with the maximum that it selects.
    fn resolved(self, old: &Definition, queue: QueueSettings) -> Self {
        let max_unacked = if !self.resume {
            self.max_unacked
        } else if old.max_unacked() == 0 {
            let given = self.max_unacked.filter(|records| *records > 0);
            Some(queue.max_unacked_before_pause.or(given).unwrap_or(RESUMED_MAX_UNACKED))
        } else {
            None
        };
        SettingsChange { max_unacked, resume: false, ..self }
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
        let mut queue = QueueSettings {
            backoff_base_ms: self.backoff_base_ms.unwrap_or(old.backoff_base_ms),
            backoff_max_ms: max_ms.unwrap_or(old.backoff_max_ms),
            backoff_on_lost_worker: self.backoff_on_lost_worker.unwrap_or(old.backoff_on_lost_worker),
            shared: self.shared.unwrap_or(old.shared),
            ..old
        };
        queue.set_order(self.strict_order, self.order)?;
        if old.job_queue && self.changes_order(old) {
            let text =
                "a job queue is always shared, and keeps its order; for another order, create another queue";
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        if old.has_key_order()
            && !queue.has_key_order()
            && self.strict_order.is_none()
            && self.order.is_none()
        {
            let text = "shared alone would end the order of records; also set order, to key or to none";
            return Err(ServerError::new(Class::InvalidRequest, text));
        }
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
    /// Those of [`Subscriptions::set_policy_as`]. FAILED_PRECONDITION for a change of the sharing or the order while
    /// the subscription has consumers.
    pub async fn alter_as(
        self: &Arc<Self>,
        caller: &Principal,
        id: &str,
        change: SettingsChange,
    ) -> Result<(Definition, QueueSettings)> {
        let (entry, claim) = self.to_change(id).await?;
        if change.shared.or(change.strict_order).is_some() || change.order.is_some() {
            let old = entry.definition();
            change.applied_to_definition(&old, &self.streams)?;
            // Only a running subscription knows when the leases of its previous owner's consumers have ended.
            if change.changes_order(self.queue_settings(&old).await?) {
                self.serve(id, Claiming::IfPlacedHere).await?;
            }
        }
        let this = self.clone();
        let caller = caller.clone();
        in_task(async move {
            let _guard = entry.operation_lock.lock().await;
            let old = this.settled_definition(&entry, &claim).await?;
            change.authorise(&caller, &old.policy)?;
            let old_queue = this.queue_settings(&old).await?;
            let change = change.resolved(&old, old_queue);
            let new = change.applied_to_definition(&old, &this.streams)?;
            let mut queue = change.applied_to_queue(old_queue)?;
            if new.max_unacked() == 0 && old.max_unacked() > 0 {
                queue.max_unacked_before_pause = u32::try_from(old.max_unacked()).ok();
            }
            if change.changes_order(old_queue) {
                unload(&entry).await?;
            }

            if let Some(stream) = new.policy.dead_letter.as_ref().filter(|_| change.sets_dead_letters()) {
                let makers = Makers::read(&old, &*this.meta).await?;
                let makers = makers.changed(old.policy.dead_letter.as_ref(), stream, &caller);
                this.ownership.write(&claim, &*this.meta, vec![makers.encode(&old)?]).await?;
                if let Some(live) = entry.live() {
                    live.set_makers(makers);
                }
            }
            if change.sets_backoff() || queue != old_queue {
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

/// Stores the progress of a subscription without consumers, and stops it. Its next consumer restores it as after a
/// failover, with the settings that are stored then.
async fn unload(entry: &Entry) -> Result<()> {
    // An instance from an earlier claim is never used again.
    let Some(live) = entry.live().filter(|live| live.owned()) else { return Ok(()) };
    let id = &live.definition.id;
    let refusal = |state: &str, remedy: &str| {
        let text = format!(
            "subscription {id} {state}, so nothing was changed; to change its sharing or its order, {remedy}"
        );
        Err(ServerError::plain(Code::FailedPrecondition, text))
    };
    {
        let mut state = live.state();
        if state.has_consumers() {
            return refusal("has attached consumers", "stop them first");
        }
        // Such a consumer may still start the records that it was sent, in the old order.
        if state.has_running_leases() {
            return refusal("has a disconnected consumer", "try again after its lease, by default 5 seconds");
        }
        state.end(ServerError::new(
            Class::ServerNotAvailable,
            format!("subscription {id} was changed; attach again"),
        ));
    }
    live.stop.cancel();
    live.flush().await?;
    live.seal().await;
    *entry.phase() = Phase::Idle;
    Ok(())
}
