//! The local state of one connector.

use super::context::ConnectorContext;
use super::definition::Definition;
use super::process::TaskFolder;
use super::registry::{ConnectorKind, DEFAULT_END_TIMEOUT};
use super::secrets::Secrets;
use super::task_log::TaskLog;
use hstream_cluster::ownership::Claim;
use hstream_streams::error::{Class, Result, ServerError};
use hstream_task::{Activity, DesiredState, Health, Progress, Runner, Status, TaskHandle};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Code;

/// Extra time beyond the program's stop timeout before a run is aborted.
const STOP_MARGIN: Duration = Duration::from_secs(30);

/// Only a source with transactions has tables, and can tell when it has caught up.
pub(super) fn can_catch_up(definition: &Definition, health: &Health) -> bool {
    definition.kind == ConnectorKind::Source && !health.tables.is_empty()
}

/// A connector that this node runs or has run.
#[derive(Debug)]
pub(super) struct Connector {
    name: String,
    pub context: Arc<ConnectorContext>,
    /// Held while the connector is created, started, stopped or deleted.
    pub turn: tokio::sync::Mutex<()>,
    /// Held while the definition is written. Runs take it too, so never wait for a run under it.
    writing: tokio::sync::Mutex<()>,
    files: tokio::sync::Mutex<Option<TaskFiles>>,
    /// All secrets seen so far, including replaced ones.
    secrets: Mutex<Secrets>,
    runner: Mutex<Option<Arc<Runner>>>,
    /// Records and bytes that the statistics exclude: those of earlier processes, and those before
    /// the last reset.
    uncounted: Mutex<(u64, u64)>,
}

/// The directory and log of a task on this node.
#[derive(Debug, Clone)]
pub(super) struct TaskFiles {
    task: String,
    pub folder: TaskFolder,
    pub log: TaskLog,
}

impl TaskHandle for Connector {
    fn name(&self) -> &str {
        &self.name
    }

    fn turn(&self) -> &tokio::sync::Mutex<()> {
        &self.turn
    }

    fn runner(&self) -> Option<Arc<Runner>> {
        self.runner.lock().clone()
    }

    fn forget_runs(&self) {
        *self.runner.lock() = None;
    }
}

impl Connector {
    pub fn new(name: &str, context: Arc<ConnectorContext>) -> Connector {
        Connector {
            name: name.to_owned(),
            context,
            turn: tokio::sync::Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            files: tokio::sync::Mutex::default(),
            secrets: Mutex::default(),
            runner: Mutex::default(),
            uncounted: Mutex::default(),
        }
    }

    /// Returns the current definition from the catalog.
    pub fn definition(&self) -> Option<Arc<Definition>> {
        self.context.catalog.read().definition(&self.name).cloned()
    }

    /// Returns the task's directory and log. The first call opens them.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn files(&self, task: &str) -> io::Result<TaskFiles> {
        let mut open = self.files.lock().await;
        if let Some(files) = open.as_ref().filter(|files| files.task == task) {
            return Ok(files.clone());
        }
        let folder = TaskFolder::open(&self.context.tasks, task).await?;
        let log = TaskLog::open(&folder).await?;
        Ok(open.insert(TaskFiles { task: task.to_owned(), folder, log }).clone())
    }

    /// Removes the task's directory, including its log.
    pub async fn clear(&self, task: &str) {
        let mut files = self.files.lock().await;
        // A recreated connector has a new task, whose log stays open.
        let open = files.take_if(|files| files.task == task);
        let cleared = async {
            let folder = match &open {
                Some(files) => files.folder.clone(),
                None => TaskFolder::open(&self.context.tasks, task).await?,
            };
            folder.remove().await
        };
        if let Err(error) = cleared.await {
            tracing::warn!(connector = self.name, %error, "cannot remove the directory of a connector; it stays until the next start");
        }
    }

    /// Adds `new` to the known secrets and returns all of them.
    pub fn secrets(&self, new: &Secrets) -> Secrets {
        let mut secrets = self.secrets.lock();
        *secrets = secrets.and(new);
        secrets.clone()
    }

    /// Changes the definition under `claim` and returns once it is durable.
    ///
    /// # Errors
    /// - An error of `change`. Nothing is written.
    /// - [`Class::ConnectorNotFound`].
    /// - [`Class::ServerNotAvailable`] if the connector has moved.
    /// - An error of the store.
    pub async fn change(
        &self,
        claim: &Claim,
        change: impl FnOnce(&mut Definition) -> Result<()>,
    ) -> Result<Arc<Definition>> {
        let _writing = self.writing.lock().await;
        // Settling ensures that an earlier write with a lost response is either applied or fenced.
        // It fails while the connector moves, but updates from the last run must still be stored.
        match self.context.ownership.settle(claim).await {
            Err(error) if claim.is_valid() => return Err(error.into()),
            _ => {}
        }
        self.context.catalog.fetch(&Definition::key(&self.name)).await?;
        let found = self.definition().ok_or_else(|| not_found(&self.name))?;
        let mut definition = (*found).clone();
        change(&mut definition)?;
        self.context.write(claim, &definition).await?;
        Ok(Arc::new(definition))
    }

    /// Stores the desired state, as [`Connector::change`] does.
    ///
    /// # Errors
    /// As [`Connector::change`].
    pub async fn want(&self, claim: &Claim, wanted: DesiredState) -> Result<Arc<Definition>> {
        let change = |definition: &mut Definition| {
            if [definition.intent.wanted, wanted].contains(&DesiredState::Running) {
                definition.paused_by = None;
            }
            definition.intent.want(wanted);
            Ok(())
        };
        self.change(claim, change).await
    }

    /// Replaces the runner. `delivered` is the total before the new runner started.
    pub fn replace_runs(&self, runner: Runner, delivered: (u64, u64)) {
        if self.runner().is_none() {
            *self.uncounted.lock() = delivered;
        }
        *self.runner.lock() = Some(Arc::new(runner));
    }

    /// Requests a graceful stop and waits up to `grace` for it. A sink's program may keep flushing
    /// after that, up to its timeout in the registry.
    pub async fn wind_down(&self, grace: Duration) {
        let Some(runner) = self.runner() else { return };
        let registry = &self.context.registry;
        let program = self.definition().and_then(|one| registry.program(one.kind, &one.target).ok());
        let within = program.map_or(DEFAULT_END_TIMEOUT, |program| program.end_within);
        runner.wind_down(within + STOP_MARGIN);
        let _ = timeout(grace, runner.ended()).await;
    }

    /// Returns the live status, if this node runs the connector under a valid claim.
    pub fn status(&self) -> Option<Status> {
        self.runner().filter(|runner| runner.is_current()).map(|runner| runner.progress().status())
    }

    /// Returns the live health under the same condition, or else the stored one.
    pub fn health(&self) -> Health {
        match self.runner().filter(|runner| runner.is_current()) {
            Some(runner) => self.masked_health(runner.progress()),
            None => self.context.catalog.read().health(&self.name),
        }
    }

    /// Returns the health that a run has reported, without secrets.
    pub fn masked_health(&self, progress: &Progress) -> Health {
        let secrets = self.secrets.lock().clone();
        progress.health().masked(|text| secrets.mask(text).into_owned())
    }

    /// Returns whether the program is running, and the records and bytes that this process has
    /// delivered.
    pub fn counted(&self) -> (bool, u64, u64) {
        let Some(runner) = self.runner() else { return (false, 0, 0) };
        let ((records, bytes), uncounted) = (runner.progress().delivered(), *self.uncounted.lock());
        let runs = runner.is_active() && runner.progress().status().activity == Activity::Running;
        (runs, records.saturating_sub(uncounted.0), bytes.saturating_sub(uncounted.1))
    }

    /// Resets the counters to 0.
    pub fn reset_counters(&self) {
        if let Some(runner) = self.runner() {
            *self.uncounted.lock() = runner.progress().delivered();
        }
    }
}

pub(super) fn not_found(name: &str) -> ServerError {
    ServerError::new(Class::ConnectorNotFound, name)
}

pub(super) fn not_a_source(name: &str) -> ServerError {
    ServerError::plain(
        Code::FailedPrecondition,
        format!("connector {name} is a sink, and this call needs a source"),
    )
}

/// Returns the error for a configuration that is invalid or that the program rejects.
pub(super) fn refused(why: String) -> ServerError {
    let detail = json!({ "result": false, "type": "CONFIG", "message": why, "detail": Value::Null });
    ServerError::new(Class::ConnectorCheckFailed, detail)
}

/// Returns the error for a program that could not be run.
pub(super) fn program_failed(why: String) -> ServerError {
    ServerError::new(Class::ConnectorProgramFailed, why)
}

/// Returns the error for a failure of the node's own files or store.
pub(super) fn failed(why: impl Into<String>) -> ServerError {
    ServerError::new(Class::UnexpectedError, why.into())
}
