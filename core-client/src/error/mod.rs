//! The crate's error type.

mod advice;
mod http_response;
mod kind;
mod status;
mod transport;
mod unseen;

pub(crate) use http_response::HttpResponse;
pub use kind::ErrorKind;
pub(crate) use unseen::UnseenRecords;

use hstreamdb_proto::sql_error::{Position, with_position};
use serde_json::Value;
use std::{borrow::Cow, error::Error as StdError, fmt, sync::Arc, time::Duration};

/// Maximum length of the resource in an error: enough for a 255-character name and its context.
const MAX_RESOURCE_CHARS: usize = 400;

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error type of this crate.
///
/// An error records the operation, the resource, the node and the server's response. It displays as one line and is
/// cheap to clone. Use [`kind`](Self::kind), [`is_retryable`](Self::is_retryable) and
/// [`may_have_been_applied`](Self::may_have_been_applied) to decide how to handle it.
///
/// ```
/// use hstreamdb::{Error, ErrorKind};
/// let error = Error::new(ErrorKind::NotFound, "delete stream").with_resource("orders");
/// assert_eq!(error.to_string(), r#"delete stream "orders": not found"#);
/// ```
#[derive(Clone)]
pub struct Error(Arc<Inner>);

#[derive(Clone)]
struct Inner {
    kind: ErrorKind,
    operation: Cow<'static, str>,
    resource: Option<String>,
    node: Option<String>,
    status: Option<u8>,
    http_status: Option<u16>,
    code: Option<i32>,
    message: String,
    extra: Option<Value>,
    sqlstate: Option<String>,
    position: Option<Position>,
    remedy: Option<&'static str>,
    retryable: bool,
    may_have_been_applied: bool,
    transport: bool,
    other_cluster: bool,
    tries: u32,
    elapsed: Duration,
    source: Option<Arc<dyn StdError + Send + Sync>>,
    /// For a failed append: its counter, and the number of records that this error stands for.
    unseen: Option<(UnseenRecords, u64)>,
}

impl Error {
    /// Creates an error of the given kind for an operation such as `create stream`.
    pub fn new(kind: ErrorKind, operation: impl Into<Cow<'static, str>>) -> Self {
        Error(Arc::new(Inner {
            kind,
            operation: operation.into(),
            resource: None,
            node: None,
            status: None,
            http_status: None,
            code: None,
            message: String::new(),
            extra: None,
            sqlstate: None,
            position: None,
            remedy: None,
            retryable: matches!(kind, ErrorKind::Unavailable | ErrorKind::Routing | ErrorKind::Overloaded),
            may_have_been_applied: kind == ErrorKind::OutcomeUnknown,
            transport: false,
            other_cluster: false,
            tries: 1,
            elapsed: Duration::ZERO,
            source: None,
            unseen: None,
        }))
    }

    /// Sets the resource, such as a stream or a subscription. Text beyond 400 characters is truncated.
    #[must_use]
    pub fn with_resource(mut self, resource: impl Into<String>) -> Self {
        let mut resource = resource.into();
        if let Some((end, _)) = resource.char_indices().nth(MAX_RESOURCE_CHARS) {
            resource.truncate(end);
            resource.push('…');
        }
        self.inner_mut().resource = Some(resource);
        self
    }

    /// Sets the node where the error occurred, as `host:port`.
    #[must_use]
    pub fn with_node(mut self, node: impl fmt::Display) -> Self {
        self.inner_mut().node = Some(node.to_string());
        self
    }

    /// Sets the message.
    #[must_use]
    pub fn with_message(mut self, message: impl Into<String>) -> Self {
        self.inner_mut().message = message.into();
        self
    }

    /// Applies `change` to the message, and to the detail if that is a string.
    #[must_use]
    pub(crate) fn map_message(mut self, change: impl Fn(&str) -> String) -> Self {
        let inner = self.inner_mut();
        inner.message = change(&inner.message);
        if let Some(Value::String(detail)) = &mut inner.extra {
            *detail = change(detail);
        }
        self
    }

    /// Replaces the operation, for a call that is one step of a larger operation.
    #[must_use]
    pub fn with_operation(mut self, operation: impl Into<Cow<'static, str>>) -> Self {
        self.inner_mut().operation = operation.into();
        self
    }

    /// Replaces the kind. The predicates are unchanged, except that `OutcomeUnknown` is never retryable and always
    /// may have been applied.
    #[must_use]
    pub fn with_kind(mut self, kind: ErrorKind) -> Self {
        let inner = self.inner_mut();
        inner.kind = kind;
        if kind == ErrorKind::OutcomeUnknown {
            inner.may_have_been_applied = true;
            inner.retryable = false;
        }
        self
    }

    /// Sets the number of attempts and their total duration.
    #[must_use]
    pub fn with_tries(mut self, tries: u32, elapsed: Duration) -> Self {
        let inner = self.inner_mut();
        inner.tries = tries;
        inner.elapsed = elapsed;
        self
    }

    /// Sets the value of [`may_have_been_applied`](Self::may_have_been_applied).
    #[must_use]
    pub fn with_may_have_been_applied(mut self, unclear: bool) -> Self {
        self.inner_mut().may_have_been_applied = unclear;
        self
    }

    /// Sets the value of [`is_retryable`](Self::is_retryable).
    #[must_use]
    pub fn with_retryable(mut self, retryable: bool) -> Self {
        self.inner_mut().retryable = retryable;
        self
    }

    /// Sets the value of `is_transport`.
    #[must_use]
    pub(crate) fn with_transport(mut self, transport: bool) -> Self {
        self.inner_mut().transport = transport;
        self
    }

    /// Sets the underlying error.
    #[must_use]
    pub fn with_source(mut self, source: impl StdError + Send + Sync + 'static) -> Self {
        self.inner_mut().source = Some(Arc::new(source));
        self
    }

    /// Sets the server error code, for input that the client rejects for the same reason as a server would.
    #[must_use]
    pub fn with_code(mut self, code: i32) -> Self {
        self.inner_mut().code = Some(code);
        self
    }

    /// Makes [`mark_seen`](Self::mark_seen) subtract `records` from `counter`.
    #[must_use]
    pub(crate) fn counted_in(mut self, counter: UnseenRecords, records: u64) -> Self {
        self.inner_mut().unseen = Some((counter, records));
        self
    }

    /// Records that the application has received this error of an append.
    pub(crate) fn mark_seen(&self) {
        if let Some((counter, records)) = &self.0.unseen {
            counter.subtract(*records);
        }
    }

    /// Returns the category of the error.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the operation that failed, such as `create stream`.
    pub fn operation(&self) -> &str {
        &self.0.operation
    }

    /// Returns the resource of the operation, such as a stream or a subscription.
    pub fn resource(&self) -> Option<&str> {
        self.0.resource.as_deref()
    }

    /// Returns the gRPC status code, if a gRPC call failed.
    pub fn status(&self) -> Option<u8> {
        self.0.status
    }

    /// Internal. Returns the status of a response that was not gRPC, such as that of a gateway or a web server.
    #[doc(hidden)]
    pub fn http_status(&self) -> Option<u16> {
        self.0.http_status
    }

    #[must_use]
    pub(crate) fn with_http_status(mut self, status: Option<u16>) -> Self {
        self.inner_mut().http_status = status;
        self
    }

    /// Returns the server's error code, if it sent one.
    pub fn code(&self) -> Option<i32> {
        self.0.code
    }

    /// PostgreSQL's code for the kind of error that the server has reported, such as `23505` for a duplicate key.
    /// Upstream servers report none.
    pub fn sqlstate(&self) -> Option<&str> {
        self.0.sqlstate.as_deref()
    }

    /// The line and the column of the error in its SQL statement. Both start at 1, and columns count characters.
    pub fn position(&self) -> Option<(usize, usize)> {
        self.0.position
    }

    /// Moves the position, also in the message.
    #[must_use]
    pub(crate) fn with_position(mut self, new: Position) -> Self {
        let old = self.inner_mut().position.replace(new).unwrap_or(new);
        self.map_message(|text| with_position(text, old, new))
    }

    /// Returns the message, which is the server's if it sent one. It may be empty if the kind is self-explanatory.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the detail that the server added: a string, a number or an object.
    pub fn extra(&self) -> Option<&Value> {
        self.0.extra.as_ref()
    }

    /// Returns [`extra`](Self::extra) as JSON text.
    pub fn extra_json(&self) -> Option<String> {
        self.0.extra.as_ref().map(Value::to_string)
    }

    /// Returns the node where the error occurred, as `host:port`.
    pub fn node(&self) -> Option<&str> {
        self.0.node.as_deref()
    }

    /// Returns the number of attempts.
    pub fn tries(&self) -> u32 {
        self.0.tries
    }

    /// Returns whether the same call may succeed later with the same input.
    pub fn is_retryable(&self) -> bool {
        self.0.retryable
    }

    /// Returns whether the call may have taken effect despite the error. If so, a retry could apply it twice.
    pub fn may_have_been_applied(&self) -> bool {
        self.0.may_have_been_applied
    }

    /// Whether the connection failed, as opposed to the server rejecting the call.
    pub(crate) fn is_transport(&self) -> bool {
        self.0.transport
    }

    /// Ends the text of an error of this kind with `remedy`, a template for [`crate::spelling::advice`].
    #[must_use]
    pub(crate) fn with_remedy_for(mut self, kind: ErrorKind, remedy: &'static str) -> Self {
        if self.kind() == kind {
            self.inner_mut().remedy = Some(remedy);
        }
        self
    }

    fn inner_mut(&mut self) -> &mut Inner {
        Arc::make_mut(&mut self.0)
    }
}

/// The phrase that servers use when a failed call may have taken effect.
const APPLIED: &str = "may have been applied";
/// The advice for an error with an unknown outcome.
const CHECK: &str = "check before repeating it";

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = &*self.0;
        f.write_str(&inner.operation)?;
        match &inner.resource {
            // Composed resources such as `stream "orders" shard 7` bring their own quotes.
            Some(resource) if resource.contains('"') => write!(f, " {resource}")?,
            Some(resource) => write!(f, " {resource:?}")?,
            None => {}
        }
        if let Some(node) = &inner.node {
            write!(f, " at {node}")?;
        }
        write!(f, ": {}", inner.kind.words())?;
        if inner.tries > 1 {
            write!(f, " after {} tries in {:.1} s", inner.tries, inner.elapsed.as_secs_f64())?;
        }
        if !inner.message.is_empty() {
            write!(f, ": {}", inner.message)?;
        }
        // The refusal of a connector's configuration is an object, of which only the message is for people.
        let is_refusal = inner.code == Some(hstreamdb_proto::api::ErrorCode::ConnectorCheckFailed as i32);
        match inner.extra.as_ref().map(|extra| extra.get("message").filter(|_| is_refusal).unwrap_or(extra)) {
            Some(Value::String(text)) => write!(f, " ({text})")?,
            Some(other) => write!(f, " ({other})")?,
            None => {}
        }
        let detail = inner.extra.as_ref().and_then(Value::as_str).unwrap_or(&inner.message);
        if inner.may_have_been_applied {
            // The server's message may already say so.
            let is_said = inner.message.contains(APPLIED);
            // So may an earlier error that the message ends with.
            if !inner.message.ends_with(CHECK) {
                f.write_str(if is_said { "; " } else { "; it may have been applied, " })?;
                f.write_str(CHECK)?;
            }
        } else if let Some(advice) = advice::advice(inner, detail) {
            write!(f, "; {advice}")?;
        }
        Ok(())
    }
}

/// `unwrap` and `?` in `main` print this form, so it has the whole displayed line, with its advice.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = &*self.0;
        let mut fields = f.debug_struct("Error");
        fields.field("kind", &inner.kind).field("message", &format_args!("{self}"));
        for (name, number) in [("status", inner.status.map(i32::from)), ("code", inner.code)] {
            if let Some(number) = number {
                fields.field(name, &number);
            }
        }
        fields
            .field("retryable", &inner.retryable)
            .field("may_have_been_applied", &inner.may_have_been_applied);
        if let Some(source) = &inner.source {
            fields.field("source", &format_args!("{source}"));
        }
        fields.finish_non_exhaustive()
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.0.source.as_deref().map(|source| source as &(dyn StdError + 'static))
    }
}

#[cfg(test)]
mod tests;
