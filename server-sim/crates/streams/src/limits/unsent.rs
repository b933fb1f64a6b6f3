//! Counts the charged bytes of one call that have not left the node.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use tokio::sync::Notify;

/// The bytes in a call's queues and in the transport.
#[derive(Debug, Default)]
pub(crate) struct Unsent {
    bytes: AtomicUsize,
    is_awaited: AtomicBool,
    drained: Arc<Notify>,
}

impl Unsent {
    /// Creates a counter that notifies `drained` instead of a signal of its own.
    pub(crate) fn notifying(drained: Arc<Notify>) -> Unsent {
        Unsent { drained, ..Unsent::default() }
    }

    pub(super) fn change(&self, from: usize, to: usize) {
        self.bytes.fetch_add(to.wrapping_sub(from), SeqCst);
        if to < from && self.is_awaited.swap(false, SeqCst) {
            self.drained.notify_one();
        }
    }

    /// Returns whether fewer than `limit` bytes are unsent. If not, the next decrease is signalled.
    pub(super) fn is_below(&self, limit: usize) -> bool {
        if self.bytes.load(SeqCst) < limit {
            return true;
        }
        self.is_awaited.store(true, SeqCst);
        self.bytes.load(SeqCst) < limit
    }

    /// Waits for that signal.
    pub(crate) async fn drained(&self) {
        self.drained.notified().await;
    }
}
