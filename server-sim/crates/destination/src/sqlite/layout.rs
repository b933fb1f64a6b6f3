//! The columns and the key of one stream's table: maps fields to columns, and changes the definition where allowed.

use super::{
    error::{ErrorContext as _, is_of_a_row},
    recreate::recreate,
    relation::{Column, Relation},
    values::Affinity,
};
use crate::{
    catalog::Stream,
    columns::{Absence, Field},
    name::{fit_to_limit, quoted, quoted_list, with_checksum},
    plan::Plan,
    policy::{CREATED, Options, Origin, Policy},
    schema::ColumnKind,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use rusqlite::{Connection, OptionalExtension as _, types::Value};

/// SQLite does not limit names. This limit keeps statements short.
pub const MAX_NAME: usize = 255;
/// SQLite's case-insensitive aliases for the row id. `CREATE TABLE` accepts a column with such a
/// name, but `ALTER TABLE` cannot add, rename or drop one.
const ROW_NUMBERS: [&str; 3] = ["rowid", "oid", "_rowid_"];

/// A column that a field maps to.
pub struct Mapped {
    pub affinity: Affinity,
    /// The declared kind of the field.
    kind: ColumnKind,
    pub is_document: bool,
    /// Whether a null in a record is JSON's, because the column holds documents and is `NOT NULL`.
    pub stores_json_null: bool,
}

pub struct Layout<'a> {
    pub connection: &'a Connection,
    pub name: String,
    pub plan: Plan,
    pub mapped: Vec<Mapped>,
    /// The random text in the definition of a table that this program has created under `--type`.
    pub mark: Option<String>,
    /// All columns of the table, including those that no field maps to. Empty while it does not exist.
    existing: Vec<Column>,
    /// Changes of the definition that have not run yet, each with its description.
    pending: Vec<(String, String)>,
}

impl<'a> Layout<'a> {
    /// Reads the table of a stream, and maps the declared fields. It changes nothing before [`Layout::apply`].
    pub fn read(connection: &'a Connection, options: &Options, stream: &Stream) -> Result<Layout<'a>> {
        let name = table_name(options, stream);
        let Relation { other_kind, mark, columns: existing, constraints } =
            Relation::read(connection, &name)?;
        if let Some(kind) = other_kind.filter(|_| options.is_included) {
            return Err(Failure::config(format!("{name:?} is {kind}; name a table in \"table\"")));
        }
        let names = || existing.iter().map(|column| &*column.name);
        let origin =
            if existing.is_empty() { Origin::of_new(options) } else { Origin::of(mark.is_some(), names()) };
        let policy = Policy::new(options, origin, other_kind.is_none());
        let (plan, fields) = Plan::new(stream, format!("{name:?}"), policy, names(), constraints);
        let mut layout =
            Layout { connection, name, plan, mapped: Vec::new(), mark, existing, pending: Vec::new() };
        layout.grow(&fields)?;
        Ok(layout)
    }

    /// SQLite has no table without columns, so a table is created with its first one.
    pub fn exists(&self) -> bool {
        !self.existing.is_empty()
    }

    /// Changes the definition of the table, within the caller's transaction.
    pub fn apply(&mut self) -> Result<()> {
        self.pending.drain(..).try_for_each(|(sql, doing)| self.connection.execute_batch(&sql).reason(&doing))
    }

    /// Maps fields to columns, and plans the missing columns and the unique key.
    pub fn grow(&mut self, fields: &[Field]) -> Result<()> {
        let table = quoted(&self.name);
        let is_new = !self.exists();
        let mut added = Vec::new();
        for field in fields {
            if self.plan.columns.of_field(&field.name).is_some() {
                continue;
            }
            let name = self.column_name(&field.name, fields);
            let declared = match self.existing.iter().find(|existing| existing.name == name) {
                Some(column) if column.is_generated => {
                    self.plan.columns.leave_out(&field.name, Absence::Skipped);
                    let note = format!(
                        "{table} computes its column {name:?}, so the field {:?} is not written",
                        field.name
                    );
                    if self.plan.policy.is_mirror {
                        output::warn(&format!("column {name:?} of {table}"), &note)?;
                    } else {
                        output::log("WARN", &note)?;
                    }
                    continue;
                }
                Some(column) => column.declared.clone(),
                None if self.plan.adds_column(field) => {
                    let declared = declared(field.kind).to_owned();
                    added.push(format!("{} {declared}", quoted(&name)));
                    self.existing.push(Column {
                        name: name.clone(),
                        declared: declared.clone(),
                        ..Column::default()
                    });
                    declared
                }
                None => continue,
            };
            let is_document = self.plan.is_document(&field.name);
            let is_not_null = self.existing.iter().any(|column| column.name == name && column.is_not_null);
            self.mapped.push(Mapped {
                affinity: Affinity::of(&declared, field.kind),
                kind: field.kind,
                is_document,
                stores_json_null: is_document && is_not_null,
            });
            self.plan.columns.add(&field.name, name);
        }
        let mut key = self.plan.identify()?;
        if is_new && self.exists() {
            let mut comment = String::new();
            if !self.plan.policy.is_standalone {
                comment = format!(
                    "/* {CREATED} {} */ ",
                    self.mark.insert(format!("{:016x}", rand::random::<u64>()))
                );
                if let Some(key) = key.take_if(|_| self.plan.identity.is_key()) {
                    self.plan.constraints.primary = key;
                    added.push(format!("PRIMARY KEY ({})", self.key_names()));
                }
            }
            self.pending.push((
                format!("CREATE TABLE {table} ({comment}{})", added.join(", ")),
                format!("create the table {table}"),
            ));
        } else {
            let add = |column| {
                (
                    format!("ALTER TABLE {table} ADD COLUMN {column}"),
                    format!("add the column {column} to the table {table}"),
                )
            };
            self.pending.extend(added.iter().map(add));
        }
        if key.is_some() {
            self.pending.push((
                self.unique_index(),
                format!("make {} unique in the table {table}", self.key_names()),
            ));
        }
        Ok(())
    }

    /// Chooses the column for a new field. Column names are case-insensitive, so a field `id` uses
    /// the column `ID`, unless that belongs to a field `ID`.
    fn column_name(&self, field: &str, fields: &[Field]) -> String {
        let name = fit_to_limit(field, MAX_NAME);
        let own = with_checksum(field, MAX_NAME);
        let there = |name: &str| self.existing.iter().any(|existing| existing.name == name);
        if is_row_number(&name) && there(&own) {
            return own;
        }
        if there(&name) && !self.plan.columns.names().iter().any(|taken| *taken == *name) {
            return name.into_owned();
        }
        let alike = self.existing.iter().find(|existing| existing.name.eq_ignore_ascii_case(&name));
        match alike {
            None => new_column_name(field),
            Some(Column { name: alike, .. }) => {
                let taken = there(&own)
                    || self.plan.columns.names().contains(alike)
                    || fields.iter().any(|other| other.name == *alike);
                if taken { own } else { alike.clone() }
            }
        }
    }

    /// Reads one stored value of each key column, which may have a type label.
    pub fn match_keys(&mut self) -> Result<()> {
        let table = quoted(&self.name);
        for column in self
            .plan
            .identity
            .columns()
            .iter()
            .filter(|_| self.plan.identity.is_key() && self.plan.policy.is_standalone)
        {
            let name = quoted(&self.plan.columns.names()[*column]);
            let sql = format!("SELECT {name} FROM {table} WHERE {name} IS NOT NULL LIMIT 1");
            let stored = self.connection.query_row(&sql, (), |row| row.get(0)).optional();
            if let Some(Value::Text(stored)) =
                stored.reason(&format!("look at the keys of the table {table}"))?
            {
                self.plan.columns.match_key(*column, &stored);
            }
        }
        Ok(())
    }

    /// Handles a record with another key than the table's. See [`Plan::replace_key`].
    pub fn replace_key(&mut self, is_empty: bool) -> Result<()> {
        if self.plan.replace_key(is_empty)?.is_none() {
            return Ok(());
        }
        let key = self.key_names();
        self.redefine(&[], Some(&key))?;
        output::log("INFO", &format!("the primary key of the table {:?} is now ({key})", self.name))
    }

    /// Gives all rows a value in the column of a field, if there is one. Returns false if the column would alter it.
    pub fn fill(&mut self, field: &str, json: &str) -> Result<bool> {
        let (Some(column), mut replaced) = (self.plan.columns.of_field(field), 0) else { return Ok(true) };
        let convert = if self.mapped[column].is_document { Affinity::document } else { Affinity::value };
        if convert(self.mapped[column].affinity, Some(json), &mut 0).is_none() && self.may_untype(column)? {
            self.untype(column)?;
        }
        let Some(value) = convert(self.mapped[column].affinity, Some(json), &mut replaced) else {
            return Ok(false);
        };
        let table = quoted(&self.name);
        let name = quoted(&self.plan.columns.names()[column]);
        let sql = format!("UPDATE {table} SET {name} = ?1 WHERE {name} IS NOT ?1");
        self.connection
            .execute(&sql, [value])
            .reason(&format!("fill the column {name} of the table {table}"))?;
        Ok(replaced == 0)
    }

    /// Gives the copies of captured columns their declared types. The table must be empty.
    pub fn follow_source_types(&mut self) -> Result<()> {
        let changes = self.type_changes();
        if changes.is_empty() { Ok(()) } else { self.redefine(&changes, None) }
    }

    /// Gives a table that this program has created the declared key and types. Returns whether all rows have fitted.
    pub fn follow_source_with_rows(&mut self) -> Result<bool> {
        let changes = self.type_changes();
        let key = self.key_names();
        if changes.is_empty() && !self.plan.awaits_key() {
            return Ok(true);
        }
        let connection = self.connection;
        let table = quoted(&self.name);
        let stored = self.existing.iter().filter(|column| !column.is_generated);
        let names = quoted_list(&stored.map(|column| column.name.clone()).collect::<Vec<_>>());
        let doing = format!("copy the rows of the table {table}");
        connection
            .execute_batch(&format!("CREATE TABLE _hstream_rows AS SELECT {names} FROM {table}"))
            .reason(&doing)?;
        self.redefine(&changes, self.plan.awaits_key().then_some(&key))?;
        let back = format!("DELETE FROM {table}; INSERT INTO {table} ({names}) SELECT * FROM _hstream_rows");
        let have_fitted = match connection.execute_batch(&back) {
            Err(error) if is_of_a_row(&error) && !connection.is_autocommit() => false,
            result => result.reason(&doing).map(|()| true)?,
        };
        connection.execute_batch("DROP TABLE _hstream_rows").reason(&doing).map(|()| have_fitted)
    }

    /// Returns the current and the declared definition of the captured columns in which they differ.
    pub fn type_changes(&self) -> Vec<(String, String)> {
        let change = |index: usize| {
            let column = self.column(index)?;
            let wanted = declared(self.mapped[index].kind);
            // An untyped column stores every value unchanged.
            let differs = !column.declared.is_empty() && column.declared != wanted;
            let typed = |declared: &str| format!("{} {declared}", quoted(&column.name));
            (differs && self.plan.follows_source(index)).then(|| (typed(&column.declared), typed(wanted)))
        };
        (0..self.mapped.len()).filter_map(change).collect()
    }

    /// Calls [`recreate`], and reads the resulting definition.
    fn redefine(&mut self, columns: &[(String, String)], key: Option<&str>) -> Result<()> {
        recreate(self.connection, &self.name, columns, key)
            .reason(&format!("give the table {:?} the key and the types of the records", self.name))?;
        let relation = Relation::read(self.connection, &self.name)?;
        (self.existing, self.plan.constraints) = (relation.columns, relation.constraints);
        for index in 0..self.mapped.len() {
            let declared = self.column(index).map_or("", |column| &*column.declared);
            let affinity = Affinity::of(declared, self.mapped[index].kind);
            self.mapped[index].affinity = affinity;
        }
        Ok(())
    }

    /// Returns the quoted names of the columns without a field that an upsert sets to their defaults.
    pub fn unfilled(&self) -> Vec<String> {
        let stored = self.existing.iter().filter(|column| !column.is_generated);
        stored.filter(|column| self.plan.resets(&column.name)).map(|column| quoted(&column.name)).collect()
    }

    /// Returns the definition of a mapped column.
    pub fn column(&self, column: usize) -> Option<&Column> {
        self.existing.iter().find(|existing| existing.name == self.plan.columns.names()[column])
    }

    /// Returns the quoted names of the unique key, as a list.
    pub fn key_names(&self) -> String {
        quoted_list(&self.plan.key_names())
    }

    /// Returns the name that this program gives to the unique index.
    fn index_name(&self) -> String {
        quoted(&with_checksum(&format!("{}_{}", self.name, self.key_names()), MAX_NAME))
    }

    fn unique_index(&self) -> String {
        format!("CREATE UNIQUE INDEX {} ON {} ({})", self.index_name(), quoted(&self.name), self.key_names())
    }

    /// Returns whether [`Layout::untype`] leaves the user's columns unchanged. SQLite keeps the text of each column
    /// definition, so this program recognises its own: a quoted name and a type, without constraints.
    pub fn may_untype(&self, column: usize) -> Result<bool> {
        let name = &self.plan.columns.names()[column];
        if self.plan.constraints.primary.contains(name) || self.plan.policy.has_fixed_types {
            return Ok(false);
        }
        let sql = "SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = ?1 COLLATE NOCASE";
        let definition =
            self.connection.query_row(sql, [&self.name], |row| row.get::<_, String>(0)).optional();
        let definition =
            definition.reason(&format!("look at the table {:?}", self.name))?.unwrap_or_default();
        let is_own = |kind: &ColumnKind| {
            [',', ')']
                .iter()
                .any(|end| definition.contains(&format!("{} {}{end}", quoted(name), declared(*kind))))
        };
        let numeric = [ColumnKind::Integer, ColumnKind::Number, ColumnKind::Float, ColumnKind::Boolean];
        Ok(is_row_number(name) || numeric.iter().any(is_own))
    }

    /// Names the record but not the value, which a user who sees the connector's status may not be allowed to read.
    pub fn conversion_error(&self, column: usize, id: Option<&str>) -> Failure {
        let record = id.map_or_else(|| "a record".to_owned(), |id| format!("the record {id}"));
        Failure::config(format!(
            "the field {:?} of {record} does not fit its column in the table {:?}, which would change its digits; \
             declare the column as TEXT or without a type, or set \"error_stream\" for the connector, so that such \
             records are left out",
            self.plan.columns.field(column),
            self.name
        ))
    }

    /// Replaces a column with an untyped one, which stores every value unchanged. SQLite cannot
    /// change a type in place.
    pub fn untype(&mut self, column: usize) -> Result<()> {
        let table = quoted(&self.name);
        let name = self.plan.columns.names()[column].clone();
        let own = with_checksum(&name, MAX_NAME);
        let (old, new) = (quoted(&name), quoted(&own));
        let doing =
            format!("let the column {name:?} of the table {table} keep numbers with all their digits");
        let is_unique = self.plan.identity.columns().contains(&column);
        let mut sql = String::new();
        if is_unique {
            // SQLite cannot drop an indexed column.
            sql += &format!("DROP INDEX IF EXISTS {}; ", self.index_name());
        }
        sql += &format!("ALTER TABLE {table} ADD COLUMN {new}; UPDATE {table} SET {new} = {old}; ");
        let stays = is_row_number(&name);
        if !stays {
            sql += &format!(
                "ALTER TABLE {table} DROP COLUMN {old}; ALTER TABLE {table} RENAME COLUMN {new} TO {old}"
            );
        }
        self.connection.execute_batch(&sql).reason(&doing)?;
        self.mapped[column].affinity = Affinity::None;
        let name = if stays { own } else { name };
        self.plan.columns.rename(column, name.clone());
        self.existing.retain(|existing| existing.name != name);
        self.existing.push(Column { name, ..Column::default() });
        if is_unique { self.connection.execute_batch(&self.unique_index()).reason(&doing) } else { Ok(()) }
    }
}

pub fn table_name(options: &Options, stream: &Stream) -> String {
    let name = match (&options.table, &stream.namespace) {
        (Some(table), _) => table.clone(),
        (None, Some(namespace)) => format!("{namespace}_{}", stream.name),
        (None, None) => stream.name.clone(),
    };
    // SQLite reserves names with this prefix.
    let reserved = name.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("sqlite_"));
    if reserved {
        with_checksum(&format!("_{name}"), MAX_NAME)
    } else {
        fit_to_limit(&name, MAX_NAME).into_owned()
    }
}

/// Returns the name of a new column for a field.
pub fn new_column_name(field: &str) -> String {
    if is_row_number(field) {
        with_checksum(field, MAX_NAME)
    } else {
        fit_to_limit(field, MAX_NAME).into_owned()
    }
}

fn is_row_number(column: &str) -> bool {
    ROW_NUMBERS.iter().any(|name| column.eq_ignore_ascii_case(name))
}

fn declared(kind: ColumnKind) -> &'static str {
    match kind {
        ColumnKind::Integer => "INTEGER",
        ColumnKind::Number | ColumnKind::Decimal(..) => "NUMERIC",
        ColumnKind::Float => "REAL",
        ColumnKind::Boolean => "BOOLEAN",
        ColumnKind::Bytes => "BLOB",
        _ => "TEXT",
    }
}
