//! What connectors tell about themselves: errors, and the status of each stream.

use super::numbers::milliseconds;
use super::object::Text;
use super::stream_name::StreamName;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// A TRACE message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trace {
    /// The connector fails, or one of its streams does.
    Error(TraceError),
    /// How far a stream is.
    StreamStatus(StreamStatus),
    /// Estimates and analytics.
    Other,
}

/// Why a connector fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceError {
    /// For users. It may show values of the configuration.
    pub message: String,
    /// For developers of the connector.
    pub internal_message: Option<String>,
    /// Whether another try can help.
    pub cause: Cause,
    /// The stream it is about, if it is about one.
    pub stream: Option<StreamName>,
}

/// What has to change before the connector can work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The configuration: another try fails as well.
    Config,
    /// Nothing: the other side was away or asked for patience.
    Transient,
    /// Unknown.
    System,
}

/// How far a stream is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamStatus {
    /// The stream.
    pub stream: StreamName,
    /// Its status.
    pub status: Status,
    /// The source is silent until this time, in milliseconds since 1970: it has used up what the other side allows. Some sources
    /// send 0 if they do not know the time.
    pub quota_reset: Option<i64>,
}

/// Status of a stream within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    /// Records may come.
    Started,
    /// Records come.
    Running,
    /// All records came. States may still follow.
    Complete,
    /// No more records come, and some are missing.
    Incomplete,
}

#[derive(Deserialize)]
struct Wire<'a> {
    #[serde(rename = "type", borrow)]
    kind: Text<'a>,
    #[serde(borrow)]
    error: Option<WireError<'a>>,
    #[serde(borrow)]
    stream_status: Option<WireStatus<'a>>,
}

#[derive(Deserialize)]
struct WireError<'a> {
    message: Option<String>,
    internal_message: Option<String>,
    #[serde(borrow)]
    failure_type: Option<Text<'a>>,
    stream_descriptor: Option<StreamName>,
}

#[derive(Deserialize)]
struct WireStatus<'a> {
    stream_descriptor: StreamName,
    status: Status,
    #[serde(borrow)]
    reasons: Option<Vec<Reason<'a>>>,
}

#[derive(Deserialize)]
struct Reason<'a> {
    #[serde(borrow)]
    rate_limited: Option<RateLimited<'a>>,
}

#[derive(Deserialize)]
struct RateLimited<'a> {
    #[serde(borrow)]
    quota_reset: Option<&'a RawValue>,
}

impl Trace {
    /// Reads the `trace` of a message; `None` if it is no error and no status, though it says so.
    pub(super) fn parse(text: &[u8]) -> Option<Trace> {
        let wire: Wire<'_> = serde_json::from_slice(text).ok()?;
        match &*wire.kind.0 {
            "ERROR" => wire.error.map(|error| Trace::Error(error.into())),
            "STREAM_STATUS" => {
                let WireStatus { stream_descriptor: stream, status, reasons } = wire.stream_status?;
                let limits =
                    reasons.into_iter().flatten().filter_map(|reason| reason.rate_limited?.quota_reset);
                let quota_reset = limits.filter_map(milliseconds).max();
                Some(Trace::StreamStatus(StreamStatus { stream, status, quota_reset }))
            }
            _ => Some(Trace::Other),
        }
    }
}

impl From<WireError<'_>> for TraceError {
    fn from(error: WireError<'_>) -> Self {
        let message = error.message.filter(|message| !message.trim().is_empty());
        let message = message.or_else(|| error.internal_message.clone());
        TraceError {
            message: message.unwrap_or_else(|| "the connector gave no reason".to_owned()),
            internal_message: error.internal_message,
            cause: match error.failure_type.as_ref().map_or("", |Text(cause)| cause) {
                "config_error" => Cause::Config,
                "transient_error" => Cause::Transient,
                _ => Cause::System,
            },
            stream: error.stream_descriptor,
        }
    }
}
