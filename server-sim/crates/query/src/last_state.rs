//! Passes the state of a view from its ending run to the statement that has stopped it.

use crate::stopped_view::StoppedView;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A request for the state with which a run ends. Clones refer to the same request.
#[derive(Debug, Clone, Default)]
pub struct LastState(Arc<Mutex<Option<oneshot::Sender<StoppedView>>>>);

impl LastState {
    /// While the receiver exists, a run stops only with complete rows, and sends them.
    pub fn request(&self) -> oneshot::Receiver<StoppedView> {
        let (sender, receiver) = oneshot::channel();
        *self.0.lock() = Some(sender);
        receiver
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|sender| !sender.is_closed())
    }

    pub(crate) fn send(&self, view: StoppedView) {
        let sender = self.0.lock().take();
        if let Some(sender) = sender {
            let _ = sender.send(view);
        }
    }
}
