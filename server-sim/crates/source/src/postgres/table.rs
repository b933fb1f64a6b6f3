//! Describes a table, and finds the reasons why it cannot be captured.

use super::{config::Config, names, publication::Publication, wire::Connection};
use crate::{
    catalog::StreamName,
    declaration::{Comparison, ForeignKey},
};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use postgres::{Client, Row};
use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;
use std::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

const DESCRIPTION: &str = include_str!("table.sql");
const DOING: &str = "describe the tables";

/// The result of `table.sql`.
#[derive(Debug, Clone, Deserialize)]
pub struct Table {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// Qualified, and quoted where SQL needs it.
    pub sql_name: String,
    /// Whether the user has the rights of the table's owner.
    pub is_owned: bool,
    pub columns: Vec<Column>,
    /// The table itself, then its partitions that hold rows.
    pub parts: Vec<Part>,
    pub foreign_keys: Vec<ForeignKey>,
    /// A hash of the catalog's description.
    #[serde(skip)]
    pub signature: u64,
    /// The description has the effects of all transactions with an earlier id.
    #[serde(skip)]
    pub horizon: u32,
    /// The end of the log when the table was described.
    #[serde(skip)]
    pub position: u64,
    /// The same with the part that was not durable yet.
    #[serde(skip)]
    pub unflushed_end: u64,
    /// The greatest id of any column, also of a dropped one.
    #[serde(skip)]
    pub last_column: u32,
    /// The ids of the columns with `citext` or a nondeterministic collation.
    #[serde(skip)]
    folded_columns: Vec<i64>,
    #[serde(skip, default = "Instant::now")]
    pub read_at: Instant,
    /// The row filter of the publication.
    #[serde(skip)]
    pub filter: Option<String>,
    /// Since version 18, PostgreSQL can publish stored generated columns, and demands that for a replica identity.
    pub can_publish_generated: bool,
    /// Whether text can change on its way to UTF-8 and back.
    pub has_ambiguous_encoding: bool,
    /// `pg_class.relkind`.
    kind: char,
    is_system_table: bool,
    may_use_schema: bool,
    /// Whether row-level security applies to the user.
    hides_rows: bool,
    primary_key: Option<Index>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Column {
    /// `pg_attribute.attnum`.
    pub id: u32,
    pub name: String,
    pub type_oid: u32,
    pub type_modifier: i32,
    pub not_null: bool,
    /// The transaction that has last changed its entry in the catalog.
    pub altered_by: u32,
    pub default_oid: Option<u32>,
    /// Whether rows that are older than the column get a value from the catalog.
    pub fills_old_rows: bool,
    /// The labels of its enum, oldest first.
    pub labels: Vec<String>,
    pub generation: Option<Generation>,
    /// Whether records have it.
    pub is_captured: bool,
    may_select: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum Generation {
    Stored,
    Virtual,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Part {
    pub oid: u32,
    pub sql_name: String,
    /// `pg_class.relfilenode`.
    pub file: u32,
    /// The transaction that has last changed its entry in the catalog.
    pub altered_by: u32,
    /// The transaction that has made it a partition of the table.
    pub attached_by: Option<u32>,
    pub may_select: bool,
    is_logged: bool,
    /// `pg_class.relreplident`.
    identity: char,
    has_primary_key: bool,
    identity_index: Option<Index>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Index {
    pub columns: Vec<String>,
    /// For each column, the SQL of its name with the index's equality operator, and of its type.
    pub comparisons: Vec<(String, String)>,
    is_deferrable: bool,
}

impl Column {
    /// Returns a number that changes with each `ALTER COLUMN … TYPE`, which also creates the default again.
    ///
    /// The default is the better sign, because `VACUUM FULL` can change the entry of a column that was added with one.
    pub fn version(&self) -> u32 {
        self.default_oid.unwrap_or(self.altered_by)
    }
}

impl Part {
    pub fn has_full_identity(&self) -> bool {
        self.identity == 'f'
    }

    /// Returns the statement that makes the key the replica identity.
    pub fn key_identity_statement(&self) -> String {
        let identity = if self.has_primary_key { "DEFAULT" } else { "USING INDEX <a unique index>" };
        format!("ALTER TABLE {} REPLICA IDENTITY {identity}", self.sql_name)
    }
}

impl Table {
    /// Describes those of the relations that exist, in any order.
    pub fn describe(client: &mut Client, oids: &[u32]) -> Result<Vec<Table>> {
        if oids.is_empty() {
            return Ok(Vec::new());
        }
        let parse = |row: &Row| {
            let text: &str = row.try_get(0).reason(DOING)?;
            let number = |at| row.try_get::<_, i64>(at).reason(DOING);
            let table = serde_json::from_str(text)
                .map_err(|error| Failure::transient(format!("cannot {DOING}: {error}")))?;
            Ok(Table {
                signature: xxh3_64(text.as_bytes()),
                horizon: number(1)? as u32,
                position: number(2)? as u64,
                unflushed_end: number(3)? as u64,
                last_column: number(4)? as u32,
                folded_columns: row.try_get(5).reason(DOING)?,
                ..table
            })
        };
        client.query(DESCRIPTION, &[&oids]).reason(DOING)?.iter().map(parse).collect()
    }

    /// Returns the signatures that the tables have in the connection's snapshot.
    pub fn signatures(connection: &mut Connection, oids: &[u32]) -> Result<Vec<u64>> {
        let rows = connection.query(&DESCRIPTION.replace("$1", &format!("ARRAY{oids:?}::oid[]")), DOING)?;
        Ok(rows.iter().filter_map(|row| Some(xxh3_64(row.first()?.as_ref()?.as_bytes()))).collect())
    }

    /// Decides which columns and rows the records have.
    pub fn narrow(&mut self, config: &Config, publication: Option<&Publication>) {
        publication.into_iter().for_each(|publication| publication.narrow(self));
        if config.publication.is_none() {
            self.capture_generated_identity();
        }
        for column in &mut self.columns {
            config
                .selection
                .omitted
                .track_id((self.oid, column.id), [&self.schema, &self.name, &column.name]);
            column.is_captured &= !config.selection.omits(&self.schema, &self.name, &column.name);
        }
    }

    pub fn stream(&self) -> StreamName {
        names::stream(&self.schema, &self.name)
    }

    /// Returns its stream, and those of the tables that it references.
    pub fn with_parents(&self) -> (StreamName, Vec<StreamName>) {
        (self.stream(), self.foreign_keys.iter().map(|key| key.parent.clone()).collect())
    }

    pub fn is_partitioned(&self) -> bool {
        self.kind == 'p'
    }

    /// Returns what follows `FROM` in a query. Tables that inherit from this one are separate tables in the log.
    pub fn row_source(&self) -> String {
        format!("{}{}", if self.is_partitioned() { "" } else { "ONLY " }, self.sql_name)
    }

    /// Returns the primary key, or else the index of the replica identity.
    ///
    /// A deferrable key does not count: two rows can share its value within a transaction.
    pub fn key(&self) -> Option<&Index> {
        let primary_key = self.primary_key.as_ref().filter(|key| !key.is_deferrable);
        primary_key.or_else(|| self.parts.first()?.identity_index.as_ref())
    }

    pub fn key_columns(&self) -> &[String] {
        self.key().map_or(&[], |key| &key.columns)
    }

    /// Returns the columns that records have.
    pub fn captured_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.is_captured)
    }

    /// Returns the generated columns that records lack although `omit_columns` does not list them.
    pub fn missing_columns(&self, config: &Config) -> Vec<&str> {
        let lacking = self.columns.iter().filter(|column| column.generation.is_some() && !column.is_captured);
        let names = lacking.map(|column| &*column.name);
        names.filter(|name| !config.selection.omits(&self.schema, &self.name, name)).collect()
    }

    pub fn comparison(&self, id: u32) -> Option<Comparison> {
        let is_enum = !self.column(id)?.labels.is_empty();
        let is_folded = self.folded_columns.contains(&id.into());
        is_enum.then_some(Comparison::ByLabel).or(is_folded.then_some(Comparison::Folded))
    }

    pub fn column(&self, id: u32) -> Option<&Column> {
        self.columns.get(self.columns.binary_search_by_key(&id, |column| column.id).ok()?)
    }

    /// Returns the table or a partition for which the log has only a part of each old row.
    pub fn part_without_old_rows(&self) -> Option<&Part> {
        self.parts.iter().find(|part| !part.has_full_identity())
    }

    /// Returns whether the replica identity of `part` includes a column.
    pub fn is_in_identity(&self, part: &Part, column: &Column) -> bool {
        let index = match part.identity {
            'f' => return true,
            'd' => &self.primary_key,
            _ => &part.identity_index,
        };
        index.as_ref().is_some_and(|index| index.columns.contains(&column.name))
    }

    /// Adds the stored generated columns of the replica identity to the records.
    fn capture_generated_identity(&mut self) {
        let Some(root) = self.parts.first().filter(|_| self.can_publish_generated) else { return };
        for index in 0..self.columns.len() {
            let column = &self.columns[index];
            if column.generation == Some(Generation::Stored) {
                self.columns[index].is_captured = self.is_in_identity(root, column);
            }
        }
    }

    /// Returns the table, or its partitions that hold rows.
    pub fn leaves(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().skip(self.is_partitioned().into())
    }

    /// Names one of [`Table::leaves`] in a message.
    pub fn describe_leaf(&self, leaf: &Part) -> String {
        if self.is_partitioned() {
            format!("the partition {} of {}", leaf.sql_name, self.sql_name)
        } else {
            format!("the table {}", self.sql_name)
        }
    }

    /// Returns why this relation cannot be published at all.
    pub fn unsuitability(&self) -> Option<String> {
        let kind = match self.kind {
            _ if self.is_system_table => "a system relation",
            'r' | 'p' => return None,
            'v' => "a view",
            'm' => "a materialized view",
            'f' => "a foreign table",
            _ => "not a table",
        };
        Some(format!(
            "{} is {kind}, so the log does not have its changes: capture ordinary tables instead",
            self.sql_name
        ))
    }

    /// Returns why the log would not identify each changed row.
    pub fn identity_problems(&self) -> Vec<String> {
        let name = &self.sql_name;
        let unlogged = self.parts.iter().filter(|part| !part.is_logged);
        let mut problems: Vec<String> = unlogged
            .map(|Part { sql_name, .. }| {
                format!("{sql_name} is not written to the log: ALTER TABLE {sql_name} SET LOGGED")
            })
            .collect();
        let key = self.key_columns();
        if key.is_empty() {
            problems.push(match self.primary_key {
                Some(_) => format!(
                    "the primary key of {name} is deferrable, so it cannot identify rows in the log: create it again \
                     without DEFERRABLE, or ALTER TABLE {name} REPLICA IDENTITY USING INDEX <another unique index>"
                ),
                None => format!("{name} has no primary key: ALTER TABLE {name} ADD PRIMARY KEY (<columns>)"),
            });
            return problems;
        }
        for column in key.iter().filter(|name| !self.captured_columns().any(|column| column.name == **name)) {
            problems.push(format!(
                "the key column {column:?} of {name} is generated, in \"omit_columns\" or not in the publication's \
                 column list, so records would not have it"
            ));
        }
        let is_primary = self.primary_key.as_ref().is_some_and(|key| !key.is_deferrable);
        for part in self.parts.iter().filter(|part| part.is_logged) {
            let has_key = match (part.identity, &part.identity_index) {
                ('f', _) => true,
                ('d', _) => is_primary && part.has_primary_key,
                (_, index) => {
                    index.as_ref().is_some_and(|index| key.iter().all(|name| index.columns.contains(name)))
                }
            };
            if !has_key {
                let name = &part.sql_name;
                let remedy = if is_primary && part.has_primary_key { "DEFAULT" } else { "FULL" };
                problems.push(format!(
                    "the replica identity of {name} does not include its key: ALTER TABLE {name} REPLICA IDENTITY {remedy}"
                ));
            }
        }
        problems
    }

    /// Returns a table or partition that PostgreSQL cannot update while it is published.
    pub fn part_without_identity(&self) -> Option<&Part> {
        self.leaves().find(|part| match part.identity {
            'f' => false,
            'd' => !part.has_primary_key,
            _ => part.identity_index.is_none(),
        })
    }

    /// Returns the grants that `role`, which is quoted, lacks for reading all rows.
    pub fn missing_grants(&self, role: &str) -> Vec<String> {
        let name = &self.sql_name;
        let schema = escape_identifier(&self.schema);
        let mut problems = Vec::new();
        if !self.may_use_schema {
            problems.push(format!(
                "the user cannot use the schema {schema}: GRANT USAGE ON SCHEMA {schema} TO {role}"
            ));
        }
        if self.captured_columns().any(|column| !column.may_select) {
            problems.push(format!("the user cannot read {name}: GRANT SELECT ON {name} TO {role}"));
        }
        if self.hides_rows {
            problems.push(format!(
                "row-level security hides rows of {name} from the user: ALTER ROLE {role} BYPASSRLS"
            ));
        }
        problems
    }
}
