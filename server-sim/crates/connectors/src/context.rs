//! The state that all connectors of a node share.

use super::catalog::{Catalog, status_key};
use super::definition::Definition;
use super::process::{Launcher, TaskFolder};
use super::registry::Registry;
use super::run::Failure;
use super::run_slots::RunSlots;
use super::scratch_dir::{SCRATCH_PREFIX, ScratchDir};
use super::specs::Specs;
use super::task_log::TaskLog;
use super::view_feed::ViewFeeds;
use super::webhook::traffic::Traffic;
use hstream_cluster::ownership::{Claim, Kind, Ownership};
use hstream_store::{LogStore, MetaMirror, MetaStore, StoreError};
use hstream_streams::auth::Tokens;
use hstream_streams::stream::Streams;
use hstream_streams::stream::holds::Reader;
use hstream_task::{CheckpointStore, Health, Status};
use parking_lot::Mutex;
use std::io;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio_util::sync::CancellationToken;

/// The configuration and services that connectors need.
#[derive(Debug)]
pub struct ConnectorsStart {
    /// The programs that the operator allows.
    pub registry: Registry,
    /// The parent directory of the task directories.
    pub tasks: PathBuf,
    /// The log store.
    pub records: Arc<dyn LogStore>,
    /// The metadata store.
    pub meta: Arc<dyn MetaStore>,
    /// The catalog of streams.
    pub streams: Arc<Streams>,
    /// This node's view of resource ownership.
    pub ownership: Arc<Ownership>,
    /// Largest encoded batch in bytes.
    pub max_record_size: usize,
    /// The access tokens, which determine the rights of connectors.
    pub tokens: Tokens,
}

/// The state that all connectors of this node share.
#[derive(Debug)]
pub(super) struct ConnectorContext {
    pub start: ConnectorsStart,
    pub catalog: Arc<MetaMirror<Catalog>>,
    pub run_slots: RunSlots,
    pub specs: Specs,
    pub webhook_traffic: Traffic,
    /// Started with the first program.
    launcher: Mutex<Option<Arc<Launcher>>>,
    /// Cancelled once the orphans of an earlier server process are killed. Runs wait for it.
    pub is_swept: CancellationToken,
    /// Set once the node can run queries.
    pub view_feeds: OnceLock<Arc<dyn ViewFeeds>>,
}

impl Deref for ConnectorContext {
    type Target = ConnectorsStart;

    fn deref(&self) -> &ConnectorsStart {
        &self.start
    }
}

impl ConnectorContext {
    pub fn new(start: ConnectorsStart, catalog: Arc<MetaMirror<Catalog>>) -> ConnectorContext {
        let run_slots = RunSlots::new(&start.registry);
        let specs = Specs::default();
        let launcher = Mutex::default();
        let is_swept = CancellationToken::new();
        let view_feeds = OnceLock::new();
        let webhook_traffic = Traffic::default();
        ConnectorContext { start, catalog, run_slots, specs, webhook_traffic, launcher, is_swept, view_feeds }
    }

    /// Returns the launcher, and starts it on the first call.
    pub fn launcher(&self) -> io::Result<Arc<Launcher>> {
        let mut launcher = self.launcher.lock();
        match &*launcher {
            Some(launcher) => Ok(launcher.clone()),
            None => Ok(launcher.insert(Launcher::start()?).clone()),
        }
    }

    /// Waits for a command slot and creates a scratch directory.
    ///
    /// # Errors
    /// An I/O error, worded for the user.
    pub async fn scratch_dir(&self) -> Result<ScratchDir, Failure> {
        let slot = self.run_slots.command().await;
        let open = async {
            let launcher = self.launcher()?;
            let name = format!("{SCRATCH_PREFIX}{:016x}", rand::random::<u64>());
            let folder = TaskFolder::open(&self.tasks, &name).await?;
            let log = TaskLog::open(&folder).await?;
            Ok(ScratchDir { launcher, folder, log, _guard: slot })
        };
        open.await.map_err(|error: io::Error| Failure::passing(self.folder_error(&error)))
    }

    /// Describes a failure to use the task directory.
    pub fn folder_error(&self, error: &io::Error) -> String {
        format!(
            "the server cannot use {}, where connectors have their folders: {error}; see --io-tasks-path",
            self.tasks.display()
        )
    }

    /// Writes a definition under `claim`. On return it is durable and visible in the catalog.
    pub async fn write(&self, claim: &Claim, definition: &Definition) -> Result<(), StoreError> {
        let key = Definition::key(&definition.name);
        let values = vec![(key.clone(), definition.encode()?)];
        self.ownership.write(claim, &*self.meta, values).await?;
        self.catalog.fetch(&key).await?;
        Ok(())
    }

    /// Describes a sink as a reader.
    pub fn reader(&self, sink: &Definition) -> Reader {
        let settings = sink.settings().unwrap_or_default();
        let streams: Vec<_> =
            self.input_streams(sink).iter().filter_map(|name| Some(self.streams.by_name(name)?.id)).collect();
        Reader {
            id: sink.reader_id(),
            held: if settings.hold_records { streams.clone() } else { Vec::new() },
            streams,
            // A reset only returns to the earliest record, which no earlier sample is compared with.
            generation: 0,
            is_here: self.ownership.is_here(Kind::Connector, &sink.name),
        }
    }

    /// Writes a status under `claim`.
    pub async fn write_status(
        &self,
        claim: &Claim,
        name: &str,
        status: &Status,
        health: &Health,
    ) -> Result<(), StoreError> {
        let values = vec![(status_key(name), status.encode_with(health)?)];
        self.ownership.write(claim, &*self.meta, values).await
    }

    /// Returns the connector's checkpoint store, guarded by `claim`.
    pub fn saved(&self, claim: &Claim, definition: &Definition) -> CheckpointStore {
        CheckpointStore::new(self.meta.clone(), self.ownership.clone(), claim.clone(), definition.saved())
    }
}
