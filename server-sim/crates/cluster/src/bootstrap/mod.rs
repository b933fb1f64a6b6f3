//! Cluster initialisation and joining: decides when a node may serve resources.
//!
//! One record in the metadata store, written once, marks the cluster as initialised. Every node watches that record, so
//! a node that missed `hstream init` sees it on start, and the cluster restarts by itself after a full shutdown.
//! Membership only reports which nodes are up.

mod decision;
mod driver;
mod error;
mod holders;
mod markers;
mod progress;
mod record;
mod start;
#[cfg(test)]
mod tests;

pub use error::BootstrapError;
pub use markers::{extra_listener, http, started};
pub use record::KEY as CLUSTER_RECORD_KEY;
pub use start::{BootstrapStart, NodeAddress};

use super::{NodeId, Phase};
use hstream_store::{MetaStore, background, now_ms};
use progress::Progress;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Environment variable with an extra delay before serving, in milliseconds.
const EXTRA_DELAY: &str = "HSTREAM_INTERNAL_STARTUP_EXTRA_DELAY_MS";

/// Handle to a node's bootstrap.
#[derive(Debug)]
pub struct Bootstrap {
    name: String,
    /// `None` for a node without seeds, which writes no cluster record.
    meta: Option<Arc<dyn MetaStore>>,
    progress: Arc<Progress>,
    _stop: DropGuard,
}

impl Bootstrap {
    /// Bootstraps a node without seeds. It is ready once it accepts clients and `delay` has passed.
    pub fn single(me: NodeId, delay: Duration) -> Self {
        let stop = CancellationToken::new();
        let progress = Progress::new(me);
        markers::alone(me);
        if delay.is_zero() {
            progress.admit();
        } else {
            let progress = progress.clone();
            let stop = stop.clone();
            background::spawn(async move {
                markers::delaying(me, delay);
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = tokio::time::sleep(delay) => progress.admit(),
                }
            });
        }
        Bootstrap { name: String::new(), meta: None, progress, _stop: stop.drop_guard() }
    }

    /// Starts the bootstrap of a node with seeds. It runs in the background until the handle is dropped.
    ///
    /// # Errors
    /// [`BootstrapError`] if the cluster record cannot be read or belongs to another cluster.
    pub async fn begin(start: BootstrapStart) -> Result<Self, BootstrapError> {
        // Watch before the first read, so that no change is missed.
        let changes = start.meta.watch(record::KEY);
        let progress = Progress::new(start.me);
        if let Some(known) = record::read(&*start.meta, &start.cluster_name).await? {
            progress.learn(known);
        }
        let stop = CancellationToken::new();
        let bootstrap = Bootstrap {
            name: start.cluster_name.clone(),
            meta: Some(start.meta.clone()),
            progress: progress.clone(),
            _stop: stop.clone().drop_guard(),
        };
        driver::spawn(start, changes, progress, stop);
        Ok(bootstrap)
    }

    /// Initialises the cluster. The call is idempotent and works on any node.
    ///
    /// # Errors
    /// [`BootstrapError`]. After [`BootstrapError::Store`] the cluster may have been initialised; retrying is safe.
    pub async fn init(&self) -> Result<(), BootstrapError> {
        let Some(meta) = &self.meta else { return Ok(()) };
        self.progress.learn(record::found(&**meta, &self.name).await?);
        self.progress.look.notify_one();
        Ok(())
    }

    /// Records that the node accepts clients. Readiness waits for this, because clients connect as soon as it is
    /// logged.
    pub fn answers_clients(&self) {
        self.progress.answers.store(true, Ordering::SeqCst);
        self.progress.serve();
    }

    /// Returns a receiver for this node's phase.
    pub fn phase(&self) -> watch::Receiver<Phase> {
        self.progress.phase.subscribe()
    }

    /// Whether this node may serve and place resources now.
    pub fn is_ready(&self) -> bool {
        *self.progress.phase.borrow() == Phase::Running
    }

    /// Waits until the node has left [`Phase::Starting`]. Cancel safe.
    pub async fn ready(&self) {
        // The sender is in `self`.
        let _ = self.phase().wait_for(|phase| *phase != Phase::Starting).await;
    }

    /// Marks the node as draining: it is about to stop and accepts no new resources.
    pub fn drain(&self) {
        self.progress.phase.send_replace(Phase::Draining);
    }

    /// Whether the cluster is initialised, as far as this node knows.
    pub fn is_founded(&self) -> bool {
        self.meta.is_none() || self.progress.is_founded()
    }

    /// Returns the time since the cluster was initialised, or zero before that. A node without seeds returns its own
    /// uptime.
    pub fn up_time(&self) -> Duration {
        match (&self.meta, self.progress.record.get()) {
            (None, _) => self.progress.began.elapsed(),
            (Some(_), None) => Duration::ZERO,
            (Some(_), Some(record)) => Duration::from_millis(now_ms().saturating_sub(record.founded_ms)),
        }
    }
}

/// Returns the delay before serving that is set in the environment. The default is zero.
///
/// The upstream server waits five seconds, because it places resources by its current node list and moves them when the
/// list changes. This server stores each placement and guards it with a lease, so early placement is harmless.
pub fn extra_delay() -> Duration {
    let given = std::env::var(EXTRA_DELAY).ok().and_then(|text| text.trim().parse().ok());
    Duration::from_millis(given.unwrap_or_default())
}
