//! Encodes and decodes metadata changes as bucket messages.

use super::bucket::Bucket;
use super::chain::Chain;
use super::key;
use async_nats::HeaderMap;
use bytes::Bytes;
use std::time::Duration;

/// The write id, by which the servers deduplicate retries.
const ID: &str = "Nats-Msg-Id";
/// The expected last sequence of the subject.
const EXPECTED: &str = "Nats-Expected-Last-Subject-Sequence";
/// Applies the expected sequence to another subject.
const EXPECTED_SUBJECT: &str = "Nats-Expected-Last-Subject-Sequence-Subject";
/// The message's time to live.
const TTL: &str = "Nats-TTL";
/// Marks a deletion, as NATS key-value tools do.
const OPERATION: &str = "KV-Operation";
/// The previous writes of this key; see [`Chain`].
const CHAIN: &str = "Hstream-Chain";
/// CRC32C of the key and the value in hexadecimal.
const CHECKSUM: &str = "Hstream-Crc32c";

/// How long the servers and the mirror keep the tombstones of deleted keys.
pub(super) const REMOVAL_TTL: Duration = Duration::from_secs(600);
/// Upper bound of a change's header size.
pub(super) const MAX_HEADER_BYTES: usize = 1024;

/// The content of a key after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    Value(Bytes),
    Absent,
    /// It does not match its checksum.
    Damaged,
}

/// A change as it was stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) content: Content,
    /// The write id, if the change has one.
    pub(super) id: Option<u128>,
    /// The previous writes, if the writer knew them.
    pub(super) chain: Option<Chain>,
}

/// The precondition of a change.
#[derive(Debug, Clone, Copy)]
pub(super) enum Condition<'a> {
    /// The key's own expected version and its chain.
    Last(u64, &'a Chain),
    /// The expected version of another key.
    Guard {
        /// The encoded key.
        key: &'a str,
        version: u64,
    },
}

/// Returns the headers and payload of a change.
pub(super) fn compose(
    bucket: &Bucket,
    key: &str,
    value: Option<&Bytes>,
    id: u128,
    condition: Condition<'_>,
) -> (HeaderMap, Bytes) {
    let mut headers = HeaderMap::new();
    headers.insert(ID, format!("{id:032x}"));
    match condition {
        Condition::Last(version, chain) => {
            headers.insert(EXPECTED, version.to_string());
            headers.insert(CHAIN, chain.to_string());
        }
        Condition::Guard { key, version } => {
            headers.insert(EXPECTED, version.to_string());
            headers.insert(EXPECTED_SUBJECT, format!("{}{key}", bucket.prefix));
        }
    }
    let Some(value) = value else {
        headers.insert(OPERATION, "DEL");
        headers.insert(TTL, format!("{}s", REMOVAL_TTL.as_secs()));
        return (headers, Bytes::new());
    };
    headers.insert(CHECKSUM, format!("{:08x}", checksum(key, value)));
    (headers, value.clone())
}

/// Returns the headers of a value that is restored from a backup.
pub(super) fn put_back(key: &str, value: &[u8]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(CHECKSUM, format!("{:08x}", checksum(key, value)));
    headers
}

/// Returns the headers of a barrier mark.
pub(super) fn barrier() -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(TTL, format!("{}s", REMOVAL_TTL.as_secs()));
    headers
}

fn checksum(key: &str, value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key.as_bytes()), value)
}

/// Decodes a message. Values written by NATS tools have no id, chain or checksum.
pub(super) fn read(key: &str, headers: Option<&HeaderMap>, payload: Bytes) -> Change {
    let header = |name: &str| headers.and_then(|headers| headers.get(name)).map(|value| value.as_str());
    let id = header(ID).and_then(|id| u128::from_str_radix(id, 16).ok());
    let chain = header(CHAIN).and_then(|chain| chain.parse().ok());
    // `PURGE` is a tool's deletion that also drops the history. The servers themselves write `Nats-Marker-Reason`.
    let removal = header(OPERATION).is_some_and(|operation| matches!(operation, "DEL" | "PURGE"))
        || header("Nats-Marker-Reason").is_some();
    if removal {
        return Change { content: Content::Absent, id, chain };
    }
    let right = match header(CHECKSUM) {
        Some(stored) => u32::from_str_radix(stored, 16) == Ok(checksum(key, &payload)),
        None => true,
    };
    let content = if right { Content::Value(payload) } else { Content::Damaged };
    Change { content, id, chain }
}

/// Decodes the key of a subject. Returns `None` for other subjects.
pub(super) fn key_of(bucket: &Bucket, subject: &str) -> Option<String> {
    key::decode(subject.strip_prefix(&bucket.prefix)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket() -> Bucket {
        Bucket { stream: "KV_x_meta".into(), prefix: "$KV.x_meta.".into() }
    }

    #[test]
    fn value_round_trips_with_its_write_id_and_chain() {
        let value = Bytes::from_static(b"v");
        let chain = Chain::from(2).then(3, Some(5));
        let (headers, payload) = compose(&bucket(), "a/b", Some(&value), 7, Condition::Last(3, &chain));
        let expected = Change { content: Content::Value(value), id: Some(7), chain: Some(chain.clone()) };
        assert_eq!(read("a/b", Some(&headers), payload), expected);
        let (headers, payload) = compose(&bucket(), "a/b", None, 8, Condition::Last(4, &chain));
        let expected = Change { content: Content::Absent, id: Some(8), chain: Some(chain) };
        assert_eq!(read("a/b", Some(&headers), payload), expected);
    }

    #[test]
    fn altered_value_and_value_of_another_key_count_as_damaged() {
        let value = Bytes::from_static(b"v");
        let guard = Condition::Guard { key: "owner", version: 9 };
        let (headers, payload) = compose(&bucket(), "a", Some(&value), 7, guard);
        let content = |key: &str, payload: Bytes| read(key, Some(&headers), payload).content;
        assert_eq!(content("a", payload.clone()), Content::Value(value));
        assert_eq!(content("a", Bytes::from_static(b"w")), Content::Damaged);
        assert_eq!(content("b", payload), Content::Damaged);
    }

    #[test]
    fn messages_from_external_tools_are_accepted() {
        let value = Bytes::from_static(b"v");
        let plain = |content| Change { content, id: None, chain: None };
        assert_eq!(read("a", None, value.clone()), plain(Content::Value(value)));
        let mut headers = HeaderMap::new();
        headers.insert(OPERATION, "PURGE");
        assert_eq!(read("a", Some(&headers), Bytes::new()), plain(Content::Absent));
    }
}
