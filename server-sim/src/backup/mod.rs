//! Implements `hstream-server backup FOLDER` and `hstream-server restore FOLDER`.

mod command;
mod nats;

pub use command::Command;

use crate::store::jetstream::JetStreamOptions;
use std::path::Path;

/// Runs a backup or restore of `store`.
///
/// # Errors
/// A one-sentence message with the cause and the remedy.
pub fn run(command: Command, folder: &Path, store: Option<JetStreamOptions>) -> Result<(), String> {
    let Some(store) = store else {
        return Err("there is no --store: a server that keeps its data in --data-dir is backed up by a snapshot of its \
                    volume, or by a copy while it is stopped; see \"Backup\" in docs/operating.md"
            .to_owned());
    };
    nats::run(command, folder, &store)
}
