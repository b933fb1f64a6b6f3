//! Metrics for cluster membership, gossip, the connections between nodes and this node's lease.

use super::page::Page;
use super::snapshot::Snapshot;
use crate::cluster::MemberState;
use crate::cluster::gossip::Refusal;
use crate::cluster::swim::SwimStats;
use std::fmt;
use std::time::Duration;

const STATES: [(MemberState, &str); 4] = [
    (MemberState::Alive, "alive"),
    (MemberState::Suspect, "suspect"),
    (MemberState::Down, "down"),
    (MemberState::Left, "left"),
];

type Counted = (&'static str, &'static str, fn(&SwimStats) -> u64);

const GOSSIP: &[Counted] = &[
    ("hstream_gossip_sent_packets_total", "Gossip packets sent.", |swim| swim.packets_sent),
    ("hstream_gossip_sent_bytes_total", "Gossip bytes sent.", |swim| swim.bytes_sent),
    ("hstream_gossip_received_packets_total", "Gossip packets received.", |swim| swim.packets_received),
    ("hstream_gossip_received_bytes_total", "Gossip bytes received.", |swim| swim.bytes_received),
    ("hstream_gossip_probes_total", "Probes sent to other nodes.", |swim| swim.probes),
    ("hstream_gossip_probes_failed_total", "Probes that got no response.", |swim| swim.probes_failed),
    ("hstream_gossip_suspicions_total", "Times another node became a suspect.", |swim| swim.suspicions),
    ("hstream_gossip_refutations_total", "Times a suspect refuted the suspicion.", |swim| swim.refutations),
    ("hstream_gossip_own_refutations_total", "Times this node refuted a suspicion about itself.", |swim| {
        swim.own_refutations
    }),
    ("hstream_gossip_downs_total", "Times another node was declared dead.", |swim| swim.downs),
    ("hstream_gossip_false_downs_total", "Nodes declared dead that returned without a restart.", |swim| {
        swim.false_downs
    }),
    ("hstream_gossip_returns_total", "Times this node was declared dead by mistake and came back.", |swim| {
        swim.returns
    }),
    ("hstream_gossip_late_timers_total", "Timers that fired late, as on an overloaded machine.", |swim| {
        swim.late_timers
    }),
];

pub(super) fn write(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let node = &snapshot.node;
    let members = node.members();
    let count = |state| members.nodes.values().filter(|member| member.state == state).count();
    page.gauges(
        "hstream_cluster_members",
        "Nodes of the cluster as this node sees them, itself included, by state.",
        STATES.map(|(state, name)| ([("state", name)], count(state))),
    )?;
    let gossip = node.gossip.stats();
    for (name, help, value) in GOSSIP {
        page.counter(name, help, value(&gossip.swim))?;
    }
    page.counters(
        "hstream_gossip_refused_total",
        "Gossip packets rejected, by reason.",
        Refusal::ALL.map(|reason| ([("reason", reason.name())], gossip.refused(reason))),
    )?;
    page.gauge(
        "hstream_gossip_local_health",
        "Lifeguard's measure of this node's own delays: 0 is healthy; the higher it is, the slower the node suspects others.",
        gossip.swim.local_health,
    )?;
    connections(snapshot, page)?;
    lease(snapshot, page)
}

fn connections(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let transport = &snapshot.node_transport;
    let kinds = [("tls", &transport.tls), ("plaintext", &transport.plaintext)];
    page.gauges(
        "hstream_internal_connections",
        "Open connections to and from other nodes, by transport: tls or plaintext.",
        kinds.map(|(name, connections)| ([("transport", name)], connections.open())),
    )?;
    page.counters(
        "hstream_internal_connections_opened_total",
        "Connections to and from other nodes that were opened, by transport.",
        kinds.map(|(name, connections)| ([("transport", name)], connections.opened())),
    )?;
    page.counter(
        "hstream_internal_handshake_failures_total",
        "Connections to and from other nodes that failed because of a certificate, or because TLS is required.",
        transport.failures(),
    )
}

fn lease(snapshot: &Snapshot, page: &mut Page<'_>) -> fmt::Result {
    let ownership = &snapshot.node.ownership;
    let term = ownership.session().term();
    page.gauge(
        "hstream_lease_valid",
        "1 while the node has a lease. Without a lease it serves nothing that it owns.",
        i64::from(term.is_valid()),
    )?;
    page.gauge(
        "hstream_lease_remaining_seconds",
        "Time until the lease ends if it is not renewed; +Inf on a node that does not share its store.",
        term.remaining().as_ref().map_or(f64::INFINITY, Duration::as_secs_f64),
    )?;
    page.gauges(
        "hstream_owned_resources",
        "Resources that this node owns in the cluster, by kind; 0 on a node that does not share its store.",
        ownership.claimed().into_iter().map(|(kind, count)| ([("kind", kind.name())], count)),
    )
}
