//! One handler call, whose begin and end an Erlang process reports.

use crate::{
    failure::{Cause, HandlerError},
    reply::send,
};
use hstreamdb::{
    Consumer, HandlerContext, HandlerResult,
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
    /// The number of workers. With 0, the handlers run in the process that owns the consumer.
    pub workers: usize,
    pub consumer: Consumer,
}

type Outcome = Result<(), HandlerError>;

enum Progress {
    /// The call is in a mailbox.
    Queued(oneshot::Sender<Outcome>),
    Running(oneshot::Sender<Outcome>, LocalPid),
    /// The watchdog was told to kill the process.
    Overdue,
    Ended,
}

struct CallState {
    progress: Mutex<Progress>,
    context: HandlerContext,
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
        watchdog: Option<Arc<Watchdog>>,
    ) -> (ResourceArc<Task>, AwaitedTask) {
        handlers::queue_call(&context);
        let (sender, outcome) = oneshot::channel();
        let call = Arc::new(CallState { progress: Mutex::new(Progress::Queued(sender)), context });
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
        self.end(|context| {
            // The records may have crashed the process, so their attempt counts although its exit stops the consumer.
            decide_interruption(context, false);
            Err(HandlerError { cause: Cause::Stopped, text: "its process is gone".into() })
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
    /// Sends `{hstreamdb_overdue, Pid, DoomedCall}` if the handler is running.
    fn kill(&self, watchdog: &Watchdog) {
        let mut progress = self.call.progress.lock();
        let Progress::Running(_, handler) = *progress else { return };
        if watchdog.workers == 0 {
            watchdog.consumer.stop_delivery();
        }
        *progress = Progress::Overdue;
        let call = ResourceArc::new(DoomedCall(Mutex::new(Some(handlers::keep_call(&self.call.context)))));
        send(&watchdog.process, |env| (atoms::hstreamdb_overdue(), handler, call).encode(env));
    }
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
        self.watchdog.iter().for_each(|watchdog| self.kill(watchdog));
        let is_sole_worker = self.watchdog.as_ref().is_some_and(|watchdog| watchdog.workers == 1);
        let is_last_try = handlers::exceeded_limit(context) == "max_ack_extension_ms";
        let cause = if is_sole_worker && is_last_try { Cause::Killed } else { Cause::Returned };
        Poll::Ready(Err(HandlerError { cause, text: "its process was killed".into() }.boxed()))
    }
}

impl Drop for AwaitedTask {
    /// A stop has timed out. Without workers, the owner's supervisor decides how long the handler may still run.
    fn drop(&mut self) {
        self.watchdog.iter().filter(|watchdog| watchdog.workers > 0).for_each(|watchdog| self.kill(watchdog));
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

/// Ends a call. The core acknowledges its records, unless the handler has nacked or rejected them.
#[rustler::nif]
fn handled(task: ResourceArc<Task>) -> Atom {
    task.end(|_| Ok(()));
    atoms::ok()
}

/// Ends a call with a short error text. One that has not begun uses no attempt.
#[rustler::nif]
fn failed(task: ResourceArc<Task>, cause: Cause, text: String) -> Atom {
    task.end(|context| {
        // The failure may stop the consumer before the core sees it, and must still count.
        decide_interruption(context, context.is_cancelled());
        Err(HandlerError { cause, text })
    });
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
        Progress::Overdue => atoms::overdue(),
        Progress::Ended => atoms::ended(),
    }
}

/// Returns whether the handler should give up its work.
#[rustler::nif]
fn is_cancelled(task: ResourceArc<Task>) -> bool {
    task.0.context.is_cancelled()
}
