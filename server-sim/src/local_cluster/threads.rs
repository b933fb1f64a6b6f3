//! A tokio runtime that can be dropped in any context.

use super::error::TestClusterError;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

/// Timeout for blocking work, such as a file read, at shutdown. Async tasks end at their next await.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// A runtime whose drop does not block, so that it can be dropped in async code.
#[derive(Debug)]
pub(super) struct Threads(Option<Runtime>);

impl Threads {
    /// Starts a runtime with `workers` threads called `name`.
    pub(super) fn start(
        name: String,
        workers: usize,
        node: Option<u32>,
    ) -> Result<Threads, TestClusterError> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(workers).thread_name(name).enable_all();
        if let Some(node) = node {
            builder.on_thread_start(move || crate::log_output::of_node(node));
        }
        let runtime =
            builder.build().map_err(|source| TestClusterError::Machine { what: "start threads", source })?;
        Ok(Threads(Some(runtime)))
    }

    /// Returns the handle for spawning tasks.
    pub(super) fn handle(&self) -> Option<&Handle> {
        self.0.as_ref().map(Runtime::handle)
    }

    /// On a new thread, drops every task, waits for all threads to end, drops `rest` and signals the
    /// receiver.
    pub(super) fn end<T: Send + 'static>(mut self, rest: T) -> oneshot::Receiver<()> {
        let (done, ended) = oneshot::channel();
        let Some(runtime) = self.0.take() else { return ended };
        let end = move || {
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            drop(rest);
            // Fails if the caller is not waiting.
            let _ = done.send(());
        };
        if let Err(error) = std::thread::Builder::new().name("hstream-end".into()).spawn(end) {
            // The closure was dropped, and the runtime with it, without waiting.
            tracing::warn!(%error, "cannot spawn a thread to shut down a runtime");
        }
        ended
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
