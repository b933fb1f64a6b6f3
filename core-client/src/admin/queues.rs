//! Creates and deletes job queues. The server chooses their parts and defaults.

use super::subscriptions::StartFrom;
use crate::{
    client::Client, cluster::Target, error::Result, retry::Operation, value::described, warning::warn,
};
use hstreamdb_proto::management::{CreateQueueRequest, DeleteQueueRequest};

/// Options for [`Client::create_queue`]. By default, jobs run in no order, and are retried for more than an hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct QueueOptions {
    pub(crate) order_by_key: Option<bool>,
    pub(crate) max_deliveries: Option<u32>,
    pub(crate) backoff_base_ms: Option<u32>,
    pub(crate) backoff_max_ms: Option<u32>,
    pub(crate) ack_timeout_secs: Option<u32>,
    pub(crate) backlog_duration_secs: Option<u32>,
    pub(crate) shard_count: Option<u32>,
    pub(crate) replication_factor: Option<u32>,
    pub(crate) offset: Option<StartFrom>,
    pub(crate) idempotency_window_secs: Option<u32>,
    pub(crate) backoff_on_lost_worker: Option<bool>,
}

impl QueueOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether a job waits until all earlier jobs of its key are acknowledged or dead-lettered. Jobs without a key
    /// share one. Default: false.
    pub fn order_by_key(self, is_ordered: bool) -> Self {
        QueueOptions { order_by_key: Some(is_ordered), ..self }
    }

    /// Sets the number of attempts after which a job becomes a dead letter. Default: 25; 0 is unlimited.
    pub fn max_deliveries(self, attempts: u32) -> Self {
        QueueOptions { max_deliveries: Some(attempts), ..self }
    }

    /// Sets the milliseconds before the first retry. They double with each further failure. Default: 1 s.
    pub fn backoff_base_ms(self, ms: u32) -> Self {
        QueueOptions { backoff_base_ms: Some(ms), ..self }
    }

    /// Sets the maximum milliseconds before a retry. Default: 5 minutes; maximum: 24 hours.
    pub fn backoff_max_ms(self, ms: u32) -> Self {
        QueueOptions { backoff_max_ms: Some(ms), ..self }
    }

    /// Sets whether a job that was running at two lost workers waits for the back-off. Default: true.
    pub fn backoff_on_lost_worker(self, backs_off: bool) -> Self {
        QueueOptions { backoff_on_lost_worker: Some(backs_off), ..self }
    }

    /// Sets the seconds that a consumer has for a job unless it extends them, as this client does. Default: 60.
    pub fn ack_timeout_secs(self, seconds: u32) -> Self {
        QueueOptions { ack_timeout_secs: Some(seconds), ..self }
    }

    /// Sets the seconds for which finished jobs are kept, and the longest delay of a job. Default: 31 days; 0 is
    /// unlimited.
    pub fn backlog_duration_secs(self, seconds: u32) -> Self {
        QueueOptions { backlog_duration_secs: Some(seconds), ..self }
    }

    /// Sets the seconds for which the queue remembers an idempotency key. Default: 120; maximum: 7 days, and the
    /// retention.
    pub fn idempotency_window_secs(self, seconds: u32) -> Self {
        QueueOptions { idempotency_window_secs: Some(seconds), ..self }
    }

    /// Sets the number of shards, which does not limit the number of workers. Default: 1.
    pub fn shard_count(self, shards: u32) -> Self {
        QueueOptions { shard_count: Some(shards), ..self }
    }

    /// Sets the number of replicas of both streams. Default: the server's setting.
    pub fn replication_factor(self, replicas: u32) -> Self {
        QueueOptions { replication_factor: Some(replicas), ..self }
    }

    /// Sets whether the records that the stream already has become jobs. It is required if there are any.
    pub fn offset(self, offset: StartFrom) -> Self {
        QueueOptions { offset: Some(offset), ..self }
    }
}

described! {
    /// The current settings of a job queue.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct QueueInfo {
        /// Name of the queue, of its stream and of its subscription.
        pub name: String,
        /// The stream of the jobs that have failed permanently, unless it was removed from the subscription.
        pub dead_letter_stream: Option<String>,
        /// Whether a job waits until all earlier jobs of its key are acknowledged or dead-lettered.
        pub order_by_key: bool,
        /// Number of attempts after which a job becomes a dead letter, or 0 if there is no limit.
        pub max_deliveries: u32,
        /// Milliseconds before the first retry.
        pub backoff_base_ms: u32,
        /// Maximum milliseconds before a retry.
        pub backoff_max_ms: u32,
        /// Seconds that a consumer has for a job, unless it extends them.
        pub ack_timeout_secs: u32,
        /// Seconds for which finished jobs are kept, and the longest delay of a job. 0 is unlimited.
        pub backlog_duration_secs: u32,
        /// Number of shards.
        pub shard_count: u32,
        /// Seconds for which the queue remembers an idempotency key.
        pub idempotency_window_secs: u32,
        /// Whether a job that was running at two lost workers waits for the back-off.
        pub backoff_on_lost_worker: bool,
    }
}

impl Client {
    /// Creates a job queue unless it exists: a stream and a subscription of this name, and a dead-letter stream.
    ///
    /// The queue keeps each job until it is done, and its consumers need no options to retry failures. An existing
    /// queue keeps its settings; given options that differ are logged as a warning.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// client.create_queue("emails", hstreamdb::QueueOptions::new()).await?;
    /// client.append("emails", hstreamdb::Record::raw("welcome")).await?;
    /// let worker = client.consumer("emails").await?;
    /// worker.run_records(async |job, _| str::from_utf8(&job.payload).map(|text| println!("{text}"))).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// - `FailedPrecondition` if a subscription of this name is not a queue, if the given order or number of shards
    ///   differs, or if the stream already has records and no [`offset`](QueueOptions::offset) is given.
    /// - `InvalidArgument`.
    /// - `Unimplemented` on an upstream server.
    pub async fn create_queue(&self, name: &str, options: QueueOptions) -> Result<QueueInfo> {
        let operation = Operation::repeatable("create queue");
        let request = CreateQueueRequest {
            name: name.to_owned(),
            order_by_key: options.order_by_key,
            max_deliveries: options.max_deliveries,
            backoff_base_ms: options.backoff_base_ms,
            backoff_max_ms: options.backoff_max_ms,
            ack_timeout_secs: options.ack_timeout_secs,
            backlog_duration_secs: options.backlog_duration_secs,
            shard_count: options.shard_count,
            replication_factor: options.replication_factor,
            offset: options.offset.map(|offset| offset.to_wire() as i32),
            idempotency_window_secs: options.idempotency_window_secs,
            backoff_on_lost_worker: options.backoff_on_lost_worker,
            default_backoff_on_lost_worker: true,
        };
        let queue = self.manage(operation, Some(name), Target::Any, request).await?;
        queue.warnings.iter().for_each(|text| warn(text));
        Ok(QueueInfo {
            name: name.to_owned(),
            dead_letter_stream: queue.dead_letter_stream,
            order_by_key: queue.order_by_key,
            max_deliveries: queue.max_deliveries,
            backoff_base_ms: queue.backoff_base_ms,
            backoff_max_ms: queue.backoff_max_ms,
            ack_timeout_secs: queue.ack_timeout_secs,
            backlog_duration_secs: queue.backlog_duration_secs,
            shard_count: queue.shard_count,
            idempotency_window_secs: queue.idempotency_window_secs,
            backoff_on_lost_worker: queue.backoff_on_lost_worker.unwrap_or(false),
        })
    }

    /// Deletes a job queue with its stream and its dead letters.
    ///
    /// # Errors
    /// - `NotFound`, `Unimplemented` if the server lacks the call.
    /// - `FailedPrecondition` if the subscription is not a queue. Without `force`, also if the queue has unfinished
    ///   jobs, dead letters, workers or other subscriptions.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. Another call completes the deletion.
    pub async fn delete_queue(&self, name: &str, force: bool) -> Result<()> {
        let request = DeleteQueueRequest { name: name.to_owned(), force };
        self.manage(Operation::once("delete queue"), Some(name), Target::Any, request).await
    }
}
