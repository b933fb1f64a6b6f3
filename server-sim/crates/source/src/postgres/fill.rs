//! Reads the value that a new column has in the rows that are older than it.

use super::{
    column_type::ColumnType,
    lookup::Lookup,
    shape::LeafShape,
    table::{Column, Table},
    value,
};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};

/// Each partition has its own value and column numbers. It outlasts `DROP DEFAULT`, but not a rewrite.
const SHARED_VALUE: &str = "
    SELECT array_to_string(leaf.attmissingval, '') FROM pg_attribute root JOIN pg_attribute leaf USING (attname, atttypid)
    WHERE root.attrelid = $1 AND root.attnum = $2::int8 AND atttypid = $3 AND leaf.attrelid = ANY ($4) AND leaf.atthasmissing
    GROUP BY 1 HAVING count(*) = cardinality($4)";

/// Returns the value as JSON, if all `leaves` have the same one and copies can hold it.
pub fn of(
    table: &Table,
    column: &Column,
    leaves: &[LeafShape],
    lookup: &mut Lookup<'_>,
) -> Result<Option<Vec<u8>>> {
    let doing = format!("read the default of the column {:?} of {}", column.name, table.sql_name);
    let id = i64::from(column.id);
    let leaves = Vec::from_iter(leaves.iter().map(|leaf| leaf.oid));
    let row = lookup.client()?.query_opt(SHARED_VALUE, &[&table.oid, &id, &column.type_oid, &leaves]);
    let Some(row) = row.reason(&doing)? else { return Ok(None) };
    let text = row.try_get::<_, &str>(0).reason(&doing)?.as_bytes();
    let kind = lookup.sql_type(column.type_oid, column.type_modifier)?.kind;
    let mut json = Vec::new();
    // Sources and copies report such values when they meet them in a record.
    if value::is_inexact(&kind, text, false) || (kind != ColumnType::Text && text.ends_with(b"infinity")) {
        return Ok(None);
    }
    Ok(value::write(&mut json, &kind, text).map(|()| json))
}
