//! `CREATE STREAM` without a query.

use super::catalog::stream_json;
use crate::api::stream;
use crate::error::{Class, Result};
use crate::node::access::Access;
use hstream_query::engine::Options;
use hstreamdb_proto::management::{ChosenStreamSettings, Comparison, CreateLimitedStreamRequest};
use serde_json::{Value, json};

/// Default retention of a stream created by SQL, in seconds.
const DEFAULT_RETENTION_SECS: u32 = 7 * 24 * 3600;

/// Creates a stream. With `if_not_exists`, an existing stream gives no row, or a warning if its settings differ.
pub(super) async fn create_stream(
    node: &Access,
    name: String,
    options: &Options,
    retention_bytes: Option<u64>,
    if_not_exists: bool,
) -> Result<Vec<Value>> {
    let chosen = ChosenStreamSettings {
        replication_factor: options.replicate,
        backlog_duration_secs: options
            .duration
            .map(|kept| u32::try_from(kept.as_secs().max(1)).unwrap_or(u32::MAX)),
        shard_count: options.shards,
        retention_bytes,
    };
    let request = CreateLimitedStreamRequest {
        stream_name: name.clone(),
        replication_factor: chosen.replication_factor,
        backlog_duration_secs: chosen.backlog_duration_secs.unwrap_or(DEFAULT_RETENTION_SECS),
        shard_count: chosen.shard_count.unwrap_or(1),
        retention_bytes: retention_bytes.unwrap_or(0),
    };
    match stream::create_limited(node, request).await {
        Ok(created) => Ok(vec![json!({"created_stream": stream_json(&created)})]),
        Err(error) if if_not_exists && error.class() == Some(Class::StreamExists) => {
            // The creation has checked the caller's rights and fetched the stream.
            let streams = &node.as_server().streams;
            let compared = streams.by_name(&name).map(|existing| {
                chosen.compare(&stream::describe(&existing), streams.retention_bytes(&existing))
            });
            Ok(match compared {
                // Released programs rely on the statement succeeding.
                Some(Comparison::Differs(text) | Comparison::Conflicts(text)) => {
                    vec![json!({"warning": text})]
                }
                Some(Comparison::Same) | None => Vec::new(),
            })
        }
        Err(error) => Err(error),
    }
}
