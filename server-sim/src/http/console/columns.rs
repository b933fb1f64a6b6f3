//! The declared columns of a stream or a table.

use hstream_query::engine::{Schema, SchemaColumn};
use serde::Serialize;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct DeclaredColumn {
    name: String,
    data_type: String,
    not_null: bool,
    /// Whether it is a part of the primary key.
    is_key: bool,
}

pub(super) fn declared_columns(schema: Option<&Schema>) -> Vec<DeclaredColumn> {
    let Some(schema) = schema else { return Vec::new() };
    let declared = |column: &SchemaColumn| DeclaredColumn {
        name: column.name.clone(),
        data_type: column.data_type.clone(),
        not_null: column.not_null,
        is_key: schema.primary_key.contains(&column.name),
    };
    schema.columns.iter().map(declared).collect()
}
