//! Parses JetStream responses.

use super::frame_header::{self, FrameHeader, HEADER};
use super::totals;
use crate::agreement::ReplicaMessage;
use crate::failure::{ApiError, NO_SUITABLE_PEERS};
use async_nats::Message;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use chrono::DateTime;
use hstream_store::{ShardId, StoreError};
use serde::Deserialize;
use serde_json::Value;

/// Error codes for "message not found" and "stream not found".
const NO_MESSAGE: u32 = 10037;
pub const NO_STREAM: u32 = 10059;
/// Error code for a stream that exists with another configuration.
pub const STREAM_EXISTS: u32 = 10058;

/// A stored message.
#[derive(Debug, Clone)]
pub struct Stored {
    /// Its sequence in the stream.
    pub seq: u64,
    /// The encoded frame header.
    pub frame_header: Option<String>,
    /// The encoded totals.
    pub totals: Option<String>,
    /// Server timestamp in Unix milliseconds; 0 if it is not reported.
    pub taken_ms: u64,
    /// The payload.
    pub payload: Bytes,
    /// Number of matching messages after this one, ignoring limits; 0 if it is not reported.
    pub behind: u64,
}

impl Stored {
    pub fn of(message: ReplicaMessage) -> Stored {
        Stored {
            seq: message.seq,
            frame_header: message.header(HEADER).map(str::to_owned),
            totals: message.header(totals::HEADER).map(str::to_owned),
            taken_ms: message.time_ms(),
            payload: message.payload,
            behind: 0,
        }
    }

    /// Decodes the frame header and corrects its times. Returns `None` if it is unreadable.
    pub fn frame_header(&self, shard: ShardId) -> Option<FrameHeader> {
        let frame_header = FrameHeader::decode(self.frame_header.as_deref()?, shard)?;
        Some(frame_header::dated(frame_header.with_totals(self.totals.as_deref(), shard), self.taken_ms))
    }
}

/// A response of the JetStream API.
#[derive(Debug, Deserialize)]
pub struct Response {
    pub error: Option<ApiError>,
    #[serde(default)]
    pub seq: u64,
    #[serde(flatten)]
    rest: serde_json::Map<String, Value>,
}

/// The failure of a JetStream API request.
#[derive(Debug, Clone)]
pub enum ApiFailure {
    /// A retry may succeed.
    Transient(String),
    /// Too few servers are available for the requested replicas. A retry may succeed when a server is back.
    TooFewServers(String),
    /// The servers rejected the request with this error.
    Rejected(ApiError),
}

/// Parses an API response.
pub fn parse_response(answer: &Message) -> Result<serde_json::Map<String, Value>, ApiFailure> {
    if let Some(status) = answer.status {
        return Err(ApiFailure::Transient(format!("the answer is {status}")));
    }
    let Ok(answer) = serde_json::from_slice::<Response>(&answer.payload) else {
        return Err(ApiFailure::Transient("the answer cannot be read".into()));
    };
    match answer.error {
        None => Ok(answer.rest),
        Some(error) if error.err_code == NO_SUITABLE_PEERS => {
            Err(ApiFailure::TooFewServers(error.description))
        }
        Some(error) if error.is_transient() => Err(ApiFailure::Transient(error.description)),
        Some(error) => Err(ApiFailure::Rejected(error)),
    }
}

impl ApiFailure {
    /// Whether a retry may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self, ApiFailure::Transient(_) | ApiFailure::TooFewServers(_))
    }

    /// Whether there is no such message.
    pub fn is_no_message(&self) -> bool {
        matches!(self, ApiFailure::Rejected(error) if error.err_code == NO_MESSAGE)
    }

    /// Whether there is no such stream.
    pub fn is_no_stream(&self) -> bool {
        matches!(self, ApiFailure::Rejected(error) if error.err_code == NO_STREAM)
    }

    pub fn into_error(self, what: &str) -> StoreError {
        match self {
            ApiFailure::Transient(reason) | ApiFailure::TooFewServers(reason) => unreachable(what, &reason),
            ApiFailure::Rejected(error) if error.is_full() => StoreError::DiskFull(error.description),
            ApiFailure::Rejected(error) => StoreError::Io(format!("{what}: JetStream refuses: {error}")),
        }
    }
}

impl std::fmt::Display for ApiFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ApiFailure::Transient(reason) | ApiFailure::TooFewServers(reason) => f.write_str(reason),
            ApiFailure::Rejected(error) => error.fmt(f),
        }
    }
}

/// Creates the error for an operation that got no response in time.
pub fn unreachable(what: &str, reason: &str) -> StoreError {
    StoreError::Unreachable(format!("{what}: {reason}"))
}

/// Parses a message from a direct-get response.
pub fn stored(message: &Message) -> Option<Stored> {
    let headers = message.headers.as_ref()?;
    let seq = headers.get("Nats-Sequence")?.as_str().parse().ok()?;
    let frame_header = headers.get(HEADER).map(|value| value.as_str().to_owned());
    let taken_ms = millis(headers.get("Nats-Time-Stamp").map(|value| value.as_str()));
    let behind = headers.get("Nats-Num-Pending").and_then(|value| value.as_str().parse().ok());
    Some(Stored {
        seq,
        frame_header,
        totals: headers.get(totals::HEADER).map(|value| value.as_str().to_owned()),
        taken_ms,
        payload: message.payload.clone(),
        behind: behind.unwrap_or_default(),
    })
}

fn millis(time: Option<&str>) -> u64 {
    let time = time.and_then(|time| DateTime::parse_from_rfc3339(time).ok());
    time.and_then(|time| u64::try_from(time.timestamp_millis()).ok()).unwrap_or_default()
}

/// Parses a message from the leader's JSON response.
pub fn stored_json(message: &Value) -> Option<Stored> {
    let bytes = |name| match message.get(name).and_then(Value::as_str) {
        Some(text) => BASE64.decode(text).ok(),
        None => Some(Vec::new()),
    };
    let headers = bytes("hdrs")?;
    let headers = String::from_utf8_lossy(&headers);
    let header = |name: &str| {
        let value = headers.split("\r\n").find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.map(|value| value.trim().to_owned())
    };
    Some(Stored {
        seq: message.get("seq").and_then(Value::as_u64)?,
        frame_header: header(HEADER),
        totals: header(totals::HEADER),
        taken_ms: millis(message.get("time").and_then(Value::as_str)),
        payload: Bytes::from(bytes("data")?),
        behind: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_message_of_the_leader_is_read_with_its_header() {
        let hdrs = BASE64.encode("NATS/1.0\r\nNats-TTL: 60s\r\nHs: abc=\r\n\r\n");
        let time = "2027-01-15T08:00:00.123456789Z";
        let message = json!({ "subject": "s", "seq": 7, "hdrs": hdrs, "data": "eHl6", "time": time });
        let found = stored_json(&message).unwrap();
        assert_eq!(
            (found.seq, found.frame_header.as_deref(), &found.payload[..]),
            (7, Some("abc="), &b"xyz"[..])
        );
        assert_eq!(found.taken_ms, 1_800_000_000_123);
        assert!(stored_json(&json!({ "seq": 7, "data": "?" })).is_none());
        assert!(stored_json(&Value::Null).is_none());
    }
}
