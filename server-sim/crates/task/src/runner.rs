//! The handle that observes and stops the run loop of a task.

use super::progress::Progress;
use hstream_cluster::ownership::Claim;
use hstream_store::background;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Delay between attempts to store a final status.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A handle to the run loop of one task. Dropping it aborts the loop.
#[derive(Debug)]
pub struct Runner {
    claim: Claim,
    progress: Arc<Progress>,
    stop_signal: StopSignal,
    /// Cancelled once the run loop has ended and released its resources.
    ended: CancellationToken,
}

/// The tokens that tell a run loop to stop.
#[derive(Debug, Clone)]
pub struct StopSignal {
    /// Requests a graceful stop. Also cancelled when the claim is lost.
    pub stop: CancellationToken,
    /// Requests an immediate abort.
    pub cut: CancellationToken,
}

impl StopSignal {
    /// Repeats `write` until it returns true or the task is stopped.
    ///
    /// A task stores its final status this way. Without that status, it would run again after a restart of the node.
    pub async fn retry_write<F: Future<Output = bool>>(&self, write: impl Fn() -> F) {
        while !write().await {
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = sleep(WRITE_RETRY_DELAY) => {}
            }
        }
    }
}

impl Runner {
    /// Spawns the run loop `runs`. It must report to `progress` and obey the [`StopSignal`].
    pub fn start<F: Future<Output = ()> + Send + 'static>(
        claim: Claim,
        progress: Arc<Progress>,
        runs: impl FnOnce(StopSignal) -> F,
    ) -> Runner {
        let stop_signal = StopSignal { stop: claim.lost().child_token(), cut: CancellationToken::new() };
        let ended = CancellationToken::new();
        // Without the box, the task would have room for this large future twice: as a capture, and while awaiting it.
        let runs = Box::pin(runs(stop_signal.clone()));
        let when_dropped = ended.clone().drop_guard();
        background::spawn(async move {
            let _ended = when_dropped;
            runs.await;
        });
        Runner { claim, progress, stop_signal, ended }
    }

    /// Returns the live status of the task.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns whether the claim is still valid. If not, another node may run the task, and the
    /// progress is stale.
    pub fn is_current(&self) -> bool {
        self.claim.is_valid()
    }

    /// Returns whether a run is in progress or scheduled.
    pub fn is_active(&self) -> bool {
        !self.stop_signal.stop.is_cancelled() && !self.has_ended()
    }

    /// Returns whether the run loop has ended.
    pub fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }

    /// Waits until the run loop has ended.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Requests a graceful stop and returns at once. The run is aborted after `grace`.
    pub fn wind_down(&self, grace: Duration) {
        self.stop_signal.stop.cancel();
        // Capture only the tokens, so that dropping the runner still aborts the run loop.
        let ended = self.ended.clone();
        let cut = self.stop_signal.cut.clone();
        background::spawn(async move {
            if timeout(grace, ended.cancelled()).await.is_err() {
                cut.cancel();
            }
        });
    }

    /// Stops the run loop gracefully, aborts it after `grace`, and waits until it has ended.
    pub async fn end(&self, grace: Duration) {
        self.stop_signal.stop.cancel();
        if timeout(grace, self.ended()).await.is_err() {
            self.stop_signal.cut.cancel();
            self.ended().await;
        }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.stop_signal.cut.cancel();
        self.stop_signal.stop.cancel();
    }
}
