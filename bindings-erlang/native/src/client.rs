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
    bindings::{
        Value,
        edition::{Edition, Scope},
        is_native,
    },
};
use rustler::{Atom, Encoder, Env, Resource, ResourceArc, Term};
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok, native, elixir, elixir_nil, nil, undefined, yes = "true", no = "false" }
}

/// A client on the Erlang heap, its options `tracing` and `native`, and the default of its consumers' `own_process`.
pub struct ClientResource(pub Client, bool, pub Native, Atom);

/// The form of a client's values.
#[derive(Clone, Copy)]
pub struct Native {
    /// The option `native`, unless it is false.
    option: Option<Atom>,
    /// The atom for an absent value: `undefined`, or `nil` with `elixir_nil`.
    pub absent: Atom,
}

impl Native {
    /// The pairs that the client's records get.
    pub fn pairs(self, env: Env<'_>) -> [Option<(Atom, Term<'_>)>; 2] {
        let native = self.option.map(|value| (atoms::native(), value.encode(env)));
        let has_nil = self.absent == atoms::nil();
        [native, has_nil.then(|| (atoms::elixir_nil(), true.encode(env)))]
    }
}

#[rustler::resource_impl]
impl Resource for ClientResource {}

/// `tokens`, `names` and `events` are processes, or `undefined`. `flags` is `{Tracing, IsElixir, Absent, OwnProcess}`.
#[rustler::nif(schedule = "DirtyCpu")]
fn connect<'a>(
    env: Env<'a>,
    url: String,
    options: Term<'a>,
    tokens: Term<'a>,
    names: Term<'a>,
    events: Term<'a>,
    flags: (bool, bool, Atom, Atom),
) -> Term<'a> {
    let (tracing, is_elixir, absent, own_process) = flags;
    let options = options_from(options);
    let tokens = ListenerSender::from_term(tokens);
    let names = ListenerSender::from_term(names);
    let events = ListenerSender::from_term(events);
    let connect = async move {
        let mut builder = Client::builder().url(url).set("user_agent_lang", "erlang")?;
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
        let option = is_native(&client).then(|| if is_elixir { atoms::elixir() } else { atoms::yes() });
        let native = Native { option, absent };
        (atoms::ok(), ResourceArc::new(ClientResource(client, tracing, native, own_process))).encode(env)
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

#[rustler::nif]
fn native_option(client: ResourceArc<ClientResource>) -> Atom {
    client.2.option.unwrap_or_else(atoms::no)
}

#[rustler::nif]
fn own_process_default(client: ResourceArc<ClientResource>) -> Atom {
    client.3
}

/// Returns the value that the edition of this year gives to an option of this binding, or `nil`.
#[rustler::nif]
fn edition_value(year: &str, option: &str) -> Option<&'static str> {
    let edition: Edition = year.parse().ok()?;
    edition.values(Scope::Erlang).find(|(name, _)| *name == option).map(|(_, value)| value)
}

/// Returns the atom for an absent value of a client, or of its producer, receipt, consumer or reader.
#[rustler::nif]
fn absent_atom(handle: Term<'_>) -> Atom {
    if let Ok(client) = handle.decode::<ResourceArc<ClientResource>>() {
        client.2.absent
    } else if let Ok(producer) = handle.decode::<ResourceArc<ProducerResource>>() {
        producer.absent
    } else if let Ok(receipt) = handle.decode::<ResourceArc<Pending>>() {
        receipt.absent.get().copied().unwrap_or_else(atoms::undefined)
    } else if let Ok(consumer) = handle.decode::<ResourceArc<ConsumerResource>>() {
        consumer.absent
    } else if let Ok(reader) = handle.decode::<ResourceArc<ReaderResource>>() {
        reader.1.absent
    } else if let Ok(reader) = handle.decode::<ResourceArc<PolledResource>>() {
        reader.1.absent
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
