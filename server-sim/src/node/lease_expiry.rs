//! Declares a suspect dead as soon as its lease has expired.
//!
//! Gossip gives a suspect time to refute, because a live node should keep its resources. A node without a
//! lease serves nothing, so this module tells gossip not to wait any longer. That matters on an overloaded
//! machine, where gossip's own timeouts grow.

use crate::cluster::gossip::Gossip;
use crate::cluster::ownership::Ownership;
use crate::cluster::{MemberState, Members, NodeId};
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Delay before retrying after a store error.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A node id with its generation.
type NodeRun = (NodeId, u64);

/// Reports suspects whose session has ended to gossip, until the node stops.
pub(super) async fn confirm(gossip: Gossip, ownership: Arc<Ownership>, stop: CancellationToken) {
    let mut members = gossip.members();
    let mut reported = BTreeSet::<NodeRun>::new();
    loop {
        let suspects = suspects(&members.borrow_and_update());
        reported.retain(|run| suspects.contains(run));
        let waits = suspects.difference(&reported).map(|&run| {
            let ownership = &ownership;
            async move {
                over(ownership, run).await;
                run
            }
        });
        let mut waits: FuturesUnordered<_> = waits.collect();
        tokio::select! {
            () = stop.cancelled() => return,
            changed = members.changed() => if changed.is_err() { return },
            Some(run) = waits.next() => {
                reported.insert(run);
                gossip.session_over(run.0, run.1).await;
            }
        }
    }
}

fn suspects(members: &Members) -> BTreeSet<NodeRun> {
    let suspects = members.nodes.values().filter(|member| member.state == MemberState::Suspect);
    suspects.map(|member| (member.id, member.generation)).collect()
}

async fn over(ownership: &Ownership, (node, generation): NodeRun) {
    while let Err(error) = ownership.session_over(node, generation).await {
        tracing::debug!(%node, %error, "cannot check the session of a suspect, retrying");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
