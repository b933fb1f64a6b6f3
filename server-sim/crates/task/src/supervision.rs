//! The supervisor, which takes over tasks that no node runs.

use async_trait::async_trait;
use hstream_cluster::ownership::{Kind, Ownership};
use hstream_streams::error::Result;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// Interval between checks for tasks that should run but do not. Changes also trigger a check.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of concurrent takeovers.
const MAX_CONCURRENT_TAKEOVERS: usize = 16;

/// The tasks of one kind, as the supervisor sees them.
#[async_trait]
pub trait Tasks: Send + Sync + 'static {
    /// The kind of resource under which the tasks are claimed.
    const KIND: Kind;

    /// Returns this node's view of resource ownership.
    fn ownership(&self) -> &Ownership;

    /// Returns the names of the tasks that their owner must start or delete.
    fn to_do(&self) -> Vec<String>;

    /// Claims a task that is placed on this node, and starts or deletes it.
    async fn take(&self, name: &str) -> Result<()>;

    /// Removes this node's local data of deleted tasks.
    async fn tidy(&self);
}

/// Takes over the tasks that are placed on this node, until `closed` is cancelled.
///
/// It checks periodically, after `changes` of the catalog, and when `news` is notified.
pub async fn supervise<T: Tasks>(
    tasks: Weak<T>,
    mut changes: watch::Receiver<u64>,
    news: Arc<Notify>,
    closed: CancellationToken,
) {
    // Takeovers run concurrently, because one may have to wait until the previous owner has
    // certainly stopped.
    let mut taking = JoinSet::new();
    let room = Arc::new(Semaphore::new(MAX_CONCURRENT_TAKEOVERS));
    let mut by_name: HashMap<String, AbortHandle> = HashMap::new();
    loop {
        changes.mark_unchanged();
        let Some(tasks) = tasks.upgrade() else { return };
        while taking.try_join_next().is_some() {}
        by_name.retain(|_, task| !task.is_finished());
        for name in tasks.to_do() {
            if by_name.contains_key(&name) || tasks.ownership().is_elsewhere(T::KIND, &name) {
                continue;
            }
            let task = taking.spawn(take(tasks.clone(), name.clone(), room.clone()));
            by_name.insert(name, task);
        }
        tasks.tidy().await;
        drop(tasks);
        tokio::select! {
            () = closed.cancelled() => return,
            Ok(()) = changes.changed() => {}
            () = news.notified() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

async fn take<T: Tasks>(tasks: Arc<T>, name: String, room: Arc<Semaphore>) {
    // The semaphore is never closed.
    let _permit = room.acquire().await;
    let taken = async {
        let ownership = tasks.ownership();
        if ownership.owner_of(T::KIND, &name).await? == ownership.me() {
            tasks.take(&name).await
        } else {
            Ok(())
        }
    };
    if let Err(error) = taken.await {
        tracing::debug!("{} {name:?} cannot be run here yet: {error}", T::KIND.name());
    }
}
