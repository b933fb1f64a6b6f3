//! [`HandlerContext`]: the second argument of a handler.

use super::scope::HandlerScope;
use crate::consumer::acker::Acker;
use crate::runtime::CancelToken;

/// The context of one handler call: stop signal, acknowledgements and attempt number. Cheap to clone.
#[derive(Debug, Clone)]
pub struct HandlerContext {
    pub(super) acker: Acker,
    pub(super) stopping: CancelToken,
    pub(super) tries: u32,
    pub(super) scope: HandlerScope,
}

impl HandlerContext {
    /// Waits until the consumer is asked to stop.
    ///
    /// A handler should then return an error, which leaves its work to the next consumer. A handler that
    /// keeps running is dropped when the stop times out.
    pub async fn stopping(&self) {
        self.stopping.cancelled().await;
    }

    /// Whether the consumer was asked to stop.
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled()
    }

    /// Returns the token behind [`stopping`](Self::stopping), to pass to other tasks.
    pub fn cancel_token(&self) -> CancelToken {
        self.stopping.clone()
    }

    /// Returns a handle for acknowledging records before the handler returns, for example in a large batch.
    /// Acknowledging a record twice is harmless.
    pub fn acker(&self) -> &Acker {
        &self.acker
    }

    /// Returns the attempt number for this batch or record, starting at 1.
    ///
    /// Redeliveries by the server are not counted; see
    /// [`ReceivedBatch::is_redelivered`](crate::ReceivedBatch::is_redelivered).
    pub fn tries(&self) -> u32 {
        self.tries
    }

    /// See [`admit_handler`](crate::bindings::admit_handler).
    pub(crate) fn admit(&self) -> bool {
        self.scope.admit()
    }

    /// Runs `calls` as part of this handler, even in another task.
    ///
    /// The consumer's `stop` and the client's `close` recognise a handler by its task. Called from another
    /// task without this scope, they wait for the handler to finish.
    ///
    /// ```no_run
    /// # use hstreamdb::{Consumer, HandlerContext};
    /// # async fn handler(consumer: Consumer, context: HandlerContext) {
    /// let stop = async move { consumer.stop(std::time::Duration::from_secs(30)).await };
    /// let _ = tokio::spawn(context.scope(stop)).await;
    /// # }
    /// ```
    pub fn scope<F: Future>(&self, calls: F) -> impl Future<Output = F::Output> + use<F> {
        self.scope.run(calls)
    }
}
