//! Metrics for the records that readers have lost, or are about to lose.

use super::page::Page;
use super::snapshot::Snapshot;
use crate::node_state::context::NodeContext;
use crate::stream::holds::{ReaderId, ReaderKind};
use std::fmt;

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    of_subscriptions(node, page)?;
    let counted = node.as_server().streams.removed_unread_here();
    page.counters(
    "hstream_query_removed_unread_records_total",
    "Records that retention or a trim removed before a query, view or table read them. Counted by the node that runs it.",
    counted.iter().filter_map(|(reader, records)| Some(([("query", query_id(node, &reader.id)?)], *records))),
)?;
    let sinks = counted.iter().filter(|(reader, _)| reader.id.kind == ReaderKind::Connector);
    page.counters(
        "hstream_connector_removed_unread_records_total",
        "Records that retention or a trim removed before a sink read them. Counted by the node that runs it.",
        sinks.map(|(reader, records)| ([("connector", reader.id.name.as_str())], *records)),
    )?;
    let named =
        snapshot.expiries.iter().filter(|(reader, ..)| !is_query(reader) || query_id(node, reader).is_some());
    let expiries = named.map(|(reader, stream, left)| {
        let labels = [
            ("kind", reader.kind.as_str()),
            ("reader", reader.name.as_str()),
            ("stream", stream.name.as_str()),
        ];
        (labels, left.as_secs_f64())
    });
    page.gauges(
    "hstream_reader_unread_expiry_seconds",
    "Time until the oldest record that a reader has not read expires. Reported by the node that serves the reader.",
    expiries,
)
}

fn is_query(reader: &ReaderId) -> bool {
    matches!(reader.kind, ReaderKind::Table | ReaderKind::View | ReaderKind::Query)
}

/// Returns the id of a reader's query. Push queries have no metrics.
fn query_id(node: &NodeContext, reader: &ReaderId) -> Option<String> {
    let query = is_query(reader).then(|| node.as_server().queries.of_reader(reader))??;
    (!query.is_push()).then(|| query.id.clone())
}

fn of_subscriptions(node: &NodeContext, page: &mut Page<'_>) -> fmt::Result {
    let subscriptions = &node.as_server().subscriptions;
    let counted = subscriptions.removed_unread().into_iter();
    let counted: Vec<_> =
        counted.map(|(of, records)| (subscriptions.stream_name(&of), of, records)).collect();
    page.counters(
        "hstream_subscription_removed_unread_records_total",
        "Records that retention or a trim removed before a subscription could deliver them. Counted by the node that serves it.",
        counted.iter().map(|(stream, of, records)| ([("subscription", of.id.as_str()), ("stream", stream.as_str())], *records)),
    )
}
