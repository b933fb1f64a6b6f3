//! Evaluates a query's condition and expressions for a chunk of rows.

use crate::expressions::Expression;
use crate::values::Value;
use chrono::{SubsecRound as _, Utc};
use hstream_query::step_limit;
use hstreamdb_proto::sql_error::Fault;
use std::ops::Range;
use std::sync::LazyLock;

/// Limits of one chunk. They bound the memory of a step, whatever the width of the query, and keep the values in the
/// CPU cache.
const MAX_CHUNK_VALUES: usize = 1 << 11;
pub(crate) const MAX_CHUNK_ROWS: usize = 8192;
/// A chunk ends once its rows have about this many bytes.
pub(crate) const MAX_CHUNK_BYTES: usize = 1 << 20;
/// Bytes that the computed values of one chunk may take.
static MAX_RESULT_BYTES: LazyLock<usize> = LazyLock::new(|| step_limit(256 << 20));

/// The message for `what`, which exceed the [`step_limit`] of `max_bytes`.
pub(crate) fn step_too_large(what: &str, max_bytes: usize) -> Fault {
    let is_lowered = max_bytes == step_limit(usize::MAX);
    let (cause, advice) = if is_lowered {
        (", an eighth of the node's memory limit", ", or raise the memory limit")
    } else {
        ("", "")
    };
    format!(
        "{what} take too much memory: one step may use {} MiB{cause}. Select fewer columns or shorter values{advice}",
        max_bytes >> 20
    ).into()
}

/// Rows with one value for each column of a query.
#[derive(Debug)]
pub(crate) struct Chunk<'v> {
    /// Values in row-major order.
    values: Vec<Value<'v>>,
    columns: usize,
    rows: usize,
}

impl<'v> Chunk<'v> {
    /// Creates an empty chunk with capacity for `rows` rows.
    pub(crate) fn new(columns: usize, rows: usize) -> Self {
        Chunk { values: Vec::with_capacity(columns * rows), columns, rows: 0 }
    }

    /// Moves the values of a row into the chunk.
    pub(crate) fn push(&mut self, row: &mut Vec<Value<'v>>) {
        debug_assert_eq!(row.len(), self.columns);
        self.values.append(row);
        self.rows += 1;
    }

    /// Creates an empty chunk for up to `rows` calls of [`Chunk::push_with`].
    pub(crate) fn prefilled(columns: usize, rows: usize) -> Self {
        let values = std::iter::repeat_with(|| Value::Null).take(columns * rows).collect();
        Chunk { values, columns, rows: 0 }
    }

    /// Adds a row of NULLs to a prefilled chunk, which `fill` replaces with values. If that fails, the row is removed
    /// again.
    #[inline]
    pub(crate) fn push_with<E>(
        &mut self,
        fill: impl FnOnce(&mut [Value<'v>]) -> Result<(), E>,
    ) -> Result<(), E> {
        let row = &mut self.values[self.rows * self.columns..][..self.columns];
        fill(row).inspect_err(|_| row.fill_with(|| Value::Null))?;
        self.rows += 1;
        Ok(())
    }

    fn row(&self, row: usize) -> &[Value<'v>] {
        &self.values[row * self.columns..][..self.columns]
    }
}

/// A condition and a list of expressions, compiled once for the life of a query.
#[derive(Debug)]
pub(crate) struct Evaluator {
    filter: Option<Expression>,
    results: Vec<Expression>,
    /// The condition and the expressions before `NOW()` was replaced, if any of them calls it.
    with_now: Option<(Option<Expression>, Vec<Expression>)>,
}

/// The rows of a chunk for which the condition holds, and the values of the expressions for them.
#[derive(Debug)]
pub(crate) struct Evaluated<'a> {
    /// Their indexes in the chunk.
    pub(crate) rows: Vec<usize>,
    /// The values of the columns of each row.
    columns: Vec<&'a [Value<'a>]>,
    sources: Vec<Source<'a>>,
    /// The values of the expressions that are neither columns nor constants, in row-major order.
    computed: Vec<Value<'a>>,
    computed_per_row: usize,
}

/// The location of an expression's values. Columns and constants are not copied.
#[derive(Debug)]
enum Source<'a> {
    Column(usize),
    Constant(&'a Value<'a>),
    Computed(usize),
}

impl Evaluated<'_> {
    /// The value of an expression for the row at an index of [`Evaluated::rows`].
    #[inline(always)]
    pub(crate) fn result(&self, expression: usize, index: usize) -> Value<'_> {
        self.stored(expression, index).borrowed()
    }

    /// Like [`Evaluated::result`], by reference.
    #[inline(always)]
    pub(crate) fn stored(&self, expression: usize, index: usize) -> &Value<'_> {
        match self.sources[expression] {
            Source::Column(column) => self.column(column, index),
            Source::Constant(value) => value,
            Source::Computed(number) => &self.computed[index * self.computed_per_row + number],
        }
    }

    /// The value of a column that the condition or an expression reads.
    #[inline(always)]
    pub(crate) fn column(&self, column: usize, index: usize) -> &Value<'_> {
        self.columns[index].get(column).unwrap_or(&Value::Null)
    }

    /// Calls `each` with the values of an expression for a range of rows, which it numbers from 0.
    #[inline]
    pub(crate) fn each(
        &self,
        expression: usize,
        rows: Range<usize>,
        mut each: impl FnMut(usize, &Value<'_>),
    ) {
        rows.enumerate().for_each(|(number, index)| each(number, self.stored(expression, index)));
    }
}

/// An expression that failed for a row.
#[derive(Debug)]
pub(crate) struct Failure {
    /// Index of the row in the chunk.
    pub(crate) row: usize,
    /// Whether the expression is the condition.
    pub(crate) is_filter: bool,
    pub(crate) why: Fault,
}

impl Evaluator {
    pub(crate) fn new(filter: Option<Expression>, results: Vec<Expression>) -> Evaluator {
        let filter = filter.map(Expression::folded);
        let results: Vec<_> = results.into_iter().map(Expression::folded).collect();
        let uses_now = filter.iter().chain(&results).any(Expression::uses_now);
        let with_now = uses_now.then(|| (filter.clone(), results.clone()));
        let mut evaluator = Evaluator { filter, results, with_now };
        evaluator.refresh_now();
        evaluator
    }

    /// Sets `NOW()` to the current time.
    pub(crate) fn refresh_now(&mut self) {
        if let Some((filter, results)) = &self.with_now {
            let now = Utc::now().trunc_subsecs(6);
            self.filter = filter.clone().map(|filter| filter.at(now));
            self.results = results.iter().map(|result| result.clone().at(now)).collect();
        }
    }

    /// The number of rows per chunk for the given number of columns.
    pub(crate) fn chunk_rows(&self, columns: usize) -> usize {
        (MAX_CHUNK_VALUES / (columns + self.results.len()).max(1)).clamp(1, MAX_CHUNK_ROWS)
    }

    /// Evaluates the chunk. An expression that fails for a row is NULL there, and is reported to `failed`.
    ///
    /// # Errors
    /// The values take too much memory.
    pub(crate) fn evaluate<'a>(
        &'a self,
        chunk: &'a Chunk<'_>,
        mut failed: impl FnMut(Failure),
    ) -> Result<Evaluated<'a>, Fault> {
        let mut holds = |row: &usize| match self.filter.as_ref().map(|filter| filter.holds(chunk.row(*row))) {
            None => true,
            Some(Ok(holds)) => holds,
            Some(Err(why)) => {
                failed(Failure { row: *row, is_filter: true, why });
                false
            }
        };
        let mut rows = Vec::with_capacity(chunk.rows);
        rows.extend((0..chunk.rows).filter(&mut holds));
        let mut calls = Vec::new();
        let sources = self.results.iter().map(|expression| match expression {
            Expression::Column(column) => Source::Column(*column),
            Expression::Constant(value) => Source::Constant(value),
            Expression::Call { .. } => {
                calls.push(expression);
                Source::Computed(calls.len() - 1)
            }
        });
        let sources = sources.collect();
        let columns: Vec<&[Value<'_>]> = rows.iter().map(|row| chunk.row(*row)).collect();
        let mut computed = Vec::with_capacity(rows.len() * calls.len());
        let mut bytes = 0;
        for (&row, values) in rows.iter().zip(&columns) {
            for expression in &calls {
                let value = expression.evaluate(values).unwrap_or_else(|why| {
                    failed(Failure { row, is_filter: false, why });
                    Value::Null
                });
                bytes += value.text_bytes();
                if bytes > *MAX_RESULT_BYTES {
                    return Err(step_too_large(
                        &format!("the values of {} rows", rows.len()),
                        *MAX_RESULT_BYTES,
                    ));
                }
                computed.push(value);
            }
        }
        Ok(Evaluated { rows, columns, sources, computed, computed_per_row: calls.len() })
    }
}
