//! Console endpoints for tables. The page reads their rows with SQL.

use super::columns::{DeclaredColumn, declared_columns};
use super::error::{problem, with_store_timeout};
use super::listing::{Listing, Page};
use super::queries::{self, Row, Sort};
use super::view::View;
use crate::auth::Right;
use crate::http::problem::Problem;
use crate::operations::query_progress::live_query;
use axum::Json;
use axum::extract::{Path, Query};
use serde::Serialize;

pub(super) async fn list(
    view: View,
    Query(listing): Query<Listing<Sort>>,
) -> Result<Json<Page<Row>>, Problem> {
    let mut tables = queries::all(&view.node).await?;
    tables.retain(|shown| shown.definition.is_table());
    Ok(Json(queries::page(&view, &listing, &tables)))
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "TableDetail"))]
pub(super) struct Detail {
    /// The query that maintains the table.
    query: queries::Detail,
    columns: Vec<DeclaredColumn>,
    primary_key: Vec<String>,
}

pub(super) async fn show(view: View, Path(name): Path<String>) -> Result<Json<Detail>, Problem> {
    let catalog = &view.node.stream(Right::Describe, &name).map_err(|error| problem(&error))?.queries;
    let shown =
        with_store_timeout(async { live_query(&view.node, &catalog.view(&name).await?.id).await }).await?;
    if !shown.definition.is_table() {
        return Err(Problem::not_found(&format!("{name} is a view, not a table")));
    }
    let schema = catalog.schema_of(&shown.definition).map_err(|error| problem(&error))?;
    Ok(Json(Detail {
        query: queries::Detail::of(&view, &shown),
        columns: declared_columns(schema.as_deref()),
        primary_key: schema.map(|schema| schema.primary_key.clone()).unwrap_or_default(),
    }))
}
