//! The declared columns of streams and query results, for bindings that build typed tables.

mod column_type;

pub use column_type::{Coerced, ColumnType, Stored};

use crate::{
    client::Client,
    error::{ErrorKind, Result},
    push_query::Parameters,
};
use hstreamdb_proto::parse::sql::quote_name;
use serde_json::Value as Json;

/// A column with a known type.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeclaredColumn {
    /// The name.
    pub name: String,
    /// The type.
    pub column_type: ColumnType,
    /// Whether every record must have a value.
    pub not_null: bool,
    /// Whether a field in another letter case is not this column.
    pub is_quoted: bool,
}

impl DeclaredColumn {
    fn of(column: &Json) -> Option<DeclaredColumn> {
        let is_set = |flag| column.get(flag) == Some(&Json::Bool(true));
        Some(DeclaredColumn {
            name: column.get("name")?.as_str()?.to_owned(),
            column_type: ColumnType::parse(column.get("type")?.as_str()?),
            not_null: is_set("notNull"),
            is_quoted: is_set("isQuoted"),
        })
    }
}

/// Returns the declared columns of a stream. There are none if the server has no declarations.
///
/// # Errors
/// `Unavailable`, `Timeout`, `Closed`.
pub async fn stream_columns(client: &Client, stream: &str) -> Result<Vec<DeclaredColumn>> {
    // A quoted name is never a keyword.
    let name =
        Some(quote_name(stream)).filter(|name| name != stream).unwrap_or_else(|| format!("\"{stream}\""));
    describe(client, &format!("DESCRIBE STREAM {name};"), &Parameters::default(), "declaredColumns").await
}

/// Returns the result columns of a `SELECT` whose types follow from declarations.
pub(crate) async fn result_columns(
    client: &Client,
    select: &str,
    parameters: &Parameters,
) -> Result<Vec<DeclaredColumn>> {
    describe(client, &format!("DESCRIBE {select}"), parameters, "columns").await
}

async fn describe(
    client: &Client,
    sql: &str,
    parameters: &Parameters,
    list: &str,
) -> Result<Vec<DeclaredColumn>> {
    use ErrorKind::{InvalidArgument, NotFound, PermissionDenied, Unimplemented};
    if !client.cluster.any_node_has(|capabilities| capabilities.select).await? {
        return Ok(Vec::new());
    }
    let rows = match client.execute_query_with(sql, parameters).await {
        // The node lacks the statement, or the read itself reports the problem.
        Err(error)
            if matches!(error.kind(), InvalidArgument | Unimplemented | NotFound | PermissionDenied) =>
        {
            Vec::new()
        }
        rows => rows?,
    };
    let columns = rows.iter().filter_map(|row| row.get("description")?.get(list)?.as_array()).flatten();
    Ok(columns.filter_map(DeclaredColumn::of).collect())
}
