//! The interface through which a `SELECT` reads the rows of a view.

use super::current_rows::CurrentRows;
use super::failures::Failures;
use crate::logical::access_path::AccessPath;
use crate::state::index::Index;
use crate::values::{Types, Value};
use hstream_query::engine::{Context, Query, RowSet, SqlError};
use std::cell::RefCell;
use std::ops::ControlFlow;

/// Runs a `SELECT` over the rows of a view, within a memory limit in bytes. The execution stage supplies it.
pub(crate) type ReadView = fn(&Query, &Context, &dyn Source, usize) -> Result<Box<dyn RowSet>, SqlError>;

/// Receives a row, and decides whether the scan continues.
pub(crate) type RowVisitor<'f> = dyn FnMut(&[Value<'_>]) -> ControlFlow<()> + 'f;

/// The columns by whose values a source finds rows without visiting the others.
#[derive(Debug)]
pub(crate) struct Key {
    /// The index of each column, and the types of its values.
    pub(crate) columns: Vec<(usize, Types)>,
    /// One scan is better than more lookups than this.
    pub(crate) max_lookups: usize,
}

/// A finite set of rows with named columns.
pub(crate) trait Source {
    fn columns(&self) -> Vec<&str>;

    /// Whether a statement may name other columns. They follow the listed ones in `needed`, and are NULL.
    fn has_any_column(&self) -> bool {
        false
    }

    fn key(&self) -> Option<Key> {
        None
    }

    /// The same rows, if a read can keep them while the view changes.
    fn current_rows(&self) -> Option<&CurrentRows> {
        None
    }

    /// For a source whose scan fails at a failed row: the same source, which counts such rows instead.
    fn skipping_failures<'s>(&'s self, _skipped: &'s RefCell<Failures>) -> Option<Box<dyn Source + 's>> {
        None
    }

    /// The indexes of a source without [`Source::current_rows`].
    fn indexes(&self) -> &[Index] {
        &[]
    }

    /// Like [`Source::scan`], for the rows of a path over one of these indexes.
    ///
    /// # Errors
    /// The rows cannot be read.
    fn scan_index(
        &self,
        needed: &[bool],
        _path: &AccessPath,
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        self.scan(needed, &vec![None; needed.len()], each)
    }

    /// Visits the rows, each with one value per column. A value may be NULL if its column is not `needed`.
    ///
    /// `equal` has either no constants, or one for each column of the [key](Source::key). Only the rows with that key
    /// are then visited.
    ///
    /// # Errors
    /// The rows cannot be read.
    fn scan(
        &self,
        needed: &[bool],
        equal: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError>;
}
