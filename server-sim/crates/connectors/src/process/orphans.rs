//! Ends what earlier runs of a task have left, also those of a server process that was killed.
//!
//! The program itself ends with its server, its children do not. Two things say that a process belongs to the task: its
//! environment, which every child inherits, names a folder of the task; or it is in the session of a program whose number and
//! start were noted. A number alone says nothing: it may have passed to a stranger.

use super::run_folder::{RUNS, Record};
use super::system;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

/// How often a removal begins anew because files have appeared: the log, or a program that was just being started, writes them.
const MAX_REMOVE_ATTEMPTS: u32 = 100;

/// A task by its folder, or one of its parts.
#[derive(Clone, Copy)]
pub(super) struct Runs<'a> {
    pub task: &'a Path,
    pub part: Option<&'a str>,
}

/// Blocks until nothing is left, and removes the folders of the runs.
///
/// # Errors
/// `/proc` cannot be read; a process does not end although it was killed.
pub(super) fn end(of: Runs<'_>) -> io::Result<()> {
    until_empty(|| end_once(of))
}

/// The same, and removes this folder, which holds those of the runs or files of the task.
///
/// # Errors
/// As [`end`].
pub(super) fn remove(of: Runs<'_>, folder: &Path) -> io::Result<()> {
    until_empty(|| {
        end_once(of)?;
        remove_folder(folder)
    })?;
    // A program may have been started in between. From now on none can.
    end_once(of)
}

fn until_empty(work: impl Fn() -> io::Result<()>) -> io::Result<()> {
    for _ in 1..MAX_REMOVE_ATTEMPTS {
        match work() {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                thread::sleep(Duration::from_millis(1))
            }
            done => return done,
        }
    }
    work()
}

fn remove_folder(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn end_once(of: Runs<'_>) -> io::Result<()> {
    let runs = of.task.join(RUNS);
    let boot = system::boot()?;
    let mut folders = Vec::new();
    let mut records = Vec::new();
    for folder in list(&runs)? {
        let record = Record::read(&folder);
        if of.part.is_none_or(|part| record.as_ref().is_some_and(|record| record.part == part)) {
            folders.push(folder);
            records.extend(record.filter(|record| record.boot == boot));
        }
    }
    // Processes of a task are found though its folders have been removed under them.
    let places = if of.part.is_none() { vec![runs] } else { folders.clone() };
    system::kill_all(|process, all| {
        process.was_started_below(&places)
            || records.iter().any(|record| {
                let leader = all.iter().find(|leader| leader.pid.as_raw_pid() == record.pid);
                process.session == record.pid
                    && match leader {
                        Some(leader) => leader.started == record.started,
                        None => process.works_below(&places),
                    }
            })
    })?;
    folders.iter().try_for_each(|folder| remove_folder(folder))
}

fn list(runs: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(runs) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}
