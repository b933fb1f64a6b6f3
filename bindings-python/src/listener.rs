//! Callbacks of the application for things that happen: never on a thread of the core, which may not wait for Python.
//!
//! A handle of an event loop has its callbacks run by that loop; one of `hstreamdb.sync`, by a thread that is there for nothing
//! else. What waits for a callback is bounded: it is dropped and counted when the application is too slow.

use crate::{bridge::Port, caller::Caller, gate, lock::lock};
use pyo3::{PyTraverseError, PyVisit, exceptions::PyException, prelude::*, types::PyDict};
use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicUsize, Ordering::Relaxed},
    mpsc::{Receiver, Sender, channel},
};

/// Calls of one listener that may wait.
const CAPACITY: usize = 1024;

/// Something that enters Python, on the thread for that.
pub type Job = Box<dyn FnOnce() + Send>;

/// A function of the application, shared by a handle and what the core calls for it.
///
/// Where it is a method of the object that has the handle, the two hold each other through the core. This is therefore emptied after
/// the last call; and handles that can do without show it to Python's garbage collector, for those that nobody closes. Touched with
/// the interpreter attached only.
#[derive(Clone)]
pub struct Callback(Arc<Mutex<Option<Py<PyAny>>>>);

impl Callback {
    /// Of a function, if there is one.
    pub fn new(function: Option<Py<PyAny>>) -> Self {
        Callback(Arc::new(Mutex::new(function)))
    }

    fn function(&self) -> MutexGuard<'_, Option<Py<PyAny>>> {
        lock(&self.0)
    }

    /// The function, unless there is none or nobody is left to be told.
    pub fn get(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.function().as_ref().map(|function| function.clone_ref(py))
    }

    /// For `__traverse__` of the one handle that has it.
    pub fn show(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&*self.function())
    }

    /// For `__clear__` of that handle.
    pub fn clear(&self) {
        let function = self.function().take();
        // Not while it is locked: it may be the last reference to much.
        drop(function);
    }
}

/// What calls a function of the application.
#[derive(Clone)]
pub struct Listener(Arc<ListenerState>);

struct ListenerState {
    callback: Callback,
    /// What it is called for, in log lines.
    noun: &'static str,
    place: Executor,
    /// How many calls may wait.
    capacity: usize,
    waiting: AtomicUsize,
    dropped: AtomicUsize,
}

enum Executor {
    Loop(Arc<Port>),
    Thread(Sender<Job>),
}

impl Listener {
    /// For a handle of that caller, on the loop that runs now.
    pub fn new(
        py: Python<'_>,
        callback: &Callback,
        noun: &'static str,
        caller: &Caller,
    ) -> PyResult<Listener> {
        Listener::with_capacity(py, callback, noun, caller, CAPACITY)
    }

    /// The same for what must not be missed. On a loop nothing is dropped: while the loop is busy it makes nothing new happen,
    /// so what can wait is what was under way, which flow control bounds.
    pub fn lossless(
        py: Python<'_>,
        callback: &Callback,
        noun: &'static str,
        caller: &Caller,
    ) -> PyResult<Listener> {
        let capacity = if caller.is_blocking() { CAPACITY } else { usize::MAX };
        Listener::with_capacity(py, callback, noun, caller, capacity)
    }

    fn with_capacity(
        py: Python<'_>,
        callback: &Callback,
        noun: &'static str,
        caller: &Caller,
        capacity: usize,
    ) -> PyResult<Listener> {
        let place = if caller.is_blocking() {
            Executor::Thread(CALLBACKS.thread(py))
        } else {
            Executor::Loop(Port::of_running_loop(py)?.1)
        };
        let (waiting, dropped) = Default::default();
        Ok(Listener(Arc::new(ListenerState {
            callback: callback.clone(),
            noun,
            place,
            capacity,
            waiting,
            dropped,
        })))
    }

    /// Calls it soon with what `make` makes. Never waits.
    pub fn notify(&self, make: impl FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send + 'static) {
        if self.0.waiting.fetch_add(1, Relaxed) >= self.0.capacity {
            self.0.waiting.fetch_sub(1, Relaxed);
            self.0.dropped.fetch_add(1, Relaxed);
            return;
        }
        let listener = self.clone();
        let call = move |py: Python<'_>| {
            listener.0.waiting.fetch_sub(1, Relaxed);
            listener.call(py, make)
        };
        self.soon(call);
    }

    /// Lets go of the function, once it was called for everything told until now.
    pub fn end(&self) {
        let callback = self.0.callback.clone();
        self.soon(move |_| {
            callback.clear();
            Ok(())
        });
    }

    fn soon(&self, call: impl FnOnce(Python<'_>) -> PyResult<()> + Send + 'static) {
        match &self.0.place {
            Executor::Loop(port) => Port::post(port.clone(), Box::new(call)),
            Executor::Thread(jobs) => {
                let noun = self.0.noun;
                // Nobody takes jobs any more when the interpreter has left.
                let _ = jobs.send(Box::new(move || {
                    gate::attach(|py| {
                        if let Err(error) = call(py) {
                            log(py, "error", &format!("{noun} failed"), Some(error));
                        }
                    });
                }));
            }
        }
    }

    /// An exception is logged. What is none for Python, such as `KeyboardInterrupt` and `SystemExit`, is meant for whoever runs the
    /// thread.
    fn call(&self, py: Python<'_>, make: impl FnOnce(Python<'_>) -> PyResult<Py<PyAny>>) -> PyResult<()> {
        let Some(callback) = self.0.callback.get(py) else { return Ok(()) };
        let dropped = self.0.dropped.swap(0, Relaxed);
        if dropped > 0 {
            let text = format!("{dropped} calls of {} were dropped: it is too slow", self.0.noun);
            log(py, "warning", &text, None);
        }
        match make(py).and_then(|argument| callback.call1(py, (argument,))) {
            Err(error) if error.is_instance_of::<PyException>(py) => {
                log(py, "error", &format!("{} failed", self.0.noun), Some(error));
                Ok(())
            }
            called => called.map(|_| ()),
        }
    }
}

/// A line for the logger `hstreamdb`; where logging itself fails, for `sys.unraisablehook`.
pub fn log(py: Python<'_>, level: &str, text: &str, error: Option<PyErr>) {
    let logged = || -> PyResult<()> {
        let logger = py.import("logging")?.call_method1("getLogger", ("hstreamdb",))?;
        let extras = PyDict::new(py);
        if let Some(error) = &error {
            extras.set_item("exc_info", error.clone_ref(py).into_value(py))?;
        }
        logger.call_method(level, ("%s", text), Some(&extras)).map(|_| ())
    };
    if let Err(problem) = logged() {
        problem.write_unraisable(py, None);
    }
}

/// A thread of this process that does jobs of one sort in turn; started when the first comes.
#[derive(Debug)]
pub struct Jobs {
    name: &'static str,
    /// Touched with the interpreter attached only, as the runtime is.
    thread: Mutex<Option<Thread>>,
}

#[derive(Debug)]
struct Thread {
    process: u32,
    jobs: Sender<Job>,
}

/// Callbacks of the application, which may take their time.
static CALLBACKS: Jobs = Jobs::new("hstreamdb-callbacks");

impl Jobs {
    /// For a thread of that name.
    pub const fn new(name: &'static str) -> Self {
        Jobs { name, thread: Mutex::new(None) }
    }

    /// The way to the thread.
    pub fn thread(&self, _py: Python<'_>) -> Sender<Job> {
        let mut thread = lock(&self.thread);
        let process = std::process::id();
        if let Some(thread) = &*thread
            && thread.process == process
        {
            return thread.jobs.clone();
        }
        let (jobs, received) = channel::<Job>();
        // Without a thread nothing is called; everything else works.
        let _ = std::thread::Builder::new().name(self.name.into()).spawn(move || work(&received));
        *thread = Some(Thread { process, jobs: jobs.clone() });
        jobs
    }
}

fn work(jobs: &Receiver<Job>) {
    while let Ok(job) = jobs.recv() {
        job();
    }
}
