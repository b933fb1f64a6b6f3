//! Builds the body and the idempotency key of a request.

use crate::json;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use hstreamdb_proto::change::field::{CHANGE, DELETE, DELETED_AT, ORDER, RECORD_ID};
use serde::de::IgnoredAny;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The fields in which the server wraps a payload that is not a JSON object.
const PAYLOAD: &str = "_payload";
const ENCODING: &str = "_payload_encoding";
pub const JSON: &str = "application/json";

/// A record as the receiver gets it.
#[derive(Debug)]
pub struct Record {
    /// Its id in its stream, which only HStream sends.
    pub id: Option<String>,
    /// The idempotency key.
    pub key: String,
    pub content_type: &'static str,
    pub content: Bytes,
}

/// The content of a request.
#[derive(Debug)]
pub struct Body {
    pub key: String,
    pub content_type: &'static str,
    pub content: Bytes,
}

/// The settings that shape the body.
#[derive(Debug, Clone)]
pub struct Format {
    /// Whether records are elements of an array. Other payloads than objects then stay wrapped.
    pub is_batched: bool,
    pub id_field: Option<String>,
}

impl Format {
    /// Removes the server's fields from the `data` of a message. The rest keeps its exact text. `is_view` says whether
    /// the record is a change of a view.
    ///
    /// # Errors
    /// The data is not a JSON object.
    pub fn record(&self, data: &str, is_view: bool) -> serde_json::Result<Record> {
        let mut fields = Vec::new();
        // The text of a field runs from the previous delimiter to the end of its value.
        let mut end = 0;
        json::members(data, |name, value| {
            let start = end + data[end..].find(['{', ',']).map_or(0, |at| at + 1);
            end = value.as_ptr() as usize - data.as_ptr() as usize + value.len();
            fields.push((name, value, &data[start..end]));
        })?;
        let text = |wanted: &str| {
            let (_, value, _) = fields.iter().rfind(|(name, ..)| name == wanted)?;
            serde_json::from_str::<String>(value).ok()
        };
        let id = text(RECORD_ID);
        // Without an id, only the attempts of this run can share a key.
        let key = id.clone().filter(|id| !id.is_empty() && id.bytes().all(|byte| byte.is_ascii_graphic()));
        let key = key.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        let is_deletion = is_view && text(CHANGE).is_some_and(|change| change == DELETE);
        let is_added = |name: &str| name == RECORD_ID || name == ORDER || (is_deletion && name == DELETED_AT);
        let own = || fields.iter().filter(|(name, ..)| !is_added(name));
        let may_be_wrapped = !self.is_batched && own().all(|(name, ..)| name == PAYLOAD || name == ENCODING);
        let unwrapped = may_be_wrapped.then(|| unwrap(text(PAYLOAD)?, text(ENCODING))).flatten();
        let (content_type, content) = unwrapped.unwrap_or_else(|| {
            let id_field = self.id_field.as_deref();
            let added = id_field.map(|name| format!("{}:{}", Value::from(name), Value::from(key.as_str())));
            let own = own().filter(|(name, ..)| Some(&**name) != id_field).map(|(.., text)| *text);
            let members: Vec<&str> = added.as_deref().into_iter().chain(own).collect();
            let closing = if fields.is_empty() { "}" } else { &data[end..] };
            (JSON, format!("{{{}{closing}", members.join(",")).into())
        });
        Ok(Record { id, key, content_type, content })
    }

    /// Returns the body for these records. The key of a batch depends only on the keys of its records.
    pub fn body(&self, records: &[Record]) -> Body {
        if let ([record], false) = (records, self.is_batched) {
            let Record { key, content_type, content, .. } = record;
            return Body { key: key.clone(), content_type, content: content.clone() };
        }
        let mut content =
            Vec::with_capacity(records.iter().map(|record| record.content.len() + 1).sum::<usize>() + 1);
        let mut keys = Sha256::new();
        for record in records {
            content.push(if content.is_empty() { b'[' } else { b',' });
            content.extend_from_slice(&record.content);
            keys.update(&record.key);
            keys.update("\n");
        }
        content.push(b']');
        Body {
            key: BASE64_URL_SAFE_NO_PAD.encode(keys.finalize()),
            content_type: JSON,
            content: content.into(),
        }
    }
}

/// Returns the content type and the original bytes of a wrapped payload.
fn unwrap(payload: String, encoding: Option<String>) -> Option<(&'static str, Bytes)> {
    match encoding.as_deref() {
        Some("base64") => {
            Some(("application/octet-stream", base64::prelude::BASE64_STANDARD.decode(payload).ok()?.into()))
        }
        Some(_) => None,
        None if serde_json::from_str::<IgnoredAny>(&payload).is_ok() => Some((JSON, payload.into())),
        None => Some(("text/plain; charset=utf-8", payload.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SINGLE: Format = Format { is_batched: false, id_field: None };

    fn record(format: &Format, data: &str) -> Record {
        format.record(&data.replace("ID", r#""_hstream_record_id":"7-1-0""#), true).unwrap()
    }

    #[test]
    fn only_the_servers_fields_are_removed() {
        for (data, expected) in [
            (r#"{ID,"b": 1.2500, "a":{"x":[1, 2]} }"#, r#"{"b": 1.2500, "a":{"x":[1, 2]} }"#),
            (r#"{"a,{":"},",ID,"z":1,"_hstream_order":"1"}"#, r#"{"a,{":"},","z":1}"#),
            ("{ID}", "{}"),
            (
                r#"{ID,"_hstream_change":"delete","_ab_cdc_deleted_at":"t"}"#,
                r#"{"_hstream_change":"delete"}"#,
            ),
            (r#"{ID,"_ab_cdc_deleted_at":"t"}"#, r#"{"_ab_cdc_deleted_at":"t"}"#),
            (r#"{ID,"_payload":"x","b":1}"#, r#"{"_payload":"x","b":1}"#),
            (r#"{ID,"_payload":7}"#, r#"{"_payload":7}"#),
        ] {
            let Record { key, content_type, content, .. } = record(&SINGLE, data);
            assert_eq!((&*key, content_type, &content[..]), ("7-1-0", JSON, expected.as_bytes()), "{data}");
        }
        assert_eq!(record(&SINGLE, "{ }").content, "{}");
    }

    #[test]
    fn other_payloads_are_unwrapped_unless_they_are_batched() {
        for (data, kind, expected) in [
            (r#"{ID,"_payload":"a\nb"}"#, "text/plain; charset=utf-8", &b"a\nb"[..]),
            (r#"{ID,"_payload":"[1.50]"}"#, JSON, b"[1.50]"),
            (r#"{ID,"_payload":"/wA=","_payload_encoding":"base64"}"#, "application/octet-stream", b"\xff\0"),
        ] {
            let single = record(&SINGLE, data);
            assert_eq!((single.content_type, &single.content[..]), (kind, expected));
            assert_eq!(record(&Format { is_batched: true, ..SINGLE }, data).content, data.replace("ID,", ""));
        }
    }

    #[test]
    fn batch_key_depends_on_the_ids_and_their_order() {
        let format = Format { is_batched: true, id_field: Some("id".into()) };
        let body = |ids: &[&str]| {
            let data = ids.iter().map(|id| format!(r#"{{"_hstream_record_id":"{id}","id":0,"a":1}}"#));
            format.body(&data.map(|data| record(&format, &data)).collect::<Vec<_>>())
        };
        assert_eq!(body(&["1", "2"]).content, r#"[{"id":"1","a":1},{"id":"2","a":1}]"#);
        assert_eq!(body(&["1", "2"]).key, body(&["1", "2"]).key);
        for other in [&["2", "1"][..], &["12"], &["1"]] {
            assert_ne!(body(&["1", "2"]).key, body(other).key);
        }
    }

    #[test]
    fn equal_records_without_ids_get_different_keys() {
        assert_ne!(record(&SINGLE, r#"{"a":1}"#).key, record(&SINGLE, r#"{"a":1}"#).key);
    }
}
