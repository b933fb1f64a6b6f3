//! Resolves the rows that other rows block: through a unique value, or through a foreign key.

use super::{
    candidates::Candidates,
    references::is_referenced,
    sender::{Conflict, Sender},
};
use crate::{columns::Cell, snapshot::Phase};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Error, types::Type};

/// For each unique or exclusion index but the primary key: its expressions under new names, their comparison with
/// those names, and its predicate.
const INDEXES: &str = "SELECT string_agg(format('(%s) AS _hstream_%s', pg_get_indexdef(indexrelid, n, false), n), ', '),
        string_agg(format('(%s) %s _hstream_%s', pg_get_indexdef(indexrelid, n, false), coalesce(oprname, '='), n), ' AND '),
        min(coalesce(pg_get_expr(indpred, indrelid), 'true'))
    FROM pg_index CROSS JOIN generate_series(1, indnkeyatts) AS n
        LEFT JOIN pg_constraint ON conindid = indexrelid AND contype = 'x' LEFT JOIN pg_operator o ON o.oid = conexclop[n]
    WHERE indrelid = $1::oid AND (indisunique OR indisexclusion) AND NOT indisprimary GROUP BY indexrelid";

impl Sender<'_> {
    /// Takes the keys of some rows off the candidates.
    pub(super) fn keep(&mut self, rows: &[usize]) -> Result<()> {
        let Some(table) = self.candidates.as_ref().filter(|_| !rows.is_empty()).map(|own| own.sql.clone())
        else {
            return Ok(());
        };
        self.require(|client, route| {
            route.in_table(&table).delete(rows, route.identity.columns(), None).run(client)
        })
        .map(drop)
    }

    /// Deletes the candidates that have a unique value of one of `rows`, unless other rows refer to them. The snapshot
    /// either lacks them or will write them. Returns whether there were any.
    pub(super) fn evict(&mut self, rows: &[usize]) -> Result<bool> {
        const DOING: &str = "look at the unique indexes";
        let Some(candidates) = self.candidates.as_ref().filter(|_| !rows.is_empty()) else {
            return Ok(false);
        };
        let allowed = format!(
            "{} AND NOT ({})",
            candidates.contains_kept(),
            is_referenced(self.layout.children.iter())
        );
        let mut evicted = 0;
        for index in self.connection.rows(INDEXES, &[&self.layout.relation.oid], DOING)? {
            let part = |number: usize| index.try_get::<_, &str>(number).reason(DOING);
            let index = [part(0)?, part(1)?, part(2)?];
            evicted += self
                .attempt(|client, route| route.delete_rivals(rows, index, &allowed).run(client))?
                .unwrap_or(0);
        }
        Ok(evicted > 0)
    }

    /// Gives the stored versions of the waiting rows new versions, so that a sweep by version leaves them.
    pub fn touch_waiting(&mut self) -> Result<()> {
        let rows: Vec<usize> = (0..self.batch.len()).filter(|row| !self.batch.is_deletion(*row)).collect();
        self.require(|client, route| route.touch(&rows).map_or(Ok(0), |statement| statement.run(client)))
            .map(drop)
    }

    /// For a mirrored table with enforced foreign keys: applies the deletions of rows that no mirrored row refers to,
    /// so that no cascade reaches one. Another deletion waits, unless a later row replaces it.
    pub fn send_deletions(&mut self) -> Result<()> {
        let rows: Vec<usize> = (0..self.batch.len()).collect();
        if !self.layout.is_linked || !rows.iter().any(|row| self.batch.is_deletion(*row)) {
            return Ok(());
        }
        let guard = is_referenced(self.layout.children.iter().filter(|child| child.is_mirrored));
        let fates =
            self.require(|client, route| -> std::result::Result<Vec<(Option<bool>, bool)>, Error> {
                route
                    .fates(&rows, &guard)
                    .rows(client)?
                    .iter()
                    .map(|row| Ok((row.try_get(0)?, row.try_get(1)?)))
                    .collect()
            })?;
        let mut deletions = Vec::new();
        let mut remaining = Vec::new();
        for (row, (is_blocked, _)) in fates.iter().enumerate() {
            // The updates of a blocked row stay too, because they may release the rows that block it.
            if *is_blocked != Some(false) {
                remaining.push(row);
            } else if self.batch.is_deletion(row) {
                deletions.push(row);
            }
        }
        remaining.extend(self.apply(&deletions)?.conflicts.iter().map(|conflict| conflict.row));
        remaining.retain(|row| !self.batch.is_deletion(*row) || fates[*row].1);
        remaining.sort_unstable();
        *self.batch = self.batch.subset(&remaining);
        self.conflicts.clear();
        Ok(())
    }

    /// Empties the batch after [`Sender::send`]. Blocked deletions of a mirror are left to later sweeps, and the other
    /// rows are rejected.
    pub fn give_up(&mut self) -> Result<()> {
        let conflicts = std::mem::take(self.conflicts);
        let rows: Vec<usize> = conflicts.iter().map(|conflict| conflict.row).collect();
        if !self.reinsert(&rows)? {
            for Conflict { row, failure, .. } in conflicts {
                self.layout.rejections.reject(self.batch.id(row), failure)?;
            }
        }
        let blocked: Vec<usize> = (0..self.batch.len()).filter(|row| self.is_held_back(*row)).collect();
        if !blocked.is_empty() {
            if self.candidates.is_none() {
                *self.candidates = Some(Candidates::create(self.connection, self.layout, Phase::Sweeping)?);
            }
            let table = self.candidates.as_ref().map(|own| own.sql.clone()).unwrap_or_default();
            self.require(|client, route| route.in_table(&table).insert_keys(&blocked).run(client))?;
        }
        self.batch.clear();
        Ok(())
    }

    /// Whether a row is left to [`Sender::send_deletions`].
    pub(super) fn is_held_back(&self, row: usize) -> bool {
        self.layout.is_linked && self.batch.is_deletion(row)
    }

    /// Tries to delete and insert rows that exchange unique values, which no order of updates can do.
    fn reinsert(&mut self, rows: &[usize]) -> Result<bool> {
        let is_complete = |row: &usize| {
            (0..self.layout.width()).all(|column| self.batch.cell(*row, column) != Cell::Unchanged)
        };
        if rows.len() < 2 || !self.layout.may_reinsert() || !rows.iter().all(is_complete) {
            return Ok(false);
        }
        let result = self.attempt(|client, route| {
            // Without the right to delete, the conflict is the more useful error.
            let may_delete = client
                .query_typed_one("SELECT has_table_privilege($1, 'DELETE')", &[(&route.table, Type::TEXT)])?;
            if may_delete.try_get(0)? {
                route.delete(rows, route.identity.columns(), None).run(client)?;
            }
            route.upsert(rows).run(client)
        })?;
        Ok(result.is_ok())
    }
}
