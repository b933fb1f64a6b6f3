//! Replaces all rows of a SQLite table, at a truncation or with a snapshot. See [`crate::snapshot`].

use super::{
    error::ErrorContext as _,
    relation::Relation,
    statement::{Shape, Source},
    table::Table,
};
use crate::{
    name::{quoted, quoted_list},
    snapshot::{Bound, Phase},
};
use hstream_airbyte::failure::Result;
use rusqlite::{ErrorCode, params_from_iter, types::Value};
use std::time::Instant;

/// Whether a deletion from this table can change other tables through a foreign key.
const CASCADES: &str = "SELECT foreign_keys AND EXISTS (SELECT 1 FROM sqlite_schema s, pragma_foreign_key_list(s.name) k
    WHERE s.type = 'table' AND k.\"table\" = ?1 COLLATE NOCASE AND on_delete NOT IN ('NO ACTION', 'RESTRICT')) FROM pragma_foreign_keys";

/// A table with the keys of the candidates.
pub struct Candidates {
    name: String,
    phase: Phase,
    pub key: Vec<String>,
}

impl Table<'_> {
    fn doing(&self) -> String {
        format!("replace the rows of the table {:?}", self.layout.name)
    }

    /// Runs statements that may change definitions.
    fn execute(&mut self, sql: &str) -> Result<()> {
        self.statements.clear();
        self.layout.connection.execute_batch(sql).reason(&self.doing())
    }

    /// Continues an unfinished snapshot.
    pub(super) fn find_candidates(&mut self) -> Result<()> {
        for phase in Phase::ALL {
            let name = phase.table_for(&self.layout.name);
            let columns = Relation::read(self.layout.connection, &name)?.columns;
            if !columns.is_empty() {
                let key = columns.into_iter().map(|column| column.name).collect();
                self.candidates = Some(Candidates { name, phase, key });
            }
        }
        if self.has_other_candidates() {
            self.layout.plan.note_lost_candidates(&self.rejections)?;
            self.discard_candidates()?;
        }
        self.layout.plan.is_replacing = self.phase() == Some(Phase::Copying);
        Ok(())
    }

    /// Whether the candidates have another key than the records.
    pub(super) fn has_other_candidates(&self) -> bool {
        self.candidates.as_ref().is_some_and(|candidates| !self.layout.plan.has_key(&candidates.key))
    }

    pub fn phase(&self) -> Option<Phase> {
        self.candidates.as_ref().map(|candidates| candidates.phase)
    }

    /// `truncation` is the record that the beginning stands for.
    pub fn snapshot(&mut self, bound: Bound, truncation: &str) -> Result<()> {
        match bound {
            Bound::Begin if self.layout.plan.is_change_log() => self.write(truncation).map(drop),
            Bound::Begin => self.begin_snapshot(),
            Bound::End => self.end_snapshot(),
        }
    }

    fn begin_snapshot(&mut self) -> Result<()> {
        let is_empty = self.is_empty()?;
        if is_empty || !self.layout.plan.can_replace_by_key() || !self.layout.type_changes().is_empty() {
            self.defers_commit |= !is_empty;
            return self.delete_all();
        }
        self.forget_rows()?;
        let name = Phase::Copying.table_for(&self.layout.name);
        let key = self.layout.plan.key_names();
        let table = quoted(&self.layout.name);
        let names = quoted_list(&key);
        self.execute(&format!(
            "CREATE TABLE {name} AS SELECT {names} FROM {table}; CREATE INDEX {name}_key ON {name} ({names})"
        ))?;
        self.candidates = Some(Candidates { name, phase: Phase::Copying, key });
        self.layout.plan.is_replacing = true;
        Ok(())
    }

    fn end_snapshot(&mut self) -> Result<()> {
        self.defers_commit = false;
        let Some(Candidates { name: old, key, .. }) =
            self.candidates.take_if(|own| own.phase == Phase::Copying)
        else {
            return Ok(());
        };
        // A rename would fail if the database has a broken view.
        let name = Phase::Sweeping.table_for(&self.layout.name);
        self.execute(&format!(
            "CREATE TABLE {name} AS SELECT * FROM {old}; CREATE INDEX {name}_key ON {name} ({}); DROP TABLE {old}",
            quoted_list(&key)
        ))?;
        self.candidates = Some(Candidates { name, phase: Phase::Sweeping, key });
        self.sweeps.hasten();
        self.sweep()
    }

    pub(super) fn delete_all(&mut self) -> Result<()> {
        self.forget_rows()?;
        if !self.layout.exists() {
            return Ok(());
        }
        self.execute(&format!("DELETE FROM {}", quoted(&self.layout.name)))?;
        self.layout.follow_source_types()
    }

    /// Drops the waiting rows and an unfinished snapshot.
    fn forget_rows(&mut self) -> Result<()> {
        self.conflicts.clear();
        self.layout.plan.forget_requested_key();
        self.rejections.note_replacement();
        self.discard_candidates()
    }

    fn discard_candidates(&mut self) -> Result<()> {
        self.candidates
            .take()
            .map_or(Ok(()), |candidates| self.execute(&format!("DROP TABLE {}", candidates.name)))
    }

    /// Returns the statement that deletes all candidates.
    fn deletion(&self) -> Option<String> {
        let Candidates { name, key, .. } = self.candidates.as_ref()?;
        let equal: Vec<String> =
            key.iter().map(|name| format!("candidate.{0} IS kept.{0}", quoted(name))).collect();
        Some(format!(
            "DELETE FROM {} AS kept WHERE EXISTS (SELECT 1 FROM {name} AS candidate WHERE {})",
            quoted(&self.layout.name),
            equal.join(" AND ")
        ))
    }

    /// Deletes the candidates before their time, because the snapshot's rows have another key.
    pub(super) fn abandon_candidates(&mut self) -> Result<()> {
        let Some(sql) = self.deletion() else { return Ok(()) };
        self.defers_commit = self.phase() == Some(Phase::Copying);
        self.execute(&sql)?;
        self.discard_candidates()
    }

    pub fn is_sweep_due(&self) -> bool {
        self.phase() == Some(Phase::Sweeping) && self.sweeps.is_due()
    }

    /// Deletes the rows that a finished snapshot has lacked, unless a foreign key refuses that.
    pub fn sweep(&mut self) -> Result<()> {
        let Some(sql) = self.deletion().filter(|_| self.is_sweep_due()) else { return Ok(()) };
        let connection = self.layout.connection;
        let start = Instant::now();
        match connection.execute_batch(&sql) {
            Err(error)
                if error.sqlite_error_code() == Some(ErrorCode::ConstraintViolation)
                    && !connection.is_autocommit() =>
            {
                self.sweeps.blocked(start);
                Ok(())
            }
            result => result.reason(&self.doing()).and_then(|()| self.discard_candidates()),
        }
    }

    /// Takes the key of the current record off the candidates.
    pub(super) fn keep(&mut self) -> Result<()> {
        let Some(phase) = self.phase() else { return Ok(()) };
        self.run(&Shape::Keep(phase)).or_else(|error| Err(error).reason(&self.doing()))
    }

    /// Deletes a candidate that has a unique value of the current record, unless other rows refer to it. The snapshot
    /// either lacks it or will write it. Returns whether there was one.
    pub(super) fn evict(&mut self, sources: &[Source]) -> Result<bool> {
        const UNDO: &str = "ROLLBACK TO hstream_rival; RELEASE hstream_rival";
        let Some(deletion) = self.deletion() else { return Ok(false) };
        let connection = self.layout.connection;
        let doing = self.doing();
        connection.execute_batch("SAVEPOINT hstream_rival").reason(&doing)?;
        let rival = self.find_rival(sources);
        connection.execute_batch(UNDO).reason(&doing)?;
        let Ok(rival) = rival else { return Ok(false) };
        let cascades: bool =
            connection.query_row(CASCADES, [&self.layout.name], |row| row.get(0)).reason(&doing)?;
        let sql = format!(
            "{deletion} AND ({}) IS ({})",
            self.layout.key_names(),
            vec!["?"; rival.len()].join(", ")
        );
        connection.execute_batch("SAVEPOINT hstream_rival").reason(&doing)?;
        let before = connection.total_changes();
        let is_deleted = connection.execute(&sql, params_from_iter(rival)).is_ok_and(|rows| rows > 0);
        let is_evicted = is_deleted && (!cascades || connection.total_changes() == before + 1);
        connection.execute_batch(if is_evicted { "RELEASE hstream_rival" } else { UNDO }).reason(&doing)?;
        Ok(is_evicted)
    }

    /// Returns the key of another row that the current record conflicts with. The caller must undo the changes.
    fn find_rival(&mut self, sources: &[Source]) -> rusqlite::Result<Vec<Value>> {
        let key = self.layout.plan.identity.columns().to_vec();
        self.run(&Shape::Delete(key.clone()))?;
        let mut statement =
            self.layout.connection.prepare(&Shape::Rival(sources.to_vec()).sql(&self.layout))?;
        let values = params_from_iter(self.values.iter().take(statement.parameter_count()));
        statement.query_row(values, |row| (0..key.len()).map(|column| row.get(column)).collect())
    }
}
