//! Reads the definition of a SQLite table.

use super::{error::ErrorContext as _, layout::MAX_NAME};
use crate::{name::with_checksum, plan::Constraints, policy::CREATED};
use hstream_airbyte::failure::Result;
use rusqlite::{Connection, OptionalExtension as _};

/// A column of a table.
#[derive(Debug, Clone, Default)]
pub struct Column {
    pub name: String,
    /// The declared type.
    pub declared: String,
    pub is_not_null: bool,
    pub is_generated: bool,
    /// Whether it is the row id, which SQLite assigns if the value is missing.
    pub is_row_id: bool,
}

/// A table or a view. It has no columns if it does not exist.
#[derive(Debug, Default)]
pub struct Relation {
    /// What the relation is, unless it is an ordinary table.
    pub other_kind: Option<&'static str>,
    /// The random text in the definition of a table that this program has created under `--type`.
    pub mark: Option<String>,
    pub columns: Vec<Column>,
    pub constraints: Constraints,
}

impl Relation {
    pub fn read(connection: &Connection, table: &str) -> Result<Relation> {
        Relation::query(connection, table).reason(&format!("look at the table {table:?}"))
    }

    /// Returns the name of the column that has a field.
    pub fn column_of(&self, field: &str) -> Option<String> {
        let find = |name: &str| self.columns.iter().find(|column| column.name.eq_ignore_ascii_case(name));
        find(&with_checksum(field, MAX_NAME)).or_else(|| find(field)).map(|column| column.name.clone())
    }

    fn query(connection: &Connection, table: &str) -> rusqlite::Result<Relation> {
        let sql =
            "SELECT sql FROM sqlite_schema WHERE type IN ('table', 'view') AND name = ?1 COLLATE NOCASE";
        let Some(definition) =
            connection.query_row(sql, [table], |row| row.get::<_, String>(0)).optional()?
        else {
            return Ok(Relation::default());
        };
        let kinds = [("CREATE VIEW", "a view"), ("CREATE VIRTUAL", "a virtual table")];
        let other_kind = kinds.iter().find(|(start, _)| definition.starts_with(start)).map(|(_, kind)| *kind);
        let mark =
            definition.split_once(&format!("/* {CREATED} ")).and_then(|(_, rest)| rest.split_once(" */"));
        let mut relation =
            Relation { other_kind, mark: mark.map(|(mark, _)| mark.to_owned()), ..Relation::default() };
        let constraints = &mut relation.constraints;

        // The row id is a primary key without an index.
        let mut columns = connection.prepare(
            "SELECT name, type, \"notnull\", hidden > 0, pk > 0, dflt_value IS NOT NULL,
                 pk > 0 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk')
             FROM pragma_table_xinfo(?1)",
        )?;
        let mut rows = columns.query([table])?;
        while let Some(row) = rows.next()? {
            let column = Column {
                name: row.get(0)?,
                declared: row.get(1)?,
                is_not_null: row.get(2)?,
                is_generated: row.get(3)?,
                is_row_id: row.get(6)?,
            };
            if row.get(4)? {
                constraints.primary.push(column.name.clone());
            }
            if row.get(5)? || column.is_row_id || column.is_generated {
                constraints.with_default.push(column.name.clone());
            } else if column.is_not_null {
                constraints.required.push(column.name.clone());
            }
            relation.columns.push(column);
        }
        constraints.unique.extend(Some(constraints.primary.clone()).filter(|key| !key.is_empty()));

        let mut indexes =
            connection.prepare("SELECT name FROM pragma_index_list(?1) WHERE \"unique\" AND NOT partial")?;
        let mut indexed = connection.prepare("SELECT name FROM pragma_index_info(?1)")?;
        for index in indexes.query_map([table], |row| row.get::<_, String>(0))? {
            // An expression has no name.
            let names = indexed.query_map([index?], |row| row.get::<_, Option<String>>(0))?;
            constraints.unique.extend(names.collect::<rusqlite::Result<Option<Vec<String>>>>()?);
        }
        Ok(relation)
    }
}
