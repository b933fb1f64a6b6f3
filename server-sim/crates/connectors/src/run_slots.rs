//! Limits the number of programs that run concurrently.

use super::registry::{ConnectorKind, Program, Registry};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limit for short commands (`spec`, `check`). They have their own slots, because runs may never
/// end.
const MAX_CONCURRENT_COMMANDS: usize = 4;

/// The slots for programs on this node, granted in FIFO order.
#[derive(Debug)]
pub(super) struct RunSlots {
    all: Arc<Semaphore>,
    programs: BTreeMap<(ConnectorKind, String), Arc<Semaphore>>,
    commands: Arc<Semaphore>,
}

/// A permit to run one program. Dropping it frees the slot.
#[derive(Debug)]
pub(super) struct RunSlot(#[expect(dead_code, reason = "held, not used")] Vec<OwnedSemaphorePermit>);

impl RunSlots {
    pub fn new(registry: &Registry) -> RunSlots {
        let room = |permits: usize| Arc::new(Semaphore::new(permits.clamp(1, Semaphore::MAX_PERMITS)));
        let of_one =
            |program: &Arc<Program>| ((program.kind, program.target.clone()), room(program.max_running));
        RunSlots {
            all: room(registry.max_running),
            programs: registry.programs().map(of_one).collect(),
            commands: room(MAX_CONCURRENT_COMMANDS),
        }
    }

    /// Waits for a slot for a run. The per-program permit is acquired first, so a program at its
    /// own limit does not block other programs.
    pub async fn run(&self, program: &Program) -> RunSlot {
        let own = self.programs.get(&(program.kind, program.target.clone()));
        let mut permits = Vec::with_capacity(2);
        for room in own.into_iter().chain([&self.all]) {
            // The semaphores are never closed.
            permits.extend(room.clone().acquire_owned().await);
        }
        RunSlot(permits)
    }

    /// Waits for a slot for a short command.
    pub async fn command(&self) -> RunSlot {
        RunSlot(self.commands.clone().acquire_owned().await.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn runs_are_bounded_by_node_and_by_program() {
        let program = |target: &str, max_running| Program {
            max_running,
            ..Program::new(ConnectorKind::Source, target, "/bin/true")
        };
        let (one, many) = (program("one", 1), program("many", 9));
        let mut registry = Registry::default().with(one.clone()).with(many.clone());
        registry.max_running = 3;
        let slots = RunSlots::new(&registry);
        let take = |program| slots.run(program).now_or_never();
        let first = take(&one).unwrap();
        assert!(take(&one).is_none(), "one at a time");
        let others = [take(&many).unwrap(), take(&many).unwrap()];
        assert!(take(&many).is_none(), "three at a time in all");
        assert!(slots.command().now_or_never().is_some(), "commands do not wait for runs");
        drop(first);
        assert!(take(&one).is_some());
        drop(others);
    }
}
