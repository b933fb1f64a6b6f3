//! The rows of a PostgreSQL table that a snapshot has not written yet. See [`crate::snapshot`].

use super::{connection::Connection, layout::Layout, references::is_referenced};
use crate::{
    name::{quoted, quoted_list},
    snapshot::Phase,
};
use hstream_airbyte::{
    failure::Result,
    postgres::error::{ErrorContext as _, of_call},
};
use postgres::error::SqlState;

const COLUMNS: &str = "SELECT array_agg(attname::text) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
    JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1::name AND relname = $2::name AND attnum > 0";

/// The number of rows that one statement of [`sweep_versions`] deletes.
const VERSIONS_PER_STATEMENT: usize = 20_000;

/// A table with the keys of the candidates.
pub struct Candidates {
    /// Its quoted, schema-qualified name.
    pub sql: String,
    pub phase: Phase,
    pub key: Vec<String>,
}

fn doing(layout: &Layout) -> String {
    format!("replace the rows of the table {}", layout.sql)
}

impl Candidates {
    fn new(layout: &Layout, phase: Phase, key: Vec<String>) -> Candidates {
        let sql = format!("{}.{}", quoted(&layout.location.schema), phase.table_for(&layout.location.name));
        Candidates { sql, phase, key }
    }

    /// Returns those of an unfinished snapshot.
    pub fn find(connection: &mut Connection, layout: &Layout) -> Result<Option<Candidates>> {
        for phase in Phase::ALL {
            let name = phase.table_for(&layout.location.name);
            if let Some(key) = connection.value(COLUMNS, &[&layout.location.schema, &name], &doing(layout))? {
                return Ok(Some(Candidates::new(layout, phase, key)));
            }
        }
        Ok(None)
    }

    pub fn may_create(connection: &mut Connection, layout: &Layout) -> Result<bool> {
        let sql = "SELECT has_schema_privilege($1, 'CREATE')";
        Ok(connection.value(sql, &[&layout.location.schema], &doing(layout))? == Some(true))
    }

    /// Starts with all rows in the phase of copying, and with none in that of sweeping.
    pub fn create(connection: &mut Connection, layout: &Layout, phase: Phase) -> Result<Candidates> {
        let candidates = Candidates::new(layout, phase, layout.plan.key_names());
        let own = &candidates.sql;
        let table = &layout.sql;
        let key = quoted_list(&candidates.key);
        let sql = format!(
            "CREATE TABLE {own} AS SELECT {key} FROM {table} WHERE ROW({key}) IS NOT NULL AND {};
             ALTER TABLE {own} ADD PRIMARY KEY ({key}); ANALYZE {own}",
            phase == Phase::Copying
        );
        connection.execute_long(&sql, &doing(layout)).map(|()| candidates)
    }

    pub fn end_copying(&mut self, connection: &mut Connection, layout: &Layout) -> Result<()> {
        if self.phase == Phase::Sweeping {
            return Ok(());
        }
        let mut sql = format!(
            "ANALYZE {0}; ALTER TABLE {0} RENAME TO {1};",
            self.sql,
            Phase::Sweeping.table_for(&layout.location.name)
        );
        // A unique index allows rows without a key, which no record has written.
        if layout.plan.identity.columns().iter().any(|column| !layout.column(*column).is_not_null) {
            sql +=
                &format!("DELETE FROM {} WHERE NOT ROW({}) IS NOT NULL", layout.sql, quoted_list(&self.key));
        }
        *self = Candidates::new(layout, Phase::Sweeping, self.key.clone());
        connection.execute_long(&sql, &doing(layout))
    }

    /// The condition that the row `kept` is a candidate.
    pub fn contains_kept(&self) -> String {
        let equal: Vec<String> =
            self.key.iter().map(|name| format!("candidate.{0} = kept.{0}", quoted(name))).collect();
        format!("EXISTS (SELECT FROM {} AS candidate WHERE {})", self.sql, equal.join(" AND "))
    }

    /// Deletes the candidates as far as foreign keys allow. Returns how many it has deleted, and whether some remain.
    pub fn sweep(&self, connection: &mut Connection, layout: &Layout) -> Result<(u64, bool)> {
        let rows = format!("FROM {} AS kept WHERE {}", layout.sql, self.contains_kept());
        let guards = layout.children.iter().filter(|child| child.is_mirrored || child.blocks_visibly());
        let sql = format!("DELETE {rows} AND NOT ({})", is_referenced(guards));
        let deleted = match connection.in_savepoint(|client| client.execute_typed(&sql, &[]))? {
            Ok(deleted) => deleted,
            Err(error) if matches!(error.code().map(SqlState::code), Some("23503" | "23001")) => 0,
            Err(error) => return Err(of_call(&error, &doing(layout))),
        };
        Ok((deleted, !connection.rows(&format!("SELECT {rows} LIMIT 1"), &[], &doing(layout))?.is_empty()))
    }

    pub fn discard(self, connection: &mut Connection, layout: &Layout) -> Result<()> {
        connection.execute_long(&format!("DROP TABLE {}", self.sql), &doing(layout))
    }
}

fn cursor(layout: &Layout) -> String {
    format!("hstream_versions_{}", layout.relation.oid)
}

/// Makes the current row versions the candidates, until the transaction ends. This needs no right to create tables.
pub fn note_versions(connection: &mut Connection, layout: &Layout) -> Result<()> {
    let sql = format!(
        "DECLARE {} NO SCROLL CURSOR FOR SELECT tableoid::text, ctid::text FROM {}",
        cursor(layout),
        layout.sql
    );
    connection.execute(&sql, &doing(layout))
}

/// Deletes the rows that have not been written since [`note_versions`].
pub fn sweep_versions(connection: &mut Connection, layout: &Layout) -> Result<()> {
    let fetch = format!("FETCH {VERSIONS_PER_STATEMENT} FROM {}", cursor(layout));
    let doing = doing(layout);
    let delete = format!(
        "DELETE FROM {} WHERE tableoid = $1::oid AND ctid = ANY(string_to_array($2, ' ')::tid[])",
        layout.sql
    );
    loop {
        let rows = connection.rows(&fetch, &[], &doing)?;
        if rows.is_empty() {
            return forget_versions(connection, layout);
        }
        let versions = rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?)));
        let versions =
            versions.collect::<std::result::Result<Vec<(&str, &str)>, postgres::Error>>().reason(&doing)?;
        for partition in versions.chunk_by(|one, other| one.0 == other.0) {
            let places: Vec<&str> = partition.iter().map(|(_, place)| *place).collect();
            connection.rows(&delete, &[partition[0].0, &places.join(" ")], &doing)?;
        }
    }
}

pub fn forget_versions(connection: &mut Connection, layout: &Layout) -> Result<()> {
    connection.execute(&format!("CLOSE {}", cursor(layout)), &doing(layout))
}
