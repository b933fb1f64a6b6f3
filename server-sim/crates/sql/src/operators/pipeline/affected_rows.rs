//! Attaches the failures that affect a view to the result of a read, so that both are of the same moment.

use bytes::Bytes;
use hstream_query::engine::{RowSet, RowSnapshot, SqlError, Warning};
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct AffectedRows {
    pub(super) rows: Box<dyn RowSet>,
    pub(super) view_failures: Vec<(String, u64, Fault)>,
}

#[deny(clippy::missing_trait_methods)]
impl RowSet for AffectedRows {
    fn view_failures(&self) -> Option<&[(String, u64, Fault)]> {
        Some(&self.view_failures)
    }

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

    fn warnings(&self) -> Vec<Warning> {
        self.rows.warnings()
    }

    fn notices(&self) -> &[hstream_query::Notice] {
        self.rows.notices()
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }
}
