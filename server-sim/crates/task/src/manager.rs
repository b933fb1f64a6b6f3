//! The task manager that connectors and queries share.

use super::definition::{TaskCatalog, TaskDefinition};
use super::desired_state::DesiredState;
use super::registry::{TaskHandle, TaskRegistry};
use super::status::Status;
use super::supervision::{Tasks, supervise};
use hstream_cluster::ownership::{Claim, Kind, Ownership};
use hstream_store::{Expect, MetaMirror, StoreError, now_ms};
use hstream_streams::error::{Result, ServerError};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A kind of task that a [`Manager`] runs. A value is the state of one task on this node.
pub trait ManagedTask: TaskHandle {
    /// The kind of resource under which the tasks are claimed.
    const KIND: Kind;

    /// The state that all tasks of this kind share on a node.
    type Context;
    /// The stored definition of a task.
    type Definition: TaskDefinition;
    /// The in-memory mirror of all definitions.
    type Catalog: TaskCatalog<Definition = Self::Definition>;

    /// Creates the local state for a task name. The task does not have to exist.
    fn create(name: &str, context: Arc<Self::Context>) -> Self;

    /// Returns the key under which the owner of a task stores its status.
    fn status_key(name: &str) -> String;

    /// Returns the error for a task that does not exist.
    fn not_found(name: &str) -> ServerError;

    /// Starts the run loop after `delay`, continuing from the `earlier` status.
    fn start_runs(self: &Arc<Self>, claim: Claim, earlier: Status, delay: Duration);
}

/// Finds, claims, starts and stops the tasks of one kind on this node.
///
/// Dropping the manager cancels its [`closed`](Manager::closed) token.
#[derive(Debug)]
pub struct Manager<T: ManagedTask> {
    context: Arc<T::Context>,
    ownership: Arc<Ownership>,
    catalog: Arc<MetaMirror<T::Catalog>>,
    registry: TaskRegistry<T>,
    wake: Arc<Notify>,
    closed: CancellationToken,
    _close_on_drop: DropGuard,
}

/// Metadata keys with the versions that [`Manager::read_versions`] found.
#[derive(Debug)]
pub struct KeyVersions(Vec<(String, Expect)>);

impl<T: ManagedTask> Manager<T> {
    /// Creates a manager that runs no task yet.
    pub fn new(
        context: Arc<T::Context>,
        ownership: Arc<Ownership>,
        catalog: Arc<MetaMirror<T::Catalog>>,
    ) -> Self {
        let closed = CancellationToken::new();
        let _close_on_drop = closed.clone().drop_guard();
        let registry = TaskRegistry::default();
        let wake = Arc::default();
        Manager { context, ownership, catalog, registry, wake, closed, _close_on_drop }
    }

    /// Returns the supervisor loop for `tasks`. It ends when the manager is closed or dropped.
    pub fn supervise<S: Tasks>(&self, tasks: Weak<S>) -> impl Future<Output = ()> + use<T, S> {
        supervise(tasks, self.catalog.changes(), self.wake.clone(), self.closed.clone())
    }

    /// Makes the supervisor look for work now.
    pub fn wake(&self) {
        self.wake.notify_one();
    }

    /// Returns a token that is cancelled when the manager is closed or dropped.
    pub fn closed(&self) -> CancellationToken {
        self.closed.clone()
    }

    /// Returns the local state of every task that has one.
    pub fn all(&self) -> Vec<Arc<T>> {
        self.registry.all()
    }

    /// Returns the local state of a task, if it has one.
    pub fn known(&self, name: &str) -> Option<Arc<T>> {
        self.registry.known(name)
    }

    /// Returns the local state for a task name, and creates it if necessary.
    pub fn entry(&self, name: &str) -> Arc<T> {
        self.registry.get(name, || T::create(name, self.context.clone()))
    }

    /// Drops the local state of a task, unless it has a runner or another caller holds it.
    pub fn forget(&self, task: &Arc<T>) {
        self.registry.forget(task);
    }

    /// Returns the cached definition of a task, even if the task is being deleted.
    pub fn definition(&self, name: &str) -> Option<Arc<T::Definition>> {
        self.catalog.read().by_name().get(name).cloned()
    }

    /// Returns all cached definitions in name order, including those of tasks that are being deleted.
    ///
    /// The result is a snapshot, so the caller can read the catalog again while it iterates. A nested read
    /// would deadlock with a waiting writer.
    pub fn definitions(&self) -> Vec<Arc<T::Definition>> {
        self.catalog.read().by_name().values().cloned().collect()
    }

    /// Returns the definition of a task that is not deleted. A cache miss is checked against the store.
    ///
    /// # Errors
    /// [`ManagedTask::not_found`], or an error of the store.
    pub async fn find(&self, name: &str) -> Result<Arc<T::Definition>> {
        let cached = || self.definition(name).filter(|one| one.intent().wanted != DesiredState::Deleted);
        if let Some(definition) = cached() {
            return Ok(definition);
        }
        self.catalog.fetch(&T::Definition::storage_key(name)).await?;
        cached().ok_or_else(|| T::not_found(name))
    }

    /// Claims a task in order to serve a user's request on this node.
    ///
    /// # Errors
    /// Another node owns the task, or the store fails.
    pub async fn claim(&self, name: &str) -> Result<Claim> {
        Ok(self.ownership.claim_here(T::KIND, name).await?)
    }

    /// Claims a task for the supervisor. Reloads its definition and status, which the previous owner may have changed.
    ///
    /// # Errors
    /// The task cannot be claimed, or the store fails.
    pub async fn take_over(&self, name: &str) -> Result<Claim> {
        let claim = self.ownership.claim(T::KIND, name).await?;
        self.ownership.settle(&claim).await?;
        self.catalog.fetch(&T::Definition::storage_key(name)).await?;
        self.catalog.fetch(&T::status_key(name)).await?;
        Ok(claim)
    }

    /// Starts a task at once, at a new `revision` of its definition. The caller holds the task's lock.
    pub fn start(&self, task: &Arc<T>, claim: Claim, earlier: Status, revision: u64) {
        self.start_after(task, claim, earlier.renewed(revision), Duration::ZERO);
    }

    /// Starts a task that was taken over, at the time that its status names. If the status belongs to another
    /// `revision`, the task starts at once. The caller holds the task's lock.
    pub fn start_when_due(&self, task: &Arc<T>, claim: Claim, mut status: Status, revision: u64) {
        if status.revision != revision {
            status = status.renewed(revision);
        }
        let delay_ms = status.next_ms.map_or(0, |next| next.saturating_sub(now_ms()));
        self.start_after(task, claim, status, Duration::from_millis(delay_ms));
    }

    fn start_after(&self, task: &Arc<T>, claim: Claim, earlier: Status, delay: Duration) {
        if !self.closed.is_cancelled() {
            task.start_runs(claim, earlier, delay);
        }
    }

    /// Stops a task that is about to move to another node. Its run is aborted after `grace`.
    pub async fn finish(&self, name: &str, grace: Duration) {
        if let Some(task) = self.known(name) {
            task.end(grace).await;
        }
    }

    /// Aborts a task whose claim has ended, and drops its runner.
    pub async fn abandon(&self, name: &str) {
        let Some(task) = self.known(name) else { return };
        task.end(Duration::ZERO).await;
        task.forget_runs();
    }

    /// Reads the current versions of the keys that exist, for [`Manager::delete_versions`].
    ///
    /// # Errors
    /// The store fails.
    pub async fn read_versions<const N: usize>(&self, keys: [String; N]) -> Result<KeyVersions> {
        let mut versions = Vec::with_capacity(N);
        for key in keys {
            let found = self.catalog.fetch(&key).await?;
            versions.extend(found.map(|found| (key, Expect::Version(found.version))));
        }
        Ok(KeyVersions(versions))
    }

    /// Deletes keys in order. A key that has changed since it was read stays: it may belong to a new task of the same
    /// name.
    ///
    /// # Errors
    /// The store fails.
    pub async fn delete_versions(&self, versions: KeyVersions) -> Result<()> {
        for (key, version) in versions.0 {
            match self.catalog.delete(&key, version).await {
                Ok(()) | Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Stops all tasks, and aborts the runs that are left after `grace`. No task starts afterwards.
    pub async fn close(&self, grace: Duration) {
        self.closed.cancel();
        self.registry.end(grace).await;
    }
}
