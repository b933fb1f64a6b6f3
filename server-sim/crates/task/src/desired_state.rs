//! The state that a user has requested for a task.

use serde::{Deserialize, Serialize};

/// The user's request for a task. Part of the stored definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// The requested state.
    pub wanted: DesiredState,
    /// Incremented by every user request. A status of an earlier revision does not stop the task
    /// from running.
    pub revision: u64,
}

/// The requested state of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DesiredState {
    /// The task should run.
    Running,
    /// The task should stop and keep its position.
    Paused,
    /// The task is deleted, and its remaining data is being removed.
    Deleted,
}

impl Intent {
    /// The intent of a new task: running, at revision 1.
    pub const NEW: Intent = Intent { wanted: DesiredState::Running, revision: 1 };

    /// Sets the requested state and increments the revision.
    pub fn want(&mut self, wanted: DesiredState) {
        *self = Intent { wanted, revision: self.revision + 1 };
    }
}
