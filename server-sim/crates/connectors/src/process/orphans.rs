//! Kills the processes left by earlier runs of a task, including those of a killed server.
//!
//! A program dies with its server, but its children do not. A process belongs to the task if its
//! inherited environment names a directory of the task, or if it is in the session of a program
//! whose pid and start time were recorded. A pid alone is not enough, because pids are reused.

use super::run_folder::{RUNS, Record};
use super::system;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

/// Attempts to remove a directory in which the log or a starting program keeps creating files.
const MAX_REMOVE_ATTEMPTS: u32 = 100;

/// Identifies the runs of a task, or of one part of it.
#[derive(Clone, Copy)]
pub(super) struct Runs<'a> {
    pub task: &'a Path,
    pub part: Option<&'a str>,
}

/// Kills all processes of the runs, waits for them, and removes the run directories. Blocks.
///
/// # Errors
/// `/proc` cannot be read, or a killed process does not exit.
pub(super) fn end(of: Runs<'_>) -> io::Result<()> {
    until_empty(|| end_once(of))
}

/// Like [`end`], and also removes `folder`, which holds the task's run directories or files.
///
/// # Errors
/// As [`end`].
pub(super) fn remove(of: Runs<'_>, folder: &Path) -> io::Result<()> {
    until_empty(|| {
        end_once(of)?;
        remove_folder(folder)
    })?;
    // A program may have started in the meantime. From now on, none can.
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
    // Match on the parent directory, to find processes whose run directory was already removed.
    let roots = if of.part.is_none() { vec![runs] } else { folders.clone() };
    system::kill_all(|process, all| {
        process.was_started_below(&roots)
            || records.iter().any(|record| {
                let leader = all.iter().find(|leader| leader.pid.as_raw_pid() == record.pid);
                process.session == record.pid
                    && match leader {
                        Some(leader) => leader.started == record.started,
                        None => process.works_below(&roots),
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
