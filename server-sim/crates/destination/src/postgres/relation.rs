//! Reads the definition of a table from the system catalog.

use super::{
    column::{Column, ColumnDefault},
    connection::Connection,
    location::Location,
};
use crate::{plan::Constraints, policy::CREATED};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Error, Row};
use std::collections::HashMap;

const RELATION: &str = "SELECT c.oid::text, (SELECT oid::text FROM pg_database WHERE datname = current_database()), relkind::text,
        pg_has_role(relowner, 'USAGE'), strpos(coalesce(obj_description(c.oid, 'pg_class'), ''), $3) = 1,
        has_any_column_privilege(c.oid, 'SELECT'),
        EXISTS (SELECT FROM pg_trigger WHERE tgrelid = ANY(family) AND NOT tgisinternal) OR relhasrules OR relrowsecurity,
        EXISTS (SELECT FROM pg_constraint WHERE confrelid = ANY(family)),
        relkind = 'r' AND relreplident IN ('d', 'n') AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND relreplident = 'd')
            AND EXISTS (SELECT FROM pg_publication_tables WHERE schemaname = nspname AND tablename = relname),
        ARRAY(SELECT coalesce(attname::text, '') FROM pg_partitioned_table, unnest(partattrs::int2[]) AS number
              LEFT JOIN pg_attribute ON attrelid = c.oid AND attnum = number WHERE partrelid = c.oid),
        row_security_active(c.oid) AND NOT EXISTS (SELECT FROM pg_policy, unnest(polroles) AS grantee
            WHERE polrelid = c.oid AND polcmd IN ('d', '*') AND polpermissive
                AND CASE WHEN grantee = 0::oid THEN true ELSE pg_has_role(grantee, 'USAGE') END),
        has_table_privilege(c.oid, 'SELECT') AND has_table_privilege(c.oid, 'UPDATE')
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace,
        LATERAL (WITH RECURSIVE tree (member) AS (SELECT c.oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = member)
                 SELECT array_agg(member) AS family FROM tree) AS partitions
    WHERE nspname = $1::name AND relname = $2::name";

/// The unique indexes that `ON CONFLICT` can use.
const KEYS: &str = "SELECT indisprimary, ARRAY(SELECT attname::text FROM pg_attribute
            WHERE attrelid = indrelid AND attnum = ANY((indkey::int2[])[0:indnkeyatts - 1]) ORDER BY attnum)
    FROM pg_index WHERE indrelid = $1::oid AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND indexprs IS NULL";

/// Changes with the table, its columns, its indexes, its triggers and its foreign keys.
const VERSION: &str = "SELECT concat(c.oid, '/', (SELECT string_agg(xmin::text, ',' ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid),
        '/', (SELECT string_agg(indexrelid::text, ',' ORDER BY indexrelid) FROM pg_index WHERE indrelid = c.oid),
        '/', (SELECT string_agg(concat(oid, tgenabled), ',' ORDER BY oid) FROM pg_trigger WHERE tgrelid = c.oid))
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1::name AND relname = $2::name";

/// An existing table, view or other relation.
#[derive(Debug, Default)]
pub struct Relation {
    pub oid: String,
    /// Identifies the table within the server.
    pub id: String,
    /// What the relation is, unless it is a table.
    pub other_kind: Option<&'static str>,
    pub is_owner: bool,
    /// Whether it has the comment of a table that this program has created.
    pub is_marked: bool,
    pub may_read: bool,
    /// Whether the user may read and update every column.
    pub may_update_all: bool,
    /// Whether it has triggers, rules or row security.
    pub has_hooks: bool,
    /// Whether a foreign key refers to it.
    pub is_referenced: bool,
    /// Whether it is published without a replica identity, so that PostgreSQL refuses upserts and deletions.
    pub lacks_replica_identity: bool,
    /// Whether row security applies to the user, and has no policy for deletions.
    pub ignores_deletions: bool,
    pub columns: HashMap<String, Column>,
    pub constraints: Constraints,
}

impl Relation {
    /// Returns `None` if there is no such relation.
    pub fn read(connection: &mut Connection, location: &Location) -> Result<Option<Relation>> {
        let doing = format!("look at the table {}", location.sql());
        let rows = connection.rows(RELATION, &[&location.schema, &location.name, CREATED], &doing)?;
        let Some(row) = rows.first() else { return Ok(None) };
        let mut relation = Relation::of(row).reason(&doing)?;
        relation.columns = Column::all_of(connection, &relation.oid, &doing)?;
        let constraints = &mut relation.constraints;
        for row in connection.rows(KEYS, &[&relation.oid], &doing)? {
            let names: Vec<String> = row.try_get(1).reason(&doing)?;
            if row.try_get(0).reason(&doing)? {
                constraints.primary.clone_from(&names);
            }
            constraints.unique.push(names);
        }
        for (name, column) in &relation.columns {
            match column.default {
                // A trigger may fill the column.
                ColumnDefault::Null if column.is_not_null && !relation.has_hooks => {
                    constraints.required.push(name.clone())
                }
                ColumnDefault::Null => {}
                _ => constraints.with_default.push(name.clone()),
            }
        }
        constraints.required.sort();
        Ok(Some(relation))
    }

    fn of(row: &Row) -> std::result::Result<Relation, Error> {
        let oid: String = row.try_get(0)?;
        let database: &str = row.try_get(1)?;
        let other_kind = match row.try_get(2)? {
            "r" | "p" => None,
            "v" => Some("a view"),
            "m" => Some("a materialized view"),
            "f" => Some("a foreign table"),
            _ => Some("an index, a sequence or a type"),
        };
        Ok(Relation {
            id: format!("{database}.{oid}"),
            oid,
            other_kind,
            is_owner: row.try_get(3)?,
            is_marked: row.try_get(4)?,
            may_read: row.try_get(5)?,
            may_update_all: row.try_get(11)?,
            has_hooks: row.try_get(6)?,
            is_referenced: row.try_get(7)?,
            lacks_replica_identity: row.try_get(8)?,
            ignores_deletions: row.try_get(10)?,
            columns: HashMap::new(),
            constraints: Constraints { partition: row.try_get(9)?, ..Constraints::default() },
        })
    }

    /// Returns the name of the constraint.
    pub fn primary_key_name(&self, connection: &mut Connection) -> Result<Option<String>> {
        let sql = "SELECT conname::text FROM pg_constraint WHERE conrelid = $1::oid AND contype = 'p'";
        connection.value(sql, &[&self.oid], "look for the primary key")
    }

    /// Returns a text that changes with the definition of a table, or `None` if there is no such table.
    pub fn version(connection: &mut Connection, location: &Location) -> Result<Option<String>> {
        connection.value(VERSION, &[&location.schema, &location.name], "look for changes of the table")
    }
}
