//! Polls one worker of the core's `run`, in the runtime or in the thread that has called its handler.
//!
//! A worker that waits is polled by a task of the runtime, which sends its next call to Python. The Python thread that
//! ends a call polls the worker itself. While records are buffered, the next call therefore needs no thread switch.
//!
//! That thread keeps the GIL. This is safe because the waker never needs the GIL, and neither does a poll while Python
//! has a call to finish.

use crate::{errors::Raised, lock::lock};
use hstreamdb::{
    Failure, FailureAction, HandlerContext, ReceivedBatch, ReceivedRecord,
    bindings::{
        CancelToken, InvalidRecord,
        handlers::{Cancellation, Deferral, UnendedCall, cancellation, keep_call, queue_call},
    },
};
use std::{
    cell::Cell,
    error::Error as StdError,
    future::poll_fn,
    pin::Pin,
    sync::{Arc, Mutex},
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
    /// The first call of a worker that has waited. It is queued.
    Call(Arc<Worker>, Call),
    /// A call has become overdue.
    Timeout,
    /// Python has asked to be woken.
    Wake,
    End(hstreamdb::Result<()>),
}

/// The end of a call.
pub enum Outcome {
    /// The handler has succeeded, or was not called.
    Success,
    Failure(Raised),
    /// The codec refused the record.
    Invalid(Raised),
    /// The handler has returned receipts.
    Deferred(Deferral),
}

/// What follows the end of a call.
pub enum Next {
    Call(Call),
    /// The call was overdue. This copy of its context stands for it while Python reports the timeout.
    Timeout(Arc<HandlerContext>),
}

// The workers of a run share one handler, which exchanges these values with the current poll.
thread_local! {
    static CALL: Cell<Option<Call>> = const { Cell::new(None) };
    static OUTCOME: Cell<Option<Outcome>> = const { Cell::new(None) };
}

/// The handler that the core calls. It needs no waker, because [`Worker::finish`] polls it.
pub async fn handle(work: Work, context: HandlerContext) -> Result<(), Box<dyn StdError + Send + Sync>> {
    CALL.set(Some((work, Arc::new(context))));
    // The outcome of a call that the core has dropped must not end this one.
    OUTCOME.set(None);
    match poll_fn(|_| OUTCOME.take().map_or(Poll::Pending, Poll::Ready)).await {
        Outcome::Success => Ok(()),
        Outcome::Deferred(appends) => Err(appends.into()),
        Outcome::Failure(raised) => Err(raised.into()),
        Outcome::Invalid(raised) => Err(InvalidRecord::new(raised).into()),
    }
}

/// Returns the action that the application has chosen for a failure.
pub fn action_for(failure: &Failure) -> FailureAction {
    Raised::of(failure.error()).and_then(|raised| raised.action).unwrap_or(FailureAction::Default)
}

/// Logs a failure, unless Python has logged its exception.
pub fn report(failure: &Failure, action: FailureAction) {
    if Raised::of(failure.error()).is_none() {
        failure.log(action);
    }
}

/// Whether the call has exceeded a time limit.
pub fn is_overdue(call: &HandlerContext) -> bool {
    cancellation(call) == Some(Cancellation::Timeout)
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
    /// The outcome of that call, unless it is a success.
    outcome: Option<Outcome>,
    /// Whether that call only reports a timeout.
    reports_timeout: bool,
}

impl WorkerState {
    fn waits_for(&self, call: &Arc<HandlerContext>) -> bool {
        self.call.as_ref().is_some_and(|own| Arc::ptr_eq(own, call))
    }

    fn has_unreported_timeout(&self) -> bool {
        !self.reports_timeout && self.call.as_deref().is_some_and(is_overdue)
    }

    /// Replaces the call with a copy that reports its timeout. The original has no further effect.
    fn report_timeout(&mut self, call: &HandlerContext) -> Arc<HandlerContext> {
        (self.outcome, self.reports_timeout) = (None, true);
        self.call.insert(Arc::new(call.clone())).clone()
    }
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
        if let Some(call) = self.poll(&mut state, None) {
            queue_call(&call.1);
            let _ = messages.send(Message::Call(self.clone(), call));
        } else if state.has_unreported_timeout() {
            let _ = messages.send(Message::Timeout);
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
        (state.call, state.outcome, state.reports_timeout) = (Some(call.1.clone()), None, false);
        Some(call)
    }

    /// Notes the outcome of a call. The first failure stands.
    pub fn set_outcome(&self, call: &Arc<HandlerContext>, outcome: Outcome) {
        let mut state = lock(&self.state);
        if state.waits_for(call) && matches!(state.outcome, None | Some(Outcome::Deferred(_))) {
            state.outcome = Some(outcome);
        }
    }

    /// Ends a call, which has succeeded unless it has another outcome. Returns what Python can do next without waiting.
    ///
    /// Release the GIL if the call has failed: dropping an exception would otherwise run Python code under the lock.
    pub fn finish(&self, call: &Arc<HandlerContext>) -> Option<Next> {
        let mut state = Some(lock(&self.state)).filter(|state| state.waits_for(call))?;
        if state.has_unreported_timeout() {
            return Some(Next::Timeout(state.report_timeout(call)));
        }
        state.call = None;
        let outcome = state.outcome.take().unwrap_or(Outcome::Success);
        self.poll(&mut state, Some(outcome)).map(Next::Call)
    }

    /// Stops waiting for an overdue call whose code still runs, and stores its guard in `unended`. Returns the copy
    /// that reports the timeout. Release the GIL first.
    pub fn expire(
        &self,
        call: &Arc<HandlerContext>,
        unended: &Mutex<Option<UnendedCall>>,
    ) -> Option<Arc<HandlerContext>> {
        let mut state = Some(lock(&self.state)).filter(|state| state.waits_for(call))?;
        *lock(unended) = Some(keep_call(call));
        Some(state.report_timeout(call))
    }
}
