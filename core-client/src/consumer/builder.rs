//! [`ConsumerBuilder`]: configures and starts a consumer.

use super::event::{ConsumerEvent, ConsumerSink, EventListener};
use super::settings::Settings;
use super::{Consumer, MAX_WAIT, start};
use crate::client::Client;
use crate::cluster::BoundCall;
use crate::error::Result;
use crate::options::OptionValue;
use std::sync::Arc;
use std::time::Duration;

/// Configures and starts a [`Consumer`]. Returned by [`Client::consumer`](crate::Client::consumer).
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// # client.create_subscription("billing", "orders", Default::default()).await?;
/// use std::time::Duration;
///
/// let consumer = client
///     .consumer("billing")
///     .name("worker-1")
///     .prefetch_batches(10)
///     .on_event(|event| println!("consumer event: {}", event.name()))
///     .start()
///     .await?;
/// assert_eq!(consumer.name(), "worker-1");
/// consumer.stop(Duration::from_secs(30)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a consumer does nothing before it is started"]
pub struct ConsumerBuilder {
    client: Client,
    subscription: String,
    pub(super) settings: Settings,
}

impl Client {
    /// Returns a builder for a consumer of `subscription`.
    pub fn consumer(&self, subscription: &str) -> ConsumerBuilder {
        ConsumerBuilder::new(self.clone(), subscription)
    }
}

impl ConsumerBuilder {
    fn new(client: Client, subscription: &str) -> Self {
        let settings = Settings { tracing: client.cluster.settings().tracing, ..Settings::default() };
        ConsumerBuilder { client, subscription: subscription.to_owned(), settings }
    }

    /// Sets a consumer option by its name in the options table.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown or the value is out of range. The message lists the known
    /// names.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        self.settings.set(name, value.into())?;
        Ok(self)
    }

    /// Sets the consumer's name, which must be unique within the subscription.
    ///
    /// A name has 1 to 255 characters and no control characters; this is checked on start. The default, also
    /// used for an empty name, is `consumer-` followed by 16 random hexadecimal digits.
    ///
    /// If the name is in use on three consecutive attempts, the consumer appends a dash and 8 random
    /// hexadecimal digits. See [`Consumer::name`].
    pub fn name(mut self, name: impl Into<String>) -> Self {
        let name = name.into();
        self.settings.name = (!name.is_empty()).then_some(name);
        self
    }

    /// Fails with `AlreadyExists` if the name stays in use, instead of adding a suffix. Default: false.
    ///
    /// This applies only until the consumer first attaches. After that, its own previous session may hold the
    /// name.
    pub fn name_must_be_free(mut self, must: bool) -> Self {
        self.settings.name_must_be_free = must;
        self
    }

    /// Sets the number of pending acknowledgements that triggers a send. At least 1; default 100.
    pub fn ack_max_records(mut self, records: u32) -> Self {
        self.settings.ack_max_records = Some(u64::from(records.max(1)));
        self
    }

    /// Sets how long an acknowledgement may wait to be batched with others.
    ///
    /// With zero, the default, acknowledgements are sent immediately, but at most once every 2 ms.
    pub fn ack_max_age(mut self, age: Duration) -> Self {
        self.settings.ack_max_age = age.min(Duration::from_secs(86_400));
        self
    }

    /// Sets the maximum number of records in a batch. Default: 0, not set.
    ///
    /// Without batch limits, batches follow the appends. With any of the three, the consumer merges and splits them,
    /// also across shards. The limits that are not set are then 5,000 records, `prefetch_bytes` and no wait.
    pub fn batch_max_records(mut self, records: usize) -> Self {
        self.settings.batch_limits.records = records;
        self
    }

    /// Sets the maximum size of the keys and payloads in a batch. A larger record is a batch of its own. Default: 0,
    /// not set. See [`batch_max_records`](Self::batch_max_records).
    pub fn batch_max_bytes(mut self, bytes: usize) -> Self {
        self.settings.batch_limits.bytes = bytes;
        self
    }

    /// Sets how long the first record of a batch that is not full waits for more. Default: zero, not set. See
    /// [`batch_max_records`](Self::batch_max_records).
    pub fn batch_max_wait(mut self, wait: Duration) -> Self {
        self.settings.batch_limits.wait = wait.min(MAX_WAIT);
        self
    }

    /// Sets the size of the prefetch buffer in bytes. At least 1; default 16 MiB.
    ///
    /// A consumer buffers at most this much, plus one batch, plus the HTTP/2 flow-control window. That window
    /// has the same size, limited to between 64 KiB and 2 MiB.
    pub fn prefetch_bytes(mut self, bytes: usize) -> Self {
        self.settings.prefetch_bytes = bytes.max(1);
        self
    }

    /// Sets the number of batches to prefetch. At least 1.
    ///
    /// By default, the consumer prefetches 100 batches, and more if the application takes them faster than one round
    /// trip can replace them.
    pub fn prefetch_batches(mut self, batches: usize) -> Self {
        self.settings.prefetch_batches = Some(batches.max(1));
        self
    }

    /// Sets how many consecutive sessions may fail or be lost before the consumer stops with the last error.
    /// The default, 0, means no limit.
    pub fn reconnect_max_attempts(mut self, attempts: u32) -> Self {
        self.settings.reconnect_max_attempts = attempts;
        self
    }

    /// Sets how long the consumer may go without a working session before it stops with the last error.
    ///
    /// The limit is checked after each failed attempt. The default, zero, means no limit.
    pub fn reconnect_timeout(mut self, timeout: Duration) -> Self {
        self.settings.reconnect_timeout = timeout.min(MAX_WAIT);
        self
    }

    /// Sets how long a session may be idle before the consumer probes it. Default: 15 s; zero disables
    /// probes.
    ///
    /// If two consecutive probes get no response within the request timeout, the consumer reconnects.
    ///
    /// An idle consumer makes one small call per interval: `GetSubscription`, or `ListConsumers` every fourth
    /// time. A consumer that receives batches sends no probes.
    pub fn probe_interval(mut self, interval: Duration) -> Self {
        self.settings.probe_interval = interval.min(MAX_WAIT);
        self
    }

    /// Sets the time after which the server gives the records of this consumer to others, if it hears nothing from it.
    /// The consumer signals its handlers by then. From 1 s to 10 min; default: 5 s. Raise it if the application blocks
    /// the client's runtime for longer.
    ///
    /// Zero asks for no lease. Those records then wait for the ack timeout, and a strict order does not survive a lost
    /// session.
    pub fn lease(mut self, duration: Duration) -> Self {
        self.settings.lease = duration.min(MAX_WAIT);
        self
    }

    /// Sets the delay of a nack that names none, if the subscription has no back-off. It doubles with each delivery of
    /// the record, up to a minute. Default: 1 s.
    pub fn nack_backoff(mut self, first: Duration) -> Self {
        self.settings.nack_backoff = first;
        self
    }

    /// Sets how long the consumer keeps extending the ack deadline of pulled records that have no outcome yet. Default:
    /// zero, which extends none, or one hour on a job queue. Handlers use
    /// [`RunOptions::max_ack_extension`](crate::RunOptions::max_ack_extension).
    pub fn auto_extend(mut self, limit: Duration) -> Self {
        self.settings.auto_extend = Some(limit.min(MAX_WAIT));
        self
    }

    /// Sets a listener for consumer events.
    ///
    /// The listener runs on the client's tasks and must not block. A panic in it is caught.
    pub fn on_event(mut self, listener: impl Fn(&ConsumerEvent) + Send + Sync + 'static) -> Self {
        self.settings.listener = Some(EventListener::new(listener));
        self
    }

    /// Starts the consumer. Process its records with [`Consumer::run_records`].
    ///
    /// Returns once the consumer is attached, or after the request timeout. In the latter case the consumer
    /// keeps trying in the background, indefinitely unless a reconnect limit is set.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is invalid. Errors that a retry cannot fix: `NotFound` if the
    /// subscription does not exist, `Unauthenticated` and `InvalidArgument`.
    pub async fn start(self) -> Result<Consumer> {
        self.starting(None).await
    }

    /// Starts the consumer and delivers batches to `sink`, one per credit from [`Consumer::grant`].
    ///
    /// Prefer [`start`](Self::start) and [`Consumer::run_records`]. A sink is for bindings whose runtime
    /// receives messages.
    ///
    /// # Errors
    /// As for [`start`](Self::start). The sink's `closed` is not called in that case.
    #[doc(hidden)]
    pub async fn start_with_sink(self, sink: Arc<dyn ConsumerSink>) -> Result<Consumer> {
        self.starting(Some(sink)).await
    }

    fn starting(self, sink: Option<Arc<dyn ConsumerSink>>) -> BoundCall<'static, Result<Consumer>> {
        let cluster = self.client.cluster.clone();
        cluster.on_client_runtime(
            async move { start(&self.client, self.subscription, self.settings, sink).await },
        )
    }
}
