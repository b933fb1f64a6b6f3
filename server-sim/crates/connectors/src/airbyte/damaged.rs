//! Messages that cannot be read.

/// Why a message cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the connector printed a {kind} message that cannot be read: {why}")]
pub struct Damaged {
    /// Such as `RECORD`.
    pub kind: &'static str,
    /// What is wrong with it.
    pub why: String,
}

impl Damaged {
    pub(super) fn new(kind: &'static str, why: impl ToString) -> Damaged {
        Damaged { kind, why: why.to_string() }
    }
}
