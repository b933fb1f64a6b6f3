//! The time limit that a caller in another language has set for one call. The call keeps to it by itself where it can, because it knows
//! what it waits for; see [`Runtime::spawn_within`](super::Runtime::spawn_within).

use crate::{error::Error, options::MAX_DURATION};
use futures::{FutureExt as _, future::Either};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

tokio::task_local! {
    static LIMIT: Option<CallLimit>;
}

/// How long a call that keeps to its limit may take to say how it ended.
const RESULT_GRACE: Duration = Duration::from_millis(250);

/// The limit of one call.
#[derive(Debug, Clone)]
pub(crate) struct CallLimit {
    end: Instant,
    is_kept: Arc<AtomicBool>,
}

impl CallLimit {
    /// A limit from now on.
    pub fn new(limit: Duration) -> Self {
        CallLimit { end: Instant::now() + limit.min(MAX_DURATION), is_kept: Arc::default() }
    }

    /// Runs a call that can ask for this limit.
    pub fn set_for<F: Future>(limit: Option<Self>, call: F) -> impl Future<Output = F::Output> {
        LIMIT.scope(limit, call)
    }

    /// When the present call has to be over, if its caller has set a limit. Code that asks for it ends the call by itself then.
    pub fn end() -> Option<Instant> {
        let limit = LIMIT.try_with(Clone::clone).ok().flatten()?;
        limit.is_kept.store(true, Ordering::Relaxed);
        Some(limit.end)
    }

    /// The outcome of a part of the present call, or `error` if the call's time is over first.
    ///
    /// # Errors
    /// Those of the part, and `error`.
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

    /// Resolves when the time is over and the call does not end by itself.
    pub async fn exceeded(&self) {
        sleep_until(self.end).await;
        if self.is_kept.load(Ordering::Relaxed) {
            sleep(RESULT_GRACE).await;
        }
    }
}
