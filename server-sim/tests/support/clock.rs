//! Controls tokio's clock in tests whose store has its own threads. A merely paused clock would run ahead while they
//! work.

use super::DEADLINE;
use futures::FutureExt as _;
use std::sync::mpsc;
use std::time::Duration;
use tokio::time;

/// Moves a running clock forward, without letting another task run.
pub fn jump(duration: Duration) {
    time::pause();
    // The first poll moves the clock.
    let _ = time::advance(duration).now_or_never();
    time::resume();
}

/// Runs a test that has `start_paused` while no time passes, so that it fails if it waits for a timer.
pub async fn without_timers(test: impl Future<Output = ()>) {
    let (_running, ended) = mpsc::channel::<()>();
    // A paused clock does not advance while a blocking task runs.
    let hang = tokio::task::spawn_blocking(move || ended.recv_timeout(DEADLINE));
    tokio::select! {
        biased;
        _ = hang => panic!("the test waits for a timer, or hangs"),
        () = test => {}
    }
}
