//! This node's mirror of the subscription definitions, with the local state of each.

use super::definition::{DEFINITIONS, Definition};
use super::live::LiveSubscription;
use super::schedule::UnreadTimes;
use super::settings_keys::{self, HOLDS};
use crate::error::{Class, Result, ServerError};
use crate::stats::SubscriptionStats;
use crate::stream::StreamId;
use bytes::Bytes;
use hstream_cluster::ownership::{Claim, Ownership};
use hstream_store::{MetaStore, MirrorState, StoreError, Versioned};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// All subscriptions, by name.
#[derive(Debug, Default)]
pub(super) struct Entries {
    by_id: BTreeMap<String, Arc<Entry>>,
    /// Number of subscriptions per stream.
    readers: HashMap<StreamId, usize>,
    /// The keys under [`HOLDS`].
    holds: HashSet<String>,
    changed: Arc<Notify>,
}

impl Entries {
    /// Creates an empty mirror, which signals `changed` when a definition is written.
    pub(super) fn new(changed: Arc<Notify>) -> Entries {
        Entries { changed, ..Entries::default() }
    }

    pub(super) fn get(&self, id: &str) -> Option<&Arc<Entry>> {
        self.by_id.get(id)
    }

    /// In name order.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Entry>> {
        self.by_id.values()
    }

    /// Those whose name starts with `prefix`, in name order.
    pub(super) fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &Arc<Entry>> {
        let from = self.by_id.range(prefix.to_owned()..);
        from.take_while(move |(id, _)| id.starts_with(prefix)).map(|(_, entry)| entry)
    }

    pub(super) fn holds_records(&self, definition: &Definition) -> bool {
        !self.holds.is_empty() && self.holds.contains(&settings_keys::key(HOLDS, definition))
    }

    pub(super) fn is_read(&self, stream: StreamId) -> bool {
        self.readers.contains_key(&stream)
    }

    fn insert(&mut self, definition: Definition) {
        *self.readers.entry(definition.stream).or_default() += 1;
        self.by_id.insert(definition.id.clone(), Entry::new(definition));
    }

    /// Removes a subscription and stops its local delivery, if that is still running.
    fn remove(&mut self, id: &str) {
        let Some(entry) = self.by_id.remove(id) else { return };
        let definition = entry.definition();
        if let Some(readers) = self.readers.get_mut(&definition.stream) {
            *readers -= 1;
            if *readers == 0 {
                self.readers.remove(&definition.stream);
            }
        }
        if let Some(live) = entry.live() {
            live.end(ServerError::new(Class::SubscriptionInvalidError, id));
        }
    }
}

impl MirrorState for Entries {
    type Error = ServerError;

    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<()> {
        if key.starts_with(HOLDS) {
            match value {
                Some(_) => self.holds.insert(key.to_owned()),
                None => self.holds.remove(key),
            };
        }
        let Some(id) = key.strip_prefix(DEFINITIONS) else { return Ok(()) };
        let Some(found) = value else {
            self.remove(id);
            return Ok(());
        };
        let definition = Definition::decode(key, &found.value)?;
        let same = |entry: &&Arc<Entry>| entry.definition().is_same(&definition);
        match self.by_id.get(id).filter(same) {
            Some(entry) => entry.follow(definition),
            // Deleted and created again.
            None => {
                self.remove(id);
                self.insert(definition);
            }
        }
        self.changed.notify_one();
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Entry {
    definition: RwLock<Arc<Definition>>,
    /// Held while the subscription is started, changed or deleted.
    pub(super) operation_lock: tokio::sync::Mutex<()>,
    /// Held while this node checks whether the subscription is drained.
    pub(super) ending: tokio::sync::Mutex<()>,
    phase: Mutex<Phase>,
    /// Whether it has had consumers since this process started.
    served: AtomicBool,
    /// Owned by the entry, so a re-created subscription starts at 0.
    pub(super) stats: Arc<SubscriptionStats>,
    pub(super) unread_times: tokio::sync::Mutex<Option<UnreadTimes>>,
}

/// The state of a subscription on this node.
#[derive(Debug, Clone)]
pub(super) enum Phase {
    /// No consumer since this process started, or delivery failed.
    Idle,
    Running(Arc<LiveSubscription>),
    Deleting,
}

impl Entry {
    fn new(definition: Definition) -> Arc<Self> {
        Arc::new(Entry {
            definition: RwLock::new(Arc::new(definition)),
            operation_lock: tokio::sync::Mutex::default(),
            ending: tokio::sync::Mutex::default(),
            phase: Mutex::new(Phase::Idle),
            served: AtomicBool::new(false),
            stats: Arc::default(),
            unread_times: tokio::sync::Mutex::default(),
        })
    }

    pub(super) fn definition(&self) -> Arc<Definition> {
        self.definition.read().clone()
    }

    /// Durably replaces the definition, and stores the entries with its `progress` after a seek.
    ///
    /// The caller must hold the entry's `operation_lock` lock and the claim.
    pub(super) async fn redefine(
        &self,
        definition: Definition,
        progress: &[(String, Bytes)],
        meta: &dyn MetaStore,
        ownership: &Ownership,
        claim: &Claim,
    ) -> Result<()> {
        let before = self.definition();
        // Write the definition first, because a starting node removes acknowledgements that have none.
        let mut values = vec![(Definition::key(&definition.id), definition.encode()?)];
        values.extend_from_slice(progress);
        match ownership.write(claim, meta, values).await {
            Ok(()) => {}
            Err(StoreError::Conflict { .. }) => {
                let text =
                    format!("subscription {} has just moved to another node; try again", definition.id);
                return Err(ServerError::new(Class::ServerNotAvailable, text));
            }
            Err(error) => return Err(error.into()),
        }
        let mut known = self.definition.write();
        // If the mirror updated it meanwhile, it has this definition or a newer one.
        if Arc::ptr_eq(&known, &before) {
            *known = Arc::new(definition);
        }
        Ok(())
    }

    /// Applies a definition that any node wrote.
    fn follow(&self, definition: Definition) {
        let live = self.live();
        if let Some(live) = &live {
            if live.incarnation() == definition.incarnation {
                live.redefine(&definition);
            } else {
                // No effect after a seek on this node, which has already ended delivery.
                let text = format!("subscription {} was moved or created again", definition.id);
                live.end(ServerError::explained(Class::SubscriptionInvalidError, text));
            }
        }
        *self.definition.write() = Arc::new(definition);
    }

    pub(super) fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock()
    }

    /// Marks the subscription as running.
    pub(super) fn run(&self, live: Arc<LiveSubscription>) {
        *self.phase() = Phase::Running(live);
        self.served.store(true, Ordering::Relaxed);
    }

    pub(super) fn was_served(&self) -> bool {
        self.served.load(Ordering::Relaxed)
    }

    pub(super) fn live(&self) -> Option<Arc<LiveSubscription>> {
        match &*self.phase() {
            Phase::Running(live) => Some(live.clone()),
            Phase::Idle | Phase::Deleting => None,
        }
    }
}
