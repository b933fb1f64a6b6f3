//! Runs that stand still for a moment, all of a node at the same time.
//!
//! A backup takes journals, sources and results at one moment. Between two steps of a query they agree with each other: its results have
//! left only if they are in the journal, and the journal names no place that the sources have not reached.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

/// Lets the runs of a node stand still between two steps. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct QuiesceGate(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    steps: RwLock<()>,
    /// Until then journals keep everything.
    kept_until: Mutex<Option<Instant>>,
}

/// The right to take a step.
#[derive(Debug)]
pub(crate) struct StepPermit<'a>(
    #[expect(dead_code, reason = "it works until it is dropped")] RwLockReadGuard<'a, ()>,
);

/// No run takes a step until this is dropped.
#[derive(Debug)]
#[must_use = "dropping it lets the runs go on"]
pub struct QuiesceGuard<'a>(
    #[expect(dead_code, reason = "it works until it is dropped")] RwLockWriteGuard<'a, ()>,
);

impl QuiesceGate {
    /// Waits until every run is between two steps, and keeps it there. Journals are not trimmed for so long from now on: the backup copies them later.
    pub async fn begin(&self, journals_kept: Duration) -> QuiesceGuard<'_> {
        let still = self.0.steps.write().await;
        *self.0.kept_until.lock() = Some(Instant::now() + journals_kept);
        QuiesceGuard(still)
    }

    /// To be held during a step. A run that holds one must not ask for a second one.
    pub(crate) async fn step(&self) -> StepPermit<'_> {
        StepPermit(self.0.steps.read().await)
    }

    /// Whether journals keep everything for now.
    pub(crate) fn keeps_journals(&self) -> bool {
        let kept_until = *self.0.kept_until.lock();
        kept_until.is_some_and(|until| Instant::now() < until)
    }
}
