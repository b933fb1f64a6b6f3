//! Connects the core's `run` to Python handlers.
//!
//! The core schedules the work and applies the failure policy. `hstreamdb._handlers` calls the handlers, on the event
//! loop or in Python threads.

use crate::{
    caller::Caller,
    codec::Codec,
    errors,
    fork_guard::ForkGuard,
    gate,
    handler_call::HandlerCall,
    handler_worker::{self, Message, Work, Worker, handle},
    run_scope::RunScope,
};
use hstreamdb::{
    Consumer as CoreConsumer, RunOptions,
    bindings::{CancelToken, with_worker_spawner},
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
}

impl Run {
    /// Starts a run over batches or records.
    pub fn start(
        py: Python<'_>,
        consumer: CoreConsumer,
        options: RunOptions,
        records: bool,
        codec: Option<Codec>,
        caller: &Caller,
    ) -> PyResult<Run> {
        caller.check(py)?;
        let (messages, received) = mpsc::unbounded_channel();
        let token = CancelToken::new();
        let waker = ForkGuard::new(messages.downgrade());
        let (at_end, cancel) = (messages.clone(), token.clone());
        let options = options.on_failure(handler_worker::action_for).report_failures(handler_worker::report);
        let options = with_worker_spawner(options, move |worker| {
            Worker::spawn(worker, cancel.clone(), messages.clone())
        });
        let run = async move {
            if records {
                consumer
                    .run_records_with(options, |record, context| handle(Work::Record(record), context))
                    .await
            } else {
                consumer.run_with(options, |batch, context| handle(Work::Batch(batch), context)).await
            }
        };
        gate::detach(py, || {
            caller.runtime().spawn(&token, run, move |end| {
                let _ = at_end.send(Message::End(end));
            });
        });
        let messages = ForkGuard::new(Arc::new(Mutex::new(received)));
        let scope = Arc::new(RunScope { codec, token: ForkGuard::new(token), caller: caller.clone() });
        Ok(Run { messages, waker, scope })
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.scope.token.is_same_process() {
            self.scope.token.cancel();
        }
    }
}

#[pymethods]
impl Run {
    /// Returns a call, `"timeout"`, `"wake"`, or `None` at the end. Raises the error that ended the run.
    fn next(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let (messages, run) = (slf.get().messages.clone(), slf.get().scope.clone());
        let next = async move { Ok(messages.lock().await.recv().await) };
        slf.get().scope.caller.call(slf.py(), next, move |py, message| match message {
            None | Some(Message::End(Ok(()))) => Ok(py.None()),
            Some(Message::End(Err(error))) => Err(errors::raise(py, &error)),
            Some(Message::Timeout) => "timeout".into_py_any(py),
            Some(Message::Wake) => "wake".into_py_any(py),
            Some(Message::Call(worker, call)) => HandlerCall::new(py, &run, worker, call)?.into_py_any(py),
        })
    }

    /// Makes one call of `next` return `"wake"`, unless the run has ended.
    fn wake(&self) {
        if let Some(messages) = self.waker.upgrade() {
            let _ = messages.send(Message::Wake);
        }
    }

    /// Cancels the run and abandons running handlers.
    fn cancel(&self, py: Python<'_>) {
        if self.scope.token.is_same_process() {
            gate::detach(py, || self.scope.token.cancel());
        }
    }
}
