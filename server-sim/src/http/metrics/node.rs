//! Metrics for this node: release, phase and use of its limits.

use super::page::Page;
use super::snapshot::Snapshot;
use crate::cluster::Phase;
use crate::limits::Usage;
use hstream_query::MemoryUsage;
use std::fmt;

pub(super) const PHASES: [(Phase, &str); 4] = [
    (Phase::Starting, "starting"),
    (Phase::Running, "running"),
    (Phase::Draining, "draining"),
    (Phase::NoLease, "no_lease"),
];

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let id = node.me().to_string();
    let store = node.config.store.as_ref().map_or("embedded", |_| "nats");
    let build = [
        ("version", env!("CARGO_PKG_VERSION")),
        ("commit", crate::COMMIT),
        ("node", id.as_str()),
        ("store", store),
    ];
    page.info("hstream_build_info", "Release, id and store type of the node.", &build)?;
    let members = node.members();
    let phase = members.get(members.me).map(|me| me.phase);
    page.gauges(
        "hstream_node_phase",
        "1 for the phase the node is in: starting, running, draining (about to stop) or no_lease.",
        PHASES.map(|(one, name)| ([("phase", name)], i64::from(phase == Some(one)))),
    )?;
    limits(snapshot, page)?;
    memory(page)?;
    certificates(snapshot, page)
}

fn memory(page: &mut Page<'_>) -> fmt::Result {
    let usage = MemoryUsage::now();
    let limit = if usage.limit.bytes == usize::MAX { f64::INFINITY } else { usage.limit.bytes as f64 };
    page.gauge("hstream_memory_limit_bytes", "The memory limit of the node.", limit)?;
    page.gauge(
        "hstream_memory_used_bytes",
        "Memory that counts towards the limit, including the room that is kept for the growth of query state.",
        usage.used_bytes as u64,
    )?;
    page.gauge(
        "hstream_memory_pressure",
        "1 while large statements are refused for lack of memory, or are about to be.",
        i64::from(usage.is_under_pressure()),
    )?;
    page.counter(
        "hstream_memory_refusals_total",
        "Statements and runs of queries that failed because the node had too little memory.",
        usage.refusals,
    )
}

fn certificates(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let certificates = snapshot.node.expiry.read();
    page.gauges(
        "hstream_certificate_expiry_timestamp_seconds",
        "Time at which a certificate of the node expires, in seconds since the Unix epoch.",
        certificates.iter().map(|(role, validity)| ([("certificate", role.label)], validity.end_secs)),
    )?;
    page.gauges(
        "hstream_certificate_lifetime_seconds",
        "Length of the validity period of that certificate.",
        certificates.iter().map(|(role, validity)| ([("certificate", role.label)], validity.lifetime_secs)),
    )
}

fn limits(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let mut usage = vec![
        node.connections.usage(),
        node.responses.usage("response_memory"),
        node.deliveries.usage("delivery_memory"),
        node.snapshots.usage("view_memory"),
        node.scans.memory.budget.usage("scan_memory"),
    ];
    usage.extend(node.postgres.service.as_ref().map(|_| node.postgres.memory.usage("postgres_memory")));
    usage.extend(node.calls.usage());
    usage.extend(snapshot.memory.usage());
    let of =
        |value: fn(&Usage) -> u64| usage.iter().map(move |usage| ([("limit", usage.limit)], value(usage)));
    page.gauges(
        "hstream_limit_used",
        "How much of each limit of the node is in use: connections, calls or bytes.",
        of(|usage| usage.used),
    )?;
    page.gauges("hstream_limit_max", "The value of each limit.", of(|usage| usage.most))?;
    page.counters(
        "hstream_refused_total",
        "Connections and calls that were refused because a limit was reached.",
        usage.iter().filter_map(|usage| Some(([("limit", usage.limit)], usage.refused?))),
    )?;
    page.counter(
        "hstream_unauthenticated_total",
        "Calls and requests that were refused because they had no valid token.",
        node.config.tokens.refused(),
    )
}
