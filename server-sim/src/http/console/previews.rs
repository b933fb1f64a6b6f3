//! Console endpoints that count what a seek or a trim would do. They change nothing.

use super::error::{problem, with_store_timeout};
use super::subscriptions::owner_report;
use super::view::Viewer;
use crate::auth::Right;
use crate::http::problem::Problem;
use crate::http::rest::Position;
use crate::store::{Measured, ShardId, StoreError};
use crate::subscription;
use axum::Json;
use axum::extract::{Path, Query};
use axum::http::StatusCode;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Maximum shards measured concurrently.
const MAX_CONCURRENT_SHARDS: usize = 64;

#[derive(Debug, Deserialize)]
pub(super) struct SeekParams {
    to: String,
}

/// The effect of a seek.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct SeekPreview {
    /// The growth of the lag in the shards that move back.
    returned: u64,
    /// The decrease of the lag in the shards that move forward.
    skipped: u64,
    lag_before: u64,
    lag_after: u64,
    is_estimate: bool,
    consumers: u32,
}

pub(super) async fn seek(
    viewer: Viewer,
    Path(id): Path<String>,
    Query(SeekParams { to }): Query<SeekParams>,
) -> Result<Json<SeekPreview>, Problem> {
    let definition = viewer.subscription(Right::Read, &id)?;
    let subscriptions = &viewer.node.as_server().subscriptions;
    let position = match Position::parse("to", &to)? {
        Position::Earliest => subscription::Position::Earliest,
        Position::Latest => subscription::Position::Latest,
        Position::Time(ms) => subscription::Position::Time(u64::try_from(ms).unwrap_or(0)),
        Position::Record(record) if definition.start.contains_key(&record.shard_id) => {
            subscription::Position::Record(record)
        }
        Position::Record(record) => {
            let text = format!("record {record} is not in the stream of this subscription");
            return Err(Problem::new(StatusCode::BAD_REQUEST, &text));
        }
    };
    let moved: HashMap<ShardId, Measured> =
        with_store_timeout(subscriptions.lag_after_seek(&id, position)).await?.into_iter().collect();
    let report = owner_report(&viewer.node, &id).await;
    let (_, now, is_estimate) = report.map_err(|why| Problem::new(StatusCode::SERVICE_UNAVAILABLE, &why))?;
    let is_estimate = is_estimate || moved.values().any(|after| after.is_estimate);
    let mut preview = SeekPreview { is_estimate, consumers: now.consumer_count, ..SeekPreview::default() };
    for shard in &now.shards {
        let before = shard.records_behind;
        let after = moved.get(&shard.id).map_or(before, |after| after.lag.records);
        preview.returned += after.saturating_sub(before);
        preview.skipped += before.saturating_sub(after);
        preview.lag_before += before;
        preview.lag_after += after;
    }
    Ok(Json(preview))
}

#[derive(Debug, Deserialize)]
pub(super) struct TrimParams {
    before: String,
}

/// The effect of a trim.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct TrimPreview {
    deleted: u64,
    deleted_bytes: u64,
    kept: u64,
    is_estimate: bool,
}

pub(super) async fn trim(
    viewer: Viewer,
    Path(name): Path<String>,
    Query(TrimParams { before }): Query<TrimParams>,
) -> Result<Json<TrimPreview>, Problem> {
    let of = viewer.stream(Right::Manage, &name).await?;
    let log = &viewer.node.stream(Right::Manage, &name).map_err(|error| problem(&error))?.log;
    let before_ms = match Position::parse("before", &before)? {
        Position::Latest => None,
        Position::Time(ms) => Some(u64::try_from(ms).unwrap_or(0)),
        Position::Earliest | Position::Record(_) => {
            return Err(Problem::new(StatusCode::BAD_REQUEST, "before: expected a time or latest"));
        }
    };
    let shards: Vec<ShardId> = of.shards.iter().map(|shard| shard.id).collect();
    let measured = async {
        log.catch_up(&shards).await?;
        let each = stream::iter(shards).map(|shard| async move {
            let kept = match before_ms {
                Some(ms) => log.measure(shard, log.find_kept(shard, ms).await?.saturating_sub(1)).await?,
                None => Measured::default(),
            };
            Ok::<_, StoreError>((log.measure(shard, 0).await?, kept))
        });
        Ok(each.buffer_unordered(MAX_CONCURRENT_SHARDS).try_collect::<Vec<_>>().await?)
    };
    let measured = with_store_timeout(measured).await?;
    let all: Measured = measured.iter().map(|(all, _)| *all).sum();
    let kept: Measured = measured.iter().map(|(_, kept)| *kept).sum();
    Ok(Json(TrimPreview {
        deleted: all.lag.records.saturating_sub(kept.lag.records),
        deleted_bytes: all.bytes.saturating_sub(kept.bytes),
        kept: kept.lag.records,
        is_estimate: all.is_estimate || kept.is_estimate,
    }))
}
