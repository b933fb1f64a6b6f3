//! Runs a grouped `SELECT` as an operator of a pipeline.

use super::continuous::ContinuousGroups;
use super::finite::FiniteGroups;
use super::retracting::RetractingGroups;
use super::updating::UpdatingGroups;
use crate::binding::identity_of;
use crate::logical::operator_plans::GroupSettings;
use crate::logical::select::Select;
use crate::operators::node::{Mode, Node};
use crate::operators::results::refused;
use hstream_query::engine::SqlError;

/// Creates the operator, and returns whether its output is updating.
///
/// # Errors
/// The query has a window, and its input is updating.
pub(crate) fn node(
    select: Select,
    settings: GroupSettings,
    mode: Mode,
) -> Result<(Box<dyn Node>, bool), SqlError> {
    let has_window = select.grouping.as_ref().is_some_and(|grouping| grouping.window.is_some());
    match (mode, settings.has_updating_input) {
        (Mode::Finite, _) => Ok((Box::new(FiniteGroups::new(select, settings.is_per_window)), false)),
        (Mode::Continuous, false) => {
            let groups = ContinuousGroups::new(select, settings, identity_of);
            let is_updating = groups.is_updating();
            Ok((Box::new(groups), is_updating))
        }
        (Mode::Continuous, true) if has_window => Err(refused(
            "TUMBLE, HOP and SESSION cannot read rows that change, such as those of a table, a view or a GROUP BY without a window: \
             use GROUP BY DATE_TRUNC(…), or apply the window directly to a stream",
        )),
        (Mode::Continuous, true) if settings.has_old_rows && RetractingGroups::supports(&select) => {
            Ok((Box::new(RetractingGroups::new(select, settings.role, identity_of)), true))
        }
        (Mode::Continuous, true) => {
            Ok((Box::new(UpdatingGroups::new(select, settings.role, identity_of)), true))
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
