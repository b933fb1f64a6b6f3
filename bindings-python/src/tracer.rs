//! The `tracing` option: starts and ends the spans of appends, and adds their context to the records.
//!
//! `hstreamdb._tracing` calls OpenTelemetry. Ending a span can run an exporter, so it happens on the caller's event
//! loop or on a dedicated thread, never on a thread of the core.

use crate::{
    blocking::ResultSlot,
    bridge::Port,
    gate,
    jobs::{Job, Jobs},
    record_id,
};
use hstreamdb::{AppendOutcome, Error, ErrorKind, RecordBatch, RecordId, bindings::RecordView};
use pyo3::{prelude::*, types::PyBool};
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
        mpsc::Sender,
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";
/// With more spans in the thread's queue, a new append waits for the thread.
const MAX_QUEUED_SPANS: usize = 1024;
/// Limits the wait for the thread, which may be stuck in an exporter.
const MAX_FLUSH_WAIT: Duration = Duration::from_secs(5);

/// The thread that ends the spans of blocking clients.
static SPANS: Jobs = Jobs::new("hstreamdb-spans");

/// Whether a call appends one record or a list. Their spans have different attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Append {
    Single,
    Bulk,
}

/// The tracer of one client. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Tracer(Arc<TracerState>);

#[derive(Debug)]
struct TracerState {
    /// An instance of `hstreamdb._tracing.Tracer`.
    object: Py<PyAny>,
    blocking: bool,
    /// The number of spans that wait for the thread.
    queued: AtomicUsize,
}

impl Tracer {
    /// Reads the option. Raises `ImportError` if OpenTelemetry is not installed.
    pub fn of(option: &Bound<'_, PyAny>, blocking: bool) -> PyResult<Option<Tracer>> {
        if option.is_none() || option.cast::<PyBool>().is_ok_and(|is_on| !is_on.is_true()) {
            return Ok(None);
        }
        let _staying = gate::stay(option.py());
        let object = option.py().import("hstreamdb._tracing")?.call_method1("Tracer", (option,))?.unbind();
        Ok(Some(Tracer(Arc::new(TracerState { object, blocking, queued: AtomicUsize::new(0) }))))
    }

    /// Returns a tracer without the parent's queued spans.
    pub fn after_fork(&self, py: Python<'_>) -> Tracer {
        let object = self.0.object.clone_ref(py);
        let blocking = self.0.blocking;
        Tracer(Arc::new(TracerState { object, blocking, queued: AtomicUsize::new(0) }))
    }

    /// The Python object, which also creates the spans of handlers.
    pub fn object(&self) -> &Py<PyAny> {
        &self.0.object
    }

    /// Starts the span of an append. Returns the records with its context, unless they have a valid one.
    pub fn start_send(
        &self,
        py: Python<'_>,
        stream: &str,
        records: &RecordBatch,
        append: Append,
    ) -> PyResult<(RecordBatch, SendSpan)> {
        let _staying = gate::stay(py);
        let executor = self.executor(py)?;
        let mut carried = Vec::new();
        let mut positions = HashMap::new();
        for context in records.views().filter_map(context_of) {
            positions.entry(context).or_insert_with(|| {
                carried.push(context);
                carried.len() - 1
            });
        }
        let single = records.views().next().filter(|_| append == Append::Single);
        let arguments =
            (stream, records.len(), single.map(|record| (record.key, record.payload.len())), carried);
        let (span, injected, is_valid): (Py<PyAny>, Vec<(String, String)>, Vec<bool>) =
            self.0.object.bind(py).call_method1("start_send", arguments)?.extract()?;

        let mut traced =
            RecordBatch::with_capacity(records.len(), records.payload_bytes()).with_tag(records.tag());
        for record in records.views() {
            let position = context_of(record).and_then(|context| positions.get(&context));
            if injected.is_empty() || position.is_some_and(|position| is_valid.get(*position) == Some(&true))
            {
                traced.push_view(record);
            } else if record.attributes.is_empty() {
                traced.push_view(RecordView { attributes: &injected, ..record });
            } else {
                let own =
                    record.attributes.iter().filter(|(name, _)| name != TRACEPARENT && name != TRACESTATE);
                let attributes: Vec<_> = own.chain(&injected).cloned().collect();
                traced.push_view(RecordView { attributes: &attributes, ..record });
            }
        }
        traced.copy_annotations_from(records);
        Ok((traced, SendSpan { tracer: self.clone(), span: Some(span), append, executor }))
    }

    /// Starts the span of a table, whose number of rows is unknown. Returns its context as record attributes.
    pub fn start_table(&self, py: Python<'_>, stream: &str) -> PyResult<(Vec<(String, String)>, SendSpan)> {
        let _staying = gate::stay(py);
        let executor = self.executor(py)?;
        let (span, injected, _): (Py<PyAny>, _, Vec<bool>) = self
            .0
            .object
            .bind(py)
            .call_method1("start_send", (stream, py.None(), py.None(), ()))?
            .extract()?;
        Ok((injected, SendSpan { tracer: self.clone(), span: Some(span), append: Append::Bulk, executor }))
    }

    /// Returns where a new span ends. Waits if the thread has fallen behind.
    fn executor(&self, py: Python<'_>) -> PyResult<Executor> {
        if self.0.queued.load(SeqCst) > MAX_QUEUED_SPANS {
            self.flush(py)?;
        }
        Ok(if self.0.blocking {
            Executor::Thread(SPANS.thread(py))
        } else {
            Executor::Loop(Port::of_running_loop(py)?.1)
        })
    }

    /// Waits until the thread has ended the spans of all finished appends.
    pub fn flush(&self, py: Python<'_>) -> PyResult<()> {
        if self.0.queued.load(SeqCst) == 0 {
            return Ok(());
        }
        let reached = Arc::new(ResultSlot::default());
        let marker = Arc::clone(&reached);
        if SPANS.thread(py).send(Box::new(move || marker.put(()))).is_ok() {
            reached.wait(py, Some(MAX_FLUSH_WAIT))?;
        }
        Ok(())
    }
}

/// Returns the `traceparent` and `tracestate` of a record.
fn context_of(record: RecordView<'_>) -> Option<(&str, &str)> {
    let find = |wanted| record.attributes.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| &**value);
    Some((find(TRACEPARENT)?, find(TRACESTATE).unwrap_or_default()))
}

enum Executor {
    Loop(Arc<Port>),
    Thread(Sender<Job>),
}

/// The span of an append in progress. If it is dropped, it ends as cancelled.
pub struct SendSpan {
    tracer: Tracer,
    span: Option<Py<PyAny>>,
    append: Append,
    executor: Executor,
}

impl SendSpan {
    /// Ends the span. Call it before the application gets the outcome.
    pub fn end(mut self, outcome: Result<&AppendOutcome, &Error>) {
        let id = outcome.ok().filter(|_| self.append == Append::Single).and_then(|all| *all.ids.first()?);
        let error = outcome.map_or_else(Some, |all| all.errors.first().map(|(_, error)| error));
        self.finish(id, error);
    }

    fn finish(&mut self, id: Option<RecordId>, error: Option<&Error>) {
        let Some(span) = self.span.take() else { return };
        let time_ns = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let failure = error.map(|error| (error.kind().name(), error.to_string()));
        let tracer = self.tracer.clone();
        let end = move |py: Python<'_>| {
            let id = id.map(|id| record_id::make(py, id)).transpose()?;
            tracer.0.object.call_method1(py, "end_send", (span, time_ns, id, failure)).map(|_| ())
        };
        match &self.executor {
            Executor::Loop(port) => Port::post(Arc::clone(port), Box::new(end)),
            Executor::Thread(jobs) => {
                let tracer = self.tracer.clone();
                tracer.0.queued.fetch_add(1, SeqCst);
                // The send can fail after the interpreter has exited.
                let _ = jobs.send(Box::new(move || {
                    gate::attach(move |py| {
                        if let Err(problem) = end(py) {
                            problem.write_unraisable(py, None);
                        }
                        tracer.0.queued.fetch_sub(1, SeqCst);
                    });
                }));
            }
        }
    }
}

impl Drop for SendSpan {
    fn drop(&mut self) {
        if self.span.is_some() {
            self.finish(None, Some(&Error::new(ErrorKind::Cancelled, "append")));
        }
    }
}
