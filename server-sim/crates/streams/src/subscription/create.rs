//! Creates subscriptions.
//!
//! The module of [`Streams`] describes how creation is coordinated with a concurrent deletion of the stream.

use super::dead_letter_target::Makers;
use super::definition::Definition;
use super::policy::{Policy, PolicyChange};
use super::queue_settings::QueueSettings;
use super::registry::{Subscriptions, in_task};
use super::settings_keys::{self, HOLDS, JOB_QUEUES};
use crate::auth::Principal;
use crate::error::{Class, Result, ServerError};
use crate::stream::Stream;
#[cfg(doc)]
use crate::stream::Streams;
use hstream_store::{Expect, Lsn, ShardId, StoreError, background, now_ms};
use hstreamdb_proto::api::SpecialOffset;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tonic::Code;

/// Maximum attempts of a creation that races with changes to its stream or name.
const MAX_ATTEMPTS: usize = 32;
/// Delay between attempts to confirm that a new subscription's stream still exists.
const SETTLE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The settings of a new subscription. The caller validates the names.
#[derive(Debug, Clone)]
pub struct NewSubscription {
    /// Name of the subscription.
    pub id: String,
    /// Name of the stream to read.
    pub stream_name: String,
    /// Seconds until an unacknowledged record is redelivered.
    pub ack_timeout_secs: i32,
    /// Maximum number of unacknowledged records. 0 delivers nothing.
    pub max_unacked: i32,
    /// `SpecialOffset` as sent.
    pub offset: i32,
    /// Settings that extend the upstream protocol.
    pub policy: PolicyChange,
}

impl Subscriptions {
    /// Creates a subscription. It is durable on return.
    ///
    /// Records appended after the return are always delivered, even with LATEST. A subscription of the same
    /// name that has drained a deleted stream is replaced.
    ///
    /// # Errors
    /// Returns [`Class::NonExistentStream`], [`Class::InvalidSubscriptionOffset`],
    /// [`Class::SubscriptionExists`], an error for an invalid [`PolicyChange`], or any store error.
    pub async fn create(self: &Arc<Self>, new: NewSubscription) -> Result<Arc<Definition>> {
        self.create_queue(new, QueueSettings::default()).await
    }

    /// Like [`Subscriptions::create`], with a back-off or strict order.
    ///
    /// # Errors
    /// Those of [`Subscriptions::create`], and [`Class::InvalidRequest`] for settings that are out of range.
    pub async fn create_queue(
        self: &Arc<Self>,
        new: NewSubscription,
        settings: QueueSettings,
    ) -> Result<Arc<Definition>> {
        self.create_as(&Principal::anonymous(), new, settings).await
    }

    /// Like [`Subscriptions::create_queue`]. Dead letters are written with the rights of `caller`.
    ///
    /// # Errors
    /// Those of [`Subscriptions::create_queue`].
    pub async fn create_as(
        self: &Arc<Self>,
        caller: &Principal,
        new: NewSubscription,
        settings: QueueSettings,
    ) -> Result<Arc<Definition>> {
        self.create_holding(caller, new, settings, false).await
    }

    /// Like [`Subscriptions::create_as`]. With `hold_records`, the stream keeps its records until they are
    /// acknowledged.
    ///
    /// # Errors
    /// Those of [`Subscriptions::create_queue`].
    pub async fn create_holding(
        self: &Arc<Self>,
        caller: &Principal,
        new: NewSubscription,
        settings: QueueSettings,
        hold_records: bool,
    ) -> Result<Arc<Definition>> {
        settings.check()?;
        let this = self.clone();
        let caller = caller.clone();
        in_task(async move {
            for _ in 0..MAX_ATTEMPTS {
                if let Some(created) = this.try_create(&caller, &new, settings, hold_records).await? {
                    return Ok(created);
                }
            }
            let text = format!("subscription {} is being created or deleted concurrently; try again", new.id);
            Err(ServerError::plain(Code::Aborted, text))
        })
        .await
    }

    /// Makes one attempt. Returns `None` if the caller should retry immediately.
    async fn try_create(
        self: &Arc<Self>,
        caller: &Principal,
        new: &NewSubscription,
        settings: QueueSettings,
        hold_records: bool,
    ) -> Result<Option<Arc<Definition>>> {
        let Some(stream) = self.streams.find(&new.stream_name).await? else {
            return Err(no_stream(new));
        };
        let offset = SpecialOffset::try_from(new.offset)
            .map_err(|_| ServerError::new(Class::InvalidSubscriptionOffset, Value::Null))?;
        self.make_room(&new.id).await?;
        let policy = Policy::default().changed(new.policy.clone(), stream.id, &self.streams)?;
        if hold_records {
            self.streams.prepare_hold(stream.id).await?;
        }
        let start = match self.first_of(&stream, offset).await {
            Ok(start) => start,
            // A deletion removes the shards first, so the stream may be in the middle of one.
            Err(StoreError::ShardNotFound(_)) if !self.streams.is_named(&stream.name, stream.id).await? => {
                return self.retry_if_recreated(new);
            }
            Err(error) => return Err(error.into()),
        };
        let definition = Definition {
            id: new.id.clone(),
            incarnation: rand::random(),
            stream: stream.id,
            stream_name: new.stream_name.clone(),
            ack_timeout_secs: new.ack_timeout_secs,
            max_unacked: new.max_unacked,
            offset: new.offset,
            created_ms: now_ms(),
            start,
            policy,
        };
        // Write the settings first, so that no consumer sees the subscription without them.
        let mut values = Vec::from_iter(hold_records.then(|| settings_keys::flag(HOLDS, &definition)));
        values.extend(settings.job_queue.then(|| settings_keys::flag(JOB_QUEUES, &definition)));
        if settings != QueueSettings::default() {
            values.push((QueueSettings::key(&definition), settings.encode()?));
        }
        let makers =
            definition.policy.dead_letter.as_ref().map(|new| Makers::default().changed(None, new, caller));
        if let Some(makers) = makers.filter(|makers| *makers != Makers::default()) {
            values.push(makers.encode(&definition)?);
        }
        let Some(stored_settings) = settings_keys::create(values, &*self.meta).await? else {
            tokio::time::sleep(Duration::from_millis(1)).await;
            return Ok(None);
        };
        if hold_records {
            // This node must not report the new subscription without its hold.
            self.entries.catch_up().await?;
        }
        let key = Definition::key(&definition.id);
        let written = self.entries.put(&key, definition.encode()?, Expect::Absent).await;
        let stays = match written {
            Ok(_) => self.streams.confirm(&definition.stream_name, definition.stream).await,
            // Another node created one that this node's mirror does not have yet.
            Err(StoreError::Conflict { .. }) => {
                self.entries.fetch(&key).await?;
                let is_own = self.get(&new.id).is_ok_and(|there| there.incarnation == definition.incarnation);
                if !is_own {
                    settings_keys::forget(&stored_settings, &*self.meta).await;
                }
                return Ok(None);
            }
            Err(error @ StoreError::Unreachable(_)) => Err(error.into()),
            Err(error) => return Err(error.into()),
        };
        match stays {
            Ok(true) => Ok(Some(Arc::new(definition))),
            Ok(false) => {
                self.withdraw(&definition).await?;
                self.retry_if_recreated(new)
            }
            Err(error) => {
                background::spawn(settle(Arc::downgrade(self), definition));
                Err(error)
            }
        }
    }

    /// Handles a stream that was deleted meanwhile. Requests a retry if it has been re-created.
    fn retry_if_recreated(&self, new: &NewSubscription) -> Result<Option<Arc<Definition>>> {
        if self.streams.by_name(&new.stream_name).is_some() { Ok(None) } else { Err(no_stream(new)) }
    }

    /// Returns the start LSN of each shard for a subscription created now.
    async fn first_of(
        &self,
        stream: &Stream,
        offset: SpecialOffset,
    ) -> Result<BTreeMap<ShardId, Lsn>, StoreError> {
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        self.log.catch_up(&shards).await?;
        let first = |shard: ShardId| match offset {
            SpecialOffset::Earliest => self.log.trim_point(shard),
            SpecialOffset::Latest => Ok(self.log.tail(shard)?.saturating_add(1)),
        };
        shards.into_iter().map(|shard| Ok((shard, first(shard)?))).collect()
    }

    /// Removes a subscription whose stream was deleted during its creation, and releases the stream's data.
    async fn withdraw(&self, definition: &Definition) -> Result<()> {
        self.remove(definition).await?;
        self.release(definition.stream).await
    }
}

fn no_stream(new: &NewSubscription) -> ServerError {
    ServerError::new(Class::NonExistentStream, new.stream_name.clone())
}

/// Retries confirming the stream of a possibly written subscription, and withdraws it if the stream is gone.
async fn settle(subscriptions: Weak<Subscriptions>, definition: Definition) {
    loop {
        tokio::time::sleep(SETTLE_RETRY_DELAY).await;
        let Some(subscriptions) = subscriptions.upgrade() else { return };
        if subscriptions.is_closed() {
            return;
        }
        let settled = match subscriptions.streams.confirm(&definition.stream_name, definition.stream).await {
            Ok(true) => Ok(()),
            Ok(false) => subscriptions.withdraw(&definition).await,
            Err(error) => Err(error),
        };
        match settled {
            Ok(()) => return,
            Err(error) => {
                let subscription = &definition.id;
                tracing::debug!(subscription, %error, "cannot confirm that the subscription's stream exists; retrying");
            }
        }
    }
}
