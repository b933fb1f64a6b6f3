//! The columns and warnings of a query result.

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

impl fmt::Display for QueryWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Shared by the task that receives a result and the handle that returns its rows.
#[derive(Debug, Default)]
pub(crate) struct ResultInfo {
    pub columns: Vec<String>,
    warnings: Mutex<Vec<QueryWarning>>,
}

impl ResultInfo {
    pub fn new(columns: Vec<String>) -> Self {
        ResultInfo { columns, warnings: Mutex::default() }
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
