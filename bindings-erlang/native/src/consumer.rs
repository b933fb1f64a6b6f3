//! Consumer NIFs. Batches are sent to the owner process as messages, on demand.

use crate::{
    client::{ClientResource, Native},
    errors::{error_map_with, error_term, error_term_with},
    ids::{id_from, ids_from},
    listener::ListenerSender,
    maps::map,
    message::send,
    options::{options_from, set_all},
    received::part_terms,
    reply::{Pending, Reply, ok, runtime, start},
    report::{consumer_event, consumer_stats, fields_term, stop},
};
use hstreamdb::{
    Acker, Consumer, ConsumerEvent, Error, ErrorKind, ReceivedBatch, RecordId, Result,
    bindings::{
        self, CancelToken, ConsumerSink, Value,
        handlers::{self, Usage},
    },
};
use parking_lot::Mutex;
use rustler::{Atom, Binary, Encoder, Env, LocalPid, Monitor, NifResult, Resource, ResourceArc, Term};
use std::{
    ops::Range,
    sync::{Arc, OnceLock},
    time::Duration,
};

mod atoms {
    rustler::atoms! {
        ok, normal, hstreamdb_records, hstreamdb_event, hstreamdb_closed, consumer, handle, records, shard_id,
        redelivered, count, delivery_count, is_last_attempt, codec, busy
    }
}

/// Timeout for stopping a consumer whose owner has exited.
const ORPHAN_STOP: Duration = Duration::from_secs(5);
/// The number of ids that a normal scheduler acknowledges in one call, and that number if they are of one append.
const MAX_SMALL_IDS: usize = 1000;
const MAX_CONSECUTIVE_IDS: usize = 10_000;

/// A consumer on the Erlang heap.
pub struct ConsumerResource {
    /// Empty until the consumer has started.
    consumer: OnceLock<Consumer>,
    /// The client's atom for an absent value.
    pub absent: Atom,
}

#[rustler::resource_impl]
impl Resource for ConsumerResource {
    const IMPLEMENTS_DOWN: bool = true;

    fn down<'a>(&'a self, _: Env<'a>, _: LocalPid, _: Monitor) {
        self.stop_in_background();
    }

    fn destructor(self, _: Env<'_>) {
        self.stop_in_background();
    }
}

impl ConsumerResource {
    /// Creates a resource that monitors the calling process. Its exit stops the consumer, even during the start.
    pub fn owned_by(env: Env<'_>, absent: Atom) -> ResourceArc<Self> {
        let resource = ResourceArc::new(ConsumerResource { consumer: OnceLock::new(), absent });
        let _ = resource.monitor(Some(env), &env.pid());
        resource
    }

    pub fn started(&self, consumer: Consumer) {
        let _ = self.consumer.set(consumer);
    }

    pub fn stop_in_background(&self) {
        if let (Some(consumer), Ok(runtime)) = (self.consumer.get(), runtime()) {
            runtime.spawn(&CancelToken::new(), consumer.stop(ORPHAN_STOP), |_: Result<_>| ());
        }
    }

    fn get(&self) -> Result<Consumer> {
        let missing = || Error::new(ErrorKind::Closed, "use consumer").with_message("it has not started");
        self.consumer.get().cloned().ok_or_else(missing)
    }
}

/// One delivery of a batch, to acknowledge it as a whole.
#[derive(Clone)]
pub struct BatchResource {
    ids: Vec<RecordId>,
    /// The number of the delivery, or 0 for the latest delivery of each record.
    delivery: u64,
}

impl BatchResource {
    /// Whether acknowledging it takes only tens of microseconds.
    fn is_small(&self) -> bool {
        let is_of_one_append =
            || self.ids.chunk_by(|a, b| (a.shard_id, a.batch_id) == (b.shard_id, b.batch_id)).count() == 1;
        self.ids.len() <= MAX_SMALL_IDS || (self.ids.len() <= MAX_CONSECUTIVE_IDS && is_of_one_append())
    }

    fn acker(&self, consumer: &Consumer) -> Acker {
        bindings::acker_for_delivery(consumer.acker(), self.delivery, &self.ids)
    }
}

#[rustler::resource_impl]
impl Resource for BatchResource {}

/// The owner process and the parts of its consumer handle.
#[derive(Clone)]
pub struct Owner {
    pub process: LocalPid,
    pub tag: ResourceArc<Pending>,
    pub resource: ResourceArc<ConsumerResource>,
    /// The option `codec` in the external term format.
    codec: Option<Arc<[u8]>>,
    pub native: Native,
}

impl Owner {
    /// Sends the message that `build` creates from the consumer's term. Returns false if the process has exited.
    pub fn notify(&self, build: impl for<'a> FnOnce(Env<'a>, Term<'a>) -> Term<'a>) -> bool {
        send(&self.process, |env| build(env, (&self.resource, &self.tag).encode(env)))
    }

    /// An `hstreamdb:batch()` with the records at these indexes.
    pub fn batch_term<'a>(
        &self,
        env: Env<'a>,
        consumer: Term<'a>,
        batch: &ReceivedBatch,
        part: Range<usize>,
    ) -> Term<'a> {
        let ids = batch.ids().get(part.clone()).unwrap_or_default().to_vec();
        let handle = ResourceArc::new(BatchResource { ids, delivery: bindings::delivery_number(batch) });
        let count = part.len();
        let absent = self.native.absent();
        let deliveries = delivery_count(env, batch.delivery_count(), absent);
        let last = last_attempt(env, batch.is_last_attempt());
        let codec = self.codec.as_ref().and_then(|codec| env.binary_to_term(codec));
        let shared = [
            Some(deliveries),
            Some(last),
            codec.map(|(codec, _)| (atoms::codec(), codec)),
            self.native.pair(env),
        ];
        let records = part_terms(env, batch, part, &shared);
        let pairs = [
            (atoms::consumer(), consumer),
            (atoms::handle(), handle.encode(env)),
            // A batch that cannot be decoded has an error here. It can still be acknowledged.
            (
                atoms::records(),
                records.map_or_else(|error| error_term_with(env, &error, absent), |terms| terms.encode(env)),
            ),
            (atoms::shard_id(), batch.shard_id().encode(env)),
            (atoms::redelivered(), batch.is_redelivered().encode(env)),
            (atoms::count(), count.encode(env)),
            deliveries,
            last,
        ];
        map(env, pairs.map(|(name, value)| (name.encode(env), value)))
    }

    fn event(&self, event: &ConsumerEvent) {
        self.notify(|env, consumer| {
            (atoms::hstreamdb_event(), consumer, fields_term(env, consumer_event(event))).encode(env)
        });
    }

    fn closed(&self, reason: Option<&Error>) {
        self.notify(|env, consumer| {
            let reason = reason.map_or_else(
                || atoms::normal().encode(env),
                |error| error_map_with(env, error, self.native.absent()),
            );
            (atoms::hstreamdb_closed(), consumer, reason).encode(env)
        });
    }
}

/// The pair `delivery_count` of a record or a batch.
pub fn delivery_count(env: Env<'_>, count: Option<u32>, absent: Atom) -> (Atom, Term<'_>) {
    (atoms::delivery_count(), count.map_or_else(|| absent.encode(env), |count| count.encode(env)))
}

/// The pair `is_last_attempt` of a record or a batch.
pub fn last_attempt(env: Env<'_>, is_last: bool) -> (Atom, Term<'_>) {
    (atoms::is_last_attempt(), is_last.encode(env))
}

/// Sends batches to the owner process until the consumer ends.
///
/// The lock orders the messages of one consumer; nothing waits while it is held.
pub struct OwnerSink(Mutex<Option<Owner>>);

impl OwnerSink {
    pub fn new(owner: Owner) -> Self {
        OwnerSink(Mutex::new(Some(owner)))
    }

    /// Sends `{hstreamdb_event, Consumer, Event}`.
    pub fn notify(&self, event: &ConsumerEvent) {
        self.with_owner(|owner| owner.event(event));
    }

    fn with_owner(&self, work: impl FnOnce(&Owner)) {
        let owner = self.0.lock();
        if let Some(owner) = &*owner {
            work(owner);
        }
    }
}

impl ConsumerSink for OwnerSink {
    fn batch(&self, batch: ReceivedBatch) {
        let all = 0..batch.len();
        self.part(batch, all);
    }

    fn part(&self, batch: ReceivedBatch, part: Range<usize>) {
        self.with_owner(|owner| {
            owner.notify(|env, consumer| {
                (atoms::hstreamdb_records(), consumer, owner.batch_term(env, consumer, &batch, part))
                    .encode(env)
            });
        });
    }

    /// Events go to the `on_event` listener instead, if there is one.
    fn event(&self, _: ConsumerEvent) {}

    fn closed(&self, reason: Option<Error>) {
        self.with_owner(|owner| owner.closed(reason.as_ref()));
        // Breaks the cycle: the resource holds the consumer, whose sink holds the resource.
        *self.0.lock() = None;
    }
}

/// Starts a consumer. `events` is the listener process, or `undefined`. See [`attach`] for `codec`.
/// With `is_queued`, a record's attempt starts at `begin_record`.
#[rustler::nif(schedule = "DirtyCpu")]
fn subscribe<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    subscription: String,
    options: Term<'a>,
    events: Term<'a>,
    codec: Binary<'a>,
    is_queued: bool,
) -> Term<'a> {
    let native = client.2;
    let client = client.0.clone();
    let options = options_from(options);
    let events = ListenerSender::from_term(events);
    attach(env, &codec, native, move |owner| async move {
        let mut builder = client.consumer(&subscription);
        if is_queued {
            builder = handlers::with_queued_sink(builder);
        }
        if let Some(events) = events {
            builder =
                builder.on_event(move |event| events.notify(|env| fields_term(env, consumer_event(event))));
        }
        set_all(builder, options, |builder, name, value| builder.set(name, value))?
            .start_with_sink(Arc::new(OwnerSink::new(owner)))
            .await
    })
}

/// Starts a consumer that the calling process owns. The reply is `{ok, Consumer}`.
///
/// `codec` is empty, or the external format of a term that the records of every batch get.
pub fn attach<'a, F>(env: Env<'a>, codec: &[u8], native: Native, begin: impl FnOnce(Owner) -> F) -> Term<'a>
where
    F: Future<Output = Result<Consumer>> + Send + 'static,
{
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => return error_term(env, &error),
    };
    let resource = ConsumerResource::owned_by(env, native.absent());
    let (reply, tag) = Reply::new(env);
    let codec = (!codec.is_empty()).then(|| codec.into());
    let begun =
        begin(Owner { process: env.pid(), tag: reply.tag(), resource: resource.clone(), codec, native });
    runtime.spawn(&CancelToken::new(), begun, move |result| match result {
        Ok(consumer) => {
            resource.started(consumer);
            let consumer = resource.clone();
            let tag = reply.tag();
            if !reply.answer(move |env| (atoms::ok(), (consumer, tag)).encode(env)) {
                resource.stop_in_background();
            }
        }
        Err(error) => {
            reply.answer(move |env| error_term(env, &error));
        }
    });
    tag
}

fn with_consumer<'a>(
    env: Env<'a>,
    resource: &ConsumerResource,
    work: impl FnOnce(&Consumer) -> Result<()>,
) -> Term<'a> {
    match resource.get().and_then(|consumer| work(&consumer)) {
        Ok(()) => atoms::ok().encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// Adds `batches` to the demand.
#[rustler::nif]
fn grant<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, batches: u32) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        consumer.grant(batches);
        Ok(())
    })
}

/// Adds `records` to the demand.
#[rustler::nif]
fn grant_records<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, records: u64) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        consumer.grant_records(records);
        Ok(())
    })
}

#[rustler::nif]
fn set_paused<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, is_paused: bool) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        if is_paused {
            consumer.pause();
        } else {
            consumer.resume();
        }
        Ok(())
    })
}

#[rustler::nif]
fn is_paused(consumer: ResourceArc<ConsumerResource>) -> bool {
    consumer.get().is_ok_and(|consumer| consumer.is_paused())
}

#[rustler::nif]
fn is_job_queue(consumer: ResourceArc<ConsumerResource>) -> bool {
    consumer.get().is_ok_and(|consumer| handlers::is_job_queue(&consumer))
}

#[rustler::nif]
fn needs_key_lanes(consumer: ResourceArc<ConsumerResource>) -> bool {
    consumer.get().is_ok_and(|consumer| handlers::needs_key_lanes(&consumer))
}

/// Returns the delay from `nack_backoff_ms` after this many deliveries, or `nil` if the option is 0.
#[rustler::nif]
fn nack_delay_ms(consumer: ResourceArc<ConsumerResource>, delivery_count: u32) -> Option<u64> {
    handlers::nack_delay(consumer.consumer.get()?, delivery_count).map(|delay| delay.as_millis() as u64)
}

/// Sets the demand to `batches`; -1 means unlimited.
#[rustler::nif]
fn set_granted<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, batches: i64) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        consumer.set_granted(u64::try_from(batches).ok());
        Ok(())
    })
}

#[rustler::nif]
fn ack<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, ids: Term<'a>) -> NifResult<Term<'a>> {
    ack_all(env, &consumer, ids)
}

/// Like `ack`, on a dirty scheduler.
#[rustler::nif(schedule = "DirtyCpu")]
fn ack_many<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, ids: Term<'a>) -> NifResult<Term<'a>> {
    ack_all(env, &consumer, ids)
}

fn ack_all<'a>(env: Env<'a>, consumer: &ConsumerResource, ids: Term<'a>) -> NifResult<Term<'a>> {
    let ids = ids_from(ids)?;
    Ok(with_consumer(env, consumer, |consumer| consumer.ack(&ids)))
}

/// Returns `busy` if the batch needs `ack_large_batch/2`.
#[rustler::nif]
fn ack_batch<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    batch: ResourceArc<BatchResource>,
) -> Term<'a> {
    if !batch.is_small() {
        return atoms::busy().encode(env);
    }
    with_consumer(env, &consumer, |consumer| batch.acker(consumer).ack(&batch.ids))
}

/// Like `ack_batch`, on a dirty scheduler.
#[rustler::nif(schedule = "DirtyCpu")]
fn ack_large_batch<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    batch: ResourceArc<BatchResource>,
) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| batch.acker(consumer).ack(&batch.ids))
}

/// `records` is a list of ids or the handle of a batch. A `delay_ms` of `nil` selects the subscription's back-off.
#[rustler::nif(schedule = "DirtyCpu")]
fn nack<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    records: Term<'a>,
    delay_ms: Option<u64>,
    reason: &str,
) -> NifResult<Term<'a>> {
    let batch = batch_of(records)?;
    Ok(with_consumer(env, &consumer, |consumer| {
        let delay = delay_ms.map(Duration::from_millis);
        bindings::nack_with_reason(&batch.acker(consumer), &batch.ids, delay, reason)
    }))
}

/// `records` is a list of ids or the handle of a batch.
#[rustler::nif(schedule = "DirtyCpu")]
fn reject<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    records: Term<'a>,
    reason: &str,
) -> NifResult<Term<'a>> {
    let batch = batch_of(records)?;
    Ok(with_consumer(env, &consumer, |consumer| batch.acker(consumer).reject(&batch.ids, reason)))
}

/// `records` is a list of ids or the handle of a batch.
#[rustler::nif(schedule = "DirtyCpu")]
fn postpone<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    records: Term<'a>,
    delay_ms: u64,
) -> NifResult<Term<'a>> {
    let batch = batch_of(records)?;
    Ok(with_consumer(env, &consumer, |consumer| {
        batch.acker(consumer).postpone(&batch.ids, Duration::from_millis(delay_ms))
    }))
}

/// `records` is a list of ids or the handle of a batch.
#[rustler::nif(schedule = "DirtyCpu")]
fn extend<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    records: Term<'a>,
) -> NifResult<Term<'a>> {
    let batch = batch_of(records)?;
    Ok(with_consumer(env, &consumer, |consumer| batch.acker(consumer).extend(&batch.ids)))
}

fn batch_of(records: Term<'_>) -> NifResult<BatchResource> {
    match records.decode::<ResourceArc<BatchResource>>() {
        Ok(batch) => Ok(BatchResource::clone(&batch)),
        Err(_) => Ok(BatchResource { ids: ids_from(records)?, delivery: 0 }),
    }
}

/// Returns records that have not reached the application, without an attempt. See `nack` for `records`.
#[rustler::nif(schedule = "DirtyCpu")]
fn return_unseen<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    records: Term<'a>,
) -> NifResult<Term<'a>> {
    let batch = batch_of(records)?;
    Ok(with_consumer(env, &consumer, |consumer| {
        bindings::return_unseen(consumer, &batch.ids);
        Ok(())
    }))
}

/// Starts the attempt of a queued record.
#[rustler::nif]
fn begin_record<'a>(
    env: Env<'a>,
    consumer: ResourceArc<ConsumerResource>,
    id: Term<'a>,
) -> NifResult<Term<'a>> {
    let id = id_from(id)?;
    Ok(with_consumer(env, &consumer, |consumer| {
        handlers::begin_record(consumer, id);
        Ok(())
    }))
}

/// Warns if it does not suit the subscription that the application waits this long for a batch to fill.
#[rustler::nif(schedule = "DirtyCpu")]
fn warn_of_batch_wait(env: Env<'_>, consumer: ResourceArc<ConsumerResource>, wait_ms: u64) -> Term<'_> {
    with_consumer(env, &consumer, |consumer| {
        handlers::warn_of(consumer, Usage::BatchWait(Duration::from_millis(wait_ms)));
        Ok(())
    })
}

#[rustler::nif]
fn flush_acks<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>) -> Term<'a> {
    start(env, async move { consumer.get()?.flush_acks().await }, ok)
}

#[rustler::nif]
fn stop_delivery<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        consumer.stop_delivery();
        Ok(())
    })
}

/// Ends delivery, and stops the consumer after `timeout_ms` unless its owner does so earlier.
#[rustler::nif]
fn drain<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, timeout_ms: u64) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        consumer.drain(Duration::from_millis(timeout_ms));
        Ok(())
    })
}

/// Announces that the VM halts after `timeout_ms`, whatever timeout the consumer's stop will have.
#[rustler::nif]
fn expect_exit<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, timeout_ms: u64) -> Term<'a> {
    with_consumer(env, &consumer, |consumer| {
        handlers::expect_exit(consumer, Duration::from_millis(timeout_ms));
        Ok(())
    })
}

/// Returns the stream of the subscription, or `nil` if no node has described it yet.
#[rustler::nif]
fn consumer_stream(consumer: ResourceArc<ConsumerResource>) -> Option<String> {
    consumer.get().ok()?.stream_name()
}

/// Returns the consumer's name, state and counters.
#[rustler::nif]
fn consumer_info<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>) -> Term<'a> {
    match consumer.get() {
        Ok(consumer) => {
            let mut fields = consumer_stats(consumer.stats());
            fields.push(("name", consumer.name().into()));
            fields.push(("state", Value::Word(consumer.state().name()).into()));
            fields.push(("subscription", consumer.subscription().into()));
            (atoms::ok(), fields_term(env, fields)).encode(env)
        }
        Err(error) => error_term(env, &error),
    }
}

#[rustler::nif]
fn unsubscribe<'a>(env: Env<'a>, consumer: ResourceArc<ConsumerResource>, timeout_ms: u64) -> Term<'a> {
    let stopping = consumer.get().map(|consumer| consumer.stop(Duration::from_millis(timeout_ms)));
    let leave = async move { stopping?.await };
    start(env, leave, |env, report| (atoms::ok(), fields_term(env, stop(report))).encode(env))
}
