//! The native client: connecting, management calls, and creating producers, consumers and readers.

use std::time::Duration;

use hstreamdb::{
    Client, ClientEvent, Node,
    bindings::{AppendOptions, CancelSafe, QueryDelivery, Value, append_batch, with_language},
};
use napi::bindgen_prelude::{BigInt, Env, Result};
use napi_derive::napi;

use crate::batch::Batch;
use crate::callbacks::Callback;
use crate::consumer::{NativeConsumer, event_json};
use crate::errors::to_napi;
use crate::outcomes::Appended;
use crate::parameters::parameters_of;
use crate::port::{Limits, NativePort, Port, milliseconds};
use crate::producer::{NativeProducer, Observer};
use crate::reader::{NativeReader, Source};
use crate::records::{InvalidRecord, Records};
use crate::rows::{NativeRows, collect};
use crate::runtime::runtime;
use crate::value::{event, named, set_all, text_of, unsigned};

#[napi]
pub struct NativeClient {
    inner: Client,
    port: Port,
}

/// The receiver ids of the application's callbacks.
#[napi(object, object_to_js = false)]
pub struct Functions {
    pub token_provider: Option<f64>,
    pub name_resolver: Option<f64>,
}

/// Connects and responds with a `NativeClient`.
#[napi]
pub fn connect(
    env: &Env,
    port: &NativePort,
    to: f64,
    limits: Option<&Limits>,
    url: String,
    options: String,
    functions: Functions,
) -> Result<()> {
    let port = port.port();
    let builder = with_language(Client::builder().url(url), "node");
    let mut builder = set_all(builder, &options, |builder, name, value| builder.set(name, value))?;
    if let Some(provider) = functions.token_provider {
        let asked = Callback::new(&port, provider);
        builder = builder.token_provider(move || asked.clone().token());
    }
    if let Some(resolver) = functions.name_resolver {
        let asked = Callback::new(&port, resolver);
        builder = builder.name_resolver(move |host| asked.clone().addresses(host));
    }
    let of_client = port.clone();
    port.run(env, to, limits, async move { builder.connect().await }, |inner| NativeClient {
        inner,
        port: of_client,
    })
}

/// The producer options that `client.append` takes.
#[napi]
pub fn append_options() -> Vec<&'static str> {
    AppendOptions::NAMES.to_vec()
}

/// The outcome of `client.append`.
#[napi(object, object_from_js = false)]
pub struct Written {
    pub invalid: Vec<InvalidRecord>,
    pub appended: Appended,
}

#[napi]
impl NativeClient {
    /// Runs a call from the core's table and responds with JSON text.
    #[napi]
    pub fn call(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        name: String,
        arguments: String,
    ) -> Result<()> {
        let client = self.inner.clone();
        let arguments = named(&arguments)?;
        let timeout = limits.and_then(Limits::timeout);
        let call = async move {
            match timeout {
                Some(timeout) => client.call_within(timeout, &name, arguments).await,
                None => client.call(&name, arguments).await,
            }
        };
        self.port.run_until(env, to, limits, call, text_of)
    }

    /// The nodes, as text.
    #[napi(getter)]
    pub fn nodes(&self) -> String {
        text_of(self.inner.nodes())
    }

    #[napi(getter)]
    pub fn is_closed(&self) -> bool {
        self.inner.is_closed()
    }

    /// Sends every future event to `to`, as text.
    #[napi]
    pub fn events(&self, to: f64) -> Result<()> {
        let mut events = self.inner.events();
        let port = self.port.clone();
        let pump = async move {
            while let Some(happened) = events.next().await {
                let text = event_text(happened);
                port.notify(to, || text);
            }
        };
        runtime()?.spawn_detached(pump).map_err(|error| to_napi(&error))
    }

    /// Counters, gauges and sums of durations as `[name, value]`.
    #[napi]
    pub fn metrics(&self) -> Vec<(String, f64)> {
        let snapshot = self.inner.metrics();
        let counters = snapshot.counters.into_iter().map(|(name, value)| (name.to_owned(), value as f64));
        let gauges = snapshot.gauges.into_iter().map(|(name, value)| (name.to_owned(), value as f64));
        let durations = snapshot.durations.into_iter().flat_map(|(name, sums)| {
            [
                (format!("{name}_count"), sums.count as f64),
                (format!("{name}_total_ms"), sums.total.as_secs_f64() * 1000.0),
                (format!("{name}_longest_ms"), sums.longest.as_secs_f64() * 1000.0),
            ]
        });
        counters.chain(gauges).chain(durations).collect()
    }

    /// Appends without a producer.
    #[napi]
    pub fn append(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        stream: String,
        records: Records,
        options: String,
    ) -> Result<()> {
        let (batch, invalid) = records.show(|records| records.batch(records.all()))?;
        let options =
            set_all(AppendOptions::new(), &options, |options, name, value| options.set(name, value))?;
        let append = append_batch(&self.inner, &stream, batch, options);
        self.port
            .run(env, to, limits, append, |outcome| Written { invalid, appended: Appended::of([outcome]) })
    }

    /// Opens a producer. `observer` receives batch reports as text once they are enabled.
    #[napi]
    pub fn producer(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        stream: String,
        options: String,
        observer: f64,
    ) -> Result<()> {
        let builder = set_all(self.inner.producer(&stream), &options, |b, name, value| b.set(name, value))?;
        let (builder, observer) = Observer::on(builder, &self.port, observer);
        let port = self.port.clone();
        self.port.run(env, to, limits, async move { builder.build().await }, |inner| {
            NativeProducer::new(inner, port, observer)
        })
    }

    /// Starts a consumer. `listener` receives every event as text.
    #[napi]
    pub fn consumer(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        subscription: String,
        options: String,
        listener: f64,
    ) -> Result<()> {
        let builder =
            set_all(self.inner.consumer(&subscription), &options, |b, name, value| b.set(name, value))?;
        let events = self.port.clone();
        let builder = builder.on_event(move |happened| {
            let text = event_json(happened);
            events.notify(listener, || text);
        });
        let port = self.port.clone();
        self.port.run(env, to, limits, async move { builder.start().await }, |inner| NativeConsumer {
            inner,
            port,
        })
    }

    /// Opens a reader for a shard, a stream, a single-shard stream or a key.
    #[napi]
    pub fn reader(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        stream: String,
        of: ReadTarget,
        options: String,
    ) -> Result<()> {
        let builder = match of {
            ReadTarget { shard: Some(shard), .. } => {
                self.inner.shard_reader(&stream, unsigned(&shard, "shard id")?)
            }
            ReadTarget { key: Some(key), .. } => self.inner.key_reader(&stream, &key),
            ReadTarget { only_shard: true, .. } => self.inner.single_shard_reader(&stream),
            _ => self.inner.stream_reader(&stream),
        };
        let builder = set_all(builder, &options, |b, name, value| b.set(name, value))?;
        let port = self.port.clone();
        self.port.run(env, to, limits, async move { builder.open().await }, |reader| {
            NativeReader::new(Source::Streaming(CancelSafe::new(reader)), port)
        })
    }

    #[napi]
    pub fn polled_reader(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        stream: String,
        shard: BigInt,
        options: String,
    ) -> Result<()> {
        let builder = self.inner.polled_reader(&stream, unsigned(&shard, "shard id")?);
        let builder = set_all(builder, &options, |b, name, value| b.set(name, value))?;
        let port = self.port.clone();
        self.port.run(env, to, limits, async move { builder.open().await }, |reader| {
            NativeReader::new(Source::Polled(CancelSafe::new(reader)), port)
        })
    }

    /// Starts a query. With `stored`, it reads the stored records of streams.
    #[napi]
    pub fn query(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        sql: String,
        parameters: String,
        stored: bool,
    ) -> Result<()> {
        let client = self.inner.clone();
        let port = self.port.clone();
        let parameters = parameters_of(&parameters)?;
        let start = async move { QueryDelivery::open(&client, &sql, &parameters, stored).await };
        self.port.run(env, to, limits, start, move |query| NativeRows::new(query, port))
    }

    /// Runs a statement, and responds with its whole result.
    #[napi]
    pub fn execute(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        sql: String,
        parameters: String,
    ) -> Result<()> {
        let client = self.inner.clone();
        let parameters = parameters_of(&parameters)?;
        let execute = async move {
            let result = QueryDelivery::execute(&client, &sql, &parameters).await?;
            collect(&result).await
        };
        self.port.run(env, to, limits, execute, |result| result)
    }

    /// Polls a server-side reader once.
    #[napi]
    pub fn read_shard_reader(
        &self,
        env: &Env,
        to: f64,
        limits: Option<&Limits>,
        reader_id: String,
        max_batches: u32,
        wait_ms: f64,
    ) -> Result<()> {
        let wait = milliseconds("waitMs", wait_ms)?;
        let client = self.inner.clone();
        let read = async move {
            let batches = client.read_shard_reader(&reader_id, max_batches, wait).await?;
            Ok(batches.iter().map(Batch::decode).collect::<Vec<_>>())
        };
        self.port.run(env, to, limits, read, |batches| batches)
    }

    /// Closes the client and its handles. Idempotent.
    #[napi]
    pub fn close(&self, env: &Env, to: f64, timeout_ms: u32) -> Result<()> {
        let close = self.inner.close(Duration::from_millis(u64::from(timeout_ms)));
        self.port.run(env, to, None, close, |()| ())
    }
}

/// The target of a reader. The default is all shards.
#[napi(object, object_to_js = false)]
pub struct ReadTarget {
    pub shard: Option<BigInt>,
    pub key: Option<String>,
    pub only_shard: bool,
}

fn event_text(happened: ClientEvent) -> String {
    let node = |node: Node| ("node", Value::from(node));
    let address = |address: hstreamdb::NodeAddress| ("address", Value::from(address.to_string()));
    let connections = |count: usize| ("connections", Value::Number(count as f64));
    match happened {
        ClientEvent::NodeAdded(added) => event("node_added", [node(added)]),
        ClientEvent::NodeRemoved(removed) => event("node_removed", [node(removed)]),
        ClientEvent::NodeStateChanged { node: changed, before } => {
            event("node_state_changed", [node(changed), ("before", before.name().into())])
        }
        ClientEvent::NodeSuspect { address: of, error } => {
            event("node_suspect", [address(of), ("error", Value::Error(error))])
        }
        ClientEvent::NodeTrusted { address: of } => event("node_trusted", [address(of)]),
        ClientEvent::Connected { address: of, connections: open } => {
            event("connected", [address(of), connections(open)])
        }
        ClientEvent::Disconnected { address: of, connections: open } => {
            event("disconnected", [address(of), connections(open)])
        }
        ClientEvent::DiscoveryFailed(error) => event("discovery_failed", [("error", Value::Error(error))]),
        ClientEvent::Closed => event("closed", []),
        // An event added in a later version of the core.
        _ => event("other", []),
    }
}
