//! Keeps the current rows of an updating flow.

use crate::node::Node;
use crate::node_plans::Role;

/// Creates the last operator of a view whose rows are not groups. `columns` are the names that the select list gives. With
/// `has_all`, the view also has a column for every other field of its rows.
pub(crate) fn view(_columns: Vec<String>, _has_all: bool, _role: Role) -> Box<dyn Node> {
    unimplemented!()
}

/// Creates the operator for `CHANGE_COLUMN`. It emits an append-only row for each change, with `insert`, `update` or `delete` in
/// that column. A deletion has the last values and the key of the row.
pub(crate) fn changelog(_column: String, _has_updating_input: bool) -> Box<dyn Node> {
    unimplemented!()
}
