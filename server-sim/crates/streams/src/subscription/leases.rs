//! The leases of a subscription's consumers.
//!
//! A lease outlasts a call. While it runs, the consumer may start the records that it was sent, so no other consumer
//! gets them. The next owner learns of the leases from the store, and waits for their consumers.

use super::ConsumerId;
use super::definition::Definition;
use super::settings_keys::{self, LEASES};
use crate::error::Result;
use bytes::Bytes;
use hstream_store::MetaStore;
use hstreamdb_proto::leases::LEASE_MS;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of stored leases, at up to 120 bytes each.
const MAX_STORED: usize = 5000;
/// Without an order by key, the owner after a crash waits at most this long for a consumer.
const MAX_UNORDERED_WAIT: Duration = Duration::from_secs(5);

/// The lease of one consumer instance.
#[derive(Debug, Clone)]
pub(super) struct Lease {
    instance: String,
    duration: Duration,
    /// When the consumer was last heard from.
    pub(super) heard_at: Instant,
    /// The number of the consumer's last applied reports.
    pub(super) applied: u64,
    /// Whether this node has everything that the consumer's earlier calls had reported.
    pub(super) is_continued: bool,
    /// Whether the previous owner has crashed, and this node has delivered nothing while it waited for the consumer.
    pub(super) is_awaited: bool,
    /// Whether the order of keys depends on the consumer.
    pub(super) keeps_key_order: bool,
    /// Whether the next owner would know of the lease.
    pub(super) is_stored: bool,
    /// Whether the consumer has had calls that were long enough to be reported.
    has_long_calls: bool,
    /// Whether the consumer has asked that its started records move when the lease ends.
    pub(super) redelivers: bool,
    /// Whether the consumer has announced a stop.
    pub(super) is_stopping: bool,
}

/// The leases as the next owner reads them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredLeases {
    /// The duration in milliseconds and the number of the last applied reports, by instance.
    leases: BTreeMap<String, (u64, u64)>,
    /// The incarnation, if its owner has stopped and stored everything that the consumers had reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    complete: Option<u64>,
}

impl StoredLeases {
    pub(super) fn encode(&self, definition: &Definition) -> (String, Bytes) {
        let text = serde_json::to_vec(self).expect("numbers and strings are valid JSON");
        (settings_keys::key(LEASES, definition), text.into())
    }

    /// Reads the leases. An unreadable value counts as none, because it must not stop delivery.
    pub(super) async fn read(definition: &Definition, meta: &dyn MetaStore) -> Result<Self> {
        let found = meta.get(&settings_keys::key(LEASES, definition)).await?;
        Ok(found.and_then(|found| serde_json::from_slice(&found.value).ok()).unwrap_or_default())
    }
}

/// The running leases, and the expired ones whose consumers still hold started records.
#[derive(Debug, Default)]
pub(super) struct Leases {
    by_consumer: BTreeMap<ConsumerId, Lease>,
    by_instance: HashMap<String, ConsumerId>,
    /// The ends of the running leases.
    ends: BTreeSet<(Instant, ConsumerId)>,
    /// The running leases of the previous owner whose consumers have not resumed.
    former: BTreeSet<ConsumerId>,
    /// `None` during a write, and after one whose outcome is unknown.
    stored: Option<StoredLeases>,
    /// Whether the set of running leases has changed since it was stored.
    has_changed: bool,
    /// Whether the previous owner has ended without storing which records its consumers had.
    follows_crash: bool,
    /// Whether a lease has expired since a record was last sent.
    has_expired: bool,
    /// Whether the last write has failed.
    pub(super) is_unwritable: bool,
}

impl Leases {
    /// Takes over the previous owner's leases. They start again, because it may have renewed them until just now.
    pub(super) fn restore(
        stored: StoredLeases,
        incarnation: u64,
        keeps_key_order: bool,
        mut next_id: impl FnMut() -> ConsumerId,
        now: Instant,
    ) -> Self {
        let mut leases = Leases { has_changed: !stored.leases.is_empty(), ..Leases::default() };
        for (instance, &(duration_ms, applied)) in &stored.leases {
            let id = next_id();
            let duration = Duration::from_millis(duration_ms.min(*LEASE_MS.end()));
            let instance = instance.clone();
            let is_continued = stored.complete == Some(incarnation);
            leases.insert(
                id,
                Lease {
                    instance,
                    duration,
                    heard_at: now,
                    applied,
                    is_continued,
                    is_awaited: false,
                    keeps_key_order,
                    is_stored: false,
                    has_long_calls: true,
                    redelivers: false,
                    is_stopping: false,
                },
            );
            leases.former.insert(id);
        }
        Leases { follows_crash: stored.complete.is_none(), stored: Some(stored), ..leases }
    }

    fn insert(&mut self, id: ConsumerId, lease: Lease) {
        self.ends.insert((lease.heard_at + lease.duration, id));
        self.by_instance.insert(lease.instance.clone(), id);
        self.by_consumer.insert(id, lease);
    }

    pub(super) fn get(&self, id: ConsumerId) -> Option<&Lease> {
        self.by_consumer.get(&id)
    }

    /// Returns the last call of an instance.
    pub(super) fn call_of(&self, instance: &str) -> Option<ConsumerId> {
        self.by_instance.get(instance).copied()
    }

    pub(super) fn is_running(&self, id: ConsumerId) -> bool {
        self.get(id).is_some_and(|lease| self.ends.contains(&(lease.heard_at + lease.duration, id)))
    }

    /// Whether a consumer of the previous owner may still start records.
    pub(super) fn awaits_former(&self) -> bool {
        !self.former.is_empty()
    }

    pub(super) fn follows_crash(&self) -> bool {
        self.follows_crash
    }

    /// Records that a consumer has reported a running call. Returns true for its first one.
    pub(super) fn note_long_call(&mut self, id: ConsumerId) -> bool {
        let is_first = self
            .by_consumer
            .get_mut(&id)
            .is_some_and(|lease| !std::mem::replace(&mut lease.has_long_calls, true));
        self.has_changed |= is_first;
        is_first
    }

    pub(super) fn redeliver_at_end(&mut self, id: ConsumerId) {
        if let Some(lease) = self.by_consumer.get_mut(&id) {
            lease.redelivers = true;
        }
    }

    pub(super) fn note_stop(&mut self, id: ConsumerId) {
        if let Some(lease) = self.by_consumer.get_mut(&id) {
            lease.is_stopping = true;
        }
    }

    /// Grants a lease to a call. It replaces the lease of the instance's last call.
    pub(super) fn grant(
        &mut self,
        id: ConsumerId,
        instance: String,
        duration: Duration,
        keeps_key_order: bool,
        now: Instant,
    ) {
        let mut lease = Lease {
            instance,
            duration,
            heard_at: now,
            applied: 0,
            is_continued: false,
            is_awaited: false,
            keeps_key_order,
            is_stored: false,
            has_long_calls: false,
            redelivers: false,
            is_stopping: false,
        };
        if let Some(earlier) = self.call_of(&lease.instance) {
            lease.has_long_calls = self.get(earlier).is_some_and(|earlier| earlier.has_long_calls);
            lease.redelivers = self.get(earlier).is_some_and(|earlier| earlier.redelivers);
            lease.is_stopping = self.get(earlier).is_some_and(|earlier| earlier.is_stopping);
            if self.former.contains(&earlier) {
                self.former.insert(id);
                lease.is_awaited = true;
            }
            if let Some(Lease { applied, is_continued: true, .. }) = self.remove(earlier) {
                (lease.applied, lease.is_continued) = (applied, true);
            }
        }
        self.insert(id, lease);
        self.has_changed = true;
    }

    /// Renews a running lease, and records that the reports up to `number` are applied.
    pub(super) fn renew(&mut self, id: ConsumerId, number: u64, now: Instant) {
        if let Some(lease) = self.by_consumer.get_mut(&id)
            && self.ends.remove(&(lease.heard_at + lease.duration, id))
        {
            (lease.heard_at, lease.applied) = (now, lease.applied.max(number));
            self.ends.insert((now + lease.duration, id));
        }
    }

    /// Records that a consumer has reported everything that remains of its earlier calls.
    pub(super) fn resume(&mut self, id: ConsumerId) {
        self.former.remove(&id);
        if let Some(lease) = self.by_consumer.get_mut(&id) {
            lease.is_continued = true;
        }
    }

    /// Returns the end of the first running lease, and its consumer.
    pub(super) fn first_end(&self) -> Option<(Instant, ConsumerId)> {
        self.ends.first().copied()
    }

    /// Ends a lease, but remembers its consumer.
    pub(super) fn expire(&mut self, id: ConsumerId) {
        if let Some(lease) = self.by_consumer.get(&id) {
            self.has_changed |= self.ends.remove(&(lease.heard_at + lease.duration, id));
        }
        self.former.remove(&id);
        self.has_expired = true;
    }

    pub(super) fn remove(&mut self, id: ConsumerId) -> Option<Lease> {
        self.expire(id);
        let lease = self.by_consumer.remove(&id)?;
        self.by_instance.remove(&lease.instance);
        Some(lease)
    }

    /// Makes the unreported outcomes of the expired leases void, if an order depends on them. Call this when a record
    /// is sent.
    pub(super) fn supersede_expired(&mut self) {
        if !std::mem::take(&mut self.has_expired) {
            return;
        }
        for id in self.expired() {
            if let Some(lease) = self.by_consumer.get_mut(&id).filter(|lease| lease.keeps_key_order) {
                lease.is_continued = false;
            }
        }
    }

    /// Returns the consumers whose leases have expired.
    pub(super) fn expired(&self) -> Vec<ConsumerId> {
        if self.ends.len() == self.by_consumer.len() {
            return Vec::new();
        }
        self.by_consumer.keys().copied().filter(|id| !self.is_running(*id)).collect()
    }

    /// Returns the value to store. `complete` is the incarnation if its delivery has ended. Until then, only an
    /// order needs all leases, and `keeps_calls` those of the consumers with long calls.
    pub(super) fn unsaved(
        &mut self,
        is_strict: bool,
        keeps_calls: bool,
        complete: Option<u64>,
    ) -> Option<StoredLeases> {
        if !self.has_changed && complete.is_none() {
            return None;
        }
        let mut next = StoredLeases::default();
        let is_needed = |lease: &Lease| is_strict || lease.keeps_key_order || complete.is_some();
        let running = self.ends.iter().filter_map(|(_, id)| self.get(*id));
        for lease in running.filter(|lease| is_needed(lease) || (keeps_calls && lease.has_long_calls)) {
            let duration =
                if is_needed(lease) { lease.duration } else { lease.duration.min(MAX_UNORDERED_WAIT) };
            // No consumer resumes an empty instance, so the next owner waits for the whole of such a lease.
            let is_named = next.leases.len() < MAX_STORED && (lease.is_continued || complete.is_none());
            let instance = if is_named { lease.instance.clone() } else { String::new() };
            let (duration_ms, applied) = next.leases.entry(instance).or_default();
            *duration_ms = (*duration_ms).max(duration.as_millis() as u64);
            *applied = complete.map_or(0, |_| lease.applied);
        }
        next.complete = complete.filter(|_| !next.leases.is_empty());
        if self.stored.take().as_ref() == Some(&next) {
            self.saved(next);
            self.has_changed = false;
            return None;
        }
        Some(next)
    }

    /// Records that `stored` is durable.
    pub(super) fn saved(&mut self, stored: StoredLeases) {
        for lease in self.by_consumer.values_mut() {
            let entry = stored.leases.get(&lease.instance).or_else(|| stored.leases.get(""));
            lease.is_stored = entry.is_some_and(|(ms, _)| u128::from(*ms) >= lease.duration.as_millis());
        }
        self.stored = Some(stored);
        self.is_unwritable = false;
    }
}
