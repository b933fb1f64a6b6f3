//! The runtime that runs the background work of a client.
//!
//! Connections, probes and the refresh of the node list are tasks, and a task ends with its runtime. A client uses the runtime that it
//! was made in as long as all calls come from there: nothing has to pass from one runtime to another then. A call from elsewhere shows
//! that the client may outlive that runtime, as one does that tests with a runtime each share. From then on the client has threads of its
//! own. Calls from outside of any runtime use them, too.

use super::Cluster;
use crate::{
    error::Result,
    lock::Mutex,
    runtime::{Runtime, RuntimeOptions, spawn_on},
};
use std::{
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};
use tokio::{runtime::Handle, task::JoinHandle};

/// Where the background work of one client runs.
#[derive(Debug)]
pub(crate) struct BackgroundRuntime {
    /// Where the client was made.
    first: Handle,
    own: OnceLock<Arc<Runtime>>,
    /// Held by the call that starts `own`.
    moving: Mutex<()>,
    /// Nothing of the first runtime is in use any more.
    has_moved: AtomicBool,
}

impl BackgroundRuntime {
    /// The caller's runtime, or one of the client's own if it has none.
    ///
    /// # Errors
    /// `Internal` if the system gives no threads.
    pub(super) fn new() -> Result<Self> {
        let (first, own) = match Handle::try_current() {
            Ok(first) => (first, OnceLock::new()),
            Err(_) => {
                let own = Runtime::start(RuntimeOptions::default())?;
                (own.handle().clone(), own.into())
            }
        };
        let has_moved = AtomicBool::new(own.get().is_some());
        Ok(BackgroundRuntime { first, own, moving: Mutex::default(), has_moved })
    }

    /// The runtime for background work that begins now.
    pub(crate) fn runtime(&self) -> &Handle {
        self.own.get().map_or(&self.first, |own| own.handle())
    }

    /// Starts work that other calls depend on.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        spawn_on(self.runtime(), work)
    }

    /// Whether the client has left the runtime that it was made in.
    pub(crate) fn has_moved(&self) -> bool {
        self.has_moved.load(Ordering::Acquire)
    }

    /// Starts threads of the client's own. Calls of other threads wait until `clear` has removed what belongs to the first runtime.
    fn leave(&self, clear: impl FnOnce()) -> Result<()> {
        let _moving = self.moving.lock();
        if !self.has_moved() {
            let own = Runtime::start(RuntimeOptions::default())?;
            // Set by this place alone.
            let _ = self.own.set(own);
            clear();
            self.has_moved.store(true, Ordering::Release);
        }
        Ok(())
    }
}

impl Cluster {
    /// Runs a call of the application with the timers of the client's runtime, and moves the client to threads of its own if the
    /// call comes from another runtime than the first one.
    pub(crate) fn on_client_runtime<'a, T>(
        &self,
        call: impl Future<Output = T> + Send + 'a,
    ) -> BoundCall<'a, T> {
        WithRuntime { runtime: self.foreign_runtime(), future: Box::pin(call) }
    }

    /// The runtime for background work that begins now.
    pub(crate) fn background(&self) -> &BackgroundRuntime {
        &self.0.background
    }

    /// The client's runtime, unless the caller is in it.
    fn foreign_runtime(&self) -> Option<Handle> {
        let background = &self.0.background;
        let current = Handle::try_current().map(|current| current.id()).ok();
        if !background.has_moved() {
            if current == Some(background.first.id()) {
                return None;
            }
            tracing::debug!("the client is used by several runtimes and starts threads of its own");
            if let Err(error) = background.leave(|| self.restart_background_tasks()) {
                tracing::warn!(%error, "the client goes on in the runtime that it was made in");
            }
        }
        let runtime = background.runtime();
        (current != Some(runtime.id())).then(|| runtime.clone())
    }

    /// Puts new work in the place of what the first runtime takes along when it ends.
    fn restart_background_tasks(&self) {
        self.0.pool.retain(|_| false);
        self.0.coalescing.clear();
        self.start_discovery();
        for (address, suspicion) in self.0.members.suspicions() {
            self.start_probing(address, suspicion);
        }
    }
}

/// A call of the application, whose type does not name its code.
///
/// Every crate that awaits an `async fn` compiles its body again, and all that it awaits and spawns. A plain function that returns this type
/// ends that chain: what it runs is compiled once, in this crate, and not in each binding and program.
pub(crate) type BoundCall<'a, T> = WithRuntime<dyn Future<Output = T> + Send + 'a>;

/// A future that has the timers of a runtime, or those of its caller. On the heap: futures of calls are large, and contain each other.
pub(crate) struct WithRuntime<F: ?Sized> {
    runtime: Option<Handle>,
    future: Pin<Box<F>>,
}

impl<F: Future + ?Sized> Future for WithRuntime<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let WithRuntime { runtime, future } = &mut *self;
        let _inside = runtime.as_ref().map(Handle::enter);
        future.as_mut().poll(context)
    }
}

/// Runs a future that needs timers: with those of `runtime` if the caller is in no runtime.
pub(crate) fn with_timers<F: Future>(runtime: &Handle, future: F) -> WithRuntime<F> {
    let runtime = Handle::try_current().is_err().then(|| runtime.clone());
    WithRuntime { runtime, future: Box::pin(future) }
}
