//! The connector manager, which lists, describes, pauses, resumes and deletes connectors.

use super::catalog::{Catalog, PREFIXES, status_key};
use super::cleanup;
use super::connector::{Connector, can_catch_up, failed, not_found};
use super::context::{ConnectorContext, ConnectorsStart};
use super::definition::Definition;
use super::fencing::Fencing;
use super::placement;
use super::registry::ConnectorKind;
use super::restored;
use super::status::{health_notes, lag_note};
use super::view_feed::ViewFeeds;
use super::{sink, source, webhook};
use async_trait::async_trait;
use hstream_cluster::NodeId;
use hstream_cluster::features::FeatureNames;
use hstream_cluster::ownership::placement::place;
use hstream_cluster::ownership::{Candidate, Claim, Fitness, Kind, ResourceHandler};
use hstream_records::commit_log::SourceLog;
use hstream_store::{MetaMirror, concurrently, now_ms};
use hstream_streams::error::{Class, Result, ServerError};
use hstream_streams::stats::Counter;
use hstream_streams::stream::holds::ReaderId;
use hstream_task::{Activity, DesiredState, ManagedTask, Manager, Status, TaskHandle as _, checkpoint};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Time that a pause or alter request waits for the program to exit. The program may take longer.
/// Upstream clients time out after 5 s.
pub(super) const PAUSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for a program to stop gracefully when its connector moves to another node.
const MOVE_GRACE: Duration = Duration::from_secs(15);
/// Time for a program to stop gracefully when its connector is deleted.
const DELETE_GRACE: Duration = Duration::from_secs(2);
/// Longest wait of a creation for the target streams of a source with the extension.
const STREAMS_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest further wait for the commit log of a capture source, which may itself wait for its database.
const COMMIT_LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between checks for these streams.
const STREAMS_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Manages the connectors in the store, and runs those that this node owns.
#[derive(Debug)]
pub struct Connectors {
    pub(super) context: Arc<ConnectorContext>,
    pub(super) manager: Manager<Connector>,
    /// Connector names by task id, as of the supervisor's last check.
    pub(super) tasks: Mutex<BTreeMap<String, String>>,
    /// Directories of an earlier server process that are not yet cleaned up.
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

/// The description of a connector for users.
#[derive(Debug, Clone)]
pub struct ConnectorInfo {
    /// The stored definition. Use [`Definition::shown`] for the configuration without secrets.
    pub definition: Arc<Definition>,
    /// The current status.
    pub status: Status,
    /// The node that owns the connector, if any.
    pub node: Option<NodeId>,
    /// The program's file name, or the target if this node does not have the program.
    pub program: String,
}

/// The counters of a connector that this node runs.
#[derive(Debug, Clone)]
pub struct ConnectorCounters {
    /// The connector's name.
    pub name: String,
    /// Whether the program is running.
    pub is_alive: bool,
    /// Records delivered since the node started, or since its counters were reset.
    pub records: u64,
    /// Bytes of these records.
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
    /// Loads the connectors from the store. None runs before [`Connectors::start`].
    ///
    /// # Errors
    /// An error of the store.
    pub async fn open(start: ConnectorsStart) -> Result<Arc<Connectors>> {
        let catalog = MetaMirror::open(start.meta.clone(), &PREFIXES, Catalog::default()).await?;
        let sinks: Vec<Arc<Definition>> = {
            let catalog = catalog.read();
            catalog.definitions().filter(|one| one.kind == ConnectorKind::Sink).cloned().collect()
        };
        let meta = &*start.meta;
        let delivered =
            sinks.into_iter().map(|sink| async move { sink::delivered(meta, &sink.saved()).await });
        let delivered: Vec<_> = concurrently::try_all(delivered).await?.into_iter().flatten().collect();
        start.records.outgrow(&delivered).await?;
        let left = Mutex::new(cleanup::left(start.tasks.clone()).await);
        let context = Arc::new(ConnectorContext::new(start, catalog));
        let readers: Weak<ConnectorContext> = Arc::downgrade(&context);
        context.streams.add_readers(readers);
        // Publish the programs before other nodes learn that this node is ready.
        if let Err(error) = placement::publish_capabilities(&context).await {
            tracing::warn!(%error, "cannot publish the connector programs of this node yet");
        }
        let manager = Manager::new(context.clone(), context.ownership.clone(), context.catalog.clone());
        let connectors = Arc::new(Connectors { context, manager, tasks: Mutex::default(), left });
        let keeper: Weak<Connectors> = Arc::downgrade(&connectors);
        connectors.context.ownership.keep(Kind::Connector, keeper);
        Ok(connectors)
    }

    /// Enables sinks of views. Call it once, before [`Connectors::start`].
    pub fn enable_views(&self, feeds: impl ViewFeeds + 'static) {
        self.context.view_feeds.get_or_init(|| Arc::new(feeds));
    }

    /// Returns all connectors in name order.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn list(&self) -> Result<Vec<ConnectorInfo>> {
        let mut definitions = self.manager.definitions();
        definitions.retain(|one| one.intent.wanted != DesiredState::Deleted);
        concurrently::try_all(definitions.into_iter().map(|definition| self.show(definition))).await
    }

    /// Returns the lag of a sink in each of its streams, or nothing for a source. Works on any node.
    pub async fn lags(&self, connector: &Definition) -> Vec<sink::SinkLag> {
        match connector.kind {
            ConnectorKind::Sink => sink::lags(&self.context, connector).await,
            ConnectorKind::Source => Vec::new(),
        }
    }

    /// Returns the target streams of a source, as far as it has chosen them, and the error stream of any connector.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn written_streams(&self, connector: &Definition) -> Result<Vec<String>> {
        let Ok(settings) = connector.settings() else { return Ok(Vec::new()) };
        let mut streams = match (connector.kind, settings.stream.or_else(|| webhook::stream(connector))) {
            (ConnectorKind::Sink, _) => Vec::new(),
            (ConnectorKind::Source, Some(only)) => vec![only],
            (ConnectorKind::Source, None) => {
                source::target_streams(&*self.context.start.meta, &connector.saved()).await?
            }
        };
        streams.extend(settings.error_stream);
        Ok(streams)
    }

    /// Returns the streams that a sink reads.
    pub fn input_streams(&self, sink: &Definition) -> Vec<String> {
        self.context.input_streams(sink)
    }

    /// Returns the sink that is this reader of a stream.
    pub fn of_reader(&self, reader: &ReaderId) -> Option<Arc<Definition>> {
        self.context.of_reader(reader)
    }

    /// Returns one connector. Works on any node.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound), or an error of the
    /// store.
    pub async fn get(&self, name: &str) -> Result<ConnectorInfo> {
        self.show(self.manager.find(name).await?).await
    }

    /// Returns the status that users see, without the notes that need the store.
    pub(super) fn current_status(&self, definition: &Definition) -> Status {
        let name = &definition.name;
        let known = self.manager.known(name);
        let mut status = self.status_of(known.as_deref(), name).under(definition.intent);
        let runner = known.and_then(|known| known.runner());
        // An endless run does not end to report that it works again.
        if definition.extension.confirmations
            && status.activity == Activity::Running
            && runner.as_ref().is_some_and(|runner| runner.progress().has_advanced())
        {
            status.failures = 0;
        }
        let is_ending = runner.is_some_and(|runner| !runner.has_ended());
        if status.activity == Activity::Paused && !is_ending {
            // The owner may have crashed before it stored that the program had exited.
            status.waits_for = None;
        }
        if definition.intent.wanted == DesiredState::Running
            && !status.is_final()
            && let Some(why) = self.context.unavailable_reason(definition)
        {
            status = status.stranded(why);
        }
        status
    }

    async fn show(&self, definition: Arc<Definition>) -> Result<ConnectorInfo> {
        let name = &definition.name;
        let mut status = self.current_status(&definition);
        let health = self.health_with_inputs(&definition, status.activity).await;
        let mut warnings = self.retention_notes(&definition, status.activity).await;
        if status.activity == Activity::Completed && definition.intent.wanted == DesiredState::Paused {
            warnings.push("it is paused".to_owned());
        }
        warnings.extend(definition.pause_note().map(str::to_owned));
        warnings.extend(self.context.reader_notes(&definition).await);
        warnings.extend(health_notes(&health));
        if health.retry.is_some() {
            // The retry is the actual reason for the wait.
            status.waits_for = None;
            warnings.extend(lag_note(self.lags(&definition).await.iter().map(|one| one.lag).sum(), now_ms()));
        }
        for warning in warnings.into_iter().chain(definition.unapplied_options()) {
            // The status line shows only the last note.
            let earlier = status.notes.pop().map(|note| note + "; ").unwrap_or_default();
            status.notes.push(earlier + &warning);
        }
        let ownership = &self.context.ownership;
        let node = match status.activity {
            Activity::Stranded => None,
            // A single node owns everything and stores no owner records.
            _ => ownership.owner_of(Kind::Connector, name).await.ok(),
        };
        let program = self.context.registry.programs();
        let program = program
            .filter(|program| program.kind == definition.kind && program.target == definition.target)
            .map(|program| program.file_name())
            .next();
        let program = program.unwrap_or_else(|| definition.type_name().to_owned());
        Ok(ConnectorInfo { status, node, program, definition })
    }

    /// Waits until a new source with the extension has created its target streams or has failed, so that the next
    /// statement of a script can read them.
    pub(super) async fn until_streams_exist(&self, definition: &Definition) {
        if definition.kind != ConnectorKind::Source || definition.extension.is_absent() {
            return;
        }
        let is_starting = || {
            let connector = self.manager.known(&definition.name).filter(|connector| connector.is_active());
            connector.and_then(|connector| connector.status()).is_some_and(|status| match status.activity {
                Activity::New | Activity::Running => true,
                // Every run passes through the queue. One that stays there may wait indefinitely.
                Activity::InLine => now_ms().saturating_sub(status.since_ms) < 1000,
                _ => false,
            })
        };
        let created = async {
            while is_starting()
                && Fencing::has_shards(&*self.context.meta, &definition.saved()).await == Ok(false)
            {
                tokio::time::sleep(STREAMS_POLL_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(STREAMS_TIMEOUT, created).await;
        let linked = async {
            while is_starting() && SourceLog::find(&*self.context.meta, &definition.name).await == Ok(None) {
                tokio::time::sleep(STREAMS_POLL_INTERVAL).await;
            }
        };
        if definition.is_included() && matches!(definition.type_name(), "postgresql" | "mysql") {
            let _ = tokio::time::timeout(COMMIT_LOG_TIMEOUT, linked).await;
        }
    }

    /// Returns the live status of a connector, or else the stored one.
    pub(super) fn status_of(&self, connector: Option<&Connector>, name: &str) -> Status {
        let stored = || self.context.catalog.read().status(name).map(|status| (**status).clone());
        connector.and_then(Connector::status).or_else(stored).unwrap_or_default()
    }

    /// Returns another node that has the program. Returns `None` if this node has it or no node
    /// does.
    pub fn elsewhere(&self, name: &str, kind: &str, target: &str) -> Option<NodeId> {
        let kind = kind.parse().ok()?;
        let target = &self.context.resolve_target(kind, target);
        self.context.registry.program(kind, target).err()?;
        let nodes = self.context.ownership.candidates();
        let with = self.context.catalog.read().node_programs().with(kind, target, &nodes);
        place(name, with.into_iter().filter(|node| *node != self.context.ownership.me()))
    }

    /// Returns the node that holds a connector's log, which is the node of its last run.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound), or an error of the
    /// store.
    pub async fn logged_at(&self, name: &str) -> Result<NodeId> {
        self.manager.find(name).await?;
        match self.status_of(self.manager.known(name).as_deref(), name).node {
            Some(node) => Ok(node),
            None => Ok(self.context.ownership.owner_of(Kind::Connector, name).await?),
        }
    }

    /// Returns up to `count` lines of this node's log of a connector, starting at line `begin`.
    /// Lines are numbered from 1.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound), or an I/O error.
    pub async fn logs(&self, name: &str, begin: u64, count: u64) -> Result<String> {
        let definition = self.manager.find(name).await?;
        // Opening the log would create the directory.
        if !tokio::fs::try_exists(self.context.tasks.join(&definition.task)).await.unwrap_or(false) {
            return Ok(String::new());
        }
        let connector = self.manager.entry(name);
        let read = async { connector.files(&definition.task).await?.log.read(begin, count).await };
        read.await.map_err(|error| failed(self.context.folder_error(&error)))
    }

    /// Pauses a connector and keeps its position.
    ///
    /// A connector that has failed permanently is unchanged. One that has completed keeps that status, and does not
    /// run again until it is resumed. A sink may still be flushing when the call returns, and its status says so.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound), or an error of the
    /// store. After an error of the store, the connector may be paused at the next start.
    pub async fn pause(&self, name: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let shown = self.get(name).await?;
        if shown.status.is_final() && shown.status.activity != Activity::Completed {
            return Ok(());
        }
        if shown.definition.intent.wanted != DesiredState::Paused {
            connector.want(&claim, DesiredState::Paused).await?;
        }
        connector.wind_down(PAUSE_TIMEOUT).await;
        Ok(())
    }

    /// Resumes a connector from its position.
    ///
    /// A connector that is waiting for its next run or a retry starts at once. A running connector
    /// is unchanged.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound), or an error of the
    /// store.
    pub async fn resume(&self, name: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let shown = self.get(name).await?;
        if shown.definition.has_cleanup() {
            let saved = self.context.saved(&claim, &shown.definition);
            // The status of a restored source gives the choices, whether it is paused or has failed.
            restored::accept(&*self.context.meta, &saved).await?;
        }
        self.restart_if_idle(&connector, claim, &shown).await.map(drop)
    }

    /// Starts a connector unless a run is in progress, and returns whether it did. The caller holds the connector's
    /// lock.
    pub(super) async fn restart_if_idle(
        &self,
        connector: &Arc<Connector>,
        claim: Claim,
        shown: &ConnectorInfo,
    ) -> Result<bool> {
        let runs = connector.is_active();
        let busy = matches!(shown.status.activity, Activity::New | Activity::InLine | Activity::Running);
        if runs && busy && shown.definition.intent.wanted == DesiredState::Running {
            return Ok(false);
        }
        // No run loop has recorded a pause by a flag, by release 0.7, or just before a crash.
        let mut health = connector.health();
        if shown.definition.intent.wanted == DesiredState::Paused
            && !health.is_behind
            && can_catch_up(&shown.definition, &health)
        {
            health.is_behind = true;
            let status = self.status_of(Some(&**connector), connector.name());
            self.context.write_status(&claim, connector.name(), &status, &health).await?;
            self.context.catalog.fetch(&status_key(connector.name())).await?;
        }
        let definition = connector.want(&claim, DesiredState::Running).await?;
        connector.wind_down(PAUSE_TIMEOUT).await;
        self.run(connector, claim, &definition);
        Ok(true)
    }

    /// Starts a connector at once after a user request. The caller holds the connector's lock.
    pub(super) fn run(&self, connector: &Arc<Connector>, claim: Claim, definition: &Definition) {
        let earlier = self.status_of(Some(&**connector), connector.name());
        self.manager.start(connector, claim, earlier, definition.intent.revision);
    }

    /// Stops a connector and deletes its data. Records that it wrote to streams stay.
    ///
    /// # Errors
    /// [`ConnectorNotFound`](hstream_streams::error::Class::ConnectorNotFound), or an error of the
    /// store. After an error of the store, the connector may be deleted, and its remaining data is
    /// removed later. `FAILED_PRECONDITION` if a source cannot clean up in the other system; it is then paused.
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.manager.find(name).await?;
        let connector = self.manager.entry(name);
        {
            let _guard = connector.turn.lock().await;
            let claim = self.manager.claim(name).await?;
            self.clean_up_source(&connector, &claim, DELETE_GRACE).await?;
            // After this write the connector is deleted, even if this node crashes.
            let definition = connector.want(&claim, DesiredState::Deleted).await?;
            connector.end(DELETE_GRACE).await;
            self.remove(&connector, &definition, &claim).await?;
            if let Err(error) = self.context.ownership.forget(&claim).await {
                tracing::warn!(connector = name, %error, "cannot remove the owner record of a deleted connector");
            }
        }
        self.manager.forget(&connector);
        tracing::info!(connector = name, "a connector was deleted");
        Ok(())
    }

    /// Removes the data of a deleted connector. The definition goes last, so that the next owner
    /// can finish after a crash. The caller holds the connector's lock.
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
        // With a valid claim, these versions belong to the deleted connector. If this node freezes
        // from here on and another node finishes the deletion, they protect a new connector of the
        // same name.
        if !claim.is_valid() {
            let text = format!("connector {} has just moved to another node; try again", connector.name());
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        self.context.remove_feed(definition).await?;
        let kept = self.context.saved(claim, definition);
        Fencing::close(records.clone(), kept, definition.producer()).await?;
        source::remove_log(&**meta, &self.context.streams, definition.producer()).await?;
        checkpoint::forget(&**meta, &definition.saved()).await?;
        connector.clear(&definition.task).await;
        self.manager.delete_versions(versions).await
    }

    /// Removes the checkpoints and statuses of connectors that no longer exist.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn clean(&self) -> Result<()> {
        cleanup::clean(&self.context).await
    }

    /// Returns the counters of the connectors that this node runs, in name order.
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

    /// Resets all counters to 0.
    pub fn reset_counters(&self) {
        self.manager.all().iter().for_each(|connector| connector.reset_counters());
    }

    /// Stops all programs gracefully and kills those that are left after `grace`. No program starts
    /// afterwards.
    pub async fn close(&self, grace: Duration) {
        self.manager.close(grace).await;
    }
}

#[async_trait]
impl ResourceHandler for Connectors {
    fn fitness(&self, name: &str, node: Candidate) -> Fitness {
        let catalog = self.context.catalog.read();
        let program =
            catalog.definition(name).map(|definition| (definition.kind, definition.target.as_str()));
        catalog.node_programs().fitness(program, node)
    }

    fn needed_features(&self, name: &str) -> FeatureNames {
        self.context.catalog.read().definition(name).map(|one| one.features.clone()).unwrap_or_default()
    }

    fn is_idle(&self, name: &str) -> bool {
        self.may_move(name)
    }

    /// A running connector stays: it would restart on the other node, from the beginning if it has
    /// no state. So does one that is being created or changed, as the request would fail.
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

/// Kills the programs, even if the node does not shut down gracefully.
impl Drop for Connectors {
    fn drop(&mut self) {
        self.manager.all().iter().for_each(|connector| connector.forget_runs());
    }
}
