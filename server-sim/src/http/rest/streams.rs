//! REST endpoints for streams and their shards.

use super::calls::{Calls, Client};
use super::existing::accept_existing;
use super::input::{JsonBody, PathParams, QueryParams, bad_request};
use super::offset::Position;
use super::stream_changes::{given, given_flag};
use crate::http::context::HttpContext;
use crate::http::problem::Problem;
use axum::Json;
use chrono::{DateTime, SecondsFormat, Utc};
use hstreamdb_proto::api::{
    DeleteStreamRequest, GetStreamRequest, GetTailRecordIdRequest, ListStreamsRequest,
    ReadShardStreamRequest, RecordId, Shard, Stream, TrimShardRequest, TrimShardsRequest, TrimStreamRequest,
};
use hstreamdb_proto::management::{
    ChosenStreamSettings, CreateLimitedStreamRequest, GetStreamStorageRequest,
};
use hstreamdb_proto::metadata::{TRIM_BEFORE, TRIM_FORCE};
use hstreamdb_proto::partition::key_hash;
use prost_types::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new()
        .routes(routes!(list_streams, create_stream))
        .routes(routes!(get_stream, delete_stream))
        .routes(routes!(list_shards))
        .routes(routes!(get_shard))
        .routes(routes!(trim_stream))
}

/// A stream to create. The response of `GET` is also accepted.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewStream {
    /// Up to 255 letters, digits, `-` and `_`, starting with a letter.
    #[schema(min_length = 1, max_length = 255)]
    stream_name: String,
    /// Number of replicas of each record. Default: the server's setting.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 2147483647, value_type = u32, required = false)]
    replication_factor: Option<u32>,
    /// Retention in seconds; 0 keeps records forever.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 2147483647, default = 0, value_type = u32, required = false)]
    backlog_duration: Option<u32>,
    /// Number of shards.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 10000, default = 1, value_type = u32, required = false)]
    shard_count: Option<u32>,
    /// Size in bytes above which the oldest records are deleted; 0 is unlimited.
    #[serde(default, deserialize_with = "given")]
    #[schema(maximum = 9007199254740991_u64, default = 0, value_type = u64, required = false)]
    retention_bytes: Option<u64>,
    /// Seconds for which the stream remembers an idempotency key, at most its retention. Default: 120.
    #[serde(default, deserialize_with = "given")]
    #[schema(minimum = 1, maximum = 604800, value_type = u32, required = false)]
    idempotency_window_secs: Option<u32>,
    /// Succeed if the stream exists, and leave it unchanged. Another `shard_count` is an error, and other given
    /// settings that differ are reported in `warning`.
    #[serde(default, deserialize_with = "given_flag")]
    #[schema(value_type = bool, required = false, default = true)]
    if_not_exists: Option<bool>,
    /// Ignored.
    #[serde(rename = "creation_time")]
    _creation_time: Option<String>,
}

/// A stream.
#[derive(Debug, Serialize, ToSchema)]
struct StreamInfo {
    stream_name: String,
    replication_factor: u32,
    /// Retention in seconds; 0 keeps records forever.
    backlog_duration: u32,
    shard_count: u32,
    #[schema(format = DateTime)]
    creation_time: String,
}

impl From<Stream> for StreamInfo {
    fn from(stream: Stream) -> Self {
        StreamInfo {
            creation_time: format_time(stream.creation_time),
            stream_name: stream.stream_name,
            replication_factor: stream.replication_factor,
            backlog_duration: stream.backlog_duration,
            shard_count: stream.shard_count,
        }
    }
}

/// Formats a time as `2026-01-31T12:00:00.000Z`.
pub(super) fn format_time(time: Option<Timestamp>) -> String {
    let time = time.unwrap_or_default();
    let time = DateTime::<Utc>::from_timestamp(time.seconds, u32::try_from(time.nanos).unwrap_or_default());
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// The response to a successful change.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Done {
    /// Always `success`.
    msg: &'static str,
    /// With `if_not_exists`: the settings in which the existing resource differs from the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Builds the success response.
pub(super) fn done() -> Json<Done> {
    done_with(None)
}

pub(super) fn done_with(warning: Option<String>) -> Json<Done> {
    Json(Done { msg: "success", warning })
}

/// Lists all streams.
#[utoipa::path(get, path = "/v1/streams", tag = "Streams", responses((status = OK, body = [StreamInfo])))]
async fn list_streams(calls: Calls) -> Result<Json<Vec<StreamInfo>>, Problem> {
    let listed = calls
        .here(ListStreamsRequest {}, |mut client, request| async move { client.list_streams(request).await });
    Ok(Json(listed.await?.streams.into_iter().map(StreamInfo::from).collect()))
}

/// Creates a stream.
#[utoipa::path(post, path = "/v1/streams", tag = "Streams", request_body = NewStream, responses((status = OK, body = Done)))]
async fn create_stream(calls: Calls, JsonBody(new): JsonBody<NewStream>) -> Result<Json<Done>, Problem> {
    let NewStream {
        stream_name,
        replication_factor,
        backlog_duration,
        shard_count,
        retention_bytes,
        idempotency_window_secs,
        if_not_exists,
        ..
    } = new;
    let if_not_exists = if_not_exists.unwrap_or(true);
    let request = CreateLimitedStreamRequest {
        stream_name: stream_name.clone(),
        replication_factor,
        backlog_duration_secs: backlog_duration.unwrap_or(0),
        shard_count: shard_count.unwrap_or(1),
        retention_bytes: retention_bytes.unwrap_or(0),
        idempotency_window_secs,
    };
    let created = calls.manage(request).await.map(drop);
    let chosen = ChosenStreamSettings {
        replication_factor,
        backlog_duration_secs: backlog_duration,
        shard_count,
        retention_bytes,
        idempotency_window_secs,
    };
    let compare = async {
        let stream = find(&calls, stream_name.clone()).await?;
        if retention_bytes.is_none() && idempotency_window_secs.is_none() {
            return Ok(chosen.compare(&stream, 0, None));
        }
        let storage = calls.manage(GetStreamStorageRequest { stream_name }).await?;
        Ok(chosen.compare(&stream, storage.retention_bytes, storage.idempotency_window_secs))
    };
    accept_existing(created, if_not_exists, compare).await.map(done_with)
}

async fn find(calls: &Calls, name: String) -> Result<Stream, Problem> {
    let message = GetStreamRequest { name };
    let found = calls.here(message, |mut client, request| async move { client.get_stream(request).await });
    Ok(found.await?.stream.unwrap_or_default())
}

/// Describes a stream.
#[utoipa::path(get, path = "/v1/streams/{stream}", tag = "Streams", params(("stream" = String, Path)),
    responses((status = OK, body = StreamInfo)))]
async fn get_stream(calls: Calls, PathParams(name): PathParams<String>) -> Result<Json<StreamInfo>, Problem> {
    Ok(Json(find(&calls, name).await?.into()))
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Force {
    /// Delete the stream even if it has subscriptions. They keep the records they have not consumed yet.
    #[serde(default)]
    force: bool,
}

/// Deletes a stream with its records.
#[utoipa::path(delete, path = "/v1/streams/{stream}", tag = "Streams", params(("stream" = String, Path), Force),
    responses((status = OK, body = Done)))]
async fn delete_stream(
    calls: Calls,
    PathParams(stream_name): PathParams<String>,
    QueryParams(Force { force }): QueryParams<Force>,
) -> Result<Json<Done>, Problem> {
    let message = DeleteStreamRequest { stream_name, ignore_non_exist: false, force };
    calls.here(message, |mut client, request| async move { client.delete_stream(request).await }).await?;
    Ok(done())
}

/// A shard. Its ids are strings, because JavaScript numbers lack the precision.
#[derive(Debug, Serialize, ToSchema)]
struct ShardInfo {
    shard_id: String,
    /// Lowest MD5 hash of the keys in this shard.
    start_hash_range_key: String,
    /// Highest MD5 hash of the keys in this shard.
    end_hash_range_key: String,
    /// Id of the newest record. Its batch is 1000000000000000000 if the shard never had a record.
    #[serde(skip_serializing_if = "Option::is_none")]
    tail: Option<String>,
}

impl From<Shard> for ShardInfo {
    fn from(shard: Shard) -> Self {
        ShardInfo {
            shard_id: shard.shard_id.to_string(),
            start_hash_range_key: shard.start_hash_range_key,
            end_hash_range_key: shard.end_hash_range_key,
            tail: None,
        }
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct OfKey {
    /// List only the shard that this key maps to.
    key: Option<String>,
}

/// Lists the shards of a stream.
#[utoipa::path(get, path = "/v1/streams/{stream}/shards", tag = "Streams", params(("stream" = String, Path), OfKey),
    responses((status = OK, body = [ShardInfo])))]
async fn list_shards(
    calls: Calls,
    PathParams(stream): PathParams<String>,
    QueryParams(OfKey { key }): QueryParams<OfKey>,
) -> Result<Json<Vec<ShardInfo>>, Problem> {
    let mut shards = calls.shards(&stream).await?;
    if let Some(key) = key {
        let id = Ranges::of(&shards).shard(&key);
        shards.retain(|shard| Some(shard.shard_id) == id);
    }
    Ok(Json(shards.into_iter().map(ShardInfo::from).collect()))
}

/// Describes a shard, with its newest record.
#[utoipa::path(get, path = "/v1/streams/{stream}/shards/{shard}", tag = "Streams",
    params(("stream" = String, Path), ("shard" = String, Path, description = "Id of the shard", pattern = "^[0-9]{1,19}$")),
    responses((status = OK, body = ShardInfo)))]
async fn get_shard(
    calls: Calls,
    PathParams((stream, shard)): PathParams<(String, String)>,
) -> Result<Json<ShardInfo>, Problem> {
    let shards = calls.shards(&stream).await?;
    let shard_id = shard_among(&shards, &stream, &shard)?;
    let message = GetTailRecordIdRequest { stream_name: stream, shard_id };
    let tail =
        calls.here(message, |mut client, request| async move { client.get_tail_record_id(request).await });
    let tail = match tail.await?.tail_record_id {
        Some(tail) => Some(last_of_batch(&calls, tail).await?.to_string()),
        None => None,
    };
    let found = shards.into_iter().find(|shard| shard.shard_id == shard_id).unwrap_or_default();
    Ok(Json(ShardInfo { tail, ..found.into() }))
}

/// Returns the last record id in the batch of `id`, or `id` itself if the batch can no longer be read.
async fn last_of_batch(calls: &Calls, id: RecordId) -> Result<RecordId, Problem> {
    let at = Some(Position::Record(id).of_shard());
    let message = ReadShardStreamRequest {
        shard_id: id.shard_id,
        from: at,
        until: at,
        max_read_batches: 1,
        ..ReadShardStreamRequest::default()
    };
    let call = |mut client: Client, request| async move {
        let mut batches = client.read_shard_stream(request).await?.into_inner();
        batches.message().await.map(|message| Response::new(message.unwrap_or_default()))
    };
    let read = calls.here(message, call).await?.received_records;
    Ok(read.first().and_then(|batch| batch.record_ids.last()).copied().unwrap_or(id))
}

/// Parses a shard id and checks that it belongs to the stream.
///
/// # Errors
/// 400 if the text is not an id, 404 if the stream has no such shard.
pub(super) fn shard_among(shards: &[Shard], stream: &str, id: &str) -> Result<u64, Problem> {
    let digits = id.bytes().all(|byte| byte.is_ascii_digit());
    let number = id.parse::<u64>().ok().filter(|_| digits);
    let number = number
        .ok_or_else(|| bad_request(&format!("shard: {id:?} is not a shard id; shard ids are numbers")))?;
    if !shards.iter().any(|shard| shard.shard_id == number) {
        return Err(Problem::not_found(&format!("stream {stream} has no shard {number}")));
    }
    Ok(number)
}

/// Maps keys to shards by hash range.
#[derive(Debug)]
pub(super) struct Ranges(BTreeMap<u128, u64>);

impl Ranges {
    /// Builds the map from all shards of a stream.
    pub(super) fn of(shards: &[Shard]) -> Ranges {
        let end = |shard: &Shard| Some((shard.end_hash_range_key.parse().ok()?, shard.shard_id));
        Ranges(shards.iter().filter_map(end).collect())
    }

    /// Returns the shard of a key. The shards of a stream cover all keys.
    pub(super) fn shard(&self, key: &str) -> Option<u64> {
        self.0.range(key_hash(key)..).next().map(|(_, shard)| *shard)
    }
}

/// The records to delete.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Trim {
    /// `latest` deletes all records; a time, written as in reads, deletes the records before it. With
    /// `shard`, a record id deletes the records before that record's batch.
    before: Option<String>,
    /// Trim only this shard.
    shard: Option<String>,
    /// Record ids, as an alternative to `before`. Each shard is trimmed before the earliest of its records in
    /// this list.
    #[serde(default)]
    records: Vec<String>,
    /// Delete held records too. Their holders lose them.
    #[serde(default)]
    force: bool,
}

/// Deletes old records.
///
/// Without `force`, nothing is deleted if a reader holds one of them.
#[utoipa::path(post, path = "/v1/streams/{stream}/trim", tag = "Streams", params(("stream" = String, Path)),
    request_body = Trim, responses((status = OK, body = Done)))]
async fn trim_stream(
    calls: Calls,
    PathParams(stream): PathParams<String>,
    JsonBody(Trim { before, shard, records, force }): JsonBody<Trim>,
) -> Result<Json<Done>, Problem> {
    let shards = calls.shards(&stream).await?;
    let before = match before {
        None if shard.is_none() && !records.is_empty() => {
            return trim_shards(&calls, stream, records, None, force).await;
        }
        Some(before) if records.is_empty() => Position::parse("before", &before)?,
        _ => return Err(bad_request("give either `before`, with or without `shard`, or `records`")),
    };
    let shard = shard.map(|shard| shard_among(&shards, &stream, &shard)).transpose()?;
    match (before, shard) {
        (Position::Time(ms), shard) => {
            let named = shard.map(|shard| format!("{shard}-0-0")).into_iter().collect();
            trim_shards(&calls, stream, named, Some(ms), force).await
        }
        (Position::Record(id), Some(shard)) if id.shard_id == shard => {
            trim_shards(&calls, stream, vec![id.to_string()], None, force).await
        }
        (Position::Record(id), Some(shard)) => {
            Err(bad_request(&format!("before: record {id} is not of shard {shard}")))
        }
        (Position::Record(_), None) => {
            Err(bad_request("before: the id of a record needs its shard beside it"))
        }
        (end, Some(shard_id)) => {
            let message =
                TrimShardRequest { stream_name: stream, shard_id, trim_point: Some(end.of_shard()) };
            calls
                .here(message, |mut client, request| async move {
                    client.trim_shard(with_force(request, force)).await
                })
                .await?;
            Ok(done())
        }
        (end, None) => {
            let message = TrimStreamRequest { stream_name: stream, trim_point: end.of_stream() };
            calls
                .here(message, |mut client, request| async move {
                    client.trim_stream(with_force(request, force)).await
                })
                .await?;
            Ok(done())
        }
    }
}

fn with_force<M>(mut request: Request<M>, force: bool) -> Request<M> {
    if force {
        request.metadata_mut().insert(TRIM_FORCE, MetadataValue::from_static("true"));
    }
    request
}

/// Trims before the given records or, with `before_ms`, before that time in the shards that they name.
async fn trim_shards(
    calls: &Calls,
    stream_name: String,
    record_ids: Vec<String>,
    before_ms: Option<i64>,
    force: bool,
) -> Result<Json<Done>, Problem> {
    let message = TrimShardsRequest { stream_name, record_ids };
    let call = |mut client: Client, mut request: Request<TrimShardsRequest>| async move {
        if let Some(ms) = before_ms {
            request.metadata_mut().insert(TRIM_BEFORE, ms.into());
        }
        client.trim_shards(with_force(request, force)).await
    };
    calls.here(message, call).await?;
    Ok(done())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::partition::even_range;

    #[test]
    fn key_routing_matches_the_upstream_clients() {
        // The test vectors of the upstream clients.
        for (count, key, expected) in
            [(1, "", 0), (2, "", 1), (3, "key1", 2), (16, "hello", 5), (16, "中文", 10)]
        {
            let shard = |index| {
                let (start, end) = even_range(index, count);
                let (start_hash_range_key, end_hash_range_key) = (start.to_string(), end.to_string());
                Shard {
                    shard_id: u64::from(index),
                    start_hash_range_key,
                    end_hash_range_key,
                    ..Shard::default()
                }
            };
            let shards: Vec<Shard> = (0..count).rev().map(shard).collect();
            assert_eq!(Ranges::of(&shards).shard(key), Some(expected), "{key:?} among {count}");
        }
    }
}
