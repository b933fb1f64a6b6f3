//! The errors for rows that violate the primary key or `NOT NULL`.

use crate::catalog::names::identifier;
use crate::expressions::functions::{jsonb, strict::PRINTED};
use crate::logical::table::TablePlan;
use crate::values::Value;
use crate::values::declared::{DeclaredColumn, Scalar};
use hstream_query::engine::{Cause, ChangeError, SqlError};
use hstreamdb_proto::sql_error::Violation;

/// The detail of a row cuts each value here, as in PostgreSQL.
const MAX_VALUE_BYTES: usize = 64;
/// Maximum size of all values in a detail.
const MAX_LIST_BYTES: usize = 1024;

/// The caller has given or selected these values, and so may see them.
pub(super) fn shown_key(table: &TablePlan, row: &[Value<'_>]) -> String {
    let shown = |column: &usize| {
        format!("{} = {:.100}", table.columns[*column].declared.name, row[*column].to_text())
    };
    table.key.iter().map(shown).collect::<Vec<_>>().join(", ")
}

pub(super) fn duplicate_key(table: &TablePlan, row: &[Value<'_>]) -> ChangeError {
    let key = table.key.iter().map(|index| (&table.columns[*index].declared, &row[*index]));
    let (names, values): (Vec<_>, Vec<_>) =
        key.map(|(column, value)| (identifier(&column.name), printed(column, value))).unzip();
    let name = &table.name;
    let values = cut(values.join(", "), MAX_LIST_BYTES);
    let violation = Violation {
        table: name.clone(),
        column: None,
        constraint: Some(format!("{name}_pkey")),
        detail: Some(format!("Key ({})=({values}) already exists.", names.join(", "))),
    };
    let message = format!("duplicate key: table {name} already has a row with {}", shown_key(table, row));
    ChangeError { error: Cause::DuplicateKey.error(message), violation: Some(violation.into()) }
}

pub(super) fn changed_key(column: &DeclaredColumn) -> SqlError {
    Cause::Bind.error(format!(
        "{} is part of the primary key, which cannot change: DELETE the row and INSERT another",
        column.name
    ))
}

/// Checks the `assigned` columns of a row. The error has the row only if the caller may read the table.
pub(super) fn check_not_null(
    table: &TablePlan,
    row: &[Value<'_>],
    assigned: impl Iterator<Item = usize>,
    shows_values: bool,
) -> Result<(), ChangeError> {
    let mut nulls =
        assigned.filter(|index| row[*index].is_null()).map(|index| &table.columns[index].declared);
    let Some((column, why)) = nulls.find_map(|column| Some((column, column.fit(Value::Null).err()?))) else {
        return Ok(());
    };
    let values = table
        .columns
        .iter()
        .zip(row)
        .map(|(column, value)| cut(printed(&column.declared, value), MAX_VALUE_BYTES));
    let values = shows_values.then(|| cut(Vec::from_iter(values).join(", "), MAX_LIST_BYTES));
    let detail = values.map(|values| format!("Failing row contains ({values})."));
    let violation = Violation { detail, ..Violation::not_null(&table.name, &column.name) };
    Err(ChangeError { error: Cause::NotNull.error(why), violation: Some(violation.into()) })
}

/// The text of a value in a PostgreSQL session in UTC.
fn printed(column: &DeclaredColumn, value: &Value<'_>) -> String {
    let is = |scalar| column.data_type.is_some_and(|known| known.scalar == scalar);
    let text = match value {
        Value::Null => return "null".to_owned(),
        _ if is(Scalar::Json) => jsonb::AS_TEXT.run(&[value.borrowed()]),
        _ => PRINTED.run(&[value.borrowed(), Value::Boolean(is(Scalar::TimestampTz))]),
    };
    text.unwrap_or_else(|_| value.borrowed()).to_text().into_owned()
}

fn cut(mut text: String, max_bytes: usize) -> String {
    if text.len() > max_bytes {
        text.replace_range(text.floor_char_boundary(max_bytes).., "...");
    }
    text
}
