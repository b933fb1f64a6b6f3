//! The one door through which our threads enter Python, and which `atexit` shuts.
//!
//! CPython aborts when a foreign thread is inside the interpreter while it is finalised. Counting who is
//! inside and letting nobody in any more before that moment is the whole cure.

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

/// Threads inside, with the top bit saying that the gate is shut. An atomic and not a mutex: a lock that
/// another thread held at the moment of a fork would stay locked in the child for ever.
static STATE: AtomicUsize = AtomicUsize::new(0);
const CLOSED: usize = 1 << (usize::BITS - 1);
/// Longer than any thread of ours stays inside; only a debugger or a stopped machine exceeds it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Threads on their way in, with the top bit saying that a thread is about to fork. Making the state of a thread takes a lock of
/// CPython, without the interpreter, and CPython 3.11 takes that lock in the child before it makes it anew.
static ENTERING: AtomicUsize = AtomicUsize::new(0);
const FORKING: usize = 1 << (usize::BITS - 1);
/// How long a fork waits for threads on their way in, and they for a fork. Bounded: a thread that has the interpreter already, and
/// comes here once more, would keep the one that forks from it.
const FORK_TIMEOUT: Duration = Duration::from_millis(200);
const FORK_POLL_INTERVAL: Duration = Duration::from_micros(50);

/// The thread that leaves; it alone may still run Python.
static EXITING_THREAD: OnceLock<ThreadId> = OnceLock::new();

thread_local! {
    /// How often this thread is counted: what it runs in Python may come back here.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// Takes the thread out once. Made before or after `count_in`, on the same thread.
struct Inside;

impl Drop for Inside {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
        STATE.fetch_sub(1, SeqCst);
    }
}

/// Counts this thread in, and says whether the gate was shut already.
fn count_in(times: usize) -> bool {
    DEPTH.set(DEPTH.get() + times);
    STATE.fetch_add(times, SeqCst) & CLOSED != 0
}

/// Takes this thread out however often it is counted, and says how often that was.
fn take_out() -> usize {
    let depth = DEPTH.replace(0);
    STATE.fetch_sub(depth, SeqCst);
    depth
}

/// Out for as long as this lives. Called, and dropped, detached from the interpreter.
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

/// The end of a thread that came after the gate was shut; it is detached from the interpreter. Only daemon threads are left by then,
/// and nobody waits for those.
fn park_forever() -> ! {
    take_out();
    loop {
        thread::park();
    }
}

/// Runs `f` with the interpreter attached, or not at all once the interpreter is leaving.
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

/// One thread on its way in.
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

/// Whether the interpreter is leaving.
pub fn is_shut() -> bool {
    STATE.load(SeqCst) & CLOSED != 0
}

/// Runs `f` without the interpreter, as `Python::detach`, and comes back through the gate. Every thread of Python that lets go of
/// the interpreter does it here: one that came back while the interpreter is finalised would be ended by CPython in the middle of
/// our frames, which aborts the process.
///
/// Leaving does not wait for `f`, also where this is called by a function of the application that we have called.
pub fn detach<R: Send>(py: Python<'_>, f: impl FnOnce() -> R + Send) -> R {
    // Coming back counts once more, until the interpreter is attached again.
    let _coming_back = Inside;
    py.detach(|| {
        let _outside = Outside(take_out());
        f()
    })
}

/// For a thread of Python that is to run Python code below our frames: leaving waits until the guard is dropped. A thread that comes
/// when the interpreter is leaving already ends here, as in `detach`.
pub fn stay(py: Python<'_>) -> impl Drop {
    count_in(1);
    let inside = Inside;
    yield_to_exit(py);
    inside
}

/// Called now and then by a thread that stays for long, so that leaving does not wait for all of its work.
pub fn yield_to_exit(py: Python<'_>) {
    if is_shut() && !is_exiting_thread() {
        py.detach(|| park_forever());
    }
}

/// Lets nobody in any more and waits, bounded, until everybody is out.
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

/// Keeps threads from coming in until the fork is over, and waits, bounded, for those on their way.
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

/// In the parent the threads come in again.
pub fn after_fork_in_parent() {
    ENTERING.fetch_and(!FORKING, SeqCst);
}

/// In a forked child the threads that were inside do not exist, but for the one that forked: a function of the application may do
/// that, and it returns to us in the child, too.
pub fn after_fork() {
    STATE.store(DEPTH.get(), SeqCst);
    ENTERING.store(0, SeqCst);
}
