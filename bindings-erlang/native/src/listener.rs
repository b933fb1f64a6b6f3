//! Processes that are told what happens: each runs one function of the application. What waits for it is bounded.

use crate::reply::{runtime, send};
use rustler::{Encoder, Env, LocalPid, Resource, ResourceArc, Term};
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

mod atoms {
    rustler::atoms! { hstreamdb_told, hstreamdb_over }
}

/// Messages that may wait in the process; more are dropped and counted, unless it must hear all.
const CAPACITY: usize = 1024;

/// What the process and its source share. Erlang has it as a reference.
pub struct Listener {
    process: LocalPid,
    hears_all: bool,
    waiting: AtomicUsize,
    dropped: AtomicU64,
}

#[rustler::resource_impl]
impl Resource for Listener {}

/// The way to the process. When the last clone is dropped, it is told that nothing more comes.
#[derive(Clone)]
pub struct ListenerSender(Arc<Source>);

struct Source(ResourceArc<Listener>);

impl ListenerSender {
    fn new(process: LocalPid, hears_all: bool) -> Self {
        let listener =
            Listener { process, hears_all, waiting: AtomicUsize::new(0), dropped: AtomicU64::new(0) };
        ListenerSender(Arc::new(Source(ResourceArc::new(listener))))
    }

    /// The speaker to the process that `term` is, if it is one.
    pub fn from_term(term: Term<'_>) -> Option<Self> {
        term.decode().ok().map(|process| ListenerSender::new(process, false))
    }

    /// The same to one that must hear all: nothing is dropped, and [`is_behind`](Self::is_behind) says when to make nothing new
    /// to be told.
    pub fn of_all(term: Term<'_>) -> Option<Self> {
        term.decode().ok().map(|process| ListenerSender::new(process, true))
    }

    /// Whether the process hears all and does not keep up.
    pub fn is_behind(&self) -> bool {
        self.0.0.hears_all && self.0.0.waiting.load(Relaxed) >= CAPACITY
    }

    /// Sends `{hstreamdb_told, Listener, Dropped, What}`: `Dropped` messages were left out before. Never waits; not for threads
    /// of the VM.
    pub fn notify(&self, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>) {
        let listener = &self.0.0;
        if listener.waiting.fetch_add(1, Relaxed) >= CAPACITY && !listener.hears_all {
            listener.waiting.fetch_sub(1, Relaxed);
            listener.dropped.fetch_add(1, Relaxed);
            return;
        }
        let dropped = listener.dropped.swap(0, Relaxed);
        send(&listener.process, |env| (atoms::hstreamdb_told(), listener, dropped, build(env)).encode(env));
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        // The last reference may go on a thread of the VM, where nothing can be sent this way.
        let process = self.0.process;
        if let Ok(runtime) = runtime() {
            let _ = runtime.spawn_detached(async move {
                send(&process, |env| atoms::hstreamdb_over().encode(env));
            });
        }
    }
}

/// The process has dealt with a message.
#[rustler::nif]
fn heard(listener: ResourceArc<Listener>) -> bool {
    listener.waiting.fetch_sub(1, Relaxed) > 0
}
