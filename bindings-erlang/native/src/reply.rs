//! The runtime, and answers from its threads to processes.

use crate::errors::error_term;
use hstreamdb::{
    Error, Result,
    bindings::{CancelToken, Handed, Runtime, RuntimeOptions},
};
use parking_lot::Mutex;
use rustler::{Encoder, Env, LocalPid, OwnedEnv, Resource, ResourceArc, Term};
use std::{
    future::Future,
    sync::{Arc, OnceLock},
};

mod atoms {
    rustler::atoms! { ok, delivered, hstreamdb }
}

/// The runtime of this VM, started by the first call.
///
/// # Errors
/// When the operating system gives no threads.
pub fn runtime() -> Result<Arc<Runtime>> {
    static RUNTIME: OnceLock<Result<Arc<Runtime>>> = OnceLock::new();
    RUNTIME
        .get_or_init(|| Runtime::start(RuntimeOptions { name: "hstreamdb-nif".into(), ..Default::default() }))
        .clone()
}

/// Sends a message that `build` makes; false when the process is gone. Not for threads of the VM.
pub fn send(to: &LocalPid, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>) -> bool {
    OwnedEnv::new().send_and_clear(to, build).is_ok()
}

type Build = Box<dyn for<'a> FnOnce(Env<'a>) -> Term<'a> + Send>;

/// Where the answer to a call goes.
enum ReplyState {
    /// To the process that waits.
    Caller(LocalPid),
    /// No process waits: it is kept for one that begins to.
    Kept(Option<Build>),
    /// It is on its way to a process.
    Sent(LocalPid),
    /// It is in the mailbox, or was taken out of it.
    Delivered,
}

/// A call on its way. Erlang has it as the reference that tags the answer.
pub struct Pending(Mutex<ReplyState>);

#[rustler::resource_impl]
impl Resource for Pending {}

impl Pending {
    /// The process gets the answer as a message, unless it is there already: then it stays until it is waited for.
    pub fn send_to(&self, process: LocalPid) {
        let mut state = self.0.lock();
        if matches!(*state, ReplyState::Kept(None)) {
            *state = ReplyState::Caller(process);
        }
    }
}

/// The one answer to a call.
pub struct Reply(ResourceArc<Pending>);

impl Reply {
    /// For the calling process, with the reference to return to it.
    pub fn new(env: Env<'_>) -> (Reply, Term<'_>) {
        let pending = ResourceArc::new(Pending(Mutex::new(ReplyState::Caller(env.pid()))));
        let tag = pending.encode(env);
        (Reply(pending), tag)
    }

    /// For a process that waits from [`Pending::send_to`] on, or from `wait_again/1`.
    pub fn kept() -> Reply {
        Reply(ResourceArc::new(Pending(Mutex::new(ReplyState::Kept(None)))))
    }

    /// What the caller has as the tag.
    pub fn tag(&self) -> ResourceArc<Pending> {
        self.0.clone()
    }

    /// Sends `{hstreamdb, Tag, Term}`, or keeps it while the caller does not wait; false when the caller is gone.
    pub fn answer(self, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a> + Send + 'static) -> bool {
        let to = {
            let mut state = self.0.0.lock();
            match &mut *state {
                ReplyState::Caller(to) => {
                    let to = *to;
                    *state = ReplyState::Sent(to);
                    to
                }
                ReplyState::Kept(answer) => {
                    *answer = Some(Box::new(build));
                    return true;
                }
                ReplyState::Sent(_) | ReplyState::Delivered => return false,
            }
        };
        deliver(&self.0, &to, build)
    }
}

impl Reply {
    /// Answers with what a reader handed out. It counts as read when the caller has it, otherwise it goes to the next one.
    pub fn hand(self, handed: Handed, encode: for<'a> fn(Env<'a>, &Handed) -> Term<'a>) {
        let to = {
            let mut state = self.0.0.lock();
            // One that has stopped waiting loses nothing: the next call gets it.
            let ReplyState::Caller(to) = *state else { return };
            *state = ReplyState::Sent(to);
            to
        };
        handed.deliver(|handed| deliver(&self.0, &to, |env| encode(env, handed)));
    }
}

fn deliver(
    pending: &ResourceArc<Pending>,
    to: &LocalPid,
    build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>,
) -> bool {
    let is_there = send(to, |env| (atoms::hstreamdb(), pending, build(env)).encode(env));
    *pending.0.lock() = ReplyState::Delivered;
    is_there
}

/// The caller stops waiting. After true no answer comes; after false it is there or on its way at this moment.
#[rustler::nif]
fn stop_waiting(pending: ResourceArc<Pending>) -> bool {
    let mut state = pending.0.lock();
    if let ReplyState::Caller(_) = *state {
        *state = ReplyState::Kept(None);
    }
    matches!(*state, ReplyState::Kept(_))
}

/// The calling process waits, perhaps again: an answer that was kept is sent now. `delivered` says that no other one comes.
#[rustler::nif]
fn wait_again<'a>(env: Env<'a>, pending: ResourceArc<Pending>) -> Term<'a> {
    let to = env.pid();
    let kept = {
        let mut state = pending.0.lock();
        match std::mem::replace(&mut *state, ReplyState::Caller(to)) {
            ReplyState::Kept(Some(build)) => {
                *state = ReplyState::Sent(to);
                build
            }
            ReplyState::Kept(None) | ReplyState::Caller(_) => return atoms::ok().encode(env),
            ReplyState::Sent(other) if other == to => {
                *state = ReplyState::Sent(to);
                return atoms::ok().encode(env);
            }
            ReplyState::Sent(_) | ReplyState::Delivered => {
                *state = ReplyState::Delivered;
                return atoms::delivered().encode(env);
            }
        }
    };
    let sent = runtime().and_then(|runtime| {
        runtime.spawn_detached(async move {
            deliver(&pending, &to, kept);
        })
    });
    match sent {
        Ok(()) => atoms::ok().encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// Runs `future` and answers the calling process with `encode(value)` or `{error, Map}`; returns the reference.
pub fn start<'a, T: Send + 'static>(
    env: Env<'a>,
    future: impl Future<Output = Result<T>> + Send + 'static,
    encode: impl for<'b> FnOnce(Env<'b>, T) -> Term<'b> + Send + 'static,
) -> Term<'a> {
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => return error_term(env, &error),
    };
    let (reply, tag) = Reply::new(env);
    runtime.spawn(&CancelToken::new(), future, move |result: Result<T, Error>| {
        reply.answer(|env| match result {
            Ok(value) => encode(env, value),
            Err(error) => error_term(env, &error),
        });
    });
    tag
}

/// Answer `ok`.
pub fn ok(env: Env<'_>, (): ()) -> Term<'_> {
    atoms::ok().encode(env)
}
