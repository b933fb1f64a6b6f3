//! Briefly suspends all query runs on a node, for a backup.
//!
//! A backup captures journals, sources and results at one instant. They are consistent between two steps: every written
//! result is in the journal, and no position in the journal is ahead of its source.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

/// Suspends a node's runs between steps. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct QuiesceGate(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    steps: RwLock<()>,
    /// Journals are not trimmed before this time.
    kept_until: Mutex<Option<Instant>>,
}

/// Permission to execute a step.
#[derive(Debug)]
pub(crate) struct StepPermit<'a>(
    #[expect(dead_code, reason = "it works until it is dropped")] RwLockReadGuard<'a, ()>,
);

/// Keeps all runs suspended until it is dropped.
#[derive(Debug)]
#[must_use = "dropping it lets the runs go on"]
pub struct QuiesceGuard<'a>(
    #[expect(dead_code, reason = "it works until it is dropped")] RwLockWriteGuard<'a, ()>,
);

impl QuiesceGate {
    /// Waits until every run is between steps, and suspends it there.
    ///
    /// Journals are not trimmed for `journals_kept`, which gives the backup time to copy them.
    pub async fn begin(&self, journals_kept: Duration) -> QuiesceGuard<'_> {
        let still = self.0.steps.write().await;
        *self.0.kept_until.lock() = Some(Instant::now() + journals_kept);
        QuiesceGuard(still)
    }

    /// Acquires the permit for one step. A run must not request a second permit while it holds one.
    pub(crate) async fn step(&self) -> StepPermit<'_> {
        StepPermit(self.0.steps.read().await)
    }

    /// Whether the trimming of journals and change logs is suspended.
    pub fn keeps_journals(&self) -> bool {
        let kept_until = *self.0.kept_until.lock();
        kept_until.is_some_and(|until| Instant::now() < until)
    }
}
