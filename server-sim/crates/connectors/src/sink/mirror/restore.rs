//! Holds the tables of a restored mirror until its source has caught up (decision 0119).
//!
//! The destination has the columns of the present, and the restored commit log has those of the backup. A mirror that
//! followed that log would take the older declaration for a migration.

use super::messages;
use super::state::Mirror;
use super::table::{Condition, Table};
use crate::airbyte::StreamName;
use crate::restored;
use crate::run::Failure;
use crate::source::has_caught_up;
use hstream_records::commit_log::Commit;
use hstream_store::ShardId;
use hstream_task::TableState;

/// The reason of a held table.
pub(super) const HELD: &str = "the server was restored from a backup, so the table stays as it is until the source has \
    caught up; resume the source if it waits, or create the mirror again to write the rows and columns of the backup";

/// The reason of a table that only the destination knows, once the source has caught up.
const UNKNOWN: &str = "the table is newer than the restored backup, and the source has not found it again";

impl Mirror<'_> {
    /// Decides whether the run starts with held tables. A mirror that has written nothing has nothing to undo.
    pub async fn check_restore(&mut self) -> Result<(), Failure> {
        let meta = &*self.sources.context.meta;
        if !restored::is_unknown(meta, &self.run.saved).await? {
            return Ok(());
        }
        self.is_restored = self.start.as_ref().is_some_and(|start| !start.tables.is_empty());
        if !self.is_restored {
            restored::accept(meta, &self.run.saved).await?;
        }
        // This includes the tables that are newer than the backup, which no commit lists.
        let held = Condition { state: TableState::CatchingUp, reason: HELD.to_owned() };
        for (name, _) in self.start.iter().flat_map(|start| &start.tables).filter(|(_, one)| !one.is_omitted)
        {
            messages::condition(&mut self.buffer, &StreamName::new(name), &held);
        }
        Ok(())
    }

    /// Returns whether `commit` ends the wait of the tables that the source captures.
    pub fn ends_wait(&self, log: ShardId, commit: &Commit) -> bool {
        if !self.is_restored {
            return false;
        }
        let is_from_backup =
            self.run.records.first_lsn_since_restore(log).is_some_and(|first| commit.lsn < first);
        !is_from_backup && has_caught_up(commit)
    }

    /// Releases the tables together, because foreign keys may link them. One that has failed in the source still has
    /// the declaration of the backup. Returns whether any table was released.
    pub async fn release_tables(&mut self) -> Result<bool, Failure> {
        let mut has_released = false;
        for table in self.tables.iter_mut().filter(|table| table.is_held) {
            table.is_held = table.commit.state == TableState::Failed && !table.commit.is_dropped;
            has_released |= !table.is_held;
        }
        if self.tables.iter().all(|table| !table.is_held) {
            self.end_unknown_tables();
            restored::accept(&*self.sources.context.meta, &self.run.saved).await?;
            self.is_restored = false;
        }
        Ok(has_released)
    }

    fn end_unknown_tables(&mut self) {
        let is_expected = self.tables.iter().any(Table::is_in_place);
        let unknown = self.start.iter_mut().flat_map(|start| &mut start.tables);
        for (name, position) in unknown.filter(|(_, position)| !position.is_omitted) {
            position.is_omitted = is_expected;
            messages::dropped(&mut self.buffer, &StreamName::new(name), UNKNOWN, is_expected);
        }
    }
}
