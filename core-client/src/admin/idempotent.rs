//! Creates a stream or a subscription unless it exists.
//!
//! The creation comes first, because only the server can decide between callers that race. No server support is needed.

use crate::{
    client::Client,
    cluster::with_timers,
    error::{Error, ErrorKind, Result},
    retry::ExactBackoff,
    warning::warn,
};
use hstreamdb_proto::management::Comparison;
use std::time::Duration;

/// Waits before further attempts, if the existing resource is incomplete, not visible yet or deleted meanwhile.
const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRIES: usize = 5;

/// An existing resource.
pub(super) struct Existing<T> {
    pub resource: T,
    pub comparison: Comparison,
    /// Whether another caller may still be creating it.
    pub may_be_incomplete: bool,
}

impl Client {
    /// Calls `create`. If the resource exists, or the token may not create it, returns what `inspect` finds instead.
    ///
    /// # Errors
    /// `FailedPrecondition` if the existing resource conflicts with the options, or the errors of the two functions.
    pub(super) async fn create_unless_exists<T, Created, Inspected>(
        &self,
        create: impl Fn() -> Created,
        inspect: impl Fn() -> Inspected,
    ) -> Result<T>
    where
        Created: Future<Output = Result<T>>,
        Inspected: Future<Output = Result<Existing<T>>>,
    {
        let is_refusal =
            |error: &Error| matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::PermissionDenied);
        let mut delays = ExactBackoff::doubling(FIRST_DELAY, MAX_DELAY).take(MAX_RETRIES);
        loop {
            let refusal = match create().await {
                Err(error) if is_refusal(&error) => error,
                created => return created,
            };
            let delay = match (inspect().await, delays.next()) {
                (Ok(Existing { may_be_incomplete: true, .. }), Some(delay)) => delay,
                (Ok(existing), _) => return accept(existing, &refusal),
                (Err(error), Some(delay))
                    if error.kind() == ErrorKind::NotFound && refusal.kind() == ErrorKind::AlreadyExists =>
                {
                    delay
                }
                (Err(error), _)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
                {
                    return Err(refusal);
                }
                (Err(error), _) => return Err(error),
            };
            with_timers(self.cluster.background().runtime(), async { tokio::time::sleep(delay).await }).await;
        }
    }
}

fn accept<T>(existing: Existing<T>, refusal: &Error) -> Result<T> {
    match existing.comparison {
        Comparison::Same => {}
        Comparison::Differs(text) => warn(&text),
        Comparison::Conflicts(text) => {
            return Err(
                Error::new(ErrorKind::FailedPrecondition, refusal.operation().to_owned()).with_message(text)
            );
        }
    }
    Ok(existing.resource)
}
