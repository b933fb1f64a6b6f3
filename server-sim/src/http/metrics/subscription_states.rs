//! Metrics that say why a subscription is stuck.

use super::page::Page;
use crate::node_state::context::NodeContext;
use crate::subscription::WindowCounts;
use std::fmt;
use std::time::Duration;

/// Shorter stalls are common, and each would be a new series.
const MIN_STALL: Duration = Duration::from_secs(60);

/// A name, a help text and the value.
type Gauge = (&'static str, &'static str, fn(&WindowCounts) -> u64);

const GAUGES: [Gauge; 6] = [
    (
        "hstream_subscription_in_flight_records",
        "Records that the consumers of a subscription hold.",
        |counts| counts.in_flight,
    ),
    (
        "hstream_subscription_delayed_records",
        "Records that wait for the end of a back-off or a delay.",
        |counts| counts.delayed,
    ),
    (
        "hstream_subscription_held_back_records",
        "Records that wait for an earlier record of their key.",
        |counts| counts.held_back,
    ),
    (
        "hstream_subscription_rejected_records",
        "Records that wait for their append to the dead-letter stream.",
        |counts| counts.rejected,
    ),
    (
        "hstream_subscription_window_full",
        "1 while the maximum of unacknowledged records stops delivery.",
        |counts| counts.is_window_full.into(),
    ),
    (
        "hstream_subscription_memory_full",
        "1 while the memory limit keeps a subscription from reading further records.",
        |counts| counts.is_memory_full.into(),
    ),
];

pub(super) fn write(node: &NodeContext, page: &mut Page<'_>) -> fmt::Result {
    let subscriptions = &node.as_server().subscriptions;
    let running = subscriptions.window_counts().into_iter();
    let running: Vec<_> = running.map(|(of, counts)| (subscriptions.stream_name(&of), of, counts)).collect();
    for (name, help, value) in GAUGES {
        let values = running.iter().map(|(stream, of, counts)| {
            ([("subscription", of.id.as_str()), ("stream", stream.as_str())], value(counts))
        });
        page.gauges(name, help, values)?;
    }
    let stalls = running.iter().filter_map(|(stream, of, counts)| {
        let (time, record) = counts.longest_stall.filter(|(time, _)| *time >= MIN_STALL)?;
        Some((of, stream, record.to_string(), time.as_secs()))
    });
    let stalls: Vec<_> = stalls.collect();
    page.gauges(
        "hstream_subscription_stalled_key_seconds",
        "The longest time for which a failed record has held back its key, from one minute on.",
        stalls.iter().map(|(of, stream, record, seconds)| {
            (
                [("subscription", of.id.as_str()), ("stream", stream.as_str()), ("record", record.as_str())],
                *seconds,
            )
        }),
    )?;
    let dead_letters = subscriptions.stats().into_iter().filter_map(|(id, stats)| {
        let definition = subscriptions.get(&id).ok()?;
        let records = stats.dead_letters();
        let is_reported = records > 0 || definition.policy.dead_letter.is_some();
        is_reported.then(|| (id, subscriptions.stream_name(&definition), records))
    });
    let dead_letters: Vec<_> = dead_letters.collect();
    page.counters(
        "hstream_subscription_dead_letters_total",
        "Records that this node has moved to the dead-letter stream of a subscription.",
        dead_letters.iter().map(|(id, stream, records)| {
            ([("subscription", id.as_str()), ("stream", stream.as_str())], *records)
        }),
    )
}
