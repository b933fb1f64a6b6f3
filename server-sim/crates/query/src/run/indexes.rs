//! Builds the indexes of a table or a view between its steps, one at a time. Decision 0111 has the reasons.

use super::Run;
use crate::compute::{run_blocking, step_cancelled};
use crate::engine::index::{IndexDefinition, IndexKey};
use crate::failure::Failure;
use crate::index_link::{IndexLink, Phase};
use crate::memory::MemoryUsage;
use crate::state_limit::StateLimit;
use hstream_store::memory::release_free_memory;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// Interval at which a discarded index looks for room.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The work of one run on its indexes.
#[derive(Debug)]
pub(crate) struct IndexBuilder {
    wanted: watch::Receiver<Vec<IndexDefinition>>,
    phases: BTreeMap<IndexKey, Phase>,
    due: Option<Instant>,
}

impl IndexBuilder {
    pub fn new(link: &IndexLink) -> IndexBuilder {
        link.phases.send_replace(BTreeMap::new());
        IndexBuilder { wanted: link.wanted.subscribe(), phases: BTreeMap::new(), due: Some(Instant::now()) }
    }

    /// Waits until [`IndexBuilder::advance`] has work. Cancel-safe.
    pub async fn ready(&mut self) {
        tokio::select! {
            biased;
            Ok(()) = self.wanted.changed() => self.due = Some(Instant::now()),
            () = sleep_until(self.due.unwrap_or_else(Instant::now)), if self.due.is_some() => {}
            else => std::future::pending().await,
        }
    }

    /// Drops the indexes that are no longer wanted, and builds a part of the next one.
    ///
    /// # Errors
    /// The engine has failed and the run cannot continue.
    pub async fn advance(&mut self, run: &mut Run) -> Result<(), Failure> {
        if !self.wanted.has_changed().unwrap_or(false) && self.due.is_none_or(|due| due > Instant::now()) {
            return Ok(());
        }
        let wanted = Vec::from_iter(self.wanted.borrow_and_update().iter().map(IndexDefinition::key));
        if self.phases.keys().any(|key| !wanted.contains(key)) {
            self.phases.retain(|key, _| wanted.contains(key));
            self.apply(run).await?;
        }
        let next = wanted.into_iter().filter_map(|key| match self.phases.get(&key) {
            None => Some((key, 0)),
            Some(Phase::Building(bytes)) => Some((key, *bytes)),
            Some(Phase::NoRoom(bytes, beside)) => may_fit(run, *bytes, *beside).then_some((key, 0)),
            Some(Phase::Ready) => None,
        });
        self.due = match next.rev().max_by_key(|(_, bytes)| *bytes) {
            Some((key, bytes)) => {
                self.build(run, key, bytes).await?;
                Some(Instant::now())
            }
            None => self
                .phases
                .values()
                .any(|phase| *phase != Phase::Ready)
                .then(|| Instant::now() + POLL_INTERVAL),
        };
        run.stats.indexes().phases.send_replace(self.phases.clone());
        Ok(())
    }

    /// Continues an index of this size. It is discarded rather than waiting for memory, or stopping a query.
    async fn build(&mut self, run: &mut Run, key: IndexKey, bytes: usize) -> Result<(), Failure> {
        let before = held_bytes(run);
        self.phases.insert(key.clone(), Phase::Building(bytes));
        let (is_complete, fits) = self.apply(run).await?;
        let bytes = bytes + held_bytes(run).saturating_sub(before);
        if fits {
            self.phases.insert(key, if is_complete { Phase::Ready } else { Phase::Building(bytes) });
        } else {
            self.phases.insert(key, Phase::NoRoom(bytes, held_bytes(run).saturating_sub(bytes)));
            self.apply(run).await?;
        }
        Ok(())
    }

    /// Passes the indexes to the operator. Returns whether they are complete, and whether they fit.
    async fn apply(&self, run: &mut Run) -> Result<(bool, bool), Failure> {
        let kept = self.phases.iter().filter(|(_, phase)| !matches!(phase, Phase::NoRoom(..)));
        let keys = Vec::from_iter(kept.map(|(key, _)| key.clone()));
        let mut operator = run.operator.take().ok_or_else(step_cancelled)?;
        let (is_complete, operator) =
            run_blocking(move || Ok((operator.build_indexes(&keys), operator))).await?;
        let bytes = operator.held_bytes();
        run.operator = Some(operator);
        run.stats.status().held_bytes = run.state_bytes();
        if is_complete {
            // A table then publishes its rows again.
            run.note_skipped_input();
        }
        let fits = run.memory.fits(bytes) || {
            // It cannot panic, and the runtime cancels it only when it shuts down.
            let _ = tokio::task::spawn_blocking(release_free_memory).await;
            run.memory.has_room()
        };
        Ok((is_complete, fits && bytes < StateLimit::current().0))
    }
}

fn held_bytes(run: &Run) -> usize {
    run.operator.as_ref().map_or(0, |operator| operator.held_bytes())
}

/// Whether a discarded index has clearly fewer rows, or could become clearly larger than it was.
fn may_fit(run: &Run, bytes: usize, beside: usize) -> bool {
    let usage = MemoryUsage::now();
    let held = held_bytes(run);
    let bytes = bytes + bytes / 4;
    held < beside - beside / 4
        || (held + bytes < StateLimit::current().0
            && 2 * usage.cost(run.table_run.is_some(), bytes) < usage.free_bytes())
}
