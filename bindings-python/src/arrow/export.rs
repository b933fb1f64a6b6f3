//! [`TableExport`]: the state of a reader or a query that is read as a table.

use super::{
    capsule,
    chunk::{Layout, LayoutOptions},
    column::Rules,
    fitting::warn,
    sample::{Inferred, SampleSize, infer},
    source::{OPERATION, Origin, Source},
    stream::{SharedSource, TableStream, already_read},
    waiting::{Failure, Waiter},
};
use crate::{caller::Caller, errors, fork_guard::ForkGuard, gate, lock::lock};
use arrow_schema::Schema;
use hstreamdb::{Error, ErrorKind};
use pyo3::{prelude::*, types::PyCapsule};
use std::sync::{
    Mutex,
    atomic::{AtomicBool, Ordering::SeqCst},
};

/// The arguments of `as_table`.
#[derive(Debug, Clone)]
pub struct TableOptions {
    pub infer_records: SampleSize,
    pub ignore_extra: bool,
    pub metadata: bool,
    pub exact: bool,
}

impl TableOptions {
    fn of_layout(&self, is_declared: bool) -> LayoutOptions {
        LayoutOptions {
            has_metadata: self.metadata,
            rules: Rules { ignores_extra: self.ignore_extra, is_declared, is_exact: self.exact },
        }
    }
}

#[derive(Debug, Clone)]
struct Settings {
    options: TableOptions,
    schema: Option<Schema>,
    inferred: Option<Inferred>,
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
        let options = TableOptions {
            infer_records: SampleSize::Adaptive,
            ignore_extra: false,
            metadata: false,
            exact: false,
        };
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
        if options.infer_records == SampleSize::Records(0) {
            return Err(errors::raise(
                py,
                &invalid("infer_records must be positive, or None for all records"),
            ));
        }
        if let Some(schema) = &schema {
            layout(schema, options.of_layout(true)).map_err(|error| errors::raise(py, &error))?;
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
        let padded =
            lock(&self.settings).inferred.as_mut().map(|inferred| std::mem::take(&mut inferred.padded));
        for name in padded.unwrap_or_default() {
            let remedy = "as_table(exact=True) keeps the objects as they are";
            warn(
                py,
                &format!("the JSON column {name:?} is read as a struct, which adds null fields; {remedy}"),
            )?;
        }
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
            return Ok((layout(&schema, options.of_layout(true))?, String::new()));
        }
        let Inferred { schema, records, declared, .. } = if let Some(inferred) = inferred {
            inferred
        } else {
            // The lock is not held while waiting. The sample stays in the source, also after a failure.
            let mut source = lock(&self.source).take().ok_or_else(already_read)?;
            let inferred = infer(&mut source, options.infer_records, options.of_layout(false));
            *lock(&self.source) = Some(source);
            lock(&self.settings).inferred.insert(inferred?).clone()
        };
        if !declared.is_empty() {
            let options = TableOptions { ignore_extra: true, ..options };
            let mut advice =
                "; the stream declares this column; client.select skips a record that does not fit, with a warning"
                    .to_owned();
            if records > 0 {
                advice += &format!(
                    "; the first {records} records gave the Arrow types of INTERVAL and of DECIMAL without a scale (infer_records)"
                );
            }
            return Ok((layout(&schema, options.of_layout(true))?.of_declaration(declared), advice));
        }
        let advice = format!(
            "; the schema was inferred from the first {records} records; call as_table with a schema or a larger infer_records"
        );
        Ok((layout(&schema, options.of_layout(false))?, advice))
    }
}

fn layout(schema: &Schema, options: LayoutOptions) -> hstreamdb::Result<Layout> {
    Layout::new(schema, options)
        .map_err(|mismatch| invalid(format!("the schema is not supported: {mismatch}")))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, OPERATION).with_message(message)
}
