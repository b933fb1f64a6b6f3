//! Detects calls that are made from inside a handler.
//!
//! The consumer's `stop` and the client's `close` wait for handlers, so they would deadlock when a handler
//! calls them.

use crate::consumer::deliveries::{Begin, JobKey};
use crate::consumer::shared::ConsumerShared;
use crate::runtime::spawn_on;
use futures::future::BoxFuture;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use tokio::runtime::Handle;
use tokio::time::Instant;

tokio::task_local! {
    /// The handler that the task runs.
    static HANDLER: HandlerScope;
}

/// The state of one handler call. It is dropped when the call ends.
#[derive(Debug)]
pub(super) struct CallState {
    job: JobKey,
    /// Whether [`HandlerScope::admit`] has declined the call.
    pub is_declined: AtomicBool,
    /// Whether a shutdown caused the handler's error. A binding sets it when the handler throws, because the
    /// error reaches the core later.
    pub is_interrupted: OnceLock<bool>,
}

impl CallState {
    pub fn new(job: JobKey) -> Self {
        CallState { job, is_declined: false.into(), is_interrupted: OnceLock::new() }
    }
}

/// One call of a handler.
#[derive(Debug, Clone)]
pub(super) struct HandlerScope {
    consumer: Weak<ConsumerShared>,
    /// Alive while the handler runs.
    running: Weak<CallState>,
}

impl HandlerScope {
    /// Creates the scope of a handler call that lasts until `running` is dropped.
    pub fn new(consumer: &Arc<ConsumerShared>, running: &Arc<CallState>) -> Self {
        HandlerScope { consumer: Arc::downgrade(consumer), running: Arc::downgrade(running) }
    }

    /// Whether the application's handler may start. After a stop, during a pause or if its records are lost it may not,
    /// and the call is marked as declined.
    pub fn admit(&self) -> bool {
        let (Some(shared), Some(call)) = (self.consumer.upgrade(), self.running.upgrade()) else {
            return false;
        };
        let is_admitted = !shared.handlers.is_stop_requested()
            && shared.with(|deliveries| deliveries.admit(call.job, Instant::now())) == Begin::Now;
        call.is_declined.fetch_or(!is_admitted, Ordering::Release);
        is_admitted
    }

    /// Records whether a shutdown has interrupted the handler, and returns the first such decision. A call that
    /// was dropped counts as interrupted.
    pub fn decide_interruption(&self, is_interrupted: bool) -> bool {
        self.running.upgrade().is_none_or(|call| *call.is_interrupted.get_or_init(|| is_interrupted))
    }

    /// Runs calls as part of the handler.
    pub fn run<F: Future>(&self, calls: F) -> impl Future<Output = F::Output> + use<F> {
        HANDLER.scope(self.clone(), calls)
    }
}

/// Whether the caller is a running handler of this consumer.
pub(in crate::consumer) fn is_called_by_handler_of(consumer: &Arc<ConsumerShared>) -> bool {
    let is_caller = |handler: &HandlerScope| {
        handler.running.strong_count() > 0 && std::ptr::eq(handler.consumer.as_ptr(), Arc::as_ptr(consumer))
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
