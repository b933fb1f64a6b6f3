//! The interface between the run of a table and its operator.

use super::error::SqlError;
use super::step::Output;
use super::store_room::StoreRoom;
use super::table_statement::{Applied, TableStatement};
use crate::change_log::{ChangeBuffer, RowChange};
use bytes::Bytes;
use hstreamdb_proto::sql_error::Violation;
use std::any::Any;

/// The error of a statement that has reached the rows of its table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeError {
    /// The cause and the message.
    pub error: SqlError,
    /// The constraint that the statement would violate.
    pub violation: Option<Box<Violation>>,
}

impl From<SqlError> for ChangeError {
    fn from(error: SqlError) -> ChangeError {
        ChangeError { error, violation: None }
    }
}

/// The further methods of an [`Operator`](super::Operator) that maintains a table.
///
/// A commit can end only after a step that leaves the operator without [work](super::Operator::is_busy).
pub trait TableOperator {
    /// Sets whether the operator records the changes of its rows. At first it does not.
    fn record_changes(&mut self, records: bool);

    /// Takes the effects since the last call. The run calls it after each step.
    fn take_effects(&mut self) -> Effects;

    /// Applies a statement in memory, whole or not at all. The operator is not busy before the call.
    ///
    /// After one or more statements, the run calls [`Operator::step`](super::Operator::step) without rows. That step
    /// must yield all their echoes, and enough state changes for a restored operator to complete them.
    ///
    /// # Errors
    /// The statement has failed and has changed nothing. The table continues.
    fn execute(
        &mut self,
        statement: &TableStatement,
        execution: &Execution<'_>,
    ) -> Result<Applied, ChangeError>;

    /// Returns whether further steps must complete a truncation or a change of the columns.
    fn has_unfinished_change(&self) -> bool {
        false
    }

    /// Returns whether further steps must remove rows that already count as deleted.
    fn is_truncating(&self) -> bool {
        false
    }

    /// Makes [`Operator::part`](super::Operator::part) omit such rows from now on. A run that restores those parts
    /// cannot record their removal.
    fn omit_truncated_rows(&mut self) {}

    /// Returns whether a journalled entry is a row as the table has it now. The operator is not busy.
    fn is_current_row(&self, key: &[u8], state: &[u8]) -> bool;

    /// Like [`Operator::part`](super::Operator::part), for all entries that are not rows.
    fn part_without_rows(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8]));

    /// Tells the operator whether the table is full. It then keeps no rows that an unfinished snapshot has yet to
    /// replace.
    fn observe_fullness(&mut self, _is_full: bool) {}

    /// Returns the size of the old and new rows that statements have changed since the last step.
    fn uncommitted_bytes(&self) -> usize;

    /// Returns the record for the table's own stream that sets the new row of a recorded change, or deletes its old
    /// row.
    ///
    /// # Errors
    /// The row cannot be decoded.
    fn echo(&self, change: RowChange<'_>) -> Result<Output, SqlError>;

    /// Takes the state out of an operator that is not busy and takes no further step. Returns `None` if a replay of the
    /// journal would give another state.
    fn take_rows(&mut self) -> Option<Box<dyn Any + Send>> {
        None
    }

    /// Gives a new operator the result of [`TableOperator::take_rows`]. Returns `false`, and changes nothing, unless
    /// it differs from the earlier operator at most by appended columns.
    ///
    /// # Errors
    /// The state cannot be decoded.
    fn adopt_rows(&mut self, _rows: Box<dyn Any + Send>) -> Result<bool, SqlError> {
        Ok(false)
    }

    /// Like [`Operator::restore`](super::Operator::restore), for changes in the order of the journal. `None` deletes
    /// the entry. Returns whether the key existed.
    ///
    /// # Errors
    /// The entry cannot be decoded.
    fn replay(&mut self, key: &[u8], state: Option<&[u8]>) -> Result<bool, SqlError>;
}

/// The inputs and limits of one execution of a statement.
#[derive(Debug, Clone, Copy)]
pub struct Execution<'a> {
    /// The rows of each of [`TableStatement::reads`], as encoded `google.protobuf.Struct`s.
    pub inputs: &'a [Vec<Bytes>],
    /// Whether the caller may read the table. Otherwise an error must quote no stored value.
    pub shows_values: bool,
    /// The time of the changes, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The statement fails if the rows would grow by more bytes.
    pub max_growth: usize,
    /// The statement fails if the record of one echo is larger.
    pub max_echo_bytes: usize,
    /// The statement fails if the old and new rows that it changes in one step are larger together.
    pub max_changed_bytes: usize,
    /// The statement fails if the rows of `RETURNING` are larger together.
    pub max_returned_bytes: usize,
    /// The statement fails if it is unlikely to fit in the store.
    pub store: StoreRoom,
}

/// The effects of steps and statements, apart from the state changes.
#[derive(Debug, Default)]
pub struct Effects {
    /// The recorded changes, also each row that a truncation removes. The old row of each is the previous new row of
    /// its key.
    pub changes: ChangeBuffer,
    /// The records that repeat the effects of statements in the table's own stream, in order.
    pub echoes: Vec<Output>,
    /// The indexes of the echoes that are truncate records, in order.
    pub truncations: Vec<usize>,
}
