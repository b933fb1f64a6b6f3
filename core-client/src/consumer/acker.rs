//! [`Acker`]: a lightweight handle for acknowledging records from any task.

use super::shared::{ConsumerShared, closed_for};
use crate::error::Result;
use crate::record::{ReceivedBatch, RecordId};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A handle that acknowledges, nacks and rejects the records of one consumer.
///
/// Cloning copies two reference counts, so each task that handles a batch can have its own. An `Acker` does
/// not keep the consumer alive: once the consumer is gone, acknowledging fails with `Closed`.
///
/// To acknowledge a record later, keep an `Acker` and the record's [`id`](crate::ReceivedRecord::id).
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
/// # client.append("orders", hstreamdb::Record::raw("order 1")).await?;
/// use std::time::Duration;
///
/// let consumer = client.consumer("billing").start().await?;
/// if let Some(batch) = consumer.next_batch().await? {
///     let acker = consumer.acker();
///     let task = tokio::spawn(async move {
///         println!("handling {} records", batch.len());
///         acker.ack_batch(&batch)
///     });
///     task.await.expect("the task panicked")?;
/// }
/// consumer.stop(Duration::from_secs(30)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Acker {
    shared: Weak<ConsumerShared>,
    subscription: Arc<str>,
}

impl fmt::Debug for Acker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acker").field("subscription", &self.subscription).finish_non_exhaustive()
    }
}

impl Acker {
    pub(super) fn new(shared: &Arc<ConsumerShared>) -> Self {
        Acker { shared: Arc::downgrade(shared), subscription: Arc::clone(&shared.subscription) }
    }

    /// Acknowledges records, like [`Consumer::ack`](super::Consumer::ack).
    ///
    /// # Errors
    /// As for [`Consumer::ack`](super::Consumer::ack).
    pub fn ack(&self, ids: &[RecordId]) -> Result<()> {
        self.call("ack", ids, |shared| shared.ack(ids))
    }

    /// Asks for a redelivery, like [`Consumer::nack`](super::Consumer::nack).
    ///
    /// # Errors
    /// As for [`Consumer::nack`](super::Consumer::nack).
    pub fn nack(&self, ids: &[RecordId], delay: Option<Duration>) -> Result<()> {
        self.call("nack", ids, |shared| shared.nack(ids, delay, ""))
    }

    /// Moves records to the dead-letter stream, like [`Consumer::reject`](super::Consumer::reject).
    ///
    /// # Errors
    /// As for [`Consumer::reject`](super::Consumer::reject).
    pub fn reject(&self, ids: &[RecordId], reason: &str) -> Result<()> {
        self.call("reject", ids, |shared| shared.reject(ids, reason))
    }

    pub(super) fn subscription(&self) -> &str {
        &self.subscription
    }

    fn call(
        &self,
        operation: &'static str,
        ids: &[RecordId],
        call: impl FnOnce(&ConsumerShared) -> Result<()>,
    ) -> Result<()> {
        match self.shared.upgrade() {
            Some(shared) => call(&shared),
            None if ids.is_empty() => Ok(()),
            None => Err(closed_for(operation, &self.subscription)),
        }
    }

    /// Acknowledges all records of a batch.
    ///
    /// # Errors
    /// As for [`Consumer::ack`](super::Consumer::ack).
    pub fn ack_batch(&self, batch: &ReceivedBatch) -> Result<()> {
        self.ack(batch.ids())
    }
}
