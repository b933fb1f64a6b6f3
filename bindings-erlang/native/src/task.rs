//! One handler call, whose begin and end an Erlang process reports.

use crate::{
    failure::{Cause, Chosen, HandlerError, ProcessRules},
    message::send,
    worker::resume_after,
};
use hstreamdb::{
    Consumer, FailureAction, FailureReason, HandlerContext, HandlerResult,
    bindings::{
        decide_interruption,
        handlers::{self, Cancellation, UnendedCall},
    },
};
use parking_lot::Mutex;
use rustler::{Atom, Encoder, Env, LocalPid, Resource, ResourceArc};
use std::{
    panic::RefUnwindSafe,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::sync::oneshot;

mod atoms {
    rustler::atoms! { ok, hstreamdb_overdue, queued, running, overdue, ended }
}

/// The process that kills overdue handlers, which a NIF cannot do.
pub struct Watchdog {
    pub process: LocalPid,
    /// The process that owns the consumer.
    pub owner: LocalPid,
    /// The number of workers. With 0, a call runs in the owner, unless it has its own process.
    pub workers: usize,
    pub has_on_failure: bool,
    pub consumer: Consumer,
}

type Outcome = Result<(), HandlerError>;

enum Progress {
    /// The call is in a mailbox.
    Queued(oneshot::Sender<Outcome>),
    Running(oneshot::Sender<Outcome>, LocalPid),
    /// The watchdog was told to kill the process. With a sender, the core waits for the action of `on_failure`.
    Overdue(Option<(oneshot::Sender<Outcome>, HandlerError)>),
    Ended,
}

struct CallState {
    progress: Mutex<Progress>,
    context: HandlerContext,
    rules: ProcessRules,
}

impl CallState {
    fn next_step(&self, cause: Cause, chosen: FailureAction) -> Option<String> {
        let action = self.rules.action(cause, chosen, self.context.tries());
        handlers::next_step(&self.context, FailureReason::Error, action)
    }

    /// Ends an overdue call that waits for its action.
    fn end_overdue(&self, chosen: FailureAction) {
        if let Progress::Overdue(waiting) = &mut *self.progress.lock()
            && let Some((sender, error)) = waiting.take()
        {
            let _ = sender.send(Err(HandlerError { chosen, ..error }));
        }
    }
}

/// The Erlang side of a call. If its process exits, it fails when its last reference is dropped.
pub struct Task(Arc<CallState>);

// The context is only asked for flags, which a panic cannot leave half-changed.
impl RefUnwindSafe for Task {}

#[rustler::resource_impl]
impl Resource for Task {}

impl Task {
    /// Creates a queued call, and the future that the core awaits.
    pub fn queue(
        context: HandlerContext,
        rules: ProcessRules,
        watchdog: Option<Arc<Watchdog>>,
    ) -> (ResourceArc<Task>, AwaitedTask) {
        handlers::queue_call(&context);
        let (sender, outcome) = oneshot::channel();
        let call = Arc::new(CallState { progress: Mutex::new(Progress::Queued(sender)), context, rules });
        (ResourceArc::new(Task(Arc::clone(&call))), AwaitedTask { call, outcome, watchdog })
    }

    /// Ends the call, unless it has ended or is overdue.
    fn end(&self, outcome: impl FnOnce(&HandlerContext) -> Outcome) {
        let mut progress = self.0.progress.lock();
        match std::mem::replace(&mut *progress, Progress::Ended) {
            Progress::Queued(sender) | Progress::Running(sender, _) => {
                drop(progress);
                // The consumer may have stopped waiting.
                let _ = sender.send(outcome(&self.0.context));
            }
            other => *progress = other,
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.end_overdue(FailureAction::Default);
        self.end(|context| {
            // The records may have crashed the process, so their attempt counts although its exit stops the consumer.
            decide_interruption(context, false);
            Err(HandlerError {
                cause: Cause::Stopped,
                text: "its process is gone".into(),
                chosen: FailureAction::Default,
                is_logged: true,
            })
        });
    }
}

/// The core's side of a call.
pub struct AwaitedTask {
    call: Arc<CallState>,
    outcome: oneshot::Receiver<Outcome>,
    watchdog: Option<Arc<Watchdog>>,
}

impl AwaitedTask {
    /// Sends `{hstreamdb_overdue, Pid, DoomedCall, Note}` if the handler is running, and fails the call.
    /// If it `waits`, the call lasts until `timed_out/2`. Returns whether the call is overdue.
    fn kill(&self, watchdog: &Watchdog, note: Option<String>, cause: Cause, waits: bool) -> bool {
        let mut progress = self.call.progress.lock();
        let (sender, handler) = match std::mem::replace(&mut *progress, Progress::Overdue(None)) {
            Progress::Running(sender, handler) => (sender, handler),
            other => {
                *progress = other;
                return matches!(*progress, Progress::Overdue(_));
            }
        };
        if handler == watchdog.owner {
            watchdog.consumer.stop_delivery();
        }
        let kept = (!waits).then(|| handlers::keep_call(&self.call.context));
        let error = killed_error(cause, true);
        if waits {
            *progress = Progress::Overdue(Some((sender, error)));
        } else {
            let _ = sender.send(Err(error));
        }
        let call = ResourceArc::new(DoomedCall(Mutex::new(kept)));
        send(&watchdog.process, |env| (atoms::hstreamdb_overdue(), handler, call, note).encode(env));
        true
    }

    /// Whether the call is running in a process that its consumer can do without.
    fn runs_apart(&self, watchdog: &Watchdog) -> bool {
        matches!(*self.call.progress.lock(), Progress::Running(_, handler) if handler != watchdog.owner)
    }

    /// Kills a handler that has timed out. The watchdog logs the failure, with the stack trace.
    fn time_out(&self, watchdog: &Watchdog, cause: Cause) -> bool {
        // If the owner is killed, no process is left to call `on_failure`.
        let waits = watchdog.has_on_failure && self.runs_apart(watchdog);
        let step = if waits {
            Some("on_failure decides".to_owned())
        } else {
            self.call.next_step(cause, FailureAction::Default)
        };
        let error = handlers::timeout_error(&self.call.context);
        let note = step.map(|step| format!("{}; {step}", error.message()));
        self.kill(watchdog, note, cause, waits)
    }
}

fn killed_error(cause: Cause, is_logged: bool) -> HandlerError {
    HandlerError { cause, text: "its process was killed".into(), chosen: FailureAction::Default, is_logged }
}

impl Future for AwaitedTask {
    type Output = HandlerResult;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<HandlerResult> {
        if let Poll::Ready(outcome) = Pin::new(&mut self.outcome).poll(task) {
            return Poll::Ready(outcome?.map_err(HandlerError::boxed));
        }
        let context = &self.call.context;
        if handlers::cancellation(context) != Some(Cancellation::Timeout) {
            return Poll::Pending;
        }
        let is_sole_worker = self.watchdog.as_ref().is_some_and(|watchdog| {
            watchdog.workers == 1 || (watchdog.workers == 0 && self.runs_apart(watchdog))
        });
        let is_last_try = handlers::exceeded_limit(context) == "max_ack_extension_ms";
        let cause = if is_sole_worker && is_last_try { Cause::Killed } else { Cause::Failed };
        if self.watchdog.as_ref().is_some_and(|watchdog| self.time_out(watchdog, cause)) {
            return Pin::new(&mut self.outcome)
                .poll(task)
                .map(|outcome| outcome?.map_err(HandlerError::boxed));
        }
        Poll::Ready(Err(killed_error(cause, false).boxed()))
    }
}

impl Drop for AwaitedTask {
    /// A stop has timed out. If the owner runs the handler, its supervisor decides how long that may go on.
    fn drop(&mut self) {
        if let Some(watchdog) = self.watchdog.as_ref().filter(|watchdog| self.runs_apart(watchdog)) {
            self.kill(watchdog, None, Cause::Failed, false);
        }
    }
}

/// A call that keeps its records until the watchdog has killed its process.
pub struct DoomedCall(Mutex<Option<UnendedCall>>);

#[rustler::resource_impl]
impl Resource for DoomedCall {}

/// Begins a call, and returns whether its handler may run. If not, the task has ended.
#[rustler::nif]
fn begin_call(env: Env<'_>, task: ResourceArc<Task>) -> bool {
    let mut progress = task.0.progress.lock();
    match std::mem::replace(&mut *progress, Progress::Ended) {
        Progress::Queued(sender) if handlers::begin_call(&task.0.context) => {
            *progress = Progress::Running(sender, env.pid());
            return true;
        }
        Progress::Queued(sender) => _ = sender.send(Ok(())),
        other => *progress = other,
    }
    false
}

/// Notes that the call gets its own process, which a stop can kill at its timeout.
#[rustler::nif]
fn mark_endable(task: ResourceArc<Task>) -> Atom {
    handlers::mark_endable(&task.0.context);
    atoms::ok()
}

/// Ends a call. The core acknowledges its records, unless the handler has nacked or rejected them.
#[rustler::nif]
fn handled(env: Env<'_>, task: ResourceArc<Task>) -> Atom {
    resume_after(env, || task.end(|_| Ok(())));
    atoms::ok()
}

/// Ends a call with a short error text. One that has not begun uses no attempt.
#[rustler::nif]
fn failed(task: ResourceArc<Task>, cause: Cause, text: String, chosen: Chosen, is_logged: bool) -> Atom {
    task.end(|context| {
        // The failure may stop the consumer before the core sees it, and must still count.
        decide_interruption(context, context.is_cancelled());
        Err(HandlerError { cause, text, chosen: chosen.0, is_logged })
    });
    atoms::ok()
}

/// Says what follows if the call fails, or returns `nil`.
#[rustler::nif]
fn next_step(task: ResourceArc<Task>, cause: Cause, chosen: Chosen) -> Option<String> {
    task.0.next_step(cause, chosen.0)
}

/// Returns whether an overdue call waits for `timed_out/2`.
#[rustler::nif]
fn awaits_action(task: ResourceArc<Task>) -> bool {
    matches!(*task.0.progress.lock(), Progress::Overdue(Some(_)))
}

/// Passes on the action for an overdue call.
#[rustler::nif]
fn timed_out(task: ResourceArc<Task>, chosen: Chosen) -> Atom {
    task.0.end_overdue(chosen.0);
    atoms::ok()
}

/// Ends an overdue call whose process is gone.
#[rustler::nif]
fn killed(call: ResourceArc<DoomedCall>) -> Atom {
    *call.0.lock() = None;
    atoms::ok()
}

#[rustler::nif]
fn progress(task: ResourceArc<Task>) -> Atom {
    match *task.0.progress.lock() {
        Progress::Queued(_) => atoms::queued(),
        Progress::Running(..) => atoms::running(),
        Progress::Overdue(_) => atoms::overdue(),
        Progress::Ended => atoms::ended(),
    }
}

/// Returns whether the handler should give up its work.
#[rustler::nif]
fn is_cancelled(task: ResourceArc<Task>) -> bool {
    task.0.context.is_cancelled()
}
