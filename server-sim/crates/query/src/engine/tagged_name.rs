//! Lets the error types carry a [`SqlState`] in their name.
//!
//! Each has a static name: the class of a `SqlError`, or the reason of a failed row. A tagged name is an interned copy
//! of it, one for each state. It equals the plain name, so comparisons ignore the state.

use hstreamdb_proto::sql_error::SqlState;
use parking_lot::RwLock;
use std::collections::BTreeMap;

/// Names and states are constants of the program, so this stays small.
static COPIES: RwLock<BTreeMap<(SqlState, &str), &str>> = RwLock::new(BTreeMap::new());

/// Returns a name that is equal to `name`, and for which [`state_of`] gives `state`.
pub fn tagged(name: &'static str, state: Option<SqlState>) -> &'static str {
    let Some(state) = state else { return name };
    let known = COPIES.read().get(&(state, name)).copied();
    known.unwrap_or_else(|| COPIES.write().entry((state, name)).or_insert_with(|| name.to_owned().leak()))
}

/// Returns the state that a name was tagged with.
pub fn state_of(name: &'static str) -> Option<SqlState> {
    COPIES.read().iter().find(|(_, copy)| std::ptr::eq(**copy, name)).map(|((state, _), _)| *state)
}
