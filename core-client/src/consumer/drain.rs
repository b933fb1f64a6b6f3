//! Graceful shutdown from outside the application's loop, such as on SIGTERM.

use super::deliveries::Begin;
use super::shared::{ConsumerShared, Deadlines};
use super::{Consumer, MAX_WAIT};
use crate::error::{ErrorKind, Result};
use crate::runtime::spawn_on;
use std::io;
use std::sync::Arc;
use std::time::Duration;

impl Consumer {
    /// Ends delivery and lets the application finish its work. Never blocks; later calls do nothing.
    ///
    /// No further handler starts, and [`next_batch`](Self::next_batch) returns `None`, but acknowledgements are
    /// still accepted. [`run`](Self::run) waits for its handlers, stops the consumer and returns `Ok`. An
    /// application that pulls batches calls [`stop`](Self::stop) after its loop.
    ///
    /// In any case the consumer stops within `timeout`, of which handlers get the same share as in `stop`.
    pub fn drain(&self, timeout: Duration) {
        if begin(&self.0.shared, timeout) {
            spawn_on(&self.0.runtime, stop_at_deadline(Arc::clone(&self.0.shared)));
        }
    }

    /// Waits until every pulled record has an outcome, or the consumer has ended. Call it after delivery has ended.
    #[doc(hidden)]
    pub async fn pulled_finished(&self) {
        let shared = &self.0.shared;
        let finished = shared
            .when_ready(|deliveries, _| if deliveries.has_pulled() { Begin::Later } else { Begin::Now });
        tokio::select! {
            _ = finished => {}
            () = ended(shared) => {}
        }
    }

    /// Calls [`drain`](Self::drain) when the process receives SIGTERM or SIGINT.
    ///
    /// The signals no longer end the process, even after the consumer has stopped. Return from `main` when
    /// [`run`](Self::run) returns. A program with other work should handle the signals itself and call `drain`.
    ///
    /// ```no_run
    /// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
    /// let consumer = client.consumer("billing").start().await?;
    /// consumer.stop_on_signal(std::time::Duration::from_secs(30))?;
    /// consumer.run_records(|record, _| async move { record.to_json().map(|json| println!("{json}")) }).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// `Internal` if the operating system refuses the signal handlers.
    pub fn stop_on_signal(&self, timeout: Duration) -> Result<()> {
        let shared = Arc::clone(&self.0.shared);
        let _runtime = self.0.runtime.enter();
        let signal = termination_signal().map_err(|error| {
            let failed = shared.error(ErrorKind::Internal, "listen for signals");
            failed.with_message(error.to_string()).with_source(error)
        })?;
        spawn_on(&self.0.runtime, async move {
            tokio::select! {
                () = ended(&shared) => return,
                () = signal => {}
            }
            if begin(&shared, timeout) {
                stop_at_deadline(shared).await;
            }
        });
        Ok(())
    }
}

/// Begins the drain. Returns false if it has already begun.
fn begin(shared: &ConsumerShared, timeout: Duration) -> bool {
    let deadlines = Deadlines::after(timeout.min(MAX_WAIT));
    let is_first = shared.drain.set(deadlines).is_ok();
    // A later drain does not shorten the first.
    shared.handlers.request_stop(shared.drain.get().unwrap_or(&deadlines).handlers);
    shared.end_delivery();
    is_first
}

async fn stop_at_deadline(shared: Arc<ConsumerShared>) {
    let Some(&deadlines) = shared.drain.get() else { return };
    tokio::select! {
        () = tokio::time::sleep_until(deadlines.handlers) => shared.request_stop(deadlines),
        () = ended(&shared) => {}
    }
    // If the consumer ended by itself, handlers may still be running.
    shared.settle(deadlines).await;
}

async fn ended(shared: &ConsumerShared) {
    let _ = shared.report.subscribe().wait_for(Option::is_some).await;
}

/// Installs the signal handlers, and returns a future that waits for the first signal.
#[cfg(unix)]
fn termination_signal() -> io::Result<impl Future<Output = ()> + use<>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(windows)]
fn termination_signal() -> io::Result<impl Future<Output = ()> + use<>> {
    let mut interrupt = tokio::signal::windows::ctrl_c()?;
    Ok(async move { _ = interrupt.recv().await })
}
