//! Which subscriptions exist.
//!
//! Definitions stand in the [`MetaStore`], and every node follows them. What changes several things runs in a task of its
//! own, so that a caller who goes away cannot leave them apart.

use super::batch_cache::BatchCache;
use super::definition::{ACKNOWLEDGED, CHECKPOINTS, DEFINITIONS, Definition};
use super::entries::{Entries, Entry, Phase};
use super::fetch::{Caller, Fetch};
use super::live::{LiveContext, LiveSubscription, read_checkpoints};
use super::policy::{Policy, PolicyChange};
use super::serving::{Claiming, NotServed, Serving};
use crate::error::{Class, Result, ServerError};
use crate::stats::SubscriptionStats;
use crate::stream::{StreamId, Streams};
use async_trait::async_trait;
use futures::Stream;
use hstream_cluster::ownership::{Claim, ClaimError, Keeper, Kind, Ownership};
use hstream_store::{Expect, LogStore, Lsn, MetaMirror, MetaStore, MirrorGuard, ShardId, background};
use hstreamdb_proto::api::{Consumer, StreamingFetchRequest};
use std::collections::HashSet;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tonic::{Code, Status};

/// Longest wait for checkpoints that only the store can tell. Consumers ask for them to learn whether this node is alive, and
/// take longer silence for its end.
const CHECKPOINT_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Every subscription of this store.
#[derive(Debug)]
pub struct Subscriptions {
    pub(super) log: Arc<dyn LogStore>,
    pub(super) meta: Arc<dyn MetaStore>,
    pub(super) streams: Arc<Streams>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) entries: Arc<MetaMirror<Entries>>,
    batch_cache: Arc<BatchCache>,
    closed: AtomicBool,
    /// One that reads a deleted stream may have nothing left to deliver.
    pub(super) finished: Arc<Notify>,
}

impl Subscriptions {
    /// Reads all definitions and finishes what a stop left half done.
    ///
    /// # Errors
    /// What the stores report, and definitions that cannot be read.
    pub async fn open(
        log: Arc<dyn LogStore>,
        meta: Arc<dyn MetaStore>,
        streams: Arc<Streams>,
        ownership: Arc<Ownership>,
    ) -> Result<Arc<Self>> {
        // Before the definitions: a definition is written before its checkpoints.
        let checkpoints = meta.list(CHECKPOINTS).await?;
        let acknowledged = meta.list(ACKNOWLEDGED).await?;
        let entries = MetaMirror::open(meta.clone(), &[DEFINITIONS], Entries::default()).await?;
        let incarnations: HashSet<u64> =
            entries.read().iter().map(|entry| entry.definition().incarnation).collect();
        let of_none = |key: &str| {
            Definition::parse_checkpoint(key)
                .is_some_and(|(incarnation, _)| !incarnations.contains(&incarnation))
        };
        for (key, _) in acknowledged.iter().filter(|(key, _)| of_none(key)) {
            meta.delete(key, Expect::Any).await?;
        }
        let mut passed = Vec::new();
        for (key, value) in checkpoints {
            if of_none(&key) {
                meta.delete(&key, Expect::Any).await?;
            } else if let Some((_, shard)) = Definition::parse_checkpoint(&key) {
                // What cannot be read is told when the subscription is served.
                let lsn = std::str::from_utf8(&value.value).ok().and_then(|text| text.parse().ok());
                passed.extend(lsn.map(|lsn: Lsn| (shard, lsn)));
            }
        }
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
            closed: AtomicBool::new(false),
            finished: Arc::default(),
        };
        subscriptions.withdraw_orphans().await?;
        for stream in subscriptions.streams.archived() {
            subscriptions.release(stream.id).await?;
        }
        let subscriptions = Arc::new(subscriptions);
        let keeper: Weak<Subscriptions> = Arc::downgrade(&subscriptions);
        subscriptions.ownership.keep(Kind::Subscription, keeper);
        Ok(subscriptions)
    }

    /// The right to serve a subscription, if this node is to have it.
    pub(super) async fn claim(&self, id: &str, how: Claiming) -> Result<Claim, ClaimError> {
        match how {
            Claiming::IfPlacedHere => self.ownership.claim(Kind::Subscription, id).await,
            Claiming::Anyhow => self.ownership.claim_here(Kind::Subscription, id).await,
        }
    }

    fn read(&self) -> MirrorGuard<'_, Entries> {
        self.entries.read()
    }

    /// All of them, in name order.
    pub(super) fn entries(&self) -> Vec<Arc<Entry>> {
        self.read().iter().cloned().collect()
    }

    pub(super) fn entry(&self, id: &str) -> Result<Arc<Entry>> {
        let entry = self.read().get(id).cloned();
        entry.ok_or_else(|| ServerError::new(Class::SubscriptionNotFound, id))
    }

    /// The same, but the store is asked before it is said that there is none.
    pub(super) async fn find(&self, id: &str) -> Result<Arc<Entry>> {
        if let Ok(entry) = self.entry(id) {
            return Ok(entry);
        }
        self.entries.fetch(&Definition::key(id)).await?;
        self.entry(id)
    }

    /// Whether a subscription reads this stream, with everything that was written before this call, by whatever node.
    ///
    /// # Errors
    /// What the store reports: then it is not known.
    pub async fn is_read(&self, stream: StreamId) -> Result<bool> {
        self.entries.catch_up().await?;
        Ok(self.read().is_read(stream))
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

    /// How many there are.
    pub fn count(&self) -> usize {
        self.read().iter().len()
    }

    /// All subscriptions whose name starts with `prefix`, in name order.
    pub fn with_prefix(&self, prefix: &str) -> Vec<Arc<Definition>> {
        self.read().with_prefix(prefix).map(|entry| entry.definition()).collect()
    }

    /// Durable checkpoints by shard, 0 where nothing is committed; nothing at all before the first consumer
    /// of this process. Whoever asks one node after the other never sees a step back.
    ///
    /// # Errors
    /// [`Class::SubscriptionNotFound`]; what the store reports.
    pub async fn checkpoints(&self, id: &str) -> Result<Vec<(ShardId, Lsn)>> {
        let entry = self.entry(id)?;
        if !entry.was_served() {
            return Ok(Vec::new());
        }
        if let Some(checkpoints) = entry.live().and_then(|live| live.checkpoints()) {
            return Ok(checkpoints);
        }
        let definition = entry.definition();
        let stored =
            tokio::time::timeout(CHECKPOINT_READ_TIMEOUT, read_checkpoints(&definition, &*self.meta));
        let stored = stored.await.unwrap_or_else(|_| {
            let text = format!("the store does not tell the checkpoints of subscription {id} now; try again");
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

    /// What is counted about every subscription, in name order.
    pub fn stats(&self) -> Vec<(String, Arc<SubscriptionStats>)> {
        self.read().iter().map(|entry| (entry.definition().id.clone(), entry.stats.clone())).collect()
    }

    /// The name under which lists show the stream of a subscription.
    pub fn stream_name(&self, definition: &Definition) -> String {
        match self.streams.by_id(definition.stream) {
            Some(stream) if !stream.archived => stream.name.clone(),
            _ => "__deleted_stream__".to_owned(),
        }
    }

    /// The name under which a subscription itself shows its stream: of an archived one the internal name.
    pub fn stream_name_inside(&self, definition: &Definition) -> String {
        match self.streams.by_id(definition.stream) {
            Some(stream) if !stream.archived => stream.name.clone(),
            _ => format!("__archive__{}_{}", definition.stream_name, definition.stream),
        }
    }

    /// Changes what a subscription asks for beyond the published protocol; durable on return, and followed at once.
    ///
    /// # Errors
    /// [`Class::SubscriptionNotFound`], [`Class::SubscriptionIsDeleting`], [`Class::WrongServer`], those of a
    /// [`PolicyChange`], what the stores report.
    pub async fn set_policy(self: &Arc<Self>, id: &str, change: PolicyChange) -> Result<Policy> {
        let (entry, claim) = self.to_change(id).await?;
        let this = self.clone();
        in_task(async move {
            let _turn = entry.turn.lock().await;
            let definition = entry.definition();
            if matches!(*entry.phase(), Phase::Deleting) {
                return Err(ServerError::new(Class::SubscriptionIsDeleting, definition.id.clone()));
            }
            let policy = definition.policy.changed(change, definition.stream, &this.streams)?;
            entry
                .redefine(
                    Definition { policy: policy.clone(), ..(*definition).clone() },
                    &[],
                    &*this.meta,
                    &this.ownership,
                    &claim,
                )
                .await?;
            if let Some(live) = entry.live() {
                live.set_policy(&policy);
            }
            Ok(policy)
        })
        .await
    }

    /// A subscription to be changed from here, as whoever served it before has left it.
    pub(super) async fn to_change(&self, id: &str) -> Result<(Arc<Entry>, Claim)> {
        self.find(id).await?;
        let claim = self.claim(id, Claiming::IfPlacedHere).await?;
        self.entries.catch_up().await?;
        Ok((self.entry(id)?, claim))
    }

    /// The subscription, served from here.
    ///
    /// # Errors
    /// [`NotServed::Elsewhere`] if another node serves it; [`Class::SubscriptionNotFound`],
    /// [`Class::SubscriptionInvalidError`], [`Class::ServerNotAvailable`], what the stores report.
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

    /// The running subscription, started if need be.
    async fn start(&self, entry: &Arc<Entry>, claim: Claim) -> Result<Arc<LiveSubscription>> {
        let _turn = entry.turn.lock().await;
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
                // Delivery failed: begin again from what was acknowledged.
                live.flush().await?;
                live.seal().await;
            }
            Phase::Running(live) => {
                // It was another node's meanwhile, or may have been.
                live.fenced();
                live.seal().await;
            }
            Phase::Idle => {}
        }
        // Whatever fails below, nothing can be written for that one any more.
        *entry.phase() = Phase::Idle;
        // What was written from here without an answer, checkpoints or a move, has come or never will.
        self.ownership.settle(&claim).await?;
        // Whoever served it before may have moved or deleted it.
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
        };
        let live = LiveSubscription::start(definition, context, claim, entry.stats.clone()).await?;
        entry.run(live.clone());
        Ok(live)
    }

    /// Whether it takes no consumers any more.
    pub(super) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Ends all consumers with UNAVAILABLE and makes every checkpoint durable; takes no consumers afterwards.
    pub async fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        let entries = self.entries();
        for entry in &entries {
            if let Some(live) = entry.live() {
                live.end(stopping());
            }
        }
        for entry in entries {
            // One that was starting meanwhile has its status by now.
            let _turn = entry.turn.lock().await;
            let Some(live) = entry.live() else { continue };
            live.end(stopping());
            if let Err(error) = live.flush().await {
                tracing::warn!(subscription = entry.definition().id, %error, "last checkpoint not written");
            }
            live.seal().await;
        }
    }
}

#[async_trait]
impl Keeper for Subscriptions {
    fn is_idle(&self, id: &str) -> bool {
        let live = self.entry(id).ok().and_then(|entry| entry.live());
        live.is_none_or(|live| live.consumers().is_empty())
    }

    async fn let_go(&self, id: &str) {
        let Ok(entry) = self.entry(id) else { return };
        let _turn = entry.turn.lock().await;
        let Some(live) = entry.live().filter(|live| !live.owned()) else { return };
        live.fenced();
        if let Err(error) = live.flush().await {
            tracing::warn!(subscription = id, %error, "acknowledged last before it moves and not written");
        }
        live.seal().await;
        *entry.phase() = Phase::Idle;
    }

    fn look(&self) {
        self.finished.notify_one();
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
