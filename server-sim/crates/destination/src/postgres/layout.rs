//! The columns and the key of one stream's table: maps fields to columns, and changes the definition where allowed.

use super::{
    batch::Batch,
    column::{Column, ColumnDefault},
    connection::Connection,
    location::{Location, MAX_NAME},
    relation::Relation,
    route::Route,
    rows::{ColumnType, ConversionError, distant_date},
};
use crate::{
    catalog::{RECORD_ID, Stream},
    columns::{Absence, Field},
    name::{fit_to_limit, quoted, with_checksum},
    plan::Plan,
    policy::{CREATED, Options, Origin, Policy},
    rejected::RejectionPolicy,
    schema::ColumnKind,
    standalone::label,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};

/// Columns that every table has.
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "xmin", "cmin", "xmax", "cmax", "ctid"];

/// A column that a field maps to.
struct Mapped {
    column: Column,
    encoding: ColumnType,
    /// The declared kind of the field.
    kind: ColumnKind,
    is_document: bool,
}

impl Mapped {
    fn new(column: Column, kind: ColumnKind, is_document: bool) -> Mapped {
        let of_values = if column.is_array { ColumnKind::Bytes } else { kind };
        let encoding = match &*column.base_type {
            _ if !column.is_built_in => ColumnType::Other,
            "text" | "character varying" if is_document && !column.is_array => ColumnType::Json,
            base_type => ColumnType::of(base_type, of_values),
        };
        let encoding = if column.is_added() { encoding } else { encoding.rounding() };
        Mapped { column, encoding, kind, is_document }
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
    pub rejection_policy: RejectionPolicy,
    /// The stream's name, for messages.
    stream: String,
    mapped: Vec<Mapped>,
    /// Changes of the definition that have not run yet, each with its description.
    pending: Vec<(String, String)>,
}

impl Layout {
    /// Reads the table of a stream, and maps the declared fields. It changes nothing before [`Layout::apply`].
    pub fn read(connection: &mut Connection, options: &Options, stream: &Stream) -> Result<Layout> {
        let location = Location::find(connection, options, stream)?;
        let (sql, found) = (location.sql(), Relation::read(connection, &location)?);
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
        let mut layout = Layout {
            location,
            sql,
            relation,
            is_new,
            plan,
            rejection_policy: RejectionPolicy::from_env(),
            stream: stream.to_string(),
            mapped: Vec::new(),
            pending: Vec::new(),
        };
        if is_new {
            layout.create(connection, origin)?;
        }
        layout.grow(&fields)?;
        // A published table needs a replica identity for upserts. An index of record ids may hold NULL, so it does not qualify.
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
        let (schema, sql) = (&self.location.schema, &self.sql);
        let doing = format!("create the schema {schema:?}");
        // `IF NOT EXISTS` alone would need the CREATE privilege even for an existing schema.
        if connection.rows("SELECT FROM pg_namespace WHERE nspname = $1::name", &[schema], &doing)?.is_empty()
        {
            self.pending.push((format!("CREATE SCHEMA IF NOT EXISTS {}", quoted(schema)), doing));
        }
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
        let (mut added, mut comments) = (Vec::new(), String::new());
        for field in fields {
            if self.plan.columns.of_field(&field.name).is_some() {
                continue;
            }
            let name = self.column_name(&field.name, fields);
            let column = match self.relation.columns.get(&name) {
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
            self.mapped.push(Mapped::new(column, field.kind, self.plan.is_document(&field.name)));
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
            let names = key.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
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
        let name = fit_to_limit(field, MAX_NAME).into_owned();
        let is_taken = |name: &str| self.plan.columns.of_name(name).is_some();
        if SYSTEM_COLUMNS.contains(&&*name) || is_taken(&name) {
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
        let is_empty = connection.rows(&format!("SELECT FROM {table} LIMIT 1"), &[], &doing)?.is_empty();
        let Some(previous) = self.plan.replace_key(is_empty)? else { return Ok(()) };
        let find = "SELECT conname::text FROM pg_constraint WHERE conrelid = $1::oid AND contype = 'p'";
        let constraint: Option<String> = connection.value(find, &[&self.relation.oid], &doing)?;
        let mut sql =
            format!("ALTER TABLE {table} DROP CONSTRAINT {};", quoted(&constraint.unwrap_or_default()));
        for name in &previous {
            sql += &format!("ALTER TABLE {table} ALTER COLUMN {} DROP NOT NULL;", quoted(name));
            if let Some(column) = self.plan.columns.of_name(name) {
                self.mapped[column].column.is_not_null = false;
            }
        }
        let names: Vec<String> = self.plan.constraints.primary.iter().map(|name| quoted(name)).collect();
        let names = names.join(", ");
        connection.execute_long(&format!("{sql} ALTER TABLE {table} ADD PRIMARY KEY ({names})"), &doing)?;
        output::log("INFO", &format!("the primary key of {table} is now ({names})"))
    }

    /// Gives the copies of captured columns their declared types. The table must be empty.
    pub fn follow_source_types(&mut self, connection: &mut Connection) -> Result<()> {
        let table = &self.sql;
        for (index, mapped) in self.mapped.iter_mut().enumerate() {
            if !mapped.column.differs_from(mapped.kind) || !self.plan.follows_source(index) {
                continue;
            }
            let (name, mut column) = (&self.plan.columns.names()[index], Column::new(mapped.kind));
            (column.is_not_null, column.default) = (mapped.column.is_not_null, mapped.column.default.clone());
            let doing = format!(
                "make the column {name:?} of the table {table} {}, as in the source",
                column.sql_type
            );
            let change = format!(
                "ALTER TABLE {table} ALTER COLUMN {} TYPE {} USING NULL; {}",
                quoted(name),
                column.sql_type,
                column.comment(table, name)
            );
            connection.execute("SAVEPOINT hstream_type", &doing)?;
            match connection.execute_long(&change, &doing) {
                Ok(()) => *mapped = Mapped::new(column, mapped.kind, mapped.is_document),
                // A view may use the column, and the values may still fit.
                Err(failure) => {
                    connection.execute("ROLLBACK TO SAVEPOINT hstream_type", &doing)?;
                    output::log("WARN", &failure.message)?;
                }
            }
            connection.execute("RELEASE SAVEPOINT hstream_type", &doing)?;
        }
        Ok(())
    }

    pub fn route<'a>(&'a self, batch: &'a Batch) -> Route<'a> {
        let columns = self.mapped.iter().map(|mapped| &mapped.column).collect();
        Route {
            table: &self.sql,
            identity: &self.plan.identity,
            names: self.plan.columns.names(),
            columns,
            batch,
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

    /// Returns whether a value that does not fit makes its column `text`. The catalog must allow strings in the field,
    /// and a user who has an error stream gets the record there instead. A captured column needs only one of the two.
    pub fn may_become_text(&self, column: usize) -> bool {
        let (identity, mapped) = (&self.plan.identity, &self.mapped[column]);
        let allows_strings = mapped.kind == ColumnKind::Text || mapped.is_document;
        let would_fail = self.rejection_policy == RejectionPolicy::EndsTheRun;
        let is_wanted = if self.plan.follows_source(column) {
            allows_strings || would_fail
        } else {
            allows_strings && would_fail
        };
        // Text has another order, so a cursor keeps its type.
        is_wanted
            && identity.cursor() != Some(column)
            && mapped.column.may_become_text(identity.is_key() && identity.columns().contains(&column))
    }

    /// Changes the type of a column. Rows that were converted for the previous type still fit.
    pub fn widen(&mut self, connection: &mut Connection, column: usize, to: &str) -> Result<()> {
        let (table, name, mapped) = (&self.sql, &self.plan.columns.names()[column], &mut self.mapped[column]);
        let from = mapped.column.sql_type.clone();
        if from != to {
            mapped.column.widen(connection, table, name, to)?;
            if to == "text" {
                output::log(
                    "WARN",
                    &format!(
                        "a value does not fit the column {name:?} of {table}, so it changes from {from} to text"
                    ),
                )?;
            }
        }
        *mapped = Mapped::new(mapped.column.clone(), mapped.kind, mapped.is_document);
        Ok(())
    }

    /// Names the record but not the value, because a user who may see the connector's status may
    /// lack the right to read the stream.
    pub fn conversion_error(&self, column: usize, id: Option<&str>, wider: &str) -> Failure {
        let (table, field, name) =
            (&self.sql, self.plan.columns.field(column), &self.plan.columns.names()[column]);
        let record = id.map_or_else(|| "a record".to_owned(), |id| format!("the record {id}"));
        let change =
            format!("change the column: ALTER TABLE {table} ALTER COLUMN {} TYPE {wider}", quoted(name));
        // Records with an id come from HStream, where they cannot be corrected.
        let remedy = match (id, self.rejection_policy) {
            (None, _) => format!("correct the records, or {change}"),
            (Some(_), RejectionPolicy::EndsTheRun) => {
                format!(
                    "set \"error_stream\" for the connector, so that such records are left out, or {change}"
                )
            }
            (Some(_), RejectionPolicy::IsReported) => format!("to keep such records, {change}"),
        };
        Failure::config(format!(
            "the field {field:?} of {record} in the stream {} does not fit its column in {table}, which is {}; {remedy}",
            self.stream, self.mapped[column].column.sql_type,
        ))
    }

    /// Describes a value that the server refuses for no single column. Its own message would reveal the value.
    pub fn data_error(&self, code: &str) -> Failure {
        Failure::config(format!(
            "cannot write to the table {}: a value of the stream {} does not fit (SQLSTATE {code}); the log of PostgreSQL names it",
            self.sql, self.stream
        ))
    }
}
