//! Serialises core errors as JSON, from which TypeScript rebuilds the error class.

use std::error::Error as StdError;
use std::{fmt, io};

use hstreamdb::{Error, ErrorKind, FailureAction};
use napi_derive::napi;

/// Serialises an error for JavaScript.
pub fn to_json(error: &Error) -> String {
    let extra = error.extra_json().and_then(|text| serde_json::from_str::<serde_json::Value>(&text).ok());
    serde_json::json!({
        "hstreamdb": error.kind().name(),
        "text": error.to_string(),
        "operation": error.operation(),
        "resource": error.resource(),
        "status": error.status(),
        "code": error.code(),
        "sqlstate": error.sqlstate(),
        "position": error.position().map(|(line, column)| serde_json::json!({ "line": line, "column": column })),
        "message": error.message(),
        "extra": extra,
        "node": error.node(),
        "retryable": error.is_retryable(),
        "mayHaveBeenApplied": error.may_have_been_applied(),
    })
    .to_string()
}

/// The error to throw.
pub fn to_napi(error: &Error) -> napi::Error {
    napi::Error::new(napi::Status::GenericFailure, to_json(error))
}

/// Returns the error for an argument that is rejected before it reaches the core.
pub fn invalid_argument(message: impl Into<String>) -> napi::Error {
    let message = message.into();
    let json = serde_json::json!({
        "hstreamdb": ErrorKind::InvalidArgument.name(),
        "text": message,
        "message": message,
        "retryable": false,
        "mayHaveBeenApplied": false,
    });
    napi::Error::new(napi::Status::InvalidArg, json.to_string())
}

/// An exception from an application callback, as the source of a core error.
#[derive(Debug)]
pub struct Thrown {
    pub message: String,
    pub exception: Option<napi::Error>,
    /// The action that `onFailure` chose.
    pub action: Option<FailureAction>,
    /// Whether the codec refused the record.
    pub is_invalid_record: bool,
}

impl Thrown {
    /// A callback failure without an exception, such as an invalid result.
    pub fn without_exception(message: &str) -> Thrown {
        Thrown { message: message.to_owned(), exception: None, action: None, is_invalid_record: false }
    }

    /// Finds the application exception among the sources of an error.
    pub fn of(error: &Error) -> Option<&Thrown> {
        let mut source = error.source();
        while let Some(reason) = source {
            // `io::Error::source` skips the error that it wraps.
            let within = reason.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            let thrown = within.and_then(|within| within.downcast_ref());
            if let Some(thrown) = thrown.or_else(|| reason.downcast_ref()) {
                return Some(thrown);
            }
            source = reason.source();
        }
        None
    }

    /// Returns the JavaScript exception, for use as a `cause`.
    pub fn exception(&self) -> Option<napi::Error> {
        self.exception.as_ref().and_then(|exception| exception.try_clone().ok())
    }
}

impl fmt::Display for Thrown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl StdError for Thrown {}

/// One row of the core's table of kinds.
#[napi(object, object_from_js = false)]
pub struct KindRow {
    pub name: &'static str,
    pub class_name: String,
    pub number: u32,
    pub doc: &'static str,
}

/// The core's table of error kinds; a test compares it with the TypeScript classes.
#[napi]
pub fn error_kinds() -> Vec<KindRow> {
    ErrorKind::ALL
        .iter()
        .map(|kind| KindRow {
            name: kind.name(),
            class_name: kind.class_name().to_string(),
            number: u32::from(kind.number()),
            doc: kind.doc(),
        })
        .collect()
}
