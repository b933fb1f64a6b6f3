//! A running subscription, started by its first consumer on this node.
//!
//! One task delivers (`dispatch`) and another writes checkpoints. Both end with the subscription. The state
//! is kept after the last consumer leaves, so the next one continues from it.
//!
//! Nothing is delivered without a valid ownership claim, and the claim guards every checkpoint write.

use super::ConsumerId;
use super::ack_window::AckedAhead;
use super::batch_cache::BatchCache;
use super::dead_letter_target::{self, Makers};
use super::definition::Definition;
use super::delivery;
use super::outbox::Outbox;
use super::policy::{DeadLetter, Policy};
use super::queue_settings::QueueSettings;
use super::retries::Retries;
use super::state::{ConsumerSettings, Progress, Rules, Start, State, WallClock};
use crate::auth::Tokens;
use crate::error::{Class, Result, ServerError};
use crate::stats::SubscriptionStats;
use crate::stream::{Stream, Streams};
use bytes::Bytes;
use hstream_cluster::ownership::{Claim, Ownership};
use hstream_store::{Expect, LogStore, Lsn, MetaStore, ShardId, StoreError, background, now_ms};
use hstreamdb_proto::api::{Consumer, RecordId, StreamingFetchResponse};
use hstreamdb_proto::id_runs;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Code;

/// Acknowledgements are batched for this long before their checkpoint is written.
const CHECKPOINT_DELAY: Duration = Duration::from_millis(100);
/// Delay before a failed checkpoint write is retried.
const CHECKPOINT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Changes of a window with delayed records are batched for this long before its snapshot is written.
const RETRIES_DELAY: Duration = Duration::from_millis(500);
/// Maximum wait of a leaving consumer for the dead letters of its rejections.
const REJECTIONS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait for a checkpoint to become durable.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct LiveSubscription {
    pub(super) definition: Arc<Definition>,
    pub(super) log: Arc<dyn LogStore>,
    meta: Arc<dyn MetaStore>,
    pub(super) streams: Arc<Streams>,
    pub(super) batch_cache: Arc<BatchCache>,
    state: Mutex<State>,
    /// The dead-letter stream, if there is one.
    dead_letter: Mutex<Option<DeadLetter>>,
    makers: Mutex<Makers>,
    tokens: Tokens,
    /// When a failure to write dead letters was last logged. `None` while they are written.
    pub(super) dead_letter_warning: Mutex<Option<Instant>>,
    /// Wakes the dispatcher.
    pub(super) wake: Notify,
    /// Signals that a checkpoint may have advanced.
    pub(super) dirty: Notify,
    /// Signals that an append of rejected records has ended.
    pub(super) rejected: Notify,
    pub(super) stop: CancellationToken,
    /// Notified when all records of a deleted stream are acknowledged.
    finished: Arc<Notify>,
    pub(super) stats: Arc<SubscriptionStats>,
    ownership: Arc<Ownership>,
    claim: Claim,
    /// Serialises checkpoint writes, so that a checkpoint never moves back.
    writing: tokio::sync::Mutex<CheckpointWrite>,
}

/// The outcome of the last checkpoint write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CheckpointWrite {
    Answered,
    /// The write may or may not have been applied.
    Unanswered,
    /// No further checkpoints are written.
    Sealed,
}

/// What a write stores. Each level includes the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Checkpoints,
    /// The snapshots of windows with delayed records.
    Retries,
    /// The acknowledgements in partly acknowledged batches.
    All,
}

/// The dependencies of a running subscription.
pub(super) struct LiveContext {
    pub(super) log: Arc<dyn LogStore>,
    pub(super) meta: Arc<dyn MetaStore>,
    pub(super) streams: Arc<Streams>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) batch_cache: Arc<BatchCache>,
    pub(super) finished: Arc<Notify>,
    pub(super) tokens: Tokens,
}

impl LiveSubscription {
    /// Resumes a subscription from its checkpoints.
    ///
    /// They are read after the claim is taken, so no previous owner can change them.
    pub(super) async fn start(
        definition: Arc<Definition>,
        context: LiveContext,
        claim: Claim,
        stats: Arc<SubscriptionStats>,
    ) -> Result<Arc<Self>> {
        let LiveContext { log, meta, streams, ownership, batch_cache, finished, tokens } = context;
        let stored = futures::future::try_join5(
            read_checkpoints(&definition, &*meta),
            read_acknowledged(&definition, &*meta),
            Retries::read(&definition, &*meta),
            QueueSettings::read(&definition, &*meta),
            Makers::read(&definition, &*meta),
        );
        let (checkpoints, mut acknowledged, retries, queue, makers) = stored.await?;
        let starts = definition.start.iter().map(|(&shard, &first)| {
            let checkpoint = checkpoints.get(&shard).copied();
            let done = checkpoint.unwrap_or(0).max(first.saturating_sub(1));
            Start { shard, done, checkpoint, acked: acknowledged.remove(&shard).unwrap_or_default() }
        });
        let rules = Rules {
            subscription: definition.id.clone(),
            ack_timeout: definition.ack_timeout(),
            max_unacked: definition.max_unacked(),
            redeliver_on_disconnect: definition.policy.redeliver_on_disconnect,
            max_deliveries: definition.policy.max_deliveries,
        };
        let clock = WallClock { instant: Instant::now(), ms: now_ms() };
        let state = State::new(rules, starts, clock.instant)
            .resuming(queue, retries, clock)
            .counted_by(stats.clone());
        let dead_letter = definition.policy.dead_letter.clone();
        let live = Arc::new(LiveSubscription {
            definition,
            log,
            meta,
            streams,
            batch_cache,
            ownership,
            claim,
            state: Mutex::new(state),
            dead_letter: Mutex::new(dead_letter),
            makers: Mutex::new(makers),
            tokens,
            dead_letter_warning: Mutex::new(None),
            wake: Notify::new(),
            dirty: Notify::new(),
            rejected: Notify::new(),
            stop: CancellationToken::new(),
            finished,
            stats,
            writing: tokio::sync::Mutex::new(CheckpointWrite::Answered),
        });
        background::spawn(live.clone().deliver());
        background::spawn(live.clone().write_checkpoints());
        Ok(live)
    }

    /// Returns whether this node's claim is valid right now.
    pub(super) fn owned(&self) -> bool {
        self.claim.is_valid()
    }

    /// Ends all consumers' calls with an error that sends them to the new owner.
    pub(super) fn fenced(&self) {
        self.end(moved(&self.definition.id));
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds a consumer.
    ///
    /// # Errors
    /// [`Class::ConsumerExists`]; [`Class::SubscriptionInvalidError`] when this subscription is ending.
    pub(super) fn attach(&self, settings: ConsumerSettings) -> Result<(ConsumerId, Arc<Outbox>)> {
        let name = settings.name.clone();
        let mut state = self.state();
        if state.ended().is_some() {
            return Err(ServerError::new(Class::SubscriptionInvalidError, self.definition.id.clone()));
        }
        let attached = state.attach(settings, Instant::now());
        drop(state);
        let attached = attached.ok_or_else(|| ServerError::new(Class::ConsumerExists, name))?;
        self.wake.notify_one();
        Ok(attached)
    }

    /// Marks a consumer's call as ended. Its remaining acknowledgements still apply until it is removed.
    pub(super) fn depart(&self, id: ConsumerId) {
        self.state().depart(id);
    }

    /// Removes a disconnected consumer. Idempotent.
    pub(super) fn detach(&self, id: ConsumerId) {
        self.state().detach(id, Instant::now());
        self.wake.notify_one();
        self.dirty.notify_one();
    }

    /// Removes a consumer that left gracefully.
    pub(super) fn leave(&self, id: ConsumerId) {
        self.state().leave(id, Instant::now());
        self.wake.notify_one();
        self.dirty.notify_one();
    }

    /// Applies the acknowledgements of one request, from any consumer.
    pub(super) fn ack(&self, ids: &[RecordId], informed: bool) {
        self.stats.request(id_runs::count(ids).min(id_runs::MAX_RECORDS as usize));
        if !ids.is_empty() && self.state().ack(ids, informed) {
            self.wake.notify_one();
            self.dirty.notify_one();
        }
    }

    /// Applies the directives of one request. `acknowledged` is whether it also acknowledged records.
    pub(super) fn report(&self, id: ConsumerId, entries: &[RecordId], reason: &str, acknowledged: bool) {
        self.state().report(id, entries, reason, acknowledged, Instant::now());
        if !entries.is_empty() {
            self.wake.notify_one();
        }
    }

    /// Waits until the records rejected so far are dead letters. If that fails or is slow, the dispatcher continues.
    pub(super) async fn finish_rejections(&self) {
        let count = self.state().rejection_count();
        let deadline = Instant::now() + REJECTIONS_TIMEOUT;
        loop {
            let progress = self.rejected.notified();
            if !self.state().is_rejecting(count) {
                return;
            }
            tokio::select! {
                () = progress => {}
                () = self.stop.cancelled() => return,
                () = tokio::time::sleep_until(deadline) => return,
            }
        }
    }

    /// Counts a sent message.
    pub(super) fn sent(&self, message: &StreamingFetchResponse) {
        // A message without a batch carries only confirmations or directives.
        let record = message.received_records.as_ref().and_then(|received| received.record.as_ref());
        match record {
            Some(record) => self.stats.sent(record.payload.len(), delivery::records(message)),
            None => self.stats.sent(0, 0),
        }
    }

    /// Wakes the dispatcher because a consumer can accept more messages.
    pub(super) fn room(&self) {
        self.wake.notify_one();
    }

    pub(super) fn consumers(&self) -> Vec<Consumer> {
        self.state().consumers()
    }

    /// How many consumers are attached.
    pub(super) fn consumer_count(&self) -> usize {
        self.state().consumer_count()
    }

    /// Returns the durable checkpoints, with 0 for a shard that has none.
    ///
    /// Returns `None` if the caller must ask the store: either another node may have advanced them, or a
    /// pending write may already be visible to other nodes.
    pub(super) fn checkpoints(&self) -> Option<Vec<(ShardId, Lsn)>> {
        let writing = self.writing.try_lock().ok()?;
        (*writing == CheckpointWrite::Answered && self.owned()).then(|| self.state().checkpoints())
    }

    /// Returns the progress of every shard.
    pub(super) fn progress(&self) -> Vec<Progress> {
        self.state().progress()
    }

    /// Returns the incarnation of the running subscription.
    pub(super) fn incarnation(&self) -> u64 {
        self.definition.incarnation
    }

    /// Applies a new policy.
    pub(super) fn set_policy(&self, policy: &Policy) {
        *self.dead_letter.lock() = policy.dead_letter.clone();
        self.state().set_policy(policy.redeliver_on_disconnect, policy.max_deliveries);
        self.wake.notify_one();
    }

    /// Applies a change of the token that configured the dead-letter stream.
    pub(super) fn set_makers(&self, makers: Makers) {
        *self.makers.lock() = makers;
    }

    /// Returns the dead-letter stream, or the reason why it cannot be written.
    pub(super) fn dead_letter(&self) -> Result<Arc<Stream>, String> {
        let chosen = self.dead_letter.lock().clone().ok_or("the subscription has none any more")?;
        let makers = self.makers.lock();
        dead_letter_target::writable(&chosen, self.definition.stream, &makers, &self.streams, &self.tokens)
    }

    /// Returns whether the stream was deleted and, as far as this node knows, is fully acknowledged.
    fn is_finished(&self) -> bool {
        let is_done = |shard: &Progress| self.log.tail(shard.shard).is_ok_and(|tail| shard.committed >= tail);
        self.streams.by_id(self.definition.stream).is_none_or(|stream| stream.archived)
            && self.progress().iter().all(is_done)
    }

    pub(super) fn ended(&self) -> bool {
        self.state().ended().is_some()
    }

    /// Ends every consumer's stream with `reason` and stops delivering.
    pub(super) fn end(&self, reason: ServerError) {
        self.state().end(reason);
        self.stop.cancel();
    }

    /// Like [`LiveSubscription::end`], but returns false and does nothing if a consumer is attached.
    pub(super) fn end_if_idle(&self, reason: ServerError) -> bool {
        let mut state = self.state();
        if state.has_consumers() {
            return false;
        }
        state.end(reason);
        self.stop.cancel();
        true
    }

    /// Persists the checkpoints, the delays, and the acknowledgements in partly acknowledged batches.
    ///
    /// # Errors
    /// Returns any store error, or UNAVAILABLE after [`FLUSH_TIMEOUT`]. The acknowledgements then still apply
    /// in this process, and the write is retried.
    ///
    /// Returns UNAVAILABLE if the subscription moved to another node, or its end reason if it ended first.
    /// The acknowledgements are then lost.
    pub(super) async fn flush(self: &Arc<Self>) -> Result<()> {
        self.write(Extent::All).await
    }

    async fn write(self: &Arc<Self>, extent: Extent) -> Result<()> {
        // Use a separate task, because a cancelled write could be applied after a later one.
        let written = background::spawn(self.clone().write_once(extent));
        match tokio::time::timeout(FLUSH_TIMEOUT, written).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => Err(ServerError::plain(Code::Internal, format!("checkpoint: {error}"))),
            Err(_) => Err(ServerError::plain(
                Code::Unavailable,
                format!(
                    "the checkpoint of subscription {:?} was not written within {FLUSH_TIMEOUT:?}; records \
                     acknowledged last may be delivered again",
                    self.definition.id
                ),
            )),
        }
    }

    /// Waits for any checkpoint write in progress and prevents further ones.
    pub(super) async fn seal(&self) {
        *self.writing.lock().await = CheckpointWrite::Sealed;
    }

    async fn write_once(self: Arc<Self>, extent: Extent) -> Result<()> {
        let mut writing = self.writing.lock().await;
        let (unsaved, retries, unremembered) = {
            let state = self.state();
            let retries = if extent >= Extent::Retries { state.unsaved_retries() } else { Vec::new() };
            (state.unsaved(), retries, if extent == Extent::All { state.unremembered() } else { Vec::new() })
        };
        if unsaved.is_empty() && retries.is_empty() && unremembered.is_empty() {
            return Ok(());
        }
        if *writing == CheckpointWrite::Sealed {
            let ended = self.state().ended().cloned();
            return Err(ended.unwrap_or_else(|| moved(&self.definition.id)));
        }
        let prefix = self.definition.checkpoints();
        let mut values: Vec<(String, Bytes)> = unsaved
            .iter()
            .map(|(shard, lsn)| (format!("{prefix}{shard}"), Bytes::from(lsn.to_string())))
            .collect();
        values.extend(self.definition.encode_acknowledged(&unremembered)?);
        for (shard, snapshot) in &retries {
            values.push(snapshot.encode(&self.definition, *shard)?);
        }
        *writing = CheckpointWrite::Unanswered;
        match self.ownership.write(&self.claim, &*self.meta, values).await {
            Ok(()) => *writing = CheckpointWrite::Answered,
            Err(StoreError::Conflict { .. }) => {
                *writing = CheckpointWrite::Sealed;
                self.fenced();
                return Err(moved(&self.definition.id));
            }
            Err(error) => return Err(error.into()),
        }
        {
            let mut state = self.state();
            for (shard, lsn) in unsaved {
                state.saved(shard, lsn);
            }
            for (shard, acked) in unremembered {
                state.remembered(shard, acked);
            }
            for (shard, snapshot) in retries {
                state.saved_retries(shard, snapshot);
            }
        }
        if self.is_finished() {
            self.finished.notify_one();
        }
        Ok(())
    }

    async fn write_checkpoints(self: Arc<Self>) {
        let mut retries_due: Option<Instant> = None;
        loop {
            let retries = futures::future::OptionFuture::from(retries_due.map(tokio::time::sleep_until));
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.claim.lost().cancelled() => return self.lost().await,
                () = self.dirty.notified() => {}
                Some(()) = retries => {}
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.claim.lost().cancelled() => return self.lost().await,
                () = tokio::time::sleep(CHECKPOINT_DELAY) => {}
            }
            let now = Instant::now();
            let extent = if retries_due.take_if(|due| *due <= now).is_some() {
                Extent::Retries
            } else {
                retries_due = retries_due.or_else(|| self.state().has_retries().then(|| now + RETRIES_DELAY));
                Extent::Checkpoints
            };
            let flushed = tokio::select! {
                // Notify consumers of a lost claim even if the store hangs. The write continues in its task.
                () = self.claim.lost().cancelled() => return self.lost().await,
                flushed = self.write(extent) => flushed,
            };
            if let Err(error) = flushed {
                tracing::warn!(subscription = self.definition.id, %error, "checkpoint not written, trying again");
                tokio::select! {
                    () = self.stop.cancelled() => return,
                    () = tokio::time::sleep(CHECKPOINT_RETRY_DELAY) => self.dirty.notify_one(),
                }
            }
        }
    }

    /// Handles the loss of the claim.
    async fn lost(self: Arc<Self>) {
        self.fenced();
        // If no node has taken over yet, this write avoids redelivering the last acknowledged records.
        if let Err(error) = self.flush().await {
            tracing::debug!(subscription = self.definition.id, %error, "cannot save the last acknowledgements after losing ownership");
        }
    }

    /// Removes the checkpoints of a removed definition. The next start removes any that remain.
    pub(super) async fn forget_checkpoints(definition: &Definition, meta: &dyn MetaStore) {
        let prefixes = [definition.checkpoints(), definition.acknowledged(), Retries::prefix(definition)];
        let keys = match futures::future::try_join_all(prefixes.iter().map(|prefix| meta.list(prefix))).await
        {
            Ok(lists) => lists.into_iter().flatten().map(|(key, _)| key).collect::<Vec<_>>(),
            Err(error) => {
                tracing::warn!(subscription = definition.id, %error, "checkpoints of a deleted subscription remain");
                return;
            }
        };
        // Delete concurrently, so that the store can commit them as a group.
        let deletions = keys.iter().map(|key| meta.delete(key, Expect::Any));
        for outcome in futures::future::join_all(deletions).await {
            if let Err(error) = outcome {
                tracing::warn!(subscription = definition.id, %error, "checkpoint of a deleted subscription remains");
            }
        }
    }
}

/// Returns the error that tells consumers to find the subscription's new owner.
fn moved(id: &str) -> ServerError {
    let text = format!("subscription {id} moves to another node; look it up and attach again");
    ServerError::new(Class::ServerNotAvailable, text)
}

/// Reads the acknowledgements after the checkpoints. An unreadable entry is skipped, so its records are
/// redelivered.
pub(super) async fn read_acknowledged(
    definition: &Definition,
    meta: &dyn MetaStore,
) -> Result<BTreeMap<ShardId, AckedAhead>> {
    let stored = meta.list(&definition.acknowledged()).await?;
    let read = stored.iter().filter_map(|(key, value)| {
        let (_, shard) = Definition::parse_checkpoint(key)?;
        Some((shard, serde_json::from_slice(&value.value).ok()?))
    });
    Ok(read.collect())
}

/// Reads the durable checkpoints of a subscription.
///
/// # Errors
/// Returns any store error, or [`Code::DataLoss`] for a malformed checkpoint.
pub(super) async fn read_checkpoints(
    definition: &Definition,
    meta: &dyn MetaStore,
) -> Result<BTreeMap<ShardId, Lsn>> {
    let mut checkpoints = BTreeMap::new();
    for (key, value) in meta.list(&definition.checkpoints()).await? {
        let unreadable = || ServerError::plain(Code::DataLoss, format!("cannot read checkpoint {key:?}"));
        let (_, shard) = Definition::parse_checkpoint(&key).ok_or_else(unreadable)?;
        let text = std::str::from_utf8(&value.value).map_err(|_| unreadable())?;
        checkpoints.insert(shard, text.parse().map_err(|_| unreadable())?);
    }
    Ok(checkpoints)
}
