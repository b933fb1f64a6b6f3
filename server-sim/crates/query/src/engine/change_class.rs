//! Tells the deletions among a table's change records from the changes that can enlarge it.

use bytes::Bytes;
use std::sync::Arc;

/// Returns the class of each encoded `HStreamRecord`. The second argument is the records' append time in milliseconds.
pub type Classifier = Arc<dyn Fn(&[Bytes], u64) -> Vec<ChangeClass> + Send + Sync>;

/// A set of a table's columns, by position. The last bit stands for all further columns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ColumnSet(pub u64);

impl ColumnSet {
    /// Returns the set with these positions.
    pub fn of(positions: impl IntoIterator<Item = usize>) -> ColumnSet {
        ColumnSet(positions.into_iter().fold(0, |bits, position| bits | 1 << position.min(63)))
    }

    /// Whether the set may have the column at this position.
    pub fn has(self, position: usize) -> bool {
        self.0 & ColumnSet::of([position]).0 != 0
    }
}

/// The effect that a change record can have. The numbers are hashes of the primary key, and the sets have the columns
/// that its expressions may name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeClass {
    /// It sets a row.
    Row(u64),
    /// It computes a row from the stored one.
    Update(u64, ColumnSet),
    /// It deletes a row.
    Deletion,
    /// It deletes a row that satisfies a condition.
    ConditionalDeletion(u64, ColumnSet),
    /// It deletes all rows.
    Truncation,
    /// The table drops it.
    Invalid,
}

impl ChangeClass {
    /// Whether the change can enlarge the table.
    pub fn may_grow(self) -> bool {
        matches!(self, ChangeClass::Row(_) | ChangeClass::Update(..))
    }
}
