//! Selects the runtime for a client's background tasks.
//!
//! Connections, probes and discovery run as tasks, and a task ends with its runtime. A client uses the
//! runtime that created it while all calls come from there, which avoids cross-runtime wake-ups. A call from
//! elsewhere shows that the client may outlive that runtime, for example when several tests share it. The
//! client then starts its own runtime. Calls from outside any runtime use that one too.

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

/// The runtime of one client's background tasks.
#[derive(Debug)]
pub(crate) struct BackgroundRuntime {
    /// The runtime that created the client.
    first: Handle,
    own: OnceLock<Arc<Runtime>>,
    /// Held by the call that starts `own`.
    moving: Mutex<()>,
    /// Whether the client no longer depends on the first runtime.
    has_moved: AtomicBool,
}

impl BackgroundRuntime {
    /// Uses the caller's runtime, or starts one with `own_threads` or if the caller has none.
    ///
    /// # Errors
    /// `Internal` if threads cannot be spawned.
    pub(super) fn new(own_threads: bool) -> Result<Self> {
        let (first, own) = match Handle::try_current() {
            Ok(first) if !own_threads => (first, OnceLock::new()),
            _ => {
                let own = Runtime::start(RuntimeOptions::default())?;
                (own.handle().clone(), own.into())
            }
        };
        let has_moved = AtomicBool::new(own.get().is_some());
        Ok(BackgroundRuntime { first, own, moving: Mutex::default(), has_moved })
    }

    /// Returns the runtime for new background tasks.
    pub(crate) fn runtime(&self) -> &Handle {
        self.own.get().map_or(&self.first, |own| own.handle())
    }

    /// Spawns a task that other calls depend on.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        spawn_on(self.runtime(), work)
    }

    /// Whether the client has moved to its own runtime.
    pub(crate) fn has_moved(&self) -> bool {
        self.has_moved.load(Ordering::Acquire)
    }

    /// Starts the client's own runtime. Other threads wait until `clear` has removed the state tied to the
    /// first runtime.
    fn leave(&self, clear: impl FnOnce()) -> Result<()> {
        let _moving = self.moving.lock();
        if !self.has_moved() {
            let own = Runtime::start(RuntimeOptions::default())?;
            // Cannot fail: this is the only writer.
            let _ = self.own.set(own);
            clear();
            self.has_moved.store(true, Ordering::Release);
        }
        Ok(())
    }
}

impl Cluster {
    /// Runs an application call with the timers of the client's runtime. If the call comes from a different
    /// runtime than the first, the client moves to its own.
    pub(crate) fn on_client_runtime<'a, T>(
        &self,
        call: impl Future<Output = T> + Send + 'a,
    ) -> BoundCall<'a, T> {
        WithRuntime { runtime: self.foreign_runtime(), future: Box::pin(call) }
    }

    /// Returns the runtime for background tasks.
    pub(crate) fn background(&self) -> &BackgroundRuntime {
        &self.0.background
    }

    /// Returns the client's runtime, or `None` if the caller is already running on it.
    fn foreign_runtime(&self) -> Option<Handle> {
        let background = &self.0.background;
        let current = Handle::try_current().map(|current| current.id()).ok();
        if !background.has_moved() {
            if current == Some(background.first.id()) {
                return None;
            }
            tracing::debug!("the client is used by several runtimes and starts threads of its own");
            if let Err(error) = background.leave(|| self.restart_background_tasks()) {
                tracing::warn!(%error, "cannot start a background runtime; the client stays on its first runtime");
            }
        }
        let runtime = background.runtime();
        (current != Some(runtime.id())).then(|| runtime.clone())
    }

    /// Replaces the connections and tasks that would end with the first runtime.
    fn restart_background_tasks(&self) {
        self.0.pool.retain(|_| false);
        self.0.coalescing.clear();
        self.0.uplinks.retain(|_| false);
        if self.0.first_contact.is_made() {
            self.start_discovery();
        }
        for (address, suspicion) in self.0.members.suspicions() {
            self.start_probing(address, suspicion);
        }
    }
}

/// A type-erased application call.
///
/// Every crate that awaits an `async fn` recompiles its body, and everything that it awaits and spawns. A
/// plain function that returns this type is compiled once, in this crate, instead of in each binding and
/// program.
pub(crate) type BoundCall<'a, T> = WithRuntime<dyn Future<Output = T> + Send + 'a>;

/// A future that is polled in the context of `runtime`, if set. It is boxed because call futures are large
/// and nested.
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

/// Runs a future that needs timers, using those of `runtime` if the caller has no runtime.
pub(crate) fn with_timers<F: Future>(runtime: &Handle, future: F) -> WithRuntime<F> {
    let runtime = Handle::try_current().is_err().then(|| runtime.clone());
    WithRuntime { runtime, future: Box::pin(future) }
}
