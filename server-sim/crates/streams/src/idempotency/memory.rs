//! The node's memory for idempotency keys, and each stream's share of it.
//!
//! A stream may use a multiple of the memory that is still free. One stream can therefore use most of it, but never
//! all.

use hstream_store::memory::LASTING;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// The multiple up to which a stream accepts new keys.
const NEW_KEYS_FACTOR: usize = 3;
/// The multiple up to which it indexes stored keys. The margin is for batches in flight and those of other nodes.
const STORED_KEYS_FACTOR: usize = 7;

/// The memory of all streams.
#[derive(Debug)]
pub(super) struct KeyMemory {
    limit: usize,
    used: AtomicUsize,
}

impl KeyMemory {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(KeyMemory { limit, used: AtomicUsize::new(0) })
    }
}

/// The memory and the counters of one stream.
#[derive(Debug)]
pub(super) struct StreamShare {
    memory: Arc<KeyMemory>,
    used: AtomicUsize,
    pub(super) duplicates: AtomicU64,
    pub(super) refusals: AtomicU64,
}

/// The statistics of a stream's idempotency keys on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyUsage {
    /// The memory of the keys.
    pub bytes: usize,
    /// The memory at which new keys are refused, given the present usage of other streams.
    pub limit_bytes: usize,
    /// The number of records that were reported as duplicates.
    pub duplicates: u64,
    /// The number of batches that were refused for lack of memory.
    pub refusals: u64,
}

impl StreamShare {
    pub(super) fn new(memory: Arc<KeyMemory>) -> Arc<Self> {
        let (used, duplicates, refusals) = Default::default();
        Arc::new(StreamShare { memory, used, duplicates, refusals })
    }

    fn limit(&self, factor: usize) -> usize {
        let others = self.memory.used.load(Relaxed).saturating_sub(self.used.load(Relaxed));
        self.memory.limit.saturating_sub(others) / (factor + 1) * factor
    }

    /// New keys must also fit beside tables and views. If one stream has taken that room, the others share a quarter
    /// more.
    fn limit_for_new(&self) -> usize {
        let of_node = self.memory.used.load(Relaxed);
        let allowance = LASTING.allowance(of_node);
        let others = of_node.saturating_sub(self.used.load(Relaxed));
        let late_share = allowance.saturating_add(allowance / 4).saturating_sub(others) / 2;
        self.limit(NEW_KEYS_FACTOR).min(allowance.saturating_sub(others).max(late_share))
    }

    pub(super) fn admits_new(&self, bytes: usize) -> bool {
        self.used.load(Relaxed) + bytes <= self.limit_for_new()
    }

    /// Reserves memory for stored keys. Returns false if too little is free.
    pub(super) fn reserve(&self, bytes: usize) -> bool {
        let fits = self.used.load(Relaxed) + bytes <= self.limit(STORED_KEYS_FACTOR);
        if fits {
            self.used.fetch_add(bytes, Relaxed);
            self.memory.used.fetch_add(bytes, Relaxed);
            LASTING.change(0, bytes);
        }
        fits
    }

    pub(super) fn release(&self, bytes: usize) {
        self.memory.used.fetch_sub(bytes, Relaxed);
        LASTING.change(bytes, 0);
        self.used.fetch_sub(bytes, Relaxed);
    }

    pub(super) fn usage(&self) -> KeyUsage {
        KeyUsage {
            bytes: self.used.load(Relaxed),
            limit_bytes: self.limit_for_new(),
            duplicates: self.duplicates.load(Relaxed),
            refusals: self.refusals.load(Relaxed),
        }
    }
}
