//! Bounds the memory of ack windows, per subscription and per node.
//!
//! Scheduled, delayed and held-back records do not count towards `maxUnackedRecords`, so only these limits bound them.

use hstream_store::memory::{LASTING, limit, scaled};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

/// The memory that a subscription may use whatever the others do.
static GUARANTEED_BYTES: LazyLock<usize> = LazyLock::new(|| scaled(256 << 10));
/// A subscription below this size is small.
static SMALL_BYTES: LazyLock<usize> = LazyLock::new(|| scaled(16 << 20));
/// A subscription reads no further records beyond this.
static MAX_SUBSCRIPTION_BYTES: LazyLock<usize> = LazyLock::new(|| (*MAX_NODE_BYTES / 4 * 3).min(384 << 20));
/// Beyond this, subscriptions read no further records unless they are small. The small ones get a quarter more. Tables
/// and views can leave less.
static MAX_NODE_BYTES: LazyLock<usize> = LazyLock::new(|| (limit().bytes / 4).min(1 << 30));

/// The memory of all ack windows of a node.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeWindowMemory(Arc<AtomicUsize>);

/// The memory of one subscription's ack windows.
#[derive(Debug, Default)]
pub(super) struct WindowMemory {
    bytes: usize,
    node: NodeWindowMemory,
}

impl WindowMemory {
    pub(super) fn of(node: NodeWindowMemory) -> Self {
        WindowMemory { bytes: 0, node }
    }

    /// Records that one window has changed its size.
    pub(super) fn change(&mut self, from: usize, to: usize) {
        if from != to {
            self.bytes = self.bytes + to - from;
            self.node.0.fetch_add(to.wrapping_sub(from), Ordering::Relaxed);
            LASTING.change(from, to);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn is_below(&self, percent: usize) -> bool {
        if self.bytes < *GUARANTEED_BYTES / 100 * percent {
            return true;
        }
        let quarters = if self.bytes < *SMALL_BYTES / 100 * percent { 5 } else { 4 };
        let of_node = self.node.0.load(Ordering::Relaxed);
        self.bytes < *MAX_SUBSCRIPTION_BYTES / 100 * percent
            && of_node < LASTING.allowance(of_node).min(*MAX_NODE_BYTES) / 400 * quarters * percent
    }

    /// Whether new records may enter a window.
    pub(super) fn has_room(&self) -> bool {
        self.is_below(100)
    }

    /// Whether a shard may search for unblocked keys. The rest of the memory is for the other shards.
    pub(super) fn has_room_to_search(&self) -> bool {
        self.is_below(85)
    }

    /// Whether consumers may split parts. Acknowledging every second record of huge windows could exhaust the memory.
    pub(super) fn has_room_to_split(&self) -> bool {
        self.bytes < *MAX_SUBSCRIPTION_BYTES / 2 * 3
    }
}

impl Drop for WindowMemory {
    fn drop(&mut self) {
        self.change(self.bytes, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_subscriptions_share_the_limit_of_the_node_and_small_ones_keep_their_room() {
        let node = NodeWindowMemory::default();
        let mut all = [1 << 20, 300 << 20, 380 << 20, 400 << 20].map(|bytes| {
            let mut memory = WindowMemory::of(node.clone());
            memory.change(0, bytes);
            memory
        });
        assert_eq!(all.each_ref().map(WindowMemory::has_room), [true, false, false, false]);
        all[3] = WindowMemory::default();
        assert_eq!(all.each_ref().map(WindowMemory::has_room), [true; 4]);
        assert_eq!(all.each_ref().map(WindowMemory::has_room_to_search), [true, true, false, true]);
        all[2].change(0, 1 << 30);
        assert_eq!(all.each_ref().map(WindowMemory::has_room), [false, false, false, true]);
    }
}
