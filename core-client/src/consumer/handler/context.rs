//! [`HandlerContext`]: the second argument of a handler.

use super::failure::FailureReason;
use super::options::{FailureRule, RunOptions};
use super::scope::HandlerScope;
use crate::consumer::acker::Acker;
use crate::consumer::deliveries::{CallLimits, CallSignal, JobKey, RunSignals};
use crate::consumer::shared::ConsumerShared;
use crate::record::{ReceivedBatch, RecordId};
use crate::runtime::CancelToken;
use std::ops::Range;
use std::sync::{Arc, OnceLock, Weak};

/// The context of one handler call: stop signal, outcomes and attempt number. Cheap to clone.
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
/// use tokio::time::sleep;
///
/// let consumer = client.consumer("billing").start().await?;
/// let run = consumer.run(|_batch, context| async move {
///     let slow_work = sleep(Duration::from_secs(60));
///     tokio::select! {
///         () = slow_work => Ok(()),
///         // The error leaves the batch to the next consumer.
///         () = context.stopping() => Err("interrupted"),
///     }
/// });
/// let stop = async {
///     sleep(Duration::from_millis(200)).await;
///     consumer.stop(Duration::from_secs(30)).await
/// };
///
/// let ((), report) = tokio::try_join!(run, stop)?;
/// assert_eq!(report.unfinished_handlers, 0);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct HandlerContext {
    /// Created on first use.
    pub(super) acker: OnceLock<Box<Acker>>,
    pub(super) job: JobKey,
    pub(super) tries: u32,
    /// Whether `retries` allows another call.
    pub(super) has_retry: bool,
    pub(super) on_error: FailureRule,
    pub(super) batch: ReceivedBatch,
    /// The positions of the handler's records in `batch`.
    pub(super) positions: Range<usize>,
    pub(super) scope: HandlerScope,
    /// See [`failed_append`](super::contract::failed_append).
    pub(super) failed_append: Option<Arc<crate::error::Error>>,
}

impl HandlerContext {
    /// Returns a context without a consumer, with which a unit test can call a handler.
    ///
    /// Its outcomes, such as [`reject`](Self::reject), succeed and have no effect. To simulate a stop, cancel its
    /// [`cancel_token`](Self::cancel_token) before the call.
    ///
    /// ```
    /// let context = hstreamdb::HandlerContext::for_test(3);
    /// assert_eq!(context.delivery_count(), Some(3));
    /// ```
    pub fn for_test(delivery_count: u32) -> Self {
        let consumer = Weak::<ConsumerShared>::new();
        let batch = ReceivedBatch::without_content(Vec::new());
        let run = RunSignals::new("test", CallLimits::default(), CancelToken::new(), None);
        HandlerContext {
            acker: OnceLock::new(),
            job: JobKey::default(),
            tries: 1,
            has_retry: false,
            on_error: RunOptions::new().rule(FailureReason::Error),
            batch: batch.delivered(delivery_count > 1, Some(delivery_count), None, consumer.clone()),
            positions: 0..0,
            scope: HandlerScope { consumer, signal: CallSignal::new(&run) },
            failed_append: None,
        }
    }

    /// Waits until the consumer is asked to stop, and the [grace period](crate::RunOptions::stop_grace) is over.
    /// By default, that period lasts on a job queue until shortly before the timeout of the stop.
    ///
    /// A handler should then return an error, which leaves its work to the next consumer: no failure action
    /// applies, and the attempt does not count. A handler that keeps running is dropped when the stop times out.
    pub async fn stopping(&self) {
        self.signal().run.stopping.cancelled().await;
    }

    /// Whether the consumer is [stopping](Self::stopping).
    pub fn is_stopping(&self) -> bool {
        self.signal().run.is_stopping()
    }

    /// Returns the token behind [`stopping`](Self::stopping), to pass to other tasks.
    pub fn cancel_token(&self) -> CancelToken {
        self.signal().run.stopping.clone()
    }

    /// Waits until the handler should give up its work, for any of these reasons:
    ///
    /// - The consumer is [stopping](Self::stopping).
    /// - The records may go to another consumer, because this one has lost its lease.
    /// - The subscription was moved by a seek or recreated.
    /// - The handler has exceeded [`call_timeout`](crate::RunOptions::call_timeout) or
    ///   [`max_ack_extension`](crate::RunOptions::max_ack_extension). It is then dropped.
    ///
    /// In the first three cases an error is no failure: no failure action applies, and the attempt does not count. Each
    /// call has its own signal, which never fires after the call has ended.
    pub async fn cancelled(&self) {
        self.signal().token().cancelled().await;
    }

    /// Whether the handler should give up its work; see [`cancelled`](Self::cancelled).
    pub fn is_cancelled(&self) -> bool {
        // The call may block the thread that would otherwise notice its time limit.
        self.signal().time_out_if_due();
        self.signal().cancellation().is_some()
    }

    fn signal(&self) -> &CallSignal {
        &self.scope.signal
    }

    /// See [`call_token`](crate::bindings::call_token).
    pub(crate) fn call_token(&self) -> &CancelToken {
        self.signal().token()
    }

    /// See [`is_timed_out`](crate::bindings::is_timed_out).
    pub(crate) fn is_timed_out(&self) -> bool {
        self.signal().is_timed_out()
    }

    /// Returns a handle for giving single records of a batch their outcome before the handler returns.
    /// Acknowledging a record twice is harmless.
    ///
    /// Records that the handler nacks or rejects are not acknowledged when the handler returns. The handle
    /// refers to this delivery of the handler's records; see [`Acker::for_batch`].
    pub fn acker(&self) -> &Acker {
        self.acker.get_or_init(|| {
            let acker = self
                .scope
                .consumer
                .upgrade()
                .map_or_else(|| Acker::detached(self.subscription()), |shared| Acker::new(&shared));
            Box::new(acker.for_delivery(self.batch.delivery_number(), self.ids()))
        })
    }

    /// Returns the number of this call within its delivery, starting at 1. Only `retries` raise it.
    ///
    /// Redeliveries by the server are not counted; see [`delivery_count`](Self::delivery_count).
    pub fn tries(&self) -> u32 {
        self.tries
    }

    /// Returns the [`delivery_count`](crate::ReceivedBatch::delivery_count) of this batch or record.
    pub fn delivery_count(&self) -> Option<u32> {
        self.batch.delivery_count()
    }

    /// Returns whether a failure of this call makes a dead letter: it belongs to the
    /// [last attempt](crate::ReceivedBatch::is_last_attempt), and none of the handler's own `retries` is left.
    pub fn is_last_attempt(&self) -> bool {
        self.batch.is_last_attempt()
    }

    /// Returns the ids of the handler's records.
    pub(in crate::consumer) fn ids(&self) -> &[RecordId] {
        self.batch.ids().get(self.positions.clone()).unwrap_or_default()
    }

    /// Returns the id of the consumer's subscription.
    pub fn subscription(&self) -> &str {
        &self.signal().run.subscription
    }

    /// See [`decide_interruption`](crate::bindings::decide_interruption).
    pub(crate) fn decide_interruption(&self, is_interrupted: bool) -> bool {
        self.signal().is_resolved()
            || self.signal().decide_interruption(is_interrupted && !self.is_timed_out())
    }

    /// Runs `calls` as part of this handler, even in another task.
    ///
    /// The consumer's `stop` and the client's `close` recognise a handler by its task. Called from another
    /// task without this scope, they wait for the handler to finish.
    ///
    /// ```no_run
    /// # use hstreamdb::{Consumer, HandlerContext};
    /// # async fn handler(consumer: Consumer, context: HandlerContext) {
    /// let stop = async move { consumer.stop(std::time::Duration::from_secs(30)).await };
    /// let _ = tokio::spawn(context.scope(stop)).await;
    /// # }
    /// ```
    pub fn scope<F: Future>(&self, calls: F) -> impl Future<Output = F::Output> + use<F> {
        self.scope.clone().run(calls)
    }
}
