//! The tasks that a node serves, or has served since it started.

use super::runner::Runner;
use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// One of them.
pub trait TaskHandle: Sync {
    /// Its name, which no other task of its kind has.
    fn name(&self) -> &str;

    /// Held while it is created, started, stopped or deleted.
    fn turn(&self) -> &tokio::sync::Mutex<()>;

    /// Its runs, if this node has started some.
    fn runner(&self) -> Option<Arc<Runner>>;

    /// Drops its runner. Its status then comes from the store.
    fn forget_runs(&self);

    /// Whether this node owns the task, and a run is in progress or scheduled.
    fn is_active(&self) -> bool {
        self.runner().is_some_and(|runner| runner.is_active() && runner.is_current())
    }

    /// Ends its runs in order, within `grace`, and then all the same. What it was doing is still known afterwards.
    fn end(&self, grace: Duration) -> impl Future<Output = ()> + Send {
        async move {
            if let Some(runner) = self.runner() {
                runner.end(grace).await;
            }
        }
    }
}

/// See the module.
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

    /// All of them.
    pub fn all(&self) -> Vec<Arc<T>> {
        self.by_name().values().cloned().collect()
    }

    /// One that this node has had to do with.
    pub fn known(&self, name: &str) -> Option<Arc<T>> {
        self.by_name().get(name).cloned()
    }

    /// One by its name, whether it exists or not.
    pub fn get(&self, name: &str, new: impl FnOnce() -> T) -> Arc<T> {
        self.by_name().entry(name.to_owned()).or_insert_with(|| Arc::new(new())).clone()
    }

    /// Forgets one that is not served here, unless another call is about to do something with it.
    pub fn forget(&self, task: &Arc<T>) {
        let mut by_name = self.by_name();
        // The map's and the caller's.
        if Arc::strong_count(task) == 2 && task.runner().is_none() {
            by_name.remove(task.name());
        }
    }

    /// Ends the runs of all in order, within `grace`, and then all the same.
    pub async fn end(&self, grace: Duration) {
        let deadline = Instant::now() + grace;
        let all = self.all();
        let ended = all.iter().map(async |task| {
            // A caller may be waiting for something of it; what is started behind that ends at once.
            let _turn = timeout_at(deadline, task.turn().lock()).await;
            task.end(deadline.saturating_duration_since(Instant::now())).await;
        });
        join_all(ended).await;
    }
}
