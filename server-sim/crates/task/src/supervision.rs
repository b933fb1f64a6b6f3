//! Taking over tasks that no node serves.

use async_trait::async_trait;
use hstream_cluster::ownership::{Kind, Ownership};
use hstream_streams::error::Result;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// How often a node looks for tasks that are to run and do not, besides whenever it is told of a change.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Tasks that are taken at the same time.
const MAX_CONCURRENT_TAKEOVERS: usize = 16;

/// The tasks of one kind, on a node that may have to run some of them.
#[async_trait]
pub trait Tasks: Send + Sync + 'static {
    /// As what they are claimed.
    const KIND: Kind;

    /// Who serves what.
    fn ownership(&self) -> &Ownership;

    /// Names of the tasks about which their owner has something to do.
    fn to_do(&self) -> Vec<String>;

    /// Claims a task that is placed here, and does what is to be done about it.
    async fn take(&self, name: &str) -> Result<()>;

    /// Removes what this node has of tasks that are gone.
    async fn tidy(&self);
}

/// Runs what this node owns, until it is closed. It looks again whenever there are `changes` of the catalogue or other `news`.
pub async fn supervise<T: Tasks>(
    tasks: Weak<T>,
    mut changes: watch::Receiver<u64>,
    news: Arc<Notify>,
    closed: CancellationToken,
) {
    // One may have to wait until its last owner certainly runs it no more, and holds up no other.
    let (mut taking, room) = (JoinSet::new(), Arc::new(Semaphore::new(MAX_CONCURRENT_TAKEOVERS)));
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
    // It is never closed.
    let _place = room.acquire().await;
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
