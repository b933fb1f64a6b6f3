//! The choices that keep a view equal to its `SELECT`.

use crate::expressions::Expression;
use crate::values::record::Column;

/// How one `SELECT` of a view is kept up to date. The planner sets it for views only.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Upkeep {
    /// Whether conditions on `NOW()` over rows that can change follow the clock.
    pub(crate) follows_clock: bool,
    /// Whether the planner reports where this `SELECT` differs from one that runs once. It does not for a copied view.
    pub(crate) warns: bool,
    /// Whether such conditions may also withdraw the append-only rows of its tables before a join, the rows of its
    /// `FROM`, and its groups. An operator that needs append-only input forbids that.
    pub(crate) may_withdraw_tables: bool,
    pub(crate) may_withdraw_rows: bool,
    pub(crate) may_withdraw_groups: bool,
    /// Whether its windows are those of a view, and emit every change, although further operators follow.
    pub(crate) has_open_windows: bool,
}

/// The upkeep of a `SELECT`, and the conditions that it has taken away from the joins.
#[derive(Debug, Default)]
pub(crate) struct ViewPlan {
    pub(crate) upkeep: Upkeep,
    /// Conditions on `NOW()` that apply after all joins.
    pub(crate) late_conditions: Vec<Expression>,
    pub(crate) marks: Vec<Mark>,
}

/// A condition on `NOW()` over a table whose rows an outer join keeps either way. The join reads its result from a
/// hidden column.
#[derive(Debug)]
pub(crate) struct Mark {
    /// The name of that column in the table.
    pub(crate) name: String,
    /// The columns of the table that the condition refers to.
    pub(crate) columns: Vec<Column>,
    /// The condition and its text.
    pub(crate) condition: (Expression, String),
}
