//! Applies `DISTINCT`, `ORDER BY`, `OFFSET` and `LIMIT` in a finite query.

use crate::node::Node;
use crate::node_plans::SortPlan;
use hstream_query::engine::SqlError;

/// Creates the operator. Its watermark is `END` as soon as it has reached the limit.
pub(crate) fn node(_plan: SortPlan) -> Result<Box<dyn Node>, SqlError> {
    Err(crate::results::refused("sort is not available"))
}
