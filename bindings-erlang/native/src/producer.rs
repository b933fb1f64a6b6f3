//! Producers: records go to the core's queue, one answer comes back for all records of a call.

use crate::{
    client::ClientResource,
    errors::{error_map, error_term},
    ids::{Ids, id_terms},
    listener::ListenerSender,
    options::{options_from, set_all},
    records::{batch_from, plain_records},
    reply::{Reply, ok, start},
    report::{batch, close, fields_term},
};
use hstreamdb::{
    AppendOutcome, Completion, Error, ErrorKind, Posted, Producer,
    bindings::{self, AppendOptions, post_views},
};
use rustler::{Encoder, Env, Resource, ResourceArc, Term};
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

mod atoms {
    rustler::atoms! { ok, wait, busy, not_plain, undefined, records, bytes }
}

/// A producer on the Erlang heap.
pub struct ProducerResource {
    producer: Producer,
    /// To the process that is told what became of records that no caller waits for.
    results: Option<ListenerSender>,
    /// Calls that copy much now, and then hold the producer's lock for long.
    large: AtomicUsize,
}

#[rustler::resource_impl]
impl Resource for ProducerResource {}

impl ProducerResource {
    /// Runs what copies much, while small appends go to dirty schedulers.
    fn post_large<T>(&self, post: impl FnOnce() -> T) -> T {
        self.large.fetch_add(1, Relaxed);
        let posted = post();
        self.large.fetch_sub(1, Relaxed);
        posted
    }
}

/// `reports` is the process that is told of every batch, `results` the one for `append_untold/2`; or `undefined`.
#[rustler::nif(schedule = "DirtyCpu")]
fn producer<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    options: Term<'a>,
    reports: Term<'a>,
    results: Term<'a>,
) -> Term<'a> {
    let client = client.0.clone();
    let options = options_from(options);
    let (reports, results) = (ListenerSender::from_term(reports), ListenerSender::of_all(results));
    let build = async move {
        let mut builder = client.producer(&stream);
        if let Some(reports) = reports {
            builder = builder.on_batch(move |report| reports.notify(|env| fields_term(env, batch(report))));
        }
        set_all(builder, options, |builder, name, value| builder.set(name, value))?.build().await
    };
    start(env, build, |env, producer| {
        let resource = ProducerResource { producer, results, large: AtomicUsize::new(0) };
        (atoms::ok(), ResourceArc::new(resource)).encode(env)
    })
}

/// Hands over a few small records of two binaries each: `{ok, Reference}`, and the answer is `{ok, Ids}` or `{error, Map}`. Where they
/// wait for room, it is `{wait, Admitted, Reference}` if `asks`: the answer to `Admitted` says whether they got some. `not_plain` says
/// that there are other records among them. `busy` is for `append_large/3`: they would wait for another call, on an ordinary scheduler.
#[rustler::nif]
fn append<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
    asks: bool,
) -> Term<'a> {
    if producer.large.load(Relaxed) > 0 {
        return atoms::busy().encode(env);
    }
    match plain_records(records) {
        Some(records) => post(env, asks, |done| post_views(&producer.producer, &records, done)),
        None => atoms::not_plain().encode(env),
    }
}

/// The same for records that take long to copy.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_large<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
    asks: bool,
) -> Term<'a> {
    match plain_records(records) {
        Some(records) => {
            producer.post_large(|| post(env, asks, |done| post_views(&producer.producer, &records, done)))
        }
        None => atoms::not_plain().encode(env),
    }
}

/// The same for all records that `hstreamdb_term:record/1` makes.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_converted<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
    asks: bool,
) -> Term<'a> {
    match batch_from(records) {
        Ok(batch) => producer.post_large(|| post(env, asks, |done| producer.producer.post(batch, done))),
        Err(error) => error_term(env, &error),
    }
}

fn post<'a>(env: Env<'a>, asks: bool, post: impl FnOnce(Completion) -> Posted) -> Term<'a> {
    let reply = Reply::kept();
    let tag = reply.tag();
    let posted = post(answer(reply));
    match posted.accepted() {
        // The answer says the same and is not waited for.
        Some(Err(error)) => error_term(env, &error),
        None if asks => {
            let admitted = start(env, async move { posted.wait().await }, ok);
            (atoms::wait(), admitted, tag).encode(env)
        }
        _ => {
            tag.send_to(env.pid());
            (atoms::ok(), tag).encode(env)
        }
    }
}

fn answer(reply: Reply) -> Completion {
    Box::new(move |outcome: AppendOutcome| {
        reply.answer(|env| outcome_term(env, outcome));
    })
}

fn outcome_term(env: Env<'_>, outcome: AppendOutcome) -> Term<'_> {
    // One error stands for all records, also for those that are stored.
    let applied = outcome.ids.iter().any(Option::is_some)
        || outcome.errors.iter().any(|(_, error)| error.may_have_been_applied());
    match outcome.into_result() {
        Ok(ids) => (atoms::ok(), id_terms(env, &ids)).encode(env),
        Err(error) => error_term(env, &error.with_may_have_been_applied(applied)),
    }
}

/// Appends without a producer of the application's.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_batch<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    records: Term<'a>,
    options: Term<'a>,
) -> Term<'a> {
    let (batch, options) = (batch_from(records), options_from(options));
    let client = client.0.clone();
    let append = async move {
        let options =
            set_all(AppendOptions::new(), options, |options, name, value| options.set(name, value))?;
        bindings::append_batch(&client, &stream, batch?, options).await
    };
    start(env, append, outcome_term)
}

/// Hands records over that the caller does not wait for: the producer's process for results is told, once for the call, a list with
/// the id or the error of each.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_untold<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>, records: Term<'a>) -> Term<'a> {
    let batch = match batch_from(records) {
        Ok(batch) => batch,
        Err(error) => return error_term(env, &error),
    };
    let results = producer.results.clone();
    if results.as_ref().is_some_and(ListenerSender::is_behind) {
        let behind = Error::new(ErrorKind::Overloaded, "append")
            .with_message("the function that is told of records does not keep up");
        return error_term(env, &behind);
    }
    let done = Box::new(move |outcome: AppendOutcome| {
        if let Some(results) = results {
            results.notify(|env| each_term(env, &outcome));
        }
    });
    producer.post_large(|| producer.producer.post(batch, done));
    atoms::ok().encode(env)
}

/// `#record_id{}` or an error map for each record.
fn each_term<'a>(env: Env<'a>, outcome: &AppendOutcome) -> Term<'a> {
    let mut ids = Ids::new(env);
    let mut terms: Vec<Term<'a>> = outcome
        .ids
        .iter()
        .map(|id| id.map_or_else(|| atoms::undefined().encode(env), |id| ids.term(&id)))
        .collect();
    for (positions, error) in &outcome.errors {
        let error = error_map(env, error);
        terms.iter_mut().skip(positions.start).take(positions.len()).for_each(|term| *term = error);
    }
    terms.encode(env)
}

#[rustler::nif]
fn flush<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>) -> Term<'a> {
    let producer = producer.producer.clone();
    start(env, async move { producer.flush().await }, ok)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn flush_key<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>, key: String) -> Term<'a> {
    let producer = producer.producer.clone();
    start(env, async move { producer.flush_key(&key).await }, ok)
}

#[rustler::nif]
fn flush_shard<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>, shard_id: u64) -> Term<'a> {
    let producer = producer.producer.clone();
    start(env, async move { producer.flush_shard(shard_id).await }, ok)
}

#[rustler::nif]
fn pending<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>) -> Term<'a> {
    let pending = producer.producer.pending();
    let map = Term::map_new(env);
    let map = map.map_put(atoms::records(), pending.records).unwrap_or(map);
    map.map_put(atoms::bytes(), pending.bytes).unwrap_or(map)
}

#[rustler::nif]
fn close_producer<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>, timeout_ms: u64) -> Term<'a> {
    let producer = producer.producer.clone();
    start(env, async move { producer.close(Duration::from_millis(timeout_ms)).await }, |env, report| {
        (atoms::ok(), fields_term(env, close(report))).encode(env)
    })
}
