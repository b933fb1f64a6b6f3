//! The operations that a database offers to a mirror.

use super::{
    ledger::Condition,
    migration::{Migration, Recreated},
};
use crate::{bookkeeping::Bookkeeping, catalog::Stream, skipped::Rejections, snapshot::Bound};
use hstream_airbyte::failure::{Failure, FailureKind, Result};
use hstreamdb_proto::change::TableState;

/// A database. After a failure that is not transient, the transaction can continue with the other tables.
pub trait Engine {
    type Table;

    fn bookkeeping(&mut self) -> &mut dyn Bookkeeping;

    /// Changes when the database may have lost commits.
    fn timeline(&self) -> Option<&str> {
        None
    }

    fn begin(&mut self) -> Result<()>;

    /// Makes other mirrors that call this wait until the end of the transaction.
    fn lock_claims(&mut self) -> Result<()>;

    fn commit(&mut self, members: &mut [Member<Self::Table>]) -> Result<()>;

    /// Returns a quoted name that is the same for all streams that lead to one table.
    fn target_name(&mut self, stream: &Stream) -> Result<String>;

    /// Creates or migrates the table of a stream. A failure changes nothing.
    fn open(
        &mut self,
        stream: &Stream,
        migration: &Migration<'_>,
        rejections: &Rejections,
    ) -> Result<Opened<Self::Table>>;

    /// Whether the definition of the table has changed since it was opened.
    fn is_outdated(&mut self, table: &Self::Table) -> Result<bool>;

    /// Tells the tables about each other, after one was opened.
    fn link(&mut self, _members: &mut [Member<Self::Table>]) -> Result<()> {
        Ok(())
    }

    /// Buffers or applies a record. Returns whether it was a truncation.
    fn write(&mut self, table: &mut Self::Table, record: &str) -> Result<bool>;

    fn snapshot(&mut self, table: &mut Self::Table, bound: Bound) -> Result<()>;

    /// Applies the buffered records and the sweeps that are due. Returns whether rows still wait for other changes.
    fn flush(&mut self, members: &mut [Member<Self::Table>]) -> Result<bool>;

    /// Rejects the rows of one table that wait after a flush.
    fn give_up(&mut self, table: &mut Self::Table) -> Result<()>;

    /// Whether a sweep has left rows.
    fn has_leftovers(table: &Self::Table) -> bool;
}

pub struct Opened<T> {
    pub table: T,
    /// Changes if the table is dropped and created again.
    pub id: String,
    pub is_empty: bool,
    /// Whether an enforced foreign key refers to it.
    pub is_referenced: bool,
    /// The source's columns that get no values.
    pub lacking: Vec<String>,
    /// Those of [`Migration::recreated`] that the mirror writes.
    pub recreated: Recreated,
}

/// A table of a mirror.
pub struct Member<T> {
    pub stream: Stream,
    /// `None` while the table is set aside.
    pub table: Option<T>,
    /// Says whether the table has received the same transactions as the others.
    pub input: TableState,
    /// The name in `_hstream_tables`.
    pub(super) name: String,
    /// See [`Engine::target_name`]. It is empty until the member has claimed a table.
    pub(super) target: String,
    pub(super) id: Option<String>,
    pub(super) rejections: Rejections,
    /// A failure that the ledger does not have yet.
    pub(super) failure: Option<Failure>,
    /// Whether the current transaction has compared `table` with its definition.
    pub(super) is_current: bool,
    /// Whether `table` has got a record since it was opened.
    pub(super) is_written: bool,
    /// The condition that the runtime was told.
    pub(super) reported: Option<Condition>,
}

impl<T> Member<T> {
    pub(super) fn new(stream: Stream, name: String, continues: bool) -> Member<T> {
        Member {
            stream,
            table: None,
            input: TableState::InSync,
            name,
            target: String::new(),
            id: None,
            rejections: Rejections::tracked(continues),
            failure: None,
            is_current: false,
            is_written: false,
            reported: None,
        }
    }

    /// Runs an operation unless the table is set aside. If it fails, see [`Member::fail`].
    pub fn attempt<R: Default>(&mut self, operation: impl FnOnce(&mut T) -> Result<R>) -> Result<R> {
        let Some(table) = &mut self.table else { return Ok(R::default()) };
        operation(table).or_else(|failure| self.fail(failure).map(|()| R::default()))
    }

    /// Sets the table aside, or returns the failure if it must end the run.
    pub fn fail(&mut self, mut failure: Failure) -> Result<()> {
        if failure.kind == FailureKind::Transient {
            return Err(failure);
        }
        if !self.rejections.continues {
            failure.message += "; with \"on_table_error\" = 'continue', the other tables go on";
            return Err(failure);
        }
        (self.table, self.failure, self.input) = (None, Some(failure), TableState::Failed);
        Ok(())
    }
}
