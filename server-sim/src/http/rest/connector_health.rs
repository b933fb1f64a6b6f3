//! The fields of a connector that describe its health.

use hstreamdb_proto::management as wire;
use serde::Serialize;
use utoipa::ToSchema;

/// The problems of a connector that do not end its run.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ConnectorHealth {
    /// The captured or exported tables. For a sink, this includes the problems of its input.
    tables: Vec<TableHealth>,
    /// Problems other than those in `tables` and `retry`.
    warnings: Vec<String>,
    /// Set while the program repeats a failed request.
    retry: Option<ConnectorRetry>,
    /// The warnings about the configuration, from the time when it was created or last changed.
    config_warnings: Vec<String>,
}

/// The state of a captured or exported table.
#[derive(Debug, Serialize, ToSchema)]
struct TableHealth {
    table: String,
    /// The stream that has its changes.
    stream: String,
    /// `in_sync`, `copying`, `catching_up`, `stale` or `failed`.
    state: String,
    /// What is wrong, and what to do. It can be empty.
    reason: String,
}

/// A request that the program of a connector keeps repeating.
#[derive(Debug, Serialize, ToSchema)]
struct ConnectorRetry {
    /// The number of failed attempts.
    attempts: u32,
    /// The time of the first failure, in milliseconds since the Unix epoch.
    since_ms: u64,
    /// The last failure.
    reason: String,
}

impl From<wire::ConnectorHealth> for ConnectorHealth {
    fn from(health: wire::ConnectorHealth) -> Self {
        let table =
            |wire::TableHealth { table, stream, state, reason }| TableHealth { table, stream, state, reason };
        let retry = |wire::ConnectorRetry { attempts, since_ms, reason }| ConnectorRetry {
            attempts,
            since_ms,
            reason,
        };
        ConnectorHealth {
            tables: health.tables.into_iter().map(table).collect(),
            warnings: health.warnings,
            retry: health.retry.map(retry),
            config_warnings: health.config_warnings,
        }
    }
}
