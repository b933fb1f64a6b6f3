//! Runs application handlers on a consumer's batches or records, and deals with their failures.

mod attempt;
mod caught_up;
mod context;
pub mod contract;
mod deferred;
mod dispatch;
mod failure;
mod options;
mod run;
mod scope;
pub(super) mod warnings;

pub use context::HandlerContext;
pub use failure::{Failure, FailureAction, FailureReason};
pub use options::{OnFailure, RunOptions};
pub(super) use scope::{is_called_by_handler_of, spawn_for_handler};

use super::Consumer;
use super::shared::ConsumerShared;
use crate::client::Client;
use crate::cluster::with_timers;
use crate::error::{ErrorKind, Result};
use crate::record::{ReceivedBatch, ReceivedRecord};
use attempt::Work;
use std::error::Error as StdError;
use std::sync::Arc;

/// The result of a handler in which `?` accepts any error.
///
/// A handler may return any `Result<(), E>`, so Rust cannot infer the error type of a closure from `?` alone. Name it
/// in the closure's signature:
///
/// ```no_run
/// # async fn example(consumer: hstreamdb::Consumer) -> hstreamdb::Result<()> {
/// use hstreamdb::HandlerResult;
///
/// consumer
///     .run_records(async |record, context| -> HandlerResult {
///         let quantity: i64 = str::from_utf8(&record.payload)?.parse()?;
///         if quantity <= 0 {
///             context.reject("the quantity must be positive")?;
///         }
///         Ok(())
///     })
///     .await
/// # }
/// ```
///
/// A closure that returns an `async move` block, because it clones what it has captured, ends in
/// `HandlerResult::Ok(())`.
pub type HandlerResult = Result<(), Box<dyn StdError + Send + Sync>>;

/// Makes a handler that passes a clone of `state`, such as a connection pool, to each call of `handler`.
///
/// It suits `run_records` and `run`, also with options or a codec.
///
/// ```no_run
/// use hstreamdb::{HandlerContext, HandlerResult, Producer, ReceivedRecord, Record, with_state};
///
/// async fn forward(copies: Producer, record: ReceivedRecord, _: HandlerContext) -> HandlerResult {
///     copies.append(Record::raw(record.payload)).await?.await?;
///     Ok(())
/// }
///
/// # async fn example(consumer: hstreamdb::Consumer, copies: Producer) -> hstreamdb::Result<()> {
/// consumer.run_records(with_state(copies, forward)).await
/// # }
/// ```
pub fn with_state<S: Clone, W, F>(
    state: S,
    handler: impl Fn(S, W, HandlerContext) -> F,
) -> impl Fn(W, HandlerContext) -> F {
    move |work, context| handler(state.clone(), work, context)
}

impl Consumer {
    /// Calls `handler` for every batch, and acknowledges the batch if it returns `Ok`. Runs until the
    /// consumer ends.
    ///
    /// Prefer [`run_records`](Self::run_records), which retries and acknowledges each record on its own. Use
    /// `run` if the handler works on whole batches, as a bulk insert does, and set
    /// [`batch_max_records`](RunOptions::batch_max_records).
    ///
    /// `run` uses the default [`RunOptions`]: one handler runs at a time, and a failed batch is
    /// delivered again. A batch that cannot be decoded also reaches the handler, where
    /// [`ReceivedBatch::decoded`] fails. If the handler then fails, [`RunOptions::on_unreadable`] applies.
    ///
    /// Each failure is logged with its cause; see [`Failure::log`]. The consumer extends the ack deadline while a
    /// handler runs; see [`RunOptions::max_ack_extension`].
    ///
    /// Stopping the consumer waits for running handlers; see [`stop`](Self::stop) for the time limit. They
    /// can observe the stop through [`HandlerContext::stopping`]. An error after that is no failure: the records
    /// return to the server, whatever the options say, and the attempt does not count. Dropping this future aborts
    /// the handlers at their current await point and returns their records in the same way.
    ///
    /// A handler may call [`stop`](Self::stop) or [`Client::close`](crate::Client::close). Both return
    /// immediately, no further handler starts, and the consumer detaches once the handler has returned. From
    /// a task that the handler spawned, these calls wait for the handler unless they run in
    /// [`HandlerContext::scope`].
    ///
    /// After a stop, this future resolves once the consumer has sent its acknowledgements and detached.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// use hstreamdb::{FailureAction, HandlerResult, RunOptions};
    ///
    /// let consumer = client.consumer("billing").start().await?;
    /// let options = RunOptions::new().concurrency(4).retries(3).on_error(FailureAction::Stop);
    /// consumer
    ///     .run_with(options, async |batch, _context| -> HandlerResult {
    ///         for record in batch.decoded()? {
    ///             println!("{}: {} bytes", record.id, record.payload.len());
    ///         }
    ///         Ok(())
    ///     })
    ///     .await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error that ended the consumer, as for [`next_batch`](Self::next_batch). If a failure stopped the
    /// consumer: `Closed` with the handler's error as its source, or `Codec` for an undecodable batch.
    /// `FailedPrecondition` if the consumer was started with a sink, or if a failure action is
    /// [`FailureAction::Reject`] and [`reject`](Self::reject) is not available.
    pub async fn run<H, F, E>(&self, handler: H) -> Result<()>
    where
        H: Fn(ReceivedBatch, HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        self.run_with(RunOptions::default(), handler).await
    }

    /// Like [`run`](Self::run), but with the given options.
    ///
    /// Prefer [`run_records_with`](Self::run_records_with), unless the handler works on whole batches.
    ///
    /// # Errors
    /// As for [`run`](Self::run).
    pub async fn run_with<H, F, E>(&self, options: RunOptions, handler: H) -> Result<()>
    where
        H: Fn(ReceivedBatch, HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        let shared = &self.0.shared;
        let handler = shared.settings.tracing.batch_handler(shared.origin(), handler);
        self.run_handler(options, handler).await
    }

    /// Calls `handler` for every record, and acknowledges the record if it returns `Ok`.
    ///
    /// This is the recommended way to process a subscription. [`run_records_with`](Self::run_records_with)
    /// takes options, and [`with_state`] gives the handler shared state.
    ///
    /// Each record is scheduled on its own, so [concurrent](RunOptions::concurrency) handlers share a batch as far as
    /// the order of its keys allows. For a batch that cannot be decoded, [`RunOptions::on_unreadable`]
    /// applies.
    ///
    /// In all other respects this behaves like [`run`](Self::run).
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
    /// # client.append("orders", hstreamdb::Record::raw("end of day")).await?;
    /// use std::time::Duration;
    ///
    /// let consumer = client.consumer("billing").start().await?;
    /// let handle = consumer.clone();
    /// consumer
    ///     .run_records(move |record, _context| {
    ///         let consumer = handle.clone();
    ///         async move {
    ///             println!("{}: {} bytes", record.id, record.payload.len());
    ///             if record.payload == "end of day" {
    ///                 consumer.stop(Duration::from_secs(30)).await?;
    ///             }
    ///             hstreamdb::HandlerResult::Ok(())
    ///         }
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`run`](Self::run).
    pub async fn run_records<H, F, E>(&self, handler: H) -> Result<()>
    where
        H: Fn(ReceivedRecord, HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        self.run_records_with(RunOptions::default(), handler).await
    }

    /// Like [`run_records`](Self::run_records), but with the given options.
    ///
    /// # Errors
    /// As for [`run`](Self::run).
    pub async fn run_records_with<H, F, E>(&self, options: RunOptions, handler: H) -> Result<()>
    where
        H: Fn(ReceivedRecord, HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        let shared = &self.0.shared;
        let handler = shared.settings.tracing.record_handler(shared.origin(), handler);
        self.run_handler(options, handler).await
    }

    /// See [`run_positions`](crate::bindings::run_positions).
    pub(crate) async fn run_positions<H, F, E>(&self, options: RunOptions, handler: H) -> Result<()>
    where
        H: Fn((ReceivedBatch, usize), HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        self.run_handler(options, handler).await
    }

    async fn run_handler<W, H, F, E>(&self, options: RunOptions, handler: H) -> Result<()>
    where
        W: Work,
        H: Fn(W, HandlerContext) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>> + Send + 'static,
    {
        let shared: &Arc<ConsumerShared> = &self.0.shared;
        if shared.has_sink() {
            return Err(shared
                .error(ErrorKind::FailedPrecondition, "run consumer")
                .with_message("its batches go to a sink; start it without one"));
        }
        if options.on_error == FailureAction::Reject || options.on_unreadable == FailureAction::Reject {
            shared.check_reject()?;
        }
        let stop_timeout = options.stop_timeout;
        let cluster = self.0.cluster.upgrade().filter(|_| options.until_caught_up);
        let finished = async move {
            let Some(cluster) = cluster else { return std::future::pending().await };
            Box::pin(caught_up::wait(shared, &Client { cluster, direct: Arc::default() })).await
        };
        let ended = with_timers(&self.0.runtime, run::run(shared, options, handler, finished)).await;
        if let Some(deadlines) = shared.drain.get() {
            shared.request_stop(*deadlines);
        }
        // The program may exit as soon as `run` returns, so finish the stop first.
        shared.left_if_stopping().await;
        shared.handlers.calls_completed().await;
        let Some(failure) = ended? else { return Ok(()) };
        // Send the acknowledgements made so far.
        self.stop(stop_timeout).await?;
        Err(failure)
    }
}
