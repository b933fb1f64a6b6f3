//! What users do with connectors.

use super::catalog::{Catalog, PREFIXES, status_key};
use super::cleanup;
use super::connector::{Connector, failed, not_found};
use super::context::{ConnectorContext, ConnectorsStart};
use super::definition::Definition;
use super::fencing::Fencing;
use super::placement;
use super::registry::ConnectorKind;
use super::sink;
use async_trait::async_trait;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::placement::place;
use hstream_cluster::ownership::{Candidate, Claim, Fitness, Keeper, Kind};
use hstream_store::Follower;
use hstream_streams::error::{Class, Result, ServerError};
use hstream_streams::stats::Counter;
use hstream_task::{Activity, DesiredState, ManagedTask, Manager, Status, TaskHandle as _, checkpoint};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long a caller who pauses or changes a connector waits for the end of its program. It may go on behind that. Published clients
/// wait for 5 s.
pub(super) const PAUSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for a program to end in order when its connector moves to another node.
const MOVE_GRACE: Duration = Duration::from_secs(15);
/// The same when nothing of it is to be kept.
const DELETE_GRACE: Duration = Duration::from_secs(2);

/// The connectors of this store, and those that this node runs.
#[derive(Debug)]
pub struct Connectors {
    pub(super) context: Arc<ConnectorContext>,
    pub(super) manager: Manager<Connector>,
    /// The names of all connectors by their tasks, at the last look.
    pub(super) tasks: Mutex<BTreeMap<String, String>>,
    /// Folders of an earlier process, until they are looked at.
    pub(super) left: Mutex<Vec<String>>,
}

impl ManagedTask for Connector {
    const KIND: Kind = Kind::Connector;

    type Context = ConnectorContext;
    type Definition = Definition;
    type Catalog = Catalog;

    fn create(name: &str, context: Arc<ConnectorContext>) -> Connector {
        Connector::new(name, context)
    }

    fn status_key(name: &str) -> String {
        status_key(name)
    }

    fn not_found(name: &str) -> ServerError {
        not_found(name)
    }

    fn start_runs(self: &Arc<Self>, claim: Claim, earlier: Status, delay: Duration) {
        self.start(claim, earlier, delay);
    }
}

/// A connector as users see it: without secrets.
#[derive(Debug, Clone)]
pub struct ConnectorInfo {
    /// What it is.
    pub definition: Arc<Definition>,
    /// What it does.
    pub status: Status,
    /// The node that serves it, if one does.
    pub node: Option<NodeId>,
    /// The file's name of its program; its target on a node that does not have it.
    pub program: String,
}

/// What a node counts about a connector that it runs.
#[derive(Debug, Clone)]
pub struct ConnectorCounters {
    /// Its name.
    pub name: String,
    /// Whether its program runs.
    pub is_alive: bool,
    /// Records delivered since the node started, or since its counters were reset.
    pub records: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl ConnectorCounters {
    /// Counters by name.
    pub const COUNTERS: &[(&str, Counter<Self>)] = &[
        ("delivered_in_records", |counted| counted.records),
        ("delivered_in_bytes", |counted| counted.bytes),
        ("is_alive", |counted| u64::from(counted.is_alive)),
    ];
}

impl Connectors {
    /// Reads which connectors there are. None runs before [`Connectors::start`].
    ///
    /// # Errors
    /// What the store reports.
    pub async fn open(start: ConnectorsStart) -> Result<Arc<Connectors>> {
        let catalog = Follower::open(start.meta.clone(), &PREFIXES, Catalog::default()).await?;
        let sinks: Vec<Arc<Definition>> = {
            let catalog = catalog.read();
            catalog.definitions().filter(|one| one.kind == ConnectorKind::Sink).cloned().collect()
        };
        let mut delivered = Vec::new();
        for sink in sinks {
            delivered.extend(sink::delivered(&*start.meta, &sink.saved()).await?);
        }
        start.records.outgrow(&delivered).await?;
        let left = Mutex::new(cleanup::left(start.tasks.clone()).await);
        let context = Arc::new(ConnectorContext::new(start, catalog));
        // Before other nodes hear that this one serves.
        if let Err(error) = placement::publish_capabilities(&context).await {
            tracing::warn!(%error, "the other nodes do not know yet which connectors this one can run");
        }
        let manager = Manager::new(context.clone(), context.ownership.clone(), context.catalog.clone());
        let connectors = Arc::new(Connectors { context, manager, tasks: Mutex::default(), left });
        let keeper: Weak<Connectors> = Arc::downgrade(&connectors);
        connectors.context.ownership.keep(Kind::Connector, keeper);
        Ok(connectors)
    }

    /// All connectors, in name order.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn list(&self) -> Result<Vec<ConnectorInfo>> {
        let mut definitions = self.manager.definitions();
        definitions.retain(|one| one.intent.wanted != DesiredState::Deleted);
        let mut shown = Vec::with_capacity(definitions.len());
        for definition in definitions {
            shown.push(self.show(definition).await?);
        }
        Ok(shown)
    }

    /// One connector; every node knows it.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound); what the store reports.
    pub async fn get(&self, name: &str) -> Result<ConnectorInfo> {
        self.show(self.manager.find(name).await?).await
    }

    async fn show(&self, definition: Arc<Definition>) -> Result<ConnectorInfo> {
        let name = &definition.name;
        let known = self.manager.known(name);
        let mut status = self.status_of(known.as_deref(), name).under(definition.intent);
        let is_ending = known.and_then(|known| known.runner()).is_some_and(|runner| !runner.has_ended());
        if status.activity == Activity::Paused && !is_ending {
            // Its node may have died before it could write that the program has ended.
            status.waits_for = None;
        }
        if definition.intent.wanted == DesiredState::Running
            && !status.is_final()
            && let Some(why) = self.context.unavailable_reason(definition.kind, &definition.target)
        {
            status = status.stranded(why);
        }
        let ownership = &self.context.ownership;
        let node = match status.activity {
            Activity::Stranded => None,
            // A node that is alone owns everything, and stores nothing about that.
            _ => ownership.owner_of(Kind::Connector, name).await.ok(),
        };
        let program = self.context.registry.programs();
        let program = program
            .filter(|program| program.kind == definition.kind && program.target == definition.target)
            .map(|program| program.file_name())
            .next();
        let program = program.unwrap_or_else(|| definition.target.clone());
        Ok(ConnectorInfo { status, node, program, definition })
    }

    /// What is known of a connector's last runs.
    pub(super) fn status_of(&self, connector: Option<&Connector>, name: &str) -> Status {
        let stored = || self.context.catalog.read().status(name).map(|status| (**status).clone());
        connector.and_then(Connector::status).or_else(stored).unwrap_or_default()
    }

    /// The node to ask about a program that this one does not have; `None` if it has it, or if no node does.
    pub fn elsewhere(&self, name: &str, kind: &str, target: &str) -> Option<NodeId> {
        let kind = kind.parse().ok()?;
        self.context.registry.program(kind, target).err()?;
        let nodes = self.context.ownership.candidates();
        let with = self.context.catalog.read().node_programs().with(kind, target, &nodes);
        place(name, with.into_iter().filter(|node| *node != self.context.ownership.me()))
    }

    /// The node that has the log of a connector: that of its last run.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound); what the store reports.
    pub async fn logged_at(&self, name: &str) -> Result<NodeId> {
        self.manager.find(name).await?;
        match self.status_of(self.manager.known(name).as_deref(), name).node {
            Some(node) => Ok(node),
            None => Ok(self.context.ownership.owner_of(Kind::Connector, name).await?),
        }
    }

    /// At most `count` lines of the log that this node has of a connector, from line `begin` on; the first line is 1.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound); what the disk says.
    pub async fn logs(&self, name: &str, begin: u64, count: u64) -> Result<String> {
        let definition = self.manager.find(name).await?;
        // Opening it would make one.
        if !tokio::fs::try_exists(self.context.tasks.join(&definition.task)).await.unwrap_or(false) {
            return Ok(String::new());
        }
        let connector = self.manager.entry(name);
        let read = async { connector.files(&definition.task).await?.log.read(begin, count).await };
        read.await.map_err(|error| failed(self.context.folder_error(&error)))
    }

    /// Stops a connector, which keeps its place. One that has ended by itself stays as it is. A destination may still write what it
    /// has, and its status says so.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound); what the store reports: then it may be paused after the next start.
    pub async fn pause(&self, name: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        let _turn = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let shown = self.get(name).await?;
        if shown.status.is_final() {
            return Ok(());
        }
        if shown.definition.intent.wanted != DesiredState::Paused {
            connector.want(&claim, DesiredState::Paused).await?;
        }
        connector.wind_down(PAUSE_TIMEOUT).await;
        Ok(())
    }

    /// Starts a connector where it stopped. One that waits for its next run or another try begins at once; one that runs goes
    /// on.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound); what the store reports.
    pub async fn resume(&self, name: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        let _turn = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let shown = self.get(name).await?;
        let runs = connector.is_active();
        let busy = matches!(shown.status.activity, Activity::New | Activity::InLine | Activity::Running);
        if runs && busy && shown.definition.intent.wanted == DesiredState::Running {
            return Ok(());
        }
        let definition = connector.want(&claim, DesiredState::Running).await?;
        connector.wind_down(PAUSE_TIMEOUT).await;
        self.run(&connector, claim, &definition);
        Ok(())
    }

    /// Starts a connector at once, after its user said something. The caller has its turn.
    pub(super) fn run(&self, connector: &Arc<Connector>, claim: Claim, definition: &Definition) {
        let earlier = self.status_of(Some(&**connector), connector.name());
        self.manager.start(connector, claim, earlier, definition.intent.revision);
    }

    /// Ends a connector and removes everything that it keeps. What it wrote into streams stays.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound); what the store reports: then it may be deleted, and what is left of it goes later.
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        {
            let _turn = connector.turn.lock().await;
            let claim = self.manager.claim(name).await?;
            // From here on it is deleted, whatever happens to this node.
            let definition = connector.want(&claim, DesiredState::Deleted).await?;
            connector.end(DELETE_GRACE).await;
            self.remove(&connector, &definition, &claim).await?;
            if let Err(error) = self.context.ownership.forget(&claim).await {
                tracing::warn!(connector = name, %error, "who owned a deleted connector is still written");
            }
        }
        self.manager.forget(&connector);
        tracing::info!(connector = name, "a connector was deleted");
        Ok(())
    }

    /// Removes what a deleted connector has left; its definition goes last, so that a stop half-way is made good by its next
    /// owner. The caller has its turn.
    pub(super) async fn remove(
        &self,
        connector: &Connector,
        definition: &Definition,
        claim: &Claim,
    ) -> Result<()> {
        let ConnectorsStart { ownership, meta, records, .. } = &self.context.start;
        ownership.settle(claim).await?;
        connector.forget_runs();
        let keys = [status_key(connector.name()), Definition::key(connector.name())];
        let versions = self.manager.read_versions(keys).await?;
        // These versions are of the connector that is deleted. If this node stands still from here on, another one may end the
        // work, and a new connector of the same name keeps what is its own.
        if !claim.is_valid() {
            let text = format!("connector {} has just moved to another node; try again", connector.name());
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        let kept = self.context.saved(claim, definition);
        Fencing::close(records.clone(), kept, definition.producer()).await?;
        checkpoint::forget(&**meta, &definition.saved()).await?;
        connector.clear(&definition.task).await;
        self.manager.delete_versions(versions).await
    }

    /// Removes what connectors have left in the store that do not exist any more.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn clean(&self) -> Result<()> {
        cleanup::clean(&self.context).await
    }

    /// What this node counts about the connectors that it runs, in name order.
    pub fn counted(&self) -> Vec<ConnectorCounters> {
        let mut counted: Vec<ConnectorCounters> = self
            .manager
            .all()
            .into_iter()
            .filter(|connector| connector.runner().is_some_and(|runner| runner.is_current()))
            .map(|connector| {
                let (is_alive, records, bytes) = connector.counted();
                ConnectorCounters { name: connector.name().to_owned(), is_alive, records, bytes }
            })
            .collect();
        counted.sort_by(|one, other| one.name.cmp(&other.name));
        counted
    }

    /// Counts from 0 again.
    pub fn reset_counters(&self) {
        self.manager.all().iter().for_each(|connector| connector.reset_counters());
    }

    /// Ends all programs in order, within `grace`, and then all the same. None starts any more.
    pub async fn close(&self, grace: Duration) {
        self.manager.close(grace).await;
    }
}

#[async_trait]
impl Keeper for Connectors {
    fn fitness(&self, name: &str, node: Candidate) -> Fitness {
        let catalog = self.context.catalog.read();
        let definition = catalog.definition(name);
        let program = definition.map(|definition| (definition.kind, definition.target.as_str()));
        catalog.node_programs().fitness(program, node)
    }

    fn is_idle(&self, name: &str) -> bool {
        self.may_move(name)
    }

    /// One that runs would begin again elsewhere, without a state from the beginning. One that is just being created or changed
    /// would not be.
    fn may_move(&self, name: &str) -> bool {
        let Some(connector) = self.manager.known(name) else { return true };
        connector.turn.try_lock().is_ok() && connector.runner().is_none_or(|runner| runner.has_ended())
    }

    async fn finish(&self, name: &str) {
        self.manager.finish(name, MOVE_GRACE).await;
    }

    async fn let_go(&self, name: &str) {
        self.manager.abandon(name).await;
    }

    fn look(&self) {
        self.manager.wake();
    }
}

/// Programs end with their node, also if it is not stopped in order.
impl Drop for Connectors {
    fn drop(&mut self) {
        self.manager.all().iter().for_each(|connector| connector.forget_runs());
    }
}
