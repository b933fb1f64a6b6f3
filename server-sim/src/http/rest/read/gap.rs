//! Ranges of batches that are missing from a read.

use serde::Serialize;
use utoipa::ToSchema;

/// Why records are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Reason {
    /// The records were trimmed or are past their retention.
    Trimmed,
    /// The records were acknowledged but can no longer be read.
    Lost,
    /// The records' batch cannot be unpacked.
    Unreadable,
}

/// A range of batches that are missing from a read.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Gap {
    pub(super) shard: String,
    pub(super) first_batch: String,
    pub(super) last_batch: String,
    pub(super) reason: Reason,
}
