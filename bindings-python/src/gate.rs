//! Tracks the threads that run Python code for this extension, and blocks new ones at exit.
//!
//! CPython aborts if a foreign thread is inside the interpreter during finalisation. The `atexit` hook therefore closes
//! the gate and waits until the count of threads inside is zero.

use pyo3::prelude::*;
use std::{
    cell::Cell,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

/// Count of threads inside; the top bit means that the gate is closed. It is an atomic because a mutex held during a
/// fork would stay locked in the child.
static STATE: AtomicUsize = AtomicUsize::new(0);
const CLOSED: usize = 1 << (usize::BITS - 1);
/// Exceeded only under a debugger or on a suspended machine.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Count of threads that are attaching; the top bit means that a fork is imminent. Creating a thread state takes a
/// CPython lock without the GIL, and CPython 3.11 acquires that lock in the child before reinitialising it.
static ENTERING: AtomicUsize = AtomicUsize::new(0);
const FORKING: usize = 1 << (usize::BITS - 1);
/// Maximum time that a fork and attaching threads wait for each other. Without a limit, a thread that already holds the
/// GIL and re-enters would block the forking thread.
const FORK_TIMEOUT: Duration = Duration::from_millis(200);
const FORK_POLL_INTERVAL: Duration = Duration::from_micros(50);

/// The thread that runs the exit hook. Only it may still run Python code.
static EXITING_THREAD: OnceLock<ThreadId> = OnceLock::new();

thread_local! {
    /// How many times this thread is counted. Python code can re-enter the extension.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// Decrements this thread's count on drop. Paired with `count_in` on the same thread.
struct Inside;

impl Drop for Inside {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
        STATE.fetch_sub(1, SeqCst);
    }
}

/// Adds to this thread's count and returns whether the gate is closed.
fn count_in(times: usize) -> bool {
    DEPTH.set(DEPTH.get() + times);
    STATE.fetch_add(times, SeqCst) & CLOSED != 0
}

/// Resets this thread's count and returns the previous value.
fn take_out() -> usize {
    let depth = DEPTH.replace(0);
    STATE.fetch_sub(depth, SeqCst);
    depth
}

/// Restores this thread's count on drop. Created and dropped without the GIL.
struct Outside(usize);

impl Drop for Outside {
    fn drop(&mut self) {
        if count_in(self.0 + 1) && !is_exiting_thread() {
            park_forever();
        }
    }
}

fn is_exiting_thread() -> bool {
    EXITING_THREAD.get().is_none_or(|leaving| *leaving == thread::current().id())
}

/// Parks a detached thread that arrived after the gate closed. Only daemon threads remain by then, and the exit does
/// not wait for them.
fn park_forever() -> ! {
    take_out();
    loop {
        thread::park();
    }
}

/// Runs `f` with the GIL. Returns `None` without running it if the interpreter is exiting.
pub fn attach<R>(f: impl for<'py> FnOnce(Python<'py>) -> R) -> Option<R> {
    let shut = count_in(1);
    let _inside = Inside;
    if shut {
        return None;
    }
    let entering = Entering::begin();
    Python::try_attach(|py| {
        drop(entering);
        f(py)
    })
}

/// Like [`attach`], in a callback from a C library. Returns `argument` if the interpreter is exiting.
///
/// If this extension called the library, pyo3 assumes that the thread still has the GIL. The library may have released
/// it.
pub fn attach_from_library<A, R>(argument: A, f: impl for<'py> FnOnce(Python<'py>, A) -> R) -> Result<R, A> {
    let shut = count_in(1);
    let _inside = Inside;
    if shut {
        return Err(argument);
    }
    // SAFETY: the interpreter is running, and the gate delays its exit.
    let state = unsafe { pyo3::ffi::PyGILState_Ensure() };
    let result = Python::attach(|py| f(py, argument));
    // SAFETY: it pairs with the call above.
    unsafe { pyo3::ffi::PyGILState_Release(state) };
    Ok(result)
}

/// Guard for a thread that is attaching.
struct Entering;

impl Entering {
    fn begin() -> Entering {
        let mut waited = Duration::ZERO;
        while ENTERING.fetch_add(1, SeqCst) & FORKING != 0 && waited < FORK_TIMEOUT {
            ENTERING.fetch_sub(1, SeqCst);
            thread::sleep(FORK_POLL_INTERVAL);
            waited += FORK_POLL_INTERVAL;
        }
        Entering
    }
}

impl Drop for Entering {
    fn drop(&mut self) {
        ENTERING.fetch_sub(1, SeqCst);
    }
}

/// Whether the interpreter is exiting.
pub fn is_shut() -> bool {
    STATE.load(SeqCst) & CLOSED != 0
}

/// Runs `f` without the GIL, like `Python::detach`, and re-enters through the gate.
///
/// Always use this to release the GIL. CPython terminates a thread that reattaches during finalisation, and doing so
/// inside Rust frames aborts the process.
///
/// The exit does not wait for `f`, even inside an application callback.
pub fn detach<R: Send>(py: Python<'_>, f: impl FnOnce() -> R + Send) -> R {
    // The thread counts once more until it has the GIL again.
    let _coming_back = Inside;
    py.detach(|| {
        let _outside = Outside(take_out());
        f()
    })
}

/// Delays the interpreter's exit until the guard is dropped. Use it before running Python code from Rust frames. If the
/// exit has begun, the thread is parked, as in `detach`.
pub fn stay(py: Python<'_>) -> impl Drop {
    count_in(1);
    let inside = Inside;
    yield_to_exit(py);
    inside
}

/// Parks the thread if the interpreter is exiting. Long loops call it so that they do not delay the exit.
pub fn yield_to_exit(py: Python<'_>) {
    if is_shut() && !is_exiting_thread() {
        py.detach(|| park_forever());
    }
}

/// Closes the gate and waits, with a timeout, until all other threads have left.
pub fn shut(py: Python<'_>) {
    EXITING_THREAD.get_or_init(|| thread::current().id());
    STATE.fetch_or(CLOSED, SeqCst);
    let own = DEPTH.get();
    py.detach(|| {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while STATE.load(SeqCst) != CLOSED | own && Instant::now() < deadline {
            thread::sleep(Duration::from_micros(200));
        }
    });
}

/// Blocks threads from attaching until the fork is over. Waits, with a timeout, for those that have begun.
pub fn before_fork(py: Python<'_>) {
    if ENTERING.fetch_or(FORKING, SeqCst) & !FORKING == 0 {
        return;
    }
    detach(py, || {
        let deadline = Instant::now() + FORK_TIMEOUT;
        while ENTERING.load(SeqCst) & !FORKING != 0 && Instant::now() < deadline {
            thread::sleep(FORK_POLL_INTERVAL);
        }
    });
}

/// Lets the parent's threads attach again.
pub fn after_fork_in_parent() {
    ENTERING.fetch_and(!FORKING, SeqCst);
}

/// Resets the counts in a forked child, which has only the forking thread. That thread can be inside, if an application
/// callback forked.
pub fn after_fork() {
    STATE.store(DEPTH.get(), SeqCst);
    ENTERING.store(0, SeqCst);
}
