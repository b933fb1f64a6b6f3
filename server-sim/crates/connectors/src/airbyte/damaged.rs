//! The error for a malformed Airbyte message.

/// A message that cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the connector printed a {kind} message that cannot be read: {why}")]
pub struct Damaged {
    /// The message type, such as `RECORD`.
    pub kind: &'static str,
    /// The reason why parsing failed.
    pub why: String,
}

impl Damaged {
    pub(super) fn new(kind: &'static str, why: impl ToString) -> Damaged {
        Damaged { kind, why: why.to_string() }
    }
}
