//! Finds a node that applies an edition. A node of an earlier release would ignore or refuse it.

use super::{Cluster, NodeAddress, SilencePolicy, hedging::first_response};
use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::edition::Edition;
use std::time::Duration;

/// Delay before the search also asks the next node.
const HEDGE_DELAY: Duration = Duration::from_millis(500);

impl Cluster {
    /// Returns `routed` if it has the edition, or else another node, which forwards the call if necessary.
    ///
    /// # Errors
    /// `Unavailable` if no such node responds. Nothing was applied.
    pub(crate) async fn node_with_edition(
        &self,
        edition: Edition,
        routed: Option<NodeAddress>,
        tried: &[NodeAddress],
    ) -> Result<NodeAddress> {
        if let Some(node) = routed.as_ref().filter(|node| self.has_edition(node, edition) == Some(true)) {
            return Ok(node.clone());
        }
        let mut nodes = self.candidates();
        // Nodes without the edition are asked last, in case they were upgraded.
        nodes.sort_by_cached_key(|node| {
            (
                self.has_edition(node, edition) == Some(false),
                tried.contains(node),
                Some(node) != routed.as_ref(),
            )
        });
        let found =
            first_response(
                nodes,
                HEDGE_DELAY,
                |node| async move { self.check_edition(&node, edition).await },
            );
        found.await.map(|(node, ())| node).map_err(|failures| {
            let cause = failures.first().map(|(node, error)| format!("; {node}: {}", error.message()));
            Error::new(ErrorKind::Unavailable, "find a node").with_message(format!(
                "no node with the client's edition responds{}",
                cause.unwrap_or_default()
            ))
        })
    }

    /// Returns `None` if the node's capabilities are not cached.
    fn has_edition(&self, node: &NodeAddress, edition: Edition) -> Option<bool> {
        self.0.capabilities.lock().get(node).map(|known| known.has_edition(edition))
    }

    async fn check_edition(&self, node: &NodeAddress, edition: Edition) -> Result<()> {
        if self.has_edition(node, edition) != Some(true) {
            self.describe_in_time(node, SilencePolicy::FailOver).await.inspect_err(|error| {
                if error.is_transport() {
                    self.mark_suspect(node, error);
                }
            })?;
        }
        match self.has_edition(node, edition) {
            Some(true) => Ok(()),
            _ => Err(Error::new(ErrorKind::Unimplemented, "find a node")
                .with_message(format!("it runs a release before {}", edition.release()))),
        }
    }
}
