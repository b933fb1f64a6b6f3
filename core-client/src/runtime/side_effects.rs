//! Tracks whether a cancelled or timed-out call may have had side effects.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

tokio::task_local! {
    static SIDE_EFFECTS: SideEffects;
}

/// Counts a call's requests with side effects, except those known to have failed. The call reports them itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct SideEffects(Arc<AtomicUsize>);

impl SideEffects {
    /// Runs `call` and counts its side effects in `self`.
    pub fn noted_of<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        SIDE_EFFECTS.scope(self.clone(), call)
    }

    /// Runs `part` without counting its side effects, because it undoes them when it is dropped.
    pub fn none_of<F: Future>(part: F) -> impl Future<Output = F::Output> {
        SideEffects::default().noted_of(part)
    }

    /// Records that the current call is sending a request with side effects.
    pub fn begin() {
        // Rust callers have no scope and do not need the count.
        let _ = SIDE_EFFECTS.try_with(|noted| noted.0.fetch_add(1, Ordering::AcqRel));
    }

    /// Records that the last request definitely failed.
    pub fn fail() {
        let _ = SIDE_EFFECTS.try_with(SideEffects::undo);
    }

    /// Returns the count of the current call, if a binding runs it.
    pub fn current() -> Option<SideEffects> {
        SIDE_EFFECTS.try_with(Clone::clone).ok()
    }

    /// Records that one of the requests has no effect.
    pub fn undo(&self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }

    /// Whether any request may have taken effect.
    pub fn are_possible(&self) -> bool {
        self.0.load(Ordering::Acquire) > 0
    }
}
