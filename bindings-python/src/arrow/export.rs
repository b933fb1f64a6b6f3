//! [`TableExport`]: the state of a reader or a query that is read as a table.

use super::{
    capsule,
    chunk::Layout,
    inference::Inference,
    source::{OPERATION, Origin, Source},
    stream::{SharedSource, TableStream, already_read},
    tokens::RecordDecoder,
    waiting::{Failure, Waiter},
};
use crate::{caller::Caller, errors, fork_guard::ForkGuard, gate, lock::lock};
use arrow_schema::{DataType, Field, Schema};
use hstreamdb::{Error, ErrorKind};
use pyo3::{prelude::*, types::PyCapsule};
use std::sync::{
    Mutex,
    atomic::{AtomicBool, Ordering::SeqCst},
};

/// The default of `infer_records`.
pub const INFER_RECORDS: usize = 10_000;
/// The sample ends early at this size, unless it is meant to have all records.
const MAX_SAMPLE_BYTES: usize = 256 << 20;

/// The arguments of `as_table`.
#[derive(Debug, Clone)]
pub struct TableOptions {
    /// `None` means all records.
    pub infer_records: Option<usize>,
    pub ignore_extra: bool,
    pub metadata: bool,
}

#[derive(Debug, Clone)]
struct Settings {
    options: TableOptions,
    schema: Option<Schema>,
    /// The inferred schema and the number of records in the sample.
    inferred: Option<(Schema, usize)>,
}

pub struct TableExport {
    settings: Mutex<Settings>,
    source: ForkGuard<SharedSource>,
    /// Set once the source is open. From then on, only an Arrow stream may take records.
    is_started: AtomicBool,
    /// Set while a thread opens the source or takes the sample.
    is_preparing: AtomicBool,
}

impl Default for TableExport {
    fn default() -> Self {
        let options =
            TableOptions { infer_records: Some(INFER_RECORDS), ignore_extra: false, metadata: false };
        TableExport {
            settings: Mutex::new(Settings { options, schema: None, inferred: None }),
            source: ForkGuard::new(SharedSource::default()),
            is_started: AtomicBool::new(false),
            is_preparing: AtomicBool::new(false),
        }
    }
}

impl TableExport {
    /// Fails once the records belong to a table, because a batch would lack those of the sample.
    pub fn check_unused(&self, py: Python<'_>) -> PyResult<()> {
        if !self.is_started.load(SeqCst) {
            return Ok(());
        }
        let message =
            "the records are being read as a table; create a new reader or query to read them one by one";
        Err(errors::raise(py, &Error::new(ErrorKind::FailedPrecondition, "read").with_message(message)))
    }

    /// Sets the schema and the options for later streams.
    pub fn configure(
        &self,
        py: Python<'_>,
        caller: &Caller,
        schema: Option<&Bound<'_, PyAny>>,
        options: TableOptions,
    ) -> PyResult<()> {
        caller.check(py)?;
        let _staying = gate::stay(py);
        let schema = schema.map(capsule::schema).transpose()?;
        if options.infer_records == Some(0) {
            return Err(errors::raise(
                py,
                &invalid("infer_records must be positive, or None for all records"),
            ));
        }
        if let Some(schema) = &schema {
            layout(schema, &options).map_err(|error| errors::raise(py, &error))?;
        }
        *lock(&self.settings) = Settings { options, schema, inferred: None };
        Ok(())
    }

    /// Implements `__arrow_c_stream__`.
    pub fn stream<'py>(
        &self,
        py: Python<'py>,
        caller: &Caller,
        origin: Origin,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        caller.check(py)?;
        let _staying = gate::stay(py);
        let requested = requested_schema.map(capsule::schema).transpose()?;
        if self.is_preparing.swap(true, SeqCst) {
            return Err(errors::raise(py, &already_read()));
        }
        let prepared = gate::detach(py, || self.prepare(caller, origin, requested));
        self.is_preparing.store(false, SeqCst);
        let (layout, advice) = prepared.map_err(|failure| failure.into_exception(py))?;
        let stream = TableStream::new(caller.runtime().clone(), self.source.clone(), layout, advice);
        capsule::of_stream(py, Box::new(stream))
    }

    /// Opens the source and determines the columns. Returns them with the advice for a mismatch.
    fn prepare(
        &self,
        caller: &Caller,
        origin: Origin,
        requested: Option<Schema>,
    ) -> Result<(Layout, String), Failure> {
        if !self.is_started.load(SeqCst) {
            let source = Source::open(origin, Waiter::new(caller.runtime().clone()))?;
            *lock(&self.source) = Some(source);
            self.is_started.store(true, SeqCst);
        }
        if lock(&self.source).is_none() {
            return Err(already_read().into());
        }
        let Settings { options, schema, inferred } = lock(&self.settings).clone();
        if let Some(schema) = requested.or(schema) {
            return Ok((layout(&schema, &options)?, String::new()));
        }
        let (schema, records) = if let Some(inferred) = inferred {
            inferred
        } else {
            // The lock is not held while waiting. The sample stays in the source, also after a failure.
            let mut source = lock(&self.source).take().ok_or_else(already_read)?;
            let inferred = infer(&mut source, options.infer_records);
            *lock(&self.source) = Some(source);
            lock(&self.settings).inferred.insert(inferred?).clone()
        };
        let advice = format!(
            "; the schema was inferred from the first {records} records; call as_table with a schema or a larger infer_records"
        );
        Ok((layout(&schema, &options)?, advice))
    }
}

/// Infers the schema from the first records, and returns it with their number.
fn infer(source: &mut Source, limit: Option<usize>) -> Result<(Schema, usize), Failure> {
    let (max_records, max_bytes) = limit.map_or((usize::MAX, usize::MAX), |limit| (limit, MAX_SAMPLE_BYTES));
    let (mut inference, mut decoder) = (Inference::default(), RecordDecoder::default());
    let (mut batches, mut records, mut bytes) = (0, 0, 0);
    while records < max_records
        && bytes < max_bytes
        && (batches < source.batches.len() || source.pull(None)?)
    {
        source.waiter.check_signals()?;
        let batch = &source.batches[batches];
        let content = batch.content()?;
        for (id, record) in batch.ids().iter().zip(content.records()).take(max_records - records) {
            let payload = &content.bytes()[record.payload()];
            let mut advice = "";
            let decoded = decoder.decode(record.kind(), payload, |tokens| {
                advice = "; call as_table with a schema";
                inference.add(tokens)
            });
            decoded.map_err(|mismatch| source.origin.mismatch(*id, records, &mismatch, advice))?;
            records += 1;
        }
        (batches, bytes) = (batches + 1, bytes + content.bytes().len());
    }
    let mut fields = inference.finish(&source.columns());
    if records == 0 && fields.is_empty() {
        // DuckDB rejects a table without columns.
        fields = vec![Field::new("@id", DataType::Utf8, false)].into();
    }
    Ok((Schema::new(fields), records))
}

fn layout(schema: &Schema, options: &TableOptions) -> hstreamdb::Result<Layout> {
    Layout::new(schema, options.metadata, options.ignore_extra)
        .map_err(|mismatch| invalid(format!("the schema is not supported: {mismatch}")))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, OPERATION).with_message(message)
}
