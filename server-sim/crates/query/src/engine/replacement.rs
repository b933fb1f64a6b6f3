//! The differences between a query and the statement that replaces it.

use super::operator::Operator;

/// The plan that lists the current results of a query with `CHANGE_COLUMN`.
pub struct Withdrawal {
    /// Restores the state of the query, and emits a deletion for each result. It needs steps without rows while it is
    /// busy, and then the rows that the needed tables had at the query's position.
    pub operator: Box<dyn Operator>,
    /// The sources of the initial rows of those tables.
    pub needed_tables: Vec<usize>,
    /// The option `CHANGE_COLUMN`.
    pub column: String,
    /// The option `CHANGE_KEY`.
    pub change_key: Vec<String>,
    /// The columns that identify a result, if the query selects them.
    pub result_key: Vec<String>,
}

impl std::fmt::Debug for Withdrawal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Withdrawal").field("column", &self.column).finish_non_exhaustive()
    }
}

/// The differences that matter if the new statement continues with the groups of the old one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replacement {
    /// Whether the declaration of a column that both statements read has changed.
    pub changes_types: bool,
    /// Whether the statements count different records.
    pub changes_condition: bool,
    /// The result columns, and `HAVING`, that depend on an aggregate which starts empty.
    pub new_columns: Vec<String>,
    /// Whether one of them also depends on an aggregate that continues, so that its value would be false.
    pub mixes_ages: bool,
    /// Whether a pipeline, or an aggregate, a key or the condition of the same groups, has the same text and another
    /// meaning, as after a change of mode.
    pub changes_meaning: bool,
}
