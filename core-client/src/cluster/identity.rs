//! Pins the client to one cluster.
//!
//! An advertised address may lead to a different cluster: to a local server while the real cluster is behind
//! a forwarded port, or to a pod that has reused the address. Each call therefore carries the cluster id, and
//! a node of another cluster rejects it without side effects. This also covers connections that a channel
//! reopens by itself.
//!
//! The bootstrap addresses determine the cluster. On connect, their majority does. Later, the client changes only if
//! all of them answer as one other cluster, while no node of the previous one responds.

use super::survey::{Answer, Survey};
use super::{Cluster, Inner, NodeAddress, SilencePolicy, WeakCluster, hedging::first_response};
use crate::error::{Error, Result};
use crate::lock::RwLock;
use futures::future::join_all;
use hstreamdb_proto::metadata::CLUSTER_ID;
use http::{HeaderMap, HeaderValue};
use std::{
    cmp::Reverse,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::metadata::MetadataMap;

/// The client stays with its cluster if one of its nodes responds within this time, plus that of a connection.
const CLUSTER_SWITCH_GRACE: Duration = Duration::from_secs(1);
/// After the first answer, a new client waits this long for addresses that could change the majority.
const MAJORITY_GRACE: Duration = Duration::from_millis(500);
/// Number of surveys that confirm the replacement of several nodes. One reaches only one node behind a balancer.
const CONFIRMING_SURVEYS: usize = 12;
/// Maximum accepted length of a cluster id in bytes. The id is sent with every call.
const MAX_LENGTH: usize = 64;

/// Returns the cluster id in a response. Upstream servers send none.
pub(super) fn reported_id(metadata: &MetadataMap) -> Option<&HeaderValue> {
    let headers: &HeaderMap = metadata.as_ref();
    headers.get(CLUSTER_ID).filter(|reported_id| reported_id.len() <= MAX_LENGTH)
}

/// The cluster id that a client is pinned to.
#[derive(Debug, Default)]
pub(super) struct Identity {
    /// `None` until a node reports an id. Upstream servers never do.
    known: RwLock<Option<HeaderValue>>,
    /// The other clusters that have answered beside the client's when it connected. None of them can be its successor.
    strays: RwLock<Vec<HeaderValue>>,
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

    /// Returns an answer of the cluster that most addresses belong to, or `None` if no address answers.
    pub(super) async fn choose_cluster(&self, survey: &mut Survey) -> Option<Answer> {
        while survey.answers.is_empty() && survey.advance().await {}
        let mut deadline = Instant::now() + MAJORITY_GRACE;
        let bootstrap = self.0.members.bootstrap();
        loop {
            let answers = &survey.answers;
            let votes = |answer: &Answer| {
                answers.iter().filter(|other| other.cluster_id() == answer.cluster_id()).count()
            };
            let rank = |answer: &Answer| bootstrap.iter().position(|address| *address == answer.address);
            let leading = answers
                .iter()
                .min_by_key(|answer| (Reverse((votes(answer), answer.nodes())), rank(answer)))?;
            let fastest = answers.iter().position(|answer| answer.cluster_id() == leading.cluster_id())?;
            let is_certain = 2 * votes(leading) > answers.len() + survey.pending();
            // A slow resolver must not favour a server that cannot account for the other addresses.
            if !is_certain && survey.lookups > 0 && leading.nodes() < bootstrap.len() {
                survey.advance().await;
                deadline = Instant::now() + MAJORITY_GRACE;
            } else if is_certain || timeout_at(deadline, survey.advance()).await != Ok(true) {
                return Some(survey.answers.remove(fastest));
            }
        }
    }

    /// Makes the cluster of this answer the client's.
    pub(super) fn join_cluster(&self, answer: Answer) {
        self.0.identity.replace(answer.cluster_id().cloned());
        self.0.owners.clear();
        self.0.extended_nodes.lock().clear();
        let Answer { address, connection, description, connect_time } = answer;
        self.0.pool.adopt(&address, connection, connect_time);
        self.note_capabilities(&address, description.metadata());
        self.prefer(&address);
        self.apply_description(description.get_ref());
    }

    /// Reports the addresses of a survey that belong to another cluster, including those that answer later.
    pub(super) fn report_other_clusters(&self, mut survey: Survey) {
        survey.answers.drain(..).for_each(|answer| self.report_if_foreign(&answer));
        if survey.pending() == 0 {
            return;
        }
        let weak = WeakCluster::of(self);
        let closed = self.0.closed.clone();
        let reporting = async move {
            while survey.advance().await {
                let Some(cluster) = weak.upgrade() else { return };
                survey.answers.drain(..).for_each(|answer| cluster.report_if_foreign(&answer));
            }
        };
        self.0.background.spawn(closed.run_until_cancelled_owned(reporting));
    }

    fn report_if_foreign(&self, answer: &Answer) {
        if self.0.identity.admits(answer.cluster_id(), true) {
            return;
        }
        self.0.identity.strays.write().extend(answer.cluster_id().cloned());
        let address = &answer.address;
        // Another IP address of the same name has answered.
        if self.0.pool.is_connected(address) {
            let ip = answer.connection.target.ip();
            tracing::warn!(node = %address, %ip, "another cluster answers at one IP address of this name; correct the name");
        } else {
            self.mark_suspect(address, &Error::other_cluster("connect").with_node(address));
        }
    }

    /// Handles a response from a node of another cluster.
    pub(super) fn on_foreign_node(&self, address: &NodeAddress, is_new: bool) {
        if is_new && self.is_bootstrap_address(address) {
            tracing::warn!(
                node = %address,
                "another cluster answers at this address; the client stays with its own, so correct the address"
            );
        } else if is_new {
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
                    tracing::debug!(node = %address, %error, "the client stays with its cluster");
                }
            };
            tokio::select! {
                biased;
                () = closed.cancelled() => {}
                () = is_checking => {}
            }
        });
    }

    /// Switches to the cluster that has answered at a bootstrap address, if it has replaced the client's.
    ///
    /// # Errors
    /// `Unavailable` if no node of the client's cluster responds, and the bootstrap addresses do not agree on another.
    pub(super) async fn follow(&self, address: &NodeAddress) -> Result<()> {
        let _guard = self.0.identity.switch_lock.lock().await;
        // Behind a balancer, the shared connection to the same address may lead to the client's cluster.
        let mut others = self.0.members.candidates(0);
        others.retain(|other| other != address || self.0.pool.is_connected(other));
        let asked = first_response(others, Duration::ZERO, |other| async move {
            self.describe_in_time(&other, SilencePolicy::WaitForDeadline).await
        });
        let grace = CLUSTER_SWITCH_GRACE + self.0.pool.dialer.connect_time(address);
        if let Ok(Ok(_)) = timeout(grace, asked).await {
            return Ok(());
        }
        let disagreement = || Error::other_cluster("describe cluster").with_node(address);
        let answer = self.unanimous_answer().await.ok_or_else(disagreement)?;
        if answer.cluster_id() == self.0.identity.header().as_ref() {
            // The failed call was made before an earlier switch, or has reached a stray server behind a balancer.
            self.0.pool.adopt(&answer.address, answer.connection, answer.connect_time);
            self.trust(address);
            return Ok(());
        }
        if answer.cluster_id().is_some_and(|id| self.0.identity.strays.read().contains(id)) {
            return Err(disagreement());
        }
        if self.nodes().len() > 1 {
            let repeated = join_all((0..CONFIRMING_SURVEYS).map(|_| self.unanimous_answer())).await;
            let agrees =
                |other: &Option<Answer>| other.as_ref().map(Answer::cluster_id) == Some(answer.cluster_id());
            if !repeated.iter().all(agrees) {
                return Err(disagreement());
            }
        }
        tracing::warn!(
            node = %address,
            "the previous cluster no longer answers; switching to the cluster at this address"
        );
        self.0.pool.retain(|_| false);
        self.join_cluster(answer);
        self.0.members.bootstrap().iter().for_each(|address| self.trust(address));
        Ok(())
    }

    /// Returns one answer, if all bootstrap addresses answer as the same cluster.
    async fn unanimous_answer(&self) -> Option<Answer> {
        let limit = self.settings().connect_timeout;
        let survey = Survey::start(self.0.pool.dialer.clone(), self.0.members.bootstrap(), limit);
        let Survey { mut answers, failures, .. } = survey.finish().await;
        for failure in &failures {
            // A server often listens on only one of IPv4 and IPv6.
            let is_ipv4 = failure.target?.is_ipv4();
            let of_name = Vec::from_iter(answers.iter().filter(|answer| answer.address == failure.address));
            if of_name.is_empty()
                || of_name.iter().any(|answer| answer.connection.target.is_ipv4() == is_ipv4)
            {
                return None;
            }
        }
        let last = answers.pop()?;
        answers.iter().all(|answer| answer.cluster_id() == last.cluster_id()).then_some(last)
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
        assert!(identity.admits(None, false), "upstream servers tell none");
        assert_eq!(identity.header(), Some(a));
    }
}
