//! Lease records, and this node's estimate of when each lease expires.
//!
//! Clocks of different machines are never compared. A node measures how long it has itself seen a lease unchanged. The
//! holder renewed the lease before that version was first seen.

use super::call_key::CallKey;
use super::isolation::{ISOLATION_TIMEOUT, IsolationEvidence};
use super::process::Process;
use super::record::Holder;
use super::timing::with_drift;
use crate::features::FeatureNames;
use crate::{Members, NodeId};
use bytes::Bytes;
use hstream_store::{Expect, MetaStore, StoreError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Key prefix of all leases.
pub(super) const LEASE_PREFIX: &str = "lease/";
/// Version of the stored format.
const FORMAT: u32 = 1;
/// A node counts as silent, and neither serves nor receives resources, after this many quarters of its lease (with
/// drift) without a renewal. The limit is lower if the node itself reports that it has no lease. A shorter store outage
/// moves no resources.
const SILENT_QUARTERS: u32 = 8;
const SILENT_QUARTERS_WITHOUT_LEASE: u32 = 5;

/// Key of a node's lease.
pub(super) fn key(node: NodeId) -> String {
    format!("{LEASE_PREFIX}{node}")
}

/// The stored lease of a node's newest session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseRecord {
    form: u32,
    /// Identifies the session. Later sessions of the node have higher generations.
    pub(super) generation: u64,
    /// The node's address.
    pub(super) address: String,
    /// Grows with every renewal.
    pub(super) beat: u64,
    /// Lease duration in milliseconds.
    pub(super) lease_ms: u64,
    /// Whether the session ended cleanly.
    #[serde(default)]
    pub(super) released: bool,
    /// The previous session, if it is known to have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ended: Option<u64>,
    /// The first in the unbroken series of earlier sessions that are known to have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ended_from: Option<u64>,
    /// The holding process, if it could be identified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    process: Option<Process>,
    /// The key that authenticates calls to the holding process. Releases before 0.6 Views write none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) call_key: Option<CallKey>,
    /// The server version of the holding process. Releases before 0.8 write none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<String>,
    /// The features of the holding process. Releases before 0.9 write none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    features: Option<FeatureNames>,
    /// How long the session lasts if its node reaches neither the store nor a peer, in milliseconds. `None` is
    /// the whole lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    isolated_ms: Option<u64>,
    /// The previous session, if it had the same address. Its process is then unreachable, so it ends like an isolated
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaced: Option<Holder>,
}

impl LeaseRecord {
    /// Creates the lease of a new session. `over` is the previous lease, if its session is known to have ended.
    pub(super) fn new(generation: u64, address: String, lease: Duration, over: Option<&LeaseRecord>) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        LeaseRecord {
            form: FORMAT,
            generation,
            address,
            beat: 0,
            lease_ms: millis(lease),
            released: false,
            ended: over.map(|before| before.generation),
            ended_from: over.map(|before| before.ended_from.or(before.ended).unwrap_or(before.generation)),
            process: Process::current(),
            call_key: Some(CallKey::own()),
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            features: None,
            isolated_ms: (lease > ISOLATION_TIMEOUT).then(|| millis(ISOLATION_TIMEOUT)),
            replaced: None,
        }
    }

    pub(super) fn with_features(self, features: &FeatureNames) -> Self {
        LeaseRecord { features: Some(features.clone()), ..self }
    }

    fn has_feature(&self, feature: &str) -> bool {
        self.features.as_ref().is_some_and(|features| features.contains(feature))
    }

    /// Records that this lease replaces `before`, a lease of the same node.
    pub(super) fn replacing(self, node: NodeId, before: &LeaseRecord) -> Self {
        let isolated = before.isolated_ms.filter(|_| before.address == self.address);
        let replaced = isolated.map(|lease_ms| Holder { node, session: before.generation, lease_ms });
        LeaseRecord { replaced, ..self }
    }

    /// Returns how long an earlier session of the node may last after this one was first seen.
    fn outlived_by(&self, holder: &Holder) -> Duration {
        self.replaced.filter(|replaced| replaced.session == holder.session).unwrap_or(*holder).lease()
    }

    /// Whether an earlier session of the node was known to have ended when this one began.
    fn has_ended(&self, session: u64) -> bool {
        self.ended.is_some_and(|last| (self.ended_from.unwrap_or(last)..=last).contains(&session))
    }

    /// Whether the session has certainly ended: it was released, or its process ran on this machine and is gone.
    pub(super) fn is_over(&self) -> bool {
        self.released || self.process.as_ref().is_some_and(Process::is_gone)
    }

    pub(super) fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    pub(super) fn encode(&self) -> Result<Bytes, StoreError> {
        serde_json::to_vec(self)
            .map(Bytes::from)
            .map_err(|error| StoreError::Io(format!("cannot write a lease: {error}")))
    }

    /// Returns `None` if the value cannot be decoded.
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }
}

/// Returns the nodes whose newest session is not known to have ended: they are running or stopped uncleanly.
///
/// # Errors
/// Returns any error from the store.
pub async fn lease_holders(meta: &dyn MetaStore) -> Result<Vec<NodeId>, StoreError> {
    Ok(lease_versions(meta).await?.into_keys().collect())
}

/// Like [`lease_holders`], with the version of each lease in the store.
pub(crate) async fn lease_versions(meta: &dyn MetaStore) -> Result<BTreeMap<NodeId, u64>, StoreError> {
    let found = meta.list(LEASE_PREFIX).await?;
    let held = found
        .iter()
        .filter(|(_, found)| LeaseRecord::decode(&found.value).is_none_or(|record| !record.is_over()));
    let holder = |key: &str| key.strip_prefix(LEASE_PREFIX)?.parse().ok().map(NodeId);
    Ok(held.filter_map(|(key, found)| Some((holder(key)?, found.version))).collect())
}

/// Marks all sessions as ended.
///
/// Call this only just after opening a store exclusively, when all lease holders are gone. The records are kept, so
/// that later sessions get higher generations even if the clock went backwards.
///
/// # Errors
/// Returns any error from the store.
pub async fn end_sessions(meta: &dyn MetaStore) -> Result<(), StoreError> {
    for (key, found) in meta.list(LEASE_PREFIX).await? {
        match LeaseRecord::decode(&found.value) {
            Some(record) if record.released => {}
            Some(record) => {
                let over = LeaseRecord { released: true, ..record };
                meta.put(&key, over.encode()?, Expect::Any).await?;
            }
            None => meta.delete(&key, Expect::Any).await?,
        }
    }
    Ok(())
}

/// Whether a session may still serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeaseStatus {
    /// The session has certainly ended.
    Over,
    /// The session may serve until this time, or longer if it is renewed.
    Until(Instant),
}

/// The leases of all nodes, as observed by this node.
#[derive(Debug)]
pub(super) struct Leases {
    me: NodeId,
    /// The duration assumed for an undecodable lease.
    lease: Duration,
    seen: Mutex<BTreeMap<NodeId, ObservedLease>>,
    evidence: Mutex<IsolationEvidence>,
    /// Incremented on every observation, to wake waiters.
    observations: watch::Sender<u64>,
}

#[derive(Debug, Clone)]
struct ObservedLease {
    version: u64,
    /// `None` if the record is undecodable; only the time of its last change is then known.
    record: Option<LeaseRecord>,
    /// When this version was first seen.
    at: Instant,
    /// When this session was first seen. Earlier sessions cannot have been renewed since.
    session_at: Instant,
}

impl Leases {
    pub(super) fn new(me: NodeId, lease: Duration) -> Self {
        Leases {
            me,
            lease,
            seen: Mutex::default(),
            evidence: Mutex::default(),
            observations: watch::Sender::new(0),
        }
    }

    /// Records which nodes currently respond.
    pub(super) fn note_members(&self, members: &Members) {
        if self.evidence.lock().note_members(members, Instant::now()) {
            self.observations.send_modify(|count| *count += 1);
        }
    }

    /// Records the current value of `key`.
    pub(super) fn note(&self, key: &str, value: Option<&[u8]>, version: u64) {
        let Some(node) = key.strip_prefix(LEASE_PREFIX).and_then(|id| id.parse().ok()).map(NodeId) else {
            return;
        };
        let now = Instant::now();
        let mut seen = self.seen.lock();
        let before = seen.get(&node);
        if before.is_some_and(|before| before.version >= version) {
            return;
        }
        let Some(value) = value else {
            seen.remove(&node);
            drop(seen);
            return self.observations.send_modify(|count| *count += 1);
        };
        let record = LeaseRecord::decode(value);
        if record.is_none() {
            tracing::warn!(%node, "the lease of a node cannot be read; it counts as just renewed");
        }
        let generation = |record: &Option<LeaseRecord>| record.as_ref().map(|record| record.generation);
        let session_at = match before {
            Some(before) if generation(&before.record) == generation(&record) => before.session_at,
            _ => now,
        };
        seen.insert(node, ObservedLease { version, record, at: now, session_at });
        drop(seen);
        if node == self.me {
            self.evidence.lock().note_renewal(now);
        }
        self.observations.send_modify(|count| *count += 1);
    }

    /// Reads all leases.
    pub(super) async fn list(&self, meta: &dyn MetaStore) -> Result<(), StoreError> {
        let found = meta.list(LEASE_PREFIX).await?;
        let there: Vec<&str> = found.iter().map(|(key, _)| key.as_str()).collect();
        self.seen.lock().retain(|&node, _| there.contains(&key(node).as_str()));
        for (key, found) in &found {
            self.note(key, Some(&found.value), found.version);
        }
        Ok(())
    }

    /// The newest session of a node.
    pub(super) fn session(&self, node: NodeId) -> Option<u64> {
        self.seen.lock().get(&node)?.record.as_ref().map(|record| record.generation)
    }

    /// Returns the address and call key of a node's newest process.
    pub(super) fn process(&self, node: NodeId) -> Option<(String, Option<CallKey>)> {
        let seen = self.seen.lock();
        let record = seen.get(&node)?.record.as_ref()?;
        Some((record.address.clone(), record.call_key))
    }

    /// Whether a node's newest process has a feature. A node whose lease has not been seen yet passes, like one that
    /// joins later.
    pub(super) fn has_feature(&self, node: NodeId, feature: &str) -> bool {
        let seen = self.seen.lock();
        seen.get(&node).and_then(|seen| seen.record.as_ref()).is_none_or(|record| record.has_feature(feature))
    }

    /// Whether another node may have a lease.
    pub(super) fn has_others(&self) -> bool {
        let now = Instant::now();
        let may_serve = |seen: &ObservedLease| {
            let lease = seen.record.as_ref().map_or(self.lease, LeaseRecord::lease);
            seen.record.as_ref().is_none_or(|record| !record.released) && seen.at + with_drift(lease) > now
        };
        self.seen.lock().iter().any(|(node, seen)| *node != self.me && may_serve(seen))
    }

    /// Returns the status of a session from the observations so far, or `None` if its node was never seen.
    fn status(&self, holder: &Holder, now: Instant) -> Option<LeaseStatus> {
        let seen = self.seen.lock();
        let seen = seen.get(&holder.node)?;
        let at = |end: Instant| if end <= now { LeaseStatus::Over } else { LeaseStatus::Until(end) };
        let until = |since: Instant, lease: Duration| at(since + with_drift(lease));
        let Some(record) = &seen.record else {
            return Some(until(seen.at, holder.lease().max(self.lease)));
        };
        Some(match record.generation.cmp(&holder.session) {
            std::cmp::Ordering::Equal if record.released => LeaseStatus::Over,
            std::cmp::Ordering::Equal => {
                let end = seen.at + with_drift(record.lease().max(holder.lease()));
                let isolated = record.isolated_ms.map(Duration::from_millis);
                let early = isolated
                    .and_then(|isolated| self.evidence.lock().over_at(holder.node, isolated, seen.at, now));
                at(early.map_or(end, |early| early.min(end)))
            }
            _ if record.has_ended(holder.session) => LeaseStatus::Over,
            // The session was replaced, so it is no longer renewed.
            std::cmp::Ordering::Greater => until(seen.session_at, record.outlived_by(holder)),
            // The observation predates the session, so check again later.
            std::cmp::Ordering::Less => LeaseStatus::Until(now + with_drift(holder.lease())),
        })
    }

    /// Reads the lease from the store and returns the status of the session.
    pub(super) async fn look(
        &self,
        meta: &dyn MetaStore,
        holder: &Holder,
    ) -> Result<LeaseStatus, StoreError> {
        let key = key(holder.node);
        match meta.get(&key).await? {
            // A session writes its lease before it owns anything, and only a node with exclusive access deletes leases.
            None => return Ok(LeaseStatus::Over),
            Some(found) => self.note(&key, Some(&found.value), found.version),
        }
        let now = Instant::now();
        Ok(self.status(holder, now).unwrap_or(LeaseStatus::Until(now + with_drift(holder.lease()))))
    }

    /// Waits until a session has certainly ended.
    ///
    /// # Errors
    /// Returns any error from the store.
    pub(super) async fn over(&self, meta: &dyn MetaStore, holder: &Holder) -> Result<(), StoreError> {
        let mut observations = self.observations.subscribe();
        loop {
            observations.mark_unchanged();
            let end = match self.look(meta, holder).await? {
                LeaseStatus::Over => return Ok(()),
                LeaseStatus::Until(end) => end,
            };
            let mut end = end;
            // Changes to other leases need no new read.
            loop {
                tokio::select! {
                    () = tokio::time::sleep_until(end) => break,
                    _ = observations.changed() => match self.status(holder, Instant::now()) {
                        Some(LeaseStatus::Until(later)) => end = later,
                        Some(LeaseStatus::Over) | None => break,
                    },
                }
            }
        }
    }

    /// Whether a node is known to have no session, regardless of its gossip state. `watching` is the start of this
    /// node's own term: a renewal missed before then may be due to a store outage that affected all nodes.
    pub(super) fn silent(&self, node: NodeId, now: Instant, watching: Instant, says_so: bool) -> bool {
        let seen = self.seen.lock();
        let Some(seen) = seen.get(&node) else { return false };
        let lease = seen.record.as_ref().map_or(self.lease, LeaseRecord::lease);
        let quarters = if says_so { SILENT_QUARTERS_WITHOUT_LEASE } else { SILENT_QUARTERS };
        seen.record.as_ref().is_some_and(|record| record.released)
            || seen.at.max(watching) + with_drift(lease) / 4 * quarters <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Member, MemberState, Phase};
    use std::sync::Arc;

    const LEASE: Duration = Duration::from_secs(3);

    fn record(generation: u64) -> LeaseRecord {
        LeaseRecord::new(generation, "here".into(), LEASE, None)
    }

    fn note(leases: &Leases, record: &LeaseRecord, version: u64) {
        leases.note("lease/7", Some(&record.encode().unwrap()), version);
    }

    fn holder(session: u64) -> Holder {
        Holder { node: NodeId(7), session, lease_ms: 3000 }
    }

    async fn is_over(leases: &Leases, session: u64) -> bool {
        leases.status(&holder(session), Instant::now()) == Some(LeaseStatus::Over)
    }

    #[tokio::test(start_paused = true)]
    async fn unchanged_lease_expires_after_its_duration_plus_drift() {
        let (leases, began) = (Leases::new(NodeId(1), LEASE), Instant::now());
        note(&leases, &record(5), 1);
        tokio::time::advance(Duration::from_millis(3299)).await;
        assert!(!is_over(&leases, 5).await);
        note(&leases, &record(5), 1);
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(is_over(&leases, 5).await, "seeing the same again changes nothing");
        note(&leases, &LeaseRecord { beat: 1, ..record(5) }, 2);
        assert!(!is_over(&leases, 5).await, "a renewal that came late counts, to be safe");
        tokio::time::advance(Duration::from_millis(3300)).await;
        assert!(is_over(&leases, 5).await);
        let silent = |watching, says_so| leases.silent(NodeId(7), Instant::now(), watching, says_so);
        assert!(!silent(began, false) && !silent(began, true));
        tokio::time::advance(Duration::from_millis(825)).await;
        assert!(silent(began, true) && !silent(began, false), "who says so is believed sooner");
        tokio::time::advance(Duration::from_millis(2475)).await;
        assert!(silent(began, false));
        assert!(
            !silent(Instant::now(), true),
            "a node that has just regained its lease has not observed other leases recently"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn replaced_session_must_expire_unless_it_is_known_to_have_ended() {
        let leases = Leases::new(NodeId(1), LEASE);
        note(&leases, &record(5), 1);
        tokio::time::advance(Duration::from_secs(2)).await;
        note(&leases, &record(6), 2);
        tokio::time::advance(Duration::from_secs(2)).await;
        note(&leases, &LeaseRecord { beat: 1, ..record(6) }, 3);
        assert!(!is_over(&leases, 5).await);
        tokio::time::advance(Duration::from_millis(1300)).await;
        assert!(is_over(&leases, 5).await && !is_over(&leases, 6).await);
        note(&leases, &LeaseRecord { ended: Some(6), ..record(7) }, 4);
        assert!(is_over(&leases, 6).await && !is_over(&leases, 7).await);
        // Killed twice in a row, too quickly for any takeover.
        let after =
            LeaseRecord::new(8, "here".into(), LEASE, Some(&LeaseRecord { ended: Some(6), ..record(7) }));
        let other = Leases::new(NodeId(1), LEASE);
        note(&other, &after, 5);
        assert!(is_over(&other, 6).await && is_over(&other, 7).await);
        assert!(!is_over(&other, 5).await && !is_over(&other, 8).await);
    }

    #[tokio::test(start_paused = true)]
    async fn released_lease_ends_at_once_and_an_unreadable_one_must_expire() {
        let leases = Leases::new(NodeId(1), LEASE);
        note(&leases, &LeaseRecord { released: true, ..record(5) }, 1);
        assert!(is_over(&leases, 5).await && leases.silent(NodeId(7), Instant::now(), Instant::now(), false));
        leases.note("lease/7", Some(b"?"), 2);
        assert!(!is_over(&leases, 5).await);
        tokio::time::advance(Duration::from_millis(3300)).await;
        assert!(is_over(&leases, 5).await);
        leases.note("lease/x", Some(b"?"), 3);
        leases.note("lease/7", None, 4);
        assert_eq!(leases.status(&holder(5), Instant::now()), None);
    }

    #[tokio::test(start_paused = true)]
    async fn stale_lease_record_does_not_override_a_newer_one() {
        let leases = Leases::new(NodeId(1), LEASE);
        note(&leases, &record(6), 9);
        note(&leases, &LeaseRecord { released: true, ..record(5) }, 8);
        assert!(!is_over(&leases, 6).await);
    }

    #[tokio::test(start_paused = true)]
    async fn suspect_lease_ends_early_only_if_its_owner_detects_isolation() {
        let long = || LeaseRecord::new(5, "here".into(), LEASE * 4, None);
        let me = |beat| LeaseRecord { beat, ..long() }.encode().unwrap();
        let missed = |state| {
            let member = |id| Member::alive(NodeId(id), ([127, 0, 0, 1], 1).into(), Phase::Running);
            let nodes = [member(1), Member { state, ..member(7) }].map(|member| (member.id, member));
            Members { me: NodeId(1), nodes: Arc::new(nodes.into()) }
        };
        for (uses_whole_lease, expected) in [(false, 3300), (true, 13_200)] {
            let leases = Leases::new(NodeId(1), LEASE * 4);
            let mut record = long();
            if uses_whole_lease {
                record.isolated_ms = None;
            }
            leases.note_members(&missed(MemberState::Suspect));
            note(&leases, &record, 1);
            let seen = Instant::now();
            for beat in 2.. {
                leases.note("lease/1", Some(&me(beat)), beat);
                if is_over(&leases, 5).await {
                    break;
                }
                tokio::time::advance(Duration::from_millis(100)).await;
            }
            assert_eq!(seen.elapsed().as_millis(), expected);
            leases.note_members(&missed(MemberState::Alive));
            assert_eq!(is_over(&leases, 5).await, uses_whole_lease, "it answers again");
        }
    }

    #[test]
    fn short_leases_get_a_minimum_drift() {
        assert_eq!(with_drift(Duration::from_millis(300)), Duration::from_millis(400));
        assert_eq!(with_drift(Duration::from_secs(30)), Duration::from_secs(33));
    }

    #[test]
    fn a_lease_has_only_the_features_that_it_lists() {
        let has = |record: LeaseRecord| {
            let stored = LeaseRecord::decode(&record.encode().unwrap()).unwrap();
            ["strict mode", "a later feature"].map(|feature| stored.has_feature(feature))
        };
        assert_eq!(has(record(1).with_features(&["a later feature".to_owned()].into())), [false, true]);
        assert_eq!(has(record(1)), [false, false]);
    }
}
