//! The JSON form of records. A record that was read can be appended again unchanged.

use super::stream_changes::given;
use super::streams::format_time;
use super::text::Text;
use crate::http::problem::Problem;
use crate::limits::Charge;
use crate::records::content::Content;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hstreamdb_proto::api::h_stream_record_header::Flag;
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader, RecordId};
use hstreamdb_proto::sql_value::struct_codec::{Refused, struct_of};
use prost::Message as _;
use prost_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tokio::sync::Semaphore;
use utoipa::ToSchema;

/// Records up to this size are encoded inline, without the blocking thread pool.
const MAX_INLINE_BYTES: usize = 64 * 1024;
/// Maximum bytes of larger records that all requests encode concurrently. Encoding an object briefly takes
/// many times its size.
const MAX_ENCODING_BYTES: u32 = 64 << 20;
static ENCODING_PERMITS: Semaphore = Semaphore::const_new(MAX_ENCODING_BYTES as usize);

/// The payload type, as all clients see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Type {
    /// Bytes.
    #[serde(alias = "raw")]
    Raw,
    /// An object, in which long numbers and other types have labels.
    #[serde(alias = "hrecord")]
    Hrecord,
}

/// How `data` represents the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Encoding {
    /// The payload is the JSON text of `data`.
    Json,
    /// The payload is the text in `data`.
    Text,
    /// `data` has the bytes in base64.
    Base64,
}

/// ISO 8601 text, which is in UTC unless it has an offset, or milliseconds since 1970.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(untagged)]
#[serde(expecting = "expected a time such as 2026-01-31T13:00:00Z, or milliseconds since 1970")]
pub(super) enum GivenTime {
    Text(String),
    Millis(f64),
}

impl GivenTime {
    pub(super) fn into_text(self) -> String {
        match self {
            GivenTime::Text(text) => text,
            GivenTime::Millis(ms) => ms.ceil().to_string(),
        }
    }
}

/// A record to append.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRecord {
    /// The partition key. Records with the same key keep their order.
    key: Option<String>,
    /// String attributes of the record.
    #[serde(default)]
    attributes: HashMap<String, String>,
    /// Default: `HRECORD` for an object without `encoding`, otherwise `RAW`.
    r#type: Option<Type>,
    /// For `RAW` only. Default: `text` for a string, otherwise `json`.
    encoding: Option<Encoding>,
    /// The payload.
    #[schema(value_type = serde_json::Value)]
    data: Box<RawValue>,
    /// Records with the same `key` and idempotency key are stored once within the stream's window.
    #[schema(min_length = 1, max_length = 1024)]
    pub(super) idempotency_key: Option<String>,
    /// Subscriptions deliver the record no earlier than this time. It must be within the stream's retention.
    pub(super) deliver_at: Option<GivenTime>,
    /// Like `deliver_at`, in milliseconds after the append.
    #[serde(default, deserialize_with = "given")]
    #[schema(value_type = u64, required = false)]
    pub(super) delay_ms: Option<u64>,
    /// Ignored: the server assigns the id.
    #[serde(rename = "id")]
    _id: Option<String>,
    /// Ignored.
    #[serde(rename = "time")]
    _time: Option<String>,
}

impl NewRecord {
    /// Converts to the protobuf record, with `key` as the default key.
    ///
    /// # Errors
    /// A message that says why `data` is invalid.
    pub(super) fn into_wire(self, key: &str) -> Result<HStreamRecord, String> {
        let json = self.data.get();
        let is_string = json.starts_with('"');
        let string = || match serde_json::from_str::<String>(json) {
            Ok(text) => Ok(text),
            Err(_) if is_string => Err("data: the string holds half a surrogate pair".to_owned()),
            Err(_) => Err("data must be a string for this encoding".to_owned()),
        };
        let is_object = json.starts_with('{');
        let hrecord = self.r#type.map_or(is_object && self.encoding.is_none(), |kind| kind == Type::Hrecord);
        let payload = match self.encoding {
            _ if hrecord => struct_of(json).map_err(not_an_hrecord)?.encode_to_vec(),
            Some(Encoding::Base64) => {
                BASE64_STANDARD.decode(string()?).map_err(|error| format!("data is not base64: {error}"))?
            }
            Some(Encoding::Text) => string()?.into_bytes(),
            None if is_string => string()?.into_bytes(),
            Some(Encoding::Json) | None => json.as_bytes().to_vec(),
        };
        let flag = if hrecord { Flag::Json } else { Flag::Raw };
        Ok(raw_record(flag, self.key.unwrap_or_else(|| key.to_owned()), self.attributes, payload))
    }
}

fn not_an_hrecord(refused: Refused) -> String {
    format!(
        "data: an HRECORD cannot hold this value, because {refused}; send the type RAW, which keeps the text"
    )
}

/// Builds a RAW record.
pub(super) fn raw(key: String, payload: Vec<u8>) -> HStreamRecord {
    raw_record(Flag::Raw, key, HashMap::new(), payload)
}

fn raw_record(
    flag: Flag,
    key: String,
    attributes: HashMap<String, String>,
    payload: Vec<u8>,
) -> HStreamRecord {
    let header = HStreamRecordHeader { flag: flag as i32, attributes, key };
    HStreamRecord { header: Some(header), payload: payload.into() }
}

/// A stored record.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "it is there for the document")]
pub(super) struct StoredRecord {
    /// `<shard>-<batch>-<index>`.
    id: String,
    /// The time of the append.
    #[schema(format = DateTime)]
    time: String,
    key: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
    r#type: Type,
    encoding: Encoding,
    /// The payload. Numbers keep all their digits, even beyond JavaScript's precision.
    #[schema(value_type = serde_json::Value)]
    data: Box<RawValue>,
}

/// Encodes a record of a batch as the JSON of a [`StoredRecord`]. Data that does not decode as a record is
/// treated as raw bytes.
///
/// # Errors
/// 500 if the node stops during encoding.
pub(super) async fn shown(
    id: RecordId,
    time: Option<Timestamp>,
    stored: Bytes,
    charge: Option<&Arc<Charge>>,
) -> Result<Text, Problem> {
    if stored.len() <= MAX_INLINE_BYTES {
        return Ok(write(id, time, &stored));
    }
    // The semaphore is never closed.
    let _guard = ENCODING_PERMITS
        .acquire_many(u32::try_from(stored.len()).unwrap_or(MAX_ENCODING_BYTES).min(MAX_ENCODING_BYTES))
        .await
        .ok();
    let written = tokio::task::spawn_blocking(move || write(id, time, &stored)).await;
    let written =
        written.map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()));
    Ok(written?.charged(charge))
}

fn write(id: RecordId, time: Option<Timestamp>, stored: &Bytes) -> Text {
    let mut scratch = Vec::new();
    let content = match Content::read(stored, &mut scratch) {
        Content::Object(text) | Content::Text(text) => text.as_bytes(),
        Content::Binary(bytes) => bytes,
    };
    // Avoid a copy, unless the content had to be converted to text.
    let is_stored = stored.as_ptr_range().contains(&content.as_ptr());
    let content = if is_stored { stored.slice_ref(content) } else { scratch.into() };
    let text = std::str::from_utf8(&content).ok();
    let json =
        text.and_then(|text| serde_json::from_str::<&RawValue>(text).ok()).map(|json| json.get().as_bytes());
    let encoding = match (json, text) {
        (Some(_), _) => "json",
        (None, Some(_)) => "text",
        (None, None) => "base64",
    };
    let header = HStreamRecord::decode(stored.clone()).ok().and_then(|record| record.header);
    let is_object = header.as_ref().is_some_and(|header| header.flag == Flag::Json as i32)
        && json.is_some_and(|json| json.starts_with(b"{"));
    let HStreamRecordHeader { attributes, key, .. } = header.unwrap_or_default();

    let mut record = Text::default();
    record.push(&format!(r#"{{"id":"{id}","time":"{}","key":"#, format_time(time)));
    record.push_string(key);
    let mut attributes: Vec<(String, String)> = attributes.into_iter().collect();
    attributes.sort_unstable();
    let mut separator = r#","attributes":{"#;
    for (name, value) in attributes {
        record.push(separator);
        record.push_string(name);
        record.push(":");
        record.push_string(value);
        separator = ",";
    }
    if separator == "," {
        record.push("}");
    }
    let kind = if is_object { "HRECORD" } else { "RAW" };
    record.push(&format!(r#","type":"{kind}","encoding":"{encoding}","data":"#));
    match (json, text) {
        (Some(json), _) => record.push_json(content.slice_ref(json)),
        (None, Some(_)) => record.push_string(content.clone()),
        (None, None) => record.push_base64(content.clone()),
    }
    record.push("}");
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::rest::input::parse;

    fn appended(json: &str) -> Result<HStreamRecord, String> {
        parse::<NewRecord>(json.as_bytes()).map_err(|problem| problem.message)?.into_wire("")
    }

    fn read(record: HStreamRecord) -> String {
        let id = RecordId { shard_id: 7, batch_id: 1, batch_index: 2 };
        String::from_utf8(write(id, None, &record.encode_to_vec().into()).whole()).unwrap()
    }

    /// Returns the fields that describe a record's payload.
    fn content(record: HStreamRecord) -> String {
        let text = read(record);
        text.split_once(r#""type":"#).unwrap().1.trim_end_matches('}').to_owned() + "}"
    }

    #[test]
    fn raw_payloads_are_shown_as_json_text_or_base64_with_exact_numbers() {
        for (payload, expected) in [
            (
                &b"{\"id\":123456789012345678901234567890.10}"[..],
                r#""RAW","encoding":"json","data":{"id":123456789012345678901234567890.10}"#,
            ),
            (b"[1,\r\n 2]", r#""RAW","encoding":"json","data":[1,   2]"#),
            (b"5", r#""RAW","encoding":"json","data":5"#),
            (b"five \"5\"\n", r#""RAW","encoding":"text","data":"five \"5\"\n""#),
            (b"", r#""RAW","encoding":"text","data":"""#),
            (b"\xff\x00", r#""RAW","encoding":"base64","data":"/wA=""#),
        ] {
            let shown = content(raw(String::new(), payload.to_vec()));
            assert_eq!(shown.trim_end_matches('}'), expected.trim_end_matches('}'));
        }
    }

    #[test]
    fn read_output_round_trips_through_append() {
        for json in [
            r#"{"key":"k","attributes":{"a":"b"},"data":{"n":1,"t":"x"}}"#,
            r#"{"data":"text"}"#,
            r#"{"data":"5"}"#,
            r#"{"encoding":"json","data":"5"}"#,
            r#"{"type":"RAW","data":{"id":9007199254740993}}"#,
            r#"{"encoding":"base64","data":"/wA="}"#,
            r#"{"data":null}"#,
            r#"{"type":"HRECORD","data":{}}"#,
        ] {
            let first = appended(json).unwrap();
            let again = appended(&read(first.clone())).unwrap();
            assert_eq!(again, first, "{json}");
        }
    }

    #[test]
    fn invalid_record_is_refused_with_the_reason() {
        for (json, expected_text) in [
            (r#"{"key":"k"}"#, "missing field `data`"),
            (r#"{"keys":"k","data":1}"#, "unknown field `keys`"),
            (r#"{"type":"HRECORD","data":"x"}"#, "it is JSON of another type"),
            (r#"{"data":{"id":123456789012345678901234567890123456789}}"#, "38 digits"),
            (r#"{"encoding":"base64","data":"?"}"#, "data is not base64"),
            (r#"{"encoding":"base64","data":1}"#, "data must be a string"),
            (r#"{"encoding":"text","data":[]}"#, "data must be a string"),
            (r#"{"data":"\ud800"}"#, "surrogate"),
            (r#"{"type":"CSV","data":1}"#, "at type: unknown variant `CSV`"),
        ] {
            let reason = appended(json).unwrap_err();
            assert!(reason.contains(expected_text), "{json}: {reason}");
        }
    }
}
