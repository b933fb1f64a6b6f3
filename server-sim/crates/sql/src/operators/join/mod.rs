//! Joins two inputs.
//!
//! | Inputs | Operator | State |
//! | --- | --- | --- |
//! | Both append-only | `interval` | A `buffer` of each side, which the `clock` expires |
//! | One updating | `lookup` | A `table` of the updating side |
//! | Both updating | `updating` | A `table` of each side |
//!
//! New rows wait in a `log`. A step does a bounded amount of work, and stores the `probe` that it has interrupted.
//! A query that follows a table has a `paged_table` in place of each `table`.

mod action;
mod arrange;
mod buffer;
mod clock;
mod columns;
mod condition;
mod description;
mod field_heads;
mod index;
mod interval;
mod key_collector;
mod keys;
mod kind;
mod log;
mod lookup;
mod net_changes;
mod paged_table;
mod probe;
mod reader;
mod row;
mod side_table;
mod stored;
mod table;
#[cfg(test)]
mod tests;
mod updating;

pub(crate) use arrange::Arrange;
pub(crate) use key_collector::{JoinKeys, KeyCollector};

use crate::logical::operator_plans::JoinPlan;
use crate::operators::node::{Mode, Node};
use crate::operators::results::refused;
use hstream_query::engine::SqlError;
use interval::IntervalJoin;
use lookup::LookupJoin;
use paged_table::PagedTable;
use side_table::SideTable;
use table::Table;
use updating::UpdatingJoin;

/// Creates the operator, and returns whether its output is updating.
///
/// # Errors
/// A continuous query cannot bound the state of this join, or cannot keep its results correct.
pub(crate) fn node(plan: JoinPlan, mode: Mode) -> Result<(Box<dyn Node>, bool), SqlError> {
    node_with::<Table>(plan, mode, false)
}

/// Like [`node`], with the compact state of a query that follows a table.
pub(crate) fn paged_node(plan: JoinPlan) -> Result<(Box<dyn Node>, bool), SqlError> {
    node_with::<PagedTable>(plan, Mode::Continuous, true)
}

fn node_with<T: SideTable>(
    plan: JoinPlan,
    mode: Mode,
    awaits_commits: bool,
) -> Result<(Box<dyn Node>, bool), SqlError> {
    let [left, right] = &plan.sides;
    let refuse = |why: &str| Err(refused(format!("cannot join {} and {}: {why}", left.name, right.name)));
    match (left.is_updating, right.is_updating, plan.interval_ms) {
        _ if mode == Mode::Finite => Ok((Box::new(IntervalJoin::new(plan, mode)), false)),
        (false, false, Some(_)) => Ok((Box::new(IntervalJoin::new(plan, mode)), false)),
        (false, false, None) => refuse("the join would keep every row; add WITHIN (INTERVAL …)"),
        (.., Some(_)) => refuse("a join with a view or with changing results cannot have an interval"),
        (true, true, None) => {
            let keys = left.keys.iter().chain(&right.keys);
            if keys.chain(&plan.condition).any(condition::is_volatile) {
                return refuse("the rows of both change, so ON cannot use NOW() or random values");
            }
            Ok((Box::new(UpdatingJoin::<T>::new(plan)), true))
        }
        (is_left_updating, ..) => {
            let side = usize::from(is_left_updating);
            if plan.kind.tracks_matches(1 - side) {
                let stream = &plan.sides[side].name;
                let table = &plan.sides[1 - side].name;
                return refuse(&format!(
                    "each row of {stream} is looked up once, so the join cannot tell which rows of {table} have a match; \
                     use an inner join, or {stream} LEFT JOIN {table}"
                ));
            }
            Ok((Box::new(LookupJoin::<T>::new(plan, side, awaits_commits)), false))
        }
    }
}
