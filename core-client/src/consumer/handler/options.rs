//! [`RunOptions`]: concurrency, retries and failure actions for handlers.

use super::failure::{Failure, FailureAction, FailureReason};
use super::warnings::Usage;
use crate::consumer::MAX_WAIT;
use crate::consumer::deliveries::{CallLimits, HandlerDemand, SessionTerms};
use crate::error::Result;
use crate::options::{OptionScope, OptionValue, Setting};
use crate::record::BatchLimits;
use crate::retry::RetryPolicy;
use crate::runtime::CancelToken;
use futures::future::BoxFuture;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// A callback that chooses the action for each failed attempt.
pub type OnFailure = Arc<dyn Fn(&Failure) -> FailureAction + Send + Sync>;

type ReportFailure = Arc<dyn Fn(&Failure, FailureAction) + Send + Sync>;

/// Runs the workers of a run instead of the Tokio runtime.
pub(crate) type Spawner = Arc<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>;

/// Options for [`Consumer::run_with`](crate::Consumer::run_with).
///
/// By default, one handler runs at a time, without retries of its own. Failed and undecodable records are nacked, and
/// return after a growing delay. On a [job queue](crate::Client::create_queue), invalid or undecodable ones are
/// rejected.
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
    pub(super) batch_limits: BatchLimits,
    pub(super) retries: u32,
    pub(super) retry_base: Duration,
    pub(super) retry_max: Duration,
    pub(super) on_error: FailureAction,
    /// Whether the application has chosen `on_error`.
    pub(super) is_on_error_set: bool,
    pub(super) on_unreadable: FailureAction,
    is_on_unreadable_set: bool,
    pub(super) on_failure: Option<OnFailure>,
    pub(super) report_failures: Option<ReportFailure>,
    pub(super) limits: CallLimits,
    pub(super) stop_timeout: Duration,
    /// The default depends on the subscription.
    pub(super) stop_grace: Option<Duration>,
    pub(super) until_caught_up: bool,
    pub(super) end_request: Option<CancelToken>,
    pub(crate) spawner: Option<Spawner>,
}

impl Default for RunOptions {
    fn default() -> Self {
        RunOptions {
            concurrency: 1,
            batch_limits: BatchLimits::default(),
            retries: 0,
            retry_base: Duration::from_millis(100),
            retry_max: Duration::from_secs(5),
            on_error: FailureAction::Nack(None),
            is_on_error_set: false,
            on_unreadable: FailureAction::Nack(None),
            is_on_unreadable_set: false,
            on_failure: None,
            report_failures: None,
            limits: CallLimits::default(),
            stop_timeout: Duration::from_secs(30),
            stop_grace: None,
            until_caught_up: false,
            end_request: None,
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
            "retries" => self.retries = setting.integer()?,
            "retry_base_ms" => self.retry_base = setting.millis()?,
            "retry_max_ms" => self.retry_max = setting.millis()?,
            "on_error" => self = self.on_error(action(setting)?),
            "on_unreadable" => self = self.on_unreadable(action(setting)?),
            "max_ack_extension_ms" => self.limits.max_extension = setting.millis()?,
            "call_timeout_ms" => self.limits.call_timeout = setting.millis()?,
            "max_overdue_ms" => self.limits.max_overdue = Some(setting.millis()?),
            "max_overdue_handlers" => self.limits.max_overdue_handlers = Some(setting.integer()?),
            "rerun_abandoned" => self.limits.reruns_abandoned = setting.bool()?,
            "until_caught_up" => self.until_caught_up = setting.bool()?,
            "stop_grace_ms" => self = self.stop_grace(setting.millis()?),
            "stop_waits_for_calls" => self.limits.stop_waits_for_calls = setting.bool()?,
            "stop_timeout_ms" => self.stop_timeout = setting.millis()?,
            _ => self.batch_limits.set(setting)?,
        }
        Ok(self)
    }

    /// Sets the maximum number of concurrent handlers. At least 1; default 1.
    ///
    /// Record handlers run one call at a time for each key, and batch handlers for each shard, unless the subscription
    /// is shared or its [order](crate::SubscriptionOptions::order) is `none`.
    ///
    /// If a handler is idle because all buffered batches belong to busy shards, the consumer prefetches up to
    /// `handlers` times `prefetch_batches`.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers.max(1);
        self
    }

    /// Sets the maximum number of records in a batch. Default: 0, not set.
    ///
    /// Each of the three batch limits replaces [that of the consumer](crate::ConsumerBuilder::batch_max_records) for
    /// this run.
    pub fn batch_max_records(mut self, records: usize) -> Self {
        self.batch_limits.records = records;
        self
    }

    /// Sets the maximum size of the keys and payloads in a batch. A larger record is a batch of its own. Default: 0,
    /// not set. See [`batch_max_records`](Self::batch_max_records).
    pub fn batch_max_bytes(mut self, bytes: usize) -> Self {
        self.batch_limits.bytes = bytes;
        self
    }

    /// Sets how long the first record of a batch that is not full waits for more. Default: zero, not set. See
    /// [`batch_max_records`](Self::batch_max_records).
    pub fn batch_max_wait(mut self, wait: Duration) -> Self {
        self.batch_limits.wait = wait.min(MAX_WAIT);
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

    /// Sets the action for a handler that fails or panics with no retry left. Default: [`FailureAction::Nack`].
    /// `Retry` retries indefinitely.
    pub fn on_error(mut self, action: FailureAction) -> Self {
        self.on_error = action.or(FailureAction::Nack(None));
        self.is_on_error_set = action != FailureAction::Default;
        self
    }

    /// Sets the action for a batch that cannot be decoded. With [`run`](crate::Consumer::run), it applies
    /// once the handler has failed on that batch.
    ///
    /// Default: [`FailureAction::Nack`], which loses no record.
    pub fn on_unreadable(mut self, action: FailureAction) -> Self {
        self.on_unreadable = action.or(FailureAction::Nack(None));
        self.is_on_unreadable_set = action != FailureAction::Default;
        self
    }

    /// Returns the configured action for a failure with no retry left.
    pub fn last_action(&self, reason: FailureReason) -> FailureAction {
        self.rule(reason).action
    }

    pub(super) fn rule(&self, reason: FailureReason) -> FailureRule {
        let (action, is_set) = match reason {
            FailureReason::Unreadable => (self.on_unreadable, self.is_on_unreadable_set),
            _ => (self.on_error, self.is_on_error_set),
        };
        // A record that always fails would keep the run from ending.
        let stops = self.until_caught_up && !is_set;
        FailureRule { action: if stops { FailureAction::Stop } else { action }, is_set }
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
    /// Neither applies with an upstream server.
    pub fn max_ack_extension(mut self, limit: Duration) -> Self {
        self.limits.max_extension = limit.min(MAX_WAIT);
        self
    }

    /// Sets the time limit of each call. The handler is then cancelled, and the call fails with
    /// [`FailureReason::Timeout`], to which [`retries`](Self::retries) apply. Default: zero, which is no limit.
    pub fn call_timeout(mut self, limit: Duration) -> Self {
        self.limits.call_timeout = limit.min(MAX_WAIT);
        self
    }

    /// Sets how long running handlers may continue after a stop has begun, before they are
    /// [signalled](crate::HandlerContext::stopping). It does not extend the timeout of the stop.
    ///
    /// Default: zero. On a job queue, the signal comes by default only for the last quarter of their time, at most two
    /// seconds.
    pub fn stop_grace(mut self, grace: Duration) -> Self {
        self.stop_grace = Some(grace.min(MAX_WAIT));
        self
    }

    /// Sets the timeout for stopping after a failure, and for running handlers after the consumer has ended
    /// by itself. Default: 30 s.
    pub fn stop_timeout(mut self, timeout: Duration) -> Self {
        self.stop_timeout = timeout.min(MAX_WAIT);
        self
    }

    /// Sets whether the run returns when the subscription has no lag: every record that is due is acknowledged or
    /// dead-lettered. The consumer stays attached. Default: false.
    ///
    /// Except on a job queue, [`on_error`](Self::on_error) then defaults to [`FailureAction::Stop`]. With an upstream
    /// server, the run fails with `Unimplemented`.
    pub fn until_caught_up(mut self, ends: bool) -> Self {
        self.until_caught_up = ends;
        self
    }

    /// Returns the usage of the batch limits, if they are set.
    pub(super) fn usage_of_limits(&self, is_single: bool) -> Option<Usage> {
        let usage =
            if is_single { Usage::LimitsWithRecords } else { Usage::BatchWait(self.batch_limits.wait) };
        self.batch_limits.is_set().then_some(usage)
    }

    /// Returns what the handlers ask for: single records or batches.
    pub(super) fn demand(&self, is_single: bool) -> HandlerDemand {
        HandlerDemand { is_single, concurrency: self.concurrency, limits: self.batch_limits }
    }

    /// Returns the back-off delays for one batch or record.
    pub(super) fn backoff(&self) -> impl Iterator<Item = Duration> + Send + use<> {
        let policy =
            RetryPolicy { max_attempts: self.retries + 1, base: self.retry_base, max: self.retry_max };
        policy.backoff(rand::random::<f64>)
    }
}

/// The option that applies to a failure with no retry left.
#[derive(Debug, Clone, Copy)]
pub(super) struct FailureRule {
    action: FailureAction,
    /// Whether the application has chosen it.
    is_set: bool,
}

impl FailureRule {
    /// Whether the action is a stop that only `until_caught_up` has chosen.
    pub fn stops_to_catch_up(self) -> bool {
        !self.is_set && self.action == FailureAction::Stop
    }

    /// Returns the action for `records` records, with the defaults of a job queue. Also returns the usage that a
    /// default amounts to.
    pub fn apply(
        self,
        reason: FailureReason,
        records: usize,
        terms: SessionTerms,
    ) -> (FailureAction, Option<Usage>) {
        let is_permanent = match reason {
            FailureReason::Unreadable => true,
            // A nacked batch returns in parts, until its invalid record is alone.
            FailureReason::Invalid => records == 1,
            _ => false,
        };
        match self.action {
            action if self.is_set => (action, None),
            _ if terms.is_job_queue && is_permanent && terms.has_dead_letter_stream => {
                (FailureAction::Reject, None)
            }
            _ if terms.is_job_queue => (FailureAction::Nack(None), None),
            action if reason == FailureReason::Unreadable => (action, Some(Usage::UnreadableKept)),
            action => (action, None),
        }
    }
}

impl fmt::Debug for RunOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunOptions")
            .field("concurrency", &self.concurrency)
            .field("batch_limits", &self.batch_limits)
            .field("retries", &self.retries)
            .field("retry_base", &self.retry_base)
            .field("retry_max", &self.retry_max)
            .field("on_error", &self.on_error)
            .field("on_unreadable", &self.on_unreadable)
            .field("on_failure", &self.on_failure.is_some())
            .field("report_failures", &self.report_failures.is_some())
            .field("limits", &self.limits)
            .field("stop_grace", &self.stop_grace)
            .field("until_caught_up", &self.until_caught_up)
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
                OptionKind::Choice(words) => {
                    OptionValue::from(*words.iter().find(|word| **word != row.default).unwrap())
                }
                _ => OptionValue::Bool(row.default == "false"),
            };
            let changed = RunOptions::default().set(row.name, other).unwrap();
            assert_ne!(format!("{changed:?}"), plain, "{} does nothing", row.name);
            if !row.default.is_empty() {
                from_table = from_table.set(row.name, row.default).unwrap();
            }
        }
        assert_eq!(format!("{from_table:?}"), plain);
    }

    #[test]
    fn defaults_rank_below_options_a_queue_and_the_end_of_a_run() {
        use FailureAction::{Acknowledge, Nack, Reject, Skip, Stop};
        let plain = SessionTerms::default();
        let queue = SessionTerms { is_job_queue: true, has_dead_letter_stream: true, ..plain };
        for (options, terms, expected) in [
            (RunOptions::new(), plain, [Nack(None); 2]),
            (RunOptions::new(), queue, [Reject; 2]),
            (RunOptions::new().until_caught_up(true), plain, [Stop; 2]),
            (RunOptions::new().on_error(Skip).on_unreadable(Acknowledge), queue, [Skip, Acknowledge]),
        ] {
            let reasons = [FailureReason::Invalid, FailureReason::Unreadable];
            assert_eq!(reasons.map(|reason| options.rule(reason).apply(reason, 1, terms).0), expected);
        }
    }

    #[test]
    fn the_longest_pauses_can_be_doubled() {
        let options = RunOptions::new().retries(u32::MAX).retry_pauses(Duration::MAX, Duration::MAX);
        assert!(options.backoff().take(3).all(|delay| delay <= MAX_WAIT));
    }
}
