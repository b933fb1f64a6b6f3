//! The result of a read from a view.

use super::cause::Cause;
use super::error::SqlError;
use super::row_snapshot::RowSnapshot;
use super::warning::Warning;
use crate::notice::Notice;
use bytes::Bytes;
use hstreamdb_proto::sql_error::Fault;
use prost::Message as _;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// The finite result of a `SELECT`. It is a compact snapshot, and encodes rows only when they are taken.
pub trait RowSet: Send + fmt::Debug {
    /// Returns the column names in order.
    fn columns(&self) -> &[String];

    /// Evaluates about `work_bytes` of the source. Returns whether the result is complete, or has
    /// `page_bytes` of rows. With [`Context::streams_rows`](super::Context::streams_rows), that must hold before each
    /// page is taken.
    ///
    /// # Errors
    /// The statement cannot continue, for example at its memory limit.
    fn advance(&mut self, _work_bytes: usize, _page_bytes: usize) -> Result<bool, SqlError> {
        Ok(true)
    }

    /// Returns the source, until the result is complete.
    fn unread_rows(&self) -> Option<Arc<dyn RowSnapshot>> {
        None
    }

    /// Takes the next rows, up to about `max_bytes` and at least one. Each is an encoded `google.protobuf.Struct`. The
    /// vector is empty at the end.
    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes>;

    /// Returns the rows for which an expression of this `SELECT` failed, as the reason, their number and the last
    /// message.
    fn failures(&self) -> Vec<(&'static str, u64, String)>;

    /// Returns the [current failures](super::Operator::current_failures) of the view at the time of the read.
    fn view_failures(&self) -> Option<&[(String, u64, Fault)]> {
        None
    }

    /// Returns the warnings about the statement.
    fn warnings(&self) -> Vec<Warning> {
        Vec::new()
    }

    /// Returns the reasons why tables behind these rows were wrong at the time of the read.
    fn notices(&self) -> &[Notice] {
        &[]
    }

    /// Returns the memory that the snapshot uses, in bytes.
    fn held_bytes(&self) -> usize;
}

/// The snapshot of an operator that implements only [`Operator::select`](super::Operator::select).
#[derive(Debug)]
pub(super) struct EncodedRows {
    columns: Vec<String>,
    rows: std::vec::IntoIter<Bytes>,
    bytes: usize,
}

impl EncodedRows {
    pub(super) fn boxed(rows: Vec<Bytes>, max_bytes: usize) -> Result<Box<dyn RowSet>, SqlError> {
        let bytes = rows.iter().map(Bytes::len).sum();
        if bytes > max_bytes {
            let text =
                format!("the result has {bytes} bytes, and the limit is {max_bytes}; select fewer rows");
            return Err(Cause::Limit.error(text));
        }
        let decoded = rows.iter().filter_map(|row| prost_types::Struct::decode(row.clone()).ok());
        let columns: BTreeSet<String> = decoded.flat_map(|row| row.fields.into_keys()).collect();
        Ok(Box::new(EncodedRows { columns: columns.into_iter().collect(), rows: rows.into_iter(), bytes }))
    }
}

impl RowSet for EncodedRows {
    fn columns(&self) -> &[String] {
        &self.columns
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        let mut page = Vec::new();
        let mut bytes = 0;
        while (page.is_empty() || bytes < max_bytes)
            && let Some(row) = self.rows.next()
        {
            bytes += row.len();
            page.push(row);
        }
        page
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        Vec::new()
    }

    fn held_bytes(&self) -> usize {
        self.bytes
    }
}
