//! Console endpoints for streams: the list, and one stream with its shards.

use super::error::{problem, with_store_timeout};
use super::listing::{Listing, Page, cut};
use super::view::View;
use crate::auth::Right;
use crate::error::{Class, ServerError};
use crate::http::problem::Problem;
use crate::node::resources::Resources;
use crate::stream::{Shard, Stream};
use axum::Json;
use axum::extract::{Path, Query};
use hstreamdb_proto::internal::StreamFigures;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;

/// Rates per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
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
    CreatedMs,
    RecordsIn,
    BytesIn,
    RecordsOut,
    BytesOut,
}

#[derive(Debug, Serialize)]
pub(super) struct Row {
    name: String,
    shards: usize,
    created_ms: u64,
    subscriptions: usize,
    #[serde(flatten)]
    traffic: Traffic,
}

pub(super) async fn list(
    View { node, seen, .. }: View,
    Query(listing): Query<Listing<Sort>>,
) -> Result<Json<Page<Row>>, Problem> {
    let traffic = |stream: &Stream| seen.streams.get(&stream.id.0).map(Traffic::of).unwrap_or_default();
    let matches = listing.matcher();
    let mut streams = node.visible_streams("");
    streams.retain(|stream| matches(&stream.name));
    let page = listing.cut(streams, |streams| sort(streams, listing.sort, traffic));
    let mut readers = HashMap::new();
    for subscription in node.visible_subscriptions("") {
        *readers.entry(subscription.stream).or_insert(0) += 1;
    }
    Ok(Json(page.map(|stream| Row {
        name: stream.name.clone(),
        shards: stream.shards.len(),
        created_ms: stream.created_ms,
        subscriptions: readers.get(&stream.id).copied().unwrap_or_default(),
        traffic: traffic(&stream),
    })))
}

/// Sorts in ascending order. Equal streams stay in name order.
fn sort(streams: &mut [Arc<Stream>], by: Sort, traffic: impl Fn(&Stream) -> Traffic) {
    streams.sort_by(|one, other| {
        let by_rate = |rate: fn(Traffic) -> f64| rate(traffic(one)).total_cmp(&rate(traffic(other)));
        match by {
            Sort::Name => one.name.cmp(&other.name),
            Sort::Shards => one.shards.len().cmp(&other.shards.len()),
            Sort::CreatedMs => one.created_ms.cmp(&other.created_ms),
            Sort::RecordsIn => by_rate(|traffic| traffic.records_in),
            Sort::BytesIn => by_rate(|traffic| traffic.bytes_in),
            Sort::RecordsOut => by_rate(|traffic| traffic.records_out),
            Sort::BytesOut => by_rate(|traffic| traffic.bytes_out),
        }
    });
}

#[derive(Debug, Serialize)]
pub(super) struct Detail {
    name: String,
    created_ms: u64,
    /// 0 keeps records until they are trimmed.
    backlog_secs: u32,
    replication_factor: u32,
    records: u64,
    traffic: Traffic,
    subscriptions: Vec<String>,
    shards: Page<ShardRow>,
}

#[derive(Debug, Serialize)]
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
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ShardParams {
    page: usize,
}

pub(super) async fn show(
    View { node, seen, .. }: View,
    Path(name): Path<String>,
    Query(asked): Query<ShardParams>,
) -> Result<Json<Detail>, Problem> {
    let resources = node.stream(Right::Describe, &name).map_err(|error| problem(&error))?;
    let Resources { streams, log, .. } = resources;
    let found = with_store_timeout(streams.find(&name)).await?;
    let stream = found.ok_or_else(|| problem(&ServerError::new(Class::StreamNotFound, name)))?;
    let readers = node.visible_subscriptions("").into_iter();
    let readers = readers.filter(|subscription| subscription.stream == stream.id);
    let part = |point: u128| point as f64 / u128::MAX as f64;
    // A shard that is being deleted counts as empty.
    let held = |shard: &Shard| log.lag(shard.id, 0).unwrap_or_default();
    let records = stream.shards.iter().map(|shard| held(shard).records).sum();
    let shards = cut(stream.shards.iter().collect(), asked.page).map(|shard: &Shard| ShardRow {
        id: shard.id.to_string(),
        from: part(shard.start),
        to: part(shard.end),
        node: node.ownership.stateless(&shard.id.to_string(), |_| true).map(|node| node.0),
        records: held(shard).records,
        oldest_ms: held(shard).oldest_ms,
    });
    Ok(Json(Detail {
        name: stream.name.clone(),
        created_ms: stream.created_ms,
        backlog_secs: stream.backlog_secs,
        replication_factor: stream.replication_factor,
        records,
        traffic: seen.streams.get(&stream.id.0).map(Traffic::of).unwrap_or_default(),
        subscriptions: readers.map(|subscription| subscription.id.clone()).collect(),
        shards,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::StreamId;

    #[test]
    fn streams_of_the_same_traffic_stay_in_the_order_of_their_names() {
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
            sort(&mut streams, by, |stream| Traffic {
                records_in: rates[stream.id.0 as usize],
                ..Traffic::default()
            });
            streams.iter().map(|stream| stream.name.clone()).collect::<String>()
        };
        assert_eq!(names(Sort::Name, [4.0, 3.0, 2.0, 1.0]), "abcd");
        assert_eq!(names(Sort::RecordsIn, [5.0, 0.0, 7.5, 0.0]), "bdac");
        assert_eq!(names(Sort::BytesOut, [5.0, 0.0, 7.5, 0.0]), "abcd");
        assert_eq!(names(Sort::CreatedMs, [0.0; 4]), "dcba");
    }
}
