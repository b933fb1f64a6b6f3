//! Waits for conditions on a test cluster.

use super::cluster::{ClusterState, TestCluster};
use super::error::TestClusterError;
use crate::cluster::{MemberState, Members, NodeId};
use std::time::Duration;
use tokio::time::Instant;

/// Poll interval. Membership changes a few times per second.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

impl TestCluster {
    /// Waits until every running node is serving and sees all other running nodes serving. This never happens
    /// during a partition.
    ///
    /// # Errors
    /// [`TestClusterError::Timeout`] with the unmet condition.
    pub async fn await_ready(&self, within: Duration) -> Result<(), TestClusterError> {
        self.await_views("the cluster being ready", within, |views| {
            for (seer, members, ready) in views {
                if !ready {
                    return Err(format!("node {seer} does not serve yet"));
                }
                for (seen, _, _) in views {
                    if !members.get(NodeId(*seen)).is_some_and(|seen| seen.takes_resources()) {
                        return Err(describe(*seer, *seen, members));
                    }
                }
            }
            Ok(())
        })
        .await
    }

    /// Waits until every other running node sees `node` in `state`. This includes partitioned nodes; use
    /// [`TestCluster::await_seen_by`] to exclude them.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`]; [`TestClusterError::Timeout`] with the view of a node that
    /// disagrees.
    pub async fn await_seen(
        &self,
        node: u32,
        state: MemberState,
        within: Duration,
    ) -> Result<(), TestClusterError> {
        let others: Vec<u32> = self.nodes().filter(|other| *other != node).collect();
        self.await_seen_by(&others, node, state, within).await
    }

    /// Waits until every running node in `seers` sees `node` in `state`.
    ///
    /// # Errors
    /// [`TestClusterError::UnknownNode`]; [`TestClusterError::Timeout`] with the view of a node that
    /// disagrees.
    pub async fn await_seen_by(
        &self,
        seers: &[u32],
        node: u32,
        state: MemberState,
        within: Duration,
    ) -> Result<(), TestClusterError> {
        for known in seers.iter().chain([&node]) {
            self.inner.slot(*known)?;
        }
        let seers = seers.to_vec();
        self.await_views(&format!("node {node} being seen as {state:?}"), within, move |views| {
            for (seer, members, _) in views.iter().filter(|(seer, _, _)| seers.contains(seer)) {
                if members.get(NodeId(node)).map(|member| member.state) != Some(state) {
                    return Err(describe(*seer, node, members));
                }
            }
            Ok(())
        })
        .await
    }

    async fn await_views(
        &self,
        what: &str,
        within: Duration,
        holds: impl Fn(&[View]) -> Result<(), String> + Send + 'static,
    ) -> Result<(), TestClusterError> {
        let what = what.to_owned();
        self.run(async move |inner: std::sync::Arc<ClusterState>| {
            let deadline = Instant::now() + within;
            loop {
                let mut views = Vec::new();
                for slot in &inner.slots {
                    if let Some((members, ready)) = slot.view().await {
                        views.push((slot.id(), members, ready));
                    }
                }
                match holds(&views) {
                    Ok(()) => return Ok(()),
                    Err(last) if Instant::now() >= deadline => {
                        return Err(TestClusterError::Timeout { what, within, last });
                    }
                    Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        })
        .await
    }
}

/// A node's id, its member list, and whether it is serving.
type View = (u32, Members, bool);

fn describe(seer: u32, seen: u32, members: &Members) -> String {
    match members.get(NodeId(seen)) {
        None => format!("node {seer} does not know node {seen}"),
        Some(member) => format!("node {seer} sees node {seen} as {:?}, {:?}", member.state, member.phase),
    }
}
