//! The interface of a query over stored records.

use super::error::SqlError;
use super::row_snapshot::ViewInput;
use super::step::Rows;
use super::table::ViewFetch;
use super::warning::Warning;
use bytes::Bytes;

/// A `SELECT` over the current contents of streams and views. The caller pushes records and takes rows.
pub trait FiniteQuery: Send {
    /// Returns the column names in order. With `*`, the list grows as rows with new fields are returned.
    fn columns(&self) -> &[String];

    /// Returns the records of a source that can affect the result. The caller may skip all others.
    fn range(&self, source: usize) -> ScanRange;

    /// Returns the sources that the caller should read together, in order of append time, if the query needs that to
    /// bound its memory. The caller first reads all other sources, one after the other: views, then streams in
    /// ascending order of size.
    fn ordered_sources(&self) -> Vec<usize>;

    /// With [`Context::streams_rows`](super::Context::streams_rows), describes each view before the first
    /// page. The query then reads the views in its own order: itself, or through [`FiniteQuery::wanted_view`].
    fn add_view(&mut self, _view: ViewInput) {}

    /// While the query needs input, returns the view whose rows the caller must push, and the part that it
    /// needs.
    fn wanted_view(&self) -> Option<(usize, &ViewFetch)> {
        None
    }

    /// Processes records. Call it only after [`FiniteQuery::next_page`] has returned no rows.
    ///
    /// All records of the ordered sources that were appended before `watermark_ms` have been pushed, counting these.
    ///
    /// # Errors
    /// The query cannot continue, for example at its memory limit.
    fn push(&mut self, rows: &[Rows<'_>], watermark_ms: u64) -> Result<(), SqlError>;

    /// Notes that all records of a source have been pushed.
    fn end_source(&mut self, source: usize);

    /// Takes the next rows, up to about `max_bytes`. Each is an encoded `google.protobuf.Struct`.
    ///
    /// A call does a bounded amount of work, so the page may be empty. `None` means that the query needs more input, or
    /// is finished.
    ///
    /// # Errors
    /// As [`FiniteQuery::push`].
    fn next_page(&mut self, max_bytes: usize) -> Result<Option<Vec<Bytes>>, SqlError>;

    /// Returns whether all rows have been taken. With `LIMIT`, this can happen before the sources end.
    fn is_finished(&self) -> bool;

    /// Returns the rows that were dropped or had a failed expression, as the reason, their number and the last message.
    fn failures(&self) -> Vec<(&'static str, u64, String)>;

    /// Returns the warnings about the statement, once it is finished.
    fn warnings(&self) -> Vec<Warning> {
        Vec::new()
    }

    /// Returns the memory in use, in bytes.
    fn held_bytes(&self) -> usize;
}

/// The part of a stream that a [`FiniteQuery`] needs. The default is the whole stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScanRange {
    /// The earliest append time, in milliseconds since the Unix epoch.
    pub from_ms: Option<u64>,
    /// The latest append time, inclusive.
    pub to_ms: Option<u64>,
    /// The partition keys, if only some can match.
    pub keys: Option<Vec<String>>,
}
