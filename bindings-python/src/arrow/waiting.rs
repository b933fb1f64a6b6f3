//! Waits for the core on a thread of a library that reads an Arrow stream.
//!
//! The library may call from the main thread, from another Python thread or from a thread of its own, and with or
//! without the GIL. Its own threads wait without the interpreter.

use crate::{errors, gate};
use hstreamdb::{
    Error, ErrorKind,
    bindings::{CancelToken, Runtime},
};
use pyo3::{ffi, prelude::*};
use std::{
    ffi::{c_int, c_void},
    sync::{
        Arc,
        mpsc::{RecvTimeoutError, sync_channel},
    },
    time::{Duration, Instant},
};

const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The reason why a read has failed.
#[derive(Debug)]
pub enum Failure {
    Client(Error),
    /// The exception of a signal handler, such as `KeyboardInterrupt`.
    Signal(PyErr),
    /// A warning that the application's filter has turned into an exception.
    Warning(PyErr),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure::Client(error)
    }
}

impl Failure {
    pub fn into_exception(self, py: Python<'_>) -> PyErr {
        match self {
            Failure::Client(error) => errors::raise(py, &error),
            Failure::Signal(exception) | Failure::Warning(exception) => exception,
        }
    }

    /// Returns the text for the C interface, which has no exceptions.
    ///
    /// The library wraps the text in an ordinary error, which `except Exception` would catch. The exception of a signal
    /// handler is therefore also raised when Python code runs again.
    pub fn into_message(self) -> String {
        let describe = |exception: &PyErr| gate::attach(|_| exception.to_string()).unwrap_or_default();
        match self {
            Failure::Client(error) => error.to_string(),
            Failure::Warning(exception) => describe(&exception),
            Failure::Signal(exception) => {
                let message = format!("the read was interrupted by {}", describe(&exception));
                gate::attach(|_| raise_later(exception));
                message
            }
        }
    }
}

fn raise_later(exception: PyErr) {
    extern "C" fn raise(exception: *mut c_void) -> c_int {
        // SAFETY: the pointer is the box below, and CPython calls this function once.
        let exception = unsafe { Box::from_raw(exception.cast::<PyErr>()) };
        gate::attach(|py| exception.restore(py)).map_or(0, |()| -1)
    }
    // SAFETY: any thread may call it. If CPython's queue is full, the box leaks.
    unsafe { ffi::Py_AddPendingCall(Some(raise), Box::into_raw(Box::new(exception)).cast()) };
}

fn is_python_thread() -> bool {
    // SAFETY: it needs no GIL, and returns null after finalisation.
    !unsafe { ffi::PyGILState_GetThisThreadState() }.is_null()
}

/// Runs `work` without the GIL, whether or not this thread has it. Other threads, and the callbacks of the core, can
/// then run.
pub fn without_gil<R: Send>(work: impl FnOnce() -> R + Send) -> R {
    if !is_python_thread() {
        return work();
    }
    match gate::attach_from_library(work, |py, work| gate::detach(py, work)) {
        Ok(result) => result,
        Err(work) => work(),
    }
}

/// Runs calls of the core for a thread that does not have the GIL.
pub struct Waiter {
    runtime: Arc<Runtime>,
    signals_checked: Instant,
}

impl Waiter {
    pub fn new(runtime: Arc<Runtime>) -> Self {
        Waiter { runtime, signals_checked: Instant::now() }
    }

    /// Runs the signal handlers, unless they have just run.
    pub fn check_signals(&mut self) -> Result<(), Failure> {
        if self.signals_checked.elapsed() < SIGNAL_POLL_INTERVAL || !is_python_thread() {
            return Ok(());
        }
        let checked = gate::attach(|py| py.check_signals());
        self.signals_checked = Instant::now();
        checked.unwrap_or(Ok(())).map_err(Failure::Signal)
    }

    /// Waits for a call. An exception from a signal handler cancels it.
    pub fn run<T: Send + 'static>(
        &mut self,
        call: impl Future<Output = hstreamdb::Result<T>> + Send + 'static,
    ) -> Result<T, Failure> {
        let cancel = CancelToken::new();
        let (sender, receiver) = sync_channel(1);
        self.runtime.spawn(&cancel, call, move |outcome| drop(sender.send(outcome)));
        loop {
            self.check_signals().inspect_err(|_| cancel.cancel())?;
            match receiver.recv_timeout(SIGNAL_POLL_INTERVAL) {
                Ok(outcome) => return Ok(outcome?),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::new(ErrorKind::Closed, "read").into());
                }
            }
        }
    }
}
