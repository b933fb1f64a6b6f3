//! Implements `hstream-server backup FOLDER` and `hstream-server restore FOLDER`.

mod catalog;
mod command;
mod directory;
mod nats;
mod output;

pub use command::Command;
pub(crate) use command::{BackupFlags, with_help_of};

use crate::store::disk::LocalDisk;
use crate::store::jetstream::JetStreamOptions;
use crate::store::jetstream::backup::Restore;
use std::path::Path;
use std::time::Duration;

/// The store that a command works on.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Location<'a> {
    Directory { path: &'a Path, serve_damaged: bool },
    Nats(&'a JetStreamOptions),
}

/// Runs a backup or restore of the NATS store `store`.
///
/// # Errors
/// A one-sentence message with the cause and the remedy.
pub fn run(command: Command, folder: &Path, store: Option<JetStreamOptions>) -> Result<(), String> {
    let store = store.ok_or("there is no --store; see \"Backup\" in docs/reference/server/backups.md")?;
    run_on(command, folder, Location::Nats(&store), BackupFlags::default())
}

/// Runs a command on either kind of store.
pub(crate) fn run_on(
    command: Command,
    folder: &Path,
    store: Location<'_>,
    flags: BackupFlags,
) -> Result<(), String> {
    flags.check(command)?;
    if flags.verify {
        return verify(folder);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start threads: {error}"))?;
    let done = match (command, store) {
        (Command::Backup, Location::Directory { path, serve_damaged }) => {
            directory::back_up(&runtime, path, serve_damaged, folder)
                .and_then(|incomplete| check_complete(folder, &incomplete))
        }
        (Command::Restore, Location::Directory { serve_damaged, .. }) if flags.in_place => {
            directory::restore_in_place(&runtime, folder, serve_damaged)
        }
        (Command::Restore, Location::Nats(_)) if flags.in_place => {
            Err("--in-place works on a data directory, not with --store; nothing was changed".to_owned())
        }
        (Command::Restore, Location::Directory { path, .. }) => directory::restore(&check(folder)?, path),
        (Command::Backup, Location::Nats(store)) => runtime
            .block_on(nats::back_up(store, folder, flags.skip_unreachable))
            .and_then(|incomplete| check_complete(folder, &incomplete)),
        (Command::Restore, Location::Nats(store)) => {
            runtime.block_on(nats::restore(store, folder.to_owned()))
        }
    };
    runtime.shutdown_timeout(Duration::from_secs(1));
    done
}

fn verify(folder: &Path) -> Result<(), String> {
    let backup = check(folder)?;
    let incomplete = catalog::incomplete_streams(&backup);
    if backup.has_unreported_gaps() {
        return Err(format!(
            "{}, and its command did not warn of that; the cause is a damaged replica or a trim during the backup: take a \
             new backup, and run `hstream scrub`",
            lacks_records(folder, &incomplete)
        ));
    }
    check_complete(folder, &incomplete)?;
    output::print_contents("done: all files are intact; the backup has", &backup, "");
    Ok(())
}

/// Fails if a backup lacks records of the `incomplete` streams.
fn check_complete(folder: &Path, incomplete: &[String]) -> Result<(), String> {
    if !incomplete.is_empty() {
        return Err(format!("{}; keep your last complete backup", lacks_records(folder, incomplete)));
    }
    Ok(())
}

fn lacks_records(folder: &Path, streams: &[String]) -> String {
    format!(
        "{} can be restored, but lacks records of these streams: {}",
        folder.display(),
        streams.join(", ")
    )
}

fn check(folder: &Path) -> Result<Restore, String> {
    let shown = folder.display();
    if LocalDisk::exists(folder) {
        return Err(format!(
            "{shown} is a data directory, not a backup; to serve a snapshot or a copy, run `restore --in-place` on it"
        ));
    }
    output::print_line(&format!("checking {shown}"));
    Restore::check(folder).map_err(|error| error.to_string())
}
