//! Pins the client to one cluster.
//!
//! An advertised address may lead to a different cluster: to a local server while the real cluster is behind
//! a forwarded port, or to a pod that has reused the address. Each call therefore carries the cluster id, and
//! a node of another cluster rejects it without side effects. This also covers connections that a channel
//! reopens by itself.
//!
//! The bootstrap addresses determine the cluster: on connect, and again if another cluster responds there
//! while no node of the previous one does.

use super::{Cluster, Inner, NodeAddress, SilencePolicy, hedging::first_response};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::RwLock;
use hstreamdb_proto::metadata::CLUSTER_ID;
use http::{HeaderMap, HeaderValue};
use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;

/// The client stays with its cluster if one of its nodes responds within this time.
const CLUSTER_SWITCH_GRACE: Duration = Duration::from_secs(1);
/// Maximum accepted length of a cluster id in bytes. The id is sent with every call.
const MAX_LENGTH: usize = 64;

/// Returns the cluster id in a response. Upstream servers and earlier releases send none.
pub(super) fn reported_id(metadata: &MetadataMap) -> Option<&HeaderValue> {
    let headers: &HeaderMap = metadata.as_ref();
    headers.get(CLUSTER_ID).filter(|reported_id| reported_id.len() <= MAX_LENGTH)
}

/// The cluster id that a client is pinned to.
#[derive(Debug, Default)]
pub(super) struct Identity {
    /// `None` until a node reports an id. Upstream servers never do.
    known: RwLock<Option<HeaderValue>>,
    /// Held while checking whether to switch to another cluster at a bootstrap address.
    switch_lock: tokio::sync::Mutex<()>,
    /// Whether a task is running that check.
    is_checking: AtomicBool,
}

impl Identity {
    /// Returns the cluster id header for calls.
    pub(super) fn header(&self) -> Option<HeaderValue> {
        self.known.read().clone()
    }

    fn replace(&self, reported_id: Option<HeaderValue>) {
        *self.known.write() = reported_id;
    }

    /// Whether a node that reports this id may belong to the client's cluster. The first id reported at a
    /// bootstrap address is pinned.
    pub(super) fn admits(&self, reported_id: Option<&HeaderValue>, is_given: bool) -> bool {
        let Some(reported_id) = reported_id else { return true };
        let mut known = self.known.write();
        match &*known {
            Some(known) => known == reported_id,
            None => {
                if is_given {
                    *known = Some(reported_id.clone());
                }
                true
            }
        }
    }
}

/// Clears `is_checking` when the cluster check ends or is dropped.
struct ClusterCheckGuard(Arc<Identity>);

impl Drop for ClusterCheckGuard {
    fn drop(&mut self) {
        self.0.is_checking.store(false, Ordering::Release);
    }
}

impl Cluster {
    /// Whether the address is a bootstrap address.
    pub(super) fn is_bootstrap_address(&self, address: &NodeAddress) -> bool {
        self.0.members.bootstrap().contains(address)
    }

    /// Handles a response from a node of another cluster.
    pub(super) fn on_foreign_node(&self, address: &NodeAddress, is_new: bool) {
        if is_new {
            tracing::warn!(
                node = %address,
                "another cluster answers at this address; using other addresses; set a host mapping to reach the right node"
            );
        }
        if !self.is_bootstrap_address(address) || self.0.identity.is_checking.swap(true, Ordering::AcqRel) {
            return;
        }
        let weak = Arc::downgrade(&self.0);
        let closed = self.0.closed.clone();
        let address = address.clone();
        let decision = ClusterCheckGuard(self.0.identity.clone());
        self.0.background.spawn(async move {
            let _decision = decision;
            let is_checking = async {
                let Some(inner) = Weak::<Inner>::upgrade(&weak) else { return };
                let cluster = Cluster::of(inner);
                if let Err(error) = cluster.follow(&address).await {
                    tracing::debug!(node = %address, %error, "the other cluster does not answer any more");
                }
            };
            tokio::select! {
                biased;
                () = closed.cancelled() => {}
                () = is_checking => {}
            }
        });
    }

    /// Switches to the cluster at a bootstrap address, unless a node of the current cluster responds.
    ///
    /// # Errors
    /// `Unavailable` if no node responds.
    pub(super) async fn follow(&self, address: &NodeAddress) -> Result<()> {
        let _guard = self.0.identity.switch_lock.lock().await;
        let others = self.0.members.candidates(0).into_iter().filter(|other| other != address).collect();
        let asked = first_response(others, Duration::ZERO, |other| async move {
            self.describe_in_time(&other, SilencePolicy::WaitForDeadline).await
        });
        if let Ok(Ok(_)) = timeout(CLUSTER_SWITCH_GRACE, asked).await {
            return Ok(());
        }
        let limit = self.request_timeout();
        let asked =
            timeout(limit, self.ask_to_describe(address, limit, SilencePolicy::WaitForDeadline)).await;
        let response = asked.unwrap_or_else(|_| {
            Err(Error::new(ErrorKind::Unavailable, "describe cluster")
                .with_node(address)
                .with_message(format!("no answer within {limit:?}")))
        })?;
        let new = reported_id(response.metadata()).cloned();
        if new == self.0.identity.header() {
            // The failed call was made before an earlier switch.
            self.trust(address);
            return Ok(());
        }
        tracing::warn!(
            node = %address,
            "the previous cluster no longer answers; switching to the cluster at this address"
        );
        self.0.identity.replace(new);
        self.0.owners.clear();
        self.0.capabilities.lock().clear();
        self.note_capabilities(address, response.metadata());
        self.prefer(address);
        self.apply_description(response.get_ref());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_configured_address_sets_the_cluster_identity() {
        let (a, b) = (HeaderValue::from_static("a"), HeaderValue::from_static("b"));
        let identity = Identity::default();
        assert!(identity.admits(None, true) && identity.admits(Some(&b), false));
        assert_eq!(identity.header(), None);
        assert!(identity.admits(Some(&a), true) && !identity.admits(Some(&b), true));
        assert!(identity.admits(None, false), "published servers and older nodes tell none");
        assert_eq!(identity.header(), Some(a));
    }
}
