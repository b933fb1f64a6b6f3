//! The events that end a statement or a session early.

use crate::commands::{SessionState, Settings};
use crate::error::{Error, Result, code};
use crate::wire::Wire;
use futures::FutureExt;
use futures::future::{BoxFuture, Fuse};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// The time that an interrupted write gets to learn its outcome.
const WRITE_GRACE: Duration = Duration::from_secs(2);

pub(crate) struct Interrupts {
    cancels: watch::Receiver<()>,
    ended: Fuse<BoxFuture<'static, Error>>,
    draining: CancellationToken,
    /// The end of `statement_timeout`.
    deadline: Option<Instant>,
}

impl Interrupts {
    pub(crate) fn new(
        cancels: watch::Receiver<()>,
        ended: BoxFuture<'static, Error>,
        draining: CancellationToken,
    ) -> Interrupts {
        Interrupts { cancels, ended: ended.fuse(), draining, deadline: None }
    }

    pub(super) fn begin_statement(&mut self, settings: &Settings) {
        self.deadline = after(settings.statement_timeout());
    }

    /// Discards a cancel request that came after its statement had ended.
    pub(super) fn forget_cancel(&mut self) {
        self.cancels.mark_unchanged();
    }

    /// Completes when the session must end. `idle` is its state if the client has sent nothing since ReadyForQuery.
    pub(super) async fn between_messages(&mut self, idle: Option<&SessionState>) -> Error {
        let in_transaction = idle.is_some_and(|state| state.status() != b'I');
        let deadline = after(idle.and_then(|state| state.settings().idle_timeout(in_transaction)));
        // A client that loses its connection before COMMIT assumes that its writes are undone.
        let may_drain = idle.is_some_and(|state| !state.has_writes());
        let (code, setting) = match in_transaction {
            true => (code::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, "idle-in-transaction"),
            false => (code::IDLE_SESSION_TIMEOUT, "idle-session"),
        };
        tokio::select! {
            biased;
            error = &mut self.ended => error.fatal(),
            () = self.draining.cancelled(), if may_drain => shutting_down(),
            () = reached(deadline) => Error::new(code, format!("terminating connection due to {setting} timeout")).fatal(),
        }
    }

    /// Completes when the statement must end. A shutdown does not wait for an endless one.
    pub(super) async fn in_statement(&mut self, is_endless: bool) -> Error {
        let cause = tokio::select! {
            biased;
            error = &mut self.ended => return error.fatal(),
            () = self.draining.cancelled(), if is_endless => return shutting_down(),
            Ok(()) = self.cancels.changed() => {
                // If the statement completes all the same, the request stops the rest of its pipeline.
                self.cancels.mark_changed();
                "user request"
            }
            () = reached(self.deadline) => "statement timeout",
        };
        Error::new(code::QUERY_CANCELED, format!("canceling statement due to {cause}"))
    }

    /// Awaits work that changes nothing. It is dropped at an interrupt, or when the client vanishes.
    pub(super) async fn read<T>(
        &mut self,
        wire: &mut Wire,
        is_endless: bool,
        work: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            error = self.in_statement(is_endless) => Err(error),
            result = work => result,
            error = wire.closed() => Err(error),
        }
    }

    /// Awaits a write. It cannot be undone once it has started, so it is never reported as cancelled then.
    pub(super) async fn write<T>(&mut self, mut work: BoxFuture<'_, T>) -> Result<T> {
        if let Some(error) = tokio::task::unconstrained(self.in_statement(false)).now_or_never() {
            return Err(error);
        }
        let interrupt = tokio::select! {
            biased;
            outcome = &mut work => return Ok(outcome),
            error = self.in_statement(false) => error,
        };
        let Ok(outcome) = timeout(WRITE_GRACE, work).await else {
            let message = format!("{}: the statement may still take effect", interrupt.message);
            return Err(
                Error { code: code::STATEMENT_COMPLETION_UNKNOWN, message, ..interrupt }.after_write()
            );
        };
        if interrupt.is_fatal {
            self.ended = std::future::ready(interrupt).boxed().fuse();
        }
        Ok(outcome)
    }
}

fn after(time: Option<Duration>) -> Option<Instant> {
    time.and_then(|time| Instant::now().checked_add(time))
}

async fn reached(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

fn shutting_down() -> Error {
    Error::new(code::ADMIN_SHUTDOWN, "terminating connection because the node is shutting down")
        .with_hint("Connect again, to this or another node.")
        .fatal()
}
