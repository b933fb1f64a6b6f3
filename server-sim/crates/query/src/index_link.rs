//! Connects the runs of a table or a view to the statements that create and drop its indexes.

use crate::engine::index::{IndexDefinition, IndexKey};
use crate::engine::warning::Warning;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::watch;

/// The progress of an index in the current run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It has this many bytes so far.
    Building(usize),
    Ready,
    /// It was discarded at the first size, beside a state of the second.
    NoRoom(usize, usize),
}

/// The indexes that a query should have, and those that its run has.
#[derive(Debug, Default)]
pub struct IndexLink {
    choosing: Mutex<()>,
    pub(crate) wanted: watch::Sender<Vec<IndexDefinition>>,
    pub(crate) phases: watch::Sender<BTreeMap<IndexKey, Phase>>,
}

impl IndexLink {
    /// Sets the indexes. Calls of `current` do not overlap, so an earlier list cannot replace a later one.
    pub fn choose(&self, current: impl FnOnce() -> Vec<IndexDefinition>) {
        let (_turn, current) = (self.choosing.lock(), current());
        self.wanted.send_if_modified(|wanted| std::mem::replace(wanted, current) != *wanted);
    }

    /// Waits for the end of the build of a chosen index. Returns `false` if the memory did not suffice.
    pub async fn built(&self, key: &IndexKey) -> bool {
        let mut phases = self.phases.subscribe();
        let ended =
            phases.wait_for(|all| matches!(all.get(key), Some(Phase::Ready | Phase::NoRoom(..)))).await;
        ended.is_ok_and(|all| all.get(key) == Some(&Phase::Ready))
    }

    /// Returns a warning for each index that does not fit.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let (wanted, phases) = (self.wanted.borrow(), self.phases.borrow());
        let missing =
            wanted.iter().filter(|index| matches!(phases.get(&index.key()), Some(Phase::NoRoom(..))));
        let warning = |IndexDefinition { name, .. }: &IndexDefinition| {
            let text = format!(
                "index {name} does not fit in memory, so reads scan the rows until it does; raise --memory-limit or \
                 --max-state-size, or drop the index"
            );
            Warning::new("missing index", text)
        };
        missing.map(warning).collect()
    }
}
