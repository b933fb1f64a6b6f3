//! The runs of one task, as others see and end them.

use super::progress::Progress;
use hstream_cluster::ownership::Claim;
use hstream_store::background;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Delay between attempts to store a final status.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The runs of one task. Dropping it ends them at once.
#[derive(Debug)]
pub struct Runner {
    claim: Claim,
    progress: Arc<Progress>,
    stop_signal: StopSignal,
    /// Cancelled once they have ended and nothing is left of them.
    ended: CancellationToken,
}

/// How runs are told to end.
#[derive(Debug, Clone)]
pub struct StopSignal {
    /// In order. Cancelled with the claim, too.
    pub stop: CancellationToken,
    /// Now.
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
    /// Starts `runs`, which tell `progress` what they do and end when they are told to.
    pub fn start<F: Future<Output = ()> + Send + 'static>(
        claim: Claim,
        progress: Arc<Progress>,
        runs: impl FnOnce(StopSignal) -> F,
    ) -> Runner {
        let stop_signal = StopSignal { stop: claim.lost().child_token(), cut: CancellationToken::new() };
        let ended = CancellationToken::new();
        let (runs, when_dropped) = (runs(stop_signal.clone()), ended.clone().drop_guard());
        background::spawn(async move {
            let _ended = when_dropped;
            runs.await;
        });
        Runner { claim, progress, stop_signal, ended }
    }

    /// What the task does.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Whether what it reports is still so: another node may have the task otherwise.
    pub fn is_current(&self) -> bool {
        self.claim.is_valid()
    }

    /// Whether further runs follow, or one is under way.
    pub fn is_active(&self) -> bool {
        !self.stop_signal.stop.is_cancelled() && !self.has_ended()
    }

    /// Whether nothing of them is left.
    pub fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }

    /// Resolves when nothing of them is left.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Tells the present run to end in order and returns at once. It is cut off after `grace`.
    pub fn wind_down(&self, grace: Duration) {
        self.stop_signal.stop.cancel();
        // Only these: the runs end with the node, and so with the last holder of this.
        let (ended, cut) = (self.ended.clone(), self.stop_signal.cut.clone());
        background::spawn(async move {
            if timeout(grace, ended.cancelled()).await.is_err() {
                cut.cancel();
            }
        });
    }

    /// Ends the present run in order, within `grace`, and then all the same. Nothing of it is left on return.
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
