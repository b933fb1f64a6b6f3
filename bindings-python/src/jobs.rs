//! Dedicated threads for jobs that run Python code.

use crate::lock::lock;
use pyo3::Python;
use std::sync::{
    Mutex,
    mpsc::{Receiver, Sender, channel},
};

/// A job that runs Python code on a dedicated thread.
pub type Job = Box<dyn FnOnce() + Send>;

/// A lazily started thread, one per process, that runs jobs in order.
#[derive(Debug)]
pub struct Jobs {
    name: &'static str,
    /// Accessed only with the GIL, like the runtime.
    thread: Mutex<Option<Thread>>,
}

#[derive(Debug)]
struct Thread {
    process: u32,
    jobs: Sender<Job>,
}

impl Jobs {
    /// Creates the queue; `name` is the thread's name.
    pub const fn new(name: &'static str) -> Self {
        Jobs { name, thread: Mutex::new(None) }
    }

    /// Returns the job sender, and starts the thread if necessary.
    pub fn thread(&self, _py: Python<'_>) -> Sender<Job> {
        let mut thread = lock(&self.thread);
        let process = std::process::id();
        if let Some(thread) = &*thread
            && thread.process == process
        {
            return thread.jobs.clone();
        }
        let (jobs, received) = channel::<Job>();
        // If the spawn fails, no job runs, but everything else works.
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
