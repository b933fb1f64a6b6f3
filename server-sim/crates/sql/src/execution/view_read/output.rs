//! The select list, `DISTINCT`, `ORDER BY`, `OFFSET` and `LIMIT` of a finite result.

use super::request::Request;
use super::result_rows::{ResultRows, write_or_null};
use crate::expressions::aggregates::exact_codec;
use crate::operators::failures::Failures;
use crate::operators::sort::Sorter;
use crate::state::key_set::KeySet;
use crate::state::state_codec;
use crate::values::Value;
use hstream_query::engine::{Cause, SqlError};
use smallvec::SmallVec;
use std::ops::ControlFlow;

const ADVICE: &str = "add a WHERE condition or a LIMIT, or select fewer columns";

/// # Errors
/// `bytes` exceeds the limit.
pub(super) fn check_memory(bytes: usize, max_bytes: usize, advice: &str) -> Result<(), SqlError> {
    if bytes <= max_bytes { Ok(()) } else { Err(memory_error(max_bytes, advice)) }
}

/// The error of a `SELECT` that exceeds its memory limit.
pub(crate) fn memory_error(max_bytes: usize, advice: &str) -> SqlError {
    let limit =
        if max_bytes >= 1 << 20 { format!("{} MiB", max_bytes >> 20) } else { format!("{max_bytes} bytes") };
    Cause::Limit.error(format!(
        "this SELECT needs more than {limit} of memory: {advice} (this is the limit of one statement, which a small \
         --memory-limit lowers)"
    ))
}

/// Turns rows or groups into the rows of a result.
#[derive(Debug)]
pub(super) struct Output {
    max_bytes: usize,
    /// The rows that `DISTINCT` has seen.
    seen: KeySet,
    sorter: Option<Sorter>,
    pub(super) rows: ResultRows,
    /// The number of rows so far, including those that `OFFSET` skips.
    count: u64,
    /// `OFFSET` plus `LIMIT`.
    end: u64,
    /// The [sorted keys](Request::sorted_keys) of the row at `end`. Only rows that tie with it can still precede it.
    last_keys: Vec<Value<'static>>,
    /// Buffers for the encoded row, and for its `DISTINCT` key.
    row: Vec<u8>,
    key: Vec<u8>,
}

impl Output {
    pub(super) fn new(request: &Request, max_bytes: usize) -> Self {
        let end = request.offset.saturating_add(request.limit.unwrap_or(u64::MAX));
        Output {
            max_bytes,
            seen: KeySet::default(),
            sorter: (!request.order.is_empty())
                .then(|| Sorter::new(&request.order, request.distinct_keys, end)),
            rows: ResultRows::default(),
            count: 0,
            end,
            last_keys: Vec::new(),
            row: Vec::new(),
            key: Vec::new(),
        }
    }

    /// Adds the result for a row. Breaks once the result is complete.
    ///
    /// # Errors
    /// The result and `other_bytes` together take too much memory.
    pub(super) fn add(
        &mut self,
        request: &Request,
        row: &[Value<'_>],
        other_bytes: usize,
        failures: &mut Failures,
    ) -> Result<ControlFlow<()>, SqlError> {
        let keys: SmallVec<[Value<'_>; 4]> =
            request.order.iter().map(|key| failures.evaluate(&key.expression, row)).collect();
        if self.last_keys.iter().zip(&keys).any(|(last, key)| last.total_order(key).is_ne()) {
            return Ok(ControlFlow::Break(()));
        } else if self.sorter.as_ref().is_some_and(|sorter| sorter.excludes(&keys)) {
            return Ok(ControlFlow::Continue(()));
        }
        self.row.clear();
        self.key.clear();
        let writes_struct = self.rows.has_structs && self.count >= request.offset;
        for (name, item) in request.names.iter().zip(&request.items) {
            let mut value = failures.evaluate(item, row);
            if writes_struct {
                exact_codec::normalize(&mut value);
                write_or_null(&mut self.row, name, &value, failures);
            } else {
                exact_codec::write(&mut self.row, &value);
            }
            if request.is_distinct {
                state_codec::write(&mut self.key, &state_codec::equal_form(value.borrowed()));
            }
            check_memory(self.row.len(), self.max_bytes, ADVICE)?;
        }
        if request.is_distinct && !self.seen.insert(&self.key).1 {
            return Ok(ControlFlow::Continue(()));
        }
        let other_bytes = other_bytes + self.seen.held_bytes();
        self.count += 1;
        if self.count == self.end {
            self.last_keys.extend(keys.iter().take(request.sorted_keys).map(|key| key.clone().into_owned()));
        }
        let bytes = match &mut self.sorter {
            Some(sorter) => {
                sorter.add(&keys, &self.row, self.max_bytes.saturating_sub(other_bytes) / 2);
                sorter.peak_bytes()
            }
            None => {
                if self.count > request.offset {
                    self.rows.push(&self.row);
                }
                self.rows.row_bytes()
            }
        };
        check_memory(other_bytes + bytes, self.max_bytes, ADVICE)?;
        let is_complete = self.sorter.is_none() && self.count >= self.end;
        Ok(if is_complete { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }

    pub(super) fn finish(&mut self, request: &Request) {
        self.seen = KeySet::default();
        if let Some(mut sorter) = self.sorter.take() {
            sorter.sort();
            sorter.rows(request.offset).for_each(|row| self.rows.push(row));
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.seen.held_bytes() + self.sorter.as_ref().map_or(0, Sorter::peak_bytes) + self.rows.row_bytes()
    }
}
