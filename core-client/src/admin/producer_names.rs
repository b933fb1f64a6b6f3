//! Lists and deletes the names of a stream's named producers.

use crate::{client::Client, cluster::Target, error::Result, retry::Operation, value::described};
use hstreamdb_proto::management as wire;
use std::time::Duration;

/// Timeout of a call. The server reads from or writes to every shard.
const TIMEOUT: Duration = Duration::from_secs(30);

described! {
    /// The name of a named producer in one stream.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct ProducerName {
        /// The name.
        pub name: String,
        /// The highest sequence number that any shard has stored for the name, if there is one.
        pub last_sequence: Option<u64>,
        /// Time of the last open or append, in milliseconds since the Unix epoch.
        pub last_used_ms: i64,
        /// Whether the store has lost the sequence numbers. The name cannot be opened until it is deleted.
        pub is_expired: bool,
    }
}

impl Client {
    /// Lists the names of a stream's [named producers](crate::ProducerBuilder::name), in order.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed name, `Unimplemented` if the server lacks the call.
    pub async fn list_producer_names(&self, stream: &str) -> Result<Vec<ProducerName>> {
        let operation = Operation::read("list producer names").with_min_timeout(TIMEOUT);
        let request = wire::ListProducerNamesRequest { stream_name: stream.to_owned() };
        let listed = self.manage(operation, Some(stream), Target::Any, request).await?;
        let name = |wire::ProducerName { name, last_sequence, last_used_ms, is_expired }| ProducerName {
            name,
            last_sequence,
            last_used_ms,
            is_expired,
        };
        Ok(listed.names.into_iter().map(name).collect())
    }

    /// Deletes a producer name with its sequence numbers, and fences a running instance. Its records stay.
    ///
    /// The next producer with the name skips no record. An expired name becomes usable again.
    ///
    /// # Errors
    /// - `NotFound` if the stream or the name does not exist.
    /// - `InvalidArgument` for a malformed name.
    /// - `PermissionDenied` unless the token may manage the stream.
    /// - `Unimplemented` if the server lacks the call.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. Repeat the call to complete it.
    pub async fn delete_producer_name(&self, stream: &str, name: &str) -> Result<()> {
        let operation = Operation::once("delete producer name").with_min_timeout(TIMEOUT);
        let request = wire::DeleteProducerNameRequest {
            stream_name: stream.to_owned(),
            producer_name: name.to_owned(),
        };
        self.manage(operation, Some(stream), Target::Any, request).await
    }
}
