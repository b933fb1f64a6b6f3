//! Creates the PostgreSQL table of a mirror, and lets it follow the migrations of its source.

use super::{
    column::{Column, ColumnDefault},
    connection::{Connection, LOCKED},
    layout::{Mapped, new_column_name},
    location::Location,
    relation::Relation,
    source_type::types_for,
};
use crate::{
    catalog::Stream,
    declaration::{Declaration, SourceColumn},
    mirror::{Migration, Recreated, unfit_fill},
    name::{quoted, quoted_list},
    plan::is_same,
    policy::{CREATED, ExtraFields, Options},
    skipped::Rejections,
};
use hstream_airbyte::{
    failure::{Failure, FailureKind, Result},
    output,
};

/// One of [`Migration::filled`].
type Fill<'a> = (&'a SourceColumn, &'a str);

struct Migrator<'a> {
    connection: &'a mut Connection,
    location: Location,
    table: String,
    relation: Relation,
    declaration: &'a Declaration,
    documents: &'a [String],
    rejections: &'a Rejections,
}

/// Runs within the caller's transaction. It leaves out the steps that the user has made already.
pub fn migrate(
    connection: &mut Connection,
    options: &Options,
    stream: &Stream,
    migration: &Migration<'_>,
    rejections: &Rejections,
) -> Result<Recreated> {
    let location = Location::find(connection, options, stream)?;
    let declaration = &stream.declaration;
    // Reading the definition would wait for a lock too. The later steps explain any other error.
    let lock = format!("LOCK TABLE {} IN ACCESS SHARE MODE", location.sql());
    let _ = connection.in_savepoint(|client| client.batch_execute(&lock))?;
    let Some(relation) = Relation::read(connection, &location)? else {
        return create(connection, &location, declaration).map(|()| Recreated::new());
    };
    if relation.other_kind.is_some() {
        return Ok(Recreated::new());
    }
    refuse_original(connection, &location, &relation, declaration)?;
    let mut migrator = Migrator {
        connection,
        table: location.sql(),
        location,
        relation,
        declaration,
        documents: &stream.documents,
        rejections,
    };
    let existing = |field: &str| migrator.column(field).map(|(name, _)| name.clone());
    let recreated = migration.recreated(existing);
    for alteration in migration.alterations(existing, new_column_name) {
        migrator.run(&alteration.sql(&migrator.table))?;
        alteration.warn_of_overwrite(&migrator.table)?;
    }
    let (prepared, absent): (Vec<Fill<'_>>, Vec<Fill<'_>>) =
        migration.filled.iter().copied().partition(|(column, _)| migrator.column(&column.name).is_some());
    if options.extra_fields.is_none_or(|chosen| chosen == ExtraFields::Add) {
        migrator.add_columns(&absent)?;
    }
    for (old, new) in migration.kept.iter().filter(|(old, new)| !old.has_type_of(new)) {
        migrator.change_type(old, new)?;
    }
    if migration.changes_key || migrator.relation.is_marked {
        migrator.change_key()?;
    }
    migrator.accept_values(migration)?;
    prepared.into_iter().try_for_each(|fill| migrator.fill_existing(fill))?;
    let mut relaxed = migration.kept.iter().filter(|(old, new)| old.is_not_null() && !new.is_not_null());
    relaxed.try_for_each(|(_, new)| migrator.allow_null(&new.name))?;
    Ok(recreated)
}

/// Fails for the captured table itself. A clone of its database has the same ids, but no replication slot.
pub fn refuse_original(
    connection: &mut Connection,
    location: &Location,
    relation: &Relation,
    declaration: &Declaration,
) -> Result<()> {
    const CAPTURED: &str = "SELECT FROM pg_publication_tables, pg_replication_slots slot
        WHERE schemaname = $1::name AND tablename = $2::name AND slot.database = current_database() LIMIT 1";
    if declaration.table_id.as_ref() != Some(&relation.oid)
        || connection
            .rows(CAPTURED, &[&location.schema, &location.name], "look at the publications")?
            .is_empty()
    {
        return Ok(());
    }
    Err(Failure::config(format!(
        "{} is the table that the source captures; mirror it to another database",
        location.sql()
    )))
}

fn definition(
    connection: &mut Connection,
    system: &str,
    column: &SourceColumn,
    is_exact: bool,
) -> Result<String> {
    Ok(format!(
        "{} {}",
        quoted(&new_column_name(&column.name)),
        types_for(connection, system, column, is_exact)?[0]
    ))
}

fn create(connection: &mut Connection, location: &Location, declaration: &Declaration) -> Result<()> {
    let columns =
        declaration.columns.iter().map(|column| definition(connection, &declaration.system, column, false));
    let mut parts = columns.collect::<Result<Vec<_>>>()?;
    let key: Vec<String> = declaration.key.iter().map(|field| new_column_name(field)).collect();
    parts.extend((!key.is_empty()).then(|| format!("PRIMARY KEY ({})", quoted_list(&key))));
    let table = location.sql();
    connection.create_table(location, &parts.join(", "))?;
    connection
        .execute(&format!("COMMENT ON TABLE {table} IS '{CREATED}'"), &format!("create the table {table}"))
}

impl Migrator<'_> {
    /// Finds the column of a field by its exact name, or else by one that differs in letter case.
    fn column(&self, field: &str) -> Option<(&String, &Column)> {
        let columns = &self.relation.columns;
        let name = new_column_name(field);
        let is_alike = |other: &str| {
            other.to_lowercase() == name.to_lowercase() && self.declaration.column(other).is_none()
        };
        columns
            .get_key_value(&name)
            .or_else(|| columns.iter().filter(|(other, _)| is_alike(other)).max_by_key(|one| one.0))
    }

    fn run(&mut self, sql: &str) -> Result<()> {
        self.connection.execute_long(sql, &format!("follow the source with {sql}"))?;
        self.relation = Relation::read(self.connection, &self.location)?.unwrap_or_default();
        output::log("INFO", &format!("following the source: {sql}"))
    }

    /// Runs the first statement that PostgreSQL accepts, and returns its index. The failure is that of the last.
    fn run_any(&mut self, statements: &[String], described: &str) -> Result<usize> {
        let mut cause = String::new();
        for (index, sql) in statements.iter().enumerate() {
            match self.run(sql) {
                Err(failure) if failure.kind == FailureKind::Config && failure.message != LOCKED => {
                    cause = failure.message.replace(sql, described)
                }
                result => return result.map(|()| index),
            }
        }
        Err(Failure::config(cause))
    }

    fn add_columns(&mut self, fills: &[Fill<'_>]) -> Result<()> {
        for column in &self.declaration.columns {
            if self.column(&column.name).is_none() {
                let added =
                    definition(self.connection, &self.declaration.system, column, !self.relation.is_marked)?;
                let sql = format!("ALTER TABLE {} ADD COLUMN {added}", self.table);
                let default = match fills.iter().find(|(filled, _)| filled.name == column.name) {
                    Some(fill) => self.default_clause(&sql, *fill)?,
                    None => None,
                };
                self.run(&(sql + default.as_deref().unwrap_or_default()))?;
            }
        }
        Ok(())
    }

    /// Returns the end of the statement `adding`, with which PostgreSQL fills the rows without writing them.
    fn default_clause(&mut self, adding: &str, fill: Fill<'_>) -> Result<Option<String>> {
        // Only the catalog resolves domains and arrays, which decide the spelling of the value.
        self.connection.execute("SAVEPOINT hstream_probe", "set a savepoint")?;
        self.connection.execute_long(adding, &format!("follow the source with {adding}"))?;
        self.relation = Relation::read(self.connection, &self.location)?.unwrap_or_default();
        self.connection.execute("ROLLBACK TO hstream_probe; RELEASE hstream_probe", "undo a statement")?;
        let table = &self.table;
        Ok(self.constant(fill).map(|(name, value)| {
            format!(" DEFAULT {value}; ALTER TABLE {table} ALTER COLUMN {name} DROP DEFAULT")
        }))
    }

    /// Fills a column that the user has added already.
    fn fill_existing(&mut self, fill: Fill<'_>) -> Result<()> {
        let Some((name, value)) = self.constant(fill) else { return Ok(()) };
        // Not every type has an equality.
        self.run(&format!(
            "UPDATE {} SET {name} = {value} WHERE {name}::text IS DISTINCT FROM {value}::text",
            self.table
        ))
    }

    /// Returns the quoted name of a column and the expression for its fill, or makes the table stale.
    fn constant(&self, (source, json): Fill<'_>) -> Option<(String, String)> {
        let (name, column) = self.column(&source.name)?;
        let value = Mapped::new(column.clone(), source.kind(), self.documents.contains(&source.name), true)
            .constant(json);
        if value.is_none() {
            self.rejections.note_lasting(|| unfit_fill(&source.name));
        }
        Some((quoted(name), value?))
    }

    /// Changes a column unless the user has given it another type than the source's.
    fn change_type(&mut self, old: &SourceColumn, new: &SourceColumn) -> Result<()> {
        let system = &self.declaration.system;
        let previous = types_for(self.connection, system, old, true)?;
        let to = types_for(self.connection, system, new, !self.relation.is_marked)?.swap_remove(0);
        let Some((name, column)) = self.column(&new.name) else { return Ok(()) };
        // The last type is a general one, which the user may have chosen to hold any value.
        let chosen = &previous[..(previous.len() - 1).max(1)];
        if column.sql_type == to || !chosen.contains(&column.sql_type) {
            return Ok(());
        }
        let table = &self.table;
        let quoted_name = quoted(name);
        let alter = format!("ALTER COLUMN {quoted_name}");
        let retype = format!("ALTER COLUMN {quoted_name} TYPE {to}");
        let plain = format!("ALTER TABLE {table} {retype}");
        let parsing =
            format!("ALTER TABLE {table} {alter} DROP DEFAULT, {retype} USING {quoted_name}::text::{to}");
        let erasing = if self.relation.constraints.primary.contains(name) {
            self.after_emptying(&parsing)
        } else {
            format!("ALTER TABLE {table} {alter} DROP DEFAULT, {alter} DROP NOT NULL, {retype} USING NULL")
        };
        if self.run_any(&[plain.clone(), parsing, erasing], &plain)? == 2 {
            self.rejections
                .note_lasting(|| format!("the values of the column {:?} do not convert to {to}", new.name));
        }
        Ok(())
    }

    /// Deletes all rows before a statement, unless that could cascade.
    fn after_emptying(&self, sql: &str) -> String {
        if self.relation.is_referenced {
            sql.to_owned()
        } else {
            format!("DELETE FROM {}; {sql}", self.table)
        }
    }

    fn change_key(&mut self) -> Result<()> {
        let key = self.declaration.key.iter().map(|field| self.column(field).map(|(name, _)| name.clone()));
        let previous = self.relation.constraints.primary.clone();
        let Some(key) =
            key.collect::<Option<Vec<_>>>().filter(|key| !key.is_empty() && !is_same(key, &previous))
        else {
            return Ok(());
        };
        let constraint = self.relation.primary_key_name(self.connection)?;
        let dropping =
            constraint.map_or_else(String::new, |name| format!("DROP CONSTRAINT {}, ", quoted(&name)));
        let sql = format!("ALTER TABLE {} {dropping}ADD PRIMARY KEY ({})", self.table, quoted_list(&key));
        if self.run_any(&[sql.clone(), self.after_emptying(&sql)], &sql)? == 1 {
            self.rejections
                .note_lasting(|| format!("the earlier rows do not fit the new key ({})", key.join(", ")));
        }
        let is_own = self.relation.is_marked;
        previous.iter().filter(|_| is_own).try_for_each(|name| self.allow_null(name))
    }

    /// Lets the source's values into the columns that PostgreSQL fills itself.
    fn accept_values(&mut self, migration: &Migration<'_>) -> Result<()> {
        for SourceColumn { name: field, .. } in &self.declaration.columns {
            let Some((name, column)) = self.column(field) else { continue };
            let is_new =
                !migration.kept.is_empty() && migration.kept.iter().all(|(_, kept)| kept.name != *field);
            let change = if column.default == ColumnDefault::Generated && is_new {
                "DROP EXPRESSION"
            } else if !column.is_updatable && !self.declaration.key.contains(field) {
                "SET GENERATED BY DEFAULT"
            } else {
                continue;
            };
            self.run(&format!("ALTER TABLE {} ALTER COLUMN {} {change}", self.table, quoted(name)))?;
        }
        Ok(())
    }

    fn allow_null(&mut self, field: &str) -> Result<()> {
        let Some((name, column)) = self.column(field) else { return Ok(()) };
        if !column.is_not_null || !self.relation.is_owner || self.relation.constraints.primary.contains(name)
        {
            return Ok(());
        }
        self.run(&format!("ALTER TABLE {} ALTER COLUMN {} DROP NOT NULL", self.table, quoted(name)))
    }
}
