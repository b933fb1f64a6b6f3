//! A temporary directory for a short command that runs outside a connector's task.

use super::process::{Launcher, TaskFolder};
use super::run_slots::RunSlot;
use super::task_log::TaskLog;
use std::sync::Arc;

/// Name prefix of scratch directories.
pub(super) const SCRATCH_PREFIX: &str = "command-";

/// The directory, log and launcher for one command.
#[derive(Debug)]
pub(super) struct ScratchDir {
    pub launcher: Arc<Launcher>,
    pub folder: TaskFolder,
    pub log: TaskLog,
    /// The command's slot.
    pub _guard: RunSlot,
}

impl ScratchDir {
    /// Removes the directory.
    pub async fn clear(self) {
        drop(self.log);
        if let Err(error) = self.folder.remove().await {
            tracing::warn!(%error, "cannot remove the scratch directory of a connector command");
        }
    }
}
