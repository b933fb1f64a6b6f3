//! `--pause-queries`: the node pauses the queries that exist at its start, instead of running them.

use crate::query::definitions::definition::Definition;
use crate::task::DesiredState;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// This belongs to the process, because the released [`NodeConfig`](crate::node::NodeConfig) cannot gain a field.
static IS_REQUESTED: AtomicBool = AtomicBool::new(false);

/// Makes the nodes that this process starts from now on pause their queries.
pub(crate) fn pause_at_start() {
    IS_REQUESTED.store(true, Ordering::Relaxed);
}

/// The queries to pause, each as its unique id and its revision. A query that is resumed or replaced gets a new
/// revision.
#[derive(Debug)]
pub(crate) struct PausedStart(HashSet<(u128, u64)>);

impl PausedStart {
    pub fn of(definitions: &[Arc<Definition>]) -> PausedStart {
        let is_requested = IS_REQUESTED.load(Ordering::Relaxed);
        // The client of a push query cannot resume it, and a remnant rests with its followers.
        let running = definitions.iter().filter(|one| {
            is_requested && one.intent.wanted == DesiredState::Running && !one.is_push() && !one.is_remnant()
        });
        PausedStart(running.map(|one| (one.producer(), one.intent.revision)).collect())
    }

    pub fn applies_to(&self, definition: &Definition) -> bool {
        self.0.contains(&(definition.producer(), definition.intent.revision))
    }
}
