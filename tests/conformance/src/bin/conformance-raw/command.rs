//! Reads the arguments of an adapter command.

use hstreamdb_proto::api::{self, h_stream_api_client::HStreamApiClient};
use serde_json::Value;
use tonic::{Status, transport::Channel};

pub type Client = HStreamApiClient<Channel>;
pub type Answer = Result<Value, Status>;

pub fn text<'a>(command: &'a Value, name: &str) -> &'a str {
    command[name].as_str().unwrap_or_default()
}

pub fn option<'a>(command: &'a Value, name: &str) -> &'a Value {
    &command["options"][name]
}

pub fn number(value: &Value, otherwise: i64) -> i64 {
    value.as_i64().unwrap_or(otherwise)
}

pub fn missing(what: &str) -> Status {
    Status::invalid_argument(format!("no {what}"))
}

/// Reads the shard id: a number, or a string if it does not fit a double.
pub fn shard(command: &Value) -> Result<u64, Status> {
    let id = &command["shard_id"];
    id.as_u64().or_else(|| id.as_str()?.parse().ok()).ok_or_else(|| missing("shard"))
}

pub fn ids(command: &Value) -> Result<Vec<api::RecordId>, Status> {
    let ids = command["ids"].as_array().ok_or_else(|| missing("ids"))?;
    ids.iter().map(|id| id.as_str().unwrap_or_default().parse().map_err(|_| missing("record id"))).collect()
}

pub fn shard_offset(value: &Value) -> Result<Option<api::ShardOffset>, Status> {
    use api::shard_offset::Offset;
    let Some(text) = value.as_str() else { return Ok(None) };
    let offset = match text {
        "earliest" => Offset::SpecialOffset(api::SpecialOffset::Earliest as i32),
        "latest" => Offset::SpecialOffset(api::SpecialOffset::Latest as i32),
        _ if text.contains('-') => Offset::RecordOffset(text.parse().map_err(|_| missing("record id"))?),
        _ => Offset::TimestampOffset(api::TimestampOffset {
            timestamp_in_ms: text.parse().map_err(|_| missing("offset"))?,
            strict_accuracy: true,
        }),
    };
    Ok(Some(api::ShardOffset { offset: Some(offset) }))
}

pub fn stream_offset(value: &Value) -> Result<Option<api::StreamOffset>, Status> {
    use api::{shard_offset::Offset as Of, stream_offset::Offset};
    let Some(offset) = shard_offset(value)?.and_then(|offset| offset.offset) else { return Ok(None) };
    let offset = match offset {
        Of::SpecialOffset(special) => Offset::SpecialOffset(special),
        Of::TimestampOffset(time) => Offset::TimestampOffset(time),
        Of::RecordOffset(_) => return Err(missing("offset of a whole stream")),
    };
    Ok(Some(api::StreamOffset { offset: Some(offset) }))
}
