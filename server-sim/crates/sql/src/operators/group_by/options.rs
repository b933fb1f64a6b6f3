//! The defaults of a grouping's time options, and the description of a grouping for `EXPLAIN`.

use crate::expressions::window::duration;
use crate::logical::select::Grouping;
use crate::state::watermark::IDLE_TIMEOUT_MS;

/// Default grace period for late rows, in milliseconds.
pub(super) const GRACE_MS: i64 = 60_000;
/// Default retention of a view's windows, in milliseconds.
pub(crate) const KEEP_MS: i64 = 24 * 3_600_000;

/// Whether windows stay open until they are evicted, so that the order of rows does not matter.
pub(super) fn accepts_any_order(grouping: &Grouping, is_view: bool) -> bool {
    let has_grace = grouping.grace.is_some() || grouping.has_lag_clock;
    is_view && grouping.time.is_some() && !has_grace && !grouping.is_final
}

/// Describes a grouping of a query over one stream, in whole sentences.
pub(crate) fn describe(grouping: &Grouping, is_view: bool) -> Vec<String> {
    let sentences = describe_groups(grouping).into_iter().chain(describe_time(grouping, is_view));
    sentences.chain(describe_having(grouping)).collect()
}

/// Describes the window, the `GROUP BY` values and the aggregates.
pub(super) fn describe_groups(grouping: &Grouping) -> Vec<String> {
    let window = grouping.window.as_ref().map(|window| {
        let time = grouping.time.as_ref().map_or("append time", |time| &time.text);
        format!("Divides the rows by {time} into {}.", window.describe())
    });
    let by = match grouping.by.iter().map(|key| key.text.as_str()).collect::<Vec<_>>().join(", ") {
        by if by.is_empty() => "Puts all rows in one group".to_owned(),
        by => format!("Groups the rows by {by}"),
    };
    let aggregates: Vec<&str> = grouping.aggregates.iter().map(|aggregate| aggregate.text.as_str()).collect();
    let groups = match aggregates.as_slice() {
        [] => format!("{by}."),
        aggregates => format!("{by}, and computes {}.", aggregates.join(", ")),
    };
    window.into_iter().chain([groups]).collect()
}

pub(super) fn describe_having(grouping: &Grouping) -> Option<String> {
    grouping.having.as_ref().map(|(_, condition)| format!("Keeps the groups where {condition} is TRUE."))
}

/// Describes when windows close and groups expire, in whole sentences.
pub(super) fn describe_time(grouping: &Grouping, is_view: bool) -> Vec<String> {
    if grouping.window.is_none() {
        return match grouping.ttl {
            Some(ttl) => vec![format!("Removes a group {} after its last record.", duration(ttl))],
            None if grouping.by.is_empty() => Vec::new(),
            None => vec!["Keeps every group, unless TTL is set.".to_owned()],
        };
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
        None if grouping.has_lag_clock => "Event time runs on with the wall clock from the newest record.".to_owned(),
        None => format!(
            "Ignores a shard that has no records while others advance for {}. The wall clock closes only the windows of live records.",
            duration(IDLE_TIMEOUT_MS)
        ),
    }));
    sentences.extend(is_view.then(|| format!("Evicts a window {keep} after it has closed.")));
    sentences
}
