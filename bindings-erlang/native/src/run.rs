//! Runs handlers in Erlang processes. The core schedules them and retries failures.

use crate::{
    client::ClientResource,
    consumer::{Owner, OwnerSink, attach, delivery_count},
    errors::error_term,
    options::{options_from, set_all},
    received::record_term,
    reply::runtime,
    watchdog::{Progress, Watchdog, WatchedCall},
};
use hstreamdb::{
    Consumer, Failure, FailureAction, HandlerContext, ReceivedBatch, RunOptions,
    bindings::{ConsumerSink as _, InvalidRecord, admit_handler, decide_interruption},
};
use parking_lot::Mutex;
use rustler::{Binary, Encoder, Env, LocalPid, NifUnitEnum, Resource, ResourceArc, Term};
use std::{error::Error as StdError, fmt, sync::Arc};
use tokio::sync::oneshot;

mod atoms {
    rustler::atoms! { ok, hstreamdb_handle, consumer }
}

/// The way in which a handler call failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, NifUnitEnum)]
enum Cause {
    /// The handler returned an error.
    Returned,
    /// The handler raised an exception, which the process has logged.
    Raised,
    /// The codec refused the record.
    Invalid,
    /// The process is ending. The records stay unacknowledged, whatever the handler options say.
    Exiting,
}

#[derive(Debug)]
struct HandlerError {
    cause: Cause,
    text: String,
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl StdError for HandlerError {}

fn cause_of(failure: &Failure) -> Option<Cause> {
    std::iter::successors(failure.error().source(), |&error| error.source())
        .find_map(|error| error.downcast_ref::<HandlerError>())
        .map(|error| error.cause)
}

/// A handler call that the process has to make. If the process exits, the task fails when its last reference is dropped.
pub struct Task {
    waiting: Mutex<Option<oneshot::Sender<Result<(), HandlerError>>>>,
    progress: Arc<Mutex<Progress>>,
    context: HandlerContext,
}

impl Task {
    fn end(&self, outcome: Result<(), HandlerError>) {
        self.progress.lock().end();
        let waiting = self.waiting.lock().take();
        if let Some(waiting) = waiting {
            // The consumer may have stopped waiting.
            let _ = waiting.send(outcome);
        }
    }
}

impl Drop for Task {
    /// The records may have crashed the process, so their attempt counts although its exit stops the consumer.
    fn drop(&mut self) {
        if self.waiting.get_mut().is_some() {
            decide_interruption(&self.context, false);
        }
    }
}

// The context is only asked for flags, which a panic cannot leave half-changed.
impl std::panic::RefUnwindSafe for Task {}

#[rustler::resource_impl]
impl Resource for Task {}

/// Starts a consumer that sends `{hstreamdb_handle, Consumer, Task, BatchOrRecord, Tries}`. The process completes each
/// task with `handled/1` or `failed/3`. `options` are the consumer options and `handling` the handler options. See
/// [`attach`] for `codec`. `watchdog` is `nil` or `{Pid, IsInline}`; see [`Watchdog`].
#[rustler::nif(schedule = "DirtyCpu")]
#[allow(clippy::too_many_arguments)]
fn run<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    subscription: String,
    options: Term<'a>,
    handling: Term<'a>,
    codec: Binary<'a>,
    per_record: bool,
    watchdog: Option<(LocalPid, bool)>,
) -> Term<'a> {
    let client = client.0.clone();
    let (options, handling) = (options_from(options), options_from(handling));
    attach(env, &codec, move |owner| async move {
        let handling = set_all(run_options(), handling, |to, name, value| to.set(name, value))?;
        let builder = client.consumer(&subscription);
        let sink = Arc::new(OwnerSink::new(owner.clone()));
        let events = sink.clone();
        let consumer = set_all(builder, options, |builder, name, value| builder.set(name, value))?
            .on_event(move |event| events.notify(event))
            .start()
            .await?;
        let running = consumer.clone();
        let watchdog = watchdog.map(|(process, is_inline)| {
            Arc::new(Watchdog { process, inline_consumer: is_inline.then(|| consumer.clone()) })
        });
        let caller = Caller { owner, watchdog };
        runtime()?.spawn_detached(async move {
            let ended = if per_record {
                run_records(&running, handling, caller).await
            } else {
                run_batches(&running, handling, caller).await
            };
            sink.closed(ended.err());
        })?;
        Ok(consumer)
    })
}

/// Validates handler options without starting a consumer.
#[rustler::nif(schedule = "DirtyCpu")]
fn check_handling<'a>(env: Env<'a>, handling: Term<'a>) -> Term<'a> {
    set_all(run_options(), options_from(handling), |to, name, value| to.set(name, value))
        .map_or_else(|error| error_term(env, &error), |_| atoms::ok().encode(env))
}

fn run_options() -> RunOptions {
    RunOptions::new()
        .on_failure(|failure| match cause_of(failure) {
            Some(Cause::Exiting) => FailureAction::Skip,
            _ => FailureAction::Default,
        })
        .report_failures(|failure, action| {
            if !matches!(cause_of(failure), Some(Cause::Raised | Cause::Exiting)) {
                failure.log(action);
            }
        })
}

async fn run_batches(consumer: &Consumer, options: RunOptions, caller: Caller) -> hstreamdb::Result<()> {
    let handler = move |batch: ReceivedBatch, context| {
        let all = 0..batch.len();
        outcome(
            caller.hand_over(context, |env, consumer| caller.owner.batch_term(env, consumer, &batch, all)),
        )
    };
    consumer.run_with(options, handler).await
}

async fn run_records(consumer: &Consumer, options: RunOptions, caller: Caller) -> hstreamdb::Result<()> {
    let handler = move |record, context: HandlerContext| {
        let count = context.delivery_count();
        outcome(caller.hand_over(context, |env, consumer| {
            record_term(env, &record, &[(atoms::consumer(), consumer), delivery_count(env, count)])
        }))
    };
    consumer.run_records_with(options, handler).await
}

/// Sends the handler calls of a run to its owner.
struct Caller {
    owner: Owner,
    watchdog: Option<Arc<Watchdog>>,
}

type SentCall = (oneshot::Receiver<Result<(), HandlerError>>, WatchedCall);

impl Caller {
    /// Sends a task with the term that `input` builds from the consumer's term.
    fn hand_over(
        &self,
        context: HandlerContext,
        input: impl for<'a> FnOnce(Env<'a>, Term<'a>) -> Term<'a>,
    ) -> SentCall {
        let (send, handled) = oneshot::channel();
        let (tries, progress) = (context.tries(), Arc::new(Mutex::new(Progress::Sent)));
        let call = WatchedCall {
            progress: progress.clone(),
            context: context.clone(),
            watchdog: self.watchdog.clone(),
        };
        let task = ResourceArc::new(Task { waiting: Mutex::new(Some(send)), progress, context });
        self.owner.notify(|env, consumer| {
            (atoms::hstreamdb_handle(), consumer, task, input(env, consumer), tries).encode(env)
        });
        (handled, call)
    }
}

async fn outcome((handled, call): SentCall) -> Result<(), Box<dyn StdError + Send + Sync>> {
    let outcome = handled.await;
    // A process that has exited has not ended its task.
    call.progress.lock().end();
    match outcome {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) if error.cause == Cause::Invalid => Err(InvalidRecord::new(error).into()),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(HandlerError { cause: Cause::Exiting, text: "its process is gone".into() }.into()),
    }
}

/// Completes a task. The core acknowledges its records, unless the handler has nacked or rejected them.
#[rustler::nif]
fn handled(env: Env<'_>, task: ResourceArc<Task>) -> Term<'_> {
    task.end(Ok(()));
    atoms::ok().encode(env)
}

/// Completes a task with a short error text.
#[rustler::nif]
fn failed(env: Env<'_>, task: ResourceArc<Task>, cause: Cause, text: String) -> Term<'_> {
    // A crash stops the consumer next. It must count as an attempt, or its record would never be dead-lettered.
    decide_interruption(&task.context, cause != Cause::Exiting && task.context.is_cancelled());
    task.end(Err(HandlerError { cause, text }));
    atoms::ok().encode(env)
}

/// Attributes the failure that follows to a cancellation or to a shutdown of the process.
#[rustler::nif]
fn interrupt(task: ResourceArc<Task>) -> bool {
    decide_interruption(&task.context, true)
}

/// Returns whether the handler may be called. If the consumer has stopped or paused since, it completes the task instead.
#[rustler::nif]
fn admit(env: Env<'_>, task: ResourceArc<Task>) -> bool {
    {
        let mut progress = task.progress.lock();
        if matches!(*progress, Progress::Sent) && admit_handler(&task.context) {
            *progress = Progress::Running(env.pid());
            return true;
        }
    }
    task.end(Ok(()));
    false
}

/// Returns whether no process has begun the call.
#[rustler::nif]
fn is_unstarted(task: ResourceArc<Task>) -> bool {
    matches!(*task.progress.lock(), Progress::Sent)
}

/// Returns whether the handler should give up its work.
#[rustler::nif]
fn is_cancelled(task: ResourceArc<Task>) -> bool {
    task.context.is_cancelled()
}

/// Returns whether the watchdog was told to kill the process of the task.
#[rustler::nif]
fn is_overdue(task: ResourceArc<Task>) -> bool {
    matches!(*task.progress.lock(), Progress::Overdue)
}
