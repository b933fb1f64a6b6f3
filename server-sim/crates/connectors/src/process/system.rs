//! Reads process information from `/proc`.

use super::linux;
use hstream_store::Backoff;
use rustix::process::Pid;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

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
    /// The session id. Each program starts a session, which its children inherit.
    pub session: i32,
    /// Start time in clock ticks since boot. Pids are reused, but a pid with its start time is
    /// unique.
    pub started: u64,
    /// Whether the process is a zombie.
    pub is_dead: bool,
}

impl ProcessInfo {
    /// Returns the process with this pid, if it exists.
    pub fn of(pid: Pid) -> Option<ProcessInfo> {
        ProcessInfo::parse(pid, &fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    #[cfg(target_os = "linux")]
    fn parse(pid: Pid, text: &str) -> Option<ProcessInfo> {
        use procfs::FromRead as _;
        let stat = procfs::process::Stat::from_read(text.as_bytes()).ok()?;
        let is_dead = matches!(stat.state, 'Z' | 'X') && stat.num_threads <= 1;
        // The session is -1 while the kernel releases a process.
        (stat.session >= 0).then_some(ProcessInfo {
            pid,
            session: stat.session,
            started: stat.starttime,
            is_dead,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn parse(_: Pid, _: &str) -> Option<ProcessInfo> {
        None
    }

    /// Returns all visible processes, except zombies.
    ///
    /// # Errors
    /// `/proc` cannot be read.
    pub fn all() -> io::Result<Vec<ProcessInfo>> {
        let mut found = Vec::new();
        for entry in fs::read_dir("/proc")? {
            let name = entry?.file_name();
            let pid = name.to_str().and_then(|name| name.parse().ok()).and_then(Pid::from_raw);
            found.extend(pid.and_then(ProcessInfo::of).filter(|process| !process.is_dead));
        }
        Ok(found)
    }

    /// Returns whether this process still runs. A new process with the same pid does not count.
    pub fn is_alive(&self) -> bool {
        ProcessInfo::of(self.pid).is_some_and(|now| now.started == self.started && !now.is_dead)
    }

    /// Returns whether the process or an ancestor was started as a connector in one of `folders`.
    pub fn was_started_below(&self, folders: &[impl AsRef<Path>]) -> bool {
        let environment = fs::read(format!("/proc/{}/environ", self.pid)).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|variable| {
            FOLDER_VARIABLES.iter().any(|name| {
                let value = variable.strip_prefix(name.as_bytes()).and_then(|rest| rest.strip_prefix(b"="));
                value.is_some_and(|value| is_below(Path::new(OsStr::from_bytes(value)), folders))
            })
        })
    }

    /// Whether its working directory is in one of these folders.
    pub fn works_below(&self, folders: &[impl AsRef<Path>]) -> bool {
        fs::read_link(format!("/proc/{}/cwd", self.pid)).is_ok_and(|path| is_below(&path, folders))
    }

    fn kill(&self) {
        linux::kill(self.pid, || self.is_alive());
    }
}

fn is_below(path: &Path, folders: &[impl AsRef<Path>]) -> bool {
    folders.iter().any(|folder| path.starts_with(folder))
}

/// Kills all processes that match `belongs`, including newly forked ones, and waits until none is
/// left.
///
/// # Errors
/// `/proc` cannot be read, or a killed process does not exit.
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
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn names_with_brackets_do_not_shift_the_fields() {
        let pid = Pid::INIT;
        let numbers: Vec<String> = (4..=52).map(|field| field.to_string()).collect();
        let stat = |state| ProcessInfo::parse(pid, &format!("1 (a) b (c)) {state} {}", numbers.join(" ")));
        assert_eq!(stat("S"), Some(ProcessInfo { pid, session: 6, started: 22, is_dead: false }));
        assert!(!stat("Z").unwrap().is_dead, "its other threads go on");
        assert_eq!(ProcessInfo::parse(pid, "1 (a"), None);
        assert_eq!(ProcessInfo::parse(pid, "1 (a) S 1"), None);
    }

    #[test]
    fn this_process_is_seen_with_its_environment() {
        let me = ProcessInfo::of(rustix::process::getpid()).unwrap();
        assert!(me.is_alive() && ProcessInfo::all().unwrap().contains(&me));
        assert!(
            !ProcessInfo { started: me.started + 1, ..me }.is_alive(),
            "another one with the same number"
        );
        let home = std::env::var_os("HOME").unwrap();
        assert!(me.was_started_below(&[&home]));
        assert!(!me.was_started_below(&[Path::new(&home).join("deeper")]));
    }
}
