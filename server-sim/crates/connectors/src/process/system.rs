//! Lists and kills processes, through `/proc` on Linux and through `ps` elsewhere.

use super::{linux, portable, proc_files};
use hstream_store::Backoff;
use rustix::process::{Pid, Signal, kill_process};
use std::ffi::OsStr;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

/// Time to wait for killed processes. Only a hung disk or network file system delays them longer.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Delays between checks whether processes have exited.
pub(super) const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));

/// Environment variables that name a run directory. A program's children inherit them.
pub(super) const FOLDER_VARIABLES: [&str; 3] = ["HOME", "TMPDIR", "AIRBYTE_STAGING_DIRECTORY"];

/// A snapshot of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ProcessInfo {
    pub pid: Pid,
    /// The session id. Each program starts a session, which its children inherit. With `ps` it is
    /// the process group, which has the same id.
    pub session: i32,
    /// Start time in clock ticks since boot, or in seconds with `ps`. Pids are reused, but a pid with its start time is
    /// unique.
    pub started: u64,
    /// Whether the process is a zombie.
    pub is_dead: bool,
}

impl ProcessInfo {
    /// Returns the process with this pid, if it exists.
    pub fn of(pid: Pid) -> Option<ProcessInfo> {
        if portable::is_used() {
            return portable::list(Some(pid)).ok()?.first().map(ProcessInfo::listed);
        }
        let proc_files::Stat { session, started, is_dead } = proc_files::stat(pid)?;
        Some(ProcessInfo { pid, session, started, is_dead })
    }

    fn listed(listed: &portable::Listed) -> ProcessInfo {
        ProcessInfo {
            pid: listed.pid,
            session: listed.group,
            started: listed.started,
            is_dead: listed.is_dead,
        }
    }

    /// Returns all visible processes, except zombies.
    ///
    /// # Errors
    /// The processes cannot be listed.
    pub fn all() -> io::Result<Vec<ProcessInfo>> {
        if portable::is_used() {
            return Ok(portable::list(None)?
                .iter()
                .filter(|listed| !listed.is_dead)
                .map(ProcessInfo::listed)
                .collect());
        }
        let processes = proc_files::pids()?.into_iter().filter_map(ProcessInfo::of);
        Ok(processes.filter(|process| !process.is_dead).collect())
    }

    /// Returns whether this process still runs. A new process with the same pid does not count.
    pub fn is_alive(&self) -> bool {
        ProcessInfo::of(self.pid).is_some_and(|now| now.started == self.started && !now.is_dead)
    }

    /// Returns whether the process or an ancestor was started as a connector in one of `folders`. Only
    /// Linux can tell.
    pub fn was_started_below(&self, folders: &[impl AsRef<Path>]) -> bool {
        if portable::is_used() {
            return false;
        }
        let environment = proc_files::environment(self.pid).unwrap_or_default();
        let mut values = FOLDER_VARIABLES.iter().filter_map(|name| environment.get(OsStr::new(name)));
        values.any(|value| is_below(Path::new(value), folders))
    }

    /// Whether its working directory is in one of these folders. Only Linux can tell.
    pub fn works_below(&self, folders: &[impl AsRef<Path>]) -> bool {
        !portable::is_used() && proc_files::cwd(self.pid).is_some_and(|path| is_below(&path, folders))
    }

    fn kill(&self) {
        if !portable::is_used() {
            linux::kill(self.pid, || self.is_alive());
        } else if self.is_alive() {
            let _ = kill_process(self.pid, Signal::KILL);
        }
    }
}

fn is_below(path: &Path, folders: &[impl AsRef<Path>]) -> bool {
    folders.iter().any(|folder| path.starts_with(folder))
}

/// Kills all processes that match `belongs`, including newly forked ones, and waits until none is
/// left.
///
/// # Errors
/// The processes cannot be listed, or a killed process does not exit.
pub(super) fn kill_all(belongs: impl Fn(&ProcessInfo, &[ProcessInfo]) -> bool) -> io::Result<()> {
    let deadline = Instant::now() + KILL_TIMEOUT;
    let mut backoff = POLL_BACKOFF;
    let mut left: Vec<ProcessInfo> = Vec::new();
    loop {
        let all = ProcessInfo::all()?;
        left.retain(ProcessInfo::is_alive);
        for process in &all {
            if !left.contains(process) && belongs(process, &all) {
                left.push(*process);
            }
        }
        let Some(first) = left.first() else { return Ok(()) };
        if Instant::now() > deadline {
            let text = format!(
                "the process {} was killed and does not end: probably a disk or a network file system does not answer",
                first.pid
            );
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        left.iter().for_each(ProcessInfo::kill);
        thread::sleep(backoff.next_delay());
    }
}

/// Returns the random id of the current boot.
///
/// # Errors
/// `/proc` cannot be read.
pub(super) fn boot() -> io::Result<String> {
    // The start times of `ps` are absolute, so they need no boot to be unique.
    if portable::is_used() { Ok("any".to_owned()) } else { proc_files::boot_id() }
}
