//! NIFs that connect and close a client and read its local state.

use crate::{
    callbacks::{provide_tokens, resolve_names},
    listener::ListenerSender,
    options::{options_from, set_all},
    reply::{ok, runtime, start},
    report::{client_event, fields_term, metrics},
    value::value_term,
};
use hstreamdb::{
    Client, ClientEvent, Events,
    bindings::{Value, is_native},
};
use rustler::{Atom, Encoder, Env, Resource, ResourceArc, Term};
use std::time::Duration;

mod atoms {
    rustler::atoms! { ok, native, elixir, yes = "true", no = "false" }
}

/// A client on the Erlang heap, and its options `tracing` and `native`.
pub struct ClientResource(pub Client, bool, pub Native);

/// The value of a client's option `native`, unless it is false.
#[derive(Clone, Copy)]
pub struct Native(Option<Atom>);

impl Native {
    /// The pair that the client's records get.
    pub fn pair(self, env: Env<'_>) -> Option<(Atom, Term<'_>)> {
        self.0.map(|value| (atoms::native(), value.encode(env)))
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
        let native =
            Native(is_native(&client).then(|| if is_elixir { atoms::elixir() } else { atoms::yes() }));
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

#[rustler::nif]
fn native_option(client: ResourceArc<ClientResource>) -> Atom {
    client.2.0.unwrap_or_else(atoms::no)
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
