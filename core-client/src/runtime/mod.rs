//! Runtime support for bindings: an owned, fork-aware tokio runtime, calls that complete through a callback,
//! blocking waits that allow signal handling, and a bounded log queue.

mod cancel;
mod limit;
mod log_queue;
mod side_effects;

pub use cancel::CancelToken;
pub(crate) use limit::CallLimit;
pub use log_queue::{LogLevel, LogLine, LogQueue};
pub(crate) use side_effects::SideEffects;

use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use futures::{FutureExt as _, future::BoxFuture};
use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    runtime::{Builder, Handle},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

/// Options for [`Runtime::start`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuntimeOptions {
    /// Number of worker threads, from 1 to 256. Default: 2.
    pub worker_threads: usize,
    /// Name of the threads. Default: `hstreamdb`.
    pub name: String,
}

impl Default for RuntimeOptions {
    fn default() -> Self {
        RuntimeOptions { worker_threads: 2, name: "hstreamdb".into() }
    }
}

/// A thread pool that a binding owns and runs the client on.
///
/// Dropping it stops the threads without waiting for them. In a forked child the threads do not exist, so every call
/// fails immediately with `Closed`.
pub struct Runtime {
    handle: Handle,
    /// Present until shutdown.
    threads: Mutex<Option<tokio::runtime::Runtime>>,
    /// Fires at shutdown: every spawned call ends as `Closed`.
    closed: CancellationToken,
    process: u32,
}

impl Runtime {
    /// Starts the threads.
    ///
    /// # Errors
    /// `InvalidArgument` if the number of threads is out of range, `Internal` if the threads cannot be created.
    pub fn start(options: RuntimeOptions) -> Result<Arc<Runtime>> {
        if !(1..=256).contains(&options.worker_threads) {
            return Err(Error::new(ErrorKind::InvalidArgument, "start runtime")
                .with_resource("worker_threads")
                .with_message(format!("{} is outside 1 to 256", options.worker_threads)));
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(options.worker_threads)
            // Name resolution and reading certificates are the only blocking work.
            .max_blocking_threads(8)
            .thread_name(options.name)
            .enable_all()
            .build()
            .map_err(|error| {
                Error::new(ErrorKind::Internal, "start runtime")
                    .with_message(error.to_string())
                    .with_source(error)
            })?;
        Ok(Arc::new(Runtime {
            handle: runtime.handle().clone(),
            threads: Mutex::new(Some(runtime)),
            closed: CancellationToken::new(),
            process: std::process::id(),
        }))
    }

    /// Returns the tokio handle, for tasks that end with the runtime.
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Internal. Polls a future once on the calling thread. If that gives no result, [`spawn`](Self::spawn) it.
    #[doc(hidden)]
    pub fn poll_now<F: Future + Unpin>(&self, future: &mut F) -> Option<F::Output> {
        let _inside = self.handle.enter();
        future.now_or_never()
    }

    /// Checks that the runtime is running and was started by this process. Call it at every entry point of a
    /// binding.
    ///
    /// # Errors
    /// `Closed` after shutdown, or in a forked child (the message has both process ids).
    pub fn check_process(&self) -> Result<()> {
        check_fork(self.process, std::process::id())?;
        if self.closed.is_cancelled() {
            return Err(closed("the runtime was shut down"));
        }
        Ok(())
    }

    /// Runs a future and calls `done` exactly once, usually on a runtime thread.
    ///
    /// `done` receives the result, `Cancelled` if the token fires first, or `Closed` at shutdown. If
    /// [`check_process`](Self::check_process) fails, `done` is called before this function returns.
    ///
    /// A cancelled future is dropped, but requests that it has already sent may still be applied. The error reports
    /// whether it sent a request with side effects.
    pub fn spawn<T, F>(&self, cancel: &CancelToken, future: F, done: impl FnOnce(Result<T>) + Send + 'static)
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.spawn_within(None, cancel, future, done);
    }

    /// Like [`spawn`](Self::spawn), with a time limit. Client calls enforce the limit themselves and report what
    /// they were waiting for. Any other future fails with `Timeout`.
    pub fn spawn_within<T, F>(
        &self,
        limit: Option<Duration>,
        cancel: &CancelToken,
        future: F,
        done: impl FnOnce(Result<T>) + Send + 'static,
    ) where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.spawn_boxed(limit, cancel, Box::pin(future), Done(Some(Box::new(done))));
    }

    /// Takes a boxed future, so that it is monomorphised per result type rather than per call site.
    fn spawn_boxed<T: Send + 'static>(
        &self,
        limit: Option<Duration>,
        cancel: &CancelToken,
        future: BoxFuture<'static, Result<T>>,
        done: Done<T>,
    ) {
        if let Err(error) = self.check_process() {
            done.call(Err(error));
            return;
        }
        let cancel = cancel.clone();
        let closed_token = self.closed.clone();
        spawn_on(&self.handle, async move {
            let changes = SideEffects::default();
            let result = {
                let call_limit = limit.map(CallLimit::new);
                let mut future = pin!(CallLimit::set_for(call_limit.clone(), changes.noted_of(future)));
                // `done` must be called even after a panic.
                let guarded = std::future::poll_fn(|context| {
                    catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))).unwrap_or_else(|_| {
                        std::task::Poll::Ready(Err(Error::new(ErrorKind::Internal, "run call")
                            .with_message("the call panicked; this is a bug in the client")))
                    })
                });
                tokio::select! {
                    biased;
                    // Poll the call first, so that a ready result is not discarded.
                    result = guarded => Ok(result),
                    () = closed_token.cancelled() => Ok(Err(closed("the runtime was shut down"))),
                    () = cancel.cancelled() => Err((ErrorKind::Cancelled, "the caller cancelled it".to_owned())),
                    () = exceeded(call_limit) => {
                        let limit = limit.unwrap_or_default();
                        Err((ErrorKind::Timeout, format!("it did not end within {limit:?}")))
                    }
                }
            };
            // The call has been dropped, which may have undone its side effects.
            done.call(result.unwrap_or_else(|(kind, message)| Err(ended(kind, &changes, message))));
        });
    }

    /// Runs a future and blocks the calling thread until it completes.
    ///
    /// The thread calls `on_tick` every `tick` (at least 1 ms), so that a binding can check for signals. An error
    /// from `on_tick` ends the wait.
    ///
    /// Must not be called from a runtime thread.
    ///
    /// # Errors
    /// The error of the future or of `on_tick`; `Closed` at shutdown or if [`check_process`](Self::check_process)
    /// fails.
    pub fn block_on<T, F>(
        &self,
        future: F,
        tick: Duration,
        mut on_tick: impl FnMut() -> Result<()>,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let tick = tick.max(Duration::from_millis(1));
        let cancel = CancelToken::new();
        // Cancel the future on every exit, including a panic in `on_tick`.
        let _guard = cancel.guard();
        let (send, receive) = std::sync::mpsc::sync_channel(1);
        self.spawn(&cancel, future, move |result| {
            // The receiver is gone when a tick ended the wait.
            let _ = send.send(result);
        });
        loop {
            match receive.recv_timeout(tick) {
                Ok(result) => return result,
                Err(std::sync::mpsc::RecvTimeoutError::Timeout) => {
                    check_fork(self.process, std::process::id())?;
                    on_tick()?;
                }
                Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => {
                    return Err(closed("the runtime was shut down"));
                }
            }
        }
    }

    /// Starts a background task, such as one that forwards events. It ends with the runtime.
    ///
    /// # Errors
    /// `Closed` as for [`check_process`](Self::check_process).
    pub fn spawn_detached(&self, future: impl Future<Output = ()> + Send + 'static) -> Result<()> {
        self.check_process()?;
        let closed = self.closed.clone();
        spawn_on(&self.handle, async move {
            tokio::select! {
                biased;
                () = closed.cancelled() => {}
                () = future => {}
            }
        });
        Ok(())
    }

    /// Fails every call with `Closed` and waits up to `timeout` for the threads to exit. Returns whether they did.
    ///
    /// Later calls return true immediately. So does a call in a forked child, which has no threads to join.
    ///
    /// Close clients first, because this does not flush. Must not be called from a runtime thread.
    pub fn shutdown(&self, timeout: Duration) -> bool {
        // Touch nothing in a forked child: a thread of the parent may have held a lock.
        if self.process != std::process::id() {
            return true;
        }
        self.closed.cancel();
        let Some(runtime) = self.threads.lock().take() else { return true };
        let started = Instant::now();
        runtime.shutdown_timeout(timeout);
        // tokio does not report success, but it returns early if all threads have exited.
        started.elapsed() < timeout
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        let runtime = self.threads.get_mut().take();
        if self.process == std::process::id() {
            self.closed.cancel();
            if let Some(runtime) = runtime {
                // Joining could deadlock when the last owner is a runtime thread.
                runtime.shutdown_background();
            }
        } else {
            // In a forked child, both may contain locks held by threads of the parent.
            std::mem::forget(runtime);
            std::mem::forget(std::mem::take(&mut self.closed));
        }
    }
}

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runtime")
            .field("process", &self.process)
            .field("closed", &self.closed.is_cancelled())
            .finish_non_exhaustive()
    }
}

/// Starts a task. The future is boxed, because tokio's code for tasks is compiled four times for each type of future.
pub(crate) fn spawn_on<T: Send + 'static>(
    runtime: &Handle,
    work: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    runtime.spawn::<BoxFuture<'static, T>>(Box::pin(work))
}

/// A callback that runs exactly once, even if its task is dropped unpolled at shutdown.
struct Done<T>(Option<Callback<T>>);

type Callback<T> = Box<dyn FnOnce(Result<T>) + Send>;

impl<T> Done<T> {
    fn call(mut self, result: Result<T>) {
        if let Some(callback) = self.0.take() {
            callback(result);
        }
    }
}

impl<T> Drop for Done<T> {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(Err(closed("the runtime was shut down")));
        }
    }
}

fn closed(message: &'static str) -> Error {
    Error::new(ErrorKind::Closed, "use client").with_message(message)
}

/// Builds the error for a call that was aborted before it had a result.
fn ended(kind: ErrorKind, changes: &SideEffects, message: impl Into<String>) -> Error {
    Error::new(kind, "run call").with_message(message).with_may_have_been_applied(changes.are_possible())
}

/// Waits until the limit is exceeded, or indefinitely if there is none.
async fn exceeded(limit: Option<CallLimit>) {
    match limit {
        Some(limit) => limit.exceeded().await,
        None => std::future::pending().await,
    }
}

/// Fails if the process id has changed. The ids are parameters so that tests need not fork.
fn check_fork(started_in: u32, now: u32) -> Result<()> {
    if started_in == now {
        return Ok(());
    }
    Err(Error::new(ErrorKind::Closed, "use client").with_message(format!(
        "this client was opened in process {started_in}, this is process {now}; open a new one after fork"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    const LONG: Duration = hstream_testkit::HANG_TIMEOUT;

    fn runtime() -> Arc<Runtime> {
        Runtime::start(RuntimeOptions::default()).unwrap()
    }

    fn outcome<T: Send + 'static>(
        runtime: &Runtime,
        cancel: &CancelToken,
        future: impl Future<Output = Result<T>> + Send + 'static,
    ) -> mpsc::Receiver<Result<T>> {
        let (send, receive) = mpsc::channel();
        runtime.spawn(cancel, future, move |result| send.send(result).unwrap());
        receive
    }

    #[test]
    fn a_result_arrives_once() {
        let runtime = runtime();
        let receive = outcome(&runtime, &CancelToken::new(), async { Ok(5) });
        assert_eq!(receive.recv_timeout(LONG).unwrap().unwrap(), 5);
        assert!(receive.recv_timeout(LONG).is_err(), "the callback is gone after its one call");
    }

    #[test]
    fn cancelling_ends_a_call_that_would_never_end() {
        let runtime = runtime();
        let cancel = CancelToken::new();
        let receive = outcome(&runtime, &cancel, std::future::pending::<Result<()>>());
        cancel.cancel();
        let error = receive.recv_timeout(LONG).unwrap().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Cancelled);
    }

    #[test]
    fn timed_out_call_reports_whether_it_may_have_been_applied() {
        let runtime = runtime();
        let end = |future: futures::future::BoxFuture<'static, Result<()>>| {
            let (send, receive) = mpsc::channel();
            let done = move |result: Result<()>| send.send(result.unwrap_err()).unwrap();
            runtime.spawn_within(Some(Duration::from_millis(1)), &CancelToken::new(), future, done);
            let error = receive.recv_timeout(LONG).unwrap();
            assert_eq!(error.kind(), ErrorKind::Timeout);
            error.may_have_been_applied()
        };
        let reads = async { std::future::pending().await };
        let writes = async {
            SideEffects::begin();
            std::future::pending().await
        };
        let failed_to = async {
            SideEffects::begin();
            SideEffects::fail();
            std::future::pending().await
        };
        let cleans_up = SideEffects::none_of(async {
            SideEffects::begin();
            std::future::pending().await
        });
        let ended: [futures::future::BoxFuture<'static, _>; 4] =
            [Box::pin(reads), Box::pin(writes), Box::pin(failed_to), Box::pin(cleans_up)];
        assert_eq!(ended.map(end), [false, true, false, false]);
    }

    #[test]
    fn shutdown_ends_calls_as_closed_and_is_idempotent() {
        let runtime = runtime();
        let receive = outcome(&runtime, &CancelToken::new(), std::future::pending::<Result<()>>());
        assert!(runtime.shutdown(LONG));
        assert!(runtime.shutdown(LONG));
        assert_eq!(receive.recv_timeout(LONG).unwrap().unwrap_err().kind(), ErrorKind::Closed);
        let receive = outcome(&runtime, &CancelToken::new(), async { Ok(()) });
        assert_eq!(receive.recv_timeout(LONG).unwrap().unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(runtime.check_process().unwrap_err().kind(), ErrorKind::Closed);
    }

    #[test]
    fn a_panic_becomes_an_error() {
        let runtime = runtime();
        let receive = outcome(&runtime, &CancelToken::new(), async {
            if std::hint::black_box(true) {
                panic!("on purpose");
            }
            Ok(())
        });
        assert_eq!(receive.recv_timeout(LONG).unwrap().unwrap_err().kind(), ErrorKind::Internal);
    }

    #[test]
    fn blocking_wakes_for_signals_and_their_error_ends_it() {
        let runtime = runtime();
        let mut ticks = 0;
        let result = runtime.block_on(std::future::pending::<Result<()>>(), Duration::from_millis(1), || {
            ticks += 1;
            if ticks == 3 { Err(Error::new(ErrorKind::Cancelled, "interrupt")) } else { Ok(()) }
        });
        assert_eq!((result.unwrap_err().kind(), ticks), (ErrorKind::Cancelled, 3));
        assert_eq!(runtime.block_on(async { Ok(7) }, LONG, || Ok(())).unwrap(), 7);
    }

    #[test]
    fn fork_check_error_names_both_process_ids() {
        assert!(check_fork(10, 10).is_ok());
        let error = check_fork(10, 11).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Closed);
        assert!(error.to_string().contains("opened in process 10, this is process 11"), "{error}");
    }

    #[test]
    fn forked_child_refuses_calls_and_joins_no_threads() {
        // Simulate a forked child: the same memory, another process id.
        let mut child = Arc::into_inner(runtime()).unwrap();
        child.process = child.process.wrapping_add(1);
        assert!(child.check_process().unwrap_err().message().contains("after fork"));
        let receive = outcome(&child, &CancelToken::new(), async { Ok(()) });
        assert_eq!(receive.recv_timeout(LONG).unwrap().unwrap_err().kind(), ErrorKind::Closed);
        assert!(child.shutdown(Duration::ZERO));
    }

    #[test]
    fn numbers_of_threads_out_of_range_are_refused() {
        for worker_threads in [0, 257] {
            let options = RuntimeOptions { worker_threads, ..RuntimeOptions::default() };
            assert_eq!(Runtime::start(options).unwrap_err().kind(), ErrorKind::InvalidArgument);
        }
    }
}
