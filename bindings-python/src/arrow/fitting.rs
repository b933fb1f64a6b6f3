//! Applies the declared columns of a stream to the rows of a frame.

use super::mismatch::Mismatch;
use crate::{blocking, caller::Caller, errors, fork_guard::ForkGuard};
use hstreamdb::{
    Error, ErrorKind, PayloadKind,
    bindings::{
        CancelToken,
        declared::{FitOptions, Fitter, InputKind, MisfitLog, OnMisfit, Target, TargetLookup},
    },
};
use pyo3::prelude::*;
use std::sync::Arc;

/// The arguments `convert` and `on_misfit` of one call.
pub struct FitRequest {
    pub lookup: ForkGuard<Arc<TargetLookup>>,
    pub caller: Caller,
    pub stream: String,
    /// An invalid argument is raised where it stops a named producer.
    pub options: Result<FitOptions, String>,
}

impl FitRequest {
    /// Waits for the declaration. Returns `None` if there is nothing to check, or after a cancellation.
    pub fn begin(&self, py: Python<'_>, cancel: CancelToken) -> PyResult<Option<Fitting>> {
        let options = self.options(py)?;
        let lookup = Arc::clone(&self.lookup);
        let found = blocking::run(py, self.caller.runtime(), None, async move {
            tokio::select! {
                found = lookup.find(options) => found,
                () = cancel.cancelled() => Ok(None),
            }
        })?;
        let target = match found {
            Ok(target) => target,
            Err(error) if options.needs_declaration() => return Err(errors::raise(py, &error)),
            Err(error) if error.kind() == ErrorKind::Closed => None,
            Err(error) => warn(py, &format!("the rows are not checked: {error}")).map(|()| None)?,
        };
        Ok(target.map(|target| Fitting {
            fitter: Fitter::new(Arc::clone(&target), InputKind::Rows, options.converts),
            target,
            options,
            log: MisfitLog::default(),
            warnings: Vec::new(),
            rows: 0,
            misfits: 0,
        }))
    }

    /// Logs one warning about all rows that did not fit.
    pub fn end(&self, py: Python<'_>, fitting: Option<Fitting>) -> PyResult<()> {
        let Some(Fitting { options, warnings, rows, misfits: misfits @ 1.., .. }) = fitting else {
            return Ok(());
        };
        let stream = &self.stream;
        let warnings = warnings.join("\n  ");
        let convert =
            if options.converts { "" } else { "convert=True converts values by the declaration, and " };
        let message = format!(
            "{misfits} of {rows} rows do not fit the declared columns of {stream:?}, so SQL can miss rows or values; \
             {convert}on_misfit=\"refuse\" stops at such a row\n  {warnings}"
        );
        warn(py, &message)
    }

    fn options(&self, py: Python<'_>) -> PyResult<FitOptions> {
        self.options.clone().map_err(|message| self.invalid(py, message))
    }

    fn invalid(&self, py: Python<'_>, message: String) -> PyErr {
        let error = Error::new(ErrorKind::InvalidArgument, "append table");
        errors::raise(py, &error.with_resource(format!("to stream {:?}", self.stream)).with_message(message))
    }
}

/// The check of one frame.
pub struct Fitting {
    fitter: Fitter,
    pub target: Arc<Target>,
    options: FitOptions,
    log: MisfitLog,
    warnings: Vec<String>,
    rows: usize,
    misfits: usize,
}

impl Fitting {
    /// Checks the next row. Returns its structured payload if it was converted.
    pub fn apply(&mut self, payload: &[u8]) -> Result<Option<&[u8]>, Mismatch> {
        self.fitter.fit(PayloadKind::HRecord, payload);
        let misfits = self.fitter.misfits();
        if let Some(refused) = misfits.iter().find(|misfit| self.options.refuses(misfit)) {
            return Err(Mismatch::new(&refused.reason));
        }
        if !misfits.is_empty() && self.options.on_misfit != OnMisfit::Ignore {
            let reported = misfits.iter().filter(|misfit| self.log.admits(misfit));
            self.warnings.extend(reported.map(|misfit| format!("row {}: {}", self.rows, misfit.reason)));
            self.misfits += 1;
        }
        self.rows += 1;
        Ok(self.fitter.converted())
    }
}

/// Logs before the call returns, unlike the core's log queue.
pub fn warn(py: Python<'_>, message: &str) -> PyResult<()> {
    let logger = py.import("logging")?.call_method1("getLogger", ("hstreamdb",))?;
    logger.call_method1("warning", ("%s", message)).map(drop)
}
