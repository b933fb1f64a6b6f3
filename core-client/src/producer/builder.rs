//! [`ProducerBuilder`]: configures and creates a producer.

use super::{
    Compression, Producer, WhenFull,
    cluster_transport::ClusterTransport,
    observer::BatchReport,
    opening,
    settings::{OnBatch, ProducerSettings},
    shared::{Identity, ProducerShared},
};
use crate::{
    cluster::{BoundCall, Closable, Cluster},
    declared::{ColumnCheck, OnMisfit, TargetLookup},
    error::{ErrorKind, Result},
    options::OptionValue,
};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Configures and creates a [`Producer`]. Returned by [`Client::producer`](crate::Client::producer).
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
/// use hstreamdb::{Compression, Record, WhenFull};
/// use std::time::Duration;
///
/// let producer = client
///     .producer("orders")
///     .batch_max_age(Duration::from_millis(10))
///     .compression(Compression::Zstd)
///     .when_full(WhenFull::Fail)
///     .build()
///     .await?;
/// let id = producer.append(Record::raw("order 1")).await?.await?;
/// println!("stored as {id}");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a builder does nothing until build() is awaited"]
pub struct ProducerBuilder {
    cluster: Cluster,
    stream: String,
    settings: ProducerSettings,
}

impl ProducerBuilder {
    pub(crate) fn new(cluster: Cluster, stream: impl Into<String>) -> Self {
        let settings =
            ProducerSettings { tracing: cluster.settings().tracing, ..ProducerSettings::default() };
        ProducerBuilder { cluster, stream: stream.into(), settings }
    }

    /// Sets a producer option by its name in the options table.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown or the value is invalid.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        self.settings.set(name, value.into())?;
        Ok(self)
    }

    /// Names the producer, so that a restarted program can append the same records again without duplicates.
    ///
    /// Each record then needs an increasing sequence number: see [`Producer::append_with_sequence`] and
    /// [`RecordBatch::with_sequences`](crate::RecordBatch::with_sequences). The producer skips the records that an
    /// earlier instance has stored, and their ids are marked as [duplicates](crate::RecordId::is_duplicate). Building
    /// it fences the earlier instances. After a valid record fails, the producer refuses all further records.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.settings.name = Some(name.into());
        self
    }

    /// Sets the treatment of a record with a value that does not fit its declared column. Default: `Refuse`.
    ///
    /// A refusal is an `InvalidArgument` error, and nothing of its call is stored. Fields without a column, and the
    /// records of a stream without declared columns, always pass.
    pub fn on_misfit(mut self, on_misfit: OnMisfit) -> Self {
        self.settings.fit.on_misfit = on_misfit;
        self
    }

    /// Stores records with the names and types of the declared columns. JSON text then becomes a structured record.
    /// Default: false.
    pub fn convert(mut self, convert: bool) -> Self {
        self.settings.fit.converts = convert;
        self
    }

    /// Sets the maximum number of records in a batch. At least 1; default 5,000.
    pub fn batch_max_records(mut self, records: u32) -> Self {
        self.settings.batch_max_records = records;
        self
    }

    /// Sets the maximum encoded size of a batch in bytes. A larger record is sent alone. Default: 512 KiB.
    pub fn batch_max_bytes(mut self, bytes: usize) -> Self {
        self.settings.batch_max_bytes = bytes;
        self.settings.adapts.batch_size = false;
        self
    }

    /// Sets how long a batch collects records, measured from its first record.
    ///
    /// With zero, a batch is sent as soon as the shard's in-flight limit allows. By default there is no age
    /// limit: a batch is sent immediately if its shard has nothing in flight, and collects records otherwise.
    pub fn batch_max_age(mut self, age: Duration) -> Self {
        self.settings.batch_max_age = Some(age);
        self
    }

    /// Sets the batch compression. Default: none.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.settings.compression = compression;
        self
    }

    /// Sets the compression level: 0 to 9 for gzip (default 6), -7 to 22 for zstd (default 3).
    pub fn compression_level(mut self, level: i32) -> Self {
        self.settings.compression_level = Some(level);
        self
    }

    /// Sets the maximum number of unacknowledged bytes. Default: 100 MiB.
    pub fn flow_control_bytes(mut self, bytes: usize) -> Self {
        self.settings.flow_control_bytes = bytes;
        self
    }

    /// Sets the maximum number of unacknowledged records. Default: 1,000,000.
    pub fn flow_control_records(mut self, records: usize) -> Self {
        self.settings.flow_control_records = records;
        self
    }

    /// Sets the behaviour of `append` when a flow-control limit is reached. Default: wait.
    pub fn when_full(mut self, when_full: WhenFull) -> Self {
        self.settings.when_full = when_full;
        self
    }

    /// Sets the maximum number of in-flight batches per shard, from 1 to 64. Default: 5, and more if full batches
    /// cannot fill a long link otherwise.
    ///
    /// The limit is 1 for servers that cannot order concurrent batches.
    pub fn max_inflight_per_shard(mut self, batches: usize) -> Self {
        self.settings.max_inflight_per_shard = batches;
        self.settings.adapts.max_inflight = false;
        self
    }

    /// Sets the maximum time from an append to its result, including retries. Default: 120 s, not counting the wait
    /// behind earlier batches that pass a slow link.
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.settings.delivery_timeout = timeout;
        self.settings.adapts.delivery_timeout = false;
        self
    }

    /// Allows retries of batches that may already be stored, on servers without deduplication. Default:
    /// false.
    pub fn allow_duplicates(mut self, allow: bool) -> Self {
        self.settings.allow_duplicates = allow;
        self
    }

    /// Sets the timeout of one attempt to send a batch. Default: the client's request timeout (5 s).
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.settings.request_timeout = Some(timeout);
        self
    }

    /// Sets the maximum number of attempts per batch; 1 disables retries.
    ///
    /// By default the producer retries until `delivery_timeout`. For internal server errors, the client's
    /// limit (5) applies.
    pub fn retry_max_attempts(mut self, attempts: u32) -> Self {
        self.settings.retry_max_attempts = Some(attempts);
        self
    }

    /// Sets the retry back-off. The maximum delay starts at `base` and doubles with each retry, up to `max`.
    /// Default: the client's values (100 ms and 5 s).
    pub fn retry_pauses(mut self, base: Duration, max: Duration) -> Self {
        (self.settings.retry_base, self.settings.retry_max) = (Some(base), Some(max));
        self
    }

    /// Sets a callback that receives the result of every batch, including batches that were never sent.
    ///
    /// The callback runs once per batch, after the batch's receipts resolve, in order within each shard. If a
    /// record with a [`tag`](crate::RecordBatch::with_tag) fails before it enters a batch, it is reported
    /// separately with shard id 0. If only some records of a batch are withdrawn or refused, each run of records with
    /// the same result has its own report.
    ///
    /// The callback runs on a runtime thread, never inside `append` and never under a lock. It must not
    /// block: its shard, `flush` and `close` all wait for it. A panic in it is caught and logged.
    pub fn on_batch(mut self, callback: impl Fn(&BatchReport<'_>) + Send + Sync + 'static) -> Self {
        self.settings.on_batch = Some(OnBatch(Arc::new(callback)));
        self
    }

    /// Validates the options, fetches the stream's shards and creates the producer.
    ///
    /// It retries for the delivery timeout while no server is available.
    ///
    /// # Errors
    /// `InvalidArgument` if an option is invalid, `NotFound` if the stream does not exist, `Unavailable` or
    /// `Closed`. With a name, `Unimplemented` on an upstream server, or `FailedPrecondition` if the name has
    /// expired.
    pub async fn build(self) -> Result<Producer> {
        self.building().await
    }

    fn building(self) -> BoundCall<'static, Result<Producer>> {
        let cluster = self.cluster.clone();
        cluster.on_client_runtime(async move {
            let ProducerSettings { delivery_timeout, retry_max_attempts, .. } = self.settings;
            let build = || self.clone().build_once();
            self.cluster.open_handle("open producer", delivery_timeout, retry_max_attempts, build).await
        })
    }

    /// Creates the producer, and fails early if no server is available.
    pub(super) async fn build_once(self) -> Result<Producer> {
        let (cluster, stream, mut settings) = self.into_parts()?;
        let runtime = cluster.background().runtime().clone();
        let request_timeout = settings.request_timeout.unwrap_or(cluster.settings().request_timeout);
        let transport =
            ClusterTransport { cluster: cluster.for_retry_loop(), stream: stream.clone(), request_timeout };
        let map = transport.list_shards().await.map_err(|error| {
            error.with_remedy_for(ErrorKind::NotFound, "[create it with {create_stream}]")
        })?;
        let stamps = cluster.has_extensions().await?;
        settings.check = ColumnCheck::open(TargetLookup::new(&cluster, &stream), settings.fit).await?;
        let identity = match &settings.name {
            Some(name) => {
                let (producer_id, instance) = opening::open(&cluster, &stream, &map, name).await?;
                Identity { producer_id, stamps: true, instance: Some(Arc::new(instance)) }
            }
            None => Identity { producer_id: cluster.random_u128().max(1), stamps, instance: None },
        };
        let retry = cluster.settings().retry;
        let shared =
            ProducerShared::new(stream, identity, settings, retry, Arc::new(transport), map, runtime);
        let closable: Weak<dyn Closable> = Arc::downgrade(&(shared.clone() as Arc<dyn Closable>));
        cluster.register(closable)?;
        Ok(Producer::new(shared))
    }

    /// Validates the options and returns the builder's fields.
    pub(super) fn into_parts(self) -> Result<(Cluster, String, ProducerSettings)> {
        self.settings.validate()?;
        Ok((self.cluster, self.stream, self.settings))
    }
}
