//! Work that a call leaves to the runtime.

use crate::runtime::spawn_on;
use std::thread;
use tokio::{runtime::Handle, sync::oneshot};

/// Runs `work` on the runtime. Where that has ended, `work` is dropped on a thread of its own, and tells its outcome from
/// there: never inside the call that leaves it here, which may hold a lock that the application's completion takes.
pub(super) fn run(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) {
    let (sender, receiver) = oneshot::channel();
    drop(spawn_on(runtime, async move {
        if let Ok(work) = receiver.await {
            work.await;
        }
    }));
    if let Err(work) = sender.send(Box::pin(work)) {
        // Without a thread for it, it is dropped here all the same.
        drop(thread::Builder::new().name("hstreamdb-end".into()).spawn(move || drop(work)));
    }
}
