//! One connector on the node that serves it.

use super::context::ConnectorContext;
use super::definition::Definition;
use super::process::TaskFolder;
use super::registry::DEFAULT_END_TIMEOUT;
use super::secrets::Secrets;
use super::task_log::TaskLog;
use hstream_cluster::ownership::Claim;
use hstream_streams::error::{Class, Result, ServerError};
use hstream_task::{Activity, DesiredState, Runner, Status, TaskHandle};
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How much later than it should a run may end before it is cut off.
const STOP_MARGIN: Duration = Duration::from_secs(30);

/// A connector that this node serves, or has served since it started.
#[derive(Debug)]
pub(super) struct Connector {
    name: String,
    pub context: Arc<ConnectorContext>,
    /// Held while it is created, started, stopped or deleted.
    pub turn: tokio::sync::Mutex<()>,
    /// Held while its definition is written, also by its run: so never while a run is waited for.
    writing: tokio::sync::Mutex<()>,
    files: tokio::sync::Mutex<Option<TaskFiles>>,
    /// All that were seen, also those that were replaced.
    secrets: Mutex<Secrets>,
    runner: Mutex<Option<Arc<Runner>>>,
    /// Records and bytes that its statistics do not count: of earlier processes, and from before the last reset.
    uncounted: Mutex<(u64, u64)>,
}

/// What a task has on the disk of this node.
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

    /// As it is in the catalogue now.
    pub fn definition(&self) -> Option<Arc<Definition>> {
        self.context.catalog.read().definition(&self.name).cloned()
    }

    /// The folder and the log of its task, opened with the first call.
    ///
    /// # Errors
    /// Whatever the disk says.
    pub async fn files(&self, task: &str) -> io::Result<TaskFiles> {
        let mut open = self.files.lock().await;
        if let Some(files) = open.as_ref().filter(|files| files.task == task) {
            return Ok(files.clone());
        }
        let folder = TaskFolder::open(&self.context.tasks, task).await?;
        let log = TaskLog::open(&folder).await?;
        Ok(open.insert(TaskFiles { task: task.to_owned(), folder, log }).clone())
    }

    /// Removes what its task has on this disk, its log included.
    pub async fn clear(&self, task: &str) {
        let mut files = self.files.lock().await;
        // A connector that was created anew has another task, whose log stays open.
        let open = files.take_if(|files| files.task == task);
        let cleared = async {
            let folder = match &open {
                Some(files) => files.folder.clone(),
                None => TaskFolder::open(&self.context.tasks, task).await?,
            };
            folder.remove().await
        };
        if let Err(error) = cleared.await {
            tracing::warn!(connector = self.name, %error, "the folder of a connector's task remains until the next start");
        }
    }

    /// These secrets and all that it had before.
    pub fn secrets(&self, new: &Secrets) -> Secrets {
        let mut secrets = self.secrets.lock();
        *secrets = secrets.and(new);
        secrets.clone()
    }

    /// Changes its definition as its owner; durable on return.
    ///
    /// # Errors
    /// Those of `change`: nothing is written then. [`Class::ConnectorNotFound`]; [`Class::ServerNotAvailable`] if it has moved;
    /// what the store reports.
    pub async fn change(
        &self,
        claim: &Claim,
        change: impl FnOnce(&mut Definition) -> Result<()>,
    ) -> Result<Arc<Definition>> {
        let _writing = self.writing.lock().await;
        // An earlier change whose answer was lost has come, or never will. While the connector moves nothing can be settled any
        // more, and what its last run has to say is still taken.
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

    /// Writes what its user wants, as [`Connector::change`] does.
    ///
    /// # Errors
    /// As [`Connector::change`].
    pub async fn want(&self, claim: &Claim, wanted: DesiredState) -> Result<Arc<Definition>> {
        let change = |definition: &mut Definition| {
            definition.intent.want(wanted);
            Ok(())
        };
        self.change(claim, change).await
    }

    /// Takes these runs in place of those that it had. `delivered` was counted before them.
    pub fn replace_runs(&self, runner: Runner, delivered: (u64, u64)) {
        if self.runner().is_none() {
            *self.uncounted.lock() = delivered;
        }
        *self.runner.lock() = Some(Arc::new(runner));
    }

    /// Tells its runs to end in order and returns when they have, or after `grace`. The program of a sink may go on then, as long
    /// as the registry allows: it writes what it has.
    pub async fn wind_down(&self, grace: Duration) {
        let Some(runner) = self.runner() else { return };
        let registry = &self.context.registry;
        let program = self.definition().and_then(|one| registry.program(one.kind, &one.target).ok());
        let within = program.map_or(DEFAULT_END_TIMEOUT, |program| program.end_within);
        runner.wind_down(within + STOP_MARGIN);
        let _ = timeout(grace, runner.ended()).await;
    }

    /// What it does, as far as this node knows: from its own runs, or from what its owner has written.
    pub fn status(&self) -> Option<Status> {
        self.runner().filter(|runner| runner.is_current()).map(|runner| runner.progress().status())
    }

    /// Whether a program runs for it, and records and bytes delivered, both counted by this process.
    pub fn counted(&self) -> (bool, u64, u64) {
        let Some(runner) = self.runner() else { return (false, 0, 0) };
        let ((records, bytes), uncounted) = (runner.progress().delivered(), *self.uncounted.lock());
        let runs = runner.is_active() && runner.progress().status().activity == Activity::Running;
        (runs, records.saturating_sub(uncounted.0), bytes.saturating_sub(uncounted.1))
    }

    /// Counts from 0 again.
    pub fn reset_counters(&self) {
        if let Some(runner) = self.runner() {
            *self.uncounted.lock() = runner.progress().delivered();
        }
    }
}

pub(super) fn not_found(name: &str) -> ServerError {
    ServerError::new(Class::ConnectorNotFound, name)
}

/// The program could not be run.
pub(super) fn failed(why: impl Into<String>) -> ServerError {
    ServerError::new(Class::UnexpectedError, why.into())
}
