//! The differences between a query and the statement that replaces it.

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
