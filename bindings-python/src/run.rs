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
    handler_worker::{self, Call, Work, Worker, handle},
};
use hstreamdb::{
    Consumer as CoreConsumer, Result, RunOptions,
    bindings::{CancelToken, with_worker_spawner},
};
use pyo3::{IntoPyObjectExt, prelude::*};
use std::sync::Arc;
use tokio::sync::{Mutex, mpsc};

/// A message from the core to Python. The handler concurrency bounds their number.
pub enum Message {
    /// The first call of a worker that has waited.
    Call(Arc<Worker>, Call),
    /// A call has exceeded `max_ack_extension_ms`.
    Timeout,
    /// See [`Run::wake`].
    Wake,
    End(Result<()>),
}

/// One run, driven by `hstreamdb._handlers`.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct Run {
    messages: ForkGuard<Arc<Mutex<mpsc::UnboundedReceiver<Message>>>>,
    waker: ForkGuard<mpsc::WeakUnboundedSender<Message>>,
    pub codec: Option<Codec>,
    /// Fires when the run is cancelled. The core does not signal this: Ctrl-C ends a run without stopping the consumer.
    pub token: ForkGuard<CancelToken>,
    pub caller: Caller,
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
        Ok(Run { messages, waker, codec, token: ForkGuard::new(token), caller: caller.clone() })
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.token.is_same_process() {
            self.token.cancel();
        }
    }
}

#[pymethods]
impl Run {
    /// Returns a call, `"timeout"`, `"wake"`, or `None` at the end. Raises the error that ended the run.
    fn next(slf: Bound<'_, Self>) -> PyResult<Bound<'_, PyAny>> {
        let (messages, run) = (slf.get().messages.clone(), slf.clone().unbind());
        let next = async move { Ok(messages.lock().await.recv().await) };
        slf.get().caller.call(slf.py(), next, move |py, message| match message {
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
        if self.token.is_same_process() {
            gate::detach(py, || self.token.cancel());
        }
    }
}
