//! Probes other nodes while the store is unavailable.
//!
//! A node that reaches neither the store nor a peer ends its session. Regular probes are rare on busy machines, so the
//! node sends its own.

use super::push_pull::SyncClient;
use crate::ownership::Session;
use crate::{MemberState, Members};
use futures::future::select_ok;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Interval between checks of the session, and between probes.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of one round of probes.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of nodes probed at once. One response is enough.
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
