//! SQLite as the database of a mirror. Records apply in their order, without foreign keys and triggers.

use super::{
    error::ErrorContext as _,
    file::{File, schema_version},
    layout::{Layout, new_column_name, table_name},
    relation::Relation,
    table::Table,
};
use crate::{
    bookkeeping::Bookkeeping,
    catalog::Stream,
    mirror::{Alteration, Engine, Member, Migration, Opened, unfit_fill},
    name::quoted,
    policy::Options,
    skipped::Rejections,
    snapshot::{Bound, Phase},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use hstreamdb_proto::change::field::TRUNCATE_RECORD;
use rusqlite::{Connection, config::DbConfig};
use std::path::Path;

pub struct Mirror<'a> {
    file: File<'a>,
    options: &'a Options,
}

/// See [`Engine::target_name`].
pub fn target_name(options: &Options, stream: &Stream) -> String {
    quoted(&table_name(options, stream).to_ascii_lowercase())
}

impl<'a> Mirror<'a> {
    /// `connection` has just opened `path`.
    pub fn new(connection: &'a Connection, path: &'a Path, options: &'a Options) -> Result<Mirror<'a>> {
        for feature in [DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER] {
            connection.set_db_config(feature, false).reason("switch foreign keys and triggers off")?;
        }
        Ok(Mirror { file: File::new(connection, path)?, options })
    }

    fn alter(&self, table: &str, alteration: &Alteration) -> Result<()> {
        let sql = alteration.sql(&quoted(table));
        self.file.connection.execute_batch(&sql).reason(&format!("follow the source with {sql}"))?;
        output::log("INFO", &format!("following the source: {sql}"))?;
        alteration.warn_of_overwrite(&quoted(table))
    }

    fn migrate(
        &self,
        stream: &Stream,
        migration: &Migration<'_>,
        rejections: &Rejections,
    ) -> Result<Opened<Table<'a>>> {
        let connection = self.file.connection;
        let name = table_name(self.options, stream);
        let relation = Relation::read(connection, &name)?;
        // SQLite drops no column of the primary key, so such a column stays until the key has changed.
        let mut former_key = Vec::new();
        for alteration in migration.alterations(|field| relation.column_of(field), new_column_name) {
            match alteration {
                Alteration::Drop(column) if relation.constraints.primary.contains(&column) => {
                    let interim = format!("_hstream_dropped_{}", former_key.len());
                    self.alter(&name, &Alteration::Rename(column, interim.clone()))?;
                    former_key.push(Alteration::Drop(interim));
                }
                other => self.alter(&name, &other)?,
            }
        }
        let mut layout = Layout::read(connection, self.options, stream)?;
        layout.plan.check_columns()?;
        layout.apply()?;
        let mut recreated = migration.recreated(|field| relation.column_of(field));
        recreated.retain(|field, _| layout.plan.columns.of_field(field).is_some());
        for (column, json) in &migration.filled {
            if !layout.fill(&column.name, json)? {
                rejections.note_lasting(|| unfit_fill(&column.name));
            }
        }
        if !layout.follow_source_with_rows()? {
            rejections.note_lasting(|| "the earlier rows do not fit the new key".to_owned());
        }
        former_key.iter().try_for_each(|alteration| self.alter(&name, alteration))?;
        let table = Table::open(connection, self.options, stream, rejections.clone())?;
        let lacking = stream.declaration.lacking(|name| {
            relation
                .columns
                .iter()
                .any(|column| column.is_generated && column.name.eq_ignore_ascii_case(name))
        });
        Ok(Opened {
            id: table.layout.mark.clone().unwrap_or_default(),
            is_empty: table.is_empty()?,
            is_referenced: false,
            lacking,
            recreated,
            table,
        })
    }

    /// Ends the run if a failure has rolled the transaction back, as `ON CONFLICT ROLLBACK` does.
    fn within_transaction<T>(connection: &Connection, result: Result<T>) -> Result<T> {
        result.map_err(
            |failure| if connection.is_autocommit() { Failure::transient(failure.message) } else { failure },
        )
    }
}

impl<'a> Engine for Mirror<'a> {
    type Table = Table<'a>;

    fn bookkeeping(&mut self) -> &mut dyn Bookkeeping {
        &mut self.file
    }

    fn begin(&mut self) -> Result<()> {
        self.file.begin()
    }

    /// Every transaction locks the whole file.
    fn lock_claims(&mut self) -> Result<()> {
        Ok(())
    }

    fn commit(&mut self, members: &mut [Member<Table<'a>>]) -> Result<()> {
        self.file.commit()?;
        members.iter_mut().filter_map(|member| member.table.as_mut()).try_for_each(Table::committed)
    }

    fn target_name(&mut self, stream: &Stream) -> Result<String> {
        Ok(target_name(self.options, stream))
    }

    fn open(
        &mut self,
        stream: &Stream,
        migration: &Migration<'_>,
        rejections: &Rejections,
    ) -> Result<Opened<Table<'a>>> {
        const DOING: &str = "prepare a table";
        let connection = self.file.connection;
        connection.execute_batch("SAVEPOINT hstream_table").reason(DOING)?;
        let result = self.migrate(stream, migration, rejections);
        let undo = if result.is_ok() { "" } else { "ROLLBACK TO hstream_table;" };
        let released = connection.execute_batch(&format!("{undo} RELEASE hstream_table")).reason(DOING);
        Self::within_transaction(connection, result.and_then(|opened| released.map(|()| opened)))
    }

    fn is_outdated(&mut self, table: &Table<'a>) -> Result<bool> {
        Ok(schema_version(self.file.connection)? != table.schema_version)
    }

    fn write(&mut self, table: &mut Table<'a>, record: &str) -> Result<bool> {
        Self::within_transaction(self.file.connection, table.write(record))
    }

    fn snapshot(&mut self, table: &mut Table<'a>, bound: Bound) -> Result<()> {
        Self::within_transaction(self.file.connection, table.snapshot(bound, TRUNCATE_RECORD))
    }

    fn flush(&mut self, members: &mut [Member<Table<'a>>]) -> Result<bool> {
        let mut has_waiting = false;
        for member in members {
            has_waiting |=
                member.attempt(|table| Self::within_transaction(self.file.connection, table.retry()))?;
        }
        Ok(has_waiting)
    }

    fn give_up(&mut self, table: &mut Table<'a>) -> Result<()> {
        table.give_up()
    }

    fn has_leftovers(table: &Table<'a>) -> bool {
        table.phase() == Some(Phase::Sweeping)
    }
}
