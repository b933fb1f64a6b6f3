//! Polls one worker of the core's `run`, in the runtime or in the thread that has called its handler.
//!
//! A worker that waits is polled by a task of the runtime, which sends its next call to Python. The Python thread that ends
//! a call polls the worker itself. While records are buffered, the next call therefore needs no thread switch.
//!
//! That thread keeps the GIL. This is safe because the waker never needs the GIL, and neither does a poll while Python
//! has a call to finish.

use crate::{errors::Raised, lock::lock};
use hstreamdb::{
    Failure, FailureAction, FailureReason, HandlerContext, ReceivedBatch, ReceivedRecord,
    bindings::{CancelToken, InvalidRecord, is_timed_out},
};
use std::{
    cell::{Cell, RefCell},
    error::Error as StdError,
    future::poll_fn,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Wake, Waker},
};
use tokio::{
    runtime::Handle,
    sync::{Notify, mpsc::UnboundedSender},
};

type WorkerFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The argument of a handler.
pub enum Work {
    Batch(ReceivedBatch),
    Record(ReceivedRecord),
}

/// A call of the handler. The address of its context identifies it.
pub type Call = (Work, Arc<HandlerContext>);

/// A message from the core to Python. The handler concurrency bounds their number.
pub enum Message {
    /// The first call of a worker that has waited.
    Call(Arc<Worker>, Call),
    /// A call has exceeded `max_ack_extension_ms`.
    Timeout,
    /// Python has asked to be woken.
    Wake,
    End(hstreamdb::Result<()>),
}

/// The end of a call.
pub enum Outcome {
    Success,
    /// The handler was not called.
    Declined,
    Failure(Raised),
    /// The codec refused the record.
    Invalid(Raised),
}

// The workers of a run share one handler, which exchanges these values with the current poll.
thread_local! {
    static CALL: Cell<Option<Call>> = const { Cell::new(None) };
    static OUTCOME: RefCell<Option<Outcome>> = const { RefCell::new(None) };
}

/// The handler that the core calls. It needs no waker, because [`Worker::finish`] polls it.
pub async fn handle(work: Work, context: HandlerContext) -> Result<(), Box<dyn StdError + Send + Sync>> {
    CALL.set(Some((work, Arc::new(context))));
    // A call that has timed out leaves its outcome behind.
    OUTCOME.set(None);
    match poll_fn(|_| OUTCOME.take().map_or(Poll::Pending, Poll::Ready)).await {
        Outcome::Success | Outcome::Declined => Ok(()),
        Outcome::Failure(raised) => Err(raised.into()),
        Outcome::Invalid(raised) => Err(InvalidRecord::new(raised).into()),
    }
}

/// Returns the action that the application has chosen for a failure.
pub fn action_for(failure: &Failure) -> FailureAction {
    let action = OUTCOME.with_borrow(|outcome| match (failure.reason(), outcome) {
        (FailureReason::Timeout, Some(Outcome::Failure(raised))) => raised.action,
        // The call has timed out behind a handler that blocks the event loop, so `on_error` must not apply.
        (FailureReason::Timeout, Some(Outcome::Declined)) => Some(FailureAction::Nack(None)),
        _ => Raised::of(failure.error()).and_then(|raised| raised.action),
    });
    action.unwrap_or(FailureAction::Default)
}

/// Logs a failure, unless Python has logged its exception.
pub fn report(failure: &Failure, action: FailureAction) {
    let is_logged = match failure.reason() {
        FailureReason::Timeout => OUTCOME.with_borrow(|outcome| matches!(outcome, Some(Outcome::Failure(_)))),
        _ => Raised::of(failure.error()).is_some(),
    };
    if !is_logged {
        failure.log(action);
    }
}

/// Wakes the task of a worker.
#[derive(Default)]
struct Alarm(Notify);

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

#[derive(Default)]
struct WorkerState {
    /// `None` after its end.
    future: Option<WorkerFuture>,
    /// The call that Python has to finish.
    call: Option<Arc<HandlerContext>>,
    /// The failure of that call.
    failure: Option<Outcome>,
}

/// A worker of the core. It makes one call at a time.
pub struct Worker {
    state: Mutex<WorkerState>,
    waker: Waker,
    runtime: Handle,
}

impl Worker {
    /// Starts the task of a worker, which drops it when `run` is cancelled. Call it in the runtime.
    pub fn spawn(future: WorkerFuture, run: CancelToken, messages: UnboundedSender<Message>) {
        let alarm = Arc::new(Alarm::default());
        let state = Mutex::new(WorkerState { future: Some(future), ..WorkerState::default() });
        let worker = Arc::new(Worker { state, waker: alarm.clone().into(), runtime: Handle::current() });
        tokio::spawn(async move {
            while worker.attend(&messages) {
                tokio::select! {
                    biased;
                    () = run.cancelled() => break,
                    () = alarm.0.notified() => {}
                }
            }
            let _ended = std::mem::take(&mut *lock(&worker.state));
        });
    }

    /// Reacts to a wake-up. Returns whether the worker is alive.
    fn attend(self: &Arc<Self>, messages: &UnboundedSender<Message>) -> bool {
        let mut state = lock(&self.state);
        if let Some(context) = state.call.as_ref().filter(|context| is_timed_out(context)) {
            // A poll would start the next record, although the handler may block the only thread that could run it.
            let subscription = context.subscription();
            tracing::warn!(
                target: "hstreamdb::handler",
                "a handler of subscription {subscription:?} has exceeded max_ack_extension_ms and is asked to give up"
            );
            let _ = messages.send(Message::Timeout);
        } else if let Some(call) = self.poll(&mut state, None) {
            let _ = messages.send(Message::Call(self.clone(), call));
        }
        state.future.is_some()
    }

    fn poll(&self, state: &mut WorkerState, outcome: Option<Outcome>) -> Option<Call> {
        let future = state.future.as_mut()?;
        let _timers = self.runtime.enter();
        OUTCOME.set(outcome);
        if future.as_mut().poll(&mut Context::from_waker(&self.waker)).is_ready() {
            *state = WorkerState::default();
            self.waker.wake_by_ref();
        }
        OUTCOME.set(None);
        let call = CALL.take()?;
        (state.call, state.failure) = (Some(call.1.clone()), None);
        Some(call)
    }

    /// Locks the state if the worker still waits for this call.
    fn state_during(&self, call: &Arc<HandlerContext>) -> Option<MutexGuard<'_, WorkerState>> {
        Some(lock(&self.state)).filter(|state| state.call.as_ref().is_some_and(|own| Arc::ptr_eq(own, call)))
    }

    /// Notes the failure of a call. The first one stands.
    pub fn fail(&self, call: &Arc<HandlerContext>, failure: Outcome) {
        if let Some(mut state) = self.state_during(call) {
            state.failure.get_or_insert(failure);
        }
    }

    /// Ends a call with its failure, or else with `outcome`. Returns the next call if it can start at once.
    ///
    /// Release the GIL if the call has failed: dropping an exception would otherwise run Python code under the lock.
    pub fn finish(&self, call: &Arc<HandlerContext>, outcome: Outcome) -> Option<Call> {
        let mut state = self.state_during(call)?;
        state.call = None;
        let outcome = state.failure.take().unwrap_or(outcome);
        self.poll(&mut state, Some(outcome))
    }

    /// Replaces an unfinished call with a copy, and returns the copy. The original has no further effect.
    pub fn replace(&self, call: &Arc<HandlerContext>) -> Option<Arc<HandlerContext>> {
        let mut state = self.state_during(call)?;
        let copy = state.call.insert(Arc::new(HandlerContext::clone(call))).clone();
        let _failure = state.failure.take();
        drop(state);
        Some(copy)
    }
}
