//! [`ReaderBuilder`]: configures and opens a reader.

use super::connections::Connections;
use super::gap::Gaps;
use super::key::KeySource;
use super::multiplex::MULTIPLEX_MIN_SHARDS;
use super::opening;
use super::position::{ReadFrom, StreamPosition};
use super::prefetch::Prefetch;
use super::progress::Progress;
use super::shard::ShardSource;
use super::{ReadOptions, Reader, bound::Bounds, source};
use crate::client::Client;
use crate::cluster::BoundCall;
use crate::error::{Error, ErrorKind, Result};
use crate::options::{MAX_DURATION, OptionScope, OptionValue, Setting};
use crate::record::{BatchLimits, Offset};
use crate::routing::ShardMap;
use futures::{StreamExt as _, TryStreamExt as _};
use hstreamdb_proto::api::ErrorCode;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of shards whose bounds are resolved concurrently.
const MAX_CONCURRENT_LOOKUPS: usize = 8;
/// Defaults of the options of these names.
pub(super) const PREFETCH_BATCHES: usize = 100;
pub(super) const PREFETCH_BYTES: usize = 16 << 20;
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug, Clone)]
enum Source {
    Shard(u64),
    OnlyShard,
    Stream,
    Key(String),
}

/// Configures and opens a [`Reader`]. Returned by [`Client::shard_reader`], [`Client::stream_reader`],
/// [`Client::single_shard_reader`] and [`Client::key_reader`].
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
/// # client.append("orders", hstreamdb::Record::raw("order 1")).await?;
/// use hstreamdb::{Offset, Record};
///
/// let reader = client.stream_reader("orders").until(Offset::Latest).open().await?;
/// while let Some(batch) = reader.next_batch().await? {
///     println!("read {} records", batch.len());
/// }
/// let position = reader.position();
///
/// // A second reader resumes where the first one ended.
/// client.append("orders", Record::raw("order 2")).await?;
/// let reader = client.stream_reader("orders").from(position).max_batches(1).open().await?;
/// while let Some(batch) = reader.next_batch().await? {
///     assert_eq!(batch.decoded()?[0].payload, "order 2");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a reader does nothing before it is opened"]
pub struct ReaderBuilder {
    pub(crate) client: Client,
    stream: String,
    target: Source,
    from: ReadFrom,
    until: Option<Offset>,
    max_batches: u64,
    timeout: Option<Duration>,
    batch_limits: BatchLimits,
    prefetch_batches: usize,
    prefetch_bytes: usize,
    probe_interval: Duration,
}

impl Client {
    /// Returns a builder for a reader of one shard.
    ///
    /// Prefer [`stream_reader`](Self::stream_reader), which reads all shards. Use this reader to start or end
    /// at a record id, or to divide the shards among workers.
    pub fn shard_reader(&self, stream: &str, shard: u64) -> ReaderBuilder {
        ReaderBuilder::new(self.clone(), stream, Source::Shard(shard))
    }

    /// Returns a builder for a reader of all shards of a stream. Records are ordered within each shard.
    ///
    /// This is the recommended way to replay a stream.
    ///
    /// The set of shards is fixed when the reader opens. If the stream is deleted and recreated, open a new
    /// reader.
    pub fn stream_reader(&self, stream: &str) -> ReaderBuilder {
        ReaderBuilder::new(self.clone(), stream, Source::Stream)
    }

    /// Returns a builder for a reader of a single-shard stream, which needs no shard id and yields all
    /// records in order.
    ///
    /// Prefer [`stream_reader`](Self::stream_reader), which works with any number of shards. Use this reader
    /// to start or end at a record id, or if the program depends on one order for all records.
    ///
    /// Opening fails with `InvalidArgument` if the stream has more than one shard.
    pub fn single_shard_reader(&self, stream: &str) -> ReaderBuilder {
        ReaderBuilder::new(self.clone(), stream, Source::OnlyShard)
    }

    /// Returns a builder for a reader of the records with this partition key.
    ///
    /// Prefer [`stream_reader`](Self::stream_reader) to replay a stream. Use this reader for the history of
    /// one key, which the server filters.
    pub fn key_reader(&self, stream: &str, key: &str) -> ReaderBuilder {
        ReaderBuilder::new(self.clone(), stream, Source::Key(key.to_owned()))
    }
}

impl ReaderBuilder {
    fn new(client: Client, stream: &str, target: Source) -> Self {
        ReaderBuilder {
            client,
            stream: stream.to_owned(),
            target,
            from: ReadFrom::Offset(Offset::Earliest),
            until: None,
            max_batches: 0,
            timeout: None,
            batch_limits: BatchLimits::default(),
            prefetch_batches: PREFETCH_BATCHES,
            prefetch_bytes: PREFETCH_BYTES,
            probe_interval: PROBE_INTERVAL,
        }
    }

    /// Sets a reader option by its name in the options table.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown or the value is out of range. The message lists the known
    /// names.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let setting = Setting::new(OptionScope::Reader, name, value)?;
        match setting.name() {
            "from" => self.from = setting.parse()?,
            "until" if setting.is_empty() => self.until = None,
            "until" => self.until = Some(setting.parse()?),
            "max_batches" => self.max_batches = setting.integer()?,
            "timeout_ms" => self = self.timeout(setting.millis()?),
            "prefetch_batches" => self.prefetch_batches = setting.integer()?,
            "prefetch_bytes" => self.prefetch_bytes = setting.integer()?,
            "probe_interval_ms" => self.probe_interval = setting.millis()?,
            "reader_id" => return Err(setting.refuse("only a polled reader has an id")),
            _ => self.batch_limits.set(setting)?,
        }
        Ok(self)
    }

    /// Sets the start: an [`Offset`], or the [`StreamPosition`] of an earlier reader to resume from. Default:
    /// [`Offset::Earliest`].
    ///
    /// If the start record was trimmed, the reader starts at the oldest remaining record; see
    /// [`Reader::gaps`].
    pub fn from(mut self, from: impl Into<ReadFrom>) -> Self {
        self.from = from.into();
        self
    }

    /// Sets the inclusive end. By default there is none, except that a key reader ends at [`Offset::Latest`].
    ///
    /// [`Offset::Latest`] and times are resolved per shard when the reader opens. Records appended later are
    /// not read, even if the time is in the future.
    pub fn until(mut self, offset: Offset) -> Self {
        self.until = Some(offset);
        self
    }

    /// Ends the read after this many batches. The default, 0, means no limit.
    pub fn max_batches(mut self, batches: u64) -> Self {
        self.max_batches = batches;
        self
    }

    /// Sets the maximum wait of one [`Reader::next_batch`] call. The default, zero, means no limit.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = (!timeout.is_zero()).then_some(timeout);
        self
    }

    /// Sets the maximum number of records in a batch. Default: 0, not set.
    ///
    /// Without batch limits, batches follow the appends. With any of the three, the reader merges and splits them, also
    /// across shards. The limits that are not set are then 5,000 records, `prefetch_bytes` and no wait.
    pub fn batch_max_records(mut self, records: usize) -> Self {
        self.batch_limits.records = records;
        self
    }

    /// Sets the maximum size of the keys and payloads in a batch. A larger record is a batch of its own. Default: 0,
    /// not set. See [`batch_max_records`](Self::batch_max_records).
    pub fn batch_max_bytes(mut self, bytes: usize) -> Self {
        self.batch_limits.bytes = bytes;
        self
    }

    /// Sets how long the first record of a batch that is not full waits for more. Default: zero, not set. See
    /// [`batch_max_records`](Self::batch_max_records).
    pub fn batch_max_wait(mut self, wait: Duration) -> Self {
        self.batch_limits.wait = wait.min(MAX_DURATION);
        self
    }

    /// Sets the number of batches to prefetch. Default: 100.
    ///
    /// # Errors
    /// `InvalidArgument` for 0.
    pub fn prefetch_batches(self, batches: u32) -> Result<Self> {
        self.set("prefetch_batches", batches)
    }

    /// Sets the size of the prefetch buffer in bytes, shared evenly by all shards. Default: 16 MiB.
    ///
    /// The reader can also hold one message per shard (up to 4 MiB from `hstream-server`), or two with 32 or
    /// more shards, and 5 MiB per connection.
    ///
    /// # Errors
    /// `InvalidArgument` for 0.
    pub fn prefetch_bytes(self, bytes: u64) -> Result<Self> {
        self.set("prefetch_bytes", bytes)
    }

    /// Sets how long a connection may be idle before the reader probes it. Default: 15 s; zero disables
    /// probes.
    ///
    /// A dead connection is replaced after this interval plus the request timeout. An idle connection costs
    /// one `Echo` per interval, about 60 bytes each way.
    ///
    /// # Errors
    /// `InvalidArgument` if the interval is out of range.
    pub fn probe_interval(self, interval: Duration) -> Result<Self> {
        let millis = u64::try_from(interval.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        self.set("probe_interval_ms", millis)
    }

    /// Returns whether the reader has an end: it has `until` or `max_batches`, or it reads one key.
    pub fn is_bounded(&self) -> bool {
        self.until.is_some() || self.max_batches > 0 || matches!(self.target, Source::Key(_))
    }

    /// Opens the reader, and resolves [`Offset::Latest`] and end times to fixed positions.
    ///
    /// It retries for `max_outage_ms` while no server is available.
    ///
    /// # Errors
    /// `NotFound` if opening looks up a stream or shard that does not exist; otherwise [`Reader::next_batch`]
    /// reports it. `InvalidArgument` for a record id or position of other shards, for a single-shard reader
    /// on a stream with several shards, and for a time that is evidently in seconds instead of milliseconds.
    pub async fn open(self) -> Result<Reader> {
        self.opening().await
    }

    fn opening(self) -> BoundCall<'static, Result<Reader>> {
        let cluster = self.client.cluster.clone();
        cluster
            .on_client_runtime(async move { opening::open(&self.client, || self.clone().open_once()).await })
    }

    async fn open_once(self) -> Result<Reader> {
        for offset in [self.from.offset(), self.until].into_iter().flatten() {
            offset.check()?;
        }
        if let Some(Offset::Timestamp(ms @ ..0)) = self.from.offset() {
            let text = format!(
                "the start position {ms} is a time before 1970, so the reader returns all records; \
                 for recent records, give a time such as \"-10m\""
            );
            self.client.cluster.warn_once("negative start", &text);
        }
        match self.target.clone() {
            Source::Shard(shard) => {
                self.check_position(&[shard])?;
                let bounds = self.bounds(shard, self.until).await?;
                let resource = format!("stream {:?} shard {shard}", self.stream);
                self.start_shards(resource, vec![(shard, bounds)])
            }
            Source::OnlyShard => {
                let shard = self.only_shard().await?;
                self.check_position(&[shard])?;
                let bounds = self.bounds(shard, self.until).await?;
                let resource = format!("stream {:?}", self.stream);
                self.start_shards(resource, vec![(shard, bounds)])
            }
            Source::Stream => {
                for offset in [self.from.offset(), self.until].into_iter().flatten() {
                    if let Offset::Record(id) = offset {
                        return Err(self.refuse(format!(
                            "record id {id} bounds one shard only; read that shard, or use a time or a position"
                        )));
                    }
                }
                let shards: Vec<u64> = opening::shards(&self.client, &self.stream)
                    .await?
                    .into_iter()
                    .map(|shard| shard.shard_id)
                    .collect();
                self.check_position(&shards)?;
                let shards: Vec<_> = futures::stream::iter(shards)
                    .map(|shard| {
                        let builder = &self;
                        async move { Ok::<_, Error>((shard, builder.bounds(shard, builder.until).await?)) }
                    })
                    .buffered(MAX_CONCURRENT_LOOKUPS)
                    .try_collect()
                    .await?;
                let resource = format!("stream {:?}", self.stream);
                self.start_shards(resource, shards)
            }
            Source::Key(key) => self.start_key(key).await,
        }
    }

    fn refuse(&self, message: impl Into<String>) -> Error {
        Error::new(ErrorKind::InvalidArgument, "open reader")
            .with_resource(self.stream.clone())
            .with_message(message)
    }

    /// Rejects a position from another stream, or from before the stream was recreated. A reader of one shard
    /// accepts a position that also names other shards.
    fn check_position(&self, shards: &[u64]) -> Result<()> {
        let ReadFrom::Position(position) = &self.from else { return Ok(()) };
        let known = position.shards().filter(|shard| shards.contains(shard)).count();
        let all_named = matches!(self.target, Source::Stream | Source::OnlyShard);
        let fits =
            if all_named { known == position.shards().count() } else { position.is_empty() || known > 0 };
        if fits {
            return Ok(());
        }
        Err(self
            .refuse(format!("the position {position} is for other shards than the ones to read: {shards:?}")))
    }

    async fn only_shard(&self) -> Result<u64> {
        let shards = opening::shards(&self.client, &self.stream).await?;
        match &shards[..] {
            [shard] => Ok(shard.shard_id),
            // Return the server's error code, but before "latest" is resolved.
            _ => Err(self
                .refuse(format!("the stream has {} shards; use stream_reader or shard_reader", shards.len()))
                .with_code(ErrorCode::ShardReaderTooManyShards as i32)),
        }
    }

    async fn bounds(&self, shard: u64, until: Option<Offset>) -> Result<Bounds> {
        opening::bounds(&self.client, &self.stream, shard, &self.from, until).await
    }

    fn limit(&self) -> Option<u64> {
        (self.max_batches > 0).then_some(self.max_batches)
    }

    fn queue(&self, queue_count: usize) -> Arc<Prefetch> {
        // Each record of the next batch may have been appended alone.
        let batches = self.read_options().batch_limits.map_or(0, |limits| limits.records);
        Arc::new(Prefetch::new(
            queue_count,
            self.prefetch_batches.max(batches),
            self.prefetch_bytes,
            self.limit(),
        ))
    }

    fn read_options(&self) -> ReadOptions {
        ReadOptions { timeout: self.timeout, batch_limits: self.batch_limits.resolve(self.prefetch_bytes) }
    }

    fn connections(&self, gaps: &Arc<Gaps>) -> Arc<Connections> {
        Arc::new(Connections::new(self.client.cluster.clone(), self.probe_interval, gaps.clone()))
    }

    fn gaps(&self, resource: &str) -> Arc<Gaps> {
        Arc::new(Gaps::new(resource.to_owned(), self.client.cluster.shared_metrics()))
    }

    fn start_shards(self, resource: String, shards: Vec<(u64, Bounds)>) -> Result<Reader> {
        let cluster = self.client.cluster.clone();
        let queue = self.queue(shards.len());
        let gaps = self.gaps(&resource);
        let connections = self.connections(&gaps);
        let mut position = StreamPosition::new();
        let mut tasks = Vec::with_capacity(shards.len());
        let is_one_of_many = shards.len() >= MULTIPLEX_MIN_SHARDS;
        for (queue_index, (shard, bounds)) in shards.into_iter().enumerate() {
            position.begin(shard, bounds.from);
            let source = ShardSource {
                connections: Arc::clone(&connections),
                queue: Arc::clone(&queue),
                queue_index,
                stream: self.stream.clone(),
                shard,
                by_name: matches!(self.target, Source::OnlyShard),
                is_one_of_many,
                bounds,
                left: self.limit(),
                progress: Progress::new(shard, bounds.from).until(bounds.last()),
            };
            tasks.push(
                cluster
                    .background()
                    .spawn(source::run(source, cluster.clone(), Arc::clone(&queue), queue_index))
                    .abort_handle(),
            );
        }
        Reader::new(&cluster, resource, queue, gaps, position, tasks, self.read_options())
    }

    async fn start_key(self, key: String) -> Result<Reader> {
        let map = ShardMap::from_wire(&self.stream, &opening::shards(&self.client, &self.stream).await?)?;
        let range = map.index_for_key(&key).and_then(|index| map.ranges().get(index));
        let shard = range.map(|range| range.id).ok_or_else(|| {
            Error::new(ErrorKind::NotFound, "open reader")
                .with_resource(self.stream.clone())
                .with_message("no shard of the stream holds the key")
        })?;
        self.check_position(&[shard])?;
        let bounds = self.bounds(shard, Some(self.until.unwrap_or(Offset::Latest))).await?;
        let resource = format!("stream {:?} key {key:?}", self.stream);
        let queue = self.queue(1);
        let gaps = self.gaps(&resource);
        let mut position = StreamPosition::new();
        position.begin(shard, bounds.from);
        let source = KeySource {
            connections: self.connections(&gaps),
            queue: Arc::clone(&queue),
            stream: self.stream.clone(),
            key,
            shard,
            bounds,
            progress: Progress::new(shard, bounds.from).until(bounds.last()),
        };
        let cluster = self.client.cluster.clone();
        let reading = source::run(source, cluster.clone(), Arc::clone(&queue), 0);
        let task = cluster.background().spawn(reading).abort_handle();
        Reader::new(&cluster, resource, queue, gaps, position, vec![task], self.read_options())
    }
}
