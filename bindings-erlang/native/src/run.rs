//! Runs batch handlers in an Erlang process. The core schedules them and retries failures.

use crate::{
    client::ClientResource,
    consumer::{Owner, OwnerSink, attach, batch_term},
    options::{options_from, set_all},
    reply::runtime,
};
use hstreamdb::{
    Error, ErrorKind, HandlerContext, ReceivedBatch, RunOptions,
    bindings::{ConsumerSink as _, admit_handler},
};
use parking_lot::Mutex;
use rustler::{Encoder, Env, Resource, ResourceArc, Term};
use std::sync::Arc;
use tokio::sync::oneshot;

mod atoms {
    rustler::atoms! { ok, hstreamdb_handle }
}

/// A batch that the process is handling. If the process exits, the task fails when its last reference is dropped.
pub struct Task {
    waiting: Mutex<Option<oneshot::Sender<Result<(), String>>>>,
    context: HandlerContext,
}

impl Task {
    fn end(&self, outcome: Result<(), String>) {
        let waiting = self.waiting.lock().take();
        if let Some(waiting) = waiting {
            // The consumer may have stopped waiting.
            let _ = waiting.send(outcome);
        }
    }
}

// The context is only asked for two flags, which a panic cannot leave half-changed.
impl std::panic::RefUnwindSafe for Task {}

#[rustler::resource_impl]
impl Resource for Task {}

/// Starts a consumer that sends `{hstreamdb_handle, Consumer, Task, Batch,
/// Tries}`. The process completes each task with `handled/2`. `options` are the consumer options and `handling` the
/// handler options.
#[rustler::nif(schedule = "DirtyCpu")]
fn run<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    subscription: String,
    options: Term<'a>,
    handling: Term<'a>,
) -> Term<'a> {
    let client = client.0.clone();
    let (options, handling) = (options_from(options), options_from(handling));
    attach(env, move |owner| async move {
        let handling = set_all(RunOptions::new(), handling, |to, name, value| to.set(name, value))?;
        let builder = client.consumer(&subscription);
        let sink = Arc::new(OwnerSink::new(owner.clone()));
        let events = sink.clone();
        let consumer = set_all(builder, options, |builder, name, value| builder.set(name, value))?
            .on_event(move |event| events.notify(event))
            .start()
            .await?;
        let running = consumer.clone();
        runtime()?.spawn_detached(async move {
            let ended = running.run_with(handling, move |batch, context| {
                let owner = owner.clone();
                async move { hand_over(&owner, batch, context).await }
            });
            sink.closed(ended.await.err());
        })?;
        Ok(consumer)
    })
}

async fn hand_over(owner: &Owner, batch: ReceivedBatch, context: HandlerContext) -> Result<(), Error> {
    let (send, handled) = oneshot::channel();
    {
        let tries = context.tries();
        let task = ResourceArc::new(Task { waiting: Mutex::new(Some(send)), context });
        owner.notify(|env, consumer| {
            let batch = batch_term(env, consumer, &batch);
            (atoms::hstreamdb_handle(), consumer, task, batch, tries).encode(env)
        });
    }
    let failed = |reason| Err(Error::new(ErrorKind::Internal, "handle a batch").with_message(reason));
    match handled.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(reason)) => failed(reason),
        Err(_) => failed("its process is gone".into()),
    }
}

/// Completes a task. `problem` is a short error text, or empty for success, which acknowledges the batch.
#[rustler::nif]
fn handled<'a>(env: Env<'a>, task: ResourceArc<Task>, problem: String) -> Term<'a> {
    task.end(if problem.is_empty() { Ok(()) } else { Err(problem) });
    atoms::ok().encode(env)
}

/// Returns whether the handler may be called. If the consumer has stopped since, it completes the task instead.
#[rustler::nif]
fn admit(task: ResourceArc<Task>) -> bool {
    let is_admitted = admit_handler(&task.context);
    if !is_admitted {
        task.end(Ok(()));
    }
    is_admitted
}
