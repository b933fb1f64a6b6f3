//! What a call may have changed when it is ended from outside: cancelled, or out of time.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

tokio::task_local! {
    static SIDE_EFFECTS: SideEffects;
}

/// Counts what a call has sent that changes something, unless that certainly failed. Calls note it by themselves.
#[derive(Debug, Clone, Default)]
pub(crate) struct SideEffects(Arc<AtomicUsize>);

impl SideEffects {
    /// Runs a call that notes its changes here.
    pub fn noted_of<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        SIDE_EFFECTS.scope(self.clone(), call)
    }

    /// Runs a part of a call that takes back what it changes when it is dropped.
    pub fn none_of<F: Future>(part: F) -> impl Future<Output = F::Output> {
        SideEffects::default().noted_of(part)
    }

    /// The call that runs now sends something that changes something.
    pub fn begin() {
        // Without a scope there is a caller in Rust, which sees for itself.
        let _ = SIDE_EFFECTS.try_with(|noted| noted.0.fetch_add(1, Ordering::AcqRel));
    }

    /// What was sent last has certainly failed.
    pub fn fail() {
        let _ = SIDE_EFFECTS.try_with(|noted| noted.0.fetch_sub(1, Ordering::AcqRel));
    }

    /// Whether something may have been changed.
    pub fn are_possible(&self) -> bool {
        self.0.load(Ordering::Acquire) > 0
    }
}
