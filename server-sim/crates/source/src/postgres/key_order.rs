//! Reads a table in the order of its key, from a bookmark on. Only the database compares keys.

use super::{context::Context, table::Table};
use crate::parts::{Bookmark, Parts};
use postgres_protocol::escape::{escape_identifier, escape_literal};

/// Their text identifies a value, and the `>=` of `pg_catalog` agrees with `ORDER BY`.
const ORDERED_TYPES: &[&str] = &[
    "boolean",
    "smallint",
    "integer",
    "bigint",
    "numeric",
    "text",
    "character varying",
    "bpchar",
    "bytea",
    "uuid",
    "date",
    "time without time zone",
    "timestamp without time zone",
    "timestamp with time zone",
];

fn key_types(table: &Table) -> impl Iterator<Item = &str> {
    table.key().into_iter().flat_map(|key| &key.comparisons).map(|(_, kind)| &**kind)
}

/// Returns the parts that the settings ask for, or the reason why the table cannot have them.
pub fn parts(table: &Table, context: &Context<'_>) -> Result<Option<Parts>, String> {
    let Some(rows) = context.config.policy.part_rows else { return Ok(None) };
    if !context.has_second_connection {
        return Err("no second WAL sender is free; raise max_wal_senders".to_owned());
    }
    if table.has_ambiguous_encoding {
        return Err("the database's encoding has several codes for some characters".to_owned());
    }
    if let Some(kind) = key_types(table).find(|kind| !ORDERED_TYPES.contains(kind)) {
        return Err(format!("its key has the type {kind}"));
    }
    let columns = Vec::from_iter(table.captured_columns().map(|column| column.id));
    let description = format!("{} {columns:?} {:?}", table.signature, table.filter);
    Ok(Some(Parts::new(rows, &description, &context.emitter)))
}

pub fn can_continue(table: &Table, bookmark: &Bookmark, context: &Context<'_>) -> bool {
    matches!(parts(table, context), Ok(Some(parts)) if parts.can_continue(bookmark))
}

/// Returns the SQL that follows a `WHERE` condition.
pub fn clauses(table: &Table, bookmark: Option<&Bookmark>) -> String {
    let key = Vec::from_iter(table.key_columns().iter().map(|name| escape_identifier(name))).join(", ");
    let Some(bookmark) = bookmark else { return format!(" ORDER BY {key}") };
    let values = bookmark.key.iter().zip(key_types(table));
    let values = Vec::from_iter(values.map(|(value, kind)| format!("{}::{kind}", escape_literal(value))));
    format!(" AND ({key}) >= ({}) ORDER BY {key}", values.join(", "))
}
