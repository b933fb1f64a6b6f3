//! Look-ups and claims.

use super::call_key::CallKey;
use super::claim::{Claim, ClaimError};
use super::decision::{View, locate, stays};
use super::lease::{LEASE_PREFIX, Leases};
use super::placement::{place, place_resource};
use super::record::Holder;
use super::resource::{Kind, OWNER_PREFIX, Resource};
use super::resource_handler::{Candidate, Fitness, ResourceHandler};
use super::session::Session;
use super::table::Table;
use crate::{Members, NodeId, Phase};
use hstream_store::{Follower, MetaStore, StoreError, background};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap};
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Who serves what, as one node sees it, and what this node serves itself.
#[derive(Debug)]
pub struct Ownership {
    session: Arc<Session>,
    /// `None` on a node that has its store to itself: it owns everything and writes nothing about that.
    shared: Option<SharedOwnership>,
}

/// What it takes to share a store.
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
    pub(super) table: Arc<Follower<Table>>,
    claims: Mutex<HashMap<Resource, Claim>>,
    /// What is being given to another node.
    leaving: Mutex<HashMap<Resource, NodeId>>,
    /// Writers of one owner record take turns.
    write_locks: Mutex<HashMap<Resource, Arc<WriteLock>>>,
    handlers: Mutex<BTreeMap<Kind, Weak<dyn ResourceHandler>>>,
    pub(super) draining: AtomicBool,
}

#[derive(Debug, Default)]
pub(super) struct WriteLock {
    lock: tokio::sync::Mutex<()>,
    /// Its owner record has changed.
    pub(super) news: Notify,
}

impl Ownership {
    /// Ownership of a node that has its store to itself.
    pub fn alone(session: Arc<Session>) -> Arc<Ownership> {
        Arc::new(Ownership { session, shared: None })
    }

    /// Ownership among the nodes that use `meta`, followed from now on. An exclusive session is alone.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn start(
        session: Arc<Session>,
        meta: Arc<dyn MetaStore>,
        members: watch::Receiver<Members>,
    ) -> Result<Arc<Ownership>, StoreError> {
        if session.is_exclusive() {
            return Ok(Ownership::alone(session));
        }
        let stop = CancellationToken::new();
        let (leases, owners) = (meta.watch(LEASE_PREFIX), meta.watch(OWNER_PREFIX));
        let state = Arc::new(OwnershipState {
            leases: Leases::new(session.node(), session.term().lease()),
            table: Follower::open(meta.clone(), &[OWNER_PREFIX], Table::default()).await?,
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
        let (follower, spreader, stopped) = (state.clone(), state.clone(), stop.clone());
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

    /// Ownership of a node that shares `meta` with others, none of which runs, for tests.
    ///
    /// # Panics
    /// If the store fails.
    pub async fn sharing(meta: Arc<dyn MetaStore>, node: NodeId) -> Arc<Ownership> {
        use crate::Member;
        let (address, lease) = ("here".into(), Duration::from_secs(60));
        let start = super::SessionStart { meta: meta.clone(), node, address, lease };
        let session = Session::begin(start).await.expect("its session begins");
        let me = Member::alive(node, ([127, 0, 0, 1], 6571).into(), Phase::Running);
        let members = watch::channel(Members::alone(me)).1;
        Ownership::start(Arc::new(session), meta, members).await.expect("it follows the store")
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.session.node()
    }

    /// The session everything of this node hangs on.
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// Where the newest process of another node is, as it has written beside its lease, and by which key it knows calls of other nodes.
    /// Earlier releases have no key.
    pub fn process(&self, node: NodeId) -> Option<(String, Option<CallKey>)> {
        self.shared.as_ref()?.state.leases.process(node)
    }

    /// Whether a node of an earlier release, which signs no calls, is in the cluster.
    pub fn have_earlier_release(&self) -> bool {
        self.shared.as_ref().is_some_and(|shared| shared.state.leases.have_earlier_release())
    }

    /// The node that serves a resource, or would if it were claimed now. Nothing is written: until somebody claims it,
    /// the answer follows from who is there, and all nodes that agree on that agree on the answer.
    ///
    /// # Errors
    /// [`ClaimError::NoTaker`]; what the store reports.
    pub async fn owner_of(&self, kind: Kind, id: &str) -> Result<NodeId, ClaimError> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return Ok(self.me()) };
        let resource = Resource::new(kind, id);
        // It is not served here any more, and the store is about to say where it will be.
        let leaving = state.leaving().get(&resource).copied();
        if let Some(to) = leaving.filter(|_| state.session.term().is_valid()) {
            return Ok(to);
        }
        state.table.make_good().await?;
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        let owner = locate(record.as_ref(), &state.view(&resource)).ok_or(ClaimError::NoTaker)?;
        if owner == state.me() && !state.session.term().is_valid() {
            // Others may know by now who serves it instead, and whoever asks should ask them.
            return Err(ClaimError::NotYet(format!("node {owner} has no lease right now; ask another node")));
        }
        Ok(owner)
    }

    /// The node that a resource belongs to as the store has it, if that node is there. Unlike
    /// [`Ownership::owner_of`] this does not depend on whom else this node knows.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn stored_owner_of(&self, kind: Kind, id: &str) -> Result<Option<NodeId>, StoreError> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return Ok(None) };
        let resource = Resource::new(kind, id);
        state.table.make_good().await?;
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        Ok(stays(record.as_ref(), &state.view(&resource)))
    }

    /// The node for something that every node can serve, out of those that may be named. While the store is gone for all that
    /// is this one: it may be back before a call gives up. `None` if this node is about to stop and no other one takes
    /// anything.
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

    /// Whether another node that is there has a resource, as far as is known without asking the store.
    pub fn is_elsewhere(&self, kind: Kind, id: &str) -> bool {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return false };
        let resource = Resource::new(kind, id);
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        stays(record.as_ref(), &state.view(&resource)).is_some_and(|node| node != state.me())
    }

    /// Whether this node serves a resource, or would if it were claimed now, as far as is known without asking the store.
    pub fn is_here(&self, kind: Kind, id: &str) -> bool {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return true };
        let resource = Resource::new(kind, id);
        let record = state.table().get(&resource).map(|(record, _)| record.clone());
        state.session.term().is_valid() && locate(record.as_ref(), &state.view(&resource)) == Some(state.me())
    }

    /// The nodes that take resources now.
    pub fn candidates(&self) -> Vec<Candidate> {
        match &self.shared {
            None => vec![Candidate { node: self.me(), session: Some(self.session.generation()) }],
            Some(SharedOwnership { state, .. }) => {
                state.takers().into_iter().map(|node| state.candidate(node)).collect()
            }
        }
    }

    /// The nodes that are there, also those that take nothing now.
    pub fn present(&self) -> Vec<Candidate> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return self.candidates() };
        let (members, now) = (state.members.borrow().clone(), Instant::now());
        let there = members.nodes.keys().filter(|node| !state.is_away(&members, **node, now));
        there.map(|node| state.candidate(*node)).collect()
    }

    /// The right to serve a resource, taken if need be. Waits, for a bounded time, until whoever had it certainly serves
    /// it no more; that is usually so already when a node is found dead.
    ///
    /// # Errors
    /// [`ClaimError`].
    pub async fn claim(&self, kind: Kind, id: &str) -> Result<Claim, ClaimError> {
        self.claim_if(kind, id, false).await
    }

    /// As [`Ownership::claim`], for what another node has sent here: it is taken if nobody has it, wherever this node
    /// would place it.
    ///
    /// # Errors
    /// [`ClaimError`].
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

    /// Waits until a session of a node is certainly over, as the store has it: nothing is served under it any more. Never
    /// resolves while this node itself has no lease: then what it sees of others may be old.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn session_over(&self, node: NodeId, session: u64) -> Result<(), StoreError> {
        let Some(SharedOwnership { state, .. }) = &self.shared else { return std::future::pending().await };
        let mut terms = state.session.terms();
        // What it may last if its lease does not say: as long as that of this node.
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

    /// Names what serves the resources of a kind here. It is asked to let go of those that move to another node.
    pub fn keep(&self, kind: Kind, handler: Weak<dyn ResourceHandler>) {
        if let Some(SharedOwnership { state, .. }) = &self.shared {
            state.handlers.lock().insert(kind, handler);
        }
    }

    /// Before a planned stop: takes nothing any more and gives everything to other nodes, in at most `patience`. Where no
    /// other node takes anything, what is served here goes on.
    pub async fn drain(&self, patience: Duration) {
        if let Some(SharedOwnership { state, .. }) = &self.shared {
            state.drain(patience).await;
        }
    }

    /// The claim this node has on a resource.
    pub fn held(&self, kind: Kind, id: &str) -> Option<Claim> {
        let SharedOwnership { state, .. } = self.shared.as_ref()?;
        state.held(&Resource::new(kind, id))
    }

    /// How many resources this node serves under a claim, by those kinds that are claimed; a node that has its store to itself
    /// claims nothing.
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

    /// Gives a claim a new guard, so that what was written under the old one is refused if it comes now.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] if the resource is not ours any more; the claim has ended then. What the store reports.
    pub(super) async fn renew_guard(&self, claim: &Claim) -> Result<(), StoreError> {
        match &self.shared {
            None => Ok(()),
            Some(SharedOwnership { state, .. }) => state.renew_guard(claim).await,
        }
    }

    /// Forgets who owns a resource that is deleted; its claim ends.
    ///
    /// # Errors
    /// What the store reports; what remains is taken over by a later resource of the same name.
    pub async fn forget(&self, claim: &Claim) -> Result<(), StoreError> {
        match &self.shared {
            None => Ok(()),
            Some(SharedOwnership { state, .. }) => state.forget(claim).await,
        }
    }
}

/// What this node knows, for one resource.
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
        let takers = self.state.takers_among(&self.members, self.now);
        place_resource(self.resource, self.state.fittest(self.resource, takers))
    }

    fn declines(&self) -> bool {
        self.state.draining.load(Ordering::Acquire) || self.has_fitter_node(self.state.me())
    }
}

impl ResourceView<'_> {
    /// Whether another node can do more for the resource than this one.
    fn has_fitter_node(&self, node: NodeId) -> bool {
        let fitness = self.state.fitness(self.resource, node);
        fitness != Fitness::Serves
            && self
                .state
                .takers_among(&self.members, self.now)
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
        self.takers_among(&self.members.borrow(), Instant::now())
    }

    pub(super) fn candidate(&self, node: NodeId) -> Candidate {
        let mine = || Some(self.session.generation());
        let session = if node == self.me() { mine() } else { self.leases.session(node) };
        Candidate { node, session }
    }

    /// What a node can do for a resource.
    pub(super) fn fitness(&self, resource: &Resource, node: NodeId) -> Fitness {
        let handler = self.handler(resource.kind);
        handler.map_or(Fitness::Serves, |handler| handler.fitness(&resource.id, self.candidate(node)))
    }

    /// Those of these nodes that can do the most for a resource.
    pub(super) fn fittest(&self, resource: &Resource, nodes: Vec<NodeId>) -> Vec<NodeId> {
        let rated: Vec<_> = nodes.into_iter().map(|node| (self.fitness(resource, node), node)).collect();
        let most = rated.iter().map(|(fitness, _)| *fitness).max();
        rated.into_iter().filter(|(fitness, _)| Some(*fitness) == most).map(|(_, node)| node).collect()
    }

    /// Whether a node serves nothing any more, as far as is known here.
    pub(super) fn is_away(&self, members: &Members, node: NodeId, now: Instant) -> bool {
        members.is_gone(node) || self.is_silent(members, node, now)
    }

    /// Whether a node was seen to have no lease for long enough. Who has none itself does not see those of others being renewed:
    /// it believes what they say, and passes over one without a lease for one that serves, which sees who has it now.
    fn is_silent(&self, members: &Members, node: NodeId, now: Instant) -> bool {
        let says_so = members.get(node).is_some_and(|member| member.phase == Phase::NoLease);
        let term = self.session.term();
        if term.is_valid() {
            self.leases.silent(node, now, term.began(), says_so)
        } else {
            says_so && members.takers().any(|taker| taker.id != self.me())
        }
    }

    /// A node without a lease cannot take anything, and one that drains does not.
    fn takers_among(&self, members: &Members, now: Instant) -> Vec<NodeId> {
        let takes = |&node: &NodeId| match node == self.me() {
            true => self.session.term().is_valid() && !self.draining.load(Ordering::Acquire),
            false => !self.is_silent(members, node, now),
        };
        members.takers().map(|member| member.id).filter(takes).collect()
    }

    /// Tells the session of this node whether others may have one.
    pub(super) fn note_leases(&self) {
        self.session.note_others(self.leases.has_others());
    }

    /// The owner records, with all that has come.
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

    /// Tells all keepers that there may be something for them to serve.
    pub(super) fn look(&self) {
        let handlers = self.handlers.lock().clone();
        handlers.values().filter_map(Weak::upgrade).for_each(|handler| handler.look());
    }

    pub(super) fn held(&self, resource: &Resource) -> Option<Claim> {
        self.claims().get(resource).filter(|claim| claim.is_valid()).cloned()
    }

    /// Waits for its turn with a resource, for as long as `work` takes.
    pub(super) async fn with_write_lock<T>(
        &self,
        resource: &Resource,
        work: impl AsyncFnOnce(&Notify) -> T,
    ) -> T {
        let turn = self.write_locks().entry(resource.clone()).or_default().clone();
        let done = {
            let _held = turn.lock.lock().await;
            work(&turn.news).await
        };
        let mut write_locks = self.write_locks();
        // The map's and ours: nobody else waits.
        if Arc::strong_count(&turn) == 2 {
            write_locks.remove(resource);
        }
        done
    }
}
