//! Runs handlers in Erlang processes. The core schedules them and retries failures.

use crate::{
    client::ClientResource,
    consumer::{Owner, OwnerSink, attach, delivery_count, last_attempt},
    errors::error_term,
    failure::ProcessRules,
    options::{options_from, set_all},
    received::record_term,
    reply::runtime,
    task::{Task, Watchdog},
    worker,
};
use hstreamdb::{
    Consumer, HandlerContext, HandlerResult, ReceivedBatch, ReceivedRecord, RunOptions,
    bindings::{
        ConsumerSink as _,
        handlers::{with_lasting_calls, with_reported_calls},
        with_worker_spawner,
    },
};
use rustler::{Binary, Encoder, Env, LocalPid, ResourceArc, Term};
use std::sync::Arc;

mod atoms {
    rustler::atoms! { ok, hstreamdb_handle, consumer }
}

/// The size of a record that a normal scheduler may convert.
const MAX_SMALL_BYTES: usize = 64 << 10;

/// Starts a consumer that sends `{hstreamdb_handle, Consumer, Task, BatchOrRecord, Tries}`. The process completes each
/// task with `handled/1` or `failed/5`. `options` are the consumer options and `handling` the handler options. See
/// [`attach`] for `codec`. `watchdog` is `nil` or `{Pid, Workers, HasOnFailure}`; see [`Watchdog`].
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
    watchdog: Option<(LocalPid, usize, bool)>,
) -> Term<'a> {
    let native = client.2;
    let client = client.0.clone();
    let options = options_from(options);
    let handling = options_from(handling);
    attach(env, &codec, native, move |owner| async move {
        let handling = set_all(RunOptions::new(), handling, |to, name, value| to.set(name, value))?;
        let rules = ProcessRules::of(&handling);
        let handling = rules.apply_to(with_reported_calls(handling));
        // A stop kills the calls of other processes, but not those that run in the owner.
        let has_workers = watchdog.is_some_and(|(_, workers, _)| workers > 0);
        let handling = if has_workers { handling } else { with_lasting_calls(handling, false) };
        let builder = client.consumer(&subscription);
        let sink = Arc::new(OwnerSink::new(owner.clone()));
        let events = sink.clone();
        let consumer = set_all(builder, options, |builder, name, value| builder.set(name, value))?
            .on_event(move |event| events.notify(event))
            .start()
            .await?;
        let running = consumer.clone();
        let watchdog = watchdog.map(|(process, workers, has_on_failure)| {
            Arc::new(Watchdog {
                process,
                owner: owner.process,
                workers,
                has_on_failure,
                consumer: consumer.clone(),
            })
        });
        let caller = Arc::new(Caller { owner, rules, watchdog });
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
    set_all(RunOptions::new(), options_from(handling), |to, name, value| to.set(name, value))
        .map_or_else(|error| error_term(env, &error), |_| atoms::ok().encode(env))
}

async fn run_batches(consumer: &Consumer, options: RunOptions, caller: Arc<Caller>) -> hstreamdb::Result<()> {
    let handler = move |batch: ReceivedBatch, context| {
        let all = 0..batch.len();
        Arc::clone(&caller)
            .call(context, false, move |owner, env, consumer| owner.batch_term(env, consumer, &batch, all))
    };
    consumer.run_with(options, handler).await
}

async fn run_records(consumer: &Consumer, options: RunOptions, caller: Arc<Caller>) -> hstreamdb::Result<()> {
    let handler = move |record: ReceivedRecord, context: HandlerContext| {
        let count = context.delivery_count();
        let is_last = context.is_last_attempt();
        let is_large = record.key.len() + record.payload.len() > MAX_SMALL_BYTES;
        Arc::clone(&caller).call(context, is_large, move |owner, env, consumer| {
            record_term(
                env,
                &record,
                &[
                    Some((atoms::consumer(), consumer)),
                    Some(delivery_count(env, count, owner.native.absent())),
                    Some(last_attempt(env, is_last)),
                    owner.native.pair(env),
                ],
            )
        })
    };
    consumer.run_records_with(with_worker_spawner(options, worker::spawn), handler).await
}

/// Sends the handler calls of a run to its owner.
struct Caller {
    owner: Owner,
    rules: ProcessRules,
    watchdog: Option<Arc<Watchdog>>,
}

impl Caller {
    /// Sends a task with the term that `input` builds from the consumer's term, and waits for its end. If it `yields`,
    /// the term is built on the runtime even if a scheduler polls the [`worker`].
    async fn call(
        self: Arc<Self>,
        context: HandlerContext,
        yields: bool,
        input: impl for<'a> FnOnce(&Owner, Env<'a>, Term<'a>) -> Term<'a>,
    ) -> HandlerResult {
        let tries = context.tries();
        let (task, awaited) = Task::queue(context, self.rules, self.watchdog.clone());
        if yields {
            tokio::task::yield_now().await;
        }
        self.owner.notify(|env, consumer| {
            (atoms::hstreamdb_handle(), consumer, task, input(&self.owner, env, consumer), tries).encode(env)
        });
        awaited.await
    }
}
