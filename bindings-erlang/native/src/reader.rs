//! NIFs for streaming and polled readers. If the caller stops waiting, the next read returns its batch.

use crate::{
    client::{ClientResource, Native},
    errors::error_term,
    options::{options_from, set_all},
    received::{received_terms, records_term},
    reply::{Reply, ok, runtime, start},
    report::{Fields, fields_term, gap},
};
use hstreamdb::{
    Error, ErrorKind, PolledReader, ReadGap, Reader, ReaderBuilder, ReceivedBatch, Result, StreamPosition,
    bindings::{CancelSafe, CancelToken, PendingDelivery},
};
use rustler::{Encoder, Env, Resource, ResourceArc, Term};
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok, eof }
}

/// A reader on the Erlang heap; it ends with its last reference.
pub struct ReaderResource(CancelSafe<Reader>, pub Native);

#[rustler::resource_impl]
impl Resource for ReaderResource {}

/// A polled, server-side reader.
pub struct PolledResource(CancelSafe<PolledReader>, pub Native);

#[rustler::resource_impl]
impl Resource for PolledResource {}

fn open<'a>(env: Env<'a>, native: Native, builder: ReaderBuilder, options: Term<'a>) -> Term<'a> {
    let options = options_from(options);
    let open = async move {
        set_all(builder, options, |builder, name, value| builder.set(name, value))?.open().await
    };
    start(env, open, move |env, reader| {
        (atoms::ok(), ResourceArc::new(ReaderResource(CancelSafe::new(reader), native))).encode(env)
    })
}

#[rustler::nif(schedule = "DirtyCpu")]
fn shard_reader<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    shard_id: u64,
    options: Term<'a>,
) -> Term<'a> {
    open(env, client.2, client.0.shard_reader(&stream, shard_id), options)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn stream_reader<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    options: Term<'a>,
) -> Term<'a> {
    open(env, client.2, client.0.stream_reader(&stream), options)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn single_shard_reader<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    options: Term<'a>,
) -> Term<'a> {
    open(env, client.2, client.0.single_shard_reader(&stream), options)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn key_reader<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    key: String,
    options: Term<'a>,
) -> Term<'a> {
    open(env, client.2, client.0.key_reader(&stream, &key), options)
}

#[rustler::nif(schedule = "DirtyCpu")]
fn polled_reader<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    stream: String,
    shard_id: u64,
    options: Term<'a>,
) -> Term<'a> {
    let builder = client.0.polled_reader(&stream, shard_id);
    let native = client.2;
    let options = options_from(options);
    let open = async move {
        set_all(builder, options, |builder, name, value| builder.set(name, value))?.open().await
    };
    start(env, open, move |env, reader| {
        (atoms::ok(), ResourceArc::new(PolledResource(CancelSafe::new(reader), native))).encode(env)
    })
}

/// Replies with the result of `next`. If the caller has stopped waiting, the result is kept for the next call.
fn give<'a>(
    env: Env<'a>,
    next: impl Future<Output = Result<PendingDelivery>> + Send + 'static,
    encode: impl for<'b> FnOnce(Env<'b>, &PendingDelivery) -> Term<'b> + Send + 'static,
) -> Term<'a> {
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => return error_term(env, &error),
    };
    let (reply, tag) = Reply::new(env);
    runtime.spawn(&CancelToken::new(), next, move |result| match result {
        Ok(handed) => reply.hand(handed, encode),
        Err(error) => {
            reply.answer(move |env| error_term(env, &error));
        }
    });
    tag
}

/// The records of the next batch.
#[rustler::nif]
fn read<'a>(env: Env<'a>, reader: ResourceArc<ReaderResource>, timeout_ms: u64) -> Term<'a> {
    let native = reader.1;
    let reader = reader.0.clone();
    // A timeout loses nothing: the next call returns the batch.
    let in_time = async move {
        reader.next_within(Duration::from_millis(timeout_ms)).await.ok_or_else(|| {
            Error::new(ErrorKind::Timeout, "read").with_message(format!("no batch within {timeout_ms} ms"))
        })
    };
    give(env, in_time, move |env, handed| match handed.result() {
        Ok([]) => atoms::eof().encode(env),
        Ok([batch, ..]) => match received_terms(env, batch, native) {
            Ok(records) => (atoms::ok(), records).encode(env),
            Err(error) => error_term(env, &error),
        },
        Err(error) => error_term(env, error),
    })
}

fn batches_term<'a>(env: Env<'a>, batches: &[ReceivedBatch], native: Native) -> Term<'a> {
    let batches: Vec<_> = batches.iter().map(|batch| records_term(env, batch, native)).collect();
    (atoms::ok(), batches).encode(env)
}

/// Replies with up to `max_batches` batches, each a list of records.
#[rustler::nif]
fn read_polled<'a>(env: Env<'a>, reader: ResourceArc<PolledResource>, max_batches: u32) -> Term<'a> {
    let native = reader.1;
    let reader = reader.0.clone();
    give(env, async move { Ok(reader.read(max_batches).await) }, move |env, handed| match handed.result() {
        Ok(batches) => batches_term(env, batches, native),
        Err(error) => error_term(env, error),
    })
}

fn position_fields(position: &StreamPosition, gaps: Vec<ReadGap>, gap_count: u64) -> Fields {
    vec![
        ("position", position.to_string().into()),
        ("gaps", crate::report::Field::List(gaps.into_iter().map(gap).collect())),
        ("gap_count", gap_count.into()),
    ]
}

/// Returns the reader's position and gaps.
#[rustler::nif(schedule = "DirtyCpu")]
fn reader_info<'a>(env: Env<'a>, reader: ResourceArc<ReaderResource>) -> Term<'a> {
    let cancel_safe = &reader.0;
    let reader = reader.0.source();
    fields_term(env, position_fields(&cancel_safe.position(), reader.gaps(), reader.gap_count()))
}

#[rustler::nif(schedule = "DirtyCpu")]
fn polled_reader_info<'a>(env: Env<'a>, reader: ResourceArc<PolledResource>) -> Term<'a> {
    let cancel_safe = &reader.0;
    let reader = reader.0.source();
    let mut fields = position_fields(&cancel_safe.position(), reader.gaps(), reader.gap_count());
    fields.push(("reader_id", reader.reader_id().into()));
    fields_term(env, fields)
}

#[rustler::nif]
fn close_reader<'a>(env: Env<'a>, reader: ResourceArc<ReaderResource>) -> Term<'a> {
    let reader = reader.0.clone();
    let close = async move {
        reader.close();
        reader.source().close();
        Ok(())
    };
    start(env, close, ok)
}

#[rustler::nif]
fn close_polled<'a>(env: Env<'a>, reader: ResourceArc<PolledResource>) -> Term<'a> {
    let reader = reader.0.clone();
    let close = async move {
        reader.close();
        reader.source().close().await
    };
    start(env, close, ok)
}

/// Replies with up to `max_batches` batches of a server-side reader that any client may have created.
#[rustler::nif(schedule = "DirtyCpu")]
fn read_shard_reader<'a>(
    env: Env<'a>,
    client: ResourceArc<ClientResource>,
    reader_id: String,
    max_batches: u32,
    wait_ms: u64,
) -> Term<'a> {
    let native = client.2;
    let client = client.0.clone();
    let read = async move {
        client.read_shard_reader(&reader_id, max_batches, Duration::from_millis(wait_ms)).await
    };
    start(env, read, move |env, batches| batches_term(env, &batches, native))
}
