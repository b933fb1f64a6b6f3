//! Handler failures and the actions that follow them.

use crate::consumer::deliveries::{CallLimits, Limit, RetryTimes};
use crate::consumer::notices::print_without_subscriber;
use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, ErrorKind};
use crate::named_enum::named_enum;
use crate::record::{InvalidRecord, RecordId};
use crate::spelling::{advice, typed};
use std::any::Any;
use std::error::Error as StdError;
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of causes in the description of a failure.
const MAX_CAUSES: usize = 16;
const HOLDING: &str = "; later records of its key wait";
const CATCHING_UP: &str = "[{until_caught_up} ends the run at the first failure, unless you set {on_error}]";

named_enum! {
    /// The reason why a batch or record could not be handled.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    #[non_exhaustive]
    pub enum FailureReason {
        /// The handler returned an error.
        Error = "error",
        /// The handler panicked.
        Panic = "panic",
        /// The batch cannot be decoded.
        Unreadable = "unreadable",
        /// The consumer's codec cannot decode the record, or the record fails validation.
        Invalid = "invalid",
        /// The handler exceeded [`RunOptions::call_timeout`](super::RunOptions::call_timeout) or
        /// [`RunOptions::max_ack_extension`](super::RunOptions::max_ack_extension), and was cancelled.
        Timeout = "timeout",
    }
}

/// The action to take after a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FailureAction {
    /// Leave it unacknowledged and continue. The server redelivers it after the ack timeout, and eventually
    /// moves it to the dead-letter stream if the subscription has one.
    Skip,
    /// Acknowledge it and continue. It is not delivered to the subscription again.
    Acknowledge,
    /// Stop the consumer; `run` returns the error.
    Stop,
    /// Call the handler again after this delay. A stop during the delay leaves it unacknowledged.
    Retry(Duration),
    /// [`nack`](crate::Consumer::nack) it with this delay, or with the subscription's back-off, and continue.
    Nack(Option<Duration>),
    /// [`reject`](crate::Consumer::reject) it with the error as the reason, and continue. If that fails, it
    /// stays unacknowledged.
    Reject,
    /// As the result of [`on_failure`](super::RunOptions::on_failure): apply `retries`, `on_error` and
    /// `on_unreadable`.
    Default,
}

impl FailureAction {
    /// Returns `skip`, `acknowledge`, `stop`, `retry`, `nack`, `reject` or `default`.
    pub fn name(self) -> &'static str {
        match self {
            FailureAction::Skip => "skip",
            FailureAction::Acknowledge => "acknowledge",
            FailureAction::Stop => "stop",
            FailureAction::Retry(_) => "retry",
            FailureAction::Nack(_) => "nack",
            FailureAction::Reject => "reject",
            FailureAction::Default => "default",
        }
    }

    /// Parses an action name. `retry` is not accepted, because it needs a delay.
    pub fn from_name(name: &str) -> Option<FailureAction> {
        use FailureAction::{Acknowledge, Nack, Reject, Skip, Stop};
        [Skip, Acknowledge, Stop, Nack(None), Reject, FailureAction::Default]
            .into_iter()
            .find(|action| action.name() == name)
    }

    /// Replaces `Default` with `default`.
    pub(super) fn or(self, default: FailureAction) -> FailureAction {
        if self == FailureAction::Default { default } else { self }
    }

    /// Says what happens next to the records, and when.
    pub(super) fn consequence(self, times: RetryTimes, stops_to_catch_up: bool) -> String {
        let holding = if times.holds_key { HOLDING } else { "" };
        let with_time = |outcome: &str, delay: Option<Duration>| match delay.map(|delay| delay.as_millis()) {
            None => format!("{outcome}{holding}"),
            Some(0) => format!("{outcome}, next delivery at once{holding}"),
            Some(ms @ ..1000) => format!("{outcome}, next delivery in about {ms} ms{holding}"),
            Some(ms) => format!("{outcome}, next delivery in about {} s{holding}", ms.div_ceil(1000)),
        };
        match self {
            FailureAction::Skip | FailureAction::Default if times.is_last_attempt => {
                "left unacknowledged in the last delivery, moving to the dead-letter stream".into()
            }
            FailureAction::Skip | FailureAction::Default => {
                with_time("left unacknowledged", times.after_skip)
            }
            FailureAction::Acknowledge => "acknowledged anyway".into(),
            FailureAction::Stop if stops_to_catch_up => {
                format!("stopping the consumer; {}", advice(CATCHING_UP))
            }
            FailureAction::Stop => "stopping the consumer".into(),
            FailureAction::Retry(delay) => format!("retrying in {} ms", delay.as_millis()),
            FailureAction::Nack(_) if times.is_last_attempt => {
                "nacked in the last delivery, moving to the dead-letter stream".into()
            }
            FailureAction::Nack(delay) => with_time("nacked", delay.or(times.after_nack)),
            FailureAction::Reject => "rejected, moving to the dead-letter stream".into(),
        }
    }
}

/// A failed attempt to handle a batch or record.
#[derive(Debug, Clone)]
pub struct Failure {
    pub(super) reason: FailureReason,
    pub(super) error: Error,
    pub(super) ids: Vec<RecordId>,
    pub(super) tries: u32,
    pub(super) delivery_count: Option<u32>,
    pub(super) times: RetryTimes,
    /// Whether a stop is the default of `until_caught_up`.
    pub(super) stops_to_catch_up: bool,
    subscription: Arc<str>,
}

impl Failure {
    /// Returns the reason for the failure.
    pub fn reason(&self) -> FailureReason {
        self.reason
    }

    /// Returns the error. To examine the handler's own error, use [`downcast_ref`](Self::downcast_ref).
    pub fn error(&self) -> &Error {
        &self.error
    }

    /// Returns the handler's error, or the first of its causes, that has the type `E`.
    ///
    /// Converting an `anyhow::Error` hides the type of its outermost error. Add a context to keep that visible.
    ///
    /// ```
    /// use hstreamdb::{FailureAction, RunOptions};
    /// use std::num::ParseIntError;
    ///
    /// let options = RunOptions::new().on_failure(|failure| match failure.downcast_ref::<ParseIntError>() {
    ///     Some(_) => FailureAction::Reject,
    ///     None => FailureAction::Default,
    /// });
    /// ```
    pub fn downcast_ref<E: StdError + 'static>(&self) -> Option<&E> {
        std::iter::successors(self.source(), |&error| error.source())
            .take(MAX_CAUSES)
            .find_map(|error| error.downcast_ref())
    }

    /// Returns the source of the error, without the wrapper of a handler's error.
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.error
            .source()
            .and_then(|source| if source.is::<HandlerError>() { source.source() } else { Some(source) })
    }

    /// Returns the id of the record, or all ids of the batch.
    pub fn ids(&self) -> &[RecordId] {
        &self.ids
    }

    /// Returns whether the records become dead letters if they are now nacked or skipped.
    pub fn is_last_attempt(&self) -> bool {
        self.times.is_last_attempt
    }

    /// Returns the number of calls in this delivery so far.
    pub fn tries(&self) -> u32 {
        self.tries
    }

    /// Logs the failure with its chain of causes and the action that follows: as a `tracing` warning if it is
    /// retried, otherwise as an error. If the program has no `tracing` subscriber, the line goes to stderr.
    pub fn log(&self, action: FailureAction) {
        // The source of a timeout only repeats it.
        let text =
            with_causes(self.summary(), self.source().filter(|_| self.reason != FailureReason::Timeout));
        let tries = if self.tries > 1 { format!(", try {}", self.tries) } else { String::new() };
        let attempt = self.delivery_count.unwrap_or(1);
        let consequence = action.consequence(self.times, self.stops_to_catch_up);
        let text = format!("{text} (attempt {attempt}{tries}, {consequence})");
        write_log(&self.subscription, &text, matches!(action, FailureAction::Retry(_)));
    }

    /// Returns the error of a run that this failure stops.
    pub(super) fn final_error(&self) -> Error {
        let error = self.error.clone();
        if self.stops_to_catch_up { error.with_remedy_for(self.error.kind(), CATCHING_UP) } else { error }
    }

    /// Logs that a failure action could not be applied.
    pub(super) fn log_refusal(&self, refusal: &Error) {
        write_log(
            &self.subscription,
            &format!("{} is left unacknowledged instead: {refusal}", name_of(&self.ids)),
            false,
        );
    }

    /// Returns the reason for a dead letter: the handler's own error with its causes, if there is one.
    pub(super) fn cause(&self) -> String {
        match (self.reason, self.source()) {
            (FailureReason::Error | FailureReason::Invalid, Some(error)) => {
                with_causes(error.to_string(), error.source())
            }
            _ => self.summary(),
        }
    }

    fn summary(&self) -> String {
        match self.reason {
            FailureReason::Unreadable => {
                format!("cannot decode {}: {}", name_of(&self.ids), self.error.message())
            }
            _ => self.error.message().to_owned(),
        }
    }

    fn new(
        shared: &ConsumerShared,
        reason: FailureReason,
        error: Error,
        ids: &[RecordId],
        tries: u32,
    ) -> Self {
        Failure {
            reason,
            error,
            ids: ids.to_vec(),
            tries,
            delivery_count: None,
            times: RetryTimes::default(),
            stops_to_catch_up: false,
            subscription: Arc::clone(&shared.subscription),
        }
    }

    pub(super) fn of_handler(
        shared: &ConsumerShared,
        ids: &[RecordId],
        tries: u32,
        error: Box<dyn StdError + Send + Sync>,
    ) -> Self {
        let (reason, text) = if InvalidRecord::is_cause_of(&*error) {
            (FailureReason::Invalid, format!("the codec refused {}: {error}", name_of(ids)))
        } else {
            (FailureReason::Error, format!("the handler failed on {}: {error}", name_of(ids)))
        };
        let error = failed(shared, text).with_source(HandlerError(error));
        Failure::new(shared, reason, error, ids, tries)
    }

    pub(super) fn of_panic(
        shared: &ConsumerShared,
        ids: &[RecordId],
        tries: u32,
        panic: &(dyn Any + Send),
    ) -> Self {
        let words = panic.downcast_ref::<&str>().copied();
        let words = words.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or_default();
        let error = failed(shared, format!("the handler panicked on {}: {words}", name_of(ids)));
        Failure::new(shared, FailureReason::Panic, error, ids, tries)
    }

    pub(super) fn of_timeout(
        shared: &ConsumerShared,
        ids: &[RecordId],
        tries: u32,
        limit: Limit,
        limits: &CallLimits,
    ) -> Self {
        let text = timeout_text(ids, limit, limits);
        Failure::new(shared, FailureReason::Timeout, failed(shared, text), ids, tries)
    }

    /// Adds the error with which a binding has reported a timeout to the application.
    pub(super) fn reported_as(self, error: Box<dyn StdError + Send + Sync>) -> Self {
        Failure { error: self.error.with_source(HandlerError(error)), ..self }
    }

    /// Returns the timeout that ends the wait for a retry after this failure.
    pub(super) fn out_of_time(&self, shared: &ConsumerShared, limits: &CallLimits) -> Self {
        let text =
            format!("{} before its next retry: {}", exceeded(&self.ids, Limit::Job, limits), self.cause());
        Failure::new(shared, FailureReason::Timeout, failed(shared, text), &self.ids, self.tries)
    }

    pub(super) fn unreadable(shared: &ConsumerShared, ids: &[RecordId], error: Error) -> Self {
        Failure::new(shared, FailureReason::Unreadable, error, ids, 1)
    }
}

/// Logs a warning or an error. If the program has no `tracing` subscriber, the line goes to stderr.
pub(super) fn write_log(subscription: &str, text: &str, is_warning: bool) {
    if print_without_subscriber(subscription, text) {
        return;
    }
    if is_warning {
        tracing::warn!(subscription, "{text}");
    } else {
        tracing::error!(subscription, "{text}");
    }
}

pub(super) fn timeout_text(ids: &[RecordId], limit: Limit, limits: &CallLimits) -> String {
    format!("{} and was cancelled", exceeded(ids, limit, limits))
}

fn exceeded(ids: &[RecordId], limit: Limit, limits: &CallLimits) -> String {
    let duration = if limit == Limit::Job { limits.max_extension } else { limits.call_timeout };
    format!("the handler of {} exceeded {} ({})", name_of(ids), typed(limit.option()), duration.as_millis())
}

/// Joins the texts of an error and of its causes, outermost first. It leaves out causes that are already quoted.
pub fn cause_chain(texts: impl IntoIterator<Item = String>) -> String {
    let mut texts = texts.into_iter();
    let mut text = texts.next().unwrap_or_default();
    for cause in texts.take(MAX_CAUSES) {
        if !text.contains(&cause) {
            let _ = write!(text, ": {cause}");
        }
    }
    text
}

fn with_causes(text: String, first: Option<&(dyn StdError + 'static)>) -> String {
    let causes = std::iter::successors(first, |&cause| cause.source()).map(ToString::to_string);
    cause_chain(std::iter::once(text).chain(causes))
}

/// The kind is `Closed`, because the consumer has stopped by the time `run` returns this error.
fn failed(shared: &ConsumerShared, text: String) -> Error {
    shared.error(ErrorKind::Closed, "handle records").with_message(text)
}

fn name_of(ids: &[RecordId]) -> String {
    match ids {
        [] => "an empty batch".into(),
        [id] => format!("record {id}"),
        [id, ..] => format!("batch {}-{}", id.shard_id, id.batch_id),
    }
}

/// Wraps the handler's error as the source of an [`Error`]. Programs rely on finding it two levels down.
#[derive(Debug)]
struct HandlerError(Box<dyn StdError + Send + Sync>);

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the handler returned an error")
    }
}

impl StdError for HandlerError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        // The handler's error itself, so that it can be downcast.
        Some(&*self.0)
    }
}
