//! The columns, warnings and progress of a query result.

use crate::lock::Mutex;
use hstreamdb_proto::extension as wire;
use serde::Serialize;
use std::fmt;

/// A reason why a query result may be incomplete or out of date, such as dropped rows or a paused view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct QueryWarning {
    /// A short, stable category, such as `paused`.
    pub reason: String,
    /// The number of affected rows, or 0 if the warning is not about rows.
    pub rows: u64,
    /// A sentence for the user.
    pub message: String,
}

impl QueryWarning {
    /// Internal. Tells a new warning from an earlier one whose number of rows has grown.
    #[doc(hidden)]
    pub fn identity(&self) -> &str {
        // A statement can have several warnings with these reasons.
        if matches!(self.reason.as_str(), "missing field" | "times as text" | "statement") {
            &self.message
        } else {
            &self.reason
        }
    }
}

impl fmt::Display for QueryWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The progress of a `SELECT` over stored records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ScanProgress {
    /// The number of records that the server has read.
    pub records: u64,
    /// Their stored size.
    pub bytes: u64,
    /// An estimate of the number of records to read, counting those already read. A `LIMIT` can end the scan earlier.
    pub total_records: u64,
}

/// Shared by the task that receives a result and the handle that returns its rows.
#[derive(Debug, Default)]
pub(crate) struct ResultInfo {
    columns: Mutex<Vec<String>>,
    warnings: Mutex<Vec<QueryWarning>>,
    progress: Mutex<Option<ScanProgress>>,
}

impl ResultInfo {
    pub fn new(columns: Vec<String>) -> Self {
        ResultInfo { columns: Mutex::new(columns), ..ResultInfo::default() }
    }

    pub fn columns(&self) -> Vec<String> {
        self.columns.lock().clone()
    }

    pub fn progress(&self) -> Option<ScanProgress> {
        *self.progress.lock()
    }

    /// Takes the columns, warnings and progress of a page, if it has them.
    pub(super) fn take_from(&self, page: &mut wire::SelectResponse) {
        if !page.columns.is_empty() {
            *self.columns.lock() = std::mem::take(&mut page.columns);
        }
        if let Some(wire::ScanProgress { records, bytes, total_records }) = page.progress {
            *self.progress.lock() = Some(ScanProgress { records, bytes, total_records });
        }
        self.update(std::mem::take(&mut page.warnings));
    }

    pub fn warnings(&self) -> Vec<QueryWarning> {
        self.warnings.lock().clone()
    }

    /// Replaces the warnings with those of a response, if it has any.
    pub(super) fn update(&self, warnings: Vec<wire::QueryWarning>) {
        if !warnings.is_empty() {
            let convert =
                |wire::QueryWarning { reason, rows, message }| QueryWarning { reason, rows, message };
            *self.warnings.lock() = warnings.into_iter().map(convert).collect();
        }
    }
}
