//! The TRACE message, which reports errors and stream statuses.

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
    /// The status of a stream.
    StreamStatus(StreamStatus),
    /// Estimates and analytics.
    Other,
}

/// An error that a program reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceError {
    /// The message for users. It may quote values of the configuration.
    pub message: String,
    /// For developers of the connector.
    pub internal_message: Option<String>,
    /// The category, which determines whether a retry can help.
    pub cause: Cause,
    /// The affected stream, if any.
    pub stream: Option<StreamName>,
}

/// The category of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The configuration is wrong, so a retry fails as well.
    Config,
    /// The other system was unavailable or rate-limited the program.
    Transient,
    /// Any other cause.
    System,
}

/// A report of a stream's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamStatus {
    /// The stream.
    pub stream: StreamName,
    /// Its status.
    pub status: Status,
    /// The source is rate-limited until this time, in milliseconds since the Unix epoch. Some
    /// sources send 0 if the time is unknown.
    pub quota_reset: Option<i64>,
}

/// Status of a stream within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    /// The source has started on the stream.
    Started,
    /// The source is sending records.
    Running,
    /// All records were sent. States may still follow.
    Complete,
    /// The stream ended before all records were sent.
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
    /// Parses the `trace` field of a message. Returns `None` if it is malformed.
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
