//! Console endpoints for connectors: status, progress and errors.

use super::cluster::ClusterStats;
use super::error::with_store_timeout;
use super::listing::{Listing, Page};
use super::lost_records::LostRecords;
use super::view::View;
use crate::http::problem::Problem;
use crate::io::ConnectorInfo;
use crate::node_state::access::Access;
use crate::operations::node_stats;
use axum::Json;
use axum::extract::{Path, Query};
use futures::future::join_all;
use hstream_connectors::problems;
use hstream_store::Lag;
use hstream_task::{Health, TableHealth};
use hstreamdb_proto::internal::ConnectorFigures;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Sort {
    #[default]
    Name,
    Target,
    Status,
    Failures,
    Records,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Connector"))]
pub(super) struct Row {
    pub(super) name: String,
    #[cfg_attr(test, ts(type = "'SOURCE' | 'SINK'"))]
    kind: &'static str,
    target: String,
    node: Option<u32>,
    pub(super) status: String,
    /// One-line progress summary.
    pub(super) line: String,
    /// The problems that do not end a run.
    pub(super) trouble: Option<String>,
    /// The error of the last run.
    pub(super) error: Option<String>,
    /// Number of consecutive failed runs.
    pub(super) failures: u32,
    restarts: u32,
    next_ms: Option<u64>,
    pub(super) records: u64,
    bytes: u64,
}

/// Builds a row from the owner's live status if available, otherwise from the last stored status.
fn row(shown: &ConnectorInfo, health: &Health, seen: &ClusterStats) -> Row {
    let report = seen.connectors.get(&shown.definition.name).cloned();
    let ConnectorFigures { name, status, line, error, failures, restarts, next_ms, records, bytes } =
        report.unwrap_or_else(|| node_stats::connector(shown));
    Row {
        name,
        kind: shown.definition.kind.name(),
        target: shown.definition.type_name().to_owned(),
        node: shown.node.map(|node| node.0),
        status,
        line,
        trouble: Some(problems(health).join("; ")).filter(|text| !text.is_empty()),
        error: Some(error).filter(|error| !error.is_empty()),
        failures,
        restarts,
        next_ms: Some(next_ms).filter(|next_ms| *next_ms > 0),
        records,
        bytes,
    }
}

/// Lists the visible connectors. Reads their owners from the store.
pub(super) async fn all(node: &Access) -> Result<Vec<ConnectorInfo>, Problem> {
    with_store_timeout(node.visible_connectors()).await
}

/// Builds the rows of connectors, in their order.
pub(super) async fn rows(
    node: &Access,
    all: &[ConnectorInfo],
    seen: &ClusterStats,
) -> Result<Vec<Row>, Problem> {
    let health = join_all(all.iter().map(|shown| node.as_server().connectors.health(shown)));
    let health = with_store_timeout(async { Ok(health.await) }).await?;
    Ok(all.iter().zip(health).map(|(shown, health)| row(shown, &health, seen)).collect())
}

pub(super) async fn list(
    View { node, seen, .. }: View,
    Query(listing): Query<Listing<Sort>>,
) -> Result<Json<Page<Row>>, Problem> {
    let matches = listing.matcher();
    let mut all = all(&node).await?;
    all.retain(|shown| matches(&shown.definition.name) || matches(shown.definition.type_name()));
    let rows = rows(&node, &all, &seen).await?;
    let is_restricted = !node.caller().rights().are_all();
    Ok(Json(Page { is_restricted, ..listing.cut(rows, |rows| sort(rows, listing.sort)) }))
}

fn sort(rows: &mut [Row], by: Sort) {
    rows.sort_by(|one, other| match by {
        Sort::Name => one.name.cmp(&other.name),
        Sort::Target => one.target.cmp(&other.target),
        Sort::Status => one.status.cmp(&other.status),
        Sort::Failures => one.failures.cmp(&other.failures),
        Sort::Records => one.records.cmp(&other.records),
    });
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ConnectorDetail"))]
pub(super) struct Detail {
    #[serde(flatten)]
    row: Row,
    created_ms: u64,
    since_ms: u64,
    program: String,
    lost: LostRecords,
    /// The worst state comes first.
    tables: Vec<Table>,
    /// The records that a sink has not delivered.
    records_behind: u64,
    /// The append time of the oldest of them.
    oldest_ms: Option<u64>,
    /// Notices for the user.
    notes: Vec<String>,
    /// The configuration, without secrets.
    #[cfg_attr(test, ts(type = "unknown"))]
    config: Value,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ConnectorTable"))]
struct Table {
    name: String,
    stream: String,
    state: &'static str,
    reason: String,
}

fn tables(mut all: Vec<TableHealth>) -> Vec<Table> {
    all.sort_by_key(|table| std::cmp::Reverse(table.state));
    let table = |one: TableHealth| Table {
        name: one.table,
        stream: one.stream,
        state: one.state.name(),
        reason: one.reason,
    };
    all.into_iter().map(table).collect()
}

pub(super) async fn show(
    View { node, seen, .. }: View,
    Path(name): Path<String>,
) -> Result<Json<Detail>, Problem> {
    let read = async {
        let connectors = &node.connector(&name).await?.connectors;
        let shown = connectors.get(&name).await?;
        Ok((connectors.health(&shown).await, connectors.lags(&shown.definition).await, shown))
    };
    let (health, lags, shown) = with_store_timeout(read).await?;
    let lag: Lag = lags.iter().map(|one| one.lag).sum();
    Ok(Json(Detail {
        row: row(&shown, &health, &seen),
        tables: tables(health.tables),
        records_behind: lag.records,
        oldest_ms: lag.oldest_ms,
        created_ms: shown.definition.created_ms,
        since_ms: shown.status.since_ms,
        program: shown.program.clone(),
        lost: node.as_server().streams.known_removed_unread(&shown.definition.reader_id()).into(),
        notes: shown.status.notes.clone(),
        config: shown.definition.shown(),
    }))
}
