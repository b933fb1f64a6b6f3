//! A place for one command that belongs to no connector.

use super::process::{Launcher, TaskFolder};
use super::run_slots::RunSlot;
use super::task_log::TaskLog;
use std::sync::Arc;

/// Folders of commands that belong to no connector begin with this.
pub(super) const SCRATCH_PREFIX: &str = "command-";

/// What the command is started with.
#[derive(Debug)]
pub(super) struct ScratchDir {
    pub launcher: Arc<Launcher>,
    pub folder: TaskFolder,
    pub log: TaskLog,
    /// Its place among all programs.
    pub _turn: RunSlot,
}

impl ScratchDir {
    /// Removes what the command has left.
    pub async fn clear(self) {
        drop(self.log);
        if let Err(error) = self.folder.remove().await {
            tracing::warn!(%error, "the folder of a connector's command remains");
        }
    }
}
