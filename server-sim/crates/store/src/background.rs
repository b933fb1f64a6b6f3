//! Task spawning for all server crates.

use futures::future::BoxFuture;
use tokio::task::JoinHandle;

/// Like [`tokio::spawn`], but boxes the future to reduce generated code.
///
/// The compiler instantiates tokio's task code four times per future type. Boxing leaves one future type per
/// output type.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(task)
}
