//! What a user wants of a task.

use serde::{Deserialize, Serialize};

/// What a user wants of a task, as a part of its stored definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// What the task is to do.
    pub wanted: DesiredState,
    /// Grows whenever its user says something: what a status says about an earlier revision does not keep it from running.
    pub revision: u64,
}

/// What a task is to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DesiredState {
    /// It is to run.
    Running,
    /// It is to rest and keep its place.
    Paused,
    /// It is to vanish: what is left of it is being removed.
    Deleted,
}

impl Intent {
    /// That of a new task, which is to run.
    pub const NEW: Intent = Intent { wanted: DesiredState::Running, revision: 1 };

    /// Notes what its user wants from now on.
    pub fn want(&mut self, wanted: DesiredState) {
        *self = Intent { wanted, revision: self.revision + 1 };
    }
}
