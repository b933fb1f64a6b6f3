//! Founding a cluster and coming to one: when a node may serve resources.
//!
//! The cluster is founded by one record in the metadata, written once. Every node follows that record, so a node that
//! was not there when somebody said `hstream init` knows it as soon as it comes, and a cluster that was down as a whole
//! comes back without a word. Membership only says who is up.

mod decision;
mod driver;
mod error;
mod markers;
mod progress;
mod record;
mod start;
#[cfg(test)]
mod tests;

pub use error::BootstrapError;
pub use markers::{extra_listener, http, started};
pub use start::{BootstrapStart, NodeAddress};

use super::{NodeId, Phase};
use hstream_store::{MetaStore, background, now_ms};
use progress::Progress;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Milliseconds between "it may serve" and serving.
const EXTRA_DELAY: &str = "HSTREAM_INTERNAL_STARTUP_EXTRA_DELAY_MS";

/// How far this node is on its way into the cluster.
#[derive(Debug)]
pub struct Bootstrap {
    name: String,
    /// `None`: a node without seeds, which writes nothing.
    meta: Option<Arc<dyn MetaStore>>,
    progress: Arc<Progress>,
    _stop: DropGuard,
}

impl Bootstrap {
    /// A node without seeds: it serves once it answers clients and `delay` is over.
    pub fn single(me: NodeId, delay: Duration) -> Self {
        let stop = CancellationToken::new();
        let progress = Progress::new(me);
        markers::alone(me);
        if delay.is_zero() {
            progress.admit();
        } else {
            let (progress, stop) = (progress.clone(), stop.clone());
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

    /// Sets a node with seeds on its way. It goes on in the background until this is dropped.
    ///
    /// # Errors
    /// [`BootstrapError`].
    pub async fn begin(start: BootstrapStart) -> Result<Self, BootstrapError> {
        // Before the first look, so that nothing is missed.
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

    /// Founds the cluster; fine if that was done before. Every node may be told.
    ///
    /// # Errors
    /// [`BootstrapError`]; after [`BootstrapError::Store`] it may have been founded nevertheless, and asking again is safe.
    pub async fn init(&self) -> Result<(), BootstrapError> {
        let Some(meta) = &self.meta else { return Ok(()) };
        self.progress.learn(record::found(&**meta, &self.name).await?);
        self.progress.look.notify_one();
        Ok(())
    }

    /// The node answers clients from now on. It is not ready before, since whoever reads that calls it at once.
    pub fn answers_clients(&self) {
        self.progress.answers.store(true, Ordering::SeqCst);
        self.progress.serve();
    }

    /// What this node says about itself, as it changes.
    pub fn phase(&self) -> watch::Receiver<Phase> {
        self.progress.phase.subscribe()
    }

    /// Whether this node may serve and place resources now.
    pub fn is_ready(&self) -> bool {
        *self.progress.phase.borrow() == Phase::Running
    }

    /// Waits until it may, or may no more. Cancellation loses nothing.
    pub async fn ready(&self) {
        // The sender is in `self`.
        let _ = self.phase().wait_for(|phase| *phase != Phase::Starting).await;
    }

    /// This node is about to stop and takes nothing new.
    pub fn drain(&self) {
        self.progress.phase.send_replace(Phase::Draining);
    }

    /// Whether the cluster was founded, as far as this node knows.
    pub fn is_founded(&self) -> bool {
        self.meta.is_none() || self.progress.is_founded()
    }

    /// How long the cluster has existed: since it was founded; zero before. A node without seeds counts its own time.
    pub fn up_time(&self) -> Duration {
        match (&self.meta, self.progress.record.get()) {
            (None, _) => self.progress.began.elapsed(),
            (Some(_), None) => Duration::ZERO,
            (Some(_), Some(record)) => Duration::from_millis(now_ms().saturating_sub(record.founded_ms)),
        }
    }
}

/// The pause before serving that the environment asks for; none by default.
///
/// The original waits five seconds, because it places resources by whatever list of nodes it has and moves them when that
/// list changes. Here a placement is stored, guarded by a lease and stays, so an early one costs nothing.
pub fn extra_delay() -> Duration {
    let given = std::env::var(EXTRA_DELAY).ok().and_then(|text| text.trim().parse().ok());
    Duration::from_millis(given.unwrap_or_default())
}

#[doc(hidden)]
#[deprecated(note = "renamed to `NodeAddress`")]
pub type Place = NodeAddress;
