//! The `WITH` options that the server applies. It removes them from a statement before it parses or stores that.

/// Each option is `None` if the statement lacks it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServerOptions {
    /// `HOLD_RECORDS`.
    pub holds_records: Option<bool>,
    /// `STRICT`.
    pub strict: Option<bool>,
    /// `WAIT`.
    pub wait: Option<bool>,
    /// `STATE`.
    pub state: Option<StatePolicy>,
    /// `CASCADE`: whether the statement also refreshes the queries that read its view or table.
    pub cascade: Option<bool>,
    /// `ONLINE`: whether the readers are checked first, and reads get the previous rows during a rebuild.
    pub online: Option<bool>,
    /// `SKIP_ERRORS`.
    pub skip_errors: Option<bool>,
    /// `IF_NOT_EXISTS`.
    pub if_not_exists: Option<bool>,
    /// `DURATION = UNLIMITED` of `CREATE STREAM … AS`. Release 0.8 cannot parse a stored statement with it.
    pub keeps_records: Option<bool>,
}

/// The demand of `CREATE OR REPLACE` on the state of its query. The statement is refused if the demand cannot be met.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatePolicy {
    /// The query continues with its state, which must be complete for the new statement.
    Keep,
    /// The same, or else the view is computed again from all records that it has counted.
    Rebuild,
    /// The query starts again with the current plan, from the current rows of its tables and views and its position in
    /// its streams.
    Discard,
    /// The statement only warns of a loss, as it does without the option and without a default.
    Warn,
}

impl StatePolicy {
    /// The value of the option.
    pub const fn name(self) -> &'static str {
        match self {
            StatePolicy::Keep => "KEEP",
            StatePolicy::Rebuild => "REBUILD",
            StatePolicy::Discard => "DISCARD",
            StatePolicy::Warn => "WARN",
        }
    }
}
