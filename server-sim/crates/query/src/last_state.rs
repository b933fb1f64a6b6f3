//! Passes the state of a view or a table from its ending run to the statement that has stopped it.

use crate::stopped_view::StoppedView;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A request for the state with which a run ends. Clones refer to the same request.
#[derive(Debug)]
pub struct LastState<T = StoppedView>(Arc<Mutex<Option<oneshot::Sender<T>>>>);

impl<T> Default for LastState<T> {
    fn default() -> Self {
        LastState(Arc::default())
    }
}

impl<T> Clone for LastState<T> {
    fn clone(&self) -> Self {
        LastState(self.0.clone())
    }
}

impl<T> LastState<T> {
    /// While the receiver exists, a run that ends with complete rows sends them.
    pub fn request(&self) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        *self.0.lock() = Some(sender);
        receiver
    }

    pub(crate) fn is_requested(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|sender| !sender.is_closed())
    }

    pub(crate) fn send(&self, state: T) {
        let sender = self.0.lock().take();
        if let Some(sender) = sender {
            let _ = sender.send(state);
        }
    }
}
