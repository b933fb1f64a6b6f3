//! Finds the nodes that do not serve, and the conditions under which this node refuses work.

use super::code::FindingCode::{self, *};
use super::finding::Subject;
use crate::cluster::releases::OlderNode;
use crate::cluster::{Member, MemberState, NodeId, Phase};
use crate::disk_space::DiskSpace;
use crate::node_state::context::NodeContext;
use crate::store::LogStats;
use hstream_query::MemoryUsage;
use hstreamdb_proto::management::Finding;

/// With less space, the disk is almost full however little is stored.
const MIN_FREE_BYTES: u64 = 16 << 20;
/// The first column of the admin command `check`.
const RESOURCES: [(FindingCode, &str); 5] = [
    (StoreAlmostFull, "disk"),
    (StoreFull, "disk"),
    (StoreUnwritable, "store"),
    (MemoryShort, "memory"),
    (NodeTooOld, "release"),
];

/// A finding of a node about itself, which is also a row of the admin command `check`.
#[derive(Debug)]
pub(crate) struct NodeProblem {
    code: FindingCode,
    notice: String,
    advice: String,
}

impl NodeProblem {
    pub(crate) fn into_row(self) -> [String; 3] {
        let resource = RESOURCES.iter().find(|(code, _)| *code == self.code);
        [resource.map_or(self.code.name(), |(_, word)| word).to_owned(), self.notice, self.advice]
    }

    pub(super) fn on(self, node: NodeId) -> Finding {
        let is_shared = matches!(self.code, StoreFull | StoreAlmostFull);
        let subject = if is_shared { Subject::STORE } else { Subject::new("node", node) };
        subject.finding(self.code, format!("node {node}: {}", self.notice), self.advice)
    }
}

pub(super) fn members(node: &NodeContext) -> Vec<Finding> {
    node.members().nodes.values().filter_map(member).collect()
}

fn member(member: &Member) -> Option<Finding> {
    let subject = Subject::new("node", member.id);
    let (state, remedy) = match (member.state, member.phase) {
        (MemberState::Left, _) | (MemberState::Alive, Phase::Running) => return None,
        (MemberState::Down, _) => {
            let remedy = format!("start it again, or remove it with `hstream node forget {}`", member.id);
            return Some(subject.finding(NodeDown, format!("{subject} is down"), remedy));
        }
        (MemberState::Suspect, _) => {
            ("does not respond", "check its process and the network between the nodes")
        }
        (_, Phase::Starting) => (
            "is starting",
            "its log says why it waits; a new cluster with several seeds needs `hstream init`",
        ),
        (_, Phase::Draining) => ("is stopping", "start it again when it has stopped"),
        (_, Phase::NoLease) => (
            "is disconnected from the store",
            "check NATS and the storage limit of its account; the node's log has the cause",
        ),
    };
    Some(subject.finding(NodeNotServing, format!("{subject} {state}"), remedy))
}

/// Returns the current problems of this node, without a call to the store.
pub(crate) fn problems(node: &NodeContext) -> Vec<NodeProblem> {
    let log = node.as_server().log.figures();
    let members = node.members();
    let older = members.older_nodes().map(|older| release(&older));
    [disk(&log), store(&log), memory(&MemoryUsage::now())].into_iter().flatten().chain(older).collect()
}

fn release(older: &OlderNode) -> NodeProblem {
    NodeProblem { code: NodeTooOld, notice: older.to_string(), advice: OlderNode::STOP_ADVICE.into() }
}

fn disk(log: &LogStats) -> Option<NodeProblem> {
    let (code, notice) = match DiskSpace::of(log) {
        DiskSpace::Enough => return None,
        // A small store is not almost full while more is free than used.
        DiskSpace::Low { free_bytes } if free_bytes >= log.bytes.max(MIN_FREE_BYTES) => return None,
        DiskSpace::Low { free_bytes } => (
            StoreAlmostFull,
            format!("the disk is almost full: {} MiB are left for records", free_bytes >> 20),
        ),
        DiskSpace::Full => (StoreFull, "the disk is full, so appends fail and queries wait".to_owned()),
    };
    let advice = "give the store more space, or free some: `hstream storage` lists its largest owners";
    Some(NodeProblem { code, notice, advice: advice.into() })
}

fn store(log: &LogStats) -> Option<NodeProblem> {
    (!log.is_writable).then(|| NodeProblem {
        code: StoreUnwritable,
        notice: "the store accepts no appends".to_owned(),
        advice: "the node's log has the cause; after a failed write to the data directory, restart the node"
            .into(),
    })
}

fn memory(usage: &MemoryUsage) -> Option<NodeProblem> {
    usage.is_under_pressure().then(|| NodeProblem {
        code: MemoryShort,
        notice: format!(
            "memory is short, so large statements and growing queries may fail: {} MiB are used or reserved, and the limit is {}",
            usage.used_bytes >> 20,
            usage.limit
        ),
        advice: "raise the limit, or pause or drop the largest queries (the metric hstream_query_held_bytes names them)".into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_space_is_relative_to_what_is_stored() {
        for (stored_mib, free_mib, is_low) in
            [(0, 55, false), (30, 25, true), (0, 10, true), (900, 64, false)]
        {
            let log =
                LogStats { bytes: stored_mib << 20, free_bytes: Some(free_mib << 20), ..LogStats::default() };
            assert_eq!(disk(&log).is_some(), is_low, "{stored_mib} MiB stored, {free_mib} MiB free");
        }
    }
}
