//! Frees the state of views and queries when a table lacks memory. They can continue later, whereas a full table
//! refuses writes.

use hstream_store::memory;
use parking_lot::Mutex;
use std::fmt;
use std::sync::{Arc, Weak};

/// A state below this fraction of the memory limit stays, because a table would gain too little.
const MIN_SHARE: usize = 128;

static CANDIDATES: Candidates = Candidates(Mutex::new(Vec::new()));

struct Candidate {
    bytes: Box<dyn Fn() -> usize + Send + Sync>,
    evict: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct Candidates(Mutex<Vec<Weak<Candidate>>>);

impl Candidates {
    fn add(&self, candidate: Candidate) -> Evictable {
        let (candidate, mut all) = (Arc::new(candidate), self.0.lock());
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&candidate));
        Evictable { _candidate: candidate }
    }

    fn take_largest(&self) -> Option<Arc<Candidate>> {
        let mut all = self.0.lock();
        let sizes =
            all.iter().enumerate().filter_map(|(index, known)| Some(((known.upgrade()?.bytes)(), index)));
        let (_, index) = sizes.max().filter(|(bytes, _)| Evictable::is_large(*bytes))?;
        all.swap_remove(index).upgrade()
    }
}

/// Offers a state for eviction, until it is dropped.
pub struct Evictable {
    _candidate: Arc<Candidate>,
}

impl fmt::Debug for Evictable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Evictable").finish_non_exhaustive()
    }
}

impl Evictable {
    /// `bytes` returns the current size of the state. `evict` is called at most once, and must cause the state to be
    /// freed.
    pub fn new(
        bytes: impl Fn() -> usize + Send + Sync + 'static,
        evict: impl Fn() + Send + Sync + 'static,
    ) -> Evictable {
        CANDIDATES.add(Candidate { bytes: Box::new(bytes), evict: Box::new(evict) })
    }

    /// Returns whether a state of this size gives way to tables.
    pub fn is_large(bytes: usize) -> bool {
        bytes >= memory::limit().bytes / MIN_SHARE
    }
}

/// Evicts the largest state. Returns `false` if none is large enough.
pub(crate) fn evict_largest() -> bool {
    CANDIDATES.take_largest().inspect(|largest| (largest.evict)()).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_states_are_evicted_once_in_order_of_size() {
        let (candidates, large) = (Candidates::default(), memory::limit().bytes / MIN_SHARE);
        let offer =
            |bytes| candidates.add(Candidate { bytes: Box::new(move || bytes), evict: Box::new(|| ()) });
        let _running = [large, large - 1, large + 1].map(offer);
        drop(offer(large + 2));
        let evicted = std::iter::from_fn(|| candidates.take_largest()).map(|state| (state.bytes)());
        assert_eq!(Vec::from_iter(evicted), [large + 1, large]);
    }
}
