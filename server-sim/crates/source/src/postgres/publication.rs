//! Reads a publication, and maintains the source's own one.

use super::table::{Generation, Table};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use postgres::Client;
use postgres_protocol::escape::escape_identifier;
use serde::Deserialize;

/// Column lists and row filters exist since PostgreSQL 15, and generated columns since 18, so the query reads them from
/// JSON.
const DESCRIPTION: &str = "
    SELECT json_build_object(
        'oid', p.oid::int8, 'sql_name', quote_ident(p.pubname), 'is_via_root', p.pubviaroot,
        'has_all_operations', p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate,
        'is_owned', pg_has_role(p.pubowner, 'USAGE'),
        'has_generated', (to_json(p) ->> 'pubgencols' = 's') IS TRUE,
        'published', ARRAY(SELECT to_json(t) FROM pg_publication_tables t WHERE t.pubname = p.pubname),
        'entries', ARRAY(SELECT json_build_object('oid', oid::int8, 'table', prrelid::int8, 'sql_name', prrelid::regclass,
                                                  'has_column_list', to_json(r) ->> 'prattrs' IS NOT NULL)
                         FROM pg_publication_rel r WHERE prpubid = p.oid))::text
    FROM pg_publication p WHERE p.pubname = $1::text::name";

pub const GENERATED_OPTION: &str = "publish_generated_columns = stored";

#[derive(Debug, Deserialize)]
pub struct Publication {
    pub oid: u32,
    pub sql_name: String,
    pub is_owned: bool,
    /// Whether it publishes stored generated columns.
    pub has_generated: bool,
    is_via_root: bool,
    has_all_operations: bool,
    /// All tables whose changes it sends, also those that it includes by schema.
    published: Vec<Published>,
    /// The tables that it lists.
    entries: Vec<Entry>,
}

#[derive(Debug, Deserialize)]
struct Published {
    schemaname: String,
    tablename: String,
    attnames: Option<Vec<String>>,
    rowfilter: Option<String>,
}

impl Published {
    fn is(&self, table: &Table) -> bool {
        self.schemaname == table.schema && self.tablename == table.name
    }
}

#[derive(Debug, Deserialize)]
struct Entry {
    oid: u32,
    table: u32,
    has_column_list: bool,
    sql_name: String,
}

impl Publication {
    pub fn find(client: &mut Client, name: &str) -> Result<Option<Publication>> {
        let doing = format!("look up the publication {name:?}");
        let Some(row) = client.query_opt(DESCRIPTION, &[&name]).reason(&doing)? else { return Ok(None) };
        let publication = serde_json::from_str(row.try_get(0).reason(&doing)?);
        publication.map(Some).map_err(|error| Failure::transient(format!("cannot {doing}: {error}")))
    }

    fn published(&self, table: &Table) -> Option<&Published> {
        self.published.iter().find(|found| found.is(table))
    }

    /// Looks up the listed tables that are not in `known`, such as one that was renamed.
    pub fn other_tables(&self, client: &mut Client, known: &[Table]) -> Result<Vec<Table>> {
        let others = self
            .entries
            .iter()
            .map(|entry| entry.table)
            .filter(|oid| known.iter().all(|table| table.oid != *oid));
        Table::describe(client, &others.collect::<Vec<_>>())
    }

    pub fn includes(&self, table: &Table) -> bool {
        self.published(table).is_some()
    }

    /// Returns the id of the table's entry. It changes if the table is added again, or gets another filter or column
    /// list.
    pub fn entry(&self, table: &Table) -> Option<u32> {
        self.entries.iter().find(|entry| entry.table == table.oid).map(|entry| entry.oid)
    }

    pub fn column_list(&self, table: &Table) -> Option<&[String]> {
        self.entries.iter().find(|entry| entry.table == table.oid && entry.has_column_list)?;
        self.published(table)?.attnames.as_deref()
    }

    /// Applies the column list and the row filter, so that the snapshot matches the log.
    pub fn narrow(&self, table: &mut Table) {
        let Some(published) = self.published(table) else { return };
        let listed = self.column_list(table);
        for column in &mut table.columns {
            column.is_captured = match (listed, column.generation) {
                (Some(names), _) => names.contains(&column.name),
                (None, generation) => {
                    generation.is_none_or(|kind| kind == Generation::Stored && self.has_generated)
                }
            };
        }
        table.filter.clone_from(&published.rowfilter);
    }

    /// Returns the statements that make it list exactly `tables`, each with the id of its table.
    pub fn adjustments(&self, tables: &[&Table]) -> Vec<(u32, String)> {
        let name = &self.sql_name;
        let removed = self.entries.iter().filter(|entry| tables.iter().all(|table| table.oid != entry.table));
        let added = tables.iter().filter(|table| self.entry(table).is_none());
        removed
            .map(|entry| {
                (entry.table, format!("ALTER PUBLICATION {name} DROP TABLE ONLY {}", entry.sql_name))
            })
            .chain(added.map(|table| (table.oid, self.addition(table))))
            .collect()
    }

    pub fn addition(&self, table: &Table) -> String {
        addition(&self.sql_name, table)
    }

    /// Returns the options that would hide changes of the tables.
    pub fn option_problems(&self, tables: &[Table]) -> Vec<String> {
        let name = &self.sql_name;
        let mut problems = Vec::new();
        if !self.has_all_operations {
            problems.push(format!(
                "the publication {name} leaves out some kinds of change: ALTER PUBLICATION {name} SET (publish = \
                 'insert, update, delete, truncate')"
            ));
        }
        if !self.is_via_root && tables.iter().any(Table::is_partitioned) {
            problems.push(format!(
                "the publication {name} sends changes under the names of partitions: ALTER PUBLICATION {name} SET \
                 (publish_via_partition_root = true)"
            ));
        }
        problems
    }
}

/// Returns the statement that creates a suitable publication. `ONLY` keeps out inheriting tables, which may have no
/// key.
pub fn creation(name: &str, tables: &[&Table]) -> String {
    let names: Vec<String> = tables.iter().map(|table| table.row_source()).collect();
    let list = if names.is_empty() { String::new() } else { format!(" FOR TABLE {}", names.join(", ")) };
    format!("CREATE PUBLICATION {}{list} {}", escape_identifier(name), options(tables))
}

fn options(tables: &[&Table]) -> String {
    let has_generated = tables.iter().any(|table| table.can_publish_generated);
    let generated = if has_generated { format!(", {GENERATED_OPTION}") } else { String::new() };
    format!("WITH (publish_via_partition_root = true{generated})")
}

/// Creates the source's own publication. Each table has its own transaction, so that none stays locked during the wait
/// for another.
pub fn create(client: &mut Client, name: &str, tables: &[&Table]) -> Result<()> {
    let sql_name = escape_identifier(name);
    let doing = format!("set up the publication {name}");
    let sql = format!(
        "CREATE PUBLICATION {sql_name} {};
         COMMENT ON PUBLICATION {sql_name} IS 'Created by hstream-source, and dropped with its connector'",
        options(tables)
    );
    client.batch_execute(&sql).reason(&doing)?;
    let added =
        tables.iter().try_for_each(|table| client.batch_execute(&addition(&sql_name, table)).reason(&doing));
    // If the removal fails too, the next run adds the other tables.
    added.inspect_err(|_| drop(remove(client, name)))
}

fn addition(sql_name: &str, table: &Table) -> String {
    format!("ALTER PUBLICATION {sql_name} ADD TABLE {}", table.row_source())
}

pub fn remove(client: &mut Client, name: &str) -> Result<()> {
    let sql = format!("DROP PUBLICATION IF EXISTS {}", escape_identifier(name));
    client.batch_execute(&sql).reason(&format!("drop the publication {name}"))
}
