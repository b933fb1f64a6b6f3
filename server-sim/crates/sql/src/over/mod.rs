//! Evaluates window functions: ranks, Top-N, deduplication, `LAG` and moving aggregates.

use crate::node::{Mode, Node};
use crate::node_plans::OverPlan;
use hstream_query::engine::SqlError;

/// Creates the operator, and returns whether its output is updating.
pub(crate) fn node(_plan: OverPlan, _mode: Mode) -> Result<(Box<dyn Node>, bool), SqlError> {
    Err(crate::results::refused("over is not available"))
}
