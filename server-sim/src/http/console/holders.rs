//! The holders of a stream, as its page shows them.

use crate::http::rest::calls::Calls;
use hstreamdb_proto::management as wire;
use serde::Serialize;
use std::cmp::Reverse;
use std::time::Duration;

/// The page shows its other parts if the holds take longer than this.
const HOLDS_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of holders that the page lists.
const MAX_HOLDERS: usize = 20;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct StreamHolds {
    /// The largest of the `total` holders.
    holders: Vec<StreamHolder>,
    total: usize,
    bytes_above_limit: u64,
    notice: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct StreamHolder {
    kind: String,
    name: Option<String>,
    records: u64,
    bytes: u64,
    oldest_ms: Option<i64>,
    cause: Option<String>,
}

/// Returns the holds with the caller's rights, unless the call fails or is slow.
pub(super) async fn holds_of(calls: &Calls, stream: &str) -> Option<StreamHolds> {
    let call = calls.manage(wire::GetStreamStorageRequest { stream_name: stream.to_owned() });
    let mut storage = tokio::time::timeout(HOLDS_TIMEOUT, call).await.ok()?.ok()?;
    storage.holders.sort_by_key(|holder| Reverse(holder.bytes));
    let holder = |wire::StreamHolder { kind, name, records, bytes, oldest_ms, scheduled }| StreamHolder {
        kind,
        name,
        records,
        bytes,
        oldest_ms,
        cause: scheduled.map(|hold| hold.text),
    };
    Some(StreamHolds {
        total: storage.holders.len(),
        holders: storage.holders.into_iter().take(MAX_HOLDERS).map(holder).collect(),
        bytes_above_limit: storage.held_bytes_above_limit,
        notice: storage.notice,
    })
}
