//! Making a node stand still.

use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Holds the only worker thread of a runtime: nothing of it runs, no timer fires and no socket is looked at, while clocks
/// and everything outside run on. It is what SIGSTOP, a long garbage collection or a frozen virtual machine look like.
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
    /// Holds the runtime; the receiver hears when it stands still, which is when its worker is done with what it is at.
    pub(super) fn hold(&self, runtime: &Handle) -> oneshot::Receiver<()> {
        *self.state.held.lock() = true;
        let (still, heard) = oneshot::channel();
        let state = self.state.clone();
        runtime.spawn(async move {
            // Fails when nobody waits any more.
            let _ = still.send(());
            state.released.wait_while(&mut state.held.lock(), |held| *held);
        });
        heard
    }

    /// Lets it go on.
    pub(super) fn release(&self) {
        *self.state.held.lock() = false;
        self.state.released.notify_all();
    }
}
