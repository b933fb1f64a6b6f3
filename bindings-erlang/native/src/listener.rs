//! Sends events to listener processes, each of which runs one application callback. Their backlog is bounded.

use crate::{message::send, reply::runtime};
use rustler::{Encoder, Env, LocalPid, Resource, ResourceArc, Term};
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};

mod atoms {
    rustler::atoms! { hstreamdb_notification, hstreamdb_listener_closed }
}

/// Maximum backlog of a listener. Further messages are dropped and counted, unless the listener is lossless.
const CAPACITY: usize = 1024;

/// State shared by the listener process and its sender. Erlang sees it as a reference.
pub struct Listener {
    process: LocalPid,
    is_lossless: bool,
    waiting: AtomicUsize,
    dropped: AtomicU64,
}

#[rustler::resource_impl]
impl Resource for Listener {}

/// Sends to a listener process. Dropping the last clone tells the process to exit.
#[derive(Clone)]
pub struct ListenerSender(Arc<Source>);

struct Source(ResourceArc<Listener>);

impl ListenerSender {
    fn new(process: LocalPid, is_lossless: bool) -> Self {
        let listener =
            Listener { process, is_lossless, waiting: AtomicUsize::new(0), dropped: AtomicU64::new(0) };
        ListenerSender(Arc::new(Source(ResourceArc::new(listener))))
    }

    /// Returns a sender if `term` is a pid.
    pub fn from_term(term: Term<'_>) -> Option<Self> {
        term.decode().ok().map(|process| ListenerSender::new(process, false))
    }

    /// Like `from_term`, but lossless. Callers must apply back-pressure with [`is_behind`](Self::is_behind).
    pub fn of_all(term: Term<'_>) -> Option<Self> {
        term.decode().ok().map(|process| ListenerSender::new(process, true))
    }

    /// Whether a lossless listener has reached its maximum backlog.
    pub fn is_behind(&self) -> bool {
        self.0.0.is_lossless && self.0.0.waiting.load(Relaxed) >= CAPACITY
    }

    /// Sends `{hstreamdb_notification, Listener, Dropped, What}`, where `Dropped` counts the messages dropped before
    /// it. Never blocks. Must not be called on a VM thread.
    pub fn notify(&self, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>) {
        let listener = &self.0.0;
        if listener.waiting.fetch_add(1, Relaxed) >= CAPACITY && !listener.is_lossless {
            listener.waiting.fetch_sub(1, Relaxed);
            listener.dropped.fetch_add(1, Relaxed);
            return;
        }
        let dropped = listener.dropped.swap(0, Relaxed);
        send(&listener.process, |env| {
            (atoms::hstreamdb_notification(), listener, dropped, build(env)).encode(env)
        });
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        // The last reference may be dropped on a VM thread, which cannot use `send`.
        let process = self.0.process;
        if let Ok(runtime) = runtime() {
            let _ = runtime.spawn_detached(async move {
                send(&process, |env| atoms::hstreamdb_listener_closed().encode(env));
            });
        }
    }
}

/// Reports that the process has handled a message.
#[rustler::nif]
fn notification_handled(listener: ResourceArc<Listener>) -> bool {
    listener.waiting.fetch_sub(1, Relaxed) > 0
}
