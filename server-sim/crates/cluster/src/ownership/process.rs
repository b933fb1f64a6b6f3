//! Identifies the process that holds a lease, so that a successor on the same machine can detect its exit.
//!
//! A killed process cannot release its lease, so other nodes would wait for it to expire. Usually the same machine
//! restarts the node at once, and the kernel can confirm the exit. Nodes still wait when that is impossible: on another
//! machine, in another container or without `/proc`.

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

/// The unique identity of a Linux process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Process {
    /// The random boot id of the machine.
    boot: String,
    /// The PID namespace. Each container has its own.
    namespace: String,
    pid: u32,
    /// Start time in clock ticks since boot, because PIDs are reused.
    started: u64,
}

/// Fields of `/proc/<pid>/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    state: char,
    threads: u64,
    started: u64,
}

impl Process {
    /// Returns the current process, or `None` if it cannot be identified.
    pub(super) fn current() -> Option<Process> {
        let pid = std::process::id();
        let started = Stat::of(pid)?.started;
        let (boot, namespace) = here()?;
        Some(Process { boot, namespace, pid, started })
    }

    /// Whether the process has certainly exited.
    pub(super) fn is_gone(&self) -> bool {
        if here().is_none_or(|(boot, namespace)| boot != self.boot || namespace != self.namespace) {
            return false;
        }
        match Stat::of(self.pid) {
            Some(stat) if stat.started == self.started => stat.is_dead(),
            // The PID was reused.
            Some(_) => true,
            // `/proc` may hide the process, so ask the kernel.
            None => i32::try_from(self.pid)
                .ok()
                .and_then(Pid::from_raw)
                .is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH)),
        }
    }
}

/// Returns the boot id and the PID namespace of this process.
#[cfg(target_os = "linux")]
fn here() -> Option<(String, String)> {
    // A `/proc` from another PID namespace describes different processes.
    if u32::try_from(procfs::process::Process::myself().ok()?.pid) != Ok(std::process::id()) {
        return None;
    }
    let boot = procfs::sys::kernel::random::boot_id().ok()?;
    // Lease records store the text of this link, which `procfs` does not expose.
    let namespace = std::fs::read_link("/proc/self/ns/pid").ok()?;
    Some((boot, namespace.to_string_lossy().into_owned()))
}

#[cfg(not(target_os = "linux"))]
fn here() -> Option<(String, String)> {
    None
}

impl Stat {
    #[cfg(target_os = "linux")]
    fn of(pid: u32) -> Option<Stat> {
        Stat::summarise(&procfs::process::Process::new(pid.try_into().ok()?).ok()?.stat().ok()?)
    }

    #[cfg(not(target_os = "linux"))]
    fn of(_: u32) -> Option<Stat> {
        None
    }

    #[cfg(target_os = "linux")]
    fn summarise(stat: &procfs::process::Stat) -> Option<Stat> {
        Some(Stat { state: stat.state, threads: stat.num_threads.try_into().ok()?, started: stat.starttime })
    }

    /// Whether the process is a zombie with no other threads, which could still be running.
    fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X') && self.threads <= 1
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use procfs::FromRead as _;
    use std::process::{Command, Stdio};

    fn parse(text: &str) -> Option<Stat> {
        Stat::summarise(&procfs::process::Stat::from_read(text.as_bytes()).ok()?)
    }

    #[test]
    fn a_process_that_was_killed_is_gone_and_one_that_runs_is_not() {
        let me = Process::current().unwrap();
        assert!(!me.is_gone());
        assert!(Process { started: me.started + 1, ..me.clone() }.is_gone(), "the pid was reused");
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let started = Stat::of(child.id()).unwrap().started;
        let other = Process { pid: child.id(), started, ..me.clone() };
        assert!(!other.is_gone());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(other.is_gone());
        for elsewhere in [
            Process { boot: "another start".into(), ..other.clone() },
            Process { namespace: "pid:[1]".into(), ..other },
        ] {
            assert!(!elsewhere.is_gone(), "the exit cannot be confirmed here: {elsewhere:?}");
        }
    }

    #[test]
    fn names_with_brackets_do_not_shift_the_fields() {
        let numbers: Vec<String> = (4..=52).map(|field| field.to_string()).collect();
        let stat = |state| parse(&format!("7 (a) b (c)) {state} {}", numbers.join(" "))).unwrap();
        assert_eq!(stat('S'), Stat { state: 'S', threads: 20, started: 22 });
        assert!(!stat('Z').is_dead(), "its other threads go on");
        assert!(Stat { threads: 1, ..stat('Z') }.is_dead());
        assert_eq!(parse("7 (a"), None);
        assert_eq!(parse("7 (a) S 1"), None);
    }
}
