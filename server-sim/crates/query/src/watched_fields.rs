//! Stores the state of a query's [`Watcher`] in its table, and publishes its warnings.
//!
//! Release 0.6 Joins keeps these entries without reading them. While a field is awaited, a second entry counts the rows
//! that the watcher has seen. It falls behind the total if such a node runs the query, and the field may have occurred
//! then.

use crate::engine::watcher::{Coverage, Watcher};
use crate::state_table::{KeyKind, StateTable, stored_number};
use crate::status::QueryStats;
use bytes::Bytes;

const STATE: &[u8] = b"s";
const ROWS: &[u8] = b"r";

/// Continues a watcher where the previous run stopped. Call it after the counters are restored.
pub(crate) fn restore(watcher: &mut dyn Watcher, table: &StateTable, stats: &QueryStats) {
    let watched = match table.get(&KeyKind::Fields.key(STATE)) {
        Some(state) => {
            watcher.restore(state);
            table.number(&KeyKind::Fields.key(ROWS))
        }
        None => Some(0),
    };
    if watched.is_some_and(|rows| rows < stats.status().read) {
        watcher.assume_fields();
    }
    stats.set_warnings(watcher.warnings(Coverage::All));
}

/// Publishes the warnings after a step. Returns the new state, if it has changed.
pub(crate) fn publish(watcher: &mut dyn Watcher, stats: &QueryStats) -> Option<Vec<u8>> {
    watcher.take_state().inspect(|_| stats.set_warnings(watcher.warnings(Coverage::All)))
}

/// Like [`publish`], and returns the table entries to store with the counters of the step.
pub(crate) fn changes(watcher: &mut dyn Watcher, stats: &QueryStats) -> Vec<(Bytes, Option<Bytes>)> {
    let state = publish(watcher, stats).map(|state| (KeyKind::Fields.key(STATE), Some(state.into())));
    let rows = watcher.awaits_fields().then(|| stored_number(stats.status().read));
    state.into_iter().chain([(KeyKind::Fields.key(ROWS), rows)]).collect()
}
