//! Joins two inputs.

use crate::node::{Mode, Node};
use crate::node_plans::JoinPlan;
use hstream_query::engine::SqlError;

/// Creates the operator, and returns whether its output is updating.
pub(crate) fn node(_plan: JoinPlan, _mode: Mode) -> Result<(Box<dyn Node>, bool), SqlError> {
    Err(crate::results::refused("join is not available"))
}
