//! The defaults of a grouping's time options, and their description for `EXPLAIN`.

use crate::watermark::IDLE_TIMEOUT_MS;
use crate::plan::Grouping;
use crate::window::duration;

/// Default grace period for late rows, in milliseconds.
pub(super) const GRACE_MS: i64 = 60_000;
/// Default retention of a view's windows, in milliseconds.
pub(super) const KEEP_MS: i64 = 24 * 3_600_000;

/// Whether windows stay open until they are evicted, so that the order of rows does not matter.
pub(super) fn accepts_any_order(grouping: &Grouping, is_view: bool) -> bool {
    is_view && grouping.time.is_some() && grouping.grace.is_none() && !grouping.is_final
}

/// Describes when windows close and groups expire, in whole sentences.
pub(crate) fn describe_time(grouping: &Grouping, is_view: bool) -> Vec<String> {
    if grouping.window.is_none() {
        let ttl = grouping.ttl.map(|ttl| format!("Removes a group {} after its last record.", duration(ttl)));
        return ttl.into_iter().collect();
    }
    let keep = duration(grouping.keep.unwrap_or(KEEP_MS));
    if accepts_any_order(grouping, is_view) {
        return vec![
            "Accepts records in any order.".to_owned(),
            format!("Evicts a window that has ended {keep} after its last change."),
        ];
    }
    let grace = duration(grouping.grace.unwrap_or(GRACE_MS));
    let mut sentences = vec![format!("Closes a window {grace} after its end.")];
    sentences.extend(grouping.time.as_ref().map(|_| match grouping.idle_timeout {
        Some(timeout) => format!(
            "Ignores a shard after {} without records. If all shards are idle, the wall clock closes windows.",
            duration(timeout)
        ),
        None => format!(
            "Ignores a shard that has no records while others advance for {}. The wall clock closes only the windows of live records.",
            duration(IDLE_TIMEOUT_MS)
        ),
    }));
    sentences.extend(is_view.then(|| format!("Evicts a window {keep} after it has closed.")));
    sentences
}
