//! Collects the result records and row errors of a step.

pub(crate) use crate::values::record::{NO_ROW, Refusal};

use crate::expressions::evaluator::step_too_large;
use crate::operators::failed_rows::{FailedRows, RowReference};
use crate::values::Value;
use crate::values::record::{self, RecordPosition, Records};
use crate::values::struct_codec;
use bytes::Bytes;
use hstream_query::engine::{Cause, Output, RowError, SqlError, Step};
use hstream_query::step_limit;
use hstreamdb_proto::sql_error::Fault;
use std::sync::LazyLock;

/// Maximum size of a result: the server's default record limit, minus room for the batch overhead.
const MAX_RESULT_BYTES: usize = (1 << 20) - 1024;
/// Maximum total size of one step's results.
static MAX_STEP_BYTES: LazyLock<usize> = LazyLock::new(|| step_limit(256 << 20));

/// Reasons under which rows are counted.
pub(crate) const NO_VALUE: &str = "NULL for a value that failed";
pub(crate) const WHERE_FAILED: &str = "WHERE failed";
pub(crate) const HAVING_FAILED: &str = "HAVING failed";
const NO_RECORD: &str = "result too large for a record";

/// The results and row errors of one step.
#[derive(Debug, Default)]
pub(crate) struct Results {
    /// The concatenated records.
    out: Vec<u8>,
    /// Key and end offset of each record.
    ends: Vec<(String, usize)>,
    dropped: Vec<RowError>,
    /// Set if the query tracks its current failures.
    pub(crate) failed: Option<Box<FailedRows>>,
}

impl Results {
    /// Reserves capacity for `bytes` bytes of results.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    /// Adds a record. `write` adds its fields.
    ///
    /// # Errors
    /// `write` failed, or the record is too large. Nothing is added in either case.
    pub(crate) fn add(
        &mut self,
        key: String,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let start = self.out.len();
        let written = record::write(&mut self.out, &key, write).and_then(|()| match self.out.len() - start {
            ..=MAX_RESULT_BYTES => Ok(()),
            bytes => Err((NO_RECORD, format!("it would have {bytes} bytes").into())),
        });
        match written {
            Ok(()) => self.ends.push((key, self.out.len())),
            Err(_) => self.out.truncate(start),
        }
        written
    }

    /// Records an error for a row.
    pub(crate) fn leave_out(&mut self, reason: &'static str, row: RecordPosition, why: Fault) {
        self.report(RowReference::Position(row), reason, Some(row), why);
    }

    /// Records an error for the row with this index in the records of a whole input.
    pub(crate) fn leave_out_row(
        &mut self,
        reason: &'static str,
        (records, row): (&Records<'_>, usize),
        why: Fault,
    ) {
        self.report(RowReference::Index(row), reason, Some(records.place(row)), why);
    }

    /// Records an error for the result with this id in an updating flow.
    pub(crate) fn leave_out_result(&mut self, reason: &'static str, id: &[u8], why: Fault) {
        self.failed.iter_mut().for_each(|failed| failed.fail_result(id, reason, &why));
        self.dropped.push(RowError::of(reason, None, why));
    }

    fn report(&mut self, row: RowReference, reason: &'static str, place: Option<RecordPosition>, why: Fault) {
        self.failed.iter_mut().for_each(|failed| failed.report(row, reason, &why));
        self.dropped.push(RowError::of(reason, place, why));
    }

    /// Takes over the row errors of `other`.
    pub(crate) fn take_errors(&mut self, other: &mut Results) {
        self.dropped.append(&mut other.dropped);
    }

    /// Records an error for a group.
    pub(crate) fn leave_out_group(&mut self, reason: &'static str, why: Fault) {
        self.report(RowReference::Unknown, reason, None, why);
    }

    /// # Errors
    /// There are too many results for one step.
    pub(crate) fn check(&self) -> Result<(), SqlError> {
        check_step_bytes(self.out.len())
    }

    /// Total size of the records.
    pub(crate) fn bytes(&self) -> usize {
        self.out.len()
    }

    pub(crate) fn into_step(self, changes: Vec<(Bytes, Option<Bytes>)>) -> Step {
        let out = Bytes::from(self.out);
        let mut start = 0;
        let records = self.ends.into_iter().map(|(key, end)| {
            let record = out.slice(start..end);
            start = end;
            Output { key, record }
        });
        Step { results: records.collect(), changes, dropped: self.dropped }
    }
}

/// # Errors
/// Results of this size are too many for one step.
pub(crate) fn check_step_bytes(bytes: usize) -> Result<(), SqlError> {
    match bytes <= *MAX_STEP_BYTES {
        true => Ok(()),
        false => Err(Cause::Limit.error(step_too_large("the results", *MAX_STEP_BYTES))),
    }
}

/// Writes one field of a result.
///
/// # Errors
/// The value is nested too deep.
pub(crate) fn write_field(out: &mut Vec<u8>, name: &str, value: &Value<'_>) -> Result<(), Refusal> {
    struct_codec::write_field(out, name, value)
        .map_err(|error| (NO_RECORD, format!("{name}: {error}").into()))
}

/// Creates the error for a statement that cannot be planned.
pub(crate) fn refused(text: impl Into<Fault>) -> SqlError {
    Cause::Plan.error(text)
}

/// Creates the error for a state entry that cannot be decoded.
pub(crate) fn unreadable_state() -> SqlError {
    Cause::State.error("a stored state of this query cannot be read: perhaps a later release has written it")
}
