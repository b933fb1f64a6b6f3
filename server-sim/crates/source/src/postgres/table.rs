//! Describes a table, and finds the reasons why it cannot be captured.

use super::{column_type::ColumnType, names::TableName};
use crate::catalog::StreamName;
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use postgres::{Client, types::ToSql};
use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;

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
    /// The row filter of the publication.
    #[serde(skip)]
    pub filter: Option<String>,
    /// Since version 18, PostgreSQL can publish stored generated columns, and demands that for a replica identity.
    pub can_publish_generated: bool,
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
    pub name: String,
    type_oid: u32,
    type_modifier: i32,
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
    pub fn find(client: &mut Client, name: &TableName) -> Result<Option<Table>> {
        let (schemas, tables) = (name.schema.spellings(), name.table.spellings());
        Table::look_up(client, &schemas, &tables, &name.to_string())
    }

    /// Looks up a table by its names in the catalog.
    pub fn find_exact(client: &mut Client, schema: &str, name: &str) -> Result<Option<Table>> {
        Table::look_up(client, &[schema], &[name], &format!("{schema}.{name}"))
    }

    fn look_up<T: ToSql + Sync>(
        client: &mut Client,
        schemas: &[T],
        tables: &[T],
        shown: &str,
    ) -> Result<Option<Table>> {
        let doing = format!("look up the table {shown}");
        let Some(row) = client.query_opt(include_str!("table.sql"), &[&schemas, &tables]).reason(&doing)?
        else {
            return Ok(None);
        };
        let table = serde_json::from_str(row.try_get(0).reason(&doing)?);
        table.map(Some).map_err(|error| Failure::transient(format!("cannot {doing}: {error}")))
    }

    pub fn stream(&self) -> StreamName {
        StreamName {
            namespace: Some(self.schema.clone()).filter(|schema| schema != "public"),
            name: self.name.clone(),
        }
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
    pub fn typed_columns(&self, client: &mut Client) -> Result<Vec<(String, ColumnType)>> {
        let typed = |column: &Column| {
            Ok((column.name.clone(), ColumnType::of(client, column.type_oid)?.modified(column.type_modifier)))
        };
        self.logged_columns().map(typed).collect()
    }

    fn logged_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| column.is_captured)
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
    pub fn capture_generated_identity(&mut self) {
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
        for column in key.iter().filter(|name| !self.logged_columns().any(|column| column.name == **name)) {
            problems.push(format!(
                "the key column {column:?} of {name} is generated or not in the publication's column list, so the log \
                 does not have it"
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
                let (name, remedy) =
                    (&part.sql_name, if is_primary && part.has_primary_key { "DEFAULT" } else { "FULL" });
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
        let (name, schema) = (&self.sql_name, escape_identifier(&self.schema));
        let mut problems = Vec::new();
        if !self.may_use_schema {
            problems.push(format!(
                "the user cannot use the schema {schema}: GRANT USAGE ON SCHEMA {schema} TO {role}"
            ));
        }
        if self.logged_columns().any(|column| !column.may_select) {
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
