//! Console endpoints for streams: the list, and one stream with its shards.

use super::columns::{DeclaredColumn, declared_columns};
use super::holders::{StreamHolds, holds_of};
use super::listing::{Listing, Page, cut};
use super::view::{View, find_stream};
use crate::auth::Right;
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::node_state::access::Access;
use crate::node_state::dead_letter_users::DeadLetterUsers;
use crate::store::{LogStore, Measured, ShardId};
use crate::stream::{Shard, Stream, StreamId};
use axum::Json;
use axum::extract::{Path, Query};
use futures::{StreamExt as _, stream};
use hstream_query::engine::SchemaKind;
use hstreamdb_proto::internal::StreamFigures;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// Time for measuring the shards of one request.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum shards measured concurrently.
const MAX_CONCURRENT_SHARDS: usize = 64;

/// Rates per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct Traffic {
    records_in: f64,
    bytes_in: f64,
    records_out: f64,
    bytes_out: f64,
    failures: f64,
}

impl Traffic {
    pub(super) fn of(statistics: &StreamFigures) -> Traffic {
        let StreamFigures { records_in, bytes_in, records_out, bytes_out, failures, .. } = *statistics;
        Traffic { records_in, bytes_in, records_out, bytes_out, failures }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Sort {
    #[default]
    Name,
    Shards,
    Bytes,
    CreatedMs,
    RecordsIn,
    BytesIn,
    RecordsOut,
    BytesOut,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "Stream"))]
pub(super) struct Row {
    name: String,
    shards: usize,
    created_ms: u64,
    subscriptions: usize,
    /// Size of one replica.
    bytes: u64,
    is_estimate: bool,
    #[serde(flatten)]
    traffic: Traffic,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "StreamList"))]
pub(super) struct List {
    #[serde(flatten)]
    page: Page<Row>,
    /// Whether the caller may create at least one stream.
    can_create: bool,
}

/// What the shards of some streams hold.
struct Sizes(HashMap<ShardId, Measured>);

impl Sizes {
    async fn measure(log: &Arc<dyn LogStore>, streams: &[Arc<Stream>]) -> Sizes {
        let shards: Vec<ShardId> = streams.iter().flat_map(|of| &of.shards).map(|shard| shard.id).collect();
        // A shard that is being deleted counts as empty.
        let each = stream::iter(shards)
            .map(|shard| async move { (shard, log.measure(shard, 0).await.unwrap_or_default()) });
        let each = each.buffer_unordered(MAX_CONCURRENT_SHARDS);
        Sizes(each.take_until(tokio::time::sleep(MEASURE_TIMEOUT)).collect().await)
    }

    /// A shard that was not measured in time counts as empty, and makes its stream an estimate.
    fn of_shard(&self, shard: &Shard) -> Measured {
        self.0.get(&shard.id).copied().unwrap_or_else(|| Measured::new(Default::default(), 0, true))
    }

    fn of_stream(&self, stream: &Stream) -> Measured {
        stream.shards.iter().map(|shard| self.of_shard(shard)).sum()
    }
}

pub(super) async fn list(
    View { node, seen, .. }: View,
    Query(listing): Query<Listing<Sort>>,
) -> Result<Json<List>, Problem> {
    let traffic = |stream: &Stream| seen.streams.get(&stream.id.0).map(Traffic::of).unwrap_or_default();
    let matches = listing.matcher();
    let mut streams = node.visible_streams("");
    streams.retain(|stream| matches(&stream.name));
    let log = &node.as_server().log;
    let mut bytes: HashMap<StreamId, u64> = HashMap::new();
    if listing.sort == Sort::Bytes {
        let sizes = Sizes::measure(log, &streams).await;
        bytes.extend(streams.iter().map(|stream| (stream.id, sizes.of_stream(stream).bytes)));
    }
    let page = listing.cut(streams, |streams| sort(streams, listing.sort, traffic, &bytes));
    let sizes = Sizes::measure(log, &page.rows).await;
    let mut readers = HashMap::new();
    for subscription in node.visible_subscriptions("") {
        *readers.entry(subscription.stream).or_insert(0) += 1;
    }
    let page = page.map(|stream| Row {
        name: stream.name.clone(),
        shards: stream.shards.len(),
        created_ms: stream.created_ms,
        subscriptions: readers.get(&stream.id).copied().unwrap_or_default(),
        bytes: sizes.of_stream(&stream).bytes,
        is_estimate: sizes.of_stream(&stream).is_estimate,
        traffic: traffic(&stream),
    });
    let page = Page { is_restricted: !node.sees_all_streams(), ..page };
    Ok(Json(List { page, can_create: node.somewhere(Right::Manage).is_ok() }))
}

/// Sorts in ascending order. Equal streams stay in name order.
fn sort(
    streams: &mut [Arc<Stream>],
    by: Sort,
    traffic: impl Fn(&Stream) -> Traffic,
    bytes: &HashMap<StreamId, u64>,
) {
    streams.sort_by(|one, other| {
        let by_rate = |rate: fn(Traffic) -> f64| rate(traffic(one)).total_cmp(&rate(traffic(other)));
        match by {
            Sort::Name => one.name.cmp(&other.name),
            Sort::Shards => one.shards.len().cmp(&other.shards.len()),
            Sort::Bytes => bytes.get(&one.id).cmp(&bytes.get(&other.id)),
            Sort::CreatedMs => one.created_ms.cmp(&other.created_ms),
            Sort::RecordsIn => by_rate(|traffic| traffic.records_in),
            Sort::BytesIn => by_rate(|traffic| traffic.bytes_in),
            Sort::RecordsOut => by_rate(|traffic| traffic.records_out),
            Sort::BytesOut => by_rate(|traffic| traffic.bytes_out),
        }
    });
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "StreamDetail"))]
pub(super) struct Detail {
    name: String,
    created_ms: u64,
    /// 0 keeps records until they are trimmed.
    backlog_secs: u32,
    /// 0 means no limit.
    retention_bytes: u64,
    idempotency_window_secs: u32,
    replication_factor: u32,
    records: u64,
    /// Size of one replica.
    bytes: u64,
    is_estimate: bool,
    /// The caller's rights on the stream.
    can_read: bool,
    can_write: bool,
    can_manage: bool,
    traffic: Traffic,
    columns: Vec<DeclaredColumn>,
    /// Whether it holds the changes of the table with its name.
    is_of_table: bool,
    subscriptions: Vec<String>,
    /// The queries that read the stream. `None` stands for a push query, or one that the caller may not see.
    queries: Vec<Option<String>>,
    dead_letter_users: DeadLetterUsers,
    holds: Option<StreamHolds>,
    shards: Page<ShardRow>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "StreamShard"))]
struct ShardRow {
    /// A string, because JavaScript numbers lack the precision.
    id: String,
    /// Start and end of the shard's range, as fractions of the key space.
    from: f64,
    to: f64,
    /// The node that lookups return for this shard.
    node: Option<u32>,
    /// Number of records. `oldest_ms` is the append time of the first.
    records: u64,
    oldest_ms: Option<u64>,
    bytes: u64,
    is_estimate: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ShardParams {
    page: usize,
}

pub(super) async fn show(
    View { node, seen, .. }: View,
    calls: Calls,
    Path(name): Path<String>,
    Query(asked): Query<ShardParams>,
) -> Result<Json<Detail>, Problem> {
    let stream = find_stream(&node, Right::Describe, &name).await?;
    let can = |right| node.stream(right, &name).is_ok();
    let readers = node.visible_subscriptions("").into_iter();
    let readers = readers.filter(|subscription| subscription.stream == stream.id);
    let part = |point: u128| point as f64 / u128::MAX as f64;
    let sizes = Sizes::measure(&node.as_server().log, std::slice::from_ref(&stream));
    let (sizes, holds) = tokio::join!(sizes, holds_of(&calls, &name));
    let held = |shard: &Shard| sizes.of_shard(shard);
    let all = sizes.of_stream(&stream);
    let shards = cut(stream.shards.iter().collect(), asked.page).map(|shard: &Shard| ShardRow {
        id: shard.id.to_string(),
        from: part(shard.start),
        to: part(shard.end),
        node: node.ownership.stateless(&shard.id.to_string(), |_| true).map(|node| node.0),
        records: held(shard).lag.records,
        oldest_ms: held(shard).lag.oldest_ms,
        bytes: held(shard).bytes,
        is_estimate: held(shard).is_estimate,
    });
    let schema = node.as_server().streams.schema(&stream);
    Ok(Json(Detail {
        name: stream.name.clone(),
        created_ms: stream.created_ms,
        backlog_secs: stream.backlog_secs,
        replication_factor: stream.replication_factor,
        retention_bytes: node.as_server().streams.retention_bytes(&stream),
        idempotency_window_secs: node.as_server().streams.idempotency_window_secs(&stream),
        records: all.lag.records,
        bytes: all.bytes,
        is_estimate: all.is_estimate,
        can_read: can(Right::Read),
        can_write: can(Right::Write),
        can_manage: can(Right::Manage),
        traffic: seen.streams.get(&stream.id.0).map(Traffic::of).unwrap_or_default(),
        columns: declared_columns(schema.as_deref()),
        is_of_table: schema.is_some_and(|schema| schema.kind == SchemaKind::Table),
        subscriptions: readers.map(|subscription| subscription.id.clone()).collect(),
        queries: reading_queries(&node, stream.id),
        dead_letter_users: DeadLetterUsers::of(&node, &stream.name, stream.id),
        holds,
        shards,
    }))
}

fn reading_queries(node: &Access, stream: StreamId) -> Vec<Option<String>> {
    let catalog = node.as_server().queries.context().catalog.read();
    let readers = catalog.readers_of(stream);
    readers
        .map(|one| (!one.is_push() && one.check_see(node.caller()).is_ok()).then(|| one.id.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_with_equal_traffic_stay_sorted_by_name() {
        let stream = |(id, name): (usize, &str)| {
            Arc::new(Stream {
                id: StreamId(id as u64),
                name: name.into(),
                replication_factor: 1,
                backlog_secs: 0,
                created_ms: 100 - id as u64,
                shards: vec![],
                archived: false,
            })
        };
        let names = |by, rates: [f64; 4]| {
            let mut streams: Vec<_> = ["a", "b", "c", "d"].into_iter().enumerate().map(stream).collect();
            let traffic =
                |stream: &Stream| Traffic { records_in: rates[stream.id.0 as usize], ..Traffic::default() };
            sort(&mut streams, by, traffic, &HashMap::new());
            streams.iter().map(|stream| stream.name.clone()).collect::<String>()
        };
        assert_eq!(names(Sort::Name, [4.0, 3.0, 2.0, 1.0]), "abcd");
        assert_eq!(names(Sort::RecordsIn, [5.0, 0.0, 7.5, 0.0]), "bdac");
        assert_eq!(names(Sort::BytesOut, [5.0, 0.0, 7.5, 0.0]), "abcd");
        assert_eq!(names(Sort::CreatedMs, [0.0; 4]), "dcba");
    }
}
