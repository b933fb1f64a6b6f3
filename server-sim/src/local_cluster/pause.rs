//! Freezes the runtime of a node.

use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Blocks the only worker thread of a runtime, so that no task, timer or socket is polled while time passes.
/// This simulates SIGSTOP, a long garbage collection or a frozen virtual machine.
#[derive(Debug, Clone, Default)]
pub(super) struct Pause {
    state: Arc<PauseState>,
}

#[derive(Debug, Default)]
struct PauseState {
    held: Mutex<bool>,
    released: Condvar,
}

impl Pause {
    /// Freezes the runtime. The receiver resolves once the worker has finished its current task and is
    /// blocked.
    pub(super) fn hold(&self, runtime: &Handle) -> oneshot::Receiver<()> {
        *self.state.held.lock() = true;
        let (still, confirmation) = oneshot::channel();
        let state = self.state.clone();
        runtime.spawn(async move {
            // Fails if the caller has stopped waiting.
            let _ = still.send(());
            state.released.wait_while(&mut state.held.lock(), |held| *held);
        });
        confirmation
    }

    /// Unfreezes the runtime.
    pub(super) fn release(&self) {
        *self.state.held.lock() = false;
        self.state.released.notify_all();
    }
}
