//! How much one client asks of a node at once.
//!
//! A thousand calls made in the same moment would wait at the server, each with its deadline running, and one that changes
//! something would end with an unclear outcome. Here they wait their turn, and their time has not begun.

use super::address::NodeAddress;
use crate::lock::Mutex;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What waits for a turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum AdmissionKind {
    /// A call that manages something.
    Call,
    /// A batch of records. A node takes 8192 short calls from all its clients together, and one client may have batches for more
    /// shards than that. There are enough turns for five batches of 800 shards: a batch that arrives before its predecessor keeps its
    /// turn for up to two seconds.
    Append,
    /// Opening the connection of a consumer or reader, with the calls that attach it.
    Session,
}

impl AdmissionKind {
    /// How many are under way at a node at the same time.
    fn permits(self) -> usize {
        match self {
            AdmissionKind::Call => 32,
            AdmissionKind::Append => 4096,
            AdmissionKind::Session => 16,
        }
    }
}

/// The turns at each node, in the order in which they were asked for.
#[derive(Debug, Default)]
pub(super) struct Admission(Mutex<HashMap<(NodeAddress, AdmissionKind), Weak<Semaphore>>>);

impl Admission {
    /// Waits for a turn at the node, which lasts until what is returned is dropped.
    pub(super) async fn turn(
        &self,
        address: &NodeAddress,
        what: AdmissionKind,
    ) -> Option<OwnedSemaphorePermit> {
        // Never closed, so there is always a permit.
        self.permits(address, what).acquire_owned().await.ok()
    }

    fn permits(&self, address: &NodeAddress, what: AdmissionKind) -> Arc<Semaphore> {
        let mut nodes = self.0.lock();
        let key = (address.clone(), what);
        if let Some(known) = nodes.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        // Where nothing is under way nothing need be remembered.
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
    async fn each_node_has_its_own_turns_and_forgets_them() {
        let (admission, what) = (Admission::default(), AdmissionKind::Session);
        let (a, b) = (NodeAddress::new("a", 1), NodeAddress::new("b", 1));
        let mut turns = Vec::new();
        for _ in 0..what.permits() {
            turns.push(admission.turn(&a, what).now_or_never().unwrap());
        }
        let next = admission.turn(&a, what);
        tokio::pin!(next);
        assert!(next.as_mut().now_or_never().is_none());
        assert!(admission.turn(&b, what).now_or_never().is_some());
        assert!(admission.turn(&a, AdmissionKind::Call).now_or_never().is_some());
        turns.pop();
        let last = next.now_or_never().unwrap();
        drop((turns, last));
        admission.turn(&b, what).await;
        assert_eq!(admission.0.lock().len(), 1);
    }
}
