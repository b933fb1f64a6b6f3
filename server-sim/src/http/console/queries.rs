//! Console endpoints for queries: lag, dropped records and errors.

use super::cluster::ClusterStats;
use super::error::with_store_timeout;
use super::listing::{Listing, Page};
use super::lost_records::LostRecords;
use super::view::View;
use crate::auth::Right;
use crate::http::problem::Problem;
use crate::node_state::access::Access;
use crate::operations::query_progress::{live_queries, live_query};
use crate::query::{QueryDetails, Recomputed};
use axum::Json;
use axum::extract::{Path, Query};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Sort {
    #[default]
    Name,
    Result,
    Status,
    RecordsBehind,
    /// Sorts by the age of the oldest unread record.
    OldestMs,
    Dropped,
    HeldBytes,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Query"))]
pub(super) struct Row {
    pub(super) name: String,
    /// The result stream or the view.
    result: String,
    is_view: bool,
    is_table: bool,
    pub(super) node: Option<u32>,
    pub(super) status: &'static str,
    /// The reason why the query waits, is stalled or has failed.
    pub(super) trouble: Option<String>,
    pub(super) records_behind: u64,
    /// Append time of the oldest unread record.
    pub(super) oldest_ms: Option<u64>,
    /// Whether the lag and the time are estimates.
    pub(super) is_estimate: bool,
    /// Records per second appended to the result stream.
    results: f64,
    dropped: u64,
    held_bytes: u64,
}

impl Row {
    pub(super) fn of(shown: &QueryDetails, seen: &ClusterStats) -> Row {
        let QueryDetails { definition, report, node, behind, is_estimate, .. } = shown;
        let result = &definition.result;
        Row {
            name: definition.id.clone(),
            result: result.name.clone(),
            is_view: definition.is_view,
            is_table: definition.is_table(),
            node: node.map(|node| node.0),
            status: report
                .state(definition.intent, definition.terminated)
                .as_str_name()
                .trim_start_matches("TASK_"),
            trouble: report.trouble_or_wait(definition.intent),
            records_behind: behind.records,
            oldest_ms: behind.oldest_ms,
            is_estimate: *is_estimate,
            results: seen.streams.get(&result.stream.0).map_or(0.0, |stream| stream.records_in),
            dropped: report.dropped.values().map(|dropped| dropped.rows).sum(),
            held_bytes: report.held_bytes,
        }
    }
}

/// Lists the queries that the caller may see.
pub(super) async fn all(node: &Access) -> Result<Vec<QueryDetails>, Problem> {
    with_store_timeout(async { Ok(live_queries(node).await) }).await
}

pub(super) async fn list(
    view: View,
    Query(listing): Query<Listing<Sort>>,
) -> Result<Json<Page<Row>>, Problem> {
    let mut queries = all(&view.node).await?;
    queries.extend(with_store_timeout(async { Ok(view.node.granted_views().await) }).await?);
    Ok(Json(page(&view, &listing, &queries)))
}

pub(super) fn page(
    View { node, seen, .. }: &View,
    listing: &Listing<Sort>,
    all: &[QueryDetails],
) -> Page<Row> {
    let matches = listing.matcher();
    let found = all.iter().filter(|shown| {
        let definition = &shown.definition;
        let streams = definition.sources.iter().map(|source| &source.name).chain([&definition.result.name]);
        matches(&definition.id) || streams.into_iter().any(|name| matches(name))
    });
    let rows: Vec<Row> = found.map(|shown| Row::of(shown, seen)).collect();
    let is_restricted = !node.sees_all_streams();
    Page { is_restricted, ..listing.cut(rows, |rows| sort(rows, listing.sort)) }
}

fn sort(rows: &mut [Row], by: Sort) {
    rows.sort_by(|one, other| match by {
        Sort::Name => one.name.cmp(&other.name),
        Sort::Result => one.result.cmp(&other.result),
        Sort::Status => one.status.cmp(other.status),
        Sort::RecordsBehind => one.records_behind.cmp(&other.records_behind),
        Sort::OldestMs => other.oldest_ms.unwrap_or(u64::MAX).cmp(&one.oldest_ms.unwrap_or(u64::MAX)),
        Sort::HeldBytes => one.held_bytes.cmp(&other.held_bytes),
        Sort::Dropped => one.dropped.cmp(&other.dropped),
    });
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "QueryDetail"))]
pub(super) struct Detail {
    #[serde(flatten)]
    row: Row,
    sql: String,
    sources: Vec<String>,
    recomputes: Vec<Recomputed>,
    created_ms: u64,
    read: u64,
    written: u64,
    /// The size of its journal and change log in the store.
    stored_bytes: u64,
    /// The token whose rights it runs with, if it depends on one.
    owner: Option<String>,
    lost: LostRecords,
    reasons: Vec<Reason>,
    /// Warnings about the statement, such as a field that no record has had.
    warnings: Vec<String>,
    /// Whether the caller may read the results.
    can_read: bool,
    /// Whether the caller may pause and resume the query.
    can_change: bool,
}

/// Records that were dropped for one reason.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "DropReason"))]
struct Reason {
    reason: String,
    records: u64,
    /// Id of the last dropped record, if it was a single record. `why` has its error.
    last: Option<String>,
    why: String,
}

pub(super) async fn show(view: View, Path(name): Path<String>) -> Result<Json<Detail>, Problem> {
    let shown = async {
        match view.node.granted_view(&name).await {
            Some(granted) => Ok(granted),
            None => live_query(&view.node, &name).await,
        }
    };
    Ok(Json(Detail::of(&view, &with_store_timeout(shown).await?)))
}

impl Detail {
    pub(super) fn of(View { node, seen, .. }: &View, shown: &QueryDetails) -> Detail {
        let QueryDetails { definition, report, .. } = shown;
        let reasons = report.dropped.iter().map(|(reason, dropped)| Reason {
            reason: reason.clone(),
            records: dropped.rows,
            last: dropped.last.clone(),
            why: dropped.why.clone(),
        });
        Detail {
            row: Row::of(shown, seen),
            sql: definition.sql.clone(),
            sources: definition.sources.iter().map(|source| source.name.clone()).collect(),
            recomputes: definition.recomputed(report),
            created_ms: definition.created_ms,
            read: report.read,
            written: report.written,
            stored_bytes: shown.journal_bytes + shown.change_log_bytes,
            owner: definition.owner().map(str::to_owned),
            lost: report.removed_unread.into(),
            reasons: reasons.collect(),
            warnings: report.warning_messages(),
            can_read: match definition.is_view {
                true => definition.check_select(node.caller()).is_ok(),
                false => node.stream(Right::Read, &definition.result.name).is_ok(),
            },
            can_change: definition.check_change(node.caller()).is_ok(),
        }
    }
}
