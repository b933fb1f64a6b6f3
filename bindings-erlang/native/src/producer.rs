//! Producer NIFs. Each call queues its records in the core and gets one reply for all of them.

use crate::{
    budget::{Budget, Declined},
    client::ClientResource,
    errors::{error_map, error_term},
    ids::{Ids, id_list},
    listener::ListenerSender,
    message::Transfer,
    options::{options_from, set_all},
    records::{batch_from, with_annotations, with_plain_records},
    reply::{Pending, Reply, ok, start, start_within},
    report::{batch, close, fields_term},
    unconfirmed::Unconfirmed,
};
use hstreamdb::{
    AppendOutcome, Completion, Error, ErrorKind, Posted, Producer,
    bindings::{self, AppendOptions, RecordView, post_batch, post_views},
};
use rustler::{Atom, Encoder, Env, Resource, ResourceArc, Term};
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

mod atoms {
    rustler::atoms! { ok, wait, busy, not_plain, undefined, records, bytes, unseen }
}

/// The number of records that a normal scheduler submits in one call.
const MAX_SMALL_RECORDS: usize = 100;

/// A producer on the Erlang heap.
pub struct ProducerResource {
    producer: Producer,
    /// The listener for the outcomes of records that no caller waits for.
    results: Option<ListenerSender>,
    /// Number of large appends in progress, which hold the producer's lock for a long time.
    large: AtomicUsize,
    unconfirmed: Unconfirmed,
    /// The client's atom for an absent value.
    pub absent: Atom,
}

#[rustler::resource_impl]
impl Resource for ProducerResource {}

impl ProducerResource {
    /// Runs a large append. Meanwhile small appends move to dirty schedulers.
    fn post_large<T>(&self, post: impl FnOnce() -> T) -> T {
        self.large.fetch_add(1, Relaxed);
        let posted = post();
        self.large.fetch_sub(1, Relaxed);
        posted
    }

    /// Calls `submit` with the records if they are plain, and a normal scheduler can submit them quickly.
    fn with_small<T>(
        &self,
        env: Env<'_>,
        records: Term<'_>,
        submit: impl FnOnce(&[RecordView<'_>]) -> T,
    ) -> Result<T, Declined> {
        if self.large.load(Relaxed) > 0 || is_long(records) {
            return Err(Declined::TooLarge);
        }
        let mut budget = Budget::SMALL;
        let submitted = with_plain_records(records, &mut budget, submit);
        budget.report_small(env);
        submitted
    }
}

/// Opens a producer. `reports` receives batch reports and `results` the outcomes of `append_no_reply/2`. Each is a pid
/// or `undefined`.
#[rustler::nif(schedule = "DirtyCpu")]
fn producer<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    options: Term<'a>,
    reports: Term<'a>,
    results: Term<'a>,
) -> Term<'a> {
    let absent = client.2.absent();
    let client = client.0.clone();
    let options = options_from(options);
    let reports = ListenerSender::from_term(reports);
    let results = ListenerSender::of_all(results);
    let build = async move {
        let mut builder = client.producer(&stream);
        if let Some(reports) = reports {
            builder = builder.on_batch(move |report| reports.notify(|env| fields_term(env, batch(report))));
        }
        set_all(builder, options, |builder, name, value| builder.set(name, value))?.build().await
    };
    start(env, build, move |env, producer| {
        let resource = ProducerResource {
            producer,
            results,
            large: AtomicUsize::new(0),
            unconfirmed: Unconfirmed::default(),
            absent,
        };
        (atoms::ok(), ResourceArc::new(resource)).encode(env)
    })
}

/// Submits a few small records, each a key with a binary or a plain map. Returns one of:
///
/// - `{ok, Reference}`: the reply is `{ok, Ids}` or `{error, Map}`.
/// - `{wait, Admitted, Reference}`, if `asks` and the buffer is full: the reply to `Admitted` says whether the records
///   were accepted.
/// - `not_plain`: a record has another form.
/// - `busy`: the call would block a normal scheduler, so use `append_large/3`.
#[rustler::nif]
fn append<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
    asks: bool,
) -> Term<'a> {
    let posted = producer.with_small(env, records, |records| {
        post(env, producer.absent, asks, |done| post_views(&producer.producer, records, done))
    });
    match posted {
        Ok(posted) => posted,
        Err(Declined::TooLarge) => atoms::busy().encode(env),
        Err(Declined::NotPlain) => atoms::not_plain().encode(env),
    }
}

/// Whether the list has more than [`MAX_SMALL_RECORDS`] items. It does not traverse the rest.
fn is_long(list: Term<'_>) -> bool {
    (0..=MAX_SMALL_RECORDS).try_fold(list, |list, _| list.list_get_cell().map(|(_, rest)| rest)).is_ok()
}

/// Like `append`, on a dirty scheduler.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_large<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
    asks: bool,
) -> Term<'a> {
    let mut budget = Budget::UNLIMITED;
    let posted = with_plain_records(records, &mut budget, |records| {
        producer.post_large(|| {
            post(env, producer.absent, asks, |done| post_views(&producer.producer, records, done))
        })
    });
    posted.unwrap_or_else(|_| atoms::not_plain().encode(env))
}

/// Like `append_large`, for any record that `hstreamdb_term:record/1` returns. `sequences` has the sequence numbers for
/// a named producer, and is empty otherwise.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_converted<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
    sequences: Vec<u64>,
    annotations: Term<'a>,
    asks: bool,
) -> Term<'a> {
    let batch = match batch_from(records).and_then(|batch| with_annotations(batch, annotations)) {
        Ok(batch) => batch,
        Err(error) => return error_term(env, &error),
    };
    // A stopped producer refuses the records. Tracking them would take unbounded memory.
    let is_tracked = !sequences.is_empty() && bindings::check_running(&producer.producer).is_ok();
    let tracked = is_tracked.then(|| sequences.clone());
    producer.post_large(|| {
        post(env, producer.absent, asks, |done| {
            let done = match tracked {
                Some(numbers) => producer.unconfirmed.track(numbers, done),
                None => done,
            };
            post_batch(&producer.producer, batch.with_sequences(sequences), done)
        })
    })
}

fn post<'a>(env: Env<'a>, absent: Atom, asks: bool, post: impl FnOnce(Completion) -> Posted) -> Term<'a> {
    let reply = Reply::kept();
    let tag = reply.tag();
    let _ = tag.absent.set(absent);
    let posted = post(answer(reply, !asks));
    match posted.accepted() {
        // The reply has the same error, and the caller does not wait for it.
        Some(Err(error)) => {
            tag.failures.mark_seen();
            error_term(env, &error)
        }
        None if asks => {
            let _ = tag.posted.set(posted.clone());
            let call = tag.clone();
            let admitted =
                start(env, async move { posted.wait().await.inspect_err(|_| call.failures.mark_seen()) }, ok);
            (atoms::wait(), admitted, tag).encode(env)
        }
        _ => {
            let _ = tag.posted.set(posted);
            tag.send_to(env.pid());
            (atoms::ok(), tag).encode(env)
        }
    }
}

/// Returns whether the records of an append were withdrawn. It may wait for the producer's lock behind a large append.
#[rustler::nif(schedule = "DirtyCpu")]
fn withdraw(receipt: ResourceArc<Pending>) -> bool {
    receipt.posted.get().is_some_and(Posted::withdraw)
}

/// Unless the caller `waits` for the reply, its errors stay unseen until `reply_seen/1`.
fn answer(reply: Reply, waits: bool) -> Completion {
    Box::new(move |outcome: AppendOutcome| {
        if waits {
            bindings::mark_seen(&outcome);
        } else if !outcome.errors.is_empty() {
            reply.tag().failures.note(&outcome.errors);
        }
        let transfer = if outcome.ids.len() == 1 { Transfer::Copy } else { Transfer::Move };
        reply.answer_by(transfer, |env| outcome_term(env, outcome));
    })
}

fn outcome_term(env: Env<'_>, outcome: AppendOutcome) -> Term<'_> {
    match outcome.into_result() {
        Ok(ids) => (atoms::ok(), id_list(env, &ids)).encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// Returns the names of the options of `append_batch`.
#[rustler::nif]
fn append_option_names() -> Vec<&'static str> {
    AppendOptions::NAMES.to_vec()
}

/// Appends without a producer.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_batch<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    records: Term<'a>,
    annotations: Term<'a>,
    options: Term<'a>,
    timeout_ms: Option<u64>,
) -> Term<'a> {
    let batch = batch_from(records).and_then(|batch| with_annotations(batch, annotations));
    let options = options_from(options);
    let client = client.0.clone();
    let append = async move {
        let options =
            set_all(AppendOptions::new(), options, |options, name, value| options.set(name, value))?;
        bindings::append_batch(&client, &stream, batch?, options).await
    };
    start_within(env, timeout_ms.map(Duration::from_millis), append, outcome_term)
}

/// Submits records without a reply. The producer's result listener receives one list per call, with the id or error of
/// each record.
#[rustler::nif(schedule = "DirtyCpu")]
fn append_no_reply<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>, records: Term<'a>) -> Term<'a> {
    match batch_from(records) {
        Ok(batch) => post_no_reply(env, &producer, |done| {
            producer.post_large(|| post_batch(&producer.producer, batch, done))
        }),
        Err(error) => error_term(env, &error),
    }
}

/// Like `append_no_reply`, for a few small, plain records. Returns `busy` for any others.
#[rustler::nif]
fn append_no_reply_small<'a>(
    env: Env<'a>,
    producer: ResourceArc<ProducerResource>,
    records: Term<'a>,
) -> Term<'a> {
    let posted = producer.with_small(env, records, |records| {
        post_no_reply(env, &producer, |done| post_views(&producer.producer, records, done))
    });
    posted.unwrap_or_else(|_| atoms::busy().encode(env))
}

fn post_no_reply<'a>(
    env: Env<'a>,
    producer: &ProducerResource,
    post: impl FnOnce(Completion) -> Posted,
) -> Term<'a> {
    let results = producer.results.clone();
    if results.as_ref().is_some_and(ListenerSender::is_behind) {
        let behind = Error::new(ErrorKind::Overloaded, "append")
            .with_message("the producer's callback does not keep up");
        return error_term(env, &behind);
    }
    let done = Box::new(move |outcome: AppendOutcome| {
        if let Some(results) = results {
            bindings::mark_seen(&outcome);
            results.notify(|env| each_term(env, &outcome));
        }
    });
    post(done);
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

/// Stops a named producer, because valid records were refused.
#[rustler::nif]
fn stop_if_named(env: Env<'_>, producer: ResourceArc<ProducerResource>, reason: String) -> Term<'_> {
    bindings::stop_if_named(&producer.producer, reason);
    rustler::types::atom::ok().encode(env)
}

/// Returns `ok`, or the error of a named producer that has stopped after a failure.
#[rustler::nif]
fn check_running(env: Env<'_>, producer: ResourceArc<ProducerResource>) -> Term<'_> {
    bindings::check_running(&producer.producer).map_or_else(|error| error_term(env, &error), |()| ok(env, ()))
}

/// Returns the sequence numbers of the records that are pending or have failed.
#[rustler::nif(schedule = "DirtyCpu")]
fn unconfirmed(producer: ResourceArc<ProducerResource>) -> Vec<u64> {
    producer.unconfirmed.numbers()
}

#[rustler::nif]
fn producer_stream(env: Env<'_>, producer: ResourceArc<ProducerResource>) -> Term<'_> {
    producer.producer.stream().encode(env)
}

#[rustler::nif]
fn last_sequence<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>) -> Term<'a> {
    producer.producer.last_sequence().map_or_else(|| atoms::undefined().encode(env), |last| last.encode(env))
}

#[rustler::nif]
fn pending<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>) -> Term<'a> {
    let pending = producer.producer.pending();
    let map = Term::map_new(env);
    let map = map.map_put(atoms::records(), pending.records).unwrap_or(map);
    map.map_put(atoms::bytes(), pending.bytes).unwrap_or(map)
}

/// The reply is `{ok, Report}`, or `{unseen, Report, Error}` if the application has not seen all failures.
#[rustler::nif]
fn close_producer<'a>(env: Env<'a>, producer: ResourceArc<ProducerResource>, timeout_ms: u64) -> Term<'a> {
    let producer = producer.producer.clone();
    let closing = async move {
        let report = bindings::close_unlogged(&producer, Duration::from_millis(timeout_ms)).await;
        Ok((report, bindings::unseen_failures(&producer).take()))
    };
    start(env, closing, |env, (report, unseen)| {
        let report = fields_term(env, close(report));
        match unseen {
            Some(error) => (atoms::unseen(), report, error_map(env, &error)).encode(env),
            None => (atoms::ok(), report).encode(env),
        }
    })
}
