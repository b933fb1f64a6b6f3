//! Metrics for the idempotency keys of streams.

use super::page::Page;
use crate::node_state::context::NodeContext;
use std::fmt;

pub(super) fn write(node: &NodeContext, page: &mut Page<'_>) -> fmt::Result {
    let usage = node.as_server().streams.key_usage();
    let all = || usage.iter().map(|(stream, usage)| ([("stream", stream.name.as_str())], usage));
    page.gauges(
        "hstream_idempotency_bytes",
        "Memory of a stream's idempotency keys on this node.",
        all().map(|(labels, usage)| (labels, usage.bytes)),
    )?;
    page.gauges(
        "hstream_idempotency_limit_bytes",
        "The memory at which this node refuses new idempotency keys of a stream.",
        all().map(|(labels, usage)| (labels, usage.limit_bytes)),
    )?;
    page.counters(
        "hstream_idempotency_duplicates_total",
        "Records that were not stored, because their idempotency key was.",
        all().map(|(labels, usage)| (labels, usage.duplicates)),
    )?;
    page.counters(
        "hstream_idempotency_refusals_total",
        "Batches that were refused, because their idempotency keys did not fit into memory.",
        all().map(|(labels, usage)| (labels, usage.refusals)),
    )
}
