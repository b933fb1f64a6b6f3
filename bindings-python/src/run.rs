//! Connects the core's `run` to Python handlers.
//!
//! The core schedules the work and applies the failure policy. `hstreamdb._handlers` calls the handlers, on the event
//! loop or in Python threads.

use crate::{
    caller::Caller,
    codec::Codec,
    errors,
    fork_guard::ForkGuard,
    gate, greenlets,
    handler_call::HandlerCall,
    handler_worker::{self, Message, Work, Worker, handle},
    run_scope::RunScope,
};
use hstreamdb::{
    Consumer as CoreConsumer, RunOptions,
    bindings::{
        CancelToken,
        handlers::{with_lasting_calls, with_reported_calls, with_run_end},
        with_worker_spawner,
    },
};
use pyo3::{IntoPyObjectExt, prelude::*};
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc};

/// One run, driven by `hstreamdb._handlers`.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct Run {
    messages: ForkGuard<Arc<Mutex<mpsc::UnboundedReceiver<Message>>>>,
    waker: ForkGuard<mpsc::WeakUnboundedSender<Message>>,
    scope: Arc<RunScope>,
    /// Fires at the first `next`. A coroutine that is never awaited takes no record.
    start: ForkGuard<CancelToken>,
    /// Drops the core's run and its workers.
    close: ForkGuard<CancelToken>,
}

impl Run {
    /// Prepares a run over batches or records.
    pub fn new(
        py: Python<'_>,
        consumer: CoreConsumer,
        options: RunOptions,
        records: bool,
        codec: Option<Codec>,
        caller: &Caller,
    ) -> PyResult<Run> {
        caller.check(py)?;
        let (messages, received) = mpsc::unbounded_channel();
        let (start, end, close): (CancelToken, CancelToken, CancelToken) = Default::default();
        let waker = ForkGuard::new(messages.downgrade());
        let at_end = messages.clone();
        let started = start.clone();
        let closed = close.clone();
        let options = with_run_end(with_reported_calls(options), end.clone());
        // A task can be cancelled, but a thread cannot.
        let options = if caller.is_blocking() { with_lasting_calls(options, true) } else { options };
        let options = options.on_failure(handler_worker::action_for).report_failures(handler_worker::report);
        let options = with_worker_spawner(options, move |worker| {
            Worker::spawn(worker, closed.clone(), messages.clone())
        });
        let run = async move {
            started.cancelled().await;
            if records {
                consumer
                    .run_records_with(options, |record, context| handle(Work::Record(record), context))
                    .await
            } else {
                consumer.run_with(options, |batch, context| handle(Work::Batch(batch), context)).await
            }
        };
        gate::detach(py, || {
            caller.runtime().spawn(&close, run, move |end| {
                let _ = at_end.send(Message::End(end));
            });
        });
        let messages = ForkGuard::new(Arc::new(Mutex::new(received)));
        let scope = Arc::new(RunScope { codec, end: ForkGuard::new(end), caller: caller.clone() });
        Ok(Run { messages, waker, scope, start: ForkGuard::new(start), close: ForkGuard::new(close) })
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.close();
    }
}

#[pymethods]
impl Run {
    /// Returns a list of all pending messages: queued calls, `"timeout"` and `"wake"`. Returns `None` at the end of the
    /// run, or raises the error that ended it.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        self.scope.caller.check(py)?;
        let messages = self.messages.clone();
        let run = self.scope.clone();
        let start = self.start.clone();
        let next = async move {
            start.cancel();
            let mut messages = messages.lock_owned().await;
            Ok((messages.recv().await, messages))
        };
        self.scope.caller.call(py, next, move |py, (first, mut messages)| {
            let Some(first) = first else { return Ok(py.None()) };
            let mut list = Vec::new();
            for message in std::iter::successors(Some(first), |_| messages.try_recv().ok()) {
                list.push(match message {
                    Message::End(end) => {
                        return end.map(|()| py.None()).map_err(|error| errors::raise(py, &error));
                    }
                    Message::Timeout => "timeout".into_py_any(py)?,
                    Message::Wake => "wake".into_py_any(py)?,
                    Message::Call(worker, call) => {
                        HandlerCall::new(py, &run, worker, call)?.into_py_any(py)?
                    }
                });
            }
            list.into_py_any(py)
        })
    }

    /// Sends the message `"wake"`, unless the run has ended.
    fn wake(&self) {
        if let Some(messages) = self.waker.upgrade() {
            let _ = messages.send(Message::Wake);
        }
    }

    /// Signals the running calls, and lets no other one begin. Their outcomes count until `close`.
    fn end(&self) {
        if self.scope.end.is_same_process() {
            self.scope.end.cancel();
        }
    }

    /// Ends the run, and returns the records of its remaining calls.
    fn close(&self) {
        self.end();
        if self.close.is_same_process() {
            self.close.cancel();
        }
    }

    /// Adds `change` to the number of runs whose handlers are greenlets of this thread.
    #[staticmethod]
    fn count_greenlet_runs(change: isize) {
        greenlets::count_runs(change);
    }
}
