//! Lets the JavaScript thread poll the core's workers, so that a handler call needs no thread switch.
//!
//! One synchronous call ends a worker's last handler call and begins the next. A worker that must wait is woken through
//! the port. `ts/worker.ts` is the other half.

use std::cell::{Cell, RefCell};
use std::error::Error as StdError;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use hstreamdb::bindings::handlers::{
    Cancellation, UnendedCall, begin_call, cancellation, cause_chain, exceeded_limit, keep_call, next_step,
    queue_call, timeout_error, with_lasting_calls, with_reported_calls,
};
use hstreamdb::bindings::{
    InvalidRecord, decide_interruption, delivery_number, run_positions, with_worker_spawner,
};
use hstreamdb::{Consumer, FailureAction, FailureReason, HandlerContext, ReceivedBatch, RunOptions};
use napi::bindgen_prelude::{Either, Env, Function, Result, Unknown};
use napi_derive::napi;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::batch::Batch;
use crate::errors::{Thrown, to_json};
use crate::port::Port;

/// The results of a step, as in `ts/worker.ts`. Any other result is the position of a record, in a call that is
/// otherwise like the previous one.
const CHANGED: i32 = -1;
const RUNNING: i32 = -2;
const IDLE: i32 = -3;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;
type HandlerResult = std::result::Result<(), Box<dyn StdError + Send + Sync>>;

/// Runs the handlers of the receiver `to`. It gets each new worker, and a worker's index whenever that must be polled.
pub async fn run(
    consumer: Consumer,
    options: RunOptions,
    is_per_record: bool,
    port: Port,
    to: f64,
) -> hstreamdb::Result<()> {
    // The run owns its workers, so their records return even if the JavaScript thread is blocked or has ended.
    let tasks = Arc::new(Mutex::new(Vec::new()));
    let spawned = Arc::downgrade(&tasks);
    let options = with_lasting_calls(with_reported_calls(with_exceptions(options)), false);
    let options = with_worker_spawner(options, move |task| {
        let Some(tasks) = spawned.upgrade() else { return };
        let (mut tasks, owned) = (tasks.lock(), Arc::new(Mutex::new(Some(task))));
        let wakeup = Wakeup { port: port.clone(), to, index: tasks.len() as u32, is_queued: false.into() };
        let worker = Worker {
            task: Arc::downgrade(&owned),
            runtime: Handle::current(),
            waker: Arc::new(wakeup).into(),
            call: None,
            failure: None,
        };
        tasks.push(owned);
        port.notify(to, move || NativeWorker(Rc::new(RefCell::new(worker))));
    });
    if is_per_record {
        let handler =
            |(batch, position), context| hand_over(Call { batch, position: Some(position), context });
        run_positions(&consumer, options, handler).await
    } else {
        consumer.run_with(options, |batch, context| hand_over(Call { batch, position: None, context })).await
    }
}

/// Uses the action that came with a handler's exception, which TypeScript has reported already.
fn with_exceptions(options: RunOptions) -> RunOptions {
    options
        .on_failure(|failure| {
            Thrown::of(failure.error()).and_then(|thrown| thrown.action).unwrap_or(FailureAction::Default)
        })
        .report_failures(|failure, action| {
            if Thrown::of(failure.error()).is_none_or(|thrown| thrown.exception.is_none()) {
                failure.log(action);
            }
        })
}

/// One call of the handler.
struct Call {
    batch: ReceivedBatch,
    /// `None` for the whole batch.
    position: Option<usize>,
    context: HandlerContext,
}

/// What a step and the core's handler tell each other during one poll.
enum Handover {
    Idle,
    Begun(Call),
    Running,
    Ended(HandlerResult),
}

thread_local! {
    static HANDOVER: Cell<Handover> = const { Cell::new(Handover::Idle) };
}

/// The core's handler. It passes the call to the step that polls it, and takes the result from a later step.
fn hand_over(call: Call) -> impl Future<Output = HandlerResult> {
    let mut call = Some(call);
    poll_fn(move |_| {
        let (next, polled) = match (call.take(), HANDOVER.replace(Handover::Idle)) {
            (Some(call), _) => (Handover::Begun(call), Poll::Pending),
            (None, Handover::Ended(result)) => (Handover::Idle, Poll::Ready(result)),
            (None, _) => (Handover::Running, Poll::Pending),
        };
        HANDOVER.set(next);
        polled
    })
}

/// Asks JavaScript to poll a worker.
struct Wakeup {
    port: Port,
    to: f64,
    index: u32,
    is_queued: AtomicBool,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::AcqRel) {
            self.port.clone().notify(self.to, move || {
                self.is_queued.swap(false, Ordering::AcqRel);
                self.index
            });
        }
    }
}

struct Worker {
    /// Holds `None` once the worker has ended.
    task: Weak<Mutex<Option<Task>>>,
    runtime: Handle,
    waker: Waker,
    call: Option<Call>,
    /// The exception of the call, until the step that ends it.
    failure: Option<Thrown>,
}

impl Worker {
    fn step(&mut self, has_ended: bool) -> i32 {
        if has_ended {
            HANDOVER.set(Handover::Ended(match self.failure.take() {
                None => Ok(()),
                Some(thrown) if thrown.is_invalid_record => Err(InvalidRecord::new(thrown).into()),
                Some(thrown) => Err(thrown.into()),
            }));
        }
        self.poll();
        match HANDOVER.replace(Handover::Idle) {
            Handover::Running => RUNNING,
            Handover::Begun(call) => {
                let position = call.position.filter(|_| self.is_like_previous(&call));
                self.call = Some(call);
                position.and_then(|position| i32::try_from(position).ok()).unwrap_or(CHANGED)
            }
            Handover::Idle | Handover::Ended(_) => {
                self.call = None;
                IDLE
            }
        }
    }

    fn poll(&self) {
        let Some(task) = self.task.upgrade() else { return };
        let (mut task, _timers) = (task.lock(), self.runtime.enter());
        task.take_if(|task| task.as_mut().poll(&mut Context::from_waker(&self.waker)).is_ready());
    }

    fn is_like_previous(&self, call: &Call) -> bool {
        let key = |call: &Call| (delivery_number(&call.batch), call.context.tries());
        self.call.as_ref().map(key) == Some(key(call)) && call.context.tries() == 1
    }
}

/// A call that has exceeded a time limit. The core keeps its records until it ends, or is garbage-collected.
#[napi]
pub struct OverdueCall {
    /// The name of the option.
    #[napi(readonly)]
    pub limit: String,
    /// The failure, as JSON.
    #[napi(readonly)]
    pub error: String,
    unended: Option<UnendedCall>,
}

#[napi]
impl OverdueCall {
    #[napi]
    pub fn end(&mut self) {
        drop(self.unended.take());
    }
}

/// The description of a call that differs from the previous one.
#[napi(object, object_from_js = false)]
pub struct CallDetails {
    /// Identifies the batch of a single record.
    pub delivery: f64,
    /// Absent for a whole batch.
    pub position: Option<u32>,
    pub tries: u32,
}

/// A worker of a run. It has one call at a time.
#[napi]
pub struct NativeWorker(Rc<RefCell<Worker>>);

#[napi]
impl NativeWorker {
    /// Returns the function that polls the worker. Its argument says whether the call has ended.
    ///
    /// It is no method, because napi's checks of the receiver would cost as much as the step.
    #[napi]
    pub fn stepper<'env>(&self, env: &'env Env) -> Result<Function<'env, bool, i32>> {
        let worker = Rc::clone(&self.0);
        env.create_function_from_closure("step", move |call| Ok(worker.borrow_mut().step(call.first_arg()?)))
    }

    /// Describes the call.
    #[napi]
    pub fn details(&self) -> Option<CallDetails> {
        let worker = self.0.borrow();
        let call = worker.call.as_ref()?;
        Some(CallDetails {
            delivery: delivery_number(&call.batch) as f64,
            position: call.position.map(|position| position as u32),
            tries: call.context.tries(),
        })
    }

    /// Converts the batch of the call, or only its record.
    #[napi]
    pub fn batch(&self, only_record: bool) -> Option<Batch> {
        let worker = self.0.borrow();
        let Call { batch, position, .. } = worker.call.as_ref()?;
        let record = position.filter(|_| only_record).and_then(|position| Batch::of_record(batch, position));
        Some(record.unwrap_or_else(|| Batch::decode(batch)))
    }

    /// Returns why the core has cancelled the call.
    #[napi]
    pub fn cancellation(&self) -> Option<&'static str> {
        Some(match cancellation(&self.0.borrow().call.as_ref()?.context)? {
            Cancellation::Timeout => "timeout",
            Cancellation::Stop => "stop",
            Cancellation::Lost => "lost",
        })
    }

    /// Reports that the call waits for the event loop.
    #[napi]
    pub fn queue(&self) {
        if let Some(call) = &self.0.borrow().call {
            queue_call(&call.context);
        }
    }

    /// Begins a queued call. If this returns false, end the call without running it.
    #[napi]
    pub fn begin(&self) -> bool {
        self.0.borrow().call.as_ref().is_some_and(|call| begin_call(&call.context))
    }

    /// Reports that the call still runs after its timeout.
    #[napi]
    pub fn keep(&self) -> Option<OverdueCall> {
        self.0.borrow().call.as_ref().map(|Call { context, .. }| OverdueCall {
            limit: exceeded_limit(context).to_owned(),
            error: to_json(&timeout_error(context)),
            unended: Some(keep_call(context)),
        })
    }

    /// Returns whether the core ignores the handler's exception, because it has cancelled the call.
    #[napi]
    pub fn is_interrupted(&self, is_run_aborted: bool) -> bool {
        self.0.borrow().call.as_ref().is_none_or(|Call { context, .. }| {
            decide_interruption(context, is_run_aborted || cancellation(context).is_some())
        })
    }

    /// Says what the options make of a failure of the call.
    #[napi]
    pub fn next_step(&self, is_invalid_record: bool) -> Option<String> {
        let worker = self.0.borrow();
        let context = &worker.call.as_ref()?.context;
        let reason = match cancellation(context) {
            Some(Cancellation::Timeout) => FailureReason::Timeout,
            _ if is_invalid_record => FailureReason::Invalid,
            _ => FailureReason::Error,
        };
        next_step(context, reason, FailureAction::Default)
    }

    /// Sets the exception with which the call ends. `action` is an action name, or a retry delay in milliseconds.
    #[napi]
    pub fn fail(
        &self,
        causes: Vec<String>,
        exception: Unknown<'_>,
        action: Option<Either<f64, String>>,
        is_invalid_record: bool,
    ) {
        let exception = Some(napi::Error::from_unknown_without_coercion(exception));
        let action = action.and_then(|action| match action {
            Either::A(ms) => {
                Duration::try_from_secs_f64((ms / 1000.0).max(0.0)).ok().map(FailureAction::Retry)
            }
            Either::B(name) => FailureAction::from_name(&name),
        });
        self.0.borrow_mut().failure =
            Some(Thrown { message: cause_chain(causes), exception, action, is_invalid_record });
    }
}
