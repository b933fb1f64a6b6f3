//! Starting tasks, for all crates of the server.

use futures::future::BoxFuture;
use tokio::task::JoinHandle;

/// As [`tokio::spawn`], whose code the compiler copies four times for each type of future. Here there is one type for each output.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: BoxFuture<'static, T> = Box::pin(task);
    tokio::spawn(task)
}
