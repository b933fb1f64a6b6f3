//! Management of streams and their shards.

use super::timestamp_ms;
use crate::{
    client::Client,
    cluster::unary,
    error::{Error, ErrorKind, Result},
    options::{OptionScope, OptionValue, Setting},
    reader::opening::first_batch,
    record::{Offset, RecordId},
    retry::Operation,
    value::described,
};
use hstreamdb_proto::{api, management::ChosenStreamSettings, partition::key_hash};

/// Options for [`Client::create_stream`]. By default, a stream has one shard and the server's replication factor, keeps
/// its records, and may already exist.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// use hstreamdb::StreamOptions;
///
/// let options = StreamOptions::new().shard_count(4).backlog_duration_secs(7 * 86_400);
/// let stream = client.create_stream("orders", options).await?;
/// assert_eq!(stream.shard_count, 4);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct StreamOptions {
    pub(super) chosen: ChosenStreamSettings,
    pub(super) if_not_exists: Option<bool>,
}

impl StreamOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the number of replicas of each record, at least 1.
    ///
    /// By default the server decides; upstream servers keep one. A server may keep more replicas than requested, or
    /// fewer if it cannot place that many. [`StreamInfo::replication_factor`] has the actual number.
    pub fn replication_factor(mut self, replicas: u32) -> Self {
        self.chosen.replication_factor = Some(replicas);
        self
    }

    /// Sets the retention time in seconds. Default: 0, which keeps records indefinitely; maximum: 2^31 - 1.
    pub fn backlog_duration_secs(mut self, seconds: u32) -> Self {
        self.chosen.backlog_duration_secs = Some(seconds);
        self
    }

    /// Sets the number of shards, which cannot be changed later. Default and minimum: 1.
    pub fn shard_count(mut self, shards: u32) -> Self {
        self.chosen.shard_count = Some(shards);
        self
    }

    /// Sets the size of the whole stream above which its oldest records are deleted. Default: 0, which is unlimited.
    /// Requires server support.
    pub fn retention_bytes(mut self, bytes: u64) -> Self {
        self.chosen.retention_bytes = Some(bytes);
        self
    }

    /// Sets the time for which the stream remembers an idempotency key, in seconds. Default: 120; at most the retention
    /// time and 7 days. Requires server support.
    pub fn idempotency_window_secs(mut self, seconds: u32) -> Self {
        self.chosen.idempotency_window_secs = Some(seconds);
        self
    }

    /// Sets whether the call succeeds if the stream exists, and leaves it unchanged. Default: true.
    ///
    /// The options that were set are compared with the stream. Another [`shard_count`](Self::shard_count) is an error.
    /// Other differences are logged as a `tracing` warning, or to stderr if the program has no subscriber.
    pub fn if_not_exists(mut self, may_exist: bool) -> Self {
        self.if_not_exists = Some(may_exist);
        self
    }

    /// Sets an option by name, in snake case or camel case.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown (the message lists the valid names) or the value is invalid.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let setting = Setting::new(OptionScope::Stream, name, value)?;
        match setting.name() {
            "replication_factor" => self.chosen.replication_factor = Some(setting.integer()?),
            "backlog_duration_secs" => self.chosen.backlog_duration_secs = Some(setting.integer()?),
            "shard_count" => self.chosen.shard_count = Some(setting.integer()?),
            "retention_bytes" => self.chosen.retention_bytes = Some(setting.integer()?),
            "idempotency_window_secs" => self.chosen.idempotency_window_secs = Some(setting.integer()?),
            "if_not_exists" => self.if_not_exists = Some(setting.bool()?),
            _ => return Err(setting.refuse("this option is not implemented; this is a bug in the client")),
        }
        Ok(self)
    }
}

/// Options for [`Client::delete_stream`]. By default, the call fails if the stream has subscriptions or does not
/// exist.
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
/// use hstreamdb::DeleteStreamOptions;
///
/// client.delete_stream("orders", DeleteStreamOptions::new().force(true).ignore_missing(true)).await?;
/// assert!(!client.stream_exists("orders").await?);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct DeleteStreamOptions {
    /// Delete the stream even if it has subscriptions. They deliver their remaining records and then end.
    pub force: bool,
    /// Succeed if the stream does not exist.
    pub ignore_missing: bool,
}

impl DeleteStreamOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether to delete the stream even if it has subscriptions.
    pub fn force(mut self, force: bool) -> Self {
        self.force = force;
        self
    }

    /// Sets whether the call succeeds if the stream does not exist.
    pub fn ignore_missing(mut self, ignore: bool) -> Self {
        self.ignore_missing = ignore;
        self
    }
}

described! {
    /// The settings of a stream.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct StreamInfo {
        /// Name, unique in the cluster.
        pub name: String,
        /// Number of replicas of each record.
        pub replication_factor: u32,
        /// Retention time in seconds. 0 keeps records indefinitely.
        pub backlog_duration_secs: u32,
        /// Number of shards.
        pub shard_count: u32,
        /// Creation time in milliseconds since the Unix epoch, if the server reports it.
        pub created_ms: Option<i64>,
    }
}

impl From<api::Stream> for StreamInfo {
    fn from(stream: api::Stream) -> Self {
        StreamInfo {
            name: stream.stream_name,
            replication_factor: stream.replication_factor,
            backlog_duration_secs: stream.backlog_duration,
            shard_count: stream.shard_count,
            created_ms: timestamp_ms(stream.creation_time),
        }
    }
}

described! {
    /// A shard: one ordered log of a stream, for the keys whose hash lies in its range.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct ShardInfo {
        /// Shard id, unique in the cluster.
        pub id: u64,
        /// Start of the shard's key hash range, inclusive.
        pub start: u128,
        /// End of the shard's key hash range, inclusive.
        pub end: u128,
        /// Increases when shards are split or merged.
        pub epoch: u64,
        /// Whether the shard accepts appends.
        pub active: bool,
    }
}

impl ShardInfo {
    fn from_wire(shard: &api::Shard) -> Result<Self> {
        let bound = |text: &str| {
            text.parse::<u128>().map_err(|_| {
                let shown: String = text.chars().take(60).collect();
                Error::new(ErrorKind::Codec, "list shards")
                    .with_resource(shard.stream_name.clone())
                    .with_message(format!("{shown:?} is not a valid key range bound"))
            })
        };
        Ok(ShardInfo {
            id: shard.shard_id,
            start: bound(&shard.start_hash_range_key)?,
            end: bound(&shard.end_hash_range_key)?,
            epoch: shard.epoch,
            active: shard.is_active,
        })
    }
}

impl Client {
    /// Deletes a stream and its records.
    ///
    /// # Errors
    /// `NotFound` unless `ignore_missing` is set, `FailedPrecondition` if the stream has subscriptions or is a
    /// dead-letter stream and `force` is not set, `OutcomeUnknown` as for [`create_stream`](Client::create_stream).
    pub async fn delete_stream(&self, name: &str, options: DeleteStreamOptions) -> Result<()> {
        let request = api::DeleteStreamRequest {
            stream_name: name.to_owned(),
            ignore_non_exist: options.ignore_missing,
            force: options.force,
        };
        // With `ignore_missing`, deleting is idempotent.
        let operation = if options.ignore_missing {
            Operation::repeatable("delete stream")
        } else {
            Operation::once("delete stream")
        };
        unary!(self.cluster, delete_stream(request), operation, Some(name)).await
    }

    /// Returns the settings of a stream.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn get_stream(&self, name: &str) -> Result<StreamInfo> {
        self.stream_message(name).await.map(StreamInfo::from)
    }

    pub(super) async fn stream_message(&self, name: &str) -> Result<api::Stream> {
        let request = api::GetStreamRequest { name: name.to_owned() };
        let response =
            unary!(self.cluster, get_stream(request), Operation::read("get stream"), Some(name)).await?;
        response.stream.ok_or_else(|| {
            Error::new(ErrorKind::Internal, "get stream")
                .with_resource(name)
                .with_message("the response contains no stream")
        })
    }

    /// Returns whether a stream exists.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn stream_exists(&self, name: &str) -> Result<bool> {
        match self.get_stream(name).await {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Lists all streams.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_streams(&self) -> Result<Vec<StreamInfo>> {
        let response = unary!(
            self.cluster,
            list_streams(api::ListStreamsRequest {}),
            Operation::read("list streams"),
            None
        )
        .await?;
        Ok(response.streams.into_iter().map(StreamInfo::from).collect())
    }

    /// Lists the streams whose name begins with `prefix`.
    ///
    /// # Errors
    /// As [`list_streams`](Client::list_streams).
    pub async fn list_streams_with_prefix(&self, prefix: &str) -> Result<Vec<StreamInfo>> {
        let request = api::ListStreamsWithPrefixRequest { prefix: prefix.to_owned() };
        let response = unary!(
            self.cluster,
            list_streams_with_prefix(request),
            Operation::read("list streams"),
            Some(prefix)
        )
        .await?;
        Ok(response.streams.into_iter().map(StreamInfo::from).collect())
    }

    /// Lists the shards of a stream in ascending order of key range.
    ///
    /// # Errors
    /// `NotFound`, `Codec` if the server sends a malformed key range, `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_shards(&self, stream: &str) -> Result<Vec<ShardInfo>> {
        // Servers respond with UNAVAILABLE if the stream does not exist, and retrying that would take seconds.
        self.get_stream(stream).await.map_err(|error| error.with_operation("list shards"))?;
        let request = api::ListShardsRequest { stream_name: stream.to_owned() };
        let response =
            unary!(self.cluster, list_shards(request), Operation::read("list shards"), Some(stream)).await?;
        let mut shards = response.shards.iter().map(ShardInfo::from_wire).collect::<Result<Vec<_>>>()?;
        shards.sort_by_key(|shard| shard.start);
        Ok(shards)
    }

    /// Returns the shard that stores the records with the given key.
    ///
    /// # Errors
    /// `Routing` if no shard covers the key, and the errors of [`list_shards`](Client::list_shards).
    pub async fn shard_for_key(&self, stream: &str, key: &str) -> Result<ShardInfo> {
        let hash = key_hash(key);
        let shards = self.list_shards(stream).await?;
        shards.into_iter().find(|shard| (shard.start..=shard.end).contains(&hash)).ok_or_else(|| {
            Error::new(ErrorKind::Routing, "find shard for key")
                .with_resource(stream)
                .with_message("no shard covers the key")
                .with_retryable(false)
        })
    }

    /// Returns the id of the newest record in a shard. Its batch id is 0 if nothing has been appended yet.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn tail_record_id(&self, stream: &str, shard_id: u64) -> Result<RecordId> {
        let request = api::GetTailRecordIdRequest { stream_name: stream.to_owned(), shard_id };
        let resource = format!("{stream:?} shard {shard_id}");
        let response = unary!(
            self.cluster,
            get_tail_record_id(request),
            Operation::read("get tail of"),
            Some(&resource)
        )
        .await?;
        let tail = response.tail_record_id.map(RecordId::from).unwrap_or_default();
        if tail.batch_id == 0 || tail.batch_index > 0 {
            return Ok(tail);
        }
        // Servers report only the batch, with index 0. Read the batch to find its last record.
        let records = first_batch(self, stream, shard_id, Offset::Record(tail), tail).await?;
        Ok(records.last().copied().unwrap_or(tail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::option_table;

    #[test]
    fn every_stream_option_of_the_table_can_be_set_and_defaults_agree() {
        let mut from_table = StreamOptions::new()
            .backlog_duration_secs(9)
            .shard_count(9)
            .retention_bytes(9)
            .if_not_exists(false);
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Stream) {
            if !row.default.is_empty() {
                from_table = from_table.set(row.name, row.default).unwrap();
            }
        }
        assert_eq!(from_table.request("s"), StreamOptions::default().request("s"));
        assert_eq!(from_table.if_not_exists, Some(true));
        let chosen = StreamOptions::new().set("replication_factor", 1).unwrap();
        assert_eq!(chosen, StreamOptions::new().replication_factor(1));
    }

    #[test]
    fn malformed_hash_range_is_a_codec_error() {
        let shard = api::Shard { start_hash_range_key: "-1".into(), ..Default::default() };
        assert_eq!(ShardInfo::from_wire(&shard).unwrap_err().kind(), ErrorKind::Codec);
    }
}
