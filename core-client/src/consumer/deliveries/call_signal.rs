//! The signals to a run and to one call of its handler. A call that is not cancelled reads them without a lock.

use crate::runtime::CancelToken;
use futures::task::AtomicWaker;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// The reason why a handler call should give up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cancellation {
    /// The consumer is stopping, or the run is ending.
    Stop,
    /// The records may be with another consumer, or a seek has skipped them.
    Lost,
    /// The call has exceeded a time limit.
    Timeout,
}

/// A time limit of a handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::consumer) enum Limit {
    /// Covers one call.
    Call,
    /// Covers all calls of a job, and the waits between them.
    Job,
}

impl Limit {
    pub fn option(self) -> &'static str {
        match self {
            Limit::Call => "call_timeout_ms",
            Limit::Job => "max_ack_extension_ms",
        }
    }
}

/// The limits of a run's calls. [`RunOptions`](crate::RunOptions) describes them.
#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) struct CallLimits {
    pub max_extension: Duration,
    pub call_timeout: Duration,
    pub max_overdue: Option<Duration>,
    pub max_overdue_handlers: Option<usize>,
    pub reruns_abandoned: bool,
    /// Whether a binding reports the end of an overdue call. Otherwise the worker drops the call.
    pub is_end_reported: bool,
    /// Set if a binding cannot end the code of a call: whether its run waits for that code in any case.
    pub lasting_blocks_run: Option<bool>,
    pub stop_waits_for_calls: bool,
}

impl CallLimits {
    /// Whether a call keeps its records beyond the timeout of a stop. `is_leased` is whether they move with the lease.
    pub fn outlasts_stop(&self, is_leased: bool) -> bool {
        self.lasting_blocks_run
            .is_some_and(|blocks_run| (blocks_run && is_leased) || self.stop_waits_for_calls)
    }

    /// Returns the number of overdue calls that do not count towards `concurrency`.
    pub fn replaced_calls(&self, concurrency: usize) -> usize {
        // Hung calls must not pause a consumer that has chosen no time limit.
        const WITHOUT_CALL_TIMEOUT: usize = 1000;
        let further = if self.call_timeout.is_zero() { WITHOUT_CALL_TIMEOUT } else { 0 };
        self.max_overdue_handlers.unwrap_or(concurrency + further)
    }
}

impl Default for CallLimits {
    fn default() -> Self {
        CallLimits {
            max_extension: Duration::from_secs(3600),
            call_timeout: Duration::ZERO,
            max_overdue: None,
            max_overdue_handlers: None,
            reruns_abandoned: false,
            is_end_reported: false,
            lasting_blocks_run: None,
            stop_waits_for_calls: true,
        }
    }
}

/// The limits and signals that the calls of one run share.
#[derive(Debug, Default)]
pub(in crate::consumer) struct RunSignals {
    pub subscription: Box<str>,
    pub limits: CallLimits,
    /// Cancelled when the running calls should give up.
    pub stopping: CancelToken,
    /// Cancelled when no further call may begin.
    pub ending: CancelToken,
    is_ending: AtomicBool,
    /// The binding's request for both.
    end_request: Option<CancelToken>,
}

impl RunSignals {
    pub fn new(
        subscription: &str,
        limits: CallLimits,
        stopping: CancelToken,
        end_request: Option<CancelToken>,
    ) -> Arc<Self> {
        let ending = end_request.as_ref().map(CancelToken::child).unwrap_or_default();
        Arc::new(RunSignals {
            subscription: subscription.into(),
            limits,
            stopping,
            ending,
            is_ending: false.into(),
            end_request,
        })
    }

    pub fn end(&self) {
        self.is_ending.store(true, Ordering::Release);
        self.ending.cancel();
    }

    pub fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Acquire) || self.is_end_requested()
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.is_cancelled() || self.is_end_requested()
    }

    fn is_end_requested(&self) -> bool {
        self.end_request.as_ref().is_some_and(CancelToken::is_cancelled)
    }

    pub async fn end_requested(&self) {
        match &self.end_request {
            Some(request) => request.cancelled().await,
            None => std::future::pending().await,
        }
    }
}

/// The application's code has not begun, although the core has invoked the binding's handler.
const QUEUED: u16 = 1;
/// The worker no longer waits for the call.
const RESOLVED: u16 = 1 << 1;
/// The application's code runs on, even if the call is resolved.
const KEPT: u16 = 1 << 2;
/// The call was told to give up before it ended.
const CANCELLED: u16 = 1 << 3;
const LOST: u16 = 1 << 4;
/// The timer has found a limit exceeded. The call times out when it can be told.
const CALL_DUE: u16 = 1 << 5;
const JOB_DUE: u16 = 1 << 6;
const TIMED_OUT: u16 = 1 << 7;
/// The binding can end the code of this call, although it cannot end all calls of the run.
const ENDABLE: u16 = 1 << 8;

fn is_running(state: u16) -> bool {
    state & QUEUED == 0 && !has_ended(state)
}

fn has_ended(state: u16) -> bool {
    state & (RESOLVED | KEPT) == RESOLVED
}

/// The state of one call of a handler, as its worker, its context and the state machine share it.
#[derive(Debug)]
pub(in crate::consumer) struct CallSignal {
    pub run: Arc<RunSignals>,
    state: AtomicU16,
    token: OnceLock<CancelToken>,
    /// Whether a cancellation caused the handler's error. A binding sets it when the handler throws, because the error
    /// reaches the core later.
    is_interrupted: OnceLock<bool>,
    worker: AtomicWaker,
}

impl CallSignal {
    pub fn new(run: &Arc<RunSignals>) -> Arc<Self> {
        let (state, token, is_interrupted, worker) = Default::default();
        Arc::new(CallSignal { run: Arc::clone(run), state, token, is_interrupted, worker })
    }

    /// Makes `signal` that of a new call. It allocates only if the earlier call is still referenced.
    pub fn renew(signal: &mut Arc<Self>) {
        match Arc::get_mut(signal) {
            Some(CallSignal { run: _, state, token, is_interrupted, worker }) => {
                (*state, *token, *is_interrupted, *worker) = Default::default();
            }
            None => *signal = CallSignal::new(&signal.run),
        }
    }

    fn has(&self, flags: u16) -> bool {
        self.state.load(Ordering::Acquire) & flags != 0
    }

    /// Sets or clears a flag. Returns the resulting change in the number of running calls.
    fn set(&self, flag: u16, is_set: bool) -> i64 {
        let before = match is_set {
            true => self.state.fetch_or(flag, Ordering::AcqRel),
            false => self.state.fetch_and(!flag, Ordering::AcqRel),
        };
        let after = if is_set { before | flag } else { before & !flag };
        i64::from(is_running(after)) - i64::from(is_running(before))
    }

    /// Like [`set_kept`](Self::set_kept) and [`resolve`](Self::resolve), returns the change in the number of running
    /// calls.
    pub fn set_queued(&self, is_queued: bool) -> i64 {
        self.set(QUEUED, is_queued)
    }

    pub fn set_kept(&self, is_kept: bool) -> i64 {
        self.set(KEPT, is_kept)
    }

    pub fn resolve(&self) -> i64 {
        self.set(RESOLVED, true)
    }

    pub fn set_endable(&self) {
        self.set(ENDABLE, true);
    }

    /// Whether the call keeps its records beyond the timeout of a stop; see [`CallLimits::outlasts_stop`].
    pub fn outlasts_stop(&self, is_leased: bool) -> bool {
        !self.has(ENDABLE) && self.run.limits.outlasts_stop(is_leased)
    }

    pub fn is_queued(&self) -> bool {
        self.has(QUEUED)
    }

    pub fn is_running(&self) -> bool {
        is_running(self.state.load(Ordering::Acquire))
    }

    pub fn is_resolved(&self) -> bool {
        self.has(RESOLVED)
    }

    pub fn is_kept(&self) -> bool {
        self.has(KEPT)
    }

    pub fn is_lost(&self) -> bool {
        self.has(LOST)
    }

    pub fn is_timed_out(&self) -> bool {
        self.has(TIMED_OUT)
    }

    /// Returns a value that changes with each signal.
    pub fn fired(&self) -> u16 {
        self.state.load(Ordering::Acquire) & !(QUEUED | RESOLVED | KEPT | ENDABLE)
    }

    /// Returns the limit that the timer has found exceeded.
    pub fn exceeded(&self) -> Option<Limit> {
        if self.has(JOB_DUE) { Some(Limit::Job) } else { self.has(CALL_DUE).then_some(Limit::Call) }
    }

    /// Returns why the call was told to give up.
    pub fn cancellation(&self) -> Option<Cancellation> {
        let is_stopping = self.pass_on_stop();
        self.has(CANCELLED).then(|| match (self.is_timed_out(), self.is_lost() && !is_stopping) {
            (true, _) => Cancellation::Timeout,
            (false, true) => Cancellation::Lost,
            (false, false) => Cancellation::Stop,
        })
    }

    /// Returns the call's token, which is created on first use.
    pub fn token(&self) -> &CancelToken {
        let token = self.token.get_or_init(CancelToken::new);
        // With the fence in `cancel_with`, at least one side sees the other's write.
        fence(Ordering::SeqCst);
        if self.cancellation().is_some() {
            token.cancel();
        }
        token
    }

    /// Records whether a cancellation has caused the handler's error, and returns the first such decision.
    pub fn decide_interruption(&self, is_interrupted: bool) -> bool {
        *self.is_interrupted.get_or_init(|| is_interrupted)
    }

    /// Registers the worker, which every signal wakes.
    pub fn register(&self, waker: &Waker) {
        self.worker.register(waker);
    }

    /// Cancels the call if its run is stopping, and returns whether it is.
    pub(super) fn pass_on_stop(&self) -> bool {
        let is_stopping = self.run.is_stopping();
        if is_stopping {
            self.cancel();
        }
        is_stopping
    }

    pub fn cancel(&self) {
        self.cancel_with(0, |state| !has_ended(state));
    }

    /// Cancels a running call that has exceeded a limit.
    pub fn time_out_if_due(&self) {
        self.cancel_with(TIMED_OUT, |state| state & (CALL_DUE | JOB_DUE) != 0 && is_running(state));
    }

    fn cancel_with(&self, flag: u16, applies: impl Fn(u16) -> bool) {
        let next = |state| Some(state | flag | CANCELLED).filter(|next| *next != state && applies(state));
        if self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, next).is_ok() {
            fence(Ordering::SeqCst);
            self.token.get().into_iter().for_each(CancelToken::cancel);
            self.worker.wake();
        }
    }

    pub(super) fn lose(&self) {
        if !self.is_lost() {
            self.set(LOST, true);
            self.cancel();
            self.worker.wake();
        }
    }

    pub(super) fn exceed(&self, limit: Limit) {
        let flag = if limit == Limit::Job { JOB_DUE } else { CALL_DUE };
        if !self.has(flag) {
            self.set(flag, true);
            self.worker.wake();
        }
    }

    /// Takes back [`exceed`](Self::exceed). Returns false if the call has timed out already.
    pub(super) fn excuse(&self) -> bool {
        let next = |state| (state & TIMED_OUT == 0).then_some(state & !(CALL_DUE | JOB_DUE));
        self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, next).is_ok()
    }
}
