//! Ends the program if PostgreSQL stops answering but keeps its connections open.
//!
//! The calls of the `postgres` crate have no time limit, and another thread cannot interrupt them. The thread that
//! reads the log can be stuck in such a call too, so closing its connection would not end the run.

use hstream_airbyte::{failure::Failure, output};
use std::{
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    time::Duration,
};

/// The thread ends after this is dropped.
pub struct Watchdog {
    /// Takes the time limit of a call when it begins, and [`Duration::MAX`] when it has ended.
    limits: Sender<Duration>,
}

impl Watchdog {
    pub fn start() -> Watchdog {
        let (limits, receiver) = mpsc::channel();
        std::thread::spawn(move || watch(&receiver));
        Watchdog { limits }
    }

    /// Runs `call`, and ends the program with a transient failure if it takes longer than `limit`.
    pub fn within<T>(&self, limit: Duration, call: impl FnOnce() -> T) -> T {
        let _ = self.limits.send(limit);
        let result = call();
        let _ = self.limits.send(Duration::MAX);
        result
    }
}

fn watch(limits: &Receiver<Duration>) {
    let mut limit = Duration::MAX;
    loop {
        match limits.recv_timeout(limit) {
            Ok(next) => limit = next,
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) => fail(limit),
        }
    }
}

fn fail(limit: Duration) -> ! {
    let failure = Failure::transient(format!("PostgreSQL has not answered for {} s", limit.as_secs()));
    // The lock keeps the other threads from beginning a message that the exit would cut.
    let _stdout = std::io::stdout().lock();
    let _ = output::send_failure(&failure);
    std::process::exit(1)
}
