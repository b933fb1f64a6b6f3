//! Filters a query's input rows and evaluates its expressions, one chunk at a time.

use crate::expressions::Expression;
use crate::expressions::evaluator::{Chunk, Evaluated, Evaluator, MAX_CHUNK_BYTES};
use crate::operators::clock_filter::is_volatile;
use crate::operators::results::{NO_VALUE, Results, WHERE_FAILED};
use crate::values::record::{Column, Columns, Records};
use crate::values::struct_codec::FieldOrder;
use hstream_query::engine::{Cause, SqlError};
use std::ops::Range;

/// In a smaller chunk, learning the order of the fields costs more than it saves.
const MIN_PREDICTED_ROWS: usize = 8;

/// The input stage of an operator.
#[derive(Debug)]
pub(crate) struct Scan {
    /// Number of columns that the query references.
    columns: usize,
    /// The columns that the condition and the expressions need.
    needed: Columns,
    named: Columns,
    evaluator: Evaluator,
    is_repeatable: bool,
}

impl Scan {
    /// Creates the scan for a query that references these columns.
    pub(crate) fn new(columns: &[Column], filter: Option<Expression>, expressions: Vec<Expression>) -> Scan {
        let mut needed = vec![false; columns.len()];
        filter.iter().chain(&expressions).for_each(|expression| expression.mark(&mut needed));
        Scan {
            is_repeatable: !columns.iter().any(Column::is_origin)
                && !filter.iter().chain(&expressions).any(is_volatile),
            columns: columns.len(),
            needed: Columns::new(columns, &needed),
            named: Columns::new(columns, &vec![true; columns.len()]),
            evaluator: Evaluator::new(filter, expressions),
        }
    }

    /// Whether the key and the fields of a row decide its outcome.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.is_repeatable
    }

    /// Sets `NOW()` to the current time.
    pub(crate) fn refresh_now(&mut self) {
        self.evaluator.refresh_now();
    }

    /// The number of rows that [`Scan::read`] takes as one chunk, unless they are large.
    pub(crate) fn chunk_rows(&self) -> usize {
        self.evaluator.chunk_rows(self.columns)
    }

    /// The columns that the query names.
    pub(crate) fn named(&self) -> &Columns {
        &self.named
    }

    /// Calls `take` with each chunk of rows that satisfy the condition, and with the values of the expressions.
    ///
    /// # Errors
    /// `take` failed, or the values use too much memory.
    pub(crate) fn read(
        &self,
        records: &Records<'_>,
        results: &mut Results,
        take: impl FnMut(&Evaluated<'_>, &mut Results) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        self.read_in_chunks(records, self.chunk_rows(), results, take)
    }

    /// Like [`Scan::read`], with another number of rows in a chunk.
    pub(crate) fn read_in_chunks(
        &self,
        records: &Records<'_>,
        chunk_rows: usize,
        results: &mut Results,
        mut take: impl FnMut(&Evaluated<'_>, &mut Results) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let mut first = 0;
        let mut bytes = 0;
        for row in 0..records.len() {
            bytes += records.bytes(row);
            if row > first && (bytes >= MAX_CHUNK_BYTES || row - first == chunk_rows) {
                self.read_chunk(records, first..row, results, &mut take)?;
                (first, bytes) = (row, records.bytes(row));
            }
        }
        self.read_chunk(records, first..records.len(), results, &mut take)
    }

    fn read_chunk(
        &self,
        records: &Records<'_>,
        rows: Range<usize>,
        results: &mut Results,
        take: &mut impl FnMut(&Evaluated<'_>, &mut Results) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let mut chunk = Chunk::prefilled(self.columns, rows.len());
        let mut whole = Vec::with_capacity(rows.len());
        let order = match rows.len() {
            MIN_PREDICTED_ROWS.. => records.field_order(rows.start, &self.needed),
            _ => FieldOrder::default(),
        };
        for row in rows {
            match chunk.push_with(|values| records.fill_in_order(row, (&self.needed, &order), values)) {
                Ok(()) => whole.push(row),
                Err((reason, why)) => results.leave_out_row(reason, (records, row), why),
            }
        }
        let evaluated = self.evaluator.evaluate(&chunk, |failure| {
            let reason = if failure.is_filter { WHERE_FAILED } else { NO_VALUE };
            results.leave_out_row(reason, (records, whole[failure.row]), failure.why);
        });
        let mut evaluated = evaluated.map_err(|error| Cause::Limit.error(error))?;
        evaluated.rows.iter_mut().for_each(|row| *row = whole[*row]);
        take(&evaluated, results)
    }
}
