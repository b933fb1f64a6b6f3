//! Runs a grouped `SELECT` as an operator of a pipeline.

use crate::node::{Mode, Node};
use crate::node_plans::GroupSettings;
use crate::plan::Select;
use hstream_query::engine::SqlError;

/// Creates the operator, and returns whether its output is updating.
pub(crate) fn node(_select: Select, _settings: GroupSettings, _mode: Mode) -> Result<(Box<dyn Node>, bool), SqlError> {
    Err(crate::results::refused("grouped is not available"))
}
