//! Passes the rows of a table from one run to the next on the same node, so that an appended column needs no replay.
//!
//! The journal stays the only stored state. If anything does not match, the next run replays it.

use super::Run;
use crate::engine::Operator;
use crate::failure::Failure;
use crate::journal::Journal;
use crate::memory::StateMemory;
use crate::recovery::{Recovered, recover};
use crate::results::Results;
use crate::state_table::StateTable;
use hstream_store::Lsn;
use std::any::Any;

/// All that a replay of the journal would give, at the end of a table's run.
pub struct KeptTable {
    rows: Box<dyn Any + Send>,
    journal: Journal,
    table: StateTable,
    memory: StateMemory,
    parts: Vec<Lsn>,
    counts: Vec<usize>,
}

impl std::fmt::Debug for KeptTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeptTable").finish_non_exhaustive()
    }
}

impl Run {
    /// Returns `None` unless this is a table whose journal has exactly its state, and whose results are all written.
    pub(super) fn into_kept_table(self) -> Option<KeptTable> {
        if self.is_busy() || self.pending.1.is_some() || self.results.oldest().is_some() {
            return None;
        }
        let Run { operator, journal, table, memory, parts, counts, .. } = self;
        let rows = operator?.table()?.take_rows()?;
        Some(KeptTable { rows, journal, table, memory, parts, counts })
    }
}

/// Returns the state at the entry `opening`: from `kept` if that is possible, and otherwise from the journal.
///
/// # Errors
/// Those of [`recover`].
pub(super) async fn continue_or_recover(
    kept: Option<KeptTable>,
    journal: &mut Journal,
    opening: Lsn,
    mut operator: Box<dyn Operator>,
    results: &mut Results,
) -> Result<Recovered, Failure> {
    if let Some(KeptTable { rows, journal: earlier, table, memory, parts, counts }) = kept
        && journal.directly_follows(&earlier, opening).await?
        && let Some(new) = operator.table()
        && new.adopt_rows(rows)?
    {
        journal.continue_after(earlier);
        tracing::info!(journal = journal.shard, "a table continues with its rows in memory");
        return Ok(Recovered { table, operator, memory, obsolete: Vec::new(), parts, counts });
    }
    recover(journal, opening, operator, |lsn, entry| results.replay(lsn, entry)).await
}
