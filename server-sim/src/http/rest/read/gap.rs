//! Ranges of batches that are missing from a read.

use serde::Serialize;
use utoipa::ToSchema;

/// Why records are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Reason {
    /// They were trimmed or outlived their retention.
    Trimmed,
    /// They were acknowledged and cannot be read any more.
    Lost,
    /// They cannot be taken out of their batch.
    Unreadable,
}

/// Batches that are missing in a read.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Gap {
    pub(super) shard: String,
    pub(super) first_batch: String,
    pub(super) last_batch: String,
    pub(super) reason: Reason,
}
