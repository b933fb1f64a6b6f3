//! Received batches and records. A batch is decoded lazily, once, without copying payloads.

mod merged;

use super::{BatchContent, HRecord, PayloadKind, RecordId, codec, row, structured};
use crate::error::{Error, ErrorKind, Result};
use bytes::Bytes;
use hstreamdb_proto::{api, directives::Directive, label::TypedRow, leases};
use merged::MergedPart;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};
use std::{
    any::Any,
    fmt,
    ops::Range,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// A batch of records from a consumer or a reader.
///
/// Cloning is cheap, and clones share the decoded records. [`records`](Self::records) returns owned records, and
/// [`decoded`](Self::decoded) borrows them. The outcomes, such as [`ack`](Self::ack), fail with `FailedPrecondition`
/// for a reader's batch.
///
/// With [batch limits](crate::ConsumerBuilder::batch_max_records), it can have records of several appends and shards.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// # client.append("orders", hstreamdb::Record::raw("2 apples")).await?;
/// use hstreamdb::Offset;
///
/// let reader = client.stream_reader("orders").until(Offset::Latest).open().await?;
/// while let Some(batch) = reader.next_batch().await? {
///     println!("{} records from shard {}", batch.len(), batch.shard_id());
///     for record in batch.records()? {
///         println!("{}: {} bytes", record.id, record.payload.len());
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct ReceivedBatch(Arc<Inner>);

struct Inner {
    ids: Vec<RecordId>,
    shard_id: u64,
    publish_time_ms: i64,
    encoded: api::BatchedRecord,
    encoded_bytes: usize,
    limit: usize,
    redelivered: bool,
    delivery_count: Option<u32>,
    delivery_number: AtomicU64,
    warning: Option<Directive>,
    is_crashing: bool,
    is_last_attempt: bool,
    watch: Option<Weak<dyn DecodeWatch>>,
    /// For some records of another batch: that batch, and their positions in it.
    source: Option<(ReceivedBatch, Vec<usize>)>,
    /// For a batch that was formed by batch limits: the origins of its records.
    parts: Vec<MergedPart>,
    content: OnceLock<Result<BatchContent>>,
    decoded: OnceLock<Vec<ReceivedRecord>>,
}

/// The consumer of a batch, which is notified when the batch fails to decode.
pub(crate) trait DecodeWatch: Any + Send + Sync {
    /// Called at most once per batch.
    fn unreadable(&self, ids: &[RecordId], error: &Error);
}

/// A record from a [`ReceivedBatch`].
///
/// The payload is a slice of the batch's buffer, so keeping it keeps the whole buffer in memory.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// use hstreamdb::Record;
///
/// let order = Record::hrecord_json(r#"{"item": "apples"}"#)?.with_key("customer-7").with_attribute("via", "web");
/// client.append("orders", order).await?;
///
/// let reader = client.stream_reader("orders").open().await?;
/// let batch = reader.next_batch().await?.expect("the stream has a record");
/// let records = batch.records()?;
/// assert_eq!(records[0].key, "customer-7");
/// assert_eq!(records[0].attribute("via"), Some("web"));
/// assert_eq!(records[0].to_json()?, r#"{"item":"apples"}"#);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedRecord {
    /// The record's identity and position. Use it to acknowledge the record.
    pub id: RecordId,
    /// Partition key, possibly empty.
    pub key: String,
    /// Name-value pairs, ordered by name.
    pub attributes: Vec<(String, String)>,
    /// Time of the append in milliseconds since the Unix epoch, set by the server.
    pub publish_time_ms: i64,
    /// The kind of `payload`.
    pub kind: PayloadKind,
    /// The content.
    pub payload: Bytes,
}

impl ReceivedRecord {
    /// Returns an HRecord payload as JSON text, with fields in alphabetical order.
    ///
    /// # Errors
    /// Those of [`to_hrecord`](Self::to_hrecord).
    pub fn to_json(&self) -> Result<String> {
        self.decode(|payload| structured::to_json(payload, false))
    }

    /// Decodes an HRecord payload.
    ///
    /// # Errors
    /// `InvalidArgument` if the record is raw. `Codec` if the payload is not a protobuf `Struct`, or contains NaN or
    /// an infinity.
    pub fn to_hrecord(&self) -> Result<HRecord> {
        self.decode(HRecord::decode)
    }

    fn decode<T>(&self, decode: impl FnOnce(&Bytes) -> Result<T>) -> Result<T> {
        let result = match self.kind {
            PayloadKind::HRecord => decode(&self.payload),
            PayloadKind::Raw => Err(Error::new(ErrorKind::InvalidArgument, "decode hrecord")
                .with_message("the record is raw bytes; read its payload instead")),
        };
        result.map_err(|error| error.with_resource(format!("record {}", self.id)))
    }

    /// Returns the payload as a [`Row`](crate::Row) of plain JSON. Use it for the results of a query, whose numbers,
    /// times and bytes have type labels such as `{"$numberLong":"7"}`.
    ///
    /// # Errors
    /// `Codec` unless the payload is an HRecord, or raw bytes that are a JSON object.
    pub fn to_plain(&self) -> Result<Map<String, Json>> {
        row::plain_payload(self.kind, &self.payload)
            .map_err(|error| error.with_resource(format!("record {}", self.id)))
    }

    /// Like [`to_plain`](Self::to_plain), with typed values. The fields of a query's result are in column order.
    ///
    /// # Errors
    /// Those of [`to_plain`](Self::to_plain).
    pub fn to_typed(&self) -> Result<TypedRow> {
        row::typed_payload(self.kind, &self.payload)
            .map_err(|error| error.with_resource(format!("record {}", self.id)))
    }

    /// Deserialises an HRecord payload into `T`.
    ///
    /// # Errors
    /// Those of [`to_hrecord`](Self::to_hrecord), and `Codec` if the object does not match `T`.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T> {
        self.decode(|payload| structured::deserialize(payload))
    }

    /// Returns the time of the append, set by the server.
    pub fn publish_time(&self) -> SystemTime {
        system_time(self.publish_time_ms)
    }

    /// Returns the value of an attribute.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

impl ReceivedBatch {
    /// Wraps a batch from the server. `limit` is its maximum decompressed size in bytes.
    ///
    /// # Errors
    /// `Codec` when the message holds no batch.
    pub(crate) fn from_wire(received: api::ReceivedRecord, limit: usize) -> Result<Self> {
        let Some(encoded) = received.record else {
            return Err(Error::new(ErrorKind::Codec, "receive batch")
                .with_message("the server sent record ids without a batch"));
        };
        let ids: Vec<RecordId> = received.record_ids.into_iter().map(RecordId::from).collect();
        let publish_time_ms = encoded.publish_time.as_ref().map_or(0, |time| {
            time.seconds.saturating_mul(1000).saturating_add(i64::from(time.nanos) / 1_000_000)
        });
        Ok(ReceivedBatch(Arc::new(Inner {
            shard_id: ids.first().map_or(0, |id| id.shard_id),
            ids,
            publish_time_ms,
            encoded_bytes: encoded.payload.len(),
            encoded,
            limit,
            redelivered: false,
            delivery_count: None,
            delivery_number: AtomicU64::new(0),
            warning: None,
            is_crashing: false,
            is_last_attempt: false,
            watch: None,
            source: None,
            parts: Vec::new(),
            content: OnceLock::new(),
            decoded: OnceLock::new(),
        })))
    }

    /// Wraps ids that arrived without content. The batch can only be acknowledged, and it notifies no
    /// [`DecodeWatch`].
    pub(crate) fn without_content(ids: Vec<api::RecordId>) -> Self {
        let ids: Vec<RecordId> = ids.into_iter().map(RecordId::from).collect();
        let error = Error::new(ErrorKind::Codec, "receive batch")
            .with_message("the server sent record ids without a batch");
        let batch = ReceivedBatch(Arc::new(Inner {
            shard_id: ids.first().map_or(0, |id| id.shard_id),
            ids,
            publish_time_ms: 0,
            encoded_bytes: 0,
            encoded: api::BatchedRecord::default(),
            limit: 0,
            redelivered: false,
            delivery_count: None,
            delivery_number: AtomicU64::new(0),
            warning: None,
            is_crashing: false,
            is_last_attempt: false,
            watch: None,
            source: None,
            parts: Vec::new(),
            content: OnceLock::new(),
            decoded: OnceLock::new(),
        }));
        let _ = batch.0.content.set(Err(error.with_resource(batch.describe())));
        batch
    }

    /// Adds a consumer's delivery details. Has no effect if the batch is already shared.
    pub(crate) fn delivered(
        mut self,
        redelivered: bool,
        delivery_count: Option<u32>,
        warning: Option<Directive>,
        watch: Weak<dyn DecodeWatch>,
    ) -> Self {
        if let Some(inner) = Arc::get_mut(&mut self.0) {
            inner.redelivered = redelivered;
            inner.delivery_count = delivery_count;
            inner.warning = warning;
            inner.watch = Some(watch);
        }
        self
    }

    /// Like [`delivered`](Self::delivered), for the details of records that may become dead letters.
    pub(crate) fn at_risk(mut self, is_crashing: bool, is_last_attempt: bool) -> Self {
        if let Some(inner) = Arc::get_mut(&mut self.0) {
            (inner.is_crashing, inner.is_last_attempt) = (is_crashing, is_last_attempt);
        }
        self
    }

    /// Returns the records that `keeps` accepts, as a batch of the same delivery. Does not decode them.
    pub(crate) fn select(&self, keeps: impl Fn(&RecordId) -> bool) -> Self {
        self.at(self
            .0
            .ids
            .iter()
            .enumerate()
            .filter(|(_, id)| keeps(id))
            .map(|(position, _)| position)
            .collect())
    }

    /// Like [`select`](Self::select), for consecutive records.
    pub(crate) fn slice(&self, positions: Range<usize>) -> Self {
        if positions == (0..self.len()) { self.clone() } else { self.at(positions.collect()) }
    }

    fn at(&self, positions: Vec<usize>) -> Self {
        ReceivedBatch(Arc::new(Inner {
            ids: positions.iter().filter_map(|position| self.0.ids.get(*position).copied()).collect(),
            delivery_number: AtomicU64::new(self.delivery_number()),
            source: Some((self.clone(), positions)),
            ..self.derive()
        }))
    }

    /// Returns the batch for a call of its last attempt that the handler's own `retries` will follow.
    pub(crate) fn before_last_try(&self) -> Self {
        self.at((0..self.len()).collect()).at_risk(self.is_crashing(), false)
    }

    /// Returns the details of this batch without its records.
    fn derive(&self) -> Inner {
        Inner {
            ids: Vec::new(),
            encoded: api::BatchedRecord::default(),
            delivery_number: AtomicU64::new(0),
            watch: None,
            source: None,
            parts: Vec::new(),
            content: OnceLock::new(),
            decoded: OnceLock::new(),
            ..*self.0
        }
    }

    /// Returns the consumer that has received the records, or `None` for a reader's batch.
    pub(crate) fn watch(&self) -> Option<&Weak<dyn DecodeWatch>> {
        let source = self.0.source.as_ref().map(|(source, _)| source);
        source.or(self.0.parts.first().map(|part| &part.batch)).map_or(self.0.watch.as_ref(), Self::watch)
    }

    /// Distinguishes this delivery from other deliveries of the same records. It is 0 for a reader's batch.
    pub(crate) fn delivery_number(&self) -> u64 {
        self.0.delivery_number.load(Ordering::Relaxed)
    }

    pub(crate) fn set_delivery_number(&self, number: u64) {
        self.0.delivery_number.store(number, Ordering::Relaxed);
    }

    /// `Suspect` or `LastAttempt` if the server reports that these records may have crashed an earlier consumer.
    pub(crate) fn warning(&self) -> Option<Directive> {
        self.0.warning
    }

    /// Whether the records were running at several workers that were lost.
    pub(crate) fn is_crashing(&self) -> bool {
        self.0.is_crashing
    }

    /// Returns the number of records.
    pub fn len(&self) -> usize {
        self.0.ids.len()
    }

    /// Returns whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.0.ids.is_empty()
    }

    /// Returns one id per record, in order, without decoding the batch.
    pub fn ids(&self) -> &[RecordId] {
        &self.0.ids
    }

    /// Returns whether all or part of the batch was delivered before, for example because its acknowledgement was
    /// late or lost.
    ///
    /// This is best effort. Without a [`delivery_count`](Self::delivery_count), the consumer does not know about
    /// deliveries to other consumers, or from before it started.
    pub fn is_redelivered(&self) -> bool {
        self.0.redelivered
    }

    /// Returns the server's count of delivery attempts for these records, including this one. The first is 1.
    ///
    /// It is `None` for a reader's batch, and with an upstream server.
    pub fn delivery_count(&self) -> Option<u32> {
        self.0.delivery_count
    }

    /// Returns whether the records become dead letters if this delivery fails.
    ///
    /// It is false without a delivery limit, with an upstream server, and if the consumer has no lease.
    pub fn is_last_attempt(&self) -> bool {
        self.0.is_last_attempt
    }

    /// Returns the shard of the first record. Without batch limits, all records have the same one.
    pub fn shard_id(&self) -> u64 {
        self.0.shard_id
    }

    /// Returns the time of the first record's append in milliseconds since the Unix epoch, set by the server.
    pub fn publish_time_ms(&self) -> i64 {
        self.0.publish_time_ms
    }

    /// Returns the time of the first record's append, set by the server.
    pub fn publish_time(&self) -> SystemTime {
        system_time(self.0.publish_time_ms)
    }

    /// Returns the size in bytes of the batch as received, possibly compressed.
    pub fn encoded_bytes(&self) -> usize {
        self.0.encoded_bytes
    }

    /// Estimates the memory use before the batch is decoded.
    pub(crate) fn buffered_bytes(&self) -> usize {
        leases::cost(self.encoded_bytes(), self.len()) as usize
    }

    /// Returns the records as locations in one buffer, for bindings that take over a whole batch. The first call
    /// parses the batch.
    ///
    /// # Errors
    /// `Codec` if the content cannot be decompressed, is not a list of records, or exceeds the size limit. The batch
    /// can still be acknowledged through [`ids`](Self::ids).
    pub fn content(&self) -> Result<&BatchContent> {
        self.decode(true)
    }

    /// Like [`content`](Self::content), for a caller that holds the consumer's lock, which the watch may need.
    pub(crate) fn content_unwatched(&self) -> Option<&BatchContent> {
        self.decode(false).ok()
    }

    fn decode(&self, is_watched: bool) -> Result<&BatchContent> {
        // The watch runs outside the initialisation: it may need a lock, such as Python's, whose holder waits for the
        // content.
        let source = self.0.source.as_ref().map(|(source, positions)| (source.decode(is_watched), positions));
        let mut is_decoded_here = false;
        let content = self.0.content.get_or_init(|| {
            if let Some((source, positions)) = source {
                return Ok(source?.at(positions));
            }
            if !self.0.parts.is_empty() {
                return merged::content_of(&self.0.parts);
            }
            is_decoded_here = true;
            codec::decode_batch(&self.0.encoded, &self.0.ids, self.0.limit)
                .map_err(|error| error.with_resource(self.describe()))
        });
        if is_decoded_here
            && is_watched
            && let Err(error) = content
            && let Some(watch) = self.0.watch.as_ref().and_then(Weak::upgrade)
        {
            watch.unreadable(&self.0.ids, error);
        }
        content.as_ref().map_err(Error::clone)
    }

    /// Returns the records. The first call decodes and caches them.
    ///
    /// # Errors
    /// Those of [`content`](Self::content).
    pub fn decoded(&self) -> Result<&[ReceivedRecord]> {
        let content = self.content()?;
        Ok(self.0.decoded.get_or_init(|| self.to_records(content)))
    }

    /// Returns the content if it has been decoded successfully.
    pub(crate) fn content_if_decoded(&self) -> Option<&BatchContent> {
        self.0.content.get()?.as_ref().ok()
    }

    /// Returns whether one of these records has a key. Unless the batch is decoded, it assumes so.
    pub(crate) fn has_keys(&self, positions: Range<usize>) -> bool {
        let Some(content) = self.content_if_decoded() else { return !self.is_known_unreadable() };
        let records = content.records().get(positions).unwrap_or_default();
        records.iter().any(|record| !content.key_of(record).is_empty())
    }

    /// Returns one owned record.
    ///
    /// # Errors
    /// Those of [`content`](Self::content), and `Internal` for a position outside the batch.
    pub(crate) fn record(&self, position: usize) -> Result<ReceivedRecord> {
        let content = self.content()?;
        let (id, location) =
            self.0.ids.get(position).zip(content.records().get(position)).ok_or_else(|| {
                Error::new(ErrorKind::Internal, "read a record").with_resource(self.describe())
            })?;
        Ok(content.to_record(*id, location, self.publish_time_ms_at(position)))
    }

    /// Whether decoding has been attempted and has failed.
    pub(crate) fn is_known_unreadable(&self) -> bool {
        matches!(self.0.content.get(), Some(Err(_)))
    }

    /// Returns owned records. Their payloads still share one buffer.
    ///
    /// # Errors
    /// Those of [`decoded`](Self::decoded).
    pub fn records(&self) -> Result<Vec<ReceivedRecord>> {
        let content = self.content()?;
        Ok(match self.0.decoded.get() {
            Some(decoded) => decoded.clone(),
            None => self.to_records(content),
        })
    }

    fn describe(&self) -> String {
        match self.0.ids.first() {
            Some(id) => format!("batch {}-{}", id.shard_id, id.batch_id),
            None => "batch without ids".into(),
        }
    }
}

impl fmt::Debug for ReceivedBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit the contents, to keep user data out of logs.
        f.debug_struct("ReceivedBatch")
            .field("first_id", &self.0.ids.first())
            .field("records", &self.len())
            .field("encoded_bytes", &self.encoded_bytes())
            .finish_non_exhaustive()
    }
}

/// Converts milliseconds since the Unix epoch. A time that the platform cannot represent becomes the epoch.
fn system_time(ms: i64) -> SystemTime {
    let distance = Duration::from_millis(ms.unsigned_abs());
    let time = if ms < 0 { UNIX_EPOCH.checked_sub(distance) } else { UNIX_EPOCH.checked_add(distance) };
    time.unwrap_or(UNIX_EPOCH)
}
