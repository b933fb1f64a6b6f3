//! Probes suspect nodes in the background until they respond or leave the cluster.

use super::{Cluster, Inner, NodeAddress, SilencePolicy};
use crate::retry::RetryPolicy;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Back-off between probes. A restart takes about a second, and a dead node costs about one connection
/// attempt in ten seconds. There is no limit, because bootstrap addresses are never dropped.
const PROBE_BACKOFF: RetryPolicy =
    RetryPolicy { max_attempts: u32::MAX, base: Duration::from_millis(250), max: Duration::from_secs(10) };

impl Cluster {
    /// Probes the node while this suspicion is active. Probes reconnect, so the host name is resolved again.
    pub(super) fn start_probing(&self, address: NodeAddress, suspicion: u64) {
        let weak = Arc::downgrade(&self.0);
        let closed = self.0.closed.clone();
        let delays = PROBE_BACKOFF.backoff(rand::random::<f64>);
        let probing = async move {
            for delay in delays {
                tokio::time::sleep(delay).await;
                let Some(inner) = Weak::<Inner>::upgrade(&weak) else { return };
                if Cluster::of(inner).probe(&address, suspicion).await {
                    return;
                }
            }
        };
        self.0.background.spawn(async move {
            tokio::select! {
                biased;
                () = closed.cancelled() => {}
                () = probing => {}
            }
        });
    }

    /// Probes once, and returns whether probing can stop.
    async fn probe(&self, address: &NodeAddress, suspicion: u64) -> bool {
        if !self.0.members.is_suspicion_active(address, suspicion) {
            return true;
        }
        self.metrics().node_probes.add(1);
        match self.describe_in_time(address, SilencePolicy::WaitForDeadline).await {
            Ok(response) => {
                self.trust(address);
                self.apply_description(&response);
                true
            }
            Err(error) if error.is_transport() => {
                // Only probes use this connection. Drop it so that the next probe resolves the name again.
                self.0.pool.discard(address, Duration::ZERO);
                tracing::debug!(node = %address, %error, "suspect node does not answer");
                !self.0.members.is_suspicion_active(address, suspicion)
            }
            // An error response shows that the node is alive.
            Err(_) => {
                self.trust(address);
                true
            }
        }
    }
}
