//! The JSON error body in the status message of a failed call.
//!
//! Upstream clients parse `{"error": <ErrorCode>, "message": <class>, "extra": <detail>}` from `grpc-message`. They
//! raise a different exception if the message is not such an object.

use crate::api::ErrorCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The codes of `hstream-server` for causes that upstream's [`ErrorCode`] lacks.
pub mod code {
    /// The node has too little memory left for a statement.
    pub const QUERY_OUT_OF_MEMORY: i32 = 450;
    /// The rows or the state of a statement exceed a limit.
    pub const QUERY_LIMIT_EXCEEDED: i32 = 451;
    /// The stored state of a query cannot be decoded.
    pub const QUERY_STATE_UNREADABLE: i32 = 452;
    /// A node's release lacks something that a statement needs.
    pub const QUERY_NEEDS_UPGRADE: i32 = 453;
    /// The SQL engine has failed.
    pub const QUERY_ENGINE_FAILED: i32 = 454;
    /// A statement changes a table that does not exist.
    pub const TABLE_NOT_FOUND: i32 = 455;
    /// A new row has the primary key of an existing one.
    pub const DUPLICATE_KEY: i32 = 456;
    /// A `NOT NULL` column would be NULL.
    pub const NULL_VIOLATION: i32 = 457;
    /// A statement would change a row twice.
    pub const CARDINALITY_VIOLATION: i32 = 458;
    /// A statement waits for its outcome, and its table has stopped.
    pub const TABLE_NOT_RUNNING: i32 = 459;
}

/// Body of a failed call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// The numeric [`ErrorCode`], one of [`code`], or 0 if the error has no specific code.
    pub error: i32,
    /// The name of the error class, or a fixed phrase for a few errors.
    pub message: String,
    /// Detail: text, number, object or null.
    #[serde(default)]
    pub extra: Value,
}

impl ErrorBody {
    /// Creates a body from a code, a class name and a detail.
    pub fn new(code: ErrorCode, message: impl Into<String>, extra: impl Into<Value>) -> Self {
        ErrorBody { error: code as i32, message: message.into(), extra: extra.into() }
    }

    /// Parses a status message. Returns `None` if it is plain text.
    pub fn parse(status_message: &str) -> Option<Self> {
        serde_json::from_str(status_message).ok()
    }

    /// Returns the code as an enum, or `None` if this version does not know the number.
    pub fn code(&self) -> Option<ErrorCode> {
        ErrorCode::try_from(self.error).ok()
    }

    /// Returns compact JSON with the fields in alphabetical order, as upstream servers write it.
    pub fn to_json(&self) -> String {
        // serde_json's map is sorted by key, and none of the three values can fail to serialise.
        serde_json::json!({ "error": self.error, "extra": self.extra, "message": self.message }).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shape_is_the_published_one() {
        let body = ErrorBody::new(ErrorCode::StreamNotFound, "StreamNotFound", "s1");
        assert_eq!(body.to_json(), r#"{"error":200,"extra":"s1","message":"StreamNotFound"}"#);
        assert_eq!(ErrorBody::parse(&body.to_json()), Some(body));
    }

    #[test]
    fn plain_text_and_empty_json_do_not_parse() {
        assert_eq!(ErrorBody::parse("log not found"), None);
        assert_eq!(ErrorBody::parse("{}"), None);
    }
}
