//! Reports handler calls that the core no longer waits for. A NIF cannot kill a process, so an Erlang process does it.

use crate::reply::send;
use hstreamdb::{Consumer, HandlerContext};
use parking_lot::Mutex;
use rustler::{Encoder, LocalPid};
use std::sync::Arc;

mod atoms {
    rustler::atoms! { hstreamdb_overdue }
}

/// The process that kills overdue handlers.
pub struct Watchdog {
    pub process: LocalPid,
    /// The consumer, if its handlers run in the process that owns it.
    pub inline_consumer: Option<Consumer>,
}

/// The progress of one handler call.
pub enum Progress {
    /// The call is in a mailbox.
    Sent,
    Running(LocalPid),
    Ended,
    /// The watchdog was told to kill the process.
    Overdue,
}

impl Progress {
    pub fn end(&mut self) {
        if !matches!(self, Progress::Overdue) {
            *self = Progress::Ended;
        }
    }
}

/// Part of the future of a handler call. Dropping it while the handler runs sends `{hstreamdb_overdue, Pid}`.
pub struct WatchedCall {
    pub progress: Arc<Mutex<Progress>>,
    pub context: HandlerContext,
    pub watchdog: Option<Arc<Watchdog>>,
}

impl Drop for WatchedCall {
    fn drop(&mut self) {
        let mut progress = self.progress.lock();
        let (&Progress::Running(handler), Some(watchdog)) = (&*progress, &self.watchdog) else {
            return progress.end();
        };
        if let Some(consumer) = &watchdog.inline_consumer {
            // When a stop times out, the owner's supervisor decides how long it may still run.
            if self.context.is_stopping() {
                return progress.end();
            }
            // The next records would be lost in the owner's mailbox, and count as an attempt.
            consumer.stop_delivery();
        }
        *progress = Progress::Overdue;
        send(&watchdog.process, |env| (atoms::hstreamdb_overdue(), handler).encode(env));
    }
}
