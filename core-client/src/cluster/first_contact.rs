//! Connects a lazy client at its first call, and waits for a server that is starting.

use super::Cluster;
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    retry::ExactBackoff,
};
use futures::future::BoxFuture;
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until};

/// The delays between attempts.
const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_DELAY: Duration = Duration::from_millis(500);

/// The state of a client's search for its first node.
#[derive(Default)]
pub(super) struct FirstContact {
    is_made: AtomicBool,
    /// Held by the one call that tries to connect. If that call ends, the next takes over.
    connecting: tokio::sync::Mutex<()>,
    last_failure: Mutex<Option<Error>>,
}

impl FirstContact {
    pub(super) fn is_made(&self) -> bool {
        self.is_made.load(Ordering::Acquire)
    }

    pub(super) fn mark_made(&self) {
        self.is_made.store(true, Ordering::Release);
    }
}

impl Cluster {
    /// Waits until the client has found its cluster.
    ///
    /// # Errors
    /// As [`connect`](Self::connect), and `Closed`. `Unavailable` comes only at the caller's deadline or after the
    /// total timeout. The next call tries again.
    pub(crate) async fn ensure_connected(&self) -> Result<()> {
        if self.0.first_contact.is_made() { Ok(()) } else { self.wait_for_server().await }
    }

    /// The future is boxed, because every call would otherwise carry its state.
    fn wait_for_server(&self) -> BoxFuture<'_, Result<()>> {
        let started = Instant::now();
        let end = self.end().unwrap_or(started + self.settings().total_timeout.of(Duration::ZERO));
        let late = move || {
            let last = self.0.first_contact.last_failure.lock().clone();
            let silent = || Error::new(ErrorKind::Unavailable, "connect").with_message("check the address");
            let waited = end.saturating_duration_since(started);
            last.unwrap_or_else(silent)
                .map_message(|cause| format!("no server answered within {waited:.1?}: {cause}"))
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                () = self.closed() => Err(self.closed_error("connect")),
                connected = self.keep_connecting() => connected,
                () = sleep_until(end) => Err(late()),
            }
        })
    }

    async fn keep_connecting(&self) -> Result<()> {
        let contact = &self.0.first_contact;
        let _connecting = contact.connecting.lock().await;
        let mut delays = ExactBackoff::doubling(FIRST_DELAY, MAX_DELAY);
        while !contact.is_made() {
            match self.find_first_node().await {
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    *contact.last_failure.lock() = Some(error)
                }
                found => return found,
            }
            sleep(delays.next_delay()).await;
        }
        Ok(())
    }
}
