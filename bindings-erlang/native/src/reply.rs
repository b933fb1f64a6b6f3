//! The core's runtime, and replies from its threads to Erlang processes.

use crate::{
    errors::error_term,
    message::{Transfer, send_by},
};
use hstreamdb::{
    Error, Posted, Result,
    bindings::{CallFailures, CancelToken, PendingDelivery, Runtime, RuntimeOptions},
};
use parking_lot::Mutex;
use rustler::{Atom, Encoder, Env, LocalPid, OwnedBinary, Resource, ResourceArc, Term};
use std::{
    future::Future,
    sync::{Arc, OnceLock},
    time::Duration,
};

mod atoms {
    rustler::atoms! { ok, sending, delivered, hstreamdb }
}

/// The runtime of this VM, started by the first call.
///
/// # Errors
/// Fails if the operating system cannot create threads.
pub fn runtime() -> Result<Arc<Runtime>> {
    static RUNTIME: OnceLock<Result<Arc<Runtime>>> = OnceLock::new();
    RUNTIME
        .get_or_init(|| Runtime::start(RuntimeOptions { name: "hstreamdb-nif".into(), ..Default::default() }))
        .clone()
}

type Build = Box<dyn for<'a> FnOnce(Env<'a>) -> Term<'a> + Send>;

/// The process that gets a reply.
struct Waiter {
    process: LocalPid,
    /// The encoded reference that tags the reply, if not the call's own.
    mark: Option<OwnedBinary>,
}

/// The delivery state of a call's reply.
enum ReplyState {
    /// This process is waiting.
    Caller(Waiter),
    /// No process is waiting. The reply is kept until one does.
    Kept(Option<Build>),
    /// The reply is being sent to this process.
    Sent(LocalPid),
    /// The reply has reached the mailbox.
    Delivered,
}

impl ReplyState {
    fn caller(process: LocalPid) -> ReplyState {
        ReplyState::Caller(Waiter { process, mark: None })
    }

    /// Returns the waiting process, to which the reply must now be sent.
    fn begin_sending(&mut self) -> Option<Waiter> {
        let ReplyState::Caller(Waiter { process, mark }) = self else { return None };
        let waiter = Waiter { process: *process, mark: mark.take() };
        *self = ReplyState::Sent(waiter.process);
        Some(waiter)
    }
}

/// A pending call. Erlang sees it as the reference that tags the reply.
pub struct Pending {
    state: Mutex<ReplyState>,
    /// The errors in the reply to an append.
    pub failures: CallFailures,
    /// The handle for withdrawing an append.
    pub posted: OnceLock<Posted>,
    /// The atom for an absent value in the error of an append.
    pub absent: OnceLock<Atom>,
}

#[rustler::resource_impl]
impl Resource for Pending {}

impl Pending {
    fn new(state: ReplyState) -> ResourceArc<Self> {
        ResourceArc::new(Pending {
            state: Mutex::new(state),
            failures: CallFailures::default(),
            posted: OnceLock::new(),
            absent: OnceLock::new(),
        })
    }

    /// Directs the reply to `process`. A reply that already exists is kept until it is awaited.
    pub fn send_to(&self, process: LocalPid) {
        let mut state = self.state.lock();
        if matches!(*state, ReplyState::Kept(None)) {
            *state = ReplyState::caller(process);
        }
    }
}

/// The single reply to a call.
pub struct Reply(ResourceArc<Pending>);

impl Reply {
    /// Creates a reply for the calling process, and the reference to return to it.
    pub fn new(env: Env<'_>) -> (Reply, Term<'_>) {
        let pending = Pending::new(ReplyState::caller(env.pid()));
        let tag = pending.encode(env);
        (Reply(pending), tag)
    }

    /// Creates a reply that is kept until [`Pending::send_to`] or `wait_again/2`.
    pub fn kept() -> Reply {
        Reply(Pending::new(ReplyState::Kept(None)))
    }

    /// Returns the reference that tags the reply.
    pub fn tag(&self) -> ResourceArc<Pending> {
        self.0.clone()
    }

    /// Sends `{hstreamdb, Tag, Term}`, or keeps it while no process waits. Returns false if the caller has exited.
    pub fn answer(self, build: impl for<'a> FnOnce(Env<'a>) -> Term<'a> + Send + 'static) -> bool {
        self.answer_by(Transfer::Move, build)
    }

    /// Like [`answer`](Self::answer), with a choice of the transfer.
    pub fn answer_by(
        self,
        transfer: Transfer,
        build: impl for<'a> FnOnce(Env<'a>) -> Term<'a> + Send + 'static,
    ) -> bool {
        let waiter = {
            let mut state = self.0.state.lock();
            if let ReplyState::Kept(answer) = &mut *state {
                *answer = Some(Box::new(build));
                return true;
            }
            state.begin_sending()
        };
        waiter.is_some_and(|waiter| deliver(&self.0, &waiter, transfer, build))
    }
}

impl Reply {
    /// Replies with a reader's batches. They count as read only if delivered; otherwise the next call returns them.
    pub fn hand(
        self,
        handed: PendingDelivery,
        encode: impl for<'a> FnOnce(Env<'a>, &PendingDelivery) -> Term<'a>,
    ) {
        // If the caller has stopped waiting, the batches are left for the next call.
        let Some(to) = self.0.state.lock().begin_sending() else { return };
        handed.deliver(|handed| deliver(&self.0, &to, Transfer::Move, |env| encode(env, handed)));
    }
}

fn deliver(
    pending: &ResourceArc<Pending>,
    to: &Waiter,
    transfer: Transfer,
    build: impl for<'a> FnOnce(Env<'a>) -> Term<'a>,
) -> bool {
    let is_there = send_by(transfer, &to.process, |env| {
        let mark = to.mark.as_ref().and_then(|mark| env.binary_to_term(mark));
        let tag = mark.map_or_else(|| pending.encode(env), |(mark, _)| mark);
        (atoms::hstreamdb(), tag, build(env)).encode(env)
    });
    *pending.state.lock() = ReplyState::Delivered;
    is_there
}

/// Stops waiting. True means that no reply will be sent; false means that it has been or is being sent.
#[rustler::nif]
fn stop_waiting(pending: ResourceArc<Pending>) -> bool {
    let mut state = pending.state.lock();
    if let ReplyState::Caller(_) = *state {
        *state = ReplyState::Kept(None);
    }
    matches!(*state, ReplyState::Kept(_))
}

/// Records that a process has received the reply, unless it has only stopped waiting for it.
#[rustler::nif]
fn reply_seen(pending: ResourceArc<Pending>) -> bool {
    let is_sent = matches!(*pending.state.lock(), ReplyState::Sent(_) | ReplyState::Delivered);
    if is_sent {
        pending.failures.mark_seen();
    }
    is_sent
}

/// Starts or resumes waiting, and sends a kept reply. With `ok`, the reference `mark` tags the reply. With `sending`,
/// the reply is on its way under the call's own reference, and with `delivered` it was already sent.
#[rustler::nif]
fn wait_again<'a>(env: Env<'a>, pending: ResourceArc<Pending>, mark: Term<'a>) -> Term<'a> {
    let to = Waiter { process: env.pid(), mark: Some(mark.to_binary()) };
    let kept = {
        let mut state = pending.state.lock();
        match std::mem::replace(&mut *state, ReplyState::Sent(to.process)) {
            ReplyState::Kept(Some(build)) => build,
            ReplyState::Kept(None) | ReplyState::Caller(_) => {
                *state = ReplyState::Caller(to);
                return atoms::ok().encode(env);
            }
            ReplyState::Sent(other) if other == to.process => return atoms::sending().encode(env),
            ReplyState::Sent(_) | ReplyState::Delivered => {
                *state = ReplyState::Delivered;
                return atoms::delivered().encode(env);
            }
        }
    };
    let sent = runtime().and_then(|runtime| {
        runtime.spawn_detached(async move {
            deliver(&pending, &to, Transfer::Move, kept);
        })
    });
    match sent {
        Ok(()) => atoms::ok().encode(env),
        Err(error) => error_term(env, &error),
    }
}

/// Runs `future` and replies to the calling process with `encode(value)` or `{error, Map}`. Returns the reference.
pub fn start<'a, T: Send + 'static>(
    env: Env<'a>,
    future: impl Future<Output = Result<T>> + Send + 'static,
    encode: impl for<'b> FnOnce(Env<'b>, T) -> Term<'b> + Send + 'static,
) -> Term<'a> {
    start_within(env, None, future, encode)
}

/// Like [`start`], with an optional timeout.
pub fn start_within<'a, T: Send + 'static>(
    env: Env<'a>,
    timeout: Option<Duration>,
    future: impl Future<Output = Result<T>> + Send + 'static,
    encode: impl for<'b> FnOnce(Env<'b>, T) -> Term<'b> + Send + 'static,
) -> Term<'a> {
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => return error_term(env, &error),
    };
    let (reply, tag) = Reply::new(env);
    runtime.spawn_within(timeout, &CancelToken::new(), future, move |result: Result<T, Error>| {
        reply.answer(|env| match result {
            Ok(value) => encode(env, value),
            Err(error) => error_term(env, &error),
        });
    });
    tag
}

/// Encodes the reply `ok`.
pub fn ok(env: Env<'_>, (): ()) -> Term<'_> {
    atoms::ok().encode(env)
}
