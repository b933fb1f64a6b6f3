//! NIFs that connect and close a client and read its local state.

use crate::{
    callbacks::{provide_tokens, resolve_names},
    consumer::ConsumerResource,
    listener::ListenerSender,
    options::{options_from, set_all},
    producer::ProducerResource,
    reader::{PolledResource, ReaderResource},
    reply::{Pending, ok, runtime, start},
    report::{client_event, fields_term, metrics},
    value::value_term,
};
use hstreamdb::{
    Client, ClientEvent, Events,
    bindings::{self, Value, with_language},
};
use rustler::{Atom, Encoder, Env, Resource, ResourceArc, Term};
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok, native, elixir, nil, undefined }
}

/// A client on the Erlang heap, and its options `tracing` and `native`.
pub struct ClientResource(pub Client, bool, pub Native);

/// The form of a client's values.
#[derive(Clone, Copy)]
pub enum Native {
    Erlang,
    Elixir,
}

impl Native {
    /// The atom for an absent value.
    pub fn absent(self) -> Atom {
        match self {
            Native::Erlang => atoms::undefined(),
            Native::Elixir => atoms::nil(),
        }
    }

    /// The pair that the client's records get.
    pub fn pair(self, env: Env<'_>) -> Option<(Atom, Term<'_>)> {
        match self {
            Native::Erlang => None,
            Native::Elixir => Some((atoms::native(), atoms::elixir().encode(env))),
        }
    }
}

#[rustler::resource_impl]
impl Resource for ClientResource {}

/// `tokens`, `names` and `events` are processes, or `undefined`. `flags` is `{Tracing, IsElixir}`.
#[rustler::nif(schedule = "DirtyCpu")]
fn connect<'a>(
    env: Env<'a>,
    url: String,
    options: Term<'a>,
    tokens: Term<'a>,
    names: Term<'a>,
    events: Term<'a>,
    flags: (bool, bool),
) -> Term<'a> {
    let (tracing, is_elixir) = flags;
    let native = if is_elixir { Native::Elixir } else { Native::Erlang };
    let options = options_from(options);
    let tokens = ListenerSender::from_term(tokens);
    let names = ListenerSender::from_term(names);
    let events = ListenerSender::from_term(events);
    let connect = async move {
        let mut builder = with_language(Client::builder().url(url), "erlang");
        if let Some(tokens) = tokens {
            builder = provide_tokens(builder, tokens);
        }
        if let Some(names) = names {
            builder = resolve_names(builder, names);
        }
        let client =
            set_all(builder, options, |builder, name, value| builder.set(name, value))?.connect().await?;
        if let Some(events) = events {
            runtime()?.spawn_detached(forward_events(client.events(), events))?;
        }
        Ok(client)
    };
    start(env, connect, move |env, client| {
        (atoms::ok(), ResourceArc::new(ClientResource(client, tracing, native))).encode(env)
    })
}

async fn forward_events(mut events: Events, sender: ListenerSender) {
    while let Some(event) = events.next().await {
        let is_last = matches!(event, ClientEvent::Closed);
        sender.notify(|env| fields_term(env, client_event(event)));
        if is_last {
            return;
        }
    }
}

#[rustler::nif]
fn close<'a>(env: Env<'a>, client: ResourceArc<ClientResource>, timeout_ms: u64) -> Term<'a> {
    start(env, client.0.close(Duration::from_millis(timeout_ms)), ok)
}

#[rustler::nif]
fn is_closed(client: ResourceArc<ClientResource>) -> bool {
    client.0.is_closed()
}

#[rustler::nif]
fn is_tracing(client: ResourceArc<ClientResource>) -> bool {
    client.1
}

/// Returns a client with the same connections, whose first appends and openings fail promptly without a server.
#[rustler::nif]
fn upstream_client(env: Env<'_>, client: ResourceArc<ClientResource>) -> Term<'_> {
    ResourceArc::new(ClientResource(bindings::upstream_client(&client.0), client.1, client.2)).encode(env)
}

/// Returns the atom for an absent value of a client, or of its producer, receipt, consumer or reader.
#[rustler::nif]
fn absent_atom(handle: Term<'_>) -> Atom {
    if let Ok(client) = handle.decode::<ResourceArc<ClientResource>>() {
        client.2.absent()
    } else if let Ok(producer) = handle.decode::<ResourceArc<ProducerResource>>() {
        producer.absent
    } else if let Ok(receipt) = handle.decode::<ResourceArc<Pending>>() {
        receipt.absent.get().copied().unwrap_or_else(atoms::undefined)
    } else if let Ok(consumer) = handle.decode::<ResourceArc<ConsumerResource>>() {
        consumer.absent
    } else if let Ok(reader) = handle.decode::<ResourceArc<ReaderResource>>() {
        reader.1.absent()
    } else if let Ok(reader) = handle.decode::<ResourceArc<PolledResource>>() {
        reader.1.absent()
    } else {
        atoms::undefined()
    }
}

#[rustler::nif]
fn is_client(handle: Term<'_>) -> bool {
    handle.decode::<ResourceArc<ClientResource>>().is_ok()
}

/// Returns the known nodes without a request.
#[rustler::nif(schedule = "DirtyCpu")]
fn nodes<'a>(env: Env<'a>, client: ResourceArc<ClientResource>) -> Term<'a> {
    value_term(env, Value::from(client.0.nodes()))
}

#[rustler::nif(name = "metrics")]
fn metrics_now<'a>(env: Env<'a>, client: ResourceArc<ClientResource>) -> Term<'a> {
    fields_term(env, metrics(client.0.metrics()))
}
