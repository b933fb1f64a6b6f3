//! The registry of subscriptions.
//!
//! Definitions are stored in the [`MetaStore`], and every node mirrors them. Multi-step changes run in their
//! own task, so that a cancelled caller cannot leave them half done.

use super::batch_cache::BatchCache;
use super::cancellations::Cancellations;
use super::dead_letter_target::{self, Makers};
use super::definition::{ACKNOWLEDGED, CHECKPOINTS, DEFINITIONS, Definition, SNAPSHOTS};
use super::entries::{Entries, Entry, Phase};
use super::fetch::{Caller, Fetch};
use super::live::{LiveContext, LiveSubscription, read_checkpoints};
use super::queue_settings::{AllQueueSettings, QueueSettings};
use super::schedule::StoredList;
use super::serving::{Claiming, NotServed, Serving};
use super::settings_keys;
use super::snapshot::Snapshot;
use super::window_memory::NodeWindowMemory;
use crate::auth::Tokens;
use crate::error::{Class, Result, ServerError};
use crate::stats::SubscriptionStats;
use crate::stream::{StreamId, Streams};
use async_trait::async_trait;
use futures::Stream;
use hstream_cluster::ownership::{Claim, ClaimError, Kind, Ownership, ResourceHandler};
use hstream_store::{LogStore, Lsn, MetaMirror, MetaStore, MirrorGuard, ShardId, background, concurrently};
use hstreamdb_proto::api::{Consumer, StreamingFetchRequest};
use parking_lot::RwLock;
use std::collections::HashSet;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tonic::{Code, Status};

/// Timeout for reading checkpoints from the store.
///
/// Consumers request checkpoints as a liveness probe, and treat a longer silence as a dead node.
const CHECKPOINT_READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of concurrent reads that count scheduled records for a lag, or list jobs.
const MAX_SCHEDULE_READS: usize = 4;

/// The registry of all subscriptions in a store.
#[derive(Debug)]
pub struct Subscriptions {
    pub(super) log: Arc<dyn LogStore>,
    pub(super) meta: Arc<dyn MetaStore>,
    pub(super) streams: Arc<Streams>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) entries: Arc<MetaMirror<Entries>>,
    batch_cache: Arc<BatchCache>,
    pub(super) window_memory: NodeWindowMemory,
    pub(super) schedule_reads: Semaphore,
    tokens: RwLock<Tokens>,
    closed: AtomicBool,
    /// Signals that a subscription of a deleted stream may be drained.
    pub(super) finished: Arc<Notify>,
    /// See [`Streams::reader_changes`].
    pub(super) redefined: Arc<Notify>,
}

impl Subscriptions {
    /// Loads all definitions and cleans up after interrupted operations.
    ///
    /// # Errors
    /// Returns any store error, or an error for an unreadable definition.
    pub async fn open(
        log: Arc<dyn LogStore>,
        meta: Arc<dyn MetaStore>,
        streams: Arc<Streams>,
        ownership: Arc<Ownership>,
    ) -> Result<Arc<Self>> {
        // List these before the definitions, because a definition is written before its checkpoints.
        let checkpoints = meta.list(CHECKPOINTS).await?;
        let acknowledged = meta.list(ACKNOWLEDGED).await?;
        let snapshots = meta.list(SNAPSHOTS).await?;
        let settings = settings_keys::stored(&*meta).await?;
        let redefined = streams.reader_changes();
        let prefixes = [settings_keys::HOLDS, DEFINITIONS];
        let entries = MetaMirror::open(meta.clone(), &prefixes, Entries::new(redefined.clone())).await?;
        let incarnations: HashSet<u64> =
            entries.read().iter().map(|entry| entry.definition().incarnation).collect();
        let of_none = |key: &str| {
            Definition::parse_checkpoint(key)
                .is_some_and(|(incarnation, _)| !incarnations.contains(&incarnation))
        };
        let progress = acknowledged.iter().chain(&snapshots).map(|(key, _)| key);
        let mut orphans: Vec<String> = progress.filter(|key| of_none(key)).cloned().collect();
        let in_use =
            entries.read().iter().flat_map(|entry| settings_keys::keys(&entry.definition())).collect();
        orphans.extend(settings.into_iter().filter(|key| settings_keys::is_orphan(key, &in_use)));
        let mut passed = Vec::new();
        for ((_, shard), cancelled) in Cancellations::decode_all(&acknowledged) {
            passed.extend(cancelled.records().next_back().map(|record| (shard, record.lsn)));
        }
        for ((incarnation, shard), (snapshot, _)) in Snapshot::decode_all(&snapshots) {
            passed.push((shard, snapshot.last_batch()));
            if snapshot.schedule.is_some() && !incarnations.contains(&incarnation) {
                let pages = meta.list(&StoredList::prefix(incarnation, shard)).await?;
                orphans.extend(pages.into_iter().map(|(key, _)| key));
            }
        }
        for (key, value) in checkpoints {
            if of_none(&key) {
                orphans.push(key);
            } else if let Some((_, shard)) = Definition::parse_checkpoint(&key) {
                // An unreadable checkpoint is reported when the subscription starts.
                let lsn = std::str::from_utf8(&value.value).ok().and_then(|text| text.parse().ok());
                passed.extend(lsn.map(|lsn: Lsn| (shard, lsn)));
            }
        }
        concurrently::delete_all(&*meta, orphans).await?;
        passed.extend(entries.read().iter().flat_map(|entry| {
            let definition = entry.definition();
            definition
                .start
                .iter()
                .map(|(&shard, &first)| (shard, first.saturating_sub(1)))
                .collect::<Vec<_>>()
        }));
        log.outgrow(&passed).await?;
        let subscriptions = Subscriptions {
            log,
            meta,
            streams,
            ownership,
            entries,
            batch_cache: Arc::default(),
            window_memory: NodeWindowMemory::default(),
            schedule_reads: Semaphore::new(MAX_SCHEDULE_READS),
            tokens: RwLock::default(),
            closed: AtomicBool::new(false),
            finished: Arc::default(),
            redefined,
        };
        subscriptions.withdraw_orphans().await?;
        let archived = subscriptions.streams.archived();
        concurrently::try_all(archived.iter().map(|stream| subscriptions.release(stream.id))).await?;
        let subscriptions = Arc::new(subscriptions);
        let keeper: Weak<Subscriptions> = Arc::downgrade(&subscriptions);
        subscriptions.streams.add_readers(keeper.clone());
        subscriptions.ownership.keep(Kind::Subscription, keeper);
        Ok(subscriptions)
    }

    /// Claims ownership of a subscription for this node.
    pub(super) async fn claim(&self, id: &str, how: Claiming) -> Result<Claim, ClaimError> {
        match how {
            Claiming::IfPlacedHere => self.ownership.claim(Kind::Subscription, id).await,
            Claiming::Anyhow => self.ownership.claim_here(Kind::Subscription, id).await,
        }
    }

    fn read(&self) -> MirrorGuard<'_, Entries> {
        self.entries.read()
    }

    /// Returns all entries in name order.
    pub(super) fn entries(&self) -> Vec<Arc<Entry>> {
        self.read().iter().cloned().collect()
    }

    pub(super) fn entry(&self, id: &str) -> Result<Arc<Entry>> {
        let entry = self.read().get(id).cloned();
        entry.ok_or_else(|| ServerError::new(Class::SubscriptionNotFound, id))
    }

    /// Looks up an entry, and asks the store if the mirror does not have it.
    pub(super) async fn find(&self, id: &str) -> Result<Arc<Entry>> {
        if let Ok(entry) = self.entry(id) {
            return Ok(entry);
        }
        self.entries.fetch(&Definition::key(id)).await?;
        self.entry(id)
    }

    /// Returns whether a stream has a subscription. Reflects all earlier writes of any node.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn is_read(&self, stream: StreamId) -> Result<bool> {
        self.entries.catch_up().await?;
        Ok(self.read().is_read(stream))
    }

    /// Waits until this node knows all subscriptions that any node has written before this call.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn catch_up(&self) -> Result<()> {
        self.entries.catch_up().await
    }

    /// True if there is a subscription of this name.
    pub fn exists(&self, id: &str) -> bool {
        self.read().get(id).is_some()
    }

    /// The subscription of this name.
    ///
    /// # Errors
    /// [`Class::SubscriptionNotFound`].
    pub fn get(&self, id: &str) -> Result<Arc<Definition>> {
        Ok(self.entry(id)?.definition())
    }

    /// Returns the number of subscriptions.
    pub fn count(&self) -> usize {
        self.read().iter().len()
    }

    /// All subscriptions whose name starts with `prefix`, in name order.
    pub fn with_prefix(&self, prefix: &str) -> Vec<Arc<Definition>> {
        self.read().with_prefix(prefix).map(|entry| entry.definition()).collect()
    }

    /// Returns the durable checkpoint of each shard, or 0 if it has none.
    ///
    /// The result is empty until the subscription has had a consumer in this process. Checkpoints never move
    /// back, even across calls to different nodes.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`] or any store error.
    pub async fn checkpoints(&self, id: &str) -> Result<Vec<(ShardId, Lsn)>> {
        if self.entry(id)?.was_served() { self.stored_checkpoints(id).await } else { Ok(Vec::new()) }
    }

    /// Like [`Subscriptions::checkpoints`], but also before the first consumer.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionNotFound`] or any store error.
    pub async fn stored_checkpoints(&self, id: &str) -> Result<Vec<(ShardId, Lsn)>> {
        let entry = self.entry(id)?;
        if let Some(checkpoints) = entry.live().and_then(|live| live.checkpoints()) {
            return Ok(checkpoints);
        }
        let definition = entry.definition();
        let stored =
            tokio::time::timeout(CHECKPOINT_READ_TIMEOUT, read_checkpoints(&definition, &*self.meta));
        let stored = stored.await.unwrap_or_else(|_| {
            let text =
                format!("timed out reading the checkpoints of subscription {id} from the store; try again");
            Err(ServerError::new(Class::ServerNotAvailable, text))
        })?;
        let shards = definition.start.keys();
        Ok(shards.map(|&shard| (shard, stored.get(&shard).copied().unwrap_or(0))).collect())
    }

    /// Attached consumers.
    ///
    /// # Errors
    /// [`Class::SubscriptionNotFound`].
    pub fn consumers(&self, id: &str) -> Result<Vec<Consumer>> {
        Ok(self.entry(id)?.live().map(|live| live.consumers()).unwrap_or_default())
    }

    /// Returns the statistics of every subscription, in name order.
    pub fn stats(&self) -> Vec<(String, Arc<SubscriptionStats>)> {
        self.read().iter().map(|entry| (entry.definition().id.clone(), entry.stats.clone())).collect()
    }

    /// Returns the stream name shown in subscription lists, which is a placeholder for a deleted stream.
    pub fn stream_name(&self, definition: &Definition) -> String {
        match self.streams.by_id(definition.stream) {
            Some(stream) if !stream.archived => stream.name.clone(),
            _ => "__deleted_stream__".to_owned(),
        }
    }

    /// Returns the stream name shown for a single subscription, which is an internal name for a deleted
    /// stream.
    pub fn stream_name_inside(&self, definition: &Definition) -> String {
        match self.streams.by_id(definition.stream) {
            Some(stream) if !stream.archived => stream.name.clone(),
            _ => format!("__archive__{}_{}", definition.stream_name, definition.stream),
        }
    }

    /// Sets the tokens whose rights dead letters are written with. Call this once, before any consumer attaches.
    pub fn use_tokens(&self, tokens: Tokens) {
        *self.tokens.write() = tokens;
    }

    /// Returns the subscriptions that have this dead-letter stream, in name order.
    pub fn with_dead_letter_stream(&self, name: &str) -> Vec<Arc<Definition>> {
        let mut definitions = self.with_prefix("");
        definitions.retain(|one| one.policy.dead_letter.as_ref().is_some_and(|stream| stream.name == name));
        definitions
    }

    /// Returns why a subscription cannot write to its dead-letter stream now, with the remedy. Works on any node.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn dead_letter_problem(&self, definition: &Definition) -> Result<Option<String>> {
        let Some(chosen) = &definition.policy.dead_letter else { return Ok(None) };
        let makers = Makers::read(definition, &*self.meta).await?;
        let tokens = self.tokens.read();
        Ok(dead_letter_target::writable(chosen, definition.stream, &makers, &self.streams, &tokens).err())
    }

    /// Reads the back-off and ordering settings of a subscription from the store.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn queue_settings(&self, definition: &Definition) -> Result<QueueSettings> {
        QueueSettings::read(definition, &*self.meta).await
    }

    /// Reads the back-off and ordering settings of all subscriptions, with one request to the store.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn all_queue_settings(&self) -> Result<AllQueueSettings> {
        AllQueueSettings::read(&*self.meta).await
    }

    /// Claims a subscription for a change, and returns its entry with all writes of previous owners applied.
    pub(super) async fn to_change(&self, id: &str) -> Result<(Arc<Entry>, Claim)> {
        self.find(id).await?;
        let claim = self.claim(id, Claiming::IfPlacedHere).await?;
        self.entries.catch_up().await?;
        Ok((self.entry(id)?, claim))
    }

    /// Claims a subscription and starts it on this node, if it is not running yet.
    ///
    /// # Errors
    /// Returns [`NotServed::Elsewhere`] if another node owns it. Otherwise returns
    /// [`Class::SubscriptionNotFound`], [`Class::SubscriptionInvalidError`], [`Class::ServerNotAvailable`] or
    /// any store error.
    pub async fn serve(self: &Arc<Self>, id: &str, how: Claiming) -> Result<Serving, NotServed> {
        let entry = self.find(id).await?;
        let claim = self.claim(id, how).await?;
        let this = self.clone();
        Ok(Serving(in_task(async move { this.start(&entry, claim).await }).await?))
    }

    /// Attaches the consumer that `first` names; the rest of `requests` are its acknowledgements.
    ///
    /// # Errors
    /// Those of [`Subscriptions::serve`], with [`Class::WrongServer`] if another node serves it, and those of
    /// [`Serving::attach`].
    pub async fn fetch<S>(
        self: &Arc<Self>,
        first: StreamingFetchRequest,
        requests: S,
        caller: Caller,
    ) -> Result<Fetch>
    where
        S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
    {
        self.serve(&first.subscription_id, Claiming::IfPlacedHere).await?.attach(&first, requests, caller)
    }

    /// Returns the running subscription, starting it if necessary.
    async fn start(&self, entry: &Arc<Entry>, claim: Claim) -> Result<Arc<LiveSubscription>> {
        let _guard = entry.operation_lock.lock().await;
        if self.is_closed() {
            return Err(stopping());
        }
        let current = entry.phase().clone();
        match current {
            Phase::Deleting => {
                return Err(ServerError::new(Class::SubscriptionInvalidError, entry.definition().id.clone()));
            }
            Phase::Running(live) if !live.ended() && live.owned() => return Ok(live),
            Phase::Running(live) if live.owned() => {
                // Delivery failed. Restart from the acknowledged position.
                live.flush().await?;
                live.seal().await;
            }
            Phase::Running(live) => {
                // Another node may have owned it in the meantime.
                live.fenced();
                live.seal().await;
            }
            Phase::Idle => {}
        }
        // The old instance is sealed, so discard it even if a later step fails.
        *entry.phase() = Phase::Idle;
        // Fence this node's unanswered checkpoint and seek writes, so that none is applied later.
        self.ownership.settle(&claim).await?;
        // A previous owner may have changed or deleted it.
        self.entries.catch_up().await?;
        let definition = entry.definition();
        if !self.read().get(&definition.id).is_some_and(|now| Arc::ptr_eq(now, entry)) {
            return Err(ServerError::new(Class::SubscriptionInvalidError, definition.id.clone()));
        }
        let context = LiveContext {
            log: self.log.clone(),
            meta: self.meta.clone(),
            streams: self.streams.clone(),
            ownership: self.ownership.clone(),
            batch_cache: self.batch_cache.clone(),
            finished: self.finished.clone(),
            tokens: self.tokens.read().clone(),
            window_memory: self.window_memory.clone(),
        };
        let live = LiveSubscription::start(definition, context, claim, entry.stats.clone()).await?;
        entry.run(live.clone());
        Ok(live)
    }

    /// Returns whether the registry has been closed to consumers.
    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Ends all consumers' calls with UNAVAILABLE, persists all checkpoints and rejects new consumers.
    pub async fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        let entries = self.entries();
        for entry in &entries {
            if let Some(live) = entry.live() {
                live.end(stopping());
            }
        }
        let closings = entries.into_iter().map(|entry| async move {
            // Wait for a concurrent start to finish.
            let _guard = entry.operation_lock.lock().await;
            let Some(live) = entry.live() else { return };
            live.end(stopping());
            if let Err(error) = live.flush().await {
                tracing::warn!(subscription = entry.definition().id, %error, "last checkpoint not written");
            }
            live.seal().await;
        });
        concurrently::all(closings).await;
    }
}

#[async_trait]
impl ResourceHandler for Subscriptions {
    fn is_idle(&self, id: &str) -> bool {
        let live = self.entry(id).ok().and_then(|entry| entry.live());
        live.is_none_or(|live| live.consumers().is_empty())
    }

    async fn let_go(&self, id: &str) {
        let Ok(entry) = self.entry(id) else { return };
        let _guard = entry.operation_lock.lock().await;
        let Some(live) = entry.live().filter(|live| !live.owned()) else { return };
        live.fenced();
        if let Err(error) = live.flush().await {
            tracing::warn!(subscription = id, %error, "cannot save the last acknowledgements before the handover");
        }
        live.seal().await;
        *entry.phase() = Phase::Idle;
    }

    fn look(&self) {
        self.finished.notify_one();
        self.redefined.notify_one();
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        for entry in self.read().iter() {
            if let Some(live) = entry.live() {
                live.end(stopping());
            }
        }
    }
}

fn stopping() -> ServerError {
    ServerError::new(Class::ServerNotAvailable, "the server is stopping")
}

pub(super) async fn in_task<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    background::spawn(work).await.unwrap_or_else(|error| {
        Err(ServerError::plain(Code::Internal, format!("a subscription task ended early: {error}")))
    })
}

#[cfg(test)]
mod tests;
