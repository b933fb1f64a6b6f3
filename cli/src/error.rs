//! Formats errors as text and as JSON.

use crate::text;
use serde_json::{Value as Json, json};

/// Formats an error with its causes. A client error already includes most of its causes, so only the root cause is
/// added.
pub(crate) fn message(error: &anyhow::Error) -> String {
    let mut parts = Vec::new();
    for part in error.chain() {
        parts.push(part.to_string());
        if part.is::<hstreamdb::Error>() {
            break;
        }
    }
    let mut text = parts.join(": ");
    let root = text::cause(error.root_cause());
    if !text.contains(&root) {
        text = format!("{text}: {root}");
    }
    text
}

/// Formats an error as JSON, including the client's details.
pub(crate) fn as_json(error: &anyhow::Error) -> Json {
    let of_client = error.chain().find_map(|part| part.downcast_ref::<hstreamdb::Error>());
    json!({"error": {
        "message": message(error),
        "kind": of_client.map(|error| error.kind().name()),
        "code": of_client.and_then(hstreamdb::Error::code),
        "sqlstate": of_client.and_then(hstreamdb::Error::sqlstate),
        "may_have_been_applied": of_client.is_some_and(hstreamdb::Error::may_have_been_applied),
    }})
}
