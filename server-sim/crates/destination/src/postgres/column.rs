//! The columns of a PostgreSQL table: their types, and whether this program may widen them.
//!
//! A comment marks the columns that this program has added. It names the type, so a column belongs to the
//! user once the user changes its type or its comment.

use super::connection::Connection;
use crate::{catalog::RECORD_ID, name::quoted, schema::ColumnKind};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Error, Row};
use std::collections::HashMap;

/// The comment of an added column, up to its type.
const COMMENT: &str = "Added by hstream-destination as ";

/// The type of an instant.
pub const TIMESTAMP: &str = "timestamp with time zone";

/// The creator of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Creator {
    User,
    Destination,
    /// Probably a release of this program that wrote no comments. It widened only `bigint`.
    EarlierRelease,
}

/// Describes each column, with domains resolved to their base types. Earlier releases added the record id with the
/// collation "C", and the first columns in the order of their names.
const COLUMNS: &str = "WITH RECURSIVE resolved (number, type, modifier, is_array, is_not_null) AS (
        SELECT attnum, atttypid, atttypmod, false, attnotnull FROM pg_attribute WHERE attrelid = $1::oid AND attnum > 0 AND NOT attisdropped
        UNION ALL
        SELECT number, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, CASE typtype WHEN 'd' THEN typtypmod ELSE modifier END,
            is_array OR typtype <> 'd', is_not_null OR (typnotnull AND NOT is_array)
        FROM resolved JOIN pg_type t ON t.oid = type WHERE typtype = 'd' OR (typcategory = 'A' AND typlen = -1 AND NOT is_array))
    SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), coalesce(col_description(a.attrelid, a.attnum), ''),
        EXISTS (SELECT 1 FROM pg_attribute id JOIN pg_collation c ON c.oid = id.attcollation
                WHERE id.attrelid = a.attrelid AND id.attname::text = $2 AND c.collname = 'C'
                    AND strpos(coalesce(col_description(id.attrelid, id.attnum), ''), $3) <> 1
                    AND (a.attnum > id.attnum OR a.attname < id.attname)),
        format_type(base.oid, CASE WHEN base.typcategory IN ('S', 'V') THEN -1 ELSE modifier END),
        base.typnamespace = 'pg_catalog'::regnamespace, is_array, is_not_null, a.attidentity::text,
        coalesce(to_jsonb(a) ->> 'attgenerated', '') <> '',
        coalesce(pg_get_expr(d.adbin, d.adrelid), pg_get_expr(declared.typdefaultbin, 0)),
        EXISTS (SELECT FROM pg_constraint WHERE conrelid = a.attrelid AND contype = 'n' AND conkey[1] = a.attnum AND NOT convalidated)
    FROM resolved JOIN pg_type base ON base.oid = type JOIN pg_attribute a ON a.attrelid = $1::oid AND a.attnum = number
        JOIN pg_type declared ON declared.oid = a.atttypid LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
    WHERE base.typtype <> 'd' AND (is_array OR base.typcategory <> 'A' OR base.typlen <> -1)";

/// The value of a column whose field is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnDefault {
    Null,
    Expression(String),
    /// The next number of a sequence. An existing row keeps its number.
    Sequence,
    /// PostgreSQL computes the value, and accepts no other.
    Generated,
}

/// A column of a table.
#[derive(Debug, Clone)]
pub struct Column {
    /// The type, as `format_type` returns it.
    pub sql_type: String,
    /// The type of the value or of the array's elements, without domains and limits of length. A cast to a limited
    /// type would truncate, where the assignment to the column fails.
    pub base_type: String,
    /// Whether the base type is one of PostgreSQL's own.
    pub is_built_in: bool,
    pub is_array: bool,
    pub is_not_null: bool,
    /// Whether that constraint is `NOT VALID`, so that older rows can have NULL.
    pub is_unvalidated: bool,
    /// False for `GENERATED ALWAYS AS IDENTITY`.
    pub is_updatable: bool,
    pub default: ColumnDefault,
    creator: Creator,
}

impl Column {
    /// Reads the columns of the table with this `oid`.
    pub fn all_of(connection: &mut Connection, oid: &str, doing: &str) -> Result<HashMap<String, Column>> {
        let rows = connection.rows(COLUMNS, &[oid, RECORD_ID, COMMENT], doing)?;
        rows.iter().map(|row| Column::of(row).reason(doing)).collect()
    }

    fn of(row: &Row) -> std::result::Result<(String, Column), Error> {
        let sql_type: String = row.try_get(1)?;
        let comment: &str = row.try_get(2)?;
        let is_earlier: bool = row.try_get(3)?;
        let creator = match comment.strip_prefix(COMMENT) {
            Some(added) if added == sql_type => Creator::Destination,
            None if is_earlier => Creator::EarlierRelease,
            _ => Creator::User,
        };
        let identity: &str = row.try_get(8)?;
        let is_generated: bool = row.try_get(9)?;
        let default = match row.try_get::<_, Option<String>>(10)? {
            _ if is_generated => ColumnDefault::Generated,
            _ if !identity.is_empty() => ColumnDefault::Sequence,
            Some(expression) if expression.contains("nextval(") => ColumnDefault::Sequence,
            Some(expression) => ColumnDefault::Expression(expression),
            None => ColumnDefault::Null,
        };
        let column = Column {
            sql_type,
            base_type: row.try_get(4)?,
            is_built_in: row.try_get(5)?,
            is_array: row.try_get(6)?,
            is_not_null: row.try_get(7)?,
            is_unvalidated: row.try_get(11)?,
            is_updatable: identity != "a",
            default,
            creator,
        };
        Ok((row.try_get(0)?, column))
    }

    /// Describes a new column for a field of this kind.
    pub fn new(kind: ColumnKind) -> Column {
        Column {
            sql_type: sql_type(kind),
            base_type: sql_type(kind),
            is_built_in: true,
            is_array: false,
            is_not_null: false,
            is_unvalidated: false,
            is_updatable: true,
            default: ColumnDefault::Null,
            creator: Creator::Destination,
        }
    }

    /// Returns an expression that converts `value` for this column.
    pub fn cast(&self, value: &str) -> String {
        format!("{value}::{}{}", self.base_type, if self.is_array { "[]" } else { "" })
    }

    /// Whether the user has created the column.
    pub fn is_of_user(&self) -> bool {
        self.creator == Creator::User
    }

    /// Returns the statement that marks the column as added by this program. It is empty for any other column.
    pub fn comment(&self, table: &str, name: &str) -> String {
        match self.creator {
            Creator::Destination => {
                format!("COMMENT ON COLUMN {table}.{} IS '{COMMENT}{}';", quoted(name), self.sql_type)
            }
            Creator::User | Creator::EarlierRelease => String::new(),
        }
    }

    /// Whether the column may become `numeric`, which holds any number and supports the same operations.
    pub fn may_become_numeric(&self) -> bool {
        match &*self.sql_type {
            "bigint" => self.creator != Creator::User,
            other => other.starts_with("numeric(") && self.creator == Creator::Destination,
        }
    }

    /// Whether this destination chose the type.
    pub fn is_added(&self) -> bool {
        self.creator == Creator::Destination
    }

    /// Whether the column may become a [`TIMESTAMP`].
    pub fn may_become_timestamp(&self) -> bool {
        self.sql_type == "date" && self.creator == Creator::Destination
    }

    /// Whether the column may become `text`. The stored values of a key must then equal the text in later records,
    /// which fails for a type with several spellings of a value.
    pub fn may_become_text(&self, is_key: bool) -> bool {
        let is_widenable = match &*self.sql_type {
            "text" | "jsonb" | "bytea" => false,
            "bigint" | "boolean" | "date" => true,
            _ => !is_key,
        };
        is_widenable && self.creator == Creator::Destination
    }

    /// Whether this destination chose the type, and would choose another for a field of this kind.
    pub fn differs_from(&self, kind: ColumnKind) -> bool {
        let is_widened =
            self.sql_type == "numeric" && matches!(kind, ColumnKind::Integer | ColumnKind::Decimal(..));
        self.is_added() && !is_widened && self.sql_type != sql_type(kind)
    }

    /// Changes the type to `numeric`, `text` or [`TIMESTAMP`], within the caller's transaction.
    pub fn widen(&mut self, connection: &mut Connection, table: &str, name: &str, to: &str) -> Result<()> {
        let doing = format!("make the column {name:?} of the table {table} {to}, which a value needs");
        let column = quoted(name);
        // JSON has times in ISO 8601, as the records do, regardless of the server's settings.
        let conversion = match to {
            "text" => format!(
                "SET LOCAL intervalstyle = iso_8601; ALTER TABLE {table} ALTER COLUMN {column} TYPE text USING to_json({column}) #>> '{{}}'"
            ),
            TIMESTAMP => format!(
                "ALTER TABLE {table} ALTER COLUMN {column} TYPE {to} USING {column}::timestamp AT TIME ZONE 'UTC'"
            ),
            _ => format!("ALTER TABLE {table} ALTER COLUMN {column} TYPE {to}"),
        };
        to.clone_into(&mut self.sql_type);
        to.clone_into(&mut self.base_type);
        connection.execute_long(&format!("{conversion}; {}", self.comment(table, name)), &doing)
    }
}

fn sql_type(kind: ColumnKind) -> String {
    let name = match kind {
        ColumnKind::Decimal(precision, scale) => return format!("numeric({precision},{scale})"),
        ColumnKind::Text => "text",
        ColumnKind::Boolean => "boolean",
        ColumnKind::Integer => "bigint",
        ColumnKind::Number => "numeric",
        ColumnKind::Timestamp => TIMESTAMP,
        ColumnKind::LocalTimestamp => "timestamp without time zone",
        ColumnKind::Float => "double precision",
        ColumnKind::Date => "date",
        ColumnKind::Time => "time without time zone",
        ColumnKind::Interval => "interval",
        ColumnKind::Bytes => "bytea",
        ColumnKind::Json => "jsonb",
    };
    name.to_owned()
}
