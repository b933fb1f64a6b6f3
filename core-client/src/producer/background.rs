//! Spawns a producer's background work.

use crate::runtime::spawn_on;
use std::thread;
use tokio::{runtime::Handle, sync::oneshot};

/// Runs `work` on the runtime.
///
/// If the runtime has shut down, `work` is dropped on a new thread and reports its outcome from there. The
/// caller may hold a lock that the application's completion callback needs.
pub(super) fn run(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) {
    let (sender, receiver) = oneshot::channel();
    drop(spawn_on(runtime, async move {
        if let Ok(work) = receiver.await {
            work.await;
        }
    }));
    if let Err(work) = sender.send(Box::pin(work)) {
        // If the thread cannot be spawned, `work` is dropped here.
        drop(thread::Builder::new().name("hstreamdb-end".into()).spawn(move || drop(work)));
    }
}
