//! Checks the limit of the store, its replicas and its peers.

use super::amounts::size;
use super::code::FindingCode::*;
use super::finding::Subject;
use crate::error::Result;
use crate::node_state::access::Access;
use crate::store::condition::Priority;
use hstreamdb_proto::management::Finding;

/// With less free space than this and than is stored, or with less than a tenth of the store, space is low.
const LOW_BYTES: u64 = 1_000_000_000;
const LIMIT_REMEDY: &str = "set max_file for the account, below the storage of the NATS servers; NATS refuses that for \
    its default account, and another account starts empty, so leave the default one with a backup and a restore";

pub(super) fn check(node: &Access) -> Vec<Finding> {
    let log = &node.as_server().log;
    let figures = log.figures();
    let mut found = Vec::new();
    if let Some(free) =
        figures.free_bytes.filter(|free| *free < figures.bytes.min(LOW_BYTES).max(figures.bytes / 9))
    {
        let text = format!("the store has only {} left for records", size(free));
        found.push(Subject::STORE.finding(StoreSpaceLow, text, "give the store more space"));
    }
    // No shard has the id 0, so this asks about the replica count of the metadata.
    if node.config.store.is_some() && log.room(0, Priority::Normal).is_none() {
        found.push(Subject::STORE.finding(
            StoreUnlimited,
            "the NATS account has no storage limit, so no space is reserved for leases and for work that frees space",
            LIMIT_REMEDY,
        ));
    }
    for warning in node.replica_warnings() {
        let (code, remedy) = match warning.is_reachable {
            true => (ReplicasMissing, "stop no NATS server until these streams have all their replicas"),
            false => (StreamsUnreachable, "start the NATS servers that have these streams"),
        };
        found.push(Subject::STORE.finding(code, warning.text, remedy));
    }
    found
}

pub(super) async fn peers(node: &Access) -> Result<Vec<Finding>> {
    let offline = node.as_server().log.peers().await?.into_iter().filter(|peer| !peer.is_online);
    let found = offline.map(|peer| {
        let text = format!("NATS peer {} does not respond", peer.name);
        Subject::new("peer", peer.name).finding(
            PeerDown,
            text,
            "start it again or replace it, and stop no other peer",
        )
    });
    Ok(found.collect())
}
