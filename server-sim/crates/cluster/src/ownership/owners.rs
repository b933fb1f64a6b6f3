//! The `Ownership` handle: owner look-ups and claims.

use super::call_key::CallKey;
use super::claim::{Claim, ClaimError};
use super::decision::{View, locate, stays};
use super::lease::{LEASE_PREFIX, Leases};
use super::placement::place;
use super::record::Holder;
use super::resource::{Kind, OWNER_PREFIX, Resource};
use super::resource_handler::{Candidate, Fitness, ResourceHandler};
use super::session::Session;
use super::table::Table;
use crate::features::{FeatureNames, Shortfall};
use crate::{Members, NodeId, Phase};
use hstream_store::{MetaMirror, MetaStore, StoreError, background};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap};
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A node's view of resource ownership, and its own claims.
#[derive(Debug)]
pub struct Ownership {
    session: Arc<Session>,
    /// `None` if the store is exclusive to this node, which then owns everything and writes no owner records.
    shared: Option<SharedOwnership>,
}

/// The state and background task needed for a shared store.
#[derive(Debug)]
struct SharedOwnership {
    state: Arc<OwnershipState>,
    _driver: DropGuard,
}

#[derive(Debug)]
pub(super) struct OwnershipState {
    pub(super) session: Arc<Session>,
    pub(super) meta: Arc<dyn MetaStore>,
    pub(super) members: watch::Receiver<Members>,
    pub(super) leases: Leases,
    pub(super) table: Arc<MetaMirror<Table>>,
    claims: Mutex<HashMap<Resource, Claim>>,
    /// Resources that are being handed over, with their target nodes.
    leaving: Mutex<HashMap<Resource, NodeId>>,
    /// Serialises the writers of each owner record.
    write_locks: Mutex<HashMap<Resource, Arc<WriteLock>>>,
    handlers: Mutex<BTreeMap<Kind, Weak<dyn ResourceHandler>>>,
    pub(super) draining: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct WriteLock {
    lock: tokio::sync::Mutex<()>,
    /// Notified when the owner record changes.
    pub(super) news: Notify,
}

impl Ownership {
    /// Creates the ownership of a node with exclusive access to its store.
    pub fn alone(session: Arc<Session>) -> Arc<Ownership> {
        Arc::new(Ownership { session, shared: None })
    }

    /// Starts tracking ownership among the nodes that share `meta`. An exclusive session gets [`Ownership::alone`].
    ///
    /// # Errors
    /// Returns any error from the store.
    pub async fn start(
        session: Arc<Session>,
        meta: Arc<dyn MetaStore>,
        members: watch::Receiver<Members>,
    ) -> Result<Arc<Ownership>, StoreError> {
        if session.is_exclusive() {
            return Ok(Ownership::alone(session));
        }
        let stop = CancellationToken::new();
        let leases = meta.watch(LEASE_PREFIX);
        let owners = meta.watch(OWNER_PREFIX);
        let state = Arc::new(OwnershipState {
            leases: Leases::new(session.node(), session.term().lease()),
            table: MetaMirror::open(meta.clone(), &[OWNER_PREFIX], Table::default()).await?,
            claims: Mutex::default(),
            leaving: Mutex::default(),
            write_locks: Mutex::default(),
            handlers: Mutex::default(),
            draining: AtomicBool::new(false),
            session: session.clone(),
            meta,
            members,
        });
        state.leases.list(&*state.meta).await?;
        state.note_leases();
        let follower = state.clone();
        let spreader = state.clone();
        let stopped = stop.clone();
        background::spawn(async move {
            tokio::select! {
                () = stopped.cancelled() => {}
                () = follower.follow(leases, owners) => {}
                () = spreader.spread() => {}
            }
        });
        Ok(Arc::new(Ownership {
            session,
            shared: Some(SharedOwnership { state, _driver: stop.drop_guard() }),
        }))
    }

    /// Creates the ownership of the only running node on a shared store, for tests.
    ///
    /// # Panics
    /// If the store fails.
    pub async fn sharing(meta: Arc<dyn MetaStore>, node: NodeId) -> Arc<Ownership> {
        use crate::Member;
        let address = "here".into();
        let lease = Duration::from_secs(60);
        let start = super::SessionStart { meta: meta.clone(), node, address, lease };
        let session = Session::begin(start).await.expect("its session begins");
        let me = Member::alive(node, ([127, 0, 0, 1], 6571).into(), Phase::Running);
        let members = watch::channel(Members::alone(me)).1;
        Ownership::start(Arc::new(session), meta, members).await.expect("it follows the store")
    }

    /// Returns this node's id.
    pub fn me(&self) -> NodeId {
        self.session.node()
    }

    /// Returns this node's session.
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// Returns the address and call key from a node's newest lease. Releases before 0.6 Views have no key.
    pub fn process(&self, node: NodeId) -> Option<(String, Option<CallKey>)> {
        self.shared.as_ref()?.state.leases.process(node)
    }

    /// Checks that all present nodes have these features. Call it before you store a definition that needs
    /// them.
    pub fn check_features(&self, needed: &FeatureNames) -> Result<(), Shortfall> {
        let Some(SharedOwnership { state, .. }) = &self.shared else {
            return self.check_own_features(needed);
        };
        state.shortfall(needed, self.present().iter().map(|present| present.node)).map_or(Ok(()), Err)
    }

    /// Checks that this node has these features. It owns a resource in spite of a shortfall if no other node
    /// is fitter.
    pub fn check_own_features(&self, needed: &FeatureNames) -> Result<(), Shortfall> {
        Shortfall::find(needed, [self.me()], |_, feature| self.session.features.contains(feature))
            .map_or(Ok(()), Err)
    }

    /// Returns the node that serves a resource, or that would get it if it were claimed now.
    ///
    /// Nothing is written. The result for an unclaimed resource depends on the member list, so nodes with the same list
    /// agree.
    ///
    /// # Errors
    /// [`ClaimError::NoTaker`], [`ClaimError::NotYet`] if this node is the owner but has no lease, or a store error.
    pub async fn owner_of(&self, kind: Kind, id: &str) -> Result<NodeId, ClaimError> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return Ok(self.me()) };
        let resource = Resource::new(kind, id);
        // The resource is being handed over, and the store will soon name the new owner.
        let leaving = state.leaving().get(&resource).copied();
        if let Some(to) = leaving.filter(|_| state.session.term().is_valid()) {
            return Ok(to);
        }
        state.table.resync_if_stale().await?;
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        let owner = locate(record.as_ref(), &state.view(&resource)).ok_or(ClaimError::NoTaker)?;
        if owner == state.me() && !state.session.term().is_valid() {
            // Other nodes may already know a new owner, so the client should ask them.
            return Err(ClaimError::NotYet(format!("node {owner} has no lease right now; ask another node")));
        }
        Ok(owner)
    }

    /// Returns the recorded owner of a resource, if that node is present. Unlike [`Ownership::owner_of`], this never
    /// falls back to placement by the member list.
    ///
    /// # Errors
    /// Returns any error from the store.
    pub async fn stored_owner_of(&self, kind: Kind, id: &str) -> Result<Option<NodeId>, StoreError> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return Ok(None) };
        let resource = Resource::new(kind, id);
        state.table.resync_if_stale().await?;
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        Ok(stays(record.as_ref(), &state.view(&resource)))
    }

    /// Picks a node, among those that `may` accepts, for a resource that any node can serve.
    ///
    /// If no node is available, as in a store outage, this node is returned, because the store may recover before the
    /// call times out. Returns `None` if this node is draining and no other node accepts resources.
    pub fn stateless(&self, key: &str, may: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        match &self.shared {
            None => Some(self.me()),
            Some(SharedOwnership { state, .. }) => {
                let stays = !state.draining.load(Ordering::Acquire);
                let takers = state.takers().into_iter().filter(|&node| may(node));
                place(key, takers).or_else(|| stays.then(|| self.me()))
            }
        }
    }

    /// Whether another present node owns the resource, according to the cached records.
    pub fn is_elsewhere(&self, kind: Kind, id: &str) -> bool {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return false };
        let resource = Resource::new(kind, id);
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        stays(record.as_ref(), &state.view(&resource)).is_some_and(|node| node != state.me())
    }

    /// Whether this node serves the resource or would get it, according to the cached records.
    pub fn is_here(&self, kind: Kind, id: &str) -> bool {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return true };
        let resource = Resource::new(kind, id);
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        state.session.term().is_valid() && locate(record.as_ref(), &state.view(&resource)) == Some(state.me())
    }

    /// Returns the nodes that currently accept resources.
    pub fn candidates(&self) -> Vec<Candidate> {
        match &self.shared {
            None => vec![Candidate { node: self.me(), session: Some(self.session.generation()) }],
            Some(SharedOwnership { state, .. }) => {
                state.takers().into_iter().map(|node| state.candidate(node)).collect()
            }
        }
    }

    /// Returns all present nodes, including those that accept no resources.
    pub fn present(&self) -> Vec<Candidate> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return self.candidates() };
        let (members, now) = (state.members.borrow().clone(), Instant::now());
        let there = members.nodes.keys().filter(|node| !state.is_away(&members, **node, now));
        there.map(|node| state.candidate(*node)).collect()
    }

    /// Returns this node's claim on a resource, acquiring it if necessary.
    ///
    /// Waits for a bounded time until the previous holder has certainly stopped serving. That is usually already the
    /// case when a node is declared dead.
    ///
    /// # Errors
    /// [`ClaimError`] if this node cannot serve the resource.
    pub async fn claim(&self, kind: Kind, id: &str) -> Result<Claim, ClaimError> {
        self.claim_if(kind, id, false).await
    }

    /// Like [`Ownership::claim`], but for a forwarded call: takes an unowned resource regardless of placement.
    ///
    /// # Errors
    /// [`ClaimError`] if this node cannot serve the resource.
    pub async fn claim_here(&self, kind: Kind, id: &str) -> Result<Claim, ClaimError> {
        self.claim_if(kind, id, true).await
    }

    async fn claim_if(&self, kind: Kind, id: &str, insist: bool) -> Result<Claim, ClaimError> {
        let resource = Resource::new(kind, id);
        match &self.shared {
            None => Ok(Claim::new(resource, self.session.term(), None)),
            Some(SharedOwnership { state, .. }) => match state.held(&resource) {
                Some(claim) => Ok(claim),
                None => state.clone().claim(resource, insist).await,
            },
        }
    }

    /// Waits until a node's session has certainly ended, according to the store. Does not return while this node has no
    /// lease, because its observations may then be stale.
    ///
    /// # Errors
    /// Returns any error from the store.
    pub async fn session_over(&self, node: NodeId, session: u64) -> Result<(), StoreError> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return std::future::pending().await };
        let mut terms = state.session.terms();
        // If the lease gives no duration, assume this node's own.
        let lease = u64::try_from(state.session.term().lease().as_millis()).unwrap_or(u64::MAX);
        let holder = Holder { node, session, lease_ms: lease };
        loop {
            state.leases.over(&*state.meta, &holder).await?;
            let valid = terms.borrow_and_update().is_valid();
            if valid {
                return Ok(());
            }
            if terms.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Registers the handler for a kind of resource. It is asked to release resources that move to another node.
    pub fn keep(&self, kind: Kind, handler: Weak<dyn ResourceHandler>) {
        if let Some(SharedOwnership { state, .. }) = &self.shared {
            state.handlers.lock().insert(kind, handler);
        }
    }

    /// Stops accepting resources and hands all of them over, taking at most `time_limit`. Call this before a planned
    /// stop. If no other node accepts a resource, this node continues to serve it.
    pub async fn drain(&self, time_limit: Duration) {
        if let Some(SharedOwnership { state, .. }) = &self.shared {
            state.drain(time_limit).await;
        }
    }

    /// Returns this node's valid claim on a resource, if any.
    pub fn held(&self, kind: Kind, id: &str) -> Option<Claim> {
        let SharedOwnership { state, .. } = self.shared.as_ref()?;
        state.held(&Resource::new(kind, id))
    }

    /// Counts this node's valid claims by kind. A node with exclusive access to its store has none.
    pub fn claimed(&self) -> BTreeMap<Kind, usize> {
        let mut counts =
            BTreeMap::from([Kind::Subscription, Kind::ShardReader, Kind::Connector].map(|kind| (kind, 0)));
        if let Some(SharedOwnership { state, .. }) = &self.shared {
            for claim in state.claims().values().filter(|claim| claim.is_valid()) {
                *counts.entry(claim.resource().kind).or_default() += 1;
            }
        }
        counts
    }

    /// Ends a claim whose guard was refused, even before the owner record is seen.
    pub(super) fn fenced(&self, claim: &Claim) {
        if let Some(SharedOwnership { state, .. }) = &self.shared {
            state.end(claim);
        }
    }

    /// Gives a claim a new guard, which fences late writes under the old one.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if this node has lost the resource, which ends the claim, or any other store error.
    pub(super) async fn renew_guard(&self, claim: &Claim) -> Result<(), StoreError> {
        match &self.shared {
            None => Ok(()),
            Some(SharedOwnership { state, .. }) => state.renew_guard(claim).await,
        }
    }

    /// Deletes the owner record of a deleted resource and ends its claim.
    ///
    /// # Errors
    /// Returns any error from the store. A later resource of the same name reuses the leftover record.
    pub async fn forget(&self, claim: &Claim) -> Result<(), StoreError> {
        match &self.shared {
            None => Ok(()),
            Some(SharedOwnership { state, .. }) => state.forget(claim).await,
        }
    }
}

/// This node's view of the cluster, for one resource.
pub(super) struct ResourceView<'a> {
    state: &'a OwnershipState,
    members: Members,
    resource: &'a Resource,
    now: Instant,
}

impl View for ResourceView<'_> {
    fn me(&self) -> NodeId {
        self.state.me()
    }

    fn is_gone(&self, node: NodeId) -> bool {
        self.state.is_away(&self.members, node, self.now) || self.has_fitter_node(node)
    }

    fn preferred_node(&self) -> Option<NodeId> {
        let takers = self.state.candidates_among(&self.members, self.now);
        self.state.place_unowned(self.resource, self.state.fittest(self.resource, takers))
    }

    fn declines(&self) -> bool {
        self.state.draining.load(Ordering::Acquire) || self.has_fitter_node(self.state.me())
    }
}

impl ResourceView<'_> {
    /// Whether another node is fitter for the resource than `node`.
    fn has_fitter_node(&self, node: NodeId) -> bool {
        let fitness = self.state.fitness(self.resource, node);
        fitness != Fitness::Serves
            && self
                .state
                .candidates_among(&self.members, self.now)
                .into_iter()
                .any(|taker| self.state.fitness(self.resource, taker) > fitness)
    }
}

impl OwnershipState {
    pub(super) fn me(&self) -> NodeId {
        self.session.node()
    }

    pub(super) fn view<'a>(&'a self, resource: &'a Resource) -> ResourceView<'a> {
        ResourceView { state: self, members: self.members.borrow().clone(), resource, now: Instant::now() }
    }

    /// Nodes that resources may be placed on.
    pub(super) fn takers(&self) -> Vec<NodeId> {
        self.candidates_among(&self.members.borrow(), Instant::now())
    }

    pub(super) fn candidate(&self, node: NodeId) -> Candidate {
        let mine = || Some(self.session.generation());
        let session = if node == self.me() { mine() } else { self.leases.session(node) };
        Candidate { node, session }
    }

    /// Returns a node's fitness for a resource.
    pub(super) fn fitness(&self, resource: &Resource, node: NodeId) -> Fitness {
        let Some(handler) = self.handler(resource.kind) else { return Fitness::Serves };
        match self.shortfall(&handler.needed_features(&resource.id), [node]) {
            Some(_) => Fitness::Useless,
            None => handler.fitness(&resource.id, self.candidate(node)),
        }
    }

    fn shortfall(&self, needed: &FeatureNames, nodes: impl IntoIterator<Item = NodeId>) -> Option<Shortfall> {
        Shortfall::find(needed, nodes, |node, feature| self.leases.has_feature(node, feature))
    }

    /// Keeps the nodes with the highest fitness for a resource.
    pub(super) fn fittest(&self, resource: &Resource, nodes: Vec<NodeId>) -> Vec<NodeId> {
        let rated: Vec<_> = nodes.into_iter().map(|node| (self.fitness(resource, node), node)).collect();
        let most = rated.iter().map(|(fitness, _)| *fitness).max();
        rated.into_iter().filter(|(fitness, _)| Some(*fitness) == most).map(|(_, node)| node).collect()
    }

    /// Whether a node is known to have stopped serving.
    pub(super) fn is_away(&self, members: &Members, node: NodeId, now: Instant) -> bool {
        members.is_gone(node) || self.is_silent(members, node, now)
    }

    /// Whether a node has been without a lease for long enough. A node that has no lease itself cannot observe
    /// renewals. It relies on the reported phases instead, and prefers a running node, which knows the current owner.
    fn is_silent(&self, members: &Members, node: NodeId, now: Instant) -> bool {
        let says_so = members.get(node).is_some_and(|member| member.phase == Phase::NoLease);
        let term = self.session.term();
        if term.is_valid() {
            self.leases.silent(node, now, term.began(), says_so)
        } else {
            says_so && members.takers().any(|taker| taker.id != self.me())
        }
    }

    /// Excludes nodes that have no lease or are draining.
    fn candidates_among(&self, members: &Members, now: Instant) -> Vec<NodeId> {
        let takes = |&node: &NodeId| match node == self.me() {
            true => self.session.term().is_valid() && !self.draining.load(Ordering::Acquire),
            false => !self.is_silent(members, node, now),
        };
        members.takers().map(|member| member.id).filter(takes).collect()
    }

    /// Tells the session whether other nodes may hold a lease.
    pub(super) fn note_leases(&self) {
        self.session.note_others(self.leases.has_others());
    }

    /// Returns the owner records with all received changes applied.
    pub(super) fn table(&self) -> impl Deref<Target = Table> {
        self.table.read()
    }

    pub(super) fn claims(&self) -> MutexGuard<'_, HashMap<Resource, Claim>> {
        self.claims.lock()
    }

    pub(super) fn write_locks(&self) -> MutexGuard<'_, HashMap<Resource, Arc<WriteLock>>> {
        self.write_locks.lock()
    }

    pub(super) fn leaving(&self) -> MutexGuard<'_, HashMap<Resource, NodeId>> {
        self.leaving.lock()
    }

    pub(super) fn handler(&self, kind: Kind) -> Option<Arc<dyn ResourceHandler>> {
        let handlers = self.handlers.lock();
        handlers.get(&kind).and_then(Weak::upgrade)
    }

    /// Tells all handlers to check for resources to serve.
    pub(super) fn look(&self) {
        let handlers = self.handlers.lock().clone();
        handlers.values().filter_map(Weak::upgrade).for_each(|handler| handler.look());
    }

    pub(super) fn held(&self, resource: &Resource) -> Option<Claim> {
        self.claims().get(resource).filter(|claim| claim.is_valid()).cloned()
    }

    /// Runs `work` under the resource's write lock.
    pub(super) async fn with_write_lock<T>(
        &self,
        resource: &Resource,
        work: impl AsyncFnOnce(&Notify) -> T,
    ) -> T {
        let write_lock = self.write_locks().entry(resource.clone()).or_default().clone();
        let done = {
            let _held = write_lock.lock.lock().await;
            work(&write_lock.news).await
        };
        let mut write_locks = self.write_locks();
        // Only the map and this call hold the lock, so there is no waiter.
        if Arc::strong_count(&write_lock) == 2 {
            write_locks.remove(resource);
        }
        done
    }
}
