//! Console endpoints for subscriptions: lag, status and consumers.

use super::cluster::fetch_report;
use super::error::with_store_timeout;
use super::listing::{Listing, Page, cut};
use super::lost_records::LostRecords;
use super::subscription_status::{SubscriptionStatus, status_of};
use super::view::{View, Viewer};
use crate::auth::Right;
use crate::cluster::NodeId;
use crate::cluster::ownership::Kind;
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::node_state::access::Access;
use crate::subscription::Definition;
use axum::Json;
use axum::extract::{Path, Query};
use hstreamdb_proto::internal::{FiguresRequest, SubscriptionFigures};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Sort {
    #[default]
    Id,
    Stream,
    RecordsBehind,
    /// Sorts by the age of the oldest unacknowledged record.
    OldestMs,
    RecordsOut,
    Consumers,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Subscription"))]
pub(super) struct Row {
    id: String,
    /// None if its stream was deleted.
    stream: Option<String>,
    /// The owner, if it reported its statistics. The following fields are known only then.
    node: Option<u32>,
    records_behind: Option<u64>,
    /// Append time of the oldest unacknowledged record.
    oldest_ms: Option<u64>,
    /// Whether the lag and the time are estimates.
    is_estimate: bool,
    records_out: f64,
    acks: f64,
    consumers: u32,
}

impl Row {
    fn new(id: String, stream: Option<String>, report: Option<&(NodeId, SubscriptionFigures)>) -> Row {
        let statistics = report.map(|(_, statistics)| statistics);
        Row {
            id,
            stream,
            node: report.map(|(node, _)| node.0),
            records_behind: statistics.map(|statistics| statistics.records_behind),
            oldest_ms: statistics.map(|statistics| statistics.oldest_ms).filter(|oldest_ms| *oldest_ms > 0),
            is_estimate: false,
            records_out: statistics.map_or(0.0, |statistics| statistics.records_out),
            acks: statistics.map_or(0.0, |statistics| statistics.acks),
            consumers: statistics.map_or(0, |statistics| statistics.consumer_count),
        }
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct OfStream {
    /// Restricts the list to the subscriptions of this stream.
    stream: Option<String>,
}

pub(super) async fn list(
    View { node, seen, .. }: View,
    Query(listing): Query<Listing<Sort>>,
    Query(only): Query<OfStream>,
) -> Result<Json<Page<Row>>, Problem> {
    let matches = listing.matcher();
    let all = node.visible_subscriptions("").into_iter().map(|definition| {
        let stream = stream_name(&node, &definition);
        let row = Row::new(definition.id.clone(), stream, seen.subscriptions.get(&definition.id));
        Row { is_estimate: seen.estimated.contains(&definition.id), ..row }
    });
    let all = all.filter(|row| only.stream.is_none() || row.stream == only.stream);
    let rows: Vec<Row> =
        all.filter(|row| matches(&row.id) || row.stream.as_deref().is_some_and(&matches)).collect();
    let is_restricted = !node.sees_all_streams();
    Ok(Json(Page { is_restricted, ..listing.cut(rows, |rows| sort(rows, listing.sort)) }))
}

fn sort(rows: &mut [Row], by: Sort) {
    rows.sort_by(|one, other| match by {
        Sort::Id => one.id.cmp(&other.id),
        Sort::Stream => one.stream.cmp(&other.stream),
        Sort::RecordsBehind => one.records_behind.cmp(&other.records_behind),
        Sort::OldestMs => other.oldest_ms.unwrap_or(u64::MAX).cmp(&one.oldest_ms.unwrap_or(u64::MAX)),
        Sort::RecordsOut => one.records_out.total_cmp(&other.records_out),
        Sort::Consumers => one.consumers.cmp(&other.consumers),
    });
}

fn stream_name(node: &Access, definition: &Definition) -> Option<String> {
    let stream = node.as_server().streams.by_id(definition.stream)?;
    (!stream.archived).then(|| stream.name.clone())
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "SubscriptionDetail"))]
pub(super) struct Detail {
    #[serde(flatten)]
    row: Row,
    created_ms: u64,
    ack_timeout_secs: i32,
    max_unacked: i32,
    max_unacked_before_pause: Option<u32>,
    max_deliveries: u32,
    dead_letter_stream: Option<String>,
    /// The reason why dead letters cannot be written, with the remedy.
    dead_letter_problem: Option<String>,
    /// The reason why consumers and shards are missing.
    missing: Option<String>,
    /// Whether the caller may seek and delete the subscription.
    can_change: bool,
    can_redrive: bool,
    has_key_order: bool,
    shared: bool,
    job_queue: bool,
    hold_records: bool,
    lost: LostRecords,
    status: Option<SubscriptionStatus>,
    attached: Vec<Consumer>,
    shards: Page<ShardRow>,
}

/// A consumer, as it identified itself.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Consumer {
    name: String,
    uri: String,
    user_agent: String,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "SubscriptionShard"))]
struct ShardRow {
    id: String,
    records_behind: u64,
    oldest_ms: Option<u64>,
    /// Whether the lag of any shard is an estimate.
    is_estimate: bool,
    unacked: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ShardParams {
    page: usize,
}

/// Asks a subscription's owner for its statistics, with shards and consumers, and whether its lag is an estimate.
///
/// # Errors
/// The reason for the failure, as a clause.
pub(super) async fn owner_report(
    node: &Access,
    id: &str,
) -> Result<(NodeId, SubscriptionFigures, bool), String> {
    let owner = async { Ok(node.ownership.owner_of(Kind::Subscription, id).await?) };
    let owner = with_store_timeout(owner).await.map_err(|problem| problem.message)?;
    let members = node.members();
    let member = members.get(owner).ok_or_else(|| format!("node {owner} has left the cluster"))?;
    let question = FiguresRequest { subscription: id.to_owned() };
    let report = fetch_report(node, member, question).await;
    let report = report.map_err(|why| format!("node {owner} serves it, and {why}"))?;
    let statistics = report.figures.unwrap_or_default().subscriptions.into_iter().next();
    statistics
        .map(|statistics| (owner, statistics, !report.estimated_lags.is_empty()))
        .ok_or_else(|| format!("node {owner} does not report this subscription"))
}

pub(super) async fn show(
    viewer: Viewer,
    calls: Calls,
    Path(id): Path<String>,
    Query(asked): Query<ShardParams>,
) -> Result<Json<Detail>, Problem> {
    let definition = viewer.subscription(Right::Describe, &id)?;
    let can_change = viewer.subscription(Right::Read, &id).is_ok();
    let can_redrive = can_change
        && viewer.subscription(Right::Write, &id).is_ok()
        && definition.policy.dead_letter.as_ref().is_some_and(|to| viewer.node.consuming(&to.name).is_ok());
    let Viewer { node, .. } = viewer;
    let queue = with_store_timeout(node.as_server().subscriptions.queue_settings(&definition));
    let problem = with_store_timeout(node.as_server().subscriptions.dead_letter_problem(&definition));
    let (problem, queue, status, report) =
        tokio::join!(problem, queue, status_of(&calls, &id), owner_report(&node, &id));
    let queue = queue.unwrap_or_default();
    let (report, is_estimate, missing) = match report {
        Ok((owner, statistics, is_estimate)) => (Some((owner, statistics)), is_estimate, None),
        Err(why) => (None, false, Some(why)),
    };
    let row = Row { is_estimate, ..Row::new(id, stream_name(&node, &definition), report.as_ref()) };
    let (consumers, shards) =
        report.map(|(_, statistics)| (statistics.consumers, statistics.shards)).unwrap_or_default();
    let consumers = consumers.into_iter().map(|consumer| Consumer {
        name: consumer.name,
        uri: consumer.uri,
        user_agent: consumer.user_agent,
    });
    Ok(Json(Detail {
        row,
        created_ms: definition.created_ms,
        ack_timeout_secs: definition.ack_timeout_secs,
        max_unacked: definition.max_unacked,
        max_unacked_before_pause: queue.max_unacked_before_pause,
        max_deliveries: definition.policy.delivery_limit(),
        dead_letter_stream: definition.policy.dead_letter.as_ref().map(|stream| stream.name.clone()),
        dead_letter_problem: problem.unwrap_or_else(|unreadable| Some(unreadable.message)),
        missing,
        can_change,
        can_redrive,
        has_key_order: queue.has_key_order(),
        shared: queue.shared,
        job_queue: queue.job_queue,
        hold_records: node.as_server().subscriptions.holds_records(&definition),
        lost: node.as_server().streams.known_removed_unread(&definition.reader_id()).into(),
        status,
        attached: consumers.collect(),
        shards: cut(shards, asked.page).map(|shard| ShardRow {
            id: shard.id.to_string(),
            records_behind: shard.records_behind,
            oldest_ms: Some(shard.oldest_ms).filter(|oldest_ms| *oldest_ms > 0),
            is_estimate,
            unacked: shard.unacked,
        }),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_sort_by_backlog_age_or_size() {
        let row = |(id, oldest_ms, records_behind): (&str, u64, u64)| {
            let statistics = SubscriptionFigures { oldest_ms, records_behind, ..Default::default() };
            Row::new(id.into(), None, Some(&(NodeId(1), statistics)))
        };
        let order = |by| {
            let mut rows: Vec<Row> =
                [("a", 500, 9), ("b", 0, 0), ("c", 100, 1)].into_iter().map(row).collect();
            rows.push(Row::new("unknown".into(), None, None));
            sort(&mut rows, by);
            rows.into_iter().map(|row| row.id).collect::<Vec<_>>()
        };
        assert_eq!(order(Sort::OldestMs), ["b", "unknown", "a", "c"]);
        assert_eq!(order(Sort::RecordsBehind), ["unknown", "b", "c", "a"]);
    }
}
