//! Finds the conditions under which a running node refuses work. `hstream doctor` and `hstream node status` show them.

use super::context::NodeContext;
use crate::cluster::releases::OlderNode;
use crate::disk_space::DiskSpace;
use crate::store::LogStats;
use hstream_query::internal::MemoryUsage;

/// With less space, the disk is almost full however little is stored.
const MIN_FREE_BYTES: u64 = 16 << 20;

/// A condition that an operator has to correct.
#[derive(Debug)]
pub(crate) struct NodeProblem {
    /// One word for the affected resource, such as `disk`.
    pub(crate) resource: &'static str,
    /// The condition and its effect, as a clause.
    pub(crate) notice: String,
    /// The remedy, as a clause.
    pub(crate) advice: &'static str,
}

/// Returns the current problems of this node, without a call to the store.
pub(crate) fn problems(node: &NodeContext) -> Vec<NodeProblem> {
    let log = node.as_server().log.figures();
    let members = node.members();
    let older = members.older_nodes().map(|older| release(&older));
    [disk(&log), store(&log), memory(&MemoryUsage::now())].into_iter().flatten().chain(older).collect()
}

fn release(older: &OlderNode) -> NodeProblem {
    NodeProblem { resource: "release", notice: older.to_string(), advice: OlderNode::STOP_ADVICE }
}

fn disk(log: &LogStats) -> Option<NodeProblem> {
    let notice = match DiskSpace::of(log) {
        DiskSpace::Enough => return None,
        // A small store is not almost full while more is free than used.
        DiskSpace::Low { free_bytes } if free_bytes >= log.bytes.max(MIN_FREE_BYTES) => return None,
        DiskSpace::Low { free_bytes } => {
            format!("the disk is almost full: {} MiB are left for records", free_bytes >> 20)
        }
        DiskSpace::Full => "the disk is full, so appends fail and queries wait".to_owned(),
    };
    let advice = "give the store more space, or run `hstream stream trim` or `hstream stream delete`; a trim with \
                  --force also deletes held records, such as the unapplied rows of a table";
    Some(NodeProblem { resource: "disk", notice, advice })
}

fn store(log: &LogStats) -> Option<NodeProblem> {
    (!log.is_writable).then(|| NodeProblem {
        resource: "store",
        notice: "the store accepts no appends".to_owned(),
        advice: "the node's log has the cause; after a failed write to the data directory, restart the node",
    })
}

fn memory(usage: &MemoryUsage) -> Option<NodeProblem> {
    usage.is_under_pressure().then(|| NodeProblem {
        resource: "memory",
        notice: format!(
            "memory is short, so large statements and growing queries may fail: {} MiB are used or reserved, and the limit is {}",
            usage.used_bytes >> 20,
            usage.limit
        ),
        advice: "raise the limit, or pause or drop the largest queries (the metric hstream_query_held_bytes names them)",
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
