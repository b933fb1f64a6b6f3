//! Keeps the current rows of an updating flow, or of a table.

mod changelog;
mod checker;
mod classifying;
mod clauses;
mod former_names;
mod incomplete;
mod inexact_json;
mod kept_rows;
mod keyed_changelog;
mod narrowing;
mod partitioning;
mod row_table;
mod rows;
mod source_check;
mod table;
mod table_rows;
mod truncation;
mod view;

pub(crate) use changelog::{Written, as_deletion};
pub(crate) use checker::change_checker;
pub(crate) use classifying::classifier;
pub(crate) use clauses::check_change;
pub(crate) use former_names::write_former_fields;
pub(crate) use narrowing::narrowed;
pub(crate) use partitioning::partitioner;
pub(crate) use row_table::RowTable;
pub(crate) use source_check::SourceCheck;
pub(crate) use table::{MAX_ROW_BYTES, Table};
pub(crate) use table_rows::TableRows;

use crate::expressions::sort_key::SortKey;
use crate::logical::operator_plans::Role;
use crate::logical::table::TablePlan;
use crate::operators::group_by::KEEP_MS;
use crate::operators::node::Node;

/// Creates the last operator of a view whose rows are not groups. `columns` are the names that the select list gives.
/// With `has_all`, the view also has a column for every other field of its rows. The rows of an append-only input are
/// never removed.
pub(crate) fn view(columns: Vec<String>, has_all: bool, role: Role) -> Box<dyn Node> {
    Box::new(view::View::new(columns, has_all, role == Role::ViewCopy, None))
}

/// Like [`view()`], but reads return the rows in an order. The hidden field `ORDER BY n` has the value of the nth key.
pub(crate) fn ordered_view(
    columns: Vec<String>,
    has_all: bool,
    role: Role,
    order: Vec<SortKey>,
) -> Box<dyn Node> {
    let mut view = view::View::new(columns, has_all, role == Role::ViewCopy, None);
    view.order = order.into_iter().map(|key| key.direction()).collect();
    Box::new(view)
}

/// Creates the operator of a table, whose input are change records.
pub(crate) fn table(plan: TablePlan, role: Role) -> Box<dyn Node> {
    Box::new(Table::new(plan, role == Role::ViewCopy, None))
}

/// Like [`view()`], but evicts each row of an append-only input after the view's `KEEP`, or its default.
pub(crate) fn expiring_view(
    columns: Vec<String>,
    has_all: bool,
    role: Role,
    keep_ms: Option<i64>,
) -> Box<dyn Node> {
    Box::new(view::View::new(columns, has_all, role == Role::ViewCopy, Some(keep_ms.unwrap_or(KEEP_MS))))
}

/// Creates the operator for `CHANGE_COLUMN`. It emits an append-only row for each change, with `insert`, `update` or
/// `delete` in that column. A deletion has the last values and the key of the row.
pub(crate) fn changelog(column: String, has_updating_input: bool) -> Box<dyn Node> {
    Box::new(changelog::Changelog::new(column, has_updating_input))
}

/// Like [`changelog()`], for an input that has old rows.
pub(crate) fn stateless_changelog(column: String) -> Box<dyn Node> {
    Box::new(changelog::StatelessChangelog { column })
}

/// Like [`changelog()`], for an updating input and the columns of `CHANGE_KEY`.
pub(crate) fn keyed_changelog(column: String, key: Vec<String>) -> Box<dyn Node> {
    Box::new(keyed_changelog::KeyedChangelog::new(column, key))
}

#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
