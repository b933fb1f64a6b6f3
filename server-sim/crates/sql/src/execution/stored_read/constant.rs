//! Evaluates a `SELECT` that has no source but several operators, such as one over `VALUES`.

use super::queue::RowQueue;
use crate::execution::view_read::memory_error;
use bytes::Bytes;
use hstream_query::engine::{Cause, FiniteQuery, RowSet, SqlError, state_of};
use hstream_query::scaled;
use hstreamdb_proto::sql_error::Fault;

/// Bounds the work, which the caller cannot cancel. A join of a few short lists can have billions of rows.
const MAX_STEPS: usize = 32;

/// Returns the number of steps for that work. A memory limit makes each step smaller.
fn max_steps() -> usize {
    const FULL_BYTES: usize = 1 << 20;
    (MAX_STEPS * FULL_BYTES).div_ceil(scaled(FULL_BYTES).max(1))
}

#[derive(Debug)]
struct ConstantRows {
    columns: Vec<String>,
    rows: RowQueue,
}

/// Takes all rows of a query that has no source.
///
/// # Errors
/// An expression fails, or the query needs too much time or memory.
pub(crate) fn evaluate(
    mut query: Box<dyn FiniteQuery>,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    let mut result = ConstantRows { columns: Vec::new(), rows: RowQueue::default() };
    for _ in 0..max_steps() {
        result.rows.extend(query.next_page(usize::MAX)?.unwrap_or_default());
        if let Some((reason, _, why)) = query.failures().first() {
            return Err(Cause::Evaluation.error(Fault::new(state_of(reason), why.as_str())));
        }
        if result.held_bytes() > max_bytes {
            return Err(memory_error(max_bytes, "add a WHERE condition or a LIMIT"));
        }
        if query.is_finished() {
            result.columns = query.columns().to_vec();
            return Ok(Box::new(result));
        }
    }
    Err(Cause::Limit.error(
        "this SELECT computes too many rows for one that reads no stream, table or view: use shorter series or lists, or join fewer of them",
    ))
}

impl RowSet for ConstantRows {
    fn columns(&self) -> &[String] {
        &self.columns
    }

    fn next_page(&mut self, max_bytes: usize) -> Vec<Bytes> {
        self.rows.take(max_bytes)
    }

    fn failures(&self) -> Vec<(&'static str, u64, String)> {
        Vec::new()
    }

    fn held_bytes(&self) -> usize {
        self.rows.held_bytes()
    }
}
