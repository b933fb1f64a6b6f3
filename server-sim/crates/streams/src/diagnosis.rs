//! Gives a server error its SQLSTATE, its position and its subject.
//!
//! A diagnosis that does not follow from the class is kept in `extra` of the [`ServerError`], and is taken out before
//! the error is shown or sent.

use crate::error::{Class, Code, ServerError};
use hstreamdb_proto::sql_error::{Diagnosis, Position, SqlState, Violation};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::borrow::Cow;

/// The only field of an `extra` that holds a [`Diagnosed`].
const FIELD: &str = "@diagnosed";

#[derive(Serialize, Deserialize)]
struct Diagnosed<'a> {
    status: i32,
    #[serde(borrow)]
    detail: Cow<'a, str>,
    /// See [`ServerError::explained`].
    is_explained: bool,
    state: &'a str,
    position: Option<Position>,
    message_start: usize,
    hint: Option<&'a str>,
    has_written: bool,
    violation: Option<Violation>,
}

impl ServerError {
    /// Creates an error whose detail is a whole sentence that names its subject.
    ///
    /// Use it where the class usually has only a name as its detail, or where callers would otherwise add the subject.
    pub fn explained(class: Class, text: impl Into<String>) -> ServerError {
        ServerError::new(class, text.into()).with_explanation()
    }

    /// Marks an error as if [`ServerError::explained`] had created it.
    #[must_use]
    pub fn with_explanation(self) -> ServerError {
        self.with(|diagnosed| diagnosed.is_explained = true)
    }

    /// Whether the error has the mark of [`ServerError::with_explanation`].
    pub fn is_explained(&self) -> bool {
        self.diagnosed().is_some_and(|inner| inner.is_explained)
    }

    /// Returns the name of the resource, if that is all the detail that the error has.
    pub fn subject(&self) -> Option<String> {
        let has_subject = self.class().is_some_and(has_name_as_detail) && !self.is_explained();
        has_subject.then(|| self.detail())
    }

    /// Adds the SQLSTATE and the position, which do not change the message.
    #[must_use]
    pub fn with_diagnosis(self, diagnosis: Diagnosis) -> ServerError {
        if self.known_diagnosis() == Some(diagnosis) {
            return self;
        }
        self.with(|diagnosed| {
            diagnosed.state = diagnosis.state.code();
            diagnosed.position = diagnosis.position;
            diagnosed.message_start = diagnosis.message_start;
        })
    }

    /// Adds advice, which only the PostgreSQL port shows. It does not leave this node.
    #[must_use]
    pub fn with_hint(self, hint: &str) -> ServerError {
        self.with(|diagnosed| diagnosed.hint = Some(hint))
    }

    /// Notes that an earlier step of the statement was applied. It does not leave this node.
    #[must_use]
    pub fn after_write(self) -> ServerError {
        self.with(|diagnosed| diagnosed.has_written = true)
    }

    /// Names the constraint that the statement has violated, if there is one.
    #[must_use]
    pub fn with_violation(self, violation: Option<Violation>) -> ServerError {
        match violation {
            Some(_) => self.with(|diagnosed| diagnosed.violation = violation),
            None => self,
        }
    }

    /// Returns the violated constraint, if the error names one.
    pub fn violation(&self) -> Option<Violation> {
        self.diagnosed()?.violation
    }

    /// Returns the advice for a PostgreSQL client, if there is any.
    pub fn hint(&self) -> Option<&str> {
        self.diagnosed()?.hint
    }

    /// Whether the failed statement has written something.
    pub fn has_written(&self) -> bool {
        self.diagnosed().is_some_and(|inner| inner.has_written)
    }

    /// Returns the detail without its stage and position.
    pub fn sentence(&self) -> String {
        let detail = self.detail();
        detail.get(self.diagnosis().message_start..).unwrap_or(&detail).to_owned()
    }

    /// Returns a copy with changed fields.
    fn with<'a>(&'a self, change: impl FnOnce(&mut Diagnosed<'a>)) -> ServerError {
        let Diagnosis { state, position, message_start } = self.diagnosis();
        let mut diagnosed = Diagnosed {
            status: self.code().into(),
            detail: self.detail().into(),
            is_explained: self.is_explained(),
            state: state.code(),
            position,
            message_start,
            hint: self.hint(),
            has_written: self.has_written(),
            violation: self.violation(),
        };
        change(&mut diagnosed);
        ServerError::new(self.class().unwrap_or(Class::Unclassified), json!({ FIELD: diagnosed }))
    }

    /// Adds a diagnosis that has only a SQLSTATE.
    #[must_use]
    pub fn with_state(self, state: SqlState) -> ServerError {
        self.with_diagnosis(Diagnosis::of(state))
    }

    /// Returns the diagnosis that the error was given, or else that of its class and status.
    pub fn diagnosis(&self) -> Diagnosis {
        let given = self.diagnosed().and_then(|Diagnosed { state, position, message_start, .. }| {
            Some(Diagnosis { state: SqlState::of_code(state)?, position, message_start })
        });
        given.unwrap_or_else(|| Diagnosis::of(state_of(self.class(), self.code())))
    }

    /// Like [`ServerError::diagnosis`], unless only the status is known. The outcome of a change can then be open.
    pub fn known_diagnosis(&self) -> Option<Diagnosis> {
        matches!(self, ServerError::Classified { .. }).then(|| self.diagnosis())
    }

    /// Returns the error as it was before [`ServerError::with_diagnosis`].
    pub fn bare(&self) -> Cow<'_, ServerError> {
        match (self.diagnosed(), self.class()) {
            (None, _) => Cow::Borrowed(self),
            (Some(inner), Some(class)) => Cow::Owned(ServerError::new(class, inner.detail)),
            (Some(inner), None) => Cow::Owned(ServerError::plain(inner.status.into(), inner.detail)),
        }
    }

    fn diagnosed(&self) -> Option<Diagnosed<'_>> {
        let ServerError::Classified { extra, .. } = self else { return None };
        Diagnosed::deserialize(extra.get(FIELD)?).ok()
    }
}

/// Whether the detail of a class is the name of a resource, as with upstream servers. It covers the classes that a
/// statement or the console can meet.
fn has_name_as_detail(class: Class) -> bool {
    use Class::*;
    matches!(
        class,
        StreamNotFound
            | StreamExists
            | ShardNotFound
            | ViewNotFound
            | ViewExists
            | FoundAssociatedView
            | QueryNotFound
            | QueryExists
            | QueryNotRunning
            | QueryNotTerminated
            | ConnectorNotFound
            | ConnectorExists
            | NonExistentStream
            | SubscriptionNotFound
            | SubscriptionIsDeleting
            | SubscriptionInvalidError
            | FoundActiveConsumers
    )
}

fn state_of(class: Option<Class>, status: Code) -> SqlState {
    use Class::*;
    match (class, status) {
        (Some(InvalidQuerySql), _) => SqlState::InvalidStatement,
        (Some(StreamNotFound | ViewNotFound | TableNotFound | NonExistentStream | ShardNotFound), _) => {
            SqlState::UndefinedTable
        }
        (Some(StreamExists | ViewExists), _) | (None, Code::AlreadyExists) => SqlState::DuplicateTable,
        (Some(InvalidStreamName | InvalidQueryId | InvalidViewId | InvalidConnectorName), _) => {
            SqlState::InvalidName
        }
        (Some(FoundSubscription | FoundAssociatedView), _) => SqlState::DependentObjects,
        (Some(DuplicateKey), _) => SqlState::UniqueViolation,
        (Some(NullViolation), _) => SqlState::NotNullViolation,
        (Some(CardinalityViolation), _) => SqlState::CardinalityViolation,
        (Some(QueryOutOfMemory), _) => SqlState::OutOfMemory,
        (Some(QueryLimitExceeded | InvalidRecordSize), _) => SqlState::LimitExceeded,
        (Some(QueryEngineFailed), _) => SqlState::InternalError,
        (Some(QueryNeedsUpgrade | InvalidSqlStatement), _) | (_, Code::Unimplemented) => {
            SqlState::Unsupported
        }
        (Some(QueryStateUnreadable | DecodeHStreamRecordErr), _) | (_, Code::DataLoss) => {
            SqlState::DataCorrupted
        }
        (Some(WrongServer), _) | (_, Code::Unavailable) => SqlState::CannotConnectNow,
        (_, Code::InvalidArgument | Code::OutOfRange) => SqlState::InvalidParameterValue,
        (_, Code::NotFound) => SqlState::UndefinedObject,
        (_, Code::AlreadyExists) => SqlState::DuplicateObject,
        (_, Code::PermissionDenied) => SqlState::InsufficientPrivilege,
        (_, Code::Unauthenticated) => SqlState::InvalidAuthorization,
        (_, Code::ResourceExhausted) => SqlState::InsufficientResources,
        // Not 40001, on which applications repeat the earlier statements of their transaction.
        (_, Code::FailedPrecondition | Code::Aborted) => SqlState::WrongObjectState,
        (_, Code::Cancelled | Code::DeadlineExceeded) => SqlState::QueryCanceled,
        (_, Code::Ok | Code::Unknown | Code::Internal) => SqlState::InternalError,
    }
}
