//! Limits the number of concurrent calls from one client to one node.
//!
//! A burst of calls would otherwise queue at the server with their deadlines running, and a write that times
//! out has an unknown outcome. Calls queue here instead, before their request timeout starts.

use super::address::NodeAddress;
use crate::lock::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The kind of work. Each kind has its own limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum AdmissionKind {
    /// A management call.
    Call,
    /// A SQL statement that can take long, and must not hold up the other calls.
    Statement,
    /// An append. A node accepts 8192 short calls from all clients together, and one client may write to more
    /// shards than that. The limit allows five batches for each of 800 shards, because a batch that overtakes
    /// its predecessor holds its permit for up to two seconds.
    Append,
    /// Opening the connection of a consumer or reader, including the calls that attach it.
    Session,
}

impl AdmissionKind {
    /// Returns the concurrency limit per node.
    fn permits(self) -> usize {
        match self {
            AdmissionKind::Call | AdmissionKind::Statement => 32,
            AdmissionKind::Append => 4096,
            AdmissionKind::Session => 16,
        }
    }
}

/// A FIFO semaphore for each node and kind of work.
#[derive(Debug, Default)]
pub(super) struct Admission(Mutex<HashMap<(NodeAddress, AdmissionKind), Weak<Semaphore>>>);

impl Admission {
    /// Waits for a permit to call the node.
    pub(super) async fn acquire(
        &self,
        address: &NodeAddress,
        what: AdmissionKind,
    ) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed, so this cannot fail.
        self.permits(address, what).acquire_owned().await.ok()
    }

    fn permits(&self, address: &NodeAddress, what: AdmissionKind) -> Arc<Semaphore> {
        let mut nodes = self.0.lock();
        let key = (address.clone(), what);
        if let Some(known) = nodes.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        // Drop the entries of idle nodes.
        nodes.retain(|_, permits| permits.strong_count() > 0);
        let permits = Arc::new(Semaphore::new(what.permits()));
        nodes.insert(key, Arc::downgrade(&permits));
        permits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn permits_are_per_node_and_idle_entries_are_removed() {
        let (admission, what) = (Admission::default(), AdmissionKind::Session);
        let (a, b) = (NodeAddress::new("a", 1), NodeAddress::new("b", 1));
        let mut held = Vec::new();
        for _ in 0..what.permits() {
            held.push(admission.acquire(&a, what).now_or_never().unwrap());
        }
        let next = admission.acquire(&a, what);
        tokio::pin!(next);
        assert!(next.as_mut().now_or_never().is_none());
        assert!(admission.acquire(&b, what).now_or_never().is_some());
        assert!(admission.acquire(&a, AdmissionKind::Call).now_or_never().is_some());
        held.pop();
        let last = next.now_or_never().unwrap();
        drop((held, last));
        admission.acquire(&b, what).await;
        assert_eq!(admission.0.lock().len(), 1);
    }
}
