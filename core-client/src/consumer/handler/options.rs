//! [`RunOptions`]: concurrency, retries and failure actions for handlers.

use super::failure::{Failure, FailureAction, FailureReason};
use crate::consumer::MAX_WAIT;
use crate::consumer::deliveries::{HandlerDemand, Order};
use crate::error::Result;
use crate::named_enum::named_enum;
use crate::options::{OptionScope, OptionValue, Setting};
use crate::record::PayloadKind;
use crate::retry::RetryPolicy;
use crate::spelling::advice;
use futures::future::BoxFuture;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A callback that chooses the action for each failed attempt.
pub type OnFailure = Arc<dyn Fn(&Failure) -> FailureAction + Send + Sync>;

type ReportFailure = Arc<dyn Fn(&Failure, FailureAction) + Send + Sync>;

/// Runs the workers of a run instead of the Tokio runtime.
pub(crate) type Spawner = Arc<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>;

named_enum! {
    /// The records that ordered handlers process one at a time.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum OrderBy {
        /// The records of a shard. A shared subscription has no such order.
        Shard = "shard",
        /// The records with the same key. Records without a key share one.
        Key = "key",
    }
}

/// Options for [`Consumer::run_with`](crate::Consumer::run_with).
///
/// By default, one handler runs at a time, without retries. A failed batch is skipped, and redelivered after
/// the ack timeout. An undecodable batch is acknowledged, with a warning and an event.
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
/// use hstreamdb::{FailureAction, RunOptions};
///
/// let consumer = client.consumer("billing").start().await?;
/// // Retry a failed batch twice, then stop the consumer.
/// let options = RunOptions::new().retries(2).on_error(FailureAction::Stop);
/// let result = consumer
///     .run_with(options, |_batch, _context| async { Err::<(), _>("the database is down") })
///     .await;
///
/// assert!(result.is_err());
/// assert_eq!(consumer.stats().handler_failures, 3);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use = "options do nothing until they are given to a run"]
pub struct RunOptions {
    pub(super) concurrency: usize,
    pub(super) ordered: bool,
    pub(super) order_by: OrderBy,
    pub(super) retries: u32,
    pub(super) retry_base: Duration,
    pub(super) retry_max: Duration,
    pub(super) on_error: FailureAction,
    /// Whether the application has chosen `on_error`.
    pub(super) is_on_error_set: bool,
    pub(super) on_unreadable: FailureAction,
    pub(super) on_failure: Option<OnFailure>,
    pub(super) report_failures: Option<ReportFailure>,
    pub(super) max_ack_extension: Duration,
    pub(super) cancel_overdue: bool,
    pub(super) expect: Option<PayloadKind>,
    pub(super) stop_timeout: Duration,
    pub(crate) spawner: Option<Spawner>,
}

impl Default for RunOptions {
    fn default() -> Self {
        RunOptions {
            concurrency: 1,
            ordered: true,
            order_by: OrderBy::Shard,
            retries: 0,
            retry_base: Duration::from_millis(100),
            retry_max: Duration::from_secs(5),
            on_error: FailureAction::Skip,
            is_on_error_set: false,
            on_unreadable: FailureAction::Acknowledge,
            on_failure: None,
            report_failures: None,
            max_ack_extension: Duration::from_secs(3600),
            cancel_overdue: true,
            expect: None,
            stop_timeout: Duration::from_secs(30),
            spawner: None,
        }
    }
}

impl RunOptions {
    /// Creates the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a handler option by its name in the options table.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown or the value is out of range. The message lists the known
    /// names.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let setting = Setting::new(OptionScope::Handler, name, value)?;
        match setting.name() {
            "concurrency" => self.concurrency = setting.integer()?,
            "ordered" => self.ordered = setting.bool()?,
            "order_by" => {
                self.order_by = if setting.text()? == "key" { OrderBy::Key } else { OrderBy::Shard }
            }
            "retries" => self.retries = setting.integer()?,
            "retry_base_ms" => self.retry_base = setting.millis()?,
            "retry_max_ms" => self.retry_max = setting.millis()?,
            "on_error" => self = self.on_error(action(setting)?),
            "on_unreadable" => self.on_unreadable = action(setting)?,
            "expect" => {
                self.expect = match &*setting.text()? {
                    "raw" => Some(PayloadKind::Raw),
                    "hrecord" => Some(PayloadKind::HRecord),
                    _ => None,
                }
            }
            "max_ack_extension_ms" => self.max_ack_extension = setting.millis()?,
            "cancel_overdue" => self.cancel_overdue = setting.bool()?,
            "stop_timeout_ms" => self.stop_timeout = setting.millis()?,
            _ => return Err(setting.refuse("this version does not use the option")),
        }
        Ok(self)
    }

    /// Sets the maximum number of concurrent handlers. At least 1; default 1.
    ///
    /// If a handler is idle because all buffered batches belong to busy shards, the consumer prefetches up to
    /// `handlers` times `prefetch_batches`.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers.max(1);
        self
    }

    /// Sets whether the records of a shard, or [of a key](Self::order_by), are handled in order and one at a time. Default: true.
    pub fn ordered(mut self, ordered: bool) -> Self {
        self.ordered = ordered;
        self
    }

    /// Sets which records are handled in order. Default: [`OrderBy::Shard`]. [`OrderBy::Key`] needs
    /// [`run_records_with`](crate::Consumer::run_records_with).
    pub fn order_by(mut self, order_by: OrderBy) -> Self {
        self.order_by = order_by;
        self
    }

    /// Sets how often a batch or record is retried after an error or panic before
    /// [`on_error`](Self::on_error) applies. Default: 0.
    pub fn retries(mut self, retries: u32) -> Self {
        self.retries = retries.min(u32::MAX - 2);
        self
    }

    /// Sets the retry back-off. The maximum delay starts at `base` and doubles with each retry, up to `max`.
    /// Default: 100 ms and 5 s.
    pub fn retry_pauses(mut self, base: Duration, max: Duration) -> Self {
        // Cap the delays so that doubling cannot overflow.
        (self.retry_base, self.retry_max) = (base.min(MAX_WAIT), max.max(base).min(MAX_WAIT));
        self
    }

    /// Sets the action for a handler that fails or panics with no retry left, and for a record of an
    /// unexpected kind. Default: [`FailureAction::Skip`]. `Retry` retries indefinitely.
    pub fn on_error(mut self, action: FailureAction) -> Self {
        self.on_error = action.or(FailureAction::Skip);
        self.is_on_error_set = action != FailureAction::Default;
        self
    }

    /// Sets the action for a batch that cannot be decoded. With [`run`](crate::Consumer::run), it applies
    /// once the handler has failed on that batch.
    ///
    /// The default is [`FailureAction::Acknowledge`]. No consumer can read the batch, and leaving it
    /// unacknowledged would block the checkpoint and occupy part of the ack window indefinitely. Its records
    /// stay in the stream, and the event identifies them.
    pub fn on_unreadable(mut self, action: FailureAction) -> Self {
        self.on_unreadable = action.or(FailureAction::Acknowledge);
        self
    }

    /// Returns the configured action for a failure with no retry left.
    pub fn last_action(&self, reason: FailureReason) -> FailureAction {
        match reason {
            FailureReason::Unreadable => self.on_unreadable,
            FailureReason::UnexpectedKind
            | FailureReason::Invalid
            | FailureReason::Error
            | FailureReason::Timeout
            | FailureReason::Panic => self.on_error,
        }
    }

    /// Sets a callback that chooses the action for every failed attempt. It overrides `retries`, `on_error`
    /// and `on_unreadable`, unless it returns [`FailureAction::Default`].
    ///
    /// The callback must not block. A panic in it counts as [`FailureAction::Stop`].
    pub fn on_failure(mut self, decide: impl Fn(&Failure) -> FailureAction + Send + Sync + 'static) -> Self {
        self.on_failure = Some(Arc::new(decide));
        self
    }

    /// Sets a callback that receives every failure with the action that follows, instead of [`Failure::log`].
    ///
    /// The callback must not block. If it panics, the failure is logged.
    pub fn report_failures(
        mut self,
        report: impl Fn(&Failure, FailureAction) + Send + Sync + 'static,
    ) -> Self {
        self.report_failures = Some(Arc::new(report));
        self
    }

    /// Sets how long the consumer keeps extending the ack deadline of a batch or record, while its handler runs
    /// or waits for a retry. The handler is then cancelled, and its attempt fails with [`FailureReason::Timeout`].
    /// Default: 1 hour; zero disables both the extension and the limit.
    ///
    /// Neither applies with a server that lacks the capability `work-queues`.
    pub fn max_ack_extension(mut self, limit: Duration) -> Self {
        self.max_ack_extension = limit.min(MAX_WAIT);
        self
    }

    /// Sets whether a handler is cancelled at [`max_ack_extension`](Self::max_ack_extension). Otherwise it keeps running,
    /// and the server redelivers its records after the ack timeout. Default: true.
    pub fn cancel_overdue(mut self, cancel: bool) -> Self {
        self.cancel_overdue = cancel;
        self
    }

    /// Restricts `run_records_with` to one payload kind; a record of another kind is a failure. By default
    /// the handler receives every kind.
    pub fn expect(mut self, kind: PayloadKind) -> Self {
        self.expect = Some(kind);
        self
    }

    /// Sets the timeout for stopping after a failure, and for running handlers after the consumer has ended
    /// by itself. Default: 30 s.
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.stop_timeout = timeout.min(MAX_WAIT);
        self
    }

    /// Logs a warning for each option that has no effect on a run.
    pub(super) fn warn_of_ignored(&self, subscription: &str, is_single: bool) {
        let ignored = [
            (
                self.expect.is_some() && !is_single,
                "{expect} has no effect: it needs a handler for single records",
            ),
            (
                self.order_by == OrderBy::Key && !self.ordered,
                "{order_by} has no effect, because {ordered} is false",
            ),
        ];
        for (_, text) in ignored.into_iter().filter(|(is_ignored, _)| *is_ignored) {
            let text = advice(text);
            tracing::warn!(subscription, "{text}");
        }
    }

    /// Returns what the handlers ask for: single records or batches.
    pub(super) fn demand(&self, is_single: bool) -> HandlerDemand {
        let order = match (self.ordered, self.order_by) {
            (false, _) => Order::None,
            (true, OrderBy::Shard) => Order::Shard,
            (true, OrderBy::Key) => Order::Key,
        };
        HandlerDemand {
            is_single,
            order,
            concurrency: self.concurrency,
            max_extension: self.max_ack_extension,
            cancels_overdue: self.cancel_overdue,
        }
    }

    /// Returns the back-off delays for one batch or record.
    pub(super) fn backoff(&self) -> impl Iterator<Item = Duration> + Send + use<> {
        let policy =
            RetryPolicy { max_attempts: self.retries + 1, base: self.retry_base, max: self.retry_max };
        policy.backoff(rand::random::<f64>)
    }
}

impl fmt::Debug for RunOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunOptions")
            .field("concurrency", &self.concurrency)
            .field("ordered", &self.ordered)
            .field("order_by", &self.order_by)
            .field("retries", &self.retries)
            .field("retry_base", &self.retry_base)
            .field("retry_max", &self.retry_max)
            .field("on_error", &self.on_error)
            .field("on_unreadable", &self.on_unreadable)
            .field("on_failure", &self.on_failure.is_some())
            .field("report_failures", &self.report_failures.is_some())
            .field("max_ack_extension", &self.max_ack_extension)
            .field("cancel_overdue", &self.cancel_overdue)
            .field("expect", &self.expect)
            .field("stop_timeout", &self.stop_timeout)
            .finish_non_exhaustive()
    }
}

fn action(setting: Setting) -> Result<FailureAction> {
    let refused = setting.refuse("skip, acknowledge, stop, nack or reject is expected");
    FailureAction::from_name(&setting.text()?).ok_or(refused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{OptionKind, option_table};

    #[test]
    fn every_handler_option_takes_effect_and_defaults_agree() {
        let plain = format!("{:?}", RunOptions::default());
        let mut from_table = RunOptions::default();
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Handler) {
            let other = match row.kind {
                OptionKind::Integer { max, .. } => OptionValue::Integer(max),
                OptionKind::Choice(words) => OptionValue::from(words[words.len() - 1]),
                _ => OptionValue::Bool(false),
            };
            let changed = RunOptions::default().set(row.name, other).unwrap();
            assert_ne!(format!("{changed:?}"), plain, "{} does nothing", row.name);
            from_table = from_table.set(row.name, row.default).unwrap();
        }
        assert_eq!(format!("{from_table:?}"), plain);
    }

    #[test]
    fn the_longest_pauses_can_be_doubled() {
        let options = RunOptions::new().retries(u32::MAX).retry_pauses(Duration::MAX, Duration::MAX);
        assert!(options.backoff().take(3).all(|delay| delay <= MAX_WAIT));
    }
}
