//! Turns the elements of an array into rows.

use crate::node::Node;
use crate::node_plans::UnnestPlan;
use hstream_query::engine::SqlError;

/// Creates the operator. Its output is updating if its input is.
pub(crate) fn node(_plan: UnnestPlan) -> Result<Box<dyn Node>, SqlError> {
    Err(crate::results::refused("unnest is not available"))
}
