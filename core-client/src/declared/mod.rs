//! The declared columns of streams, tables and query results, for producers, files and frames.

mod check;
mod fitter;
mod lookup;
mod misfits;
mod target;
#[cfg(test)]
mod tests;

pub(crate) use check::{ColumnCheck, Converted, Doubt};
pub use fitter::{Fitter, InputKind};
pub(crate) use hstreamdb_proto::sql_value::declared::DeclaredColumn;
pub use lookup::{FitOptions, OnMisfit, TargetLookup};
pub use misfits::{Misfit, MisfitLog};
pub use target::Target;

use crate::{
    cluster::{Cluster, unary},
    error::{ErrorKind, Result},
    retry::Operation,
    row::{self, Row},
};
use hstreamdb_proto::api::CommandQuery;
use hstreamdb_proto::parse::sql::quote_name;
use hstreamdb_proto::sql_value::declared::ColumnType;
use serde_json::Value as Json;

/// Returns the declared columns of a stream. There are none if the server has no declarations.
pub(crate) async fn stream_columns(cluster: &Cluster, stream: &str) -> Result<Vec<DeclaredColumn>> {
    let sql = format!("DESCRIBE STREAM {};", quoted(stream));
    Ok(columns_of(&describe(cluster, sql).await?, "declaredColumns"))
}

/// Returns the result columns of a `SELECT` whose types follow from declarations. `describe` runs its `DESCRIBE`.
pub(crate) async fn result_columns(
    cluster: &Cluster,
    describe: impl Future<Output = Result<Vec<Row>>>,
) -> Result<Vec<DeclaredColumn>> {
    Ok(columns_of(&description(cluster, describe).await?, "columns"))
}

/// A quoted name is never a keyword.
fn quoted(name: &str) -> String {
    Some(quote_name(name)).filter(|quoted| quoted != name).unwrap_or_else(|| format!("\"{name}\""))
}

/// Reads a list of a description. A type that this client does not know takes any value.
fn columns_of(description: &Json, list: &str) -> Vec<DeclaredColumn> {
    let column = |column: &Json| {
        let is_set = |flag| column.get(flag) == Some(&Json::Bool(true));
        Some(DeclaredColumn {
            name: column.get("name")?.as_str()?.to_owned(),
            data_type: ColumnType::parse(column.get("type")?.as_str()?).ok(),
            not_null: is_set("notNull"),
            is_quoted: is_set("isQuoted"),
        })
    };
    description.get(list).and_then(Json::as_array).into_iter().flatten().filter_map(column).collect()
}

/// Runs a `DESCRIBE` of a stream's columns. They do not depend on the client's options for statements.
async fn describe(cluster: &Cluster, stmt_text: String) -> Result<Json> {
    let rows = async {
        let operation = Operation::sql_read(lookup::OPERATION);
        let request = CommandQuery { stmt_text };
        let response = unary!(cluster, execute_query(request), operation, None).await?;
        Ok(response.result_set.into_iter().map(row::from_wire).collect())
    };
    description(cluster, rows).await
}

/// Returns null if the server gives no description.
async fn description(cluster: &Cluster, rows: impl Future<Output = Result<Vec<Row>>>) -> Result<Json> {
    use ErrorKind::{InvalidArgument, NotFound, PermissionDenied, Unimplemented};
    if !cluster.has_extensions().await? {
        return Ok(Json::Null);
    }
    let rows = match rows.await {
        // The node has no SQL, or the read or the append itself reports the problem.
        Err(error)
            if matches!(error.kind(), InvalidArgument | Unimplemented | NotFound | PermissionDenied) =>
        {
            Vec::new()
        }
        rows => rows?,
    };
    Ok(rows.into_iter().find_map(|mut row| row.remove("description")).unwrap_or_default())
}
