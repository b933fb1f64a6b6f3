//! Handler failures and the actions that follow them.

use crate::consumer::shared::ConsumerShared;
use crate::error::{Error, ErrorKind};
use crate::named_enum::named_enum;
use crate::record::{InvalidRecord, PayloadKind, RecordId};
use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::time::Duration;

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
        /// The record's payload kind differs from [`RunOptions::expect`](super::RunOptions::expect).
        UnexpectedKind = "unexpected_kind",
        /// The consumer's codec cannot decode the record, or the record fails validation.
        Invalid = "invalid",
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
}

impl FailureAction {
    /// Returns `skip`, `acknowledge`, `stop` or `retry`.
    pub fn name(self) -> &'static str {
        match self {
            FailureAction::Skip => "skip",
            FailureAction::Acknowledge => "acknowledge",
            FailureAction::Stop => "stop",
            FailureAction::Retry(_) => "retry",
        }
    }

    /// Parses an action name. `retry` is not accepted, because it needs a delay.
    pub fn from_name(name: &str) -> Option<FailureAction> {
        [FailureAction::Skip, FailureAction::Acknowledge, FailureAction::Stop]
            .into_iter()
            .find(|action| action.name() == name)
    }
}

/// A failed attempt to handle a batch or record.
#[derive(Debug, Clone)]
pub struct Failure {
    pub(super) reason: FailureReason,
    pub(super) error: Error,
    pub(super) ids: Vec<RecordId>,
    pub(super) tries: u32,
}

impl Failure {
    /// Returns the reason for the failure.
    pub fn reason(&self) -> FailureReason {
        self.reason
    }

    /// Returns the error. If the handler returned an error, that is its [`source`](StdError::source).
    pub fn error(&self) -> &Error {
        &self.error
    }

    /// Returns the id of the record, or all ids of the batch.
    pub fn ids(&self) -> &[RecordId] {
        &self.ids
    }

    /// Returns the number of attempts so far.
    pub fn tries(&self) -> u32 {
        self.tries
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
        Failure { reason, error, ids: ids.to_vec(), tries }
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
        Failure { reason: FailureReason::Panic, error, ids: ids.to_vec(), tries }
    }

    pub(super) fn unreadable(ids: &[RecordId], error: Error) -> Self {
        Failure { reason: FailureReason::Unreadable, error, ids: ids.to_vec(), tries: 1 }
    }

    pub(super) fn unexpected(
        shared: &ConsumerShared,
        id: RecordId,
        expected: PayloadKind,
        found: PayloadKind,
    ) -> Self {
        let text = format!("record {id} is {}, {} was expected", found.name(), expected.name());
        Failure {
            reason: FailureReason::UnexpectedKind,
            error: failed(shared, text),
            ids: vec![id],
            tries: 1,
        }
    }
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

/// Wraps the handler's error as the source of an [`Error`].
#[derive(Debug)]
struct HandlerError(Box<dyn StdError + Send + Sync>);

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl StdError for HandlerError {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        // The handler's error itself, so that it can be downcast.
        Some(&*self.0)
    }
}
