//! Changes the retention and the replicas of existing streams.

use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    retry::Operation,
    value::{Count, described},
};
use hstreamdb_proto::management as wire;
use std::time::Duration;

/// Timeout of a change of replica counts. The server measures the store's space, and may wait for an election in it.
const REPLICAS_TIMEOUT: Duration = Duration::from_secs(30);

/// New limits for [`Client::alter_stream`]. A limit that is not set stays unchanged.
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
/// use hstreamdb::admin::AlterStreamOptions;
///
/// let options = AlterStreamOptions::new().backlog_duration_secs(3600).retention_bytes(10 << 30);
/// let retention = client.alter_stream("orders", options).await?;
/// assert!(!retention.new_records_only);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct AlterStreamOptions {
    pub(crate) backlog_duration_secs: Option<u32>,
    pub(crate) retention_bytes: Option<u64>,
    pub(crate) idempotency_window_secs: Option<u32>,
}

impl AlterStreamOptions {
    /// Returns options that change nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the retention time in seconds. 0 keeps records indefinitely.
    pub fn backlog_duration_secs(mut self, seconds: u32) -> Self {
        self.backlog_duration_secs = Some(seconds);
        self
    }

    /// Sets the size of the whole stream above which its oldest records are deleted. 0 is unlimited.
    pub fn retention_bytes(mut self, bytes: u64) -> Self {
        self.retention_bytes = Some(bytes);
        self
    }

    /// Sets the time for which the stream remembers an idempotency key, in seconds: at most the retention time and 7
    /// days.
    pub fn idempotency_window_secs(mut self, seconds: u32) -> Self {
        self.idempotency_window_secs = Some(seconds);
        self
    }
}

described! {
    /// The limits of a stream after a change.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StreamRetention {
        /// Retention time in seconds. 0 keeps records indefinitely.
        pub backlog_duration_secs: u32,
        /// Size limit in bytes. 0 is unlimited.
        pub retention_bytes: u64 as Count,
        /// Whether stored records keep an earlier, shorter retention time.
        pub new_records_only: bool,
        /// An explanation for the user, if the change applies only to new records.
        pub notice: Option<String>,
        /// Time for which the stream remembers an idempotency key, in seconds, if the server supports such keys.
        pub idempotency_window_secs: Option<u32>,
    }
}

described! {
    /// The replica count of a stream.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct StreamReplicas {
        /// Name of the stream.
        pub name: String,
        /// Number of replicas of each record.
        pub replication_factor: u32,
    }
}

fn changed_streams(changed: wire::ChangedReplicas) -> Vec<StreamReplicas> {
    let stream = |wire::StreamReplicas { stream_name: name, replication_factor }| StreamReplicas {
        name,
        replication_factor,
    };
    changed.streams.into_iter().map(stream).collect()
}

impl Client {
    /// Changes the retention of a stream. A shorter time or a lower size limit deletes stored records immediately.
    ///
    /// # Errors
    /// - `NotFound` if the stream does not exist.
    /// - `InvalidArgument` for a malformed name, or if no limit is set or one is too large.
    /// - `Unimplemented` on an upstream server.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. The call can be repeated.
    pub async fn alter_stream(&self, name: &str, options: AlterStreamOptions) -> Result<StreamRetention> {
        let AlterStreamOptions { backlog_duration_secs, retention_bytes, idempotency_window_secs } = options;
        let operation = Operation::once("alter stream");
        let request = wire::AlterStreamRequest {
            stream_name: name.to_owned(),
            backlog_duration_secs,
            retention_bytes,
            idempotency_window_secs,
        };
        let wire::StreamRetention {
            backlog_duration_secs,
            retention_bytes,
            new_records_only,
            notice,
            idempotency_window_secs,
        } = self.manage(operation, Some(name), Target::Any, request).await?;
        Ok(StreamRetention {
            backlog_duration_secs,
            retention_bytes,
            new_records_only,
            notice,
            idempotency_window_secs,
        })
    }

    /// Adds replicas to one stream or to all, up to `replication_factor` or the server's default for new streams.
    ///
    /// Returns the streams that got more replicas. They include streams that the store keeps together with the named
    /// one. The store copies the records in the background.
    ///
    /// # Errors
    /// - `NotFound` if the stream does not exist.
    /// - `InvalidArgument` if the store cannot keep that many replicas.
    /// - `FailedPrecondition` if the replicas do not fit into the store. Nothing was changed.
    /// - `PermissionDenied` unless the token may manage all streams.
    /// - `Unimplemented` if the server lacks the call.
    /// - `OutcomeUnknown` as for [`alter_stream`](Client::alter_stream).
    pub async fn raise_replicas(
        &self,
        stream: Option<&str>,
        replication_factor: Option<u32>,
    ) -> Result<Vec<StreamReplicas>> {
        let operation = Operation::once("raise replicas").with_min_timeout(REPLICAS_TIMEOUT);
        let request =
            wire::RaiseReplicasRequest { stream_name: stream.map(str::to_owned), replication_factor };
        self.manage(operation, stream, Target::Any, request).await.map(changed_streams)
    }

    /// Removes replicas of one stream or of all, down to `replication_factor`. No stream gets fewer replicas than it
    /// was created with, which is also the default. This works while the store is over its storage limit.
    ///
    /// Returns the streams that lost replicas. They include streams that the store keeps together with the named one.
    ///
    /// # Errors
    /// - `NotFound` if the stream does not exist.
    /// - `InvalidArgument` if the store cannot keep that many replicas, or the named stream was created with more.
    /// - `PermissionDenied` unless the token may manage all streams.
    /// - `Unimplemented` if the server lacks the call.
    /// - `OutcomeUnknown` as for [`alter_stream`](Client::alter_stream).
    pub async fn lower_replicas(
        &self,
        stream: Option<&str>,
        replication_factor: Option<u32>,
    ) -> Result<Vec<StreamReplicas>> {
        let operation = Operation::once("lower replicas").with_min_timeout(REPLICAS_TIMEOUT);
        let request =
            wire::LowerReplicasRequest { stream_name: stream.map(str::to_owned), replication_factor };
        self.manage(operation, stream, Target::Any, request).await.map(changed_streams)
    }

    /// Internal, for the command line: describes the unreachable and under-replicated streams.
    #[doc(hidden)]
    pub async fn replica_notices(&self) -> Result<Vec<String>> {
        let checked =
            self.manage(Operation::read("check streams"), None, Target::Any, wire::CheckStreamsRequest {});
        Ok(checked.await?.notices.into_iter().map(|notice| notice.text).collect())
    }
}
