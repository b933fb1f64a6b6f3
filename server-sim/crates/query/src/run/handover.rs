//! The steps of a run during a [handover](crate::handover).

use super::Run;
use crate::compute::{Computed, run_blocking, step_cancelled};
use crate::engine::{Output, Step};
use crate::failure::Failure;
use crate::journal::Entry;
use crate::state_table::KeyKind;
use std::collections::BTreeSet;

impl Run {
    /// Whether the run writes held results, and takes no input.
    pub(super) fn is_releasing(&self) -> bool {
        self.handover.as_ref().is_some_and(|handover| handover.is_releasing)
    }

    /// Returns the results of a step, unless they must wait for the deletions of a handover.
    pub(super) async fn unless_held(
        &mut self,
        results: Vec<Output>,
        entry: &mut Entry,
    ) -> Result<Vec<Output>, Failure> {
        let Some(mut handover) = self.handover.take_if(|handover| !handover.is_releasing) else {
            return Ok(results);
        };
        let are_complete = self.is_settled();
        let (changes, handover) =
            run_blocking(move || Ok((handover.hold(results, are_complete)?, handover))).await?;
        self.handover = Some(handover);
        entry.changes.extend(changes);
        Ok(Vec::new())
    }

    /// Like [`Run::add_step`], with the next page of the handover in place of a step of the operator.
    pub(super) async fn add_released(&mut self, entry: &mut Entry) -> Result<usize, Failure> {
        let (operator, mut handover) =
            self.operator.take().zip(self.handover.take()).ok_or_else(step_cancelled)?;
        let ((results, changes), handover) =
            run_blocking(move || Ok((handover.release()?, handover))).await?;
        self.handover = Some(handover).filter(|handover| !handover.is_over());
        entry.changes.extend(changes);
        let step = Step { results, ..Step::default() };
        let first = entry.results.len();
        let computed = Computed { operator, read: 0, step, dead_letters: Vec::new() };
        let watermark_ms = self.table.number(&KeyKind::Clock.key(&[])).unwrap_or(0);
        let bytes = self.add_computed(computed, BTreeSet::new(), watermark_ms, entry).await?;
        // A row's deletion and its new version can go to different shards.
        entry.results.get_mut(first).into_iter().for_each(|batch| batch.is_barrier = true);
        Ok(bytes)
    }
}
