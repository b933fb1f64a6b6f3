//! [`CancelToken`]: cancellation of calls from a binding.

use std::fmt;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Cancels the calls that it is passed to. Clones share their state, and cancellation is permanent.
#[derive(Clone, Default)]
pub struct CancelToken(CancellationToken);

impl CancelToken {
    /// Creates a token that is not cancelled.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a token that is cancelled with this one, and that can also be cancelled on its own.
    pub fn child(&self) -> CancelToken {
        CancelToken(self.0.child_token())
    }

    /// Cancels the token. Idempotent, non-blocking and safe to call from any thread.
    pub fn cancel(&self) {
        self.0.cancel();
    }

    /// Returns whether the token is cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Waits until the token is cancelled.
    pub async fn cancelled(&self) {
        self.0.cancelled().await;
    }

    /// Returns a guard that cancels the token when it is dropped.
    pub(super) fn guard(&self) -> DropGuard {
        self.0.clone().drop_guard()
    }
}

impl fmt::Debug for CancelToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CancelToken").field("cancelled", &self.is_cancelled()).finish()
    }
}
