//! This node's own lease.
//!
//! A session goes on from [`Term`] to term: each ends when its lease was not renewed in time, and the next one has a higher
//! generation.

use super::lease::{LeaseRecord, key};
use super::term::Term;
use super::timing::{MAX_RENEWAL_INTERVAL, with_drift};
use crate::NodeId;
use hstream_store::{Expect, MetaStore, StoreError, Versioned, background, now_ms};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Attempts to renew a lease in its time, each of which may go without an answer.
const ATTEMPTS_PER_LEASE: u32 = 3;
/// Pauses after a failure in the time of a lease.
const RETRIES_PER_LEASE: u32 = 20;
/// Writes of a lease without an answer that are remembered.
const MAX_UNANSWERED_WRITES: usize = 1024;

/// What a session needs to begin.
#[derive(Debug, Clone)]
pub struct SessionStart {
    /// Where leases are kept.
    pub meta: Arc<dyn MetaStore>,
    /// Number of this node.
    pub node: NodeId,
    /// Where other nodes find it; tells two nodes of the same number apart.
    pub address: String,
    /// How long it may serve without having renewed its lease.
    pub lease: Duration,
}

/// Why a session did not begin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BeginError {
    /// Another process runs as this node.
    #[error(
        "node {node} runs already, at {address}: give this one another --server-id, or stop that one first"
    )]
    Running {
        /// The number both have.
        node: NodeId,
        /// Where the other one is.
        address: String,
    },
    /// The store failed.
    #[error("cannot take the lease of this node: {0}")]
    Store(#[from] StoreError),
}

/// The right of this process to serve as one node. Dropping it lets its lease run out; [`Session::release`] gives it back.
#[derive(Debug)]
pub struct Session {
    node: NodeId,
    terms: watch::Receiver<Term>,
    /// Whether another node may have a lease, by what was seen in the store last.
    others: Arc<AtomicBool>,
    renewal: Option<Renewal>,
}

#[derive(Debug)]
struct Renewal {
    release: CancellationToken,
    task: tokio::sync::Mutex<Option<JoinHandle<()>>>,
    patience: Duration,
    _abandon: DropGuard,
}

impl Session {
    /// Begins to serve as a node: writes its lease and renews it from now on.
    ///
    /// # Errors
    /// [`BeginError::Running`] if another process, elsewhere, renews the lease of this number; what the store reports.
    pub async fn begin(start: SessionStart) -> Result<Session, BeginError> {
        check_free(&start).await?;
        let (term, held) = take(&start).await?;
        let (sender, terms) = watch::channel(term);
        let (release, abandon) = (CancellationToken::new(), CancellationToken::new());
        let (node, patience) = (start.node, start.lease);
        // Until this node has looked.
        let others = Arc::new(AtomicBool::new(true));
        let renewer =
            LeaseRenewer { start, held, terms: sender, others: others.clone(), release: release.clone() };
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
        let renewal = Renewal { release, task, patience, _abandon: abandon.drop_guard() };
        Ok(Session { node, terms, others, renewal: Some(renewal) })
    }

    /// The session of a node that has its store to itself: never over, nothing is written.
    pub fn exclusive(node: NodeId) -> Session {
        let (_, terms) = watch::channel(Term::endless(now_ms()));
        Session { node, terms, others: Arc::default(), renewal: None }
    }

    /// Number of the node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Whether nobody else can use the store.
    pub fn is_exclusive(&self) -> bool {
        self.renewal.is_none()
    }

    /// Which session it is now; higher than all before it, of this process and of earlier ones.
    pub fn generation(&self) -> u64 {
        self.terms.borrow().generation()
    }

    /// The newest term, which may be over.
    pub fn term(&self) -> Term {
        self.terms.borrow().clone()
    }

    /// The newest term as it changes.
    pub fn terms(&self) -> watch::Receiver<Term> {
        self.terms.clone()
    }

    /// Another node was heard of just now: this one is not isolated.
    pub fn heard(&self) {
        self.terms.borrow().heard();
    }

    /// Whether a renewal is missing for so long that this node should hear of others soon.
    pub fn is_overdue(&self) -> bool {
        self.terms.borrow().is_overdue()
    }

    /// Notes whether another node may have a lease. Without one no node can take over, and an isolated node keeps what it has.
    pub(super) fn note_others(&self, there: bool) {
        self.others.store(there, Ordering::Relaxed);
        if !there {
            self.terms.borrow().alone();
        }
    }

    /// Ends the session and tells the others, so that they need not wait. To be called when nothing is served any more;
    /// takes at most one lease.
    pub async fn release(&self) {
        let Some(renewal) = &self.renewal else { return };
        renewal.release.cancel();
        let Some(mut task) = renewal.task.lock().await.take() else { return };
        if tokio::time::timeout(renewal.patience, &mut task).await.is_err() {
            task.abort();
            self.terms.borrow().end();
            tracing::warn!(node = %self.node, "the lease was not given back; others wait until it runs out");
        }
    }
}

/// This node's lease as it was written last.
#[derive(Debug, Clone)]
struct HeldLease {
    record: LeaseRecord,
    /// `None` after a write whose outcome is not known.
    version: Option<u64>,
}

/// How a term ended.
enum TermEnd {
    /// It was not renewed in time, or its lease was taken away.
    Lapsed,
    /// Another process runs as this node.
    Replaced,
    /// It was given back.
    Released,
}

struct LeaseRenewer {
    start: SessionStart,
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
                    tracing::warn!(node = %self.start.node, "the lease ran out; nothing is served until there is a new one");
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
        let patience = self.start.lease / ATTEMPTS_PER_LEASE;
        let every = patience.min(MAX_RENEWAL_INTERVAL);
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
                attempt = tokio::time::timeout(patience, self.renew()) => attempt,
            };
            match attempt {
                Ok(Ok(RenewalOutcome::Yes)) => {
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
                    return Ok(RenewalOutcome::Yes);
                }
                // By an earlier write of our own that was late, or by somebody else.
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The version of our own lease in the store, or why it is not ours any more.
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
        // Written under an outcome that is not known.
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

    /// Takes a new lease; `None` while another process renews it, of which `other` keeps what was seen last.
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
        let offer = offer(&self.start, Some(ended), before.as_ref());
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

/// What became of a renewal.
enum RenewalOutcome {
    Yes,
    /// The lease is not there any more, so others take it for over.
    Gone,
    /// It is another process's.
    Replaced,
}

/// Takes the lease of a node that begins.
async fn take(start: &SessionStart) -> Result<(Term, HeldLease), StoreError> {
    loop {
        let found = start.meta.get(&key(start.node)).await?;
        let before = found.as_ref().and_then(|found| LeaseRecord::decode(&found.value));
        match put(start, offer(start, None, before.as_ref()), found.as_ref()).await {
            Err(StoreError::Conflict { .. }) => {}
            taken => return taken,
        }
    }
}

/// A lease with a generation above the one `before`. `ended` is a session of this process that is over.
fn offer(start: &SessionStart, ended: Option<u64>, before: Option<&LeaseRecord>) -> LeaseRecord {
    let generation = now_ms().max(before.map_or(1, |before| before.generation.saturating_add(1)));
    let over = before.filter(|before| ended == Some(before.generation) || before.is_over());
    let offer = LeaseRecord::new(generation, start.address.clone(), start.lease, over);
    match before {
        Some(before) => offer.in_place_of(start.node, before),
        None => offer,
    }
}

/// Writes a lease in place of what was found.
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

/// Looks whether another process renews this node's lease. Only a courtesy towards it: a second process of the same
/// number ends the first one's session, whatever this says.
async fn check_free(start: &SessionStart) -> Result<(), BeginError> {
    let key = key(start.node);
    let read = |found: Option<Versioned>| {
        found.and_then(|found| Some((LeaseRecord::decode(&found.value)?, found.version)))
    };
    let Some((record, version)) = read(start.meta.get(&key).await?) else { return Ok(()) };
    // Whoever had our address does not have it any more.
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
    async fn sessions_that_were_ended_stay_so_when_the_clock_goes_back() {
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
