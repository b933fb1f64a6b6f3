//! A query that starts in the background when it is called. Its first use waits for the outcome.

use crate::{caller::Caller, fork_guard::ForkGuard, lock::lock};
use hstreamdb::{
    Client, Error, ErrorKind, Parameters, Result,
    bindings::{CancelToken, QueryDelivery, UnreadError, WriteBarrier, write_barrier},
};
use pyo3::Python;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::watch;

/// The queries of the program. Locked only while holding the GIL, and therefore never during a fork.
static ALL: Mutex<Vec<ForkGuard<Weak<QueryStart>>>> = Mutex::new(Vec::new());

/// Logs the unread errors of the rows that the program still holds at its exit.
pub fn log_unread_errors(_py: Python<'_>) {
    let all = std::mem::take(&mut *lock(&ALL));
    for start in all.iter().filter(|start| start.is_same_process()).filter_map(|start| start.upgrade()) {
        start.closing();
    }
}

/// The start of one query. Dropping it cancels the start or ends the query.
pub struct QueryStart {
    /// `None` while the query is starting.
    outcome: watch::Sender<Option<Result<QueryDelivery, UnreadError>>>,
    cancel: CancelToken,
    /// An asyncio caller can append before the query has started. A push query must still see those records.
    barrier: Mutex<Option<WriteBarrier>>,
    may_emit_changes: bool,
}

impl QueryStart {
    pub fn spawn(
        client: &Client,
        caller: &Caller,
        sql: &str,
        parameters: Parameters,
        stored: bool,
    ) -> Arc<Self> {
        let start = Arc::new(QueryStart {
            outcome: watch::Sender::new(None),
            cancel: CancelToken::new(),
            barrier: Mutex::new((!caller.is_blocking() && !stored).then(|| write_barrier(client))),
            may_emit_changes: sql.to_ascii_uppercase().contains("EMIT"),
        });
        let client = client.clone();
        let sql = sql.to_owned();
        let weak = Arc::downgrade(&start);
        let starting = async move { QueryDelivery::open(&client, &sql, &parameters, stored).await };
        caller.runtime().spawn(&start.cancel, starting, move |outcome| {
            if let Some(start) = weak.upgrade() {
                start.finish(outcome);
            }
        });
        start
    }

    /// Registers the query for [`log_unread_errors`].
    pub fn report_at_exit(self: &Arc<Self>, _py: Python<'_>) {
        let mut all = lock(&ALL);
        if all.len() == all.capacity() {
            all.retain(|start| start.strong_count() > 0);
        }
        all.push(ForkGuard::new(Arc::downgrade(self)));
    }

    /// Stores the outcome, unless the query was closed first.
    fn finish(&self, outcome: Result<QueryDelivery>) {
        self.outcome
            .send_modify(|stored| _ = stored.get_or_insert_with(|| outcome.map_err(UnreadError::new)));
        drop(lock(&self.barrier).take());
    }

    /// Lets writes proceed when the caller waits for the start or the whole result, so that a slow read of a view
    /// does not delay other tasks.
    pub fn release_writes(&self) {
        if !self.may_emit_changes {
            drop(lock(&self.barrier).take());
        }
    }

    /// Waits until the query has started or failed.
    pub async fn finished(&self) {
        // It cannot fail, because `self` has the sender.
        let _ = self.outcome.subscribe().wait_for(Option::is_some).await;
    }

    /// Waits for the query, or for the error that the application then gets.
    pub async fn wait(&self) -> Result<QueryDelivery> {
        self.finished().await;
        self.get()
    }

    /// Returns the query if it has started.
    pub fn get(&self) -> Result<QueryDelivery> {
        match &*self.outcome.borrow() {
            Some(outcome) => outcome.as_ref().cloned().map_err(UnreadError::read),
            None => Err(closed("it is still starting: use `async with`, or `await rows`")),
        }
    }

    /// Returns the query to close. A query that has not started is cancelled and marked as closed.
    pub fn closing(&self) -> Option<QueryDelivery> {
        let mut started = None;
        self.outcome.send_modify(|stored| match stored {
            Some(Ok(query)) => started = Some(query.clone()),
            _ => *stored = Some(Err(UnreadError::new(closed("it was closed; make a new one")))),
        });
        self.cancel.cancel();
        started
    }
}

impl Drop for QueryStart {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

fn closed(message: &'static str) -> Error {
    Error::new(ErrorKind::Closed, "rows").with_message(message)
}
