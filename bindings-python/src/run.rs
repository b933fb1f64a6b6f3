//! Connects the core's `run` to Python handlers.
//!
//! The core schedules the work and applies the failure policy. `hstreamdb._handlers` calls the handlers, on the event
//! loop or in Python threads.

use crate::{
    batch::ReceivedBatch,
    caller::Caller,
    codec::{self, Codec},
    errors::{self, Raised},
    fork_guard::ForkGuard,
    gate,
    lock::lock,
    record::{ReceivedRecord, Settler},
    settlement,
};
use hstreamdb::{
    Consumer as CoreConsumer, FailureAction, HandlerContext as CoreContext, Result, RunOptions,
    bindings::{CancelToken, InvalidRecord, admit_handler, decide_interruption},
};
use pyo3::{
    IntoPyObjectExt,
    exceptions::{PyTypeError, PyValueError},
    prelude::*,
    sync::PyOnceLock,
    types::PyString,
};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use tokio::sync::{mpsc, oneshot};

/// The argument of a handler.
enum Work {
    Batch(hstreamdb::ReceivedBatch),
    Record(hstreamdb::ReceivedRecord),
}

/// A message from the core to Python. The handler concurrency bounds their number.
#[expect(
    clippy::large_enum_variant,
    reason = "nearly every message is a call, so a box would only add an allocation"
)]
enum Message {
    Call(Work, CoreContext, Arc<Reply>),
    /// The core no longer waits for this call.
    Abandoned(Arc<Reply>),
    /// See [`Run::wake`].
    Wake,
    End(Result<()>),
}

type Outcome = std::result::Result<(), Raised>;

/// Returns the outcome of one handler call to the core.
struct Reply {
    outcome: Mutex<Option<oneshot::Sender<Outcome>>>,
    abandoned: AtomicBool,
    /// Whether the codec refused the record.
    invalid: AtomicBool,
}

impl Reply {
    fn give(&self, outcome: Outcome) {
        let sender = lock(&self.outcome).take();
        if let Some(sender) = sender {
            let _ = sender.send(outcome);
        }
    }
}

/// Notifies Python if the core drops an unfinished call.
struct AbandonGuard {
    reply: Arc<Reply>,
    messages: mpsc::UnboundedSender<Message>,
    ended: bool,
}

impl Drop for AbandonGuard {
    fn drop(&mut self) {
        if !self.ended {
            self.reply.abandoned.store(true, Relaxed);
            let _ = self.messages.send(Message::Abandoned(self.reply.clone()));
        }
    }
}

async fn call(
    work: Work,
    context: CoreContext,
    messages: mpsc::UnboundedSender<Message>,
) -> std::result::Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (sender, outcome) = oneshot::channel();
    let (abandoned, invalid) = Default::default();
    let reply = Arc::new(Reply { outcome: Mutex::new(Some(sender)), abandoned, invalid });
    let mut waiting = AbandonGuard { reply: reply.clone(), messages, ended: false };
    if waiting.messages.send(Message::Call(work, context, reply)).is_err() {
        waiting.ended = true;
        return Err("the handler loop has ended".into());
    }
    let outcome = outcome.await;
    waiting.ended = true;
    match outcome {
        Ok(Ok(())) => Ok(()),
        Ok(Err(raised)) if waiting.reply.invalid.load(Relaxed) => Err(InvalidRecord::new(raised).into()),
        Ok(Err(raised)) => Err(raised.into()),
        Err(_) => Err("the handler was abandoned".into()),
    }
}

/// One run, driven by `hstreamdb._handlers`.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct Run {
    messages: ForkGuard<Arc<tokio::sync::Mutex<mpsc::UnboundedReceiver<Message>>>>,
    waker: ForkGuard<mpsc::WeakUnboundedSender<Message>>,
    codec: Option<Codec>,
    cancel: ForkGuard<CancelToken>,
    caller: Caller,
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
        let options = options
            .on_failure(|failure| {
                Raised::of(failure.error()).and_then(|raised| raised.action).unwrap_or(FailureAction::Default)
            })
            .report_failures(|failure, action| {
                // `hstreamdb._handlers` has logged an exception already, with its traceback.
                if Raised::of(failure.error()).is_none() {
                    failure.log(action);
                }
            });
        let (messages, received) = mpsc::unbounded_channel();
        let cancel = CancelToken::new();
        let waker = ForkGuard::new(messages.downgrade());
        let (at_end, to_python) = (messages.clone(), messages);
        let run = async move {
            if records {
                let handler = move |record, context| call(Work::Record(record), context, to_python.clone());
                consumer.run_records_with(options, handler).await
            } else {
                let handler = move |batch, context| call(Work::Batch(batch), context, to_python.clone());
                consumer.run_with(options, handler).await
            }
        };
        gate::detach(py, || {
            caller.runtime().spawn(&cancel, run, move |end| {
                let _ = at_end.send(Message::End(end));
            });
        });
        let messages = ForkGuard::new(Arc::new(tokio::sync::Mutex::new(received)));
        Ok(Run { messages, waker, codec, cancel: ForkGuard::new(cancel), caller: caller.clone() })
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.cancel.is_same_process() {
            self.cancel.cancel();
        }
    }
}

#[pymethods]
impl Run {
    /// Returns the next call, an abandoned call, `...` after `wake`, or `None` at the end. Raises the error that ended the run.
    fn next<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (messages, caller) = (self.messages.clone(), self.caller.clone());
        let (run, codec) = (self.cancel.clone(), self.codec.clone());
        let next = async move { Ok(messages.lock().await.recv().await) };
        self.caller.call(py, next, move |py, message| match message {
            None | Some(Message::End(Ok(()))) => Ok(py.None()),
            Some(Message::End(Err(error))) => Err(errors::raise(py, &error)),
            Some(Message::Wake) => Ok(py.Ellipsis()),
            Some(Message::Abandoned(reply)) => {
                HandlerCall { reply: ForkGuard::new(reply), work: None, context: None }.into_py_any(py)
            }
            Some(Message::Call(work, context, reply)) => {
                let acker = context.acker().clone();
                let work = match work {
                    Work::Batch(batch) => {
                        ReceivedBatch::new(batch, Some(acker)).with_codec(codec).into_py_any(py)?
                    }
                    Work::Record(record) => {
                        ReceivedRecord::new(record, Settler::Consumer(acker), codec, context.delivery_count())
                            .into_py_any(py)?
                    }
                };
                let context = Py::new(
                    py,
                    HandlerContext { inner: ForkGuard::new(context), run: ForkGuard::new(run), caller },
                )?;
                HandlerCall { reply: ForkGuard::new(reply), work: Some(work), context: Some(context) }
                    .into_py_any(py)
            }
        })
    }

    /// Makes one call of `next` return `...`, unless the run has ended.
    fn wake(&self) {
        if let Some(messages) = self.waker.upgrade() {
            let _ = messages.send(Message::Wake);
        }
    }

    /// Cancels the run and abandons running handlers.
    fn cancel(&self, py: Python<'_>) {
        gate::detach(py, || self.cancel.cancel());
    }
}

/// One call of a handler.
#[pyclass(frozen, module = "hstreamdb._native")]
pub struct HandlerCall {
    reply: ForkGuard<Arc<Reply>>,
    work: Option<Py<PyAny>>,
    context: Option<Py<HandlerContext>>,
}

#[pymethods]
impl HandlerCall {
    /// Identifies the call while it runs.
    #[getter]
    fn number(&self) -> usize {
        Arc::as_ptr(&self.reply) as usize
    }

    /// Batch or record.
    #[getter]
    fn work(&self, py: Python<'_>) -> Option<Py<PyAny>> {
        self.work.as_ref().map(|work| work.clone_ref(py))
    }

    /// Returns `work` for the handler. Raises `CodecError` if it is a record that the codec refuses.
    fn decoded_work(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        if let Some(record) =
            self.work.as_ref().and_then(|work| work.bind(py).cast_exact::<ReceivedRecord>().ok())
        {
            record.get().validate(py)?;
        }
        Ok(self.work(py))
    }

    #[getter]
    fn context(&self, py: Python<'_>) -> Option<Py<HandlerContext>> {
        self.context.as_ref().map(|context| context.clone_ref(py))
    }

    /// Whether the core has stopped waiting for this call.
    #[getter]
    fn abandoned(&self) -> bool {
        self.reply.abandoned.load(Relaxed)
    }

    /// Returns whether the handler may be called. After a stop or a pause, it completes the call instead.
    fn admit(&self) -> bool {
        let is_admitted = self.context.as_ref().is_some_and(|context| admit_handler(&context.get().inner));
        if !is_admitted {
            self.reply.give(Ok(()));
        }
        is_admitted
    }

    fn succeed(&self) {
        self.reply.give(Ok(()));
    }

    /// Returns whether the handler's `exception` is due to a shutdown, which it is if the consumer or the run is
    /// stopping, or if `is_shutdown` is set. The first answer stands.
    #[pyo3(signature = (exception, is_shutdown = false))]
    fn is_interrupted_by(&self, exception: &Bound<'_, PyAny>, is_shutdown: bool) -> bool {
        self.context.as_ref().map(Py::get).is_some_and(|context| {
            let is_stopping = is_shutdown || context.is_stopping();
            decide_interruption(&context.inner, is_stopping && !codec::is_refusal(exception))
        })
    }

    /// Reports a failure. `action` is the result of `on_failure`.
    #[pyo3(signature = (exception, action = None))]
    fn fail(
        &self,
        py: Python<'_>,
        exception: Bound<'_, PyAny>,
        action: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<()> {
        let action = action.map(failure_action).transpose()?;
        self.is_interrupted_by(&exception, false);
        self.reply.invalid.store(codec::is_refusal(&exception), Relaxed);
        self.reply.give(Err(Raised::new(py, PyErr::from_value(exception), action)));
        Ok(())
    }
}

/// Converts the result of `on_failure`: an action name, or a retry delay.
fn failure_action(value: &Bound<'_, PyAny>) -> PyResult<FailureAction> {
    const WANTED: &str = "on_failure must return \"skip\", \"acknowledge\", \"nack\", \"reject\", \"stop\", a retry delay or None";
    if let Ok(text) = value.cast::<PyString>() {
        let name = text.to_cow()?;
        return FailureAction::from_name(&name)
            .ok_or_else(|| PyValueError::new_err(format!("{WANTED}, not {name:?}")));
    }
    let delay = settlement::delay_of(value);
    delay.map(FailureAction::Retry).map_err(|_| PyTypeError::new_err(format!("{WANTED}, not {value}")))
}

/// Returns the context of the calling handler, if any. `stop` and `close` must not wait for that handler.
pub fn calling_handler(py: Python<'_>) -> PyResult<Option<CoreContext>> {
    static CURRENT: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let current = CURRENT.import(py, "hstreamdb._handlers", "current_handler")?.call_method0("get")?;
    let handler = current.cast::<HandlerContext>().ok().map(Bound::get);
    Ok(handler
        .filter(|handler| handler.inner.is_same_process())
        .map(|handler| CoreContext::clone(&handler.inner)))
}

/// Runs a call of the core as part of a handler, if there is one.
pub async fn within<F: Future>(handler: Option<CoreContext>, call: F) -> F::Output {
    match handler {
        Some(handler) => handler.scope(call).await,
        None => call.await,
    }
}

/// The optional second argument of a handler: the attempt number and the stop signal.
#[pyclass(frozen, module = "hstreamdb")]
pub struct HandlerContext {
    inner: ForkGuard<CoreContext>,
    /// Fires when the run is cancelled. The core does not signal this: Ctrl-C ends a run without stopping the consumer.
    run: ForkGuard<CancelToken>,
    caller: Caller,
}

#[pymethods]
impl HandlerContext {
    /// The attempt number for this batch or record, starting at 1. Redeliveries by the server are not counted.
    #[getter]
    fn tries(&self) -> u32 {
        self.inner.tries()
    }

    /// Whether the consumer is stopping or the run was cancelled, for example by Ctrl-C.
    ///
    /// A handler can then raise an exception to leave its records to the next consumer. Neither `on_error` nor
    /// `on_failure` applies to it, and the attempt does not count.
    #[getter]
    fn is_stopping(&self) -> bool {
        self.inner.is_stopping() || self.run.is_cancelled()
    }

    /// Waits until `is_stopping` is true.
    fn stopping<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (consumer, run) = (self.inner.cancel_token(), self.run.clone());
        self.caller.call_none(py, async move {
            tokio::select! {
                () = consumer.cancelled() => {}
                () = run.cancelled() => {}
            }
            Ok(())
        })
    }
}
