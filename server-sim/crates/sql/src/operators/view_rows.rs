//! The interface through which a `SELECT` reads the rows of a view.

use crate::values::Value;
use hstream_query::engine::{Context, Query, RowSet, SqlError};
use std::ops::ControlFlow;

/// Runs a `SELECT` over the rows of a view, within a memory limit in bytes. The execution stage supplies it.
pub(crate) type ReadView = fn(&Query, &Context, &dyn Source, usize) -> Result<Box<dyn RowSet>, SqlError>;

/// Receives a row, and decides whether the scan continues.
pub(crate) type RowVisitor<'f> = dyn FnMut(&[Value<'_>]) -> ControlFlow<()> + 'f;

/// A finite set of rows with named columns.
pub(crate) trait Source {
    fn columns(&self) -> Vec<&str>;

    /// Whether a statement may name other columns. They follow the listed ones in `needed`, and are NULL.
    fn has_any_column(&self) -> bool {
        false
    }

    /// Visits the rows, each with one value per column. A value may be NULL if its column is not `needed`.
    ///
    /// `equal` has the constants that columns must equal. The source may use them to skip rows.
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
