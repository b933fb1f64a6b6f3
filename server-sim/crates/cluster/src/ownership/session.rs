//! Acquires, renews and releases this node's lease.
//!
//! A session is a series of [`Term`]s. A term ends when its lease is not renewed in time, and the next term has a
//! higher generation.

use super::lease::{LeaseRecord, key};
use super::term::Term;
use super::timing::{MAX_RENEWAL_INTERVAL, with_drift};
use crate::NodeId;
use crate::features::FeatureNames;
use hstream_store::{Expect, MetaStore, StoreError, Versioned, background, now_ms};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Number of renewal attempts that can time out within one lease.
const ATTEMPTS_PER_LEASE: u32 = 3;
/// The retry delay after a failure is the lease duration divided by this.
const RETRIES_PER_LEASE: u32 = 20;
/// Maximum number of remembered lease writes with an unknown outcome.
const MAX_UNANSWERED_WRITES: usize = 1024;

/// Parameters of [`Session::begin`].
#[derive(Debug, Clone)]
pub struct SessionStart {
    /// The store that holds the leases.
    pub meta: Arc<dyn MetaStore>,
    /// This node's id.
    pub node: NodeId,
    /// This node's address, which distinguishes two processes with the same id.
    pub address: String,
    /// How long the node may serve without renewing its lease.
    pub lease: Duration,
}

/// An error from [`Session::begin`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BeginError {
    /// Another process runs as this node.
    #[error(
        "node {node} runs already, at {address}: give this one another --server-id, or stop that one first"
    )]
    Running {
        /// The duplicate id.
        node: NodeId,
        /// The address of the other process.
        address: String,
    },
    /// The store failed.
    #[error("cannot take the lease of this node: {0}")]
    Store(#[from] StoreError),
}

/// This process's right to serve as a node. Dropping it lets the lease expire; [`Session::release`] ends it
/// immediately.
#[derive(Debug)]
pub struct Session {
    node: NodeId,
    pub(super) features: FeatureNames,
    terms: watch::Receiver<Term>,
    /// Whether another node may hold a lease, as last observed in the store.
    others: Arc<AtomicBool>,
    renewal: Option<Renewal>,
}

#[derive(Debug)]
struct Renewal {
    release: CancellationToken,
    task: tokio::sync::Mutex<Option<JoinHandle<()>>>,
    time_limit: Duration,
    _abandon: DropGuard,
}

impl Session {
    /// Writes the node's lease and keeps renewing it in the background.
    ///
    /// # Errors
    /// [`BeginError::Running`] if a process at another address is renewing this node's lease, or [`BeginError::Store`].
    pub async fn begin(start: SessionStart) -> Result<Session, BeginError> {
        Session::begin_with(start, FeatureNames::new()).await
    }

    /// Like [`Session::begin`], for a node that has these features.
    pub async fn begin_with(start: SessionStart, features: FeatureNames) -> Result<Session, BeginError> {
        check_free(&start).await?;
        let (term, held) = take(&start, &features).await?;
        let (sender, terms) = watch::channel(term);
        let release = CancellationToken::new();
        let abandon = CancellationToken::new();
        let node = start.node;
        let time_limit = start.lease;
        // Assume that there are other nodes until the leases have been read.
        let others = Arc::new(AtomicBool::new(true));
        let renewer = LeaseRenewer {
            start,
            features: features.clone(),
            held,
            terms: sender,
            others: others.clone(),
            release: release.clone(),
        };
        let given_up = abandon.clone();
        let task = background::spawn(async move {
            let terms = renewer.terms.clone();
            tokio::select! {
                () = given_up.cancelled() => {}
                () = renewer.run() => {}
            }
            terms.borrow().end();
        });
        let task = tokio::sync::Mutex::new(Some(task));
        let renewal = Renewal { release, task, time_limit, _abandon: abandon.drop_guard() };
        Ok(Session { node, features, terms, others, renewal: Some(renewal) })
    }

    /// Creates the session of a node with exclusive access to its store. It never ends and writes nothing.
    pub fn exclusive(node: NodeId) -> Session {
        Session::exclusive_with(node, FeatureNames::new())
    }

    /// Like [`Session::exclusive`], for a node that has these features.
    pub fn exclusive_with(node: NodeId, features: FeatureNames) -> Session {
        let (_, terms) = watch::channel(Term::endless(now_ms()));
        Session { node, features, terms, others: Arc::default(), renewal: None }
    }

    /// Returns the node's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Whether this node has exclusive access to the store.
    pub fn is_exclusive(&self) -> bool {
        self.renewal.is_none()
    }

    /// Returns the current generation, which is higher than all earlier ones of this node, also across restarts.
    pub fn generation(&self) -> u64 {
        self.terms.borrow().generation()
    }

    /// Returns the newest term, which may have ended.
    pub fn term(&self) -> Term {
        self.terms.borrow().clone()
    }

    /// Returns a receiver for the newest term.
    pub fn terms(&self) -> watch::Receiver<Term> {
        self.terms.clone()
    }

    /// Records contact with another node, which shows that this node is not isolated.
    pub fn heard(&self) {
        self.terms.borrow().heard();
    }

    /// Whether the renewal is so late that the session will soon depend on contact with other nodes.
    pub fn is_overdue(&self) -> bool {
        self.terms.borrow().is_overdue()
    }

    /// Records whether another node may hold a lease. If not, no takeover is possible, and an isolated node keeps
    /// serving.
    pub(super) fn note_others(&self, there: bool) {
        self.others.store(there, Ordering::Relaxed);
        if !there {
            self.terms.borrow().alone();
        }
    }

    /// Ends the session and releases the lease, so that other nodes need not wait for it to expire. Call this after the
    /// node has stopped serving. Takes at most one lease duration.
    pub async fn release(&self) {
        let Some(renewal) = &self.renewal else { return };
        renewal.release.cancel();
        let Some(mut task) = renewal.task.lock().await.take() else { return };
        if tokio::time::timeout(renewal.time_limit, &mut task).await.is_err() {
            task.abort();
            self.terms.borrow().end();
            tracing::warn!(node = %self.node, "the lease was not released; other nodes must wait until it expires");
        }
    }
}

/// This node's lease as last written.
#[derive(Debug, Clone)]
struct HeldLease {
    record: LeaseRecord,
    /// `None` after a write whose outcome is not known.
    version: Option<u64>,
}

/// The reason why a term ended.
enum TermEnd {
    /// The lease was not renewed in time, or was deleted.
    Lapsed,
    /// Another process runs as this node.
    Replaced,
    /// The lease was released.
    Released,
}

struct LeaseRenewer {
    start: SessionStart,
    features: FeatureNames,
    held: HeldLease,
    terms: watch::Sender<Term>,
    others: Arc<AtomicBool>,
    release: CancellationToken,
}

impl LeaseRenewer {
    async fn run(mut self) {
        loop {
            let term = self.terms.borrow().clone();
            let end = self.keep(&term).await;
            term.end();
            match end {
                TermEnd::Released => return self.give_back().await,
                TermEnd::Lapsed => {
                    tracing::warn!(node = %self.start.node, "the lease expired; this node serves no resources until it has a new one");
                }
                TermEnd::Replaced => {}
            }
            let release = self.release.clone();
            let next = tokio::select! {
                () = release.cancelled() => return,
                next = self.next_term(term.generation()) => next,
            };
            tracing::info!(node = %self.start.node, "this node has a lease again");
            self.terms.send_replace(next);
        }
    }

    /// Renews the lease until that fails.
    async fn keep(&mut self, term: &Term) -> TermEnd {
        let time_limit = self.start.lease / ATTEMPTS_PER_LEASE;
        let every = time_limit.min(MAX_RENEWAL_INTERVAL);
        let mut next = Instant::now() + every;
        loop {
            tokio::select! {
                biased;
                () = self.release.cancelled() => return TermEnd::Released,
                () = term.lapsed() => return TermEnd::Lapsed,
                () = tokio::time::sleep_until(next) => {}
            }
            let sent = Instant::now();
            let attempt = tokio::select! {
                biased;
                () = term.lapsed() => return TermEnd::Lapsed,
                attempt = tokio::time::timeout(time_limit, self.renew()) => attempt,
            };
            match attempt {
                Ok(Ok(RenewalOutcome::Renewed)) => {
                    if !term.extend(sent, self.others.load(Ordering::Relaxed)) {
                        return TermEnd::Lapsed;
                    }
                    next = sent + every;
                }
                Ok(Ok(RenewalOutcome::Gone)) => return TermEnd::Lapsed,
                Ok(Ok(RenewalOutcome::Replaced)) => return TermEnd::Replaced,
                Ok(Err(error)) => {
                    tracing::warn!(node = %self.start.node, %error, "the lease was not renewed, trying again");
                    next = Instant::now() + self.start.lease / RETRIES_PER_LEASE;
                }
                Err(_) => {
                    tracing::warn!(node = %self.start.node, "the store does not answer a renewal, trying again");
                    next = Instant::now();
                }
            }
        }
    }

    async fn renew(&mut self) -> Result<RenewalOutcome, StoreError> {
        loop {
            let version = match self.held.version.take() {
                Some(version) => version,
                None => match self.read_lease().await? {
                    Ok(version) => version,
                    Err(renewed) => return Ok(renewed),
                },
            };
            self.held.record.beat += 1;
            match self.write(version).await {
                Ok(version) => {
                    self.held.version = Some(version);
                    return Ok(RenewalOutcome::Renewed);
                }
                // Caused by a late write of this node, or by another process.
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the stored version of this node's lease, or the reason why it was lost.
    async fn read_lease(&mut self) -> Result<Result<u64, RenewalOutcome>, StoreError> {
        let Some(found) = self.start.meta.get(&key(self.start.node)).await? else {
            return Ok(Err(RenewalOutcome::Gone));
        };
        Ok(match LeaseRecord::decode(&found.value) {
            Some(record) if record.generation == self.held.record.generation && !record.released => {
                self.held.record.beat = self.held.record.beat.max(record.beat);
                Ok(found.version)
            }
            _ => Err(RenewalOutcome::Replaced),
        })
    }

    async fn write(&self, version: u64) -> Result<u64, StoreError> {
        let value = self.held.record.encode()?;
        self.start.meta.put(&key(self.start.node), value, Expect::Version(version)).await
    }

    /// Takes a new lease once no other process runs as this node.
    async fn next_term(&mut self, ended: u64) -> Term {
        // Generations that this process may have written.
        let mut tried = vec![ended];
        let mut other: Option<(u64, Instant)> = None;
        loop {
            match self.try_next(ended, &mut tried, &mut other).await {
                Ok(Some((term, held))) => {
                    self.held = held;
                    return term;
                }
                Ok(None) => {}
                Err(error) => tracing::debug!(node = %self.start.node, %error, "no new lease, trying again"),
            }
            tokio::time::sleep(self.start.lease / RETRIES_PER_LEASE).await;
        }
    }

    /// Acquires a new lease. Returns `None` while another process renews it; `other` tracks the last version seen.
    async fn try_next(
        &self,
        ended: u64,
        tried: &mut Vec<u64>,
        other: &mut Option<(u64, Instant)>,
    ) -> Result<Option<(Term, HeldLease)>, StoreError> {
        let found = self.start.meta.get(&key(self.start.node)).await?;
        let before = found.as_ref().and_then(|found| LeaseRecord::decode(&found.value));
        let foreign =
            before.as_ref().filter(|record| !tried.contains(&record.generation) && !record.is_over());
        if let (Some(record), Some(found)) = (foreign, &found) {
            match other {
                Some((version, since)) if *version == found.version => {
                    if since.elapsed() < with_drift(record.lease()) {
                        return Ok(None);
                    }
                }
                _ => {
                    if other.is_none() {
                        tracing::error!(
                            node = %self.start.node,
                            address = record.address,
                            "another process runs as this node; this one serves nothing until that one has stopped"
                        );
                    }
                    *other = Some((found.version, Instant::now()));
                    return Ok(None);
                }
            }
        }
        let offer = offer(&self.start, Some(ended), before.as_ref()).with_features(&self.features);
        if tried.len() < MAX_UNANSWERED_WRITES {
            tried.push(offer.generation);
        }
        match put(&self.start, offer, found.as_ref()).await {
            Ok(taken) => Ok(Some(taken)),
            Err(StoreError::Conflict { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Marks the lease as released.
    async fn give_back(&mut self) {
        self.held.record.released = true;
        loop {
            let version = match self.held.version.take() {
                Some(version) => version,
                None => {
                    self.held.record.released = false;
                    match self.read_lease().await {
                        Ok(Ok(version)) => {
                            self.held.record.released = true;
                            version
                        }
                        Ok(Err(_)) => return,
                        Err(_) => {
                            tokio::time::sleep(self.start.lease / RETRIES_PER_LEASE).await;
                            continue;
                        }
                    }
                }
            };
            self.held.record.beat += 1;
            match self.write(version).await {
                Ok(_) => return,
                Err(_) => tokio::time::sleep(self.start.lease / RETRIES_PER_LEASE).await,
            }
        }
    }
}

/// The outcome of a renewal.
enum RenewalOutcome {
    Renewed,
    /// The lease was deleted, so other nodes consider it ended.
    Gone,
    /// Another process holds the lease.
    Replaced,
}

/// Acquires the first lease of a starting node.
async fn take(start: &SessionStart, features: &FeatureNames) -> Result<(Term, HeldLease), StoreError> {
    loop {
        let found = start.meta.get(&key(start.node)).await?;
        let before = found.as_ref().and_then(|found| LeaseRecord::decode(&found.value));
        match put(start, offer(start, None, before.as_ref()).with_features(features), found.as_ref()).await {
            Err(StoreError::Conflict { .. }) => {}
            taken => return taken,
        }
    }
}

/// Builds a lease with a higher generation than `before`. `ended` is an ended session of this process.
fn offer(start: &SessionStart, ended: Option<u64>, before: Option<&LeaseRecord>) -> LeaseRecord {
    let generation = now_ms().max(before.map_or(1, |before| before.generation.saturating_add(1)));
    let over = before.filter(|before| ended == Some(before.generation) || before.is_over());
    let offer = LeaseRecord::new(generation, start.address.clone(), start.lease, over);
    match before {
        Some(before) => offer.replacing(start.node, before),
        None => offer,
    }
}

/// Writes a lease, conditional on the version in `found`.
async fn put(
    start: &SessionStart,
    record: LeaseRecord,
    found: Option<&Versioned>,
) -> Result<(Term, HeldLease), StoreError> {
    let expect = found.map_or(Expect::Absent, |found| Expect::Version(found.version));
    let sent = Instant::now();
    let version = start.meta.put(&key(start.node), record.encode()?, expect).await?;
    let term = Term::leased(record.generation, start.lease, sent);
    Ok((term, HeldLease { record, version: Some(version) }))
}

/// Fails if another process is renewing this node's lease. Safety does not depend on this check: a second process with
/// the same id always ends the first one's session.
async fn check_free(start: &SessionStart) -> Result<(), BeginError> {
    let key = key(start.node);
    let read = |found: Option<Versioned>| {
        found.and_then(|found| Some((LeaseRecord::decode(&found.value)?, found.version)))
    };
    let Some((record, version)) = read(start.meta.get(&key).await?) else { return Ok(()) };
    // A previous process at this address can no longer be using it.
    if record.is_over() || record.address == start.address {
        return Ok(());
    }
    tokio::time::sleep(record.lease() / 2).await;
    match read(start.meta.get(&key).await?) {
        Some((now, later)) if later != version && !now.released => {
            Err(BeginError::Running { node: start.node, address: now.address })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ownership::lease::{LeaseStatus, Leases, end_sessions};
    use crate::ownership::record::Holder;
    use hstream_store::disk::FaultDisk;
    use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};

    const LEASE: Duration = Duration::from_secs(3);

    #[tokio::test]
    async fn ended_sessions_stay_ended_when_the_clock_steps_back() {
        let disk = Arc::new(FaultDisk::new());
        let store = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.unwrap();
        let meta = store.meta();
        let later = u64::MAX / 2;
        let record = LeaseRecord::new(later, "here".into(), LEASE, None);
        meta.put("lease/7", record.encode().unwrap(), Expect::Absent).await.unwrap();
        end_sessions(&*meta).await.unwrap();
        let start =
            SessionStart { meta: meta.clone(), node: NodeId(7), address: "here".into(), lease: LEASE };
        let _session = Session::begin(start).await.unwrap();
        let leases = Leases::new(NodeId(1), LEASE);
        let holder = Holder { node: NodeId(7), session: later, lease_ms: 3000 };
        assert_eq!(leases.look(&*meta, &holder).await.unwrap(), LeaseStatus::Over);
    }
}
