//! Reports the expressions of a finite `SELECT` whose result differs from PostgreSQL's.

use bytes::Bytes;
use hstream_query::engine::RowSet;
use hstream_query::internal::Warning;

/// Combines [`Blocks::surprises`](crate::logical::query::Blocks::surprises), because clients show each reason once.
pub(crate) fn warning(surprises: &[String]) -> Option<Warning> {
    let message = || surprises.join(". Also, ");
    (!surprises.is_empty()).then(|| Warning { reason: "differs from PostgreSQL", message: message() })
}

/// Adds the warning to a result.
pub(crate) fn with_surprises(rows: Box<dyn RowSet>, surprises: &[String]) -> Box<dyn RowSet> {
    match warning(surprises) {
        Some(warning) => Box::new(WarnedRows { rows, warning }),
        None => rows,
    }
}

#[derive(Debug)]
struct WarnedRows {
    rows: Box<dyn RowSet>,
    warning: Warning,
}

impl RowSet for WarnedRows {
    fn columns(&self) -> &[String] {
        self.rows.columns()
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        self.rows.next_page(max_bytes)
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        self.rows.failures()
    }

    fn warnings(&self) -> Vec<Warning> {
        vec![self.warning.clone()]
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }
}
