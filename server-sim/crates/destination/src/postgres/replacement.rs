//! Replaces all rows of a PostgreSQL table, at a truncation or with a snapshot.

use super::{
    candidates::{Candidates, forget_versions, note_versions, sweep_versions},
    connection::Connection,
    table::Table,
};
use crate::snapshot::{Bound, Phase};
use hstream_airbyte::failure::Result;
use std::time::Instant;

impl Table {
    /// `truncation` is the record that the beginning stands for.
    pub fn snapshot(&mut self, connection: &mut Connection, bound: Bound, truncation: &str) -> Result<()> {
        match bound {
            Bound::Begin if self.layout.plan.is_change_log() => self.write(connection, truncation).map(drop),
            Bound::Begin => self.begin_snapshot(connection),
            Bound::End => self.end_snapshot(connection),
        }
    }

    fn begin_snapshot(&mut self, connection: &mut Connection) -> Result<()> {
        self.layout.check_deletions()?;
        self.forget_rows(connection)?;
        if self.layout.is_empty(connection)? {
            self.expects_new_rows = true;
            return self.layout.follow_source_types(connection).map(drop);
        }
        if !self.layout.plan.can_replace_by_key() || !self.layout.follow_source_types(connection)? {
            return self.replace_at_once(connection);
        }
        self.layout.plan.is_replacing = true;
        // A mirror cannot put its commits off for one table.
        if self.layout.plan.policy.is_mirror || Candidates::may_create(connection, &self.layout)? {
            self.candidates = Some(Candidates::create(connection, &self.layout, Phase::Copying)?);
            Ok(())
        } else if self.layout.relation.is_referenced
            && (0..self.layout.width()).any(|column| self.layout.column(column).is_updatable)
        {
            (self.layout.rewrites_rows, self.defers_commit) = (true, true);
            note_versions(connection, &self.layout)
        } else {
            self.replace_at_once(connection)
        }
    }

    fn end_snapshot(&mut self, connection: &mut Connection) -> Result<()> {
        self.defers_commit = false;
        if self.layout.rewrites_rows {
            self.sender(connection).send()?;
            self.sender(connection).touch_waiting()?;
            self.layout.rewrites_rows = false;
            return sweep_versions(connection, &self.layout);
        }
        self.sweeps.hasten();
        self.candidates.as_mut().map_or(Ok(()), |candidates| candidates.end_copying(connection, &self.layout))
    }

    /// Deletes all rows now, and lets readers see them until the snapshot has ended.
    fn replace_at_once(&mut self, connection: &mut Connection) -> Result<()> {
        self.defers_commit = true;
        self.delete_all(connection)
    }

    pub(super) fn truncate(&mut self, connection: &mut Connection) -> Result<()> {
        self.defers_commit = false;
        // The truncation of the children may follow that of their parent.
        if self.layout.children.iter().any(|child| child.is_mirrored) {
            self.begin_snapshot(connection)?;
            return self.end_snapshot(connection);
        }
        self.forget_rows(connection)?;
        self.delete_all(connection)
    }

    /// Drops the buffered rows and an unfinished snapshot.
    fn forget_rows(&mut self, connection: &mut Connection) -> Result<()> {
        self.batch.clear();
        self.conflicts.clear();
        self.layout.plan.forget_requested_key();
        self.layout.rejections.note_replacement();
        if std::mem::take(&mut self.layout.rewrites_rows) {
            forget_versions(connection, &self.layout)?;
        }
        self.candidates.take().map_or(Ok(()), |candidates| candidates.discard(connection, &self.layout))
    }

    fn delete_all(&mut self, connection: &mut Connection) -> Result<()> {
        self.expects_new_rows = true;
        // DELETE instead of TRUNCATE, so that readers see the earlier rows until the commit.
        let table = &self.layout.sql;
        connection.execute_long(
            &format!("DELETE FROM {table}"),
            &format!("delete all rows of the table {table}"),
        )?;
        self.layout.follow_source_types(connection).map(drop)
    }

    /// Deletes the candidates before their time, because the snapshot's rows have another key.
    pub(super) fn abandon_candidates(&mut self, connection: &mut Connection) -> Result<()> {
        if std::mem::take(&mut self.layout.rewrites_rows) {
            return sweep_versions(connection, &self.layout);
        }
        let Some(candidates) = self.candidates.take() else { return Ok(()) };
        self.defers_commit = candidates.phase == Phase::Copying;
        let table = &self.layout.sql;
        let sql = format!("DELETE FROM {table} AS kept WHERE {}", candidates.contains_kept());
        connection.execute_long(&sql, &format!("delete the earlier rows of the table {table}"))?;
        candidates.discard(connection, &self.layout)
    }

    pub fn phase(&self) -> Option<Phase> {
        self.candidates.as_ref().map(|candidates| candidates.phase)
    }

    pub fn is_sweep_due(&self) -> bool {
        self.phase() == Some(Phase::Sweeping) && self.sweeps.is_due()
    }

    /// Deletes the rows that a finished snapshot has lacked, and returns whether there were any. All buffered rows must
    /// have been sent once.
    pub fn sweep(&mut self, connection: &mut Connection) -> Result<bool> {
        let Some(candidates) = self.candidates.take_if(|candidates| candidates.phase == Phase::Sweeping)
        else {
            return Ok(false);
        };
        let start = Instant::now();
        let (deleted, some_remain) = candidates.sweep(connection, &self.layout)?;
        if some_remain {
            self.sweeps.blocked(start);
            self.candidates = Some(candidates);
        } else {
            candidates.discard(connection, &self.layout)?;
        }
        Ok(deleted > 0)
    }
}
