//! Reports the expressions of a finite `SELECT` whose result differs from PostgreSQL's.

use bytes::Bytes;
use hstream_query::engine::{RowSet, RowSnapshot, SqlError, Warning};
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

/// Combines [`Blocks::surprises`](crate::logical::query::Blocks::surprises), because clients show each reason once.
pub(crate) fn warning(surprises: &[String]) -> Option<Warning> {
    let message = || surprises.join(". Also, ");
    (!surprises.is_empty()).then(|| Warning::new("differs from PostgreSQL", message()))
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

#[deny(clippy::missing_trait_methods)]
impl RowSet for WarnedRows {
    fn columns(&self) -> &[String] {
        self.rows.columns()
    }

    fn advance(&mut self, work_bytes: usize, page_bytes: usize) -> Result<bool, SqlError> {
        self.rows.advance(work_bytes, page_bytes)
    }

    fn unread_rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        self.rows.unread_rows()
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        self.rows.next_page(max_bytes)
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        self.rows.failures()
    }

    fn view_failures(&self) -> Option<&[(String, u64, Fault)]> {
        self.rows.view_failures()
    }

    fn warnings(&self) -> Vec<Warning> {
        vec![self.warning.clone()]
    }

    fn notices(&self) -> &[hstream_query::Notice] {
        self.rows.notices()
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }
}
