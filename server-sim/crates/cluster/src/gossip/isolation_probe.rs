//! Stays in touch with other nodes while the store does not answer.
//!
//! A node that hears of no other one then ends its session. Busy machines probe each other rarely, so the node asks by itself.

use super::push_pull::SyncClient;
use crate::ownership::Session;
use crate::{MemberState, Members};
use futures::future::select_ok;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Between two looks at the session, and between two questions.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// An answer that takes longer is not waited for.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Nodes that are asked at a time. One answer is enough.
const MAX_PROBED_NODES: usize = 8;

/// Runs for as long as the node gossips.
pub(super) async fn probe_peers(
    session: Arc<Session>,
    sync_client: Arc<SyncClient>,
    members: watch::Receiver<Members>,
) {
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        if !session.is_overdue() {
            continue;
        }
        let members = members.borrow().clone();
        let there = members.nodes.values().filter(|member| {
            member.id != members.me && matches!(member.state, MemberState::Alive | MemberState::Suspect)
        });
        let visits: Vec<_> =
            there.take(MAX_PROBED_NODES).map(|member| Box::pin(sync_client.sync(member.internal))).collect();
        if !visits.is_empty() {
            let _ = tokio::time::timeout(PROBE_TIMEOUT, select_ok(visits)).await;
        }
    }
}
