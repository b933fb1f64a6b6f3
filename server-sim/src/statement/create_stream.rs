//! `CREATE STREAM` without a query.

use super::catalog::stream_json;
use super::columns::columns_json;
use super::outcome::Reply;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::operations::stream;
use crate::query::{Parsed, StreamCreation};
use hstream_query::engine::Schema;
use hstreamdb_proto::management::{ChosenStreamSettings, Comparison, CreateLimitedStreamRequest};

/// Creates a stream. With `if_not_exists`, an existing stream gives no row, or warnings if its settings or columns
/// differ.
pub(super) async fn create_stream(node: &Access, creation: StreamCreation, parsed: &Parsed) -> Result<Reply> {
    let StreamCreation { name, schema, options, retention_bytes, idempotency_window_secs, if_not_exists } =
        creation;
    let refuses_differences = !if_not_exists && parsed.refuses_differences();
    let if_not_exists = if_not_exists || parsed.accepts_existing();
    let chosen = ChosenStreamSettings {
        replication_factor: options.replicate,
        backlog_duration_secs: options
            .duration
            .map(|kept| u32::try_from(kept.as_secs().max(u64::from(!kept.is_zero()))).unwrap_or(u32::MAX)),
        shard_count: options.shards,
        retention_bytes,
        idempotency_window_secs,
    };
    let request = CreateLimitedStreamRequest {
        stream_name: name.clone(),
        replication_factor: chosen.replication_factor,
        backlog_duration_secs: chosen.backlog_duration_secs.unwrap_or(0),
        shard_count: chosen.shard_count.unwrap_or(1),
        retention_bytes: retention_bytes.unwrap_or(0),
        idempotency_window_secs,
    };
    let namesake = queries(node)?.check_stream_name(node.caller(), &name)?;
    match stream::create_declared(node, request, schema.clone()).await {
        Ok(created) => {
            let mut created = stream_json(&created);
            if schema.is_some() {
                created["columns"] = columns_json(schema.as_deref());
            }
            Ok(Reply::row("created_stream", created).with_warnings(namesake))
        }
        Err(error) if if_not_exists && error.class() == Some(Class::StreamExists) => {
            // The creation has checked the caller's rights and fetched the stream.
            let streams = &node.as_server().streams;
            let Some(existing) = streams.by_name(&name) else { return Ok(Reply::default()) };
            let settings = match chosen.compare(
                &stream::describe(&existing),
                streams.retention_bytes(&existing),
                Some(streams.idempotency_window_secs(&existing)),
            ) {
                Comparison::Differs(text) | Comparison::Conflicts(text) => Some(text),
                Comparison::Same => None,
            };
            let columns =
                schema.and_then(|wanted| other_columns(&name, &wanted, streams.schema(&existing).as_deref()));
            if refuses_differences && let Some(difference) = settings.as_ref().or(columns.as_ref()) {
                return Err(ServerError::explained(Class::StreamExists, difference.clone()));
            }
            Ok(Reply::default().with_warnings(settings).with_warnings(columns))
        }
        Err(error) => Err(error),
    }
}

/// Returns the warning for an existing stream that does not have the wanted columns.
fn other_columns(name: &str, wanted: &Schema, existing: Option<&Schema>) -> Option<String> {
    let columns = match existing {
        Some(existing) if existing == wanted => return None,
        Some(existing) => format!("with other columns, {}", existing.column_list()),
        None => "without declared columns".to_owned(),
    };
    Some(format!("stream {name} already exists {columns}; ALTER STREAM changes them"))
}
