//! Which process holds a lease, so that the next one of the same machine can see that it is gone.
//!
//! A process that was killed cannot say that it serves nothing any more, and everybody would wait for its lease. Mostly the same
//! machine starts it again a moment later, and the kernel knows. What is not certain is waited for: another machine, another
//! container, a system without `/proc`.

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};
use std::fs;

/// A process, as Linux tells it from all others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Process {
    /// Made by chance whenever the machine starts.
    boot: String,
    /// What its number is counted in; containers have one each.
    namespace: String,
    pid: u32,
    /// When it started, in ticks since the machine did: numbers come again.
    started: u64,
}

/// What `/proc/<pid>/stat` says.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    state: char,
    threads: u64,
    started: u64,
}

impl Process {
    /// This one; `None` where that cannot be found out.
    pub(super) fn current() -> Option<Process> {
        let pid = std::process::id();
        let started = Stat::of(pid)?.started;
        let (boot, namespace) = here()?;
        Some(Process { boot, namespace, pid, started })
    }

    /// Whether it is certain that it has ended.
    pub(super) fn is_gone(&self) -> bool {
        if here().is_none_or(|(boot, namespace)| boot != self.boot || namespace != self.namespace) {
            return false;
        }
        match Stat::of(self.pid) {
            Some(stat) if stat.started == self.started => stat.is_dead(),
            // Its number is another one's.
            Some(_) => true,
            // It may only be hidden from us: the kernel is asked.
            None => i32::try_from(self.pid)
                .ok()
                .and_then(Pid::from_raw)
                .is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH)),
        }
    }
}

/// The machine since it was started, and the numbers of processes that count here.
fn here() -> Option<(String, String)> {
    // A `/proc` of other numbers than ours would speak of others.
    if fs::read_link("/proc/self").ok()?.to_string_lossy() != std::process::id().to_string() {
        return None;
    }
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = fs::read_link("/proc/self/ns/pid").ok()?;
    Some((boot.trim().to_owned(), namespace.to_string_lossy().into_owned()))
}

impl Stat {
    fn of(pid: u32) -> Option<Stat> {
        Stat::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    #[cfg(target_os = "linux")]
    fn parse(text: &str) -> Option<Stat> {
        use procfs::FromRead as _;
        let stat = procfs::process::Stat::from_read(text.as_bytes()).ok()?;
        Some(Stat { state: stat.state, threads: stat.num_threads.try_into().ok()?, started: stat.starttime })
    }

    #[cfg(not(target_os = "linux"))]
    fn parse(_: &str) -> Option<Stat> {
        None
    }

    /// Killed, but its parent has not looked yet. While it has other threads they may go on.
    fn is_dead(&self) -> bool {
        matches!(self.state, 'Z' | 'X') && self.threads <= 1
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn a_process_that_was_killed_is_gone_and_one_that_runs_is_not() {
        let me = Process::current().unwrap();
        assert!(!me.is_gone());
        assert!(Process { started: me.started + 1, ..me.clone() }.is_gone(), "the number is somebody else's");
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
            assert!(!elsewhere.is_gone(), "nobody here knows: {elsewhere:?}");
        }
    }

    #[test]
    fn names_with_brackets_do_not_shift_the_fields() {
        let numbers: Vec<String> = (4..=52).map(|field| field.to_string()).collect();
        let stat = |state| Stat::parse(&format!("7 (a) b (c)) {state} {}", numbers.join(" "))).unwrap();
        assert_eq!(stat('S'), Stat { state: 'S', threads: 20, started: 22 });
        assert!(!stat('Z').is_dead(), "its other threads go on");
        assert!(Stat { threads: 1, ..stat('Z') }.is_dead());
        assert_eq!(Stat::parse("7 (a"), None);
        assert_eq!(Stat::parse("7 (a) S 1"), None);
    }
}
