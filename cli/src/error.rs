//! Formats errors as text and as JSON.

use crate::text;
use serde_json::{Value as Json, json};

/// The error and what it rests on. An error of the client names most of that in its own line already; what it does not
/// name is at the bottom.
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

/// An error for programs, with what the client knows about it.
pub(crate) fn as_json(error: &anyhow::Error) -> Json {
    let of_client = error.chain().find_map(|part| part.downcast_ref::<hstreamdb::Error>());
    json!({"error": {
        "message": message(error),
        "kind": of_client.map(|error| error.kind().name()),
        "code": of_client.and_then(hstreamdb::Error::code),
        "may_have_been_applied": of_client.is_some_and(hstreamdb::Error::may_have_been_applied),
    }})
}
