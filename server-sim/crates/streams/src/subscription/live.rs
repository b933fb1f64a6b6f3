//! A running subscription, started by its first consumer on this node.
//!
//! One task delivers (`dispatch`) and another stores its progress (`saving`). Both end with the subscription. The state
//! is kept after the last consumer leaves, so the next one continues from it.
//!
//! Nothing is delivered without a valid ownership claim, and the claim guards every checkpoint write.

use super::ConsumerId;
use super::batch_cache::BatchCache;
use super::cancellations::Cancellations;
use super::dead_letter_target::{self, Makers};
use super::definition::Definition;
use super::delivery;
use super::leases::StoredLeases;
use super::outbox::Outbox;
use super::part::AckedAhead;
use super::policy::DeadLetter;
use super::queue_settings::QueueSettings;
use super::schedule::{RestoredList, StoredList};
use super::snapshot::{Snapshot, StoredPages};
use super::state::{ConsumerSettings, Progress, Restored, Rules, Sender, Start, State};
use super::wall_clock::WallClock;
use super::window_memory::NodeWindowMemory;
use crate::auth::Tokens;
use crate::error::{Class, Result, ServerError};
use crate::stats::SubscriptionStats;
use crate::stream::{Stream, Streams};
use hstream_cluster::ownership::{Claim, Ownership};
use hstream_store::{LogStore, Lsn, MetaStore, ShardId, background, concurrently};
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

/// Maximum wait of a leaving consumer for the dead letters of its rejections.
const REJECTIONS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct LiveSubscription {
    pub(super) definition: Arc<Definition>,
    pub(super) log: Arc<dyn LogStore>,
    pub(super) meta: Arc<dyn MetaStore>,
    pub(super) streams: Arc<Streams>,
    pub(super) batch_cache: Arc<BatchCache>,
    state: Mutex<State>,
    /// The dead-letter stream, if there is one.
    dead_letter: Mutex<Option<DeadLetter>>,
    makers: Mutex<Makers>,
    tokens: Tokens,
    /// Wakes the dispatcher.
    pub(super) wake: Notify,
    /// Signals that a checkpoint may have advanced.
    pub(super) dirty: Notify,
    /// Signals that an append of rejected records has ended.
    pub(super) rejected: Notify,
    pub(super) stop: CancellationToken,
    /// Notified when all records of a deleted stream are acknowledged.
    pub(super) finished: Arc<Notify>,
    pub(super) stats: Arc<SubscriptionStats>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) claim: Claim,
    /// Serialises checkpoint writes, so that a checkpoint never moves back.
    pub(super) writing: tokio::sync::Mutex<Writing>,
}

/// What the store has.
#[derive(Debug)]
pub(super) struct Writing {
    pub(super) last: CheckpointWrite,
    pub(super) pages: BTreeMap<ShardId, StoredPages>,
}

/// The outcome of the last checkpoint write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckpointWrite {
    Answered,
    /// The write may or may not have been applied.
    Unanswered,
    /// No further checkpoints are written.
    Sealed,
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
    pub(super) window_memory: NodeWindowMemory,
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
        let LiveContext { log, meta, streams, ownership, batch_cache, finished, tokens, window_memory } =
            context;
        let ((checkpoints, (mut acknowledged, cancelled), mut snapshots), (queue, makers, leases)) =
            futures::future::try_join(
                futures::future::try_join3(
                    read_checkpoints(&definition, &*meta),
                    read_settled_ahead(&definition, &*meta),
                    Snapshot::read(&definition, &*meta),
                ),
                futures::future::try_join3(
                    QueueSettings::read(&definition, &*meta),
                    Makers::read(&definition, &*meta),
                    StoredLeases::read(&definition, &*meta),
                ),
            )
            .await?;
        let mut pages = BTreeMap::new();
        let mut schedules = read_schedules(&definition, &snapshots, &*meta).await?;
        let starts = definition.start.iter().map(|(&shard, &first)| {
            let checkpoint = checkpoints.get(&shard).copied();
            let done = checkpoint.unwrap_or(0).max(first.saturating_sub(1));
            let (snapshot, stored) = snapshots.remove(&shard).unzip();
            pages.extend(stored.map(|stored| (shard, stored)));
            let (snapshot, scheduled) = snapshot.zip(schedules.remove(&shard)).unzip();
            Start {
                shard,
                done,
                checkpoint,
                acked: acknowledged.remove(&shard).unwrap_or_default(),
                snapshot,
                scheduled: scheduled.unwrap_or_default(),
            }
        });
        let clock = WallClock::now();
        let restored =
            Restored { starts: starts.collect(), leases, incarnation: definition.incarnation, clock };
        let mut state =
            State::new(rules_of(&definition), queue, restored, window_memory).counted_by(stats.clone());
        cancelled.into_iter().for_each(|(shard, records)| state.restore_cancellations(shard, records));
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
            wake: Notify::new(),
            dirty: Notify::new(),
            rejected: Notify::new(),
            stop: CancellationToken::new(),
            finished,
            stats,
            writing: tokio::sync::Mutex::new(Writing { last: CheckpointWrite::Answered, pages }),
        });
        background::spawn(live.clone().deliver());
        background::spawn(live.clone().save_periodically());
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
    pub(super) fn ack(&self, ids: &[RecordId], sender: Sender) {
        self.stats.request(id_runs::count(ids).min(id_runs::MAX_RECORDS as usize));
        if !ids.is_empty() && self.state().ack(ids, sender) {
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
        (writing.last == CheckpointWrite::Answered && self.owned()).then(|| self.state().checkpoints())
    }

    /// Reads the system's clock, and settles the records that retention or a trim has removed.
    pub(super) fn refresh(&self) {
        self.state().set_due_clock(WallClock::now());
        let shards = self.state().unsettled_shards();
        for shard in shards {
            let Ok(first) = self.log.trim_point(shard) else { continue };
            let removed = self.state().trim(shard, first);
            if let Some(unread) = removed {
                self.report_removal(unread);
                self.wake.notify_one();
                self.dirty.notify_one();
            }
        }
    }

    /// Reports that removed records were skipped. `records` counts only those that the subscription had read.
    pub(super) fn report_removal(&self, records: u64) {
        self.stats.count_removed_unread(records);
        self.streams.sample_soon(&self.definition.reader_id());
    }

    /// Returns the progress of every shard.
    pub(super) fn progress(&self) -> Vec<Progress> {
        self.refresh();
        let mut shards = self.state().progress();
        for Progress { shard, cancelled, .. } in &mut shards {
            let first_stored = self.log.trim_point(*shard).unwrap_or(0);
            *cancelled = self.state().cancelled_unread(*shard, first_stored);
        }
        shards
    }

    /// Returns the incarnation of the running subscription.
    pub(super) fn incarnation(&self) -> u64 {
        self.definition.incarnation
    }

    /// Applies the policy, the ack timeout and the window of a changed definition.
    pub(super) fn redefine(&self, definition: &Definition) {
        *self.dead_letter.lock() = definition.policy.dead_letter.clone();
        self.state().set_rules(rules_of(definition), Instant::now());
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
    pub(super) fn is_finished(&self) -> bool {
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
}

fn rules_of(definition: &Definition) -> Rules {
    Rules {
        subscription: definition.id.clone(),
        ack_timeout: definition.ack_timeout(),
        max_unacked: definition.max_unacked(),
        redeliver_on_disconnect: definition.policy.redeliver_on_disconnect,
        max_deliveries: definition.policy.max_deliveries,
    }
}

/// Returns the error that tells consumers to find the subscription's new owner.
pub(super) fn moved(id: &str) -> ServerError {
    let text = format!("subscription {id} moves to another node; look it up and attach again");
    ServerError::new(Class::ServerNotAvailable, text)
}

/// Reads the scheduled records of the snapshots. A shard without an entry must resume from its checkpoint.
async fn read_schedules(
    definition: &Definition,
    snapshots: &BTreeMap<ShardId, (Snapshot, StoredPages)>,
    meta: &dyn MetaStore,
) -> Result<BTreeMap<ShardId, RestoredList>> {
    let lists = concurrently::try_all(snapshots.iter().map(|(&shard, (snapshot, _))| async move {
        let list =
            RestoredList::read(snapshot, StoredList::prefix(definition.incarnation, shard), meta).await?;
        if list.is_none() {
            tracing::warn!(
                subscription = definition.id,
                shard,
                "the stored schedule is incomplete; the records after the checkpoint are read again"
            );
        }
        Ok::<_, ServerError>(list.map(|list| (shard, list)))
    }));
    Ok(lists.await?.into_iter().flatten().collect())
}

/// Reads the acknowledgements after the checkpoints. An unreadable entry is skipped, so its records are
/// redelivered.
pub(super) async fn read_acknowledged(
    definition: &Definition,
    meta: &dyn MetaStore,
) -> Result<BTreeMap<ShardId, AckedAhead>> {
    Ok(read_settled_ahead(definition, meta).await?.0)
}

/// Like [`read_acknowledged`], and also returns the cancellations.
pub(super) async fn read_settled_ahead(
    definition: &Definition,
    meta: &dyn MetaStore,
) -> Result<(BTreeMap<ShardId, AckedAhead>, BTreeMap<ShardId, Cancellations>)> {
    let stored = meta.list(&definition.acknowledged()).await?;
    let cancelled =
        Cancellations::decode_all(&stored).into_iter().map(|((_, shard), records)| (shard, records));
    let read = stored.iter().filter_map(|(key, value)| {
        let (_, shard) = Definition::parse_checkpoint(key)?;
        Some((shard, serde_json::from_slice(&value.value).ok()?))
    });
    Ok((read.collect(), cancelled.collect()))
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
