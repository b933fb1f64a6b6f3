//! [`TableAppend`]: appends the rows of an Arrow stream, with a bounded number in flight.

use super::{
    capsule,
    cells::NonFinite,
    fitting::{FitRequest, Fitting},
    import::ImportedStream,
    mismatch::Mismatch,
    row_encoder::RowEncoder,
};
use crate::{
    advice::Advice, blocking, caller::Caller, errors, fork_guard::ForkGuard, gate, lock::lock,
    tracer::SendSpan,
};
use arrow_schema::DataType;
use hstreamdb::{
    AppendOutcome, Error, ErrorKind, Posted, Producer, RecordBatch, RecordId,
    bindings::{CancelToken, stop_if_named},
};
use pyo3::{IntoPyObjectExt as _, ffi, prelude::*};
use std::{collections::VecDeque, fmt::Display, ops::Range, sync::Mutex};
use tokio::sync::oneshot;

/// The limits of the rows in flight.
const MAX_WINDOW_BYTES: usize = 8 << 20;
const MAX_WINDOW_RECORDS: usize = 100_000;
/// The end of the range of the rows that were not sent. The length of a stream is unknown.
const UNKNOWN_END: usize = isize::MAX.unsigned_abs();
/// pyarrow's column for a pandas index without a name.
const UNNAMED_INDEX: &str = "__index_level_0__";

static NAIVE_TIMES: Advice = Advice::new(
    "without declared columns, a frame's times without a zone come back as text, its whole floats as integers, and \
     its columns in alphabetical order; declare them, as in CREATE STREAM s (at TIMESTAMP, price DOUBLE), and read \
     with as_table(exact=True)",
);

/// One call of `append_table`. It runs on the caller's thread, or on a thread of the event loop's executor.
#[pyclass(frozen, module = "hstreamdb._native", name = "_TableAppend")]
pub struct TableAppend {
    producer: ForkGuard<Producer>,
    caller: Caller,
    fit: FitRequest,
    key: Option<String>,
    /// The argument `nan`. It is checked by `run`, whose errors stop a named producer.
    nan: String,
    /// For a named producer, the sequence number of the first row.
    first_sequence: Option<u64>,
    returns_ids: bool,
    cancel: CancelToken,
    /// With the option `tracing`: the span of the call, and its context for each record.
    span: ForkGuard<Mutex<Option<SendSpan>>>,
    attributes: Vec<(String, String)>,
}

/// Rows that were posted together.
struct Part {
    rows: Range<usize>,
    bytes: usize,
    posted: Posted,
    outcome: Option<oneshot::Receiver<AppendOutcome>>,
}

/// The parts in flight, and the failures of the earlier ones.
#[derive(Default)]
struct Window {
    parts: VecDeque<Part>,
    bytes: usize,
    /// The number of rows that were posted.
    rows: usize,
    /// The number of rows that a named producer had stored before.
    skipped: usize,
    may_have_been_applied: bool,
    failures: Vec<(Range<usize>, Error)>,
    /// The ids of the resolved rows, if the call returns them.
    ids: Option<Vec<Option<RecordId>>>,
}

impl Window {
    fn is_full(&self) -> bool {
        let oldest = self.parts.front().map_or(self.rows, |part| part.rows.start);
        self.bytes >= MAX_WINDOW_BYTES || self.rows - oldest >= MAX_WINDOW_RECORDS
    }

    fn post(&mut self, producer: &Producer, mut records: RecordBatch, first_sequence: Option<u64>) {
        let rows = self.rows..self.rows + records.len();
        let bytes = records.flow_bytes();
        if let Some(first) = first_sequence {
            records = records.with_sequences(rows.clone().map_while(|row| first.checked_add(row as u64)));
        }
        let (sender, outcome) = oneshot::channel();
        let posted = producer.post(records, Box::new(|resolved| drop(sender.send(resolved))));
        (self.rows, self.bytes) = (rows.end, self.bytes + bytes);
        self.parts.push_back(Part { rows, bytes, posted, outcome: Some(outcome) });
    }

    /// Removes the oldest part.
    fn resolve(&mut self, outcome: AppendOutcome) {
        let Some(Part { rows, bytes, .. }) = self.parts.pop_front() else { return };
        self.bytes -= bytes;
        self.may_have_been_applied |= outcome.may_have_been_applied();
        self.skipped += outcome.ids.iter().flatten().filter(|id| id.is_duplicate()).count();
        if let Some(ids) = &mut self.ids {
            ids.extend(&outcome.ids);
        }
        for (failed, error) in outcome.errors {
            self.failures.push((rows.start + failed.start..rows.start + failed.end, error));
        }
    }

    /// Removes the parts that are resolved, to notice a failure early.
    fn remove_resolved(&mut self) {
        while let Some(outcome) =
            self.parts.front_mut().and_then(|part| part.outcome.as_mut()?.try_recv().ok())
        {
            self.resolve(outcome);
        }
    }
}

impl TableAppend {
    pub fn new(
        py: Python<'_>,
        producer: Producer,
        caller: &Caller,
        fit: FitRequest,
        key: Option<String>,
        nan: String,
        first_sequence: Option<u64>,
    ) -> PyResult<Self> {
        let (attributes, span) =
            caller.tracer().map(|tracer| tracer.start_table(py, &fit.stream)).transpose()?.unzip();
        Ok(TableAppend {
            producer: ForkGuard::new(producer),
            caller: caller.clone(),
            fit,
            key,
            nan,
            first_sequence,
            returns_ids: false,
            cancel: CancelToken::new(),
            span: ForkGuard::new(Mutex::new(span)),
            attributes: attributes.unwrap_or_default(),
        })
    }

    /// Makes the ids of the records the result.
    pub fn returning_ids(self, returns_ids: bool) -> Self {
        TableAppend { returns_ids, ..self }
    }

    fn end_span(&self, error: Option<&Error>) {
        let span = lock(&self.span).take();
        if let Some(span) = span {
            span.end(error.map_or(Ok(&AppendOutcome::default()), Err));
        }
    }

    fn error(&self, kind: ErrorKind, message: impl Display) -> Error {
        let error =
            Error::new(kind, "append table").with_resource(format!("to stream {:?}", self.fit.stream));
        error.with_message(message.to_string())
    }

    /// Posts rows until the last one or a failure. Returns the reason if it did not post all rows.
    fn post_rows(
        &self,
        py: Python<'_>,
        batches: &mut ImportedStream,
        non_finite: NonFinite,
        fitting: &mut Option<Fitting>,
        window: &mut Window,
    ) -> PyResult<Option<Error>> {
        let invalid = |reason: &dyn Display| Some(self.error(ErrorKind::InvalidArgument, reason));
        while let Some(batch) = gate::detach(py, || batches.next_batch().transpose()) {
            let batch = match batch {
                Ok(batch) => batch,
                // SAFETY: this thread is attached. A reader that was interrupted has left its exception as a pending
                // call.
                Err(_) if unsafe { ffi::Py_MakePendingCalls() } < 0 => return Err(PyErr::fetch(py)),
                Err(error) => {
                    return Ok(invalid(&format_args!("row {} cannot be read: {error}", window.rows)));
                }
            };
            let mut rows = match RowEncoder::new(&batch, self.key.as_deref(), &self.attributes, non_finite) {
                Ok(rows) => rows,
                Err(mismatch) => return Ok(invalid(&mismatch)),
            };
            while rows.has_rows() {
                window.remove_resolved();
                while window.is_full() {
                    self.wait_for_oldest(py, window)?;
                }
                if let Some((_, error)) = window.failures.first() {
                    return Ok(Some(error.clone()));
                }
                self.check_interrupts(py)?;
                let filled = gate::detach(py, || {
                    let mut records = RecordBatch::default();
                    let filled = rows.fill(&mut records, fitting);
                    if !records.is_empty() {
                        window.post(&self.producer, records, self.first_sequence);
                    }
                    filled
                });
                if let Err(mismatch) = filled {
                    let advice = if window.rows > 0 { "; the rows before it were sent" } else { "" };
                    return Ok(invalid(&format_args!("row {}: {mismatch}{advice}", window.rows)));
                }
            }
            self.check_interrupts(py)?;
        }
        Ok(None)
    }

    /// Returns the number of rows. For a named producer, it also has the counts.
    fn report<'py>(&self, py: Python<'py>, window: Window) -> PyResult<Bound<'py, PyAny>> {
        if let Some(ids) = window.ids {
            let outcome = AppendOutcome { ids, ..AppendOutcome::default() };
            return Ok(crate::receipt::all_ids(py, outcome)?.into_bound(py));
        }
        let Some(first) = self.first_sequence else { return window.rows.into_bound_py_any(py) };
        let report = py.import("hstreamdb.reports")?.call_method1("TableReport", (window.rows,))?;
        report.setattr("stored", window.rows - window.skipped)?;
        report.setattr("skipped", window.skipped)?;
        let last_row = window.rows.checked_sub(1);
        report.setattr("last_sequence", last_row.and_then(|row| first.checked_add(row as u64)))?;
        Ok(report)
    }

    fn check_interrupts(&self, py: Python<'_>) -> PyResult<()> {
        // The table's own Python code may have forked.
        self.caller.check(py)?;
        if self.cancel.is_cancelled() {
            return Err(errors::raise(py, &self.error(ErrorKind::Cancelled, "the task was cancelled")));
        }
        py.check_signals()
    }

    fn wait_for_oldest(&self, py: Python<'_>, window: &mut Window) -> PyResult<()> {
        let outcome = window.parts.front_mut().and_then(|part| part.outcome.take());
        let cancel = self.cancel.clone();
        let outcome = blocking::run(py, self.caller.runtime(), None, async move {
            let Some(outcome) = outcome else { return Ok(None) };
            tokio::select! {
                outcome = outcome => Ok(outcome.ok()),
                () = cancel.cancelled() => Ok(None),
            }
        })?;
        self.check_interrupts(py)?;
        let lost =
            || self.error(ErrorKind::Closed, "the producer has stopped").with_may_have_been_applied(true);
        let outcome = outcome.and_then(|outcome| outcome.ok_or_else(lost));
        window.resolve(outcome.map_err(|error| errors::raise(py, &error))?);
        Ok(())
    }

    fn append(&self, py: Python<'_>, table: &Bound<'_, PyAny>, window: &mut Window) -> PyResult<()> {
        let invalid =
            |reason: &dyn Display| errors::raise(py, &self.error(ErrorKind::InvalidArgument, reason));
        let non_finite = NonFinite::from_name(&self.nan).ok_or_else(|| {
            invalid(&format_args!("nan must be \"error\", \"keep\" or \"null\", not {:?}", self.nan))
        })?;
        let lossy = py.import("hstreamdb._frame_checks")?.call_method1("lossy_column", (table,))?;
        if let Some((name, reason)) = lossy.extract::<Option<(String, String)>>()? {
            let error = self.error(ErrorKind::InvalidArgument, Mismatch::new(reason).in_field(&name));
            stop_if_named(&self.producer, &error);
            window.failures.push((0..UNKNOWN_END, error));
            return Ok(());
        }
        self.check_interrupts(py)?;
        let mut fitting = self.fit.begin(py, self.cancel.clone())?;
        let index = py.import("hstreamdb._frame_index")?;
        let mut table = table.clone();
        let declares_index = |fitting: &Fitting| fitting.target.column(UNNAMED_INDEX.as_bytes()).is_some();
        if self.key.as_deref() != Some(UNNAMED_INDEX) && !fitting.as_ref().is_some_and(declares_index) {
            table = index.call_method1("check_unnamed_index", (table, UNNAMED_INDEX, fitting.is_some()))?;
        }
        let table = index.call_method1("with_index", (table,))?;
        let stream = capsule::stream(&table)?;
        let mut batches = gate::detach(py, || ImportedStream::new(stream))
            .map_err(|error| invalid(&format_args!("the table cannot be read: {error}")))?;
        let has_naive_times = batches
            .schema
            .fields()
            .iter()
            .any(|field| matches!(field.data_type(), DataType::Timestamp(_, None)));
        if has_naive_times && fitting.is_none() {
            NAIVE_TIMES.give(py);
        }
        let empty = arrow_array::RecordBatch::new_empty(batches.schema.clone());
        let stopped = match RowEncoder::new(&empty, self.key.as_deref(), &[], non_finite) {
            Ok(_) => self.post_rows(py, &mut batches, non_finite, &mut fitting, window),
            Err(mismatch) => Ok(Some(self.error(ErrorKind::InvalidArgument, mismatch))),
        };
        gate::detach(py, || drop(batches));
        let stopped = stopped?;
        self.fit.end(py, fitting)?;
        while !window.parts.is_empty() {
            self.wait_for_oldest(py, window)?;
        }
        if let Some(error) = &stopped {
            stop_if_named(&self.producer, error);
        }
        window.failures.extend(stopped.map(|error| (window.rows..UNKNOWN_END, error)));
        Ok(())
    }
}

#[pymethods]
impl TableAppend {
    /// Appends the rows and returns their number.
    pub fn run<'py>(&self, py: Python<'py>, table: &Bound<'_, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let _staying = gate::stay(py);
        let mut window = Window { ids: self.returns_ids.then(Vec::new), ..Window::default() };
        if let Err(interrupt) = self.append(py, table, &mut window) {
            if self.producer.is_same_process() {
                stop_if_named(&self.producer, &interrupt);
                // The newest first, so that no later row overtakes a withdrawn one.
                gate::detach(py, || window.parts.iter().rev().for_each(|part| _ = part.posted.withdraw()));
                self.end_span(Some(&self.error(ErrorKind::Cancelled, &interrupt)));
            }
            return Err(interrupt);
        }
        self.end_span(window.failures.first().map(|(_, error)| error));
        match crate::receipt::bulk_error(py, &window.failures, window.may_have_been_applied)? {
            Some(error) => Err(error),
            None => self.report(py, window),
        }
    }

    /// Stops `run`, and withdraws the rows that wait for buffer space.
    fn cancel(&self) {
        if self.producer.is_same_process() {
            self.cancel.cancel();
        }
    }
}
