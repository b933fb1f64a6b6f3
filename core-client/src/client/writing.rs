//! The methods of [`Client`] that append records and create producers.

use super::Client;
use crate::{
    cluster::BoundCall,
    error::Result,
    producer::{self, AppendOptions, AppendOutcome, ProducerBuilder},
    record::{Record, RecordBatch, RecordId},
    routing::ShardMap,
};

impl Client {
    /// Returns a builder for a producer that appends to `stream`.
    pub fn producer(&self, stream: &str) -> ProducerBuilder {
        ProducerBuilder::new(self.cluster.clone(), stream)
    }

    /// Appends one record and waits until it is stored.
    ///
    /// For many records, prefer [`Producer::append`](crate::Producer::append), which is configurable and does not wait
    /// for one record before it accepts the next.
    ///
    /// While no server is available, the call retries for two minutes. Use `tokio::time::timeout` for a shorter wait.
    ///
    /// The client uses an internal producer that sends immediately, so the guarantees of a producer apply, and
    /// concurrent appends share batches, in the order in which their futures are first polled. It caches the 64 most
    /// recently used producers, one per stream and set of options. Dropping the future does not cancel a record that
    /// has been accepted.
    ///
    /// # Errors
    /// Those of [`Producer::append`](crate::Producer::append) and of its receipt; `NotFound` when the stream does not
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
    /// use hstreamdb::Record;
    ///
    /// let id = client.append("orders", Record::raw("one more").with_key("customer-7")).await?;
    /// println!("stored as {id}");
    /// # Ok(())
    /// # }
    /// ```
    pub async fn append(&self, stream: &str, mut record: Record) -> Result<RecordId> {
        let span = self.cluster.settings().tracing.send(stream, &mut record);
        let result = self.appending(stream, record).await;
        if let Some(span) = span {
            span.end(result.as_ref());
        }
        result
    }

    fn appending<'a>(&'a self, stream: &'a str, record: Record) -> BoundCall<'a, Result<RecordId>> {
        self.cluster.on_client_runtime(self.direct.append(&self.cluster, stream, record))
    }

    /// Appends records in order and waits until each one is stored or has failed. Otherwise like
    /// [`append`](Self::append).
    ///
    /// Prefer [`Producer::append_many`](crate::Producer::append_many). Use this call for an occasional batch.
    ///
    /// The records for one shard are stored atomically as one batch, unless they exceed the batch size limit (1 MiB)
    /// or share a batch with concurrent appends.
    ///
    /// # Errors
    /// Fails only if no record was appended. The outcome has the result of each record.
    pub async fn append_batch(&self, stream: &str, mut batch: RecordBatch) -> Result<AppendOutcome> {
        let span = self.cluster.settings().tracing.send_batch(stream, &mut batch);
        let result = self.append_packed(stream, batch, AppendOptions::new()).await;
        if let Some(span) = span {
            span.end_batch(result.as_ref().map_or_else(Some, AppendOutcome::first_error));
        }
        result
    }

    /// Takes the call's place in the order of appends at once. Later calls wait until the future has run or is dropped.
    pub(crate) fn append_packed(
        &self,
        stream: &str,
        batch: RecordBatch,
        options: AppendOptions,
    ) -> impl Future<Output = Result<AppendOutcome>> + Send + use<> {
        let turn = self.direct.enqueue(stream, options);
        let Client { cluster, direct } = self.clone();
        async move { cluster.on_client_runtime(direct.append_batch(&cluster, turn, batch, options)).await }
    }

    /// Returns the stream's current mapping from keys to shards.
    ///
    /// # Errors
    /// `NotFound` when the stream does not exist, `Unavailable`, `Closed`.
    pub async fn shard_map(&self, stream: &str) -> Result<ShardMap> {
        producer::shard_map(&self.cluster, stream).await
    }
}
