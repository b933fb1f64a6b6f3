//! The kinds of pending rows in a join with an updating side. Such a join has no interval, so a row stores its kind as
//! its time.

/// Adds a row to the table, or replaces the row with its id.
pub(super) const SET: i64 = 0;
/// Like [`SET`], for a row whose key is NULL.
pub(super) const SET_WITHOUT_KEY: i64 = 1;
pub(super) const DELETE: i64 = 2;
/// Joins a row of the append-only side with the table.
pub(super) const LOOKUP: i64 = 3;
pub(super) const LOOKUP_WITHOUT_KEY: i64 = 4;
