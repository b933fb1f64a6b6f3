//! The columns and the key of one stream's table: maps fields to columns, and changes the definition where allowed.

use super::{
    batch::Batch,
    column::{Column, ColumnDefault},
    connection::Connection,
    location::{Location, MAX_NAME},
    references::ForeignKey,
    relation::Relation,
    route::Route,
    rows::{ColumnType, ConversionError, distant_date},
};
use crate::{
    catalog::{RECORD_ID, Stream},
    columns::{Absence, Field},
    name::{fit_to_limit, quoted, quoted_list, with_checksum},
    plan::Plan,
    policy::{CREATED, Options, Origin, Policy},
    schema::ColumnKind,
    skipped::Rejections,
    standalone::label,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};

/// Columns that every table has.
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

/// Returns the name of a new column for a field.
pub fn new_column_name(field: &str) -> String {
    if SYSTEM_COLUMNS.contains(&field) {
        with_checksum(field, MAX_NAME)
    } else {
        fit_to_limit(field, MAX_NAME).into_owned()
    }
}

/// A column that a field maps to.
pub(super) struct Mapped {
    pub column: Column,
    encoding: ColumnType,
    /// The declared kind of the field.
    pub kind: ColumnKind,
    pub is_document: bool,
}

impl Mapped {
    /// With `is_exact`, a value does not fit if the column would round it.
    pub fn new(column: Column, kind: ColumnKind, is_document: bool, is_exact: bool) -> Mapped {
        let of_values = if column.is_array { ColumnKind::Bytes } else { kind };
        let encoding = match &*column.base_type {
            _ if !column.is_built_in => ColumnType::Other,
            "text" | "character varying" if is_document && !column.is_array => ColumnType::Json,
            base_type => ColumnType::of(base_type, of_values),
        };
        let encoding = if is_exact { encoding } else { encoding.rounding() };
        Mapped { column, encoding, kind, is_document }
    }

    /// Returns a constant expression for a value in JSON text, unless the column would alter it.
    pub fn constant(&self, json: &str) -> Option<String> {
        let mut text = String::new();
        let mut replaced = 0;
        let push = if self.column.is_array { ColumnType::push_array } else { ColumnType::push };
        push(self.encoding, &mut text, json, &mut replaced).ok()?;
        (replaced == 0).then(|| self.column.cast(&format!("'{}'", text.replace('\'', "''"))))
    }
}

pub struct Layout {
    pub location: Location,
    /// The quoted, schema-qualified name.
    pub sql: String,
    /// The table as it was found. It has default values if the table is new.
    pub relation: Relation,
    pub is_new: bool,
    pub plan: Plan,
    pub rejections: Rejections,
    /// Whether the stream is that of a captured table.
    pub is_captured: bool,
    /// The enforced foreign keys that refer to the table.
    pub children: Vec<ForeignKey>,
    /// Whether the table is in a mirror, and has enforced foreign keys in either direction.
    pub is_linked: bool,
    /// The failure of the whole table at a row without its parent, while the parent's table is behind.
    pub orphaned: Option<Failure>,
    /// Whether a snapshot tells its rows from the earlier ones by their new versions.
    pub rewrites_rows: bool,
    /// The fields of a mirror that are `NOT NULL` in the source.
    not_null: Vec<String>,
    /// The origin of the records, for messages.
    pub(super) stream: String,
    pub(super) mapped: Vec<Mapped>,
    /// Changes of the definition that have not run yet, each with its description.
    pending: Vec<(String, String)>,
}

impl Layout {
    /// Reads the table of a stream, and maps the declared fields. It changes nothing before [`Layout::apply`].
    pub fn read(connection: &mut Connection, options: &Options, stream: &Stream) -> Result<Layout> {
        let location = Location::find(connection, options, stream)?;
        let sql = location.sql();
        let found = Relation::read(connection, &location)?;
        let is_new = found.is_none();
        let mut relation =
            found.unwrap_or_else(|| Relation { is_owner: true, may_read: true, ..Relation::default() });
        if let Some(kind) = relation.other_kind.filter(|_| options.is_included) {
            return Err(Failure::config(format!("{sql} is {kind}; name a table in \"table\"")));
        }
        let names = || relation.columns.keys().map(String::as_str);
        let origin = if is_new { Origin::of_new(options) } else { Origin::of(relation.is_marked, names()) };
        let policy = Policy::new(
            options,
            origin,
            relation.is_owner && relation.other_kind.is_none_or(|kind| kind == "a foreign table"),
        );
        let (plan, fields) =
            Plan::new(stream, sql.clone(), policy, names(), std::mem::take(&mut relation.constraints));
        let not_null =
            stream.declaration.columns.iter().filter(|column| policy.is_mirror && column.is_not_null());
        let mut layout = Layout {
            location,
            sql,
            relation,
            is_new,
            plan,
            rejections: Rejections::untracked(),
            is_captured: !stream.captured.is_empty(),
            children: Vec::new(),
            is_linked: false,
            orphaned: None,
            rewrites_rows: false,
            not_null: not_null.map(|column| column.name.clone()).collect(),
            stream: format!("{} {stream}", if policy.is_mirror { "source table" } else { "stream" }),
            mapped: Vec::new(),
            pending: Vec::new(),
        };
        if is_new {
            layout.create(connection, origin)?;
        }
        layout.grow(&fields)?;
        // A published table needs a replica identity for upserts. An index of record ids may hold NULL, so it does not
        // qualify.
        if policy.may_alter
            && layout.plan.constraints.primary.is_empty()
            && (is_new || layout.relation.lacks_replica_identity)
        {
            let sql = &layout.sql;
            layout.pending.push((
                format!("ALTER TABLE {sql} REPLICA IDENTITY FULL"),
                format!("give the table {sql} a replica identity"),
            ));
        }
        Ok(layout)
    }

    fn create(&mut self, connection: &mut Connection, origin: Origin) -> Result<()> {
        let schema = &self.location.schema;
        let sql = &self.sql;
        let doing = format!("create the schema {schema:?}");
        self.pending.extend(connection.schema_creation(schema)?.map(|sql| (sql, doing)));
        let mark = if origin == Origin::Included {
            format!("COMMENT ON TABLE {sql} IS '{CREATED}'")
        } else {
            String::new()
        };
        self.pending.push((
            format!("CREATE TABLE IF NOT EXISTS {sql} (); {mark}"),
            format!("create the table {sql}"),
        ));
        Ok(())
    }

    /// Whether the table must change before it can take records.
    pub fn has_pending_changes(&self) -> bool {
        !self.pending.is_empty() || self.plan.awaits_key()
    }

    /// Changes the definition of the table, within the caller's transaction.
    pub fn apply(&mut self, connection: &mut Connection) -> Result<()> {
        self.pending.drain(..).try_for_each(|(sql, doing)| connection.execute_long(&sql, &doing))
    }

    /// Maps fields to columns, and plans the missing columns and the unique key.
    pub fn grow(&mut self, fields: &[Field]) -> Result<()> {
        let is_blank = self.relation.columns.is_empty() && self.mapped.is_empty();
        let mut added = Vec::new();
        let mut comments = String::new();
        for field in fields {
            if self.plan.columns.of_field(&field.name).is_some() {
                continue;
            }
            let name = self.column_name(&field.name, fields);
            let mut column = match self.relation.columns.get(&name) {
                Some(column) if column.default == ColumnDefault::Generated => {
                    self.plan.columns.leave_out(&field.name, Absence::Skipped);
                    let note = format!(
                        "{} computes its column {name:?}, so the field {:?} is not written",
                        self.sql, field.name
                    );
                    output::log("WARN", &note)?;
                    continue;
                }
                Some(column) => column.clone(),
                None if self.plan.adds_column(field) => {
                    // Bytewise comparison of ids is several times faster than a locale's collation.
                    let (kind, collation) = if field.name == RECORD_ID {
                        (ColumnKind::Text, " COLLATE \"C\"")
                    } else {
                        (field.kind, "")
                    };
                    let new = Column::new(kind);
                    added.push(format!(
                        "ADD COLUMN IF NOT EXISTS {} {}{collation}",
                        quoted(&name),
                        new.sql_type
                    ));
                    comments += &new.comment(&self.sql, &name);
                    new
                }
                None => continue,
            };
            let is_document = self.plan.is_document(&field.name);
            column.is_not_null &= !(is_document && self.is_captured && column.is_unvalidated);
            column.is_not_null |= is_document && self.not_null.contains(&field.name);
            let is_exact = column.is_added() || self.plan.policy.is_mirror;
            self.mapped.push(Mapped::new(column, field.kind, is_document, is_exact));
            self.plan.columns.add(&field.name, name);
        }
        let table = &self.sql;
        if !added.is_empty() {
            self.pending.push((
                format!("ALTER TABLE {table} {}; {comments}", added.join(", ")),
                format!("add columns to the table {table}"),
            ));
        }
        if let Some(key) = self.plan.identify()? {
            let doing = format!("make {} unique in the table {table}", key.join(", "));
            let names = quoted_list(&key);
            let sql = if is_blank && self.plan.identity.is_key() {
                self.plan.constraints.primary = key;
                format!("ALTER TABLE {table} ADD PRIMARY KEY ({names})")
            } else {
                format!("CREATE UNIQUE INDEX ON {table} ({names})")
            };
            self.pending.push((sql, doing));
        }
        Ok(())
    }

    /// Chooses the column of a field: the one with its exact name, or else a column of the user that differs only in
    /// letter case and is not the exact match of another field.
    fn column_name(&self, field: &str, fields: &[Field]) -> String {
        let name = new_column_name(field);
        let is_taken = |name: &str| self.plan.columns.of_name(name).is_some();
        if is_taken(&name) {
            return with_checksum(field, MAX_NAME);
        }
        if self.relation.columns.contains_key(&name) {
            return name;
        }
        let folded = name.to_lowercase();
        let alike = self.relation.columns.iter().filter(|(other, column)| {
            column.is_of_user()
                && other.to_lowercase() == folded
                && !is_taken(other)
                && !fields.iter().any(|field| field.name == **other)
        });
        // Lower case sorts last, and is what a name without quotes means.
        alike.map(|(other, _)| other).max().cloned().unwrap_or(name)
    }

    /// Reads one stored value of each key column that can hold type labels.
    pub fn match_keys(&mut self, connection: &mut Connection) -> Result<()> {
        let doing = format!("look at the keys of the table {}", self.sql);
        for column in self
            .plan
            .identity
            .columns()
            .iter()
            .filter(|_| self.plan.identity.is_key() && self.plan.policy.is_standalone)
        {
            if matches!(self.mapped[*column].encoding, ColumnType::Json | ColumnType::Other) {
                let name = quoted(&self.plan.columns.names()[*column]);
                let sql = format!("SELECT {name}::text FROM {} WHERE {name} IS NOT NULL LIMIT 1", self.sql);
                if let Some(stored) = connection.value::<String>(&sql, &[], &doing)? {
                    self.plan.columns.match_key(*column, &stored);
                }
            }
        }
        Ok(())
    }

    /// Fails if PostgreSQL would ignore every deletion without an error.
    pub fn check_deletions(&self) -> Result<()> {
        if !self.relation.ignores_deletions {
            return Ok(());
        }
        Err(Failure::config(format!(
            "the table {0} has row security, and no policy lets the user delete rows; CREATE POLICY … ON {0} FOR DELETE allows it",
            self.sql
        )))
    }

    /// A table that the user may not read counts as filled.
    pub fn is_empty(&self, connection: &mut Connection) -> Result<bool> {
        let sql = format!("SELECT FROM {} LIMIT 1", self.sql);
        let doing = format!("look at the table {}", self.sql);
        Ok(self.relation.may_read
            && connection.atomically(|connection| connection.rows(&sql, &[], &doing))?.is_empty())
    }

    pub fn width(&self) -> usize {
        self.mapped.len()
    }

    pub fn column(&self, column: usize) -> &Column {
        &self.mapped[column].column
    }

    /// Appends a value, given as JSON text, in the form that its column parses.
    pub fn push(
        &self,
        column: usize,
        text: &mut String,
        value: &str,
        replaced: &mut u64,
    ) -> std::result::Result<(), ConversionError> {
        let Mapped { column, encoding, kind, .. } = &self.mapped[column];
        if column.is_array {
            return encoding.push_array(text, value, replaced);
        }
        // In a field that is declared as text, such a date is more likely a placeholder, and keeps its spelling.
        if (*encoding, *kind) == (ColumnType::Time, ColumnKind::Text)
            && column.is_added()
            && distant_date(value.trim_matches('"')).is_some()
        {
            return Err(ConversionError::Type);
        }
        // A server of an earlier release sends type labels, which only text and JSON columns can hold.
        let reads_labels =
            !self.plan.policy.is_included && !matches!(encoding, ColumnType::Json | ColumnType::Other);
        let plain = reads_labels.then(|| label::string_of(value)).flatten();
        encoding.push(text, plain.as_deref().unwrap_or(value), replaced)
    }

    /// Whether a null in a record is JSON's, because the column holds documents and is `NOT NULL`.
    pub fn stores_json_null(&self, column: usize) -> bool {
        let Mapped { column, encoding, is_document, .. } = &self.mapped[column];
        *is_document && *encoding == ColumnType::Json && column.is_not_null && !column.is_array
    }

    /// Handles a record with another key than the table's, within the caller's transaction. See [`Plan::replace_key`].
    pub fn replace_key(&mut self, connection: &mut Connection) -> Result<()> {
        let table = &self.sql;
        let doing = format!("change the primary key of the table {table}");
        let is_empty = self.is_empty(connection)?;
        let Some(previous) = self.plan.replace_key(is_empty)? else { return Ok(()) };
        let constraint = self.relation.primary_key_name(connection)?;
        let mut sql =
            format!("ALTER TABLE {table} DROP CONSTRAINT {};", quoted(&constraint.unwrap_or_default()));
        for name in &previous {
            sql += &format!("ALTER TABLE {table} ALTER COLUMN {} DROP NOT NULL;", quoted(name));
            if let Some(column) = self.plan.columns.of_name(name) {
                self.mapped[column].column.is_not_null = false;
            }
        }
        let names = quoted_list(&self.plan.constraints.primary);
        connection.execute_long(&format!("{sql} ALTER TABLE {table} ADD PRIMARY KEY ({names})"), &doing)?;
        output::log("INFO", &format!("the primary key of {table} is now ({names})"))
    }

    pub fn route<'a>(&'a self, batch: &'a Batch) -> Route<'a> {
        let columns = self.mapped.iter().map(|mapped| &mapped.column).collect();
        let unfilled = self.relation.columns.iter().filter(|(name, column)| {
            self.plan.resets(name)
                && self.relation.may_update_all
                && matches!(column.default, ColumnDefault::Null | ColumnDefault::Expression(_))
        });
        Route {
            table: &self.sql,
            identity: &self.plan.identity,
            names: self.plan.columns.names(),
            columns,
            unfilled: unfilled.collect(),
            batch,
            rewrites_rows: self.rewrites_rows,
        }
    }

    /// Whether deleting a row and inserting it again has the same effect as updating it.
    pub fn may_reinsert(&self) -> bool {
        let is_restored = |(name, column): (&String, &Column)| {
            column.default == ColumnDefault::Generated
                || (column.default != ColumnDefault::Sequence && self.plan.columns.of_name(name).is_some())
        };
        !self.relation.has_hooks
            && !self.relation.is_referenced
            && self.relation.columns.iter().all(is_restored)
    }
}
