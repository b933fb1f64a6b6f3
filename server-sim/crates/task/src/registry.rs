//! The local state of the tasks that this node runs or has run.

use super::runner::Runner;
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The local state of one task.
pub trait TaskHandle: Sync {
    /// Returns the task's name, which is unique within its kind.
    fn name(&self) -> &str;

    /// Returns the lock that is held while the task is created, started, stopped or deleted.
    fn turn(&self) -> &tokio::sync::Mutex<()>;

    /// Returns the runner, if this node has started the task.
    fn runner(&self) -> Option<Arc<Runner>>;

    /// Drops the runner. The task's status then comes from the store.
    fn forget_runs(&self) {}

    /// Whether this node owns the task, and a run is in progress or scheduled.
    fn is_active(&self) -> bool {
        self.runner().is_some_and(|runner| runner.is_active() && runner.is_current())
    }

    /// Stops the task gracefully and aborts it after `grace`. Its status stays available.
    fn end(&self, grace: Duration) -> impl Future<Output = ()> + Send {
        async move {
            if let Some(runner) = self.runner() {
                runner.end(grace).await;
            }
        }
    }
}

/// The local state of all tasks of one kind, by name.
#[derive(Debug)]
pub struct TaskRegistry<T>(Mutex<HashMap<String, Arc<T>>>);

impl<T> Default for TaskRegistry<T> {
    fn default() -> Self {
        TaskRegistry(Mutex::default())
    }
}

impl<T: TaskHandle> TaskRegistry<T> {
    fn by_name(&self) -> MutexGuard<'_, HashMap<String, Arc<T>>> {
        self.0.lock()
    }

    /// Returns all registered tasks.
    pub fn all(&self) -> Vec<Arc<T>> {
        self.by_name().values().cloned().collect()
    }

    /// Returns a task if it is registered.
    pub fn known(&self, name: &str) -> Option<Arc<T>> {
        self.by_name().get(name).cloned()
    }

    /// Returns a task, and registers the result of `new` if the name is unknown.
    pub fn get(&self, name: &str, new: impl FnOnce() -> T) -> Arc<T> {
        self.by_name().entry(name.to_owned()).or_insert_with(|| Arc::new(new())).clone()
    }

    /// Removes a task, unless it has a runner or another caller holds it.
    pub fn forget(&self, task: &Arc<T>) {
        let mut by_name = self.by_name();
        // One reference is the map's and one is the caller's.
        if Arc::strong_count(task) == 2 && task.runner().is_none() {
            by_name.remove(task.name());
        }
    }

    /// Stops all tasks gracefully and aborts those that are left after `grace`.
    pub async fn end(&self, grace: Duration) {
        let deadline = Instant::now() + grace;
        let all = self.all();
        let ended = all.iter().map(async |task| {
            // A request may hold the lock for longer. A run that it starts later ends at once.
            let _guard = timeout_at(deadline, task.turn().lock()).await;
            task.end(deadline.saturating_duration_since(Instant::now())).await;
        });
        join_all(ended).await;
    }
}
