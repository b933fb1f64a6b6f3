//! Detects calls that are made from inside a handler.
//!
//! The consumer's `stop` and the client's `close` wait for handlers, so they would deadlock when a handler
//! calls them.

use crate::consumer::deliveries::CallSignal;
use crate::consumer::shared::ConsumerShared;
use crate::runtime::spawn_on;
use futures::future::BoxFuture;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;

tokio::task_local! {
    /// The handler that the task runs.
    static HANDLER: HandlerScope;
}

/// One call of a handler.
#[derive(Debug, Clone)]
pub(super) struct HandlerScope {
    pub consumer: Weak<ConsumerShared>,
    pub signal: Arc<CallSignal>,
}

impl HandlerScope {
    /// Runs calls as part of the handler.
    pub fn run<F: Future>(self, calls: F) -> impl Future<Output = F::Output> + use<F> {
        HANDLER.scope(self, calls)
    }
}

/// Whether the caller is a handler for which this consumer waits.
pub(in crate::consumer) fn is_called_by_handler_of(consumer: &Arc<ConsumerShared>) -> bool {
    let is_caller = |handler: &HandlerScope| {
        !handler.signal.is_resolved() && std::ptr::eq(handler.consumer.as_ptr(), Arc::as_ptr(consumer))
    };
    HANDLER.try_with(is_caller).unwrap_or(false)
}

/// Completes a call of the current handler in the background. `run` waits for it.
pub(in crate::consumer) fn spawn_for_handler(call: BoxFuture<'static, ()>) {
    let consumer = HANDLER.try_with(|handler| handler.consumer.upgrade()).ok().flatten();
    // Create the guard here, so that it is dropped even if the task never runs.
    let counted = consumer.map(|shared| (shared.handlers.begin_call(), shared));
    spawn_on(&Handle::current(), async move {
        let _counted = counted;
        call.await;
    });
}
