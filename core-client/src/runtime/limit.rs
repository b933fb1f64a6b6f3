//! The per-call deadline that a binding sets with [`Runtime::spawn_within`](super::Runtime::spawn_within).
//!
//! Where possible the call enforces the deadline itself, so that its error can say what it was waiting for.

use crate::{error::Error, options::MAX_DURATION, stall::sleep_excluding_stalls};
use futures::{FutureExt as _, future::Either};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep_until, timeout_at};

tokio::task_local! {
    static LIMIT: Option<CallLimit>;
}

/// Extra time for a call that enforces its own deadline to return its result.
const RESULT_GRACE: Duration = Duration::from_millis(250);

/// The deadline of one call.
#[derive(Debug, Clone)]
pub(crate) struct CallLimit {
    end: Instant,
    is_enforced: Arc<AtomicBool>,
}

impl CallLimit {
    /// Creates a deadline `limit` from now.
    pub fn new(limit: Duration) -> Self {
        CallLimit { end: Instant::now() + limit.min(MAX_DURATION), is_enforced: Arc::default() }
    }

    /// Runs `call` with `limit` as its task-local deadline.
    pub fn set_for<F: Future>(limit: Option<Self>, call: F) -> impl Future<Output = F::Output> {
        LIMIT.scope(limit, call)
    }

    /// Returns the deadline of the current call, if it has one. The code that calls this must enforce the deadline.
    pub fn end() -> Option<Instant> {
        let limit = LIMIT.try_with(Clone::clone).ok().flatten()?;
        limit.is_enforced.store(true, Ordering::Relaxed);
        Some(limit.end)
    }

    /// Runs `part` of the current call, and fails with `error` if the deadline passes first.
    ///
    /// # Errors
    /// Those of `part`, and `error`.
    pub fn keep<T>(
        part: impl Future<Output = Result<T, Error>>,
        error: impl FnOnce() -> Error,
    ) -> impl Future<Output = Result<T, Error>> {
        match CallLimit::end() {
            Some(end) => {
                let in_time = timeout_at(end, part);
                Either::Left(in_time.map(|outcome| outcome.unwrap_or_else(|_| Err(error()))))
            }
            None => Either::Right(part),
        }
    }

    /// Waits until the deadline has passed, plus a grace period if the call enforces the deadline itself.
    pub async fn exceeded(&self) {
        sleep_until(self.end).await;
        if self.is_enforced.load(Ordering::Relaxed) {
            sleep_excluding_stalls(RESULT_GRACE).await;
        }
    }
}
